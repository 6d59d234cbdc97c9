//! Colours and glyphs by meaning.
//! Each colour comes with a word or a glyph, so that colour is never the only sign.

mod palette;

use ratatui::buffer::Cell;
use ratatui::style::{Color, Modifier, Style};
use ratatui::symbols::border;

use self::palette::ThemeColors;
use crate::dashboard::state::dashboard_state::{ColorDepth, DisplayStyle, SymbolSet};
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
    /// `None` with fewer than 256 colours: such a theme has no backgrounds.
    colors: Option<&'static ThemeColors>,
}

impl Theme {
    pub fn new(style: DisplayStyle) -> Self {
        match ThemeColors::of(style.theme, style.background) {
            Some(colors) if style.colors != ColorDepth::Mono => Self::with_colors(colors, style.colors),
            _ => Self::mono(),
        }
    }

    /// With 16 colours no background is readable in every terminal, so headings are underlined and the
    /// selected row is reversed.
    fn with_colors(colors: &'static ThemeColors, depth: ColorDepth) -> Self {
        let plain = Style::new();
        let has_256 = depth == ColorDepth::Ansi256;
        let indexes = if has_256 { colors.of_256.map(Some) } else { colors.of_16 };
        let [muted, ok, warning, critical, accent, reclaimable] =
            indexes.map(|index| index.map_or(plain, |n| plain.fg(Color::Indexed(n))));
        let [band, selected] = if has_256 {
            colors.tints.map(|n| plain.bg(Color::Indexed(n)))
        } else {
            [Modifier::UNDERLINED, Modifier::REVERSED].map(|m| plain.add_modifier(m))
        };
        Self {
            text: plain,
            muted,
            strong: plain.bold(),
            ok,
            warning: if warning == plain { plain.bold() } else { warning },
            critical: critical.bold(),
            accent,
            key: accent.bold(),
            reclaimable,
            band,
            selected,
            badge: accent.add_modifier(Modifier::REVERSED | Modifier::BOLD),
            is_mono: false,
            colors: has_256.then_some(colors),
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
            colors: None,
        }
    }

    /// Gives a drawn cell with a background of the theme a text colour that suits it.
    /// The terminal's own one may not.
    pub fn complete_colors(&self, cell: &mut Cell) {
        let Some(colors) = self.colors else { return };
        if cell.modifier.contains(Modifier::REVERSED) && cell.fg != Color::Reset {
            cell.bg = Color::Indexed(colors.badge_text);
        } else if cell.bg != Color::Reset {
            let role = colors.of_256.iter().position(|n| Color::Indexed(*n) == cell.fg);
            cell.fg = Color::Indexed(role.map_or(colors.text, |role| colors.on_tint[role]));
        }
    }

    pub const fn state(&self, state: MemberState) -> Style {
        match StateClass::of(state) {
            StateClass::Ok => self.ok,
            StateClass::Unknown => self.muted,
            StateClass::Warning => self.warning,
            StateClass::Critical => self.critical,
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

/// The states of a member that share a colour and a glyph.
enum StateClass {
    Ok,
    Unknown,
    Warning,
    Critical,
}

impl StateClass {
    const fn of(state: MemberState) -> Self {
        match state {
            MemberState::Ok => Self::Ok,
            MemberState::Connecting | MemberState::OutOfReach => Self::Unknown,
            MemberState::Slow
            | MemberState::Starting
            | MemberState::Unstarted
            | MemberState::Removed
            | MemberState::Defragmenting => Self::Warning,
            _ => Self::Critical,
        }
    }
}

const ASCII_BORDER: border::Set<'static> = border::Set {
    top_left: "+",
    top_right: "+",
    bottom_left: "+",
    bottom_right: "+",
    vertical_left: "|",
    vertical_right: "|",
    horizontal_top: "-",
    horizontal_bottom: "-",
};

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
    /// Marks a value. The dot of a note is easy to miss beside a number.
    pub unusual: &'static str,
    pub rule: &'static str,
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
    /// Fill of the quota gauge, which also leaves a gap to the next row.
    pub gauge: &'static str,
    /// Marks around a value that left and right change.
    pub choice: [&'static str; 2],
    /// The names of the keys up and down, and of the keys left and right.
    pub arrow_keys: [&'static str; 2],
    /// Fill for the revisions that can still be read.
    pub history: &'static str,
    pub points_up: &'static str,
    pub sorted: &'static str,
    pub shades: [&'static str; 3],
    /// Each level is an eighth of a cell. ASCII has three levels.
    pub levels: &'static [&'static str],
    pub dot: &'static str,
    /// Fill for the time in which a member did not respond.
    pub no_response: char,
    pub border: border::Set<'static>,
    pub side: &'static str,
    /// Marks for a member over time: leader, healthy, and with a problem.
    pub phases: [char; 3],
    /// Whether the terminal's font has braille patterns.
    pub has_braille: bool,
    pub playing: &'static str,
    pub paused: &'static str,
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
            unusual: pick("•", "i"),
            rule: pick("─", "-"),
            arrow: pick("→", "->"),
            ellipsis: pick("…", "~"),
            dash: pick("–", "-"),
            block: pick("█", "#"),
            in_use: pick("▆", "#"),
            reclaimable: pick("▂", "_"),
            reclaimed: if symbols == SymbolSet::Unicode { "╌" } else { "-" },
            free: pick("·", "."),
            gauge: pick("▇", "#"),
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
            no_response: if ascii { '%' } else { '▓' },
            border: if ascii { ASCII_BORDER } else { border::ROUNDED },
            side: pick("│", "|"),
            phases: if ascii { ['=', '-', 'X'] } else { ['━', '─', '█'] },
            has_braille: symbols == SymbolSet::Unicode,
            playing: pick("▶", ">"),
            paused: pick("‖", "="),
        }
    }

    pub const fn state(&self, state: MemberState) -> &'static str {
        match StateClass::of(state) {
            StateClass::Ok => self.ok,
            StateClass::Unknown => self.waiting,
            StateClass::Warning => self.warning,
            StateClass::Critical => self.critical,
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
mod tests;
