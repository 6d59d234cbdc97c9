//! Adapts a finished frame to the theme and to the terminal: its colours, and its symbols.

use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};

use super::style::{CRITICAL, FRAME, MEMBERS, MUTED, NEUTRAL, OK, SELECTED, WARNING};
use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::{Background, ColorDepth, DisplayStyle, SymbolSet};

const ROLES: [Style; 11] = {
    let [a, b, c, d, e] = MEMBERS;
    [FRAME, MUTED, NEUTRAL, OK, WARNING, CRITICAL, a, b, c, d, e]
};

/// Indexes of xterm's 256 colours. The first 16 are the terminal's own.
struct Palette {
    /// One for each of [`ROLES`]. A role with [`NONE`] gets an attribute instead.
    roles: [u8; 11],
    /// Without it, the selected row is bold and underlined.
    selected: Option<SelectedRow>,
    badge_text: u8,
}

#[derive(Clone, Copy)]
struct SelectedRow {
    background: u8,
    /// The terminal's own text colour may not suit our background.
    text: u8,
    roles: [u8; 11],
}

const NONE: u8 = 0;
const BLACK: u8 = 16;
const WHITE: u8 = 231;

const MONO: Palette = Palette { roles: [NONE; 11], selected: None, badge_text: NONE };
/// The user's own theme makes these readable on its background.
/// Dark blue is unreadable on black, and light cyan on white. So the fifth member has the colour of the text.
const ANY_16: Palette = Palette { roles: [NONE, NONE, NONE, 2, 3, 1, 12, 13, 6, 5, NONE], ..MONO };
const DARK_16: Palette = Palette { roles: [NONE, NONE, NONE, 10, 11, 9, 12, 13, 14, 6, 5], ..MONO };
const LIGHT_16: Palette = Palette { roles: [NONE, NONE, NONE, 2, NONE, 1, 4, 5, 6, 12, 13], ..MONO };

// Each palette gives a member the same hue: blue, pink, teal, violet and steel blue.
const DARK: Palette = on_dark([241, 248, 250, 114, 221, 210, 75, 213, 43, 141, 153]);
const LIGHT: Palette = on_light([248, 240, 241, 22, 94, 124, 26, 125, 23, 92, 60]);
/// The colours of members are as bright as needed on black, and as dark as needed on white.
/// The selected row has a background of its own, and so the colours for that background.
const ANY: Palette = Palette {
    roles: [NONE, NONE, NONE, 2, 3, 1, 27, 163, 30, 99, 67],
    selected: Some(SelectedRow { background: 237, text: WHITE, roles: DARK.roles }),
    badge_text: NONE,
};

/// These are near the palette of Okabe and Ito, which suits all common kinds of colour blindness.
const COLORBLIND_DARK: Palette = on_dark([241, 248, 250, 42, 227, 208, 75, 182, 159, 147, 44]);
const COLORBLIND_LIGHT: Palette = on_light([248, 240, 241, 23, 94, 124, 26, 90, 24, 55, 18]);
/// No colour has a contrast above 4.6 on both black and white.
const COLORBLIND_ANY: Palette = Palette {
    roles: [243, 243, 243, 29, 130, 161, 27, 133, 31, 62, 129],
    selected: Some(SelectedRow { background: 237, text: WHITE, roles: COLORBLIND_DARK.roles }),
    badge_text: WHITE,
};

const fn on_dark(roles: [u8; 11]) -> Palette {
    Palette { roles, selected: Some(SelectedRow { background: 236, text: 254, roles }), badge_text: BLACK }
}

const fn on_light(roles: [u8; 11]) -> Palette {
    Palette { roles, selected: Some(SelectedRow { background: 254, text: BLACK, roles }), badge_text: WHITE }
}

impl Palette {
    fn of(style: DisplayStyle) -> &'static Self {
        let background = match style.theme {
            ThemeName::Dark => Background::Dark,
            ThemeName::Light => Background::Light,
            _ => style.background,
        };
        match (style.colors, style.theme, background) {
            (ColorDepth::Mono, ..) | (_, ThemeName::Mono, _) => &MONO,
            (ColorDepth::Ansi16, _, Background::Dark) => &DARK_16,
            (ColorDepth::Ansi16, _, Background::Light) => &LIGHT_16,
            (ColorDepth::Ansi256, ThemeName::Colorblind, Background::Dark) => &COLORBLIND_DARK,
            (ColorDepth::Ansi256, ThemeName::Colorblind, Background::Light) => &COLORBLIND_LIGHT,
            (ColorDepth::Ansi256, ThemeName::Colorblind, Background::Unknown) => &COLORBLIND_ANY,
            (_, _, Background::Dark) => &DARK,
            (_, _, Background::Light) => &LIGHT,
            (ColorDepth::Ansi16, _, Background::Unknown) => &ANY_16,
            (_, _, Background::Unknown) => &ANY,
        }
    }

    fn paint(&self, cell: &mut Cell) {
        let is_selected = Some(std::mem::take(&mut cell.bg)) == SELECTED.bg;
        let is_badge = cell.modifier.contains(Modifier::REVERSED);
        let roles = match &self.selected {
            Some(row) if is_selected && !is_badge => &row.roles,
            _ => &self.roles,
        };
        if let Some(role) = ROLES.iter().position(|role| role.fg == Some(cell.fg)) {
            cell.fg = color(roles[role]);
            cell.modifier |= match ROLES[role] {
                _ if cell.fg != Color::Reset => Modifier::empty(),
                FRAME | MUTED => Modifier::DIM,
                WARNING => Modifier::BOLD,
                // Only text is bold. A reversed block would be invisible.
                CRITICAL if cell.modifier.contains(Modifier::BOLD) => Modifier::REVERSED,
                _ => Modifier::empty(),
            };
        }
        match self.selected {
            _ if cell.modifier.contains(Modifier::REVERSED) && cell.fg != Color::Reset => {
                cell.bg = color(self.badge_text);
            }
            _ if !is_selected => {}
            Some(SelectedRow { background, text, .. }) => {
                cell.bg = color(background);
                if cell.fg == Color::Reset {
                    cell.fg = color(text);
                }
            }
            None => cell.modifier |= Modifier::BOLD | Modifier::UNDERLINED,
        }
    }
}

const fn color(index: u8) -> Color {
    if index == NONE { Color::Reset } else { Color::Indexed(index) }
}

/// Each group of symbols with its ASCII form.
const ASCII: [(&str, char); 18] = [
    ("─–╌▒", '-'),
    ("│▏▎▍▌▋▊▉", '|'),
    ("╭╮╰╯┌┐└┘├┤┬┴┼●", '+'),
    ("▸▶→›", '>'),
    ("←‹", '<'),
    ("↑", '^'),
    ("↓▼✓", 'v'),
    ("★", '*'),
    ("•", 'i'),
    ("▲", '!'),
    ("✖▇", 'x'),
    ("○·┈", '.'),
    ("…╍", '~'),
    ("█▆■┃", '#'),
    ("▂", '_'),
    ("━‖", '='),
    ("▓", '%'),
    ("░", ':'),
];

/// Returns whether the members can be told apart in a chart.
pub fn can_tell_lines_apart(style: DisplayStyle) -> bool {
    Palette::of(style).roles != MONO.roles && style.symbols != SymbolSet::Ascii
}

pub fn apply(style: DisplayStyle, area: Rect, buffer: &mut Buffer) {
    let palette = Palette::of(style);
    for position in area.positions() {
        let cell = &mut buffer[position];
        palette.paint(cell);
        let is_missing = match style.symbols {
            SymbolSet::Unicode => false,
            // The font of the Linux console has no dashed lines and no eighths.
            SymbolSet::NoBraille => "╌╍┈┃▏▎▍▋▊▉".contains(cell.symbol()),
            SymbolSet::Ascii => !cell.symbol().is_ascii(),
        };
        if is_missing && let Some((_, simple)) = ASCII.iter().find(|(group, _)| group.contains(cell.symbol()))
        {
            cell.set_char(*simple);
        }
    }
}

#[cfg(test)]
mod tests;
