use clap::ValueEnum;

use super::*;
use crate::dashboard::ui::style::{BADGE, PLAIN};

type Rgb = [u8; 3];

const BLACK: Rgb = [0; 3];
const WHITE: Rgb = [255; 3];
const NORD: Rgb = [0x2E, 0x34, 0x40];
const SOLARIZED_LIGHT: Rgb = [0xFD, 0xF6, 0xE3];

/// Returns the colours of xterm from 16 on: a cube of 6, and greys.
fn rgb(color: Color) -> Option<Rgb> {
    const LEVELS: [u8; 6] = [0, 95, 135, 175, 215, 255];
    let Color::Indexed(n) = color else { return None };
    if n >= 232 {
        return Some([8 + (n - 232) * 10; 3]);
    }
    let n = usize::from(n - 16);
    Some([LEVELS[n / 36], LEVELS[n / 6 % 6], LEVELS[n % 6]])
}

fn luminance(color: Rgb) -> f64 {
    let linear = color.map(|c| {
        let c = f64::from(c) / 255.0;
        if c <= 0.039_28 { c / 12.92 } else { ((c + 0.055) / 1.055).powf(2.4) }
    });
    0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]
}

/// Computes the contrast ratio of WCAG 2 for a cell in a terminal with this background.
fn contrast(cell: &Cell, terminal: Rgb) -> f64 {
    let own_text = if luminance(terminal) > 0.5 { BLACK } else { WHITE };
    let [a, b] = [rgb(cell.fg).unwrap_or(own_text), rgb(cell.bg).unwrap_or(terminal)].map(luminance);
    (a.max(b) + 0.05) / (a.min(b) + 0.05)
}

fn painted(theme: ThemeName, background: Background, style: Style) -> Cell {
    let mut cell = Cell::default();
    Palette::of(DisplayStyle { theme, background, ..DisplayStyle::default() }).paint(cell.set_style(style));
    cell
}

/// Returns each style of a text, also in a selected row, as it reaches the terminal.
fn cells(theme: ThemeName, background: Background) -> Vec<Cell> {
    let badges = [PLAIN, OK, WARNING, CRITICAL].map(|style| style.patch(BADGE));
    let styles = ROLES.into_iter().filter(|role| *role != FRAME).chain([PLAIN]).chain(badges);
    let styles = styles.flat_map(|style| [style, style.patch(SELECTED)]);
    styles.map(|style| painted(theme, background, style)).collect()
}

#[test]
fn every_style_has_enough_contrast_on_every_background() {
    let (dark, light) = ([BLACK, NORD], [WHITE, SOLARIZED_LIGHT]);
    for (name, background, terminals, min) in [
        (ThemeName::Auto, Background::Dark, dark, 4.5),
        (ThemeName::Auto, Background::Light, light, 4.5),
        (ThemeName::Colorblind, Background::Dark, dark, 4.5),
        (ThemeName::Colorblind, Background::Light, light, 4.5),
        (ThemeName::Colorblind, Background::Unknown, [BLACK, WHITE], 4.0),
    ] {
        for (cell, terminal) in itertools::iproduct!(cells(name, background), terminals) {
            let found = contrast(&cell, terminal);
            assert!(found >= min, "{name:?}, {background:?}: {found:.2} for {cell:?} on {terminal:?}");
        }
    }
}

#[test]
fn members_and_the_selection_are_visible_on_an_unknown_background() {
    for (member, terminal) in itertools::iproduct!(MEMBERS, [BLACK, WHITE]) {
        let [plain, selected] = [member, member.patch(SELECTED)]
            .map(|style| painted(ThemeName::Auto, Background::Unknown, style));
        for cell in [&plain, &selected] {
            assert!(contrast(cell, terminal) >= 3.7, "{cell:?} on {terminal:?}");
        }
        let bar = Cell::default().set_fg(selected.bg).clone();
        assert!(rgb(bar.fg).is_some() && contrast(&bar, terminal) >= 1.8, "{bar:?} on {terminal:?}");
    }
}

#[test]
fn severities_have_the_colors_of_the_terminal_on_an_unknown_background() {
    for style in [OK, WARNING, CRITICAL, CRITICAL.patch(BADGE)] {
        let cell = painted(ThemeName::Auto, Background::Unknown, style);
        assert!(matches!((cell.fg, cell.bg), (Color::Indexed(..16), Color::Reset)), "{cell:?}");
    }
}

#[test]
fn no_member_has_the_color_of_another_or_of_a_severity() {
    let backgrounds = [Background::Dark, Background::Light, Background::Unknown];
    for (name, background) in itertools::iproduct!([ThemeName::Auto, ThemeName::Colorblind], backgrounds) {
        let colors = ROLES[3..].iter().map(|role| painted(name, background, *role).fg);
        assert!(itertools::Itertools::all_unique(&mut colors.into_iter()), "{name:?}, {background:?}");
    }
}

#[test]
fn row_with_our_background_has_our_text_color() {
    for name in ThemeName::value_variants() {
        for cell in cells(*name, Background::Unknown) {
            assert!(cell.bg == Color::Reset || cell.fg != Color::Reset, "{name:?}: {cell:?}");
        }
    }
}

#[test]
fn chosen_theme_ignores_the_background() {
    for (name, same, other) in [
        (ThemeName::Dark, Background::Dark, Background::Light),
        (ThemeName::Light, Background::Light, Background::Dark),
    ] {
        assert_eq!(cells(name, other), cells(ThemeName::Auto, same));
    }
}

#[test]
fn without_color_attributes_distinguish_states() {
    let [ok, warning, critical] =
        [OK, WARNING, CRITICAL].map(|style| painted(ThemeName::Mono, Background::Light, style));
    assert!(ok != warning && warning != critical && ok != critical);
    assert!(
        cells(ThemeName::Mono, Background::Light)
            .iter()
            .all(|c| c.fg == Color::Reset && c.bg == Color::Reset)
    );
}
