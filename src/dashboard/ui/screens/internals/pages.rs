//! The pages of each member's db file, and their last change.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::{lead, member, old};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row, width};
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::bar::{self, DbSizeBar};
use crate::model::{MemberStatus, MemberView};
use crate::poll::pages::{self, PageChange, PageEvent};

/// A shorter bar would not be useful.
const MIN_BAR_WIDTH: u16 = 12;

/// With two `rows_each`, the last event of each member has a row of its own.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, part: &[&MemberView], rows_each: u16) {
    let is_tall = rows_each > 1;
    let inner = canvas.section(area, "PAGES");
    let lead = lead(state);
    let legend =
        format!("{}   a whole bar is {}", bar::legend(canvas.glyphs), bar::round_size(bar::scale(state)));
    canvas.text(row(area, 0), lead, &legend, canvas.theme.muted);
    let room = inner.width.saturating_sub(lead + 1);
    let values_width = part.iter().map(|m| width(&values(m))).max().unwrap_or(0);
    // If the last event is in the same row, the bar gets the rest.
    let bar_width = if is_tall {
        room.saturating_sub(values_width + 2)
    } else {
        (room / 4).max(MIN_BAR_WIDTH).min(room.saturating_sub(values_width + 2))
    };
    for (y, m) in (0_u16..).step_by(rows_each.into()).zip(part) {
        let line = row(inner, y);
        member(state, canvas, line, m);
        // Free pages are known only with the size in use.
        if let Some(parts) = DbSizeBar::new(m).filter(|p| p.in_use.is_some()) {
            parts.draw(canvas, Rect { x: line.x + lead, width: bar_width, ..line }, bar::scale(state));
        }
        let style = if m.state.is_responding() { canvas.theme.text } else { canvas.theme.muted };
        canvas.text(line, lead + bar_width + 2, &values(m), style);
        let (line, x) =
            if is_tall { (row(inner, y + 1), lead) } else { (line, lead + bar_width + values_width + 4) };
        let (texts, style) = describe_last_event(state, m, canvas.theme);
        let text = texts.iter().find(|text| width(text) <= line.width.saturating_sub(x + 1));
        canvas.text(line, x, text.map_or("", String::as_str), style);
    }
}

/// Both numbers have a unit, because the units may differ.
fn values(m: &MemberView) -> String {
    let status = m.status.as_ref();
    match status.and_then(|s| Some((s, s.db_size?))) {
        None => "size unknown".into(),
        Some((MemberStatus { db_size_in_use: None, .. }, size)) => format!("{size}, in use unknown"),
        Some((MemberStatus { db_size_in_use: Some(in_use), .. }, size)) => format!("{in_use} of {size}"),
    }
}

/// A compaction or defragmentation stays visible for this long, although puts go on.
const MIN_VISIBLE_TIME: Duration = Duration::from_secs(30);

/// Returns several versions of the text, each shorter than the one before.
fn describe_last_event(state: &State, m: &MemberView, theme: &Theme) -> (Vec<String>, Style) {
    if let Some(old) = old(state, m) {
        return (vec![old, m.state.label().to_owned()], theme.warning);
    }
    let events = m.id.map(|id| pages::member_events(state.shown.history(), id)).unwrap_or_default();
    let is_maintenance = |e: &PageEvent| matches!(e.change, PageChange::Freed | PageChange::Rewritten);
    let is_fresh = |e: &PageEvent| state.shown.time_since(e.to) < MIN_VISIBLE_TIME;
    let Some(event) = events.iter().rfind(|e| is_maintenance(e) && is_fresh(e)).or(events.last()) else {
        let least = m.db_size().map(pages::min_change);
        let above = least.map_or_else(String::new, |least| format!(" above {least}"));
        return (vec![format!("no change{above} yet"), "no change yet".into()], theme.muted);
    };
    // A time of day does not change every second, unlike an age.
    let time = state.format_time(event.to, "%H:%M:%S");
    let words = event.describe();
    let style = if is_maintenance(event) { theme.ok } else { theme.muted };
    (vec![format!("{time} {words}"), words, event.describe_briefly()], style)
}
