//! The title and the captions of a chart.

use ratatui::layout::Rect;

use crate::dashboard::ui::surface::{text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, trim_end, width};
use crate::dashboard::ui::widgets::time_axis::TimeAxis;

/// Returns texts about the highest value of a chart, the longest first.
pub fn captions(max: Option<String>, member: Option<StyledLine>) -> Vec<StyledLine> {
    let Some(max) = max else { return vec![spans!["no values"]] };
    let with_member =
        member.map(|name| [spans!["max ", &max, " on ", name.clone()], spans![&max, " on ", name]]);
    with_member.into_iter().flatten().chain([spans!["max ", &max], spans![&max]]).collect()
}

pub fn chart_title(axis: &TimeAxis, area: Rect, name: &str, now: StyledLine) -> StyledLine {
    let short = title(name, trim_end(now));
    let long = spans![short.clone(), axis.cursor_column().map(|_| muted(" at the cursor"))];
    if width(&long) <= text_columns(area) { long } else { short }
}
