//! The pages of each member's db file, and their last changes.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::{lead, member, old};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16, width};
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::bar::{self, DbSizeBar};
use crate::model::{MemberStatus, MemberView};
use crate::poll::pages::{self, PageChange, PageEvent};

const MAX_EVENTS: usize = 3;
/// A shorter bar would not be useful.
const MIN_BAR_WIDTH: u16 = 12;

/// Returns the most event rows that these members need.
pub fn max_event_rows(state: &State, part: &[&MemberView]) -> u16 {
    let lines = |m: &&MemberView| describe_events(state, m, &events(state, m)).len();
    to_u16(part.iter().map(lines).max().unwrap_or(0).min(MAX_EVENTS))
}

/// Each member has one row, and `each` more for events. If `each` is 0, the last event is in the member's row.
pub fn draw(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    part: &[&MemberView],
    each: u16,
    note: &str,
) {
    let inner = canvas.section(area, "PAGES");
    let lead = lead(state);
    let legend =
        format!("{}   {}", bar::legend(canvas.glyphs), bar::describe_quota(&state.shown.view.members));
    canvas.text(row(area, 0), lead, &legend, canvas.theme.muted);
    if !note.is_empty() {
        canvas.right(row(area, 0), &format!(" {note} "), canvas.theme.accent);
    }
    let room = inner.width.saturating_sub(lead + 1);
    let values_width = part.iter().map(|m| width(&values(m))).max().unwrap_or(0);
    // If the last event is in the same row, the bar gets the rest.
    let bar_width = if each > 0 {
        room.saturating_sub(values_width + 2)
    } else {
        (room / 4).max(MIN_BAR_WIDTH).min(room.saturating_sub(values_width + 2))
    };
    for (y, m) in (0_u16..).step_by(usize::from(1 + each)).zip(part) {
        let line = row(inner, y);
        member(state, canvas, line, m);
        // Free pages are known only with the size in use.
        if let Some(parts) = DbSizeBar::new(m).filter(|p| p.in_use.is_some()) {
            parts.draw(canvas, Rect { x: line.x + lead, width: bar_width, ..line }, bar::scale(state));
        }
        let style = if m.state.is_responding() { canvas.theme.text } else { canvas.theme.muted };
        canvas.text(line, lead + bar_width + 2, &values(m), style);
        let events = events(state, m);
        if each == 0 {
            let x = lead + bar_width + values_width + 4;
            let room = line.width.saturating_sub(x + 1);
            if let Some((texts, style)) = most_important(state, m, &events) {
                // The longest text that fits is shown.
                let text = texts.iter().find(|t| width(t) <= room);
                canvas.text(line, x, text.map_or("", String::as_str), style(canvas.theme));
            }
            continue;
        }
        for (below, (texts, style)) in (y + 1..=y + each).zip(&describe_events(state, m, &events)) {
            canvas.text(
                row(inner, below),
                lead,
                texts.first().map_or("", String::as_str),
                style(canvas.theme),
            );
        }
    }
}

fn events(state: &State, m: &MemberView) -> Vec<PageEvent> {
    m.id.map(|id| pages::member_events(&state.shown.history, id)).unwrap_or_default()
}

/// Returns both numbers have a unit, because the units may differ.
fn values(m: &MemberView) -> String {
    let status = m.status.as_ref();
    match status.and_then(|s| Some((s, s.db_size?))) {
        None => "size unknown".into(),
        Some((MemberStatus { db_size_in_use: None, .. }, size)) => format!("{size}, in use unknown"),
        Some((MemberStatus { db_size_in_use: Some(in_use), .. }, size)) => format!("{in_use} of {size}"),
    }
}

/// The theme is not known where the rows are counted.
type StyleOf = fn(&Theme) -> Style;

/// In a single row, a compaction or defragmentation stays visible for this long, although puts go on.
const MIN_VISIBLE_TIME: Duration = Duration::from_secs(30);

/// Returns the most important event for a member with a single row.
fn most_important(state: &State, m: &MemberView, events: &[PageEvent]) -> Option<(Vec<String>, StyleOf)> {
    let fresh =
        |e: &PageEvent| state.shown.display_time.duration_since(e.to).unsigned_abs() < MIN_VISIBLE_TIME;
    let notable = |e: &&PageEvent| matches!(e.change, PageChange::Freed | PageChange::Rewritten) && fresh(e);
    match events.iter().rev().find(notable).filter(|_| m.state.is_responding()) {
        Some(event) => Some(line(state, event)),
        None => describe_events(state, m, events).into_iter().next(),
    }
}

/// Returns several versions of the text, each shorter than the one before.
fn line(state: &State, event: &PageEvent) -> (Vec<String>, StyleOf) {
    let style: StyleOf = match event.change {
        PageChange::Filled | PageChange::Grew => |theme| theme.muted,
        PageChange::Freed | PageChange::Rewritten => |theme| theme.ok,
    };
    let words = event.describe();
    // A time of day does not change every second, unlike an age.
    let time = state.format_time(event.to, "%H:%M:%S");
    (vec![format!("{time} {words}"), words, event.describe_briefly()], style)
}

/// The newest event comes first, unless the member does not respond.
fn describe_events(state: &State, m: &MemberView, events: &[PageEvent]) -> Vec<(Vec<String>, StyleOf)> {
    let mut lines: Vec<(Vec<String>, StyleOf)> = Vec::new();
    if let Some(old) = old(state, m) {
        lines.push((vec![old, m.state.label().to_owned()], |theme| theme.warning));
    }
    lines.extend(events.iter().rev().map(|event| line(state, event)));
    if lines.is_empty() {
        let least = m.status.as_ref().and_then(|s| s.db_size).map(pages::min_change);
        let above = least.map_or_else(String::new, |least| format!(" above {least}"));
        lines.push((vec![format!("no change{above} yet"), "no change yet".into()], |theme| theme.muted));
    }
    lines
}
