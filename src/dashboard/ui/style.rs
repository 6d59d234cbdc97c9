//! Styles and symbols by meaning. The colours here name roles, which `theme` replaces.
//!
//! Colour has two jobs: it names a member, or it says how bad something is. It is never the only sign.

use ratatui::style::{Color, Style};

use crate::model::{MemberState, Severity, VerdictKind};

pub const PLAIN: Style = Style::new();
pub const BOLD: Style = PLAIN.bold();
/// Keys and commands are bold and plain, also in a muted or coloured line.
pub const KEY: Style = BOLD.fg(Color::Reset);
pub const FRAME: Style = PLAIN.fg(Color::Black);
/// Labels, old values, and keys that do nothing now.
pub const MUTED: Style = PLAIN.fg(Color::DarkGray);
/// Bars and charts that belong to no member.
pub const NEUTRAL: Style = PLAIN.fg(Color::Gray);
pub const OK: Style = PLAIN.fg(Color::Green);
pub const WARNING: Style = PLAIN.fg(Color::Yellow);
pub const CRITICAL: Style = BOLD.fg(Color::Red);
pub const BADGE: Style = BOLD.reversed();
pub const SELECTED: Style = PLAIN.bg(Color::DarkGray);
pub const MEMBERS: [Style; 5] = [
    PLAIN.fg(Color::Blue),
    PLAIN.fg(Color::Magenta),
    PLAIN.fg(Color::Cyan),
    PLAIN.fg(Color::LightBlue),
    PLAIN.fg(Color::LightMagenta),
];

pub const CURSOR: &str = "▸";
pub const LEADER: &str = "★";
pub const UNKNOWN: &str = "–";
pub const ELLIPSIS: &str = "…";

/// A symbol with its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    Waiting,
    Ok,
    Done,
    Running,
    Note,
    Warning,
    Critical,
}

impl Mark {
    pub const fn symbol(self) -> &'static str {
        match self {
            Self::Waiting => "○",
            Self::Ok => "●",
            Self::Done => "✓",
            Self::Running => CURSOR,
            Self::Note => "·",
            Self::Warning => "▲",
            Self::Critical => "✖",
        }
    }

    pub const fn style(self) -> Style {
        match self {
            Self::Waiting => MUTED,
            Self::Ok | Self::Done => OK,
            Self::Running => BOLD,
            Self::Note => PLAIN,
            Self::Warning => WARNING,
            Self::Critical => CRITICAL,
        }
    }

    /// Returns the style for lines and blocks.
    pub const fn color(self) -> Style {
        Style { fg: self.style().fg, ..PLAIN }
    }
}

impl From<Severity> for Mark {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Note => Self::Note,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

impl From<MemberState> for Mark {
    fn from(state: MemberState) -> Self {
        use MemberState::{Connecting, Defragmenting, Ok, OutOfReach};
        match state {
            Ok => Self::Ok,
            Connecting | OutOfReach => Self::Waiting,
            Defragmenting => Self::Running,
            _ => state.severity().into(),
        }
    }
}

impl From<VerdictKind> for Mark {
    fn from(kind: VerdictKind) -> Self {
        match kind {
            VerdictKind::Healthy => Self::Ok,
            VerdictKind::Connecting => Self::Waiting,
            _ => kind.severity().into(),
        }
    }
}
