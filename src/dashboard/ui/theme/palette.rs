//! The colours of each theme, as indexes of xterm's 256 colours and of the terminal's own 16.

use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::Background;

/// Muted, ok, warning, critical, accent and reclaimable.
type Roles<T> = [T; 6];

#[derive(Debug)]
pub(super) struct ThemeColors {
    /// Texts on the terminal's background.
    pub(super) of_256: Roles<u8>,
    /// With `None`, the terminal's own text colour is used.
    pub(super) of_16: Roles<Option<u8>>,
    /// Texts on `tints`.
    pub(super) on_tint: Roles<u8>,
    /// The backgrounds of headings and of the selected row.
    pub(super) tints: [u8; 2],
    /// Plain text on `tints`.
    pub(super) text: u8,
    pub(super) badge_text: u8,
}

const BLACK: u8 = 16;
const WHITE: u8 = 231;

const DARK: ThemeColors = ThemeColors {
    of_256: [249, 114, 221, 210, 117, 110],
    of_16: [Some(7), Some(10), Some(11), Some(9), Some(14), Some(6)],
    on_tint: [249, 114, 221, 210, 117, 110],
    tints: [236, 237],
    text: 254,
    badge_text: BLACK,
};

const LIGHT: ThemeColors = ThemeColors {
    of_256: [240, 22, 58, 124, 25, 60],
    of_16: [Some(8), None, None, Some(1), Some(4), Some(6)],
    on_tint: [240, 22, 58, 124, 25, 60],
    tints: [254, 189],
    text: BLACK,
    badge_text: WHITE,
};

/// Colours of medium brightness, for black and for white. No colour has a contrast above 4.6 on both.
const ANY_BACKGROUND: ThemeColors = ThemeColors {
    of_256: [243, 28, 130, 161, 31, 67],
    of_16: [None, None, None, Some(1), None, None],
    badge_text: WHITE,
    ..DARK
};

/// Palette of Okabe and Ito, which suits all common kinds of colour blindness.
const COLORBLIND_DARK: ThemeColors = ThemeColors {
    of_256: [249, 75, 221, 208, 116, 110],
    of_16: [Some(7), Some(12), Some(11), Some(9), Some(14), Some(6)],
    on_tint: [249, 75, 221, 208, 116, 110],
    ..DARK
};

const COLORBLIND_LIGHT: ThemeColors =
    ThemeColors { of_256: [240, 25, 58, 124, 23, 60], on_tint: [240, 25, 58, 124, 23, 60], ..LIGHT };

const COLORBLIND_ANY_BACKGROUND: ThemeColors =
    ThemeColors { of_256: [243, 27, 130, 161, 31, 67], on_tint: COLORBLIND_DARK.on_tint, ..ANY_BACKGROUND };

impl ThemeColors {
    /// Returns `None` for the theme without colours.
    pub(super) const fn of(name: ThemeName, background: Background) -> Option<&'static Self> {
        Some(match (name, background) {
            (ThemeName::Mono, _) => return None,
            (ThemeName::Dark, _) | (ThemeName::Auto, Background::Dark) => &DARK,
            (ThemeName::Light, _) | (ThemeName::Auto, Background::Light) => &LIGHT,
            (ThemeName::Auto, Background::Unknown) => &ANY_BACKGROUND,
            (ThemeName::Colorblind, Background::Dark) => &COLORBLIND_DARK,
            (ThemeName::Colorblind, Background::Light) => &COLORBLIND_LIGHT,
            (ThemeName::Colorblind, Background::Unknown) => &COLORBLIND_ANY_BACKGROUND,
        })
    }
}
