//! Facts that only drawing knows. The event loop stores them in the state after each frame.
//!
//! They limit a scroll position, and say what is under the mouse or the cursor.
//! Of the keys, only enter in the explanation depends on them: it opens the finding under the cursor.

use jiff::Timestamp;
use ratatui::layout::Rect;

use super::keymap::ActionId;
use super::list::{RowKey, SortColumn};
use crate::diagnose::FindingKey;

#[derive(Clone, Debug, Default)]
pub struct FrameLayout {
    /// The screen, or the window over it, can scroll this far.
    pub max_scroll: u16,
    /// The list starts at this row. It changes only when the selection leaves the visible rows.
    pub first_row: usize,
    /// The cursor of the explanation is on this finding. That depends on how its texts are wrapped.
    pub selected_finding: Option<FindingKey>,
    pub targets: Vec<(Rect, ClickTarget)>,
}

#[derive(Clone, Debug)]
pub enum ClickTarget {
    Row(RowKey),
    Heading(SortColumn),
    Action(ActionId),
    /// A chart or the time bar has these times at its left and right edges.
    Times(Timestamp, Timestamp),
}
