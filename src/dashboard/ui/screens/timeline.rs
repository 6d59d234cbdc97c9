//! Screen 7: all events since the start.

use ratatui::layout::Rect;

use super::nothing_shown;
use crate::dashboard::state::State;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::list_rows::ListRow;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top, wrap, wrap_to};
use crate::dashboard::ui::widgets::table::{visible_note, visible_rows};
use crate::model::Event;

/// The text starts after date, time and severity.
const TEXT_COLUMN: u16 = 23;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let events = state.events();
    let mut rest = canvas.section(area, "TIMELINE, NEWEST FIRST");
    // Long events are wrapped, so fewer events fit than there are rows.
    let height_of = |event: &&Event| wrap(&event.line, area.width.saturating_sub(TEXT_COLUMN)).len();
    let mut visible = visible_rows(state, canvas, &events, rest.height);
    let mut rows: usize = events.rows[visible.clone()].iter().map(height_of).sum();
    while rows > rest.height.into() && visible.len() > 1 {
        let dropped = if visible.end - 1 > events.position { visible.next_back() } else { visible.next() };
        rows -= dropped.map_or(0, |i| height_of(&events.rows[i]));
    }
    canvas.right(area, &format!("{} ", visible_note(&visible, &events)), canvas.theme.accent);
    if events.rows.is_empty() {
        canvas.text(rest, 1, nothing_shown(state, "no events yet"), canvas.theme.muted);
        rest = below(rest, 1);
    }
    for i in visible {
        let event = events.rows[i];
        let is_selected = i == events.position;
        let used = draw_event(canvas, rest, event, &state.format_time(event.at, "%Y-%m-%d %H:%M:%S"));
        let rows = top(rest, used);
        if is_selected {
            canvas.text(rows, 0, canvas.glyphs.cursor, canvas.theme.key);
            canvas.shade(rows, canvas.theme.selected);
        }
        if let Some(key) = event.key() {
            canvas.add_click_target(rows, ClickTarget::Row(key));
        }
        rest = below(rest, used);
    }
    canvas.lines(rest, 1, &wrap(&describe_start(state), area.width.saturating_sub(2)), canvas.theme.muted);
}

/// Returns why there are no earlier events, and where to find them.
fn describe_start(state: &State) -> String {
    if let Some(start) = state.newest().history().past.as_ref().and_then(|past| past.start()) {
        return format!(
            "the samples from Prometheus start at {}",
            state.format_time(start, "%Y-%m-%d %H:%M:%S")
        );
    }
    let Some(at) = state.shown.history().started_at() else { return String::new() };
    let at = state.format_time(at, "%H:%M:%S");
    if state.replay.is_some() && !state.is_paused() {
        return format!("the recording starts at {at}");
    }
    let read_log = state.shown.view.installation().log_advice();
    let logs = if state.session.lab { String::new() } else { format!(": {read_log}") };
    format!("etcdtop started {at}; earlier events are unknown{logs}")
}

/// Draws the newest events, for the Overview.
pub fn latest(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    // A heading alone would look as if there were no events.
    if area.height > 1 {
        draw_latest(state, canvas, area, "EVENTS", state.shown.timeline.iter().rev());
    }
}

/// Draws a heading and as many events as fit.
pub fn draw_latest<'a>(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    title: &str,
    events: impl Iterator<Item = &'a Event>,
) {
    let mut rest = canvas.section(area, title);
    let mut events = events.peekable();
    if events.peek().is_none() {
        canvas.text(rest, 1, "no events yet", canvas.theme.muted);
    }
    while let Some(event) = events.next().filter(|_| rest.height > 0) {
        rest = below(rest, draw_event(canvas, rest, event, &state.format_event_time(event.at)));
    }
}

/// Wraps a long event, or shortens it if `area` has too few rows. Returns the number of used rows.
fn draw_event(canvas: &mut ThemedBuffer<'_>, area: Rect, event: &Event, time: &str) -> u16 {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let style = theme.severity(event.severity);
    let x = canvas.spans(
        area,
        1,
        &[(time, theme.muted), (" ", theme.text), (glyphs.severity(event.severity), style), (" ", style)],
    );
    let columns = area.width.saturating_sub(x);
    let lines = wrap_to(&event.line, columns, area.height.max(1).into());
    for (y, line) in (0..).zip(&lines) {
        canvas.text(row(area, y), x, &glyphs.fit_clauses(line, columns), theme.text);
    }
    to_u16(lines.len()).max(1)
}
