//! Facts that only drawing knows. The event loop stores them in the state after each frame.

use jiff::Timestamp;
use ratatui::layout::Rect;

use super::list::{RowKey, SortColumn};
use super::message::ActionId;

#[derive(Clone, Debug, Default)]
pub struct FrameLayout {
    /// The largest possible scroll position of the screen, or of the window over it.
    pub max_scroll: u16,
    /// The first visible row of the list. It changes only when the selection leaves the visible rows.
    pub first_row: usize,
    pub targets: Vec<(Rect, ClickTarget)>,
}

#[derive(Clone, Debug)]
pub enum ClickTarget {
    Row(RowKey),
    Heading(SortColumn),
    Action(ActionId),
    /// A chart or the time bar, with the times at its left and right edges.
    Times(Timestamp, Timestamp),
}
