use clap::ValueEnum;
use ratatui::buffer::Cell;

use super::*;
use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::Background;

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

/// Returns each style on each background of the theme, as it reaches the terminal, and whether it is text.
fn cells(theme: &Theme) -> Vec<(Cell, bool)> {
    let Theme { text, muted, strong, ok, warning, critical, accent, key, badge, reclaimable, .. } = *theme;
    let verdicts =
        [VerdictKind::Healthy, VerdictKind::Warning, VerdictKind::Connecting, VerdictKind::ReadOnly];
    let styles = [text, muted, strong, ok, warning, critical, accent, key, badge, reclaimable];
    let styles = styles.into_iter().chain(verdicts.map(|kind| theme.verdict_badge(kind)));
    let pairs = itertools::iproduct!(styles, [Style::new(), theme.band, theme.selected]);
    let cells = pairs.map(|(style, background)| {
        let mut cell = Cell::default();
        theme.complete_colors(cell.set_style(background).set_style(style));
        (cell, style != reclaimable)
    });
    cells.collect()
}

fn theme(theme: ThemeName, background: Background) -> Theme {
    Theme::new(DisplayStyle { theme, background, ..DisplayStyle::default() })
}

#[test]
fn every_style_has_enough_contrast_on_every_background() {
    let (dark, light) = ([BLACK, NORD], [WHITE, SOLARIZED_LIGHT]);
    for name in [ThemeName::Auto, ThemeName::Colorblind] {
        for (background, terminals, min_for_text) in [
            (Background::Dark, dark, 4.5),
            (Background::Light, light, 4.5),
            (Background::Unknown, [BLACK, WHITE], 4.0),
        ] {
            for ((cell, is_text), terminal) in
                itertools::iproduct!(cells(&theme(name, background)), terminals)
            {
                let (found, min) = (contrast(&cell, terminal), if is_text { min_for_text } else { 3.0 });
                assert!(found >= min, "{name:?}, {background:?}: {found:.2} for {cell:?} on {terminal:?}");
            }
        }
    }
}

#[test]
fn cell_with_our_background_has_our_text_color() {
    for name in ThemeName::value_variants() {
        for (cell, _) in cells(&theme(*name, Background::Unknown)) {
            let (text, background) = if cell.modifier.contains(Modifier::REVERSED) {
                (cell.bg, cell.fg)
            } else {
                (cell.fg, cell.bg)
            };
            assert!(background == Color::Reset || text != Color::Reset, "{name:?}: {cell:?}");
        }
    }
}

#[test]
fn chosen_theme_ignores_the_background() {
    for (name, same, other) in [
        (ThemeName::Dark, Background::Dark, Background::Light),
        (ThemeName::Light, Background::Light, Background::Dark),
    ] {
        assert_eq!(cells(&theme(name, other)), cells(&theme(ThemeName::Auto, same)));
    }
}

#[test]
fn without_color_attributes_distinguish_states() {
    let no_color = Theme::new(DisplayStyle { colors: ColorDepth::Mono, ..DisplayStyle::default() });
    for theme in [no_color, theme(ThemeName::Mono, Background::Light)] {
        assert!(cells(&theme).iter().all(|(cell, _)| cell.fg == Color::Reset && cell.bg == Color::Reset));
        assert!(theme.ok != theme.warning && theme.warning != theme.critical && theme.band != theme.selected);
    }
}
