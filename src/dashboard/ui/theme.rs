//! Colours and glyphs by meaning. Each colour comes with a word or a glyph, so that colour is never the only sign.

use ratatui::style::{Color, Modifier, Style};

use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::{ColorDepth, SymbolSet};
use crate::model::{MemberState, Severity, VerdictKind};

#[derive(Debug)]
pub struct Theme {
    pub text: Style,
    /// Labels, old values, and keys that do nothing now are muted.
    pub muted: Style,
    pub strong: Style,
    pub ok: Style,
    pub warning: Style,
    pub critical: Style,
    /// Keys, the leader, and data in use have this style.
    pub accent: Style,
    pub key: Style,
    pub reclaimable: Style,
    pub band: Style,
    pub selected: Style,
    /// A badge is a text on a coloured background, such as the active screen or `LAB`.
    pub badge: Style,
    is_mono: bool,
}

/// The first index is for 256 colours, the second one for 16. With `None`, the terminal's own colour is used.
type ThemeColor = (u8, Option<u8>);

impl Theme {
    pub fn new(name: ThemeName, colors: ColorDepth) -> Self {
        match name {
            _ if colors == ColorDepth::Mono => Self::mono(),
            ThemeName::Mono => Self::mono(),
            ThemeName::Dark => Self::with_colors(
                colors,
                [
                    (249, Some(7)),
                    (114, Some(10)),
                    (221, Some(11)),
                    (210, Some(9)),
                    (117, Some(14)),
                    (110, Some(6)),
                ],
                [236, 237],
            ),
            ThemeName::Light => Self::with_colors(
                colors,
                [(240, Some(8)), (22, None), (58, None), (124, Some(1)), (25, Some(4)), (60, Some(6))],
                [254, 189],
            ),
            // This palette of Okabe and Ito suits all common kinds of colour blindness.
            ThemeName::Colorblind => Self::with_colors(
                colors,
                [
                    (249, Some(7)),
                    (75, Some(12)),
                    (221, Some(11)),
                    (208, Some(9)),
                    (116, Some(14)),
                    (110, Some(6)),
                ],
                [236, 237],
            ),
        }
    }

    /// `backgrounds` are for headings and for the selected row. With 16 colours no background is readable in every
    /// terminal, so headings are underlined and the selected row is reversed.
    fn with_colors(colors: ColorDepth, foregrounds: [ThemeColor; 6], backgrounds: [u8; 2]) -> Self {
        let plain = Style::new();
        let has_256 = colors == ColorDepth::Ansi256;
        let [muted, ok, warning, critical, accent, reclaimable] =
            foregrounds.map(|(of_256, of_16)| match if has_256 { Some(of_256) } else { of_16 } {
                Some(n) => plain.fg(Color::Indexed(n)),
                None => plain,
            });
        let [band, selected] = if has_256 {
            backgrounds.map(|n| plain.bg(Color::Indexed(n)))
        } else {
            [Modifier::UNDERLINED, Modifier::REVERSED].map(|m| plain.add_modifier(m))
        };
        let strong = |style: Style| style.add_modifier(Modifier::BOLD);
        Self {
            text: plain,
            muted,
            strong: strong(plain),
            ok,
            warning: if warning == plain { strong(plain) } else { warning },
            critical: strong(critical),
            accent,
            key: strong(accent),
            reclaimable,
            band,
            selected,
            badge: accent.add_modifier(Modifier::REVERSED | Modifier::BOLD),
            is_mono: false,
        }
    }

    fn mono() -> Self {
        let plain = Style::new();
        let [bold, reversed, underlined] =
            [Modifier::BOLD, Modifier::REVERSED, Modifier::UNDERLINED].map(|m| plain.add_modifier(m));
        Self {
            text: plain,
            muted: plain,
            strong: bold,
            ok: plain,
            warning: bold,
            critical: reversed,
            accent: bold,
            key: bold,
            reclaimable: plain,
            band: underlined,
            selected: reversed,
            badge: reversed,
            is_mono: true,
        }
    }

    pub const fn state(&self, state: MemberState) -> Style {
        match state {
            MemberState::Ok => self.ok,
            MemberState::Slow
            | MemberState::Starting
            | MemberState::Unstarted
            | MemberState::Removed
            | MemberState::Defragmenting => self.warning,
            MemberState::Connecting | MemberState::OutOfReach => self.muted,
            _ => self.critical,
        }
    }

    pub const fn severity(&self, severity: Severity) -> Style {
        match severity {
            Severity::Note => self.accent,
            Severity::Warning => self.warning,
            Severity::Critical => self.critical,
        }
    }

    /// Returns the colour of a db that is nearly full.
    pub const fn quota_share(&self, share: f64) -> Option<Style> {
        if share > 0.95 {
            Some(self.critical)
        } else if share > 0.80 {
            Some(self.warning)
        } else {
            None
        }
    }

    pub const fn verdict(&self, kind: VerdictKind) -> Style {
        match kind {
            VerdictKind::Healthy => self.ok,
            VerdictKind::Warning | VerdictKind::Degraded => self.warning,
            VerdictKind::Connecting => self.accent,
            _ => self.critical,
        }
    }

    /// Returns the style of the verdict: dark text on its colour, or light text in the light theme.
    pub fn verdict_badge(&self, kind: VerdictKind) -> Style {
        let style = self.verdict(kind);
        if self.is_mono { style } else { style.add_modifier(Modifier::REVERSED | Modifier::BOLD) }
    }
}

/// Each glyph has an ASCII form.
#[derive(Debug)]
pub struct Glyphs {
    pub cursor: &'static str,
    pub leader: &'static str,
    pub ok: &'static str,
    pub warning: &'static str,
    pub critical: &'static str,
    pub waiting: &'static str,
    pub done: &'static str,
    pub note: &'static str,
    pub rule: &'static str,
    pub branch: &'static str,
    pub arrow: &'static str,
    pub ellipsis: &'static str,
    pub dash: &'static str,
    pub block: &'static str,
    /// The parts of a bar are lower than a cell, so that the bars of two rows do not merge.
    pub in_use: &'static str,
    pub reclaimable: &'static str,
    /// The part of a bar that an operation has reclaimed.
    pub reclaimed: &'static str,
    pub free: &'static str,
    /// They enclose a value that left and right change.
    pub choice: [&'static str; 2],
    /// The names of the keys up and down, and of the keys left and right.
    pub arrow_keys: [&'static str; 2],
    /// This glyph fills the revisions that can still be read.
    pub history: &'static str,
    pub points_up: &'static str,
    pub sorted: &'static str,
    pub shades: [&'static str; 3],
    /// Each level is an eighth of a cell. ASCII has three levels.
    pub levels: &'static [&'static str],
    pub dot: &'static str,
    /// They mark the time in which a member did not respond, and the rest of a progress bar.
    pub plan: [char; 2],
    /// The order is upper left, upper right, lower left, lower right.
    pub corners: [&'static str; 4],
    pub side: &'static str,
    /// These mark a member over time as leader, as healthy, and as having a problem.
    pub phases: [char; 3],
    /// Whether the terminal's font has braille patterns.
    pub has_braille: bool,
    /// These are for "playing" and "paused".
    player: [&'static str; 2],
}

impl Glyphs {
    pub fn new(symbols: SymbolSet) -> Self {
        let ascii = symbols == SymbolSet::Ascii;
        let pick = |unicode, simple| if ascii { simple } else { unicode };
        Self {
            cursor: pick("▸", ">"),
            leader: pick("★", "*"),
            ok: pick("●", "+"),
            warning: pick("▲", "!"),
            critical: pick("✖", "x"),
            waiting: pick("○", "."),
            done: pick("✓", "v"),
            note: pick("·", "i"),
            rule: pick("─", "-"),
            branch: pick("└", "`"),
            arrow: pick("→", "->"),
            ellipsis: pick("…", "~"),
            dash: pick("–", "-"),
            block: pick("█", "#"),
            in_use: pick("▆", "#"),
            reclaimable: pick("▂", "_"),
            reclaimed: if symbols == SymbolSet::Unicode { "╌" } else { "-" },
            free: pick("·", "."),
            choice: [pick("‹", "<"), pick("›", ">")],
            arrow_keys: [pick("↑↓", "up/down"), pick("←→", "left/right")],
            history: pick("━", "="),
            points_up: pick("▲", "^"),
            sorted: pick("▼", "v"),
            shades: [pick("░", ":"), pick("▒", "-"), pick("▓", "=")],
            levels: if ascii {
                &[" ", "_", "_", "-", "-", "=", "=", "#", "#"]
            } else {
                &[" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"]
            },
            dot: pick("·", "|"),
            plan: if ascii { ['%', ':'] } else { ['▓', '░'] },
            corners: [pick("╭", "+"), pick("╮", "+"), pick("╰", "+"), pick("╯", "+")],
            side: pick("│", "|"),
            phases: if ascii { ['=', '-', 'X'] } else { ['━', '─', '█'] },
            has_braille: symbols == SymbolSet::Unicode,
            player: [pick("▶", ">"), pick("‖", "=")],
        }
    }

    pub const fn player(&self, playing: bool) -> &'static str {
        self.player[if playing { 0 } else { 1 }]
    }

    pub const fn state(&self, state: MemberState) -> &'static str {
        match state {
            MemberState::Ok => self.ok,
            MemberState::Slow
            | MemberState::Starting
            | MemberState::Unstarted
            | MemberState::Removed
            | MemberState::Defragmenting => self.warning,
            MemberState::Connecting | MemberState::OutOfReach => self.waiting,
            _ => self.critical,
        }
    }

    pub const fn severity(&self, severity: Severity) -> &'static str {
        match severity {
            Severity::Note => self.note,
            Severity::Warning => self.warning,
            Severity::Critical => self.critical,
        }
    }

    pub const fn verdict(&self, kind: VerdictKind) -> &'static str {
        match kind {
            VerdictKind::Healthy => self.ok,
            VerdictKind::Warning | VerdictKind::Degraded => self.warning,
            VerdictKind::Connecting => self.waiting,
            _ => self.critical,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the colours of xterm from 16 on: a cube of 6, and greys.
    fn rgb(n: u8) -> [u8; 3] {
        const LEVELS: [u8; 6] = [0, 95, 135, 175, 215, 255];
        if n >= 232 {
            return [8 + (n - 232) * 10; 3];
        }
        let n = usize::from(n - 16);
        [LEVELS[n / 36], LEVELS[n / 6 % 6], LEVELS[n % 6]]
    }

    /// Computes the contrast ratio of WCAG 2.
    fn contrast(a: [u8; 3], b: [u8; 3]) -> f64 {
        let luminance = |color: [u8; 3]| {
            let linear = color.map(|c| {
                let c = f64::from(c) / 255.0;
                if c <= 0.039_28 { c / 12.92 } else { ((c + 0.055) / 1.055).powf(2.4) }
            });
            0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]
        };
        let (a, b) = (luminance(a) + 0.05, luminance(b) + 0.05);
        a.max(b) / a.min(b)
    }

    #[test]
    fn texts_have_enough_contrast_on_every_background() {
        // The backgrounds of terminals range from black to Nord, and from white to Solarized.
        let dark = [[0, 0, 0], [0x2E, 0x34, 0x40]];
        let light = [[255, 255, 255], [0xFD, 0xF6, 0xE3]];
        for (name, terminal) in
            [(ThemeName::Dark, dark), (ThemeName::Colorblind, dark), (ThemeName::Light, light)]
        {
            let theme = Theme::new(name, ColorDepth::Ansi256);
            let index = |color: Option<Color>| match color {
                Some(Color::Indexed(n)) => n,
                other => panic!("{other:?}"),
            };
            let own = [theme.band, theme.selected].map(|style| rgb(index(style.bg)));
            for style in [theme.muted, theme.ok, theme.warning, theme.critical, theme.accent] {
                let text = rgb(index(style.fg));
                for background in terminal.into_iter().chain(own) {
                    assert!(contrast(text, background) >= 4.5, "{name:?}: {style:?} on {background:?}");
                }
            }
        }
    }

    #[test]
    fn without_color_attributes_distinguish_states() {
        for theme in
            [Theme::new(ThemeName::Dark, ColorDepth::Mono), Theme::new(ThemeName::Mono, ColorDepth::Ansi256)]
        {
            let styles = [theme.ok, theme.warning, theme.critical];
            assert!(styles.iter().all(|s| s.fg.is_none() && s.bg.is_none()));
            assert!(styles[0] != styles[1] && styles[1] != styles[2] && theme.band != theme.selected);
        }
    }
}
