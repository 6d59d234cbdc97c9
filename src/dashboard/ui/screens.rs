//! The screens. A new one is one file and one line in [`TABLE`].

pub mod fleet;
mod internals;
mod keys;
mod member;
mod operations;
mod overview;
mod raft;
mod snapshots;
mod storage;
mod timeline;

use ratatui::layout::Rect;

use super::canvas::ThemedBuffer;
use super::widgets::evidence;
use super::widgets::table::NO_MATCH;
use crate::dashboard::state::message::Screen;
use crate::dashboard::state::{ActionId, State};

/// Says that the filter hides everything, or else the text of the screen.
fn nothing_shown<'a>(state: &State, otherwise: &'a str) -> &'a str {
    if state.filter().is_empty() { otherwise } else { NO_MATCH }
}

pub struct ScreenInfo {
    pub id: Screen,
    pub title: &'static str,
    /// The title on a narrow terminal. It is an abbreviation and never another word.
    pub short: &'static str,
    draw: fn(&State, &mut ThemedBuffer<'_>, Rect),
    /// For the footer, the most useful first.
    pub keys: &'static [ActionId],
}

macro_rules! screen {
    ($id:ident, $short:literal, $module:ident, [$($key:ident),*]) => {
        ScreenInfo {
            id: Screen::$id,
            title: stringify!($id),
            short: $short,
            draw: $module::draw,
            keys: &[$(ActionId::$key),*],
        }
    };
}

/// Sorted by key.
pub const TABLE: &[ScreenInfo] = &[
    screen!(Overview, "Overview", overview, [Compact, Defragment, RollingDefrag, Snapshot]),
    screen!(
        Member,
        "Member",
        member,
        [NextMember, Defragment, MoveLeader, Snapshot, ReplaceMember, RemoveMember, PromoteMember, AddMember]
    ),
    screen!(Storage, "Storage", storage, [Compact, Defragment, RollingDefrag, Snapshot, Zoom]),
    screen!(Raft, "Raft", raft, [MoveLeader, HashCheck, Open]),
    screen!(Operations, "Ops", operations, [Resume, RollingDefrag, Snapshot]),
    screen!(Snapshots, "Snap", snapshots, [Open, Snapshot, Verify, Prune]),
    screen!(Timeline, "Timeline", timeline, [Open, Copy]),
    screen!(Keys, "Keys", keys, [Open, ReadSizes, Sort, Filter, Delete]),
    screen!(Internals, "Internals", internals, [Compact]),
    screen!(Fleet, "Fleet", fleet, [Open, Sort, Copy]),
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let needs_member =
        matches!(state.screen, Screen::Member | Screen::Storage | Screen::Raft | Screen::Internals);
    if needs_member && state.members().rows.is_empty() {
        canvas.text(area, 1, nothing_shown(state, "no member yet"), canvas.theme.muted);
    } else if let Some(screen) = TABLE.iter().find(|s| s.id == state.screen) {
        let rest = evidence::draw(state, canvas, area);
        (screen.draw)(state, canvas, rest);
    }
}
