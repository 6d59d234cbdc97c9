//! Screen 7: all events since the start.

use ratatui::layout::Rect;

use super::nothing_shown;
use crate::dashboard::state::State;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::list_rows::ListRow;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, wrap, wrap_to};
use crate::dashboard::ui::widgets::table::{visible_note, visible_rows};
use crate::model::Event;

/// The column after date, time and severity.
const TEXT_COLUMN: u16 = 23;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let events = state.events();
    let mut rest = canvas.section(area, "TIMELINE, NEWEST FIRST");
    // The selected event is shown completely.
    let lines = events.selected().map_or(1, |e| wrap(&e.line, area.width.saturating_sub(TEXT_COLUMN)).len());
    let visible = visible_rows(state, canvas, &events, rest.height.saturating_sub(to_u16(lines)) + 1);
    canvas.right(area, &format!("{} ", visible_note(&visible, &events)), canvas.theme.accent);
    if events.rows.is_empty() {
        canvas.text(rest, 1, nothing_shown(state, "no events yet"), canvas.theme.muted);
        rest = below(rest, 1);
    }
    for i in visible {
        let (event, is_selected) = (events.rows[i], i == events.position);
        let used = draw_event(state, canvas, rest, event, "%Y-%m-%d %H:%M:%S", is_selected);
        let rows = Rect { height: used.min(rest.height), ..rest };
        if is_selected {
            canvas.text(rows, 0, canvas.glyphs.cursor, canvas.theme.key);
            canvas.shade(rows, canvas.theme.selected);
        }
        if let Some(key) = event.key() {
            canvas.add_click_target(rows, ClickTarget::Row(key));
        }
        rest = below(rest, used);
    }
    for line in wrap(&describe_start(state), area.width.saturating_sub(2)) {
        canvas.text(rest, 1, &line, canvas.theme.muted);
        rest = below(rest, 1);
    }
}

/// Why there are no earlier events, and where to find them.
fn describe_start(state: &State) -> String {
    let Some(at) = state.history.started_at() else { return String::new() };
    let at = state.format_time(at, "%H:%M:%S");
    if state.replay.is_some() && !state.is_paused() {
        return format!("the recording starts at {at}");
    }
    let logs = if state.access.lab { "" } else { ": see journalctl -u etcd" };
    format!("etcdtop started {at}; earlier events are unknown{logs}")
}

/// The newest events, for the Overview.
pub fn latest(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    // A heading alone would look as if there were no events.
    if area.height > 1 {
        draw_latest(state, canvas, area, "EVENTS", state.timeline.iter().rev());
    }
}

/// As many events as fit, each in one row.
pub fn draw_latest<'a>(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    title: &str,
    events: impl Iterator<Item = &'a Event>,
) {
    let inner = canvas.section(area, title);
    let mut events = events.peekable();
    if events.peek().is_none() {
        canvas.text(inner, 1, "no events yet", canvas.theme.muted);
    }
    for (y, event) in (0..inner.height).zip(events) {
        draw_event(state, canvas, row(inner, y), event, "%H:%M:%S", false);
    }
}

/// `whole`: wrap a long event. Returns the number of rows.
fn draw_event(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    event: &Event,
    format: &str,
    whole: bool,
) -> u16 {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let time = state.format_time(event.at, format);
    let style = theme.severity(event.severity);
    let x = canvas.spans(
        area,
        1,
        &[(&time, theme.muted), (" ", theme.text), (glyphs.severity(event.severity), style), (" ", style)],
    );
    let lines = wrap_to(&event.line, area.width.saturating_sub(x), if whole { usize::MAX } else { 1 });
    for (y, line) in (0..).zip(&lines) {
        canvas.text(row(area, y), x, line, theme.text);
    }
    to_u16(lines.len()).max(1)
}
