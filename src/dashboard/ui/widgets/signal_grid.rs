//! A table of signals with a column for each member.

use ratatui::layout::Rect;

use super::labels;
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, columns_of, fit_columns, row, to_u16, top, width};
use crate::diagnose::Unit;
use crate::diagnose::readings::{Aggregate, Reading};
use crate::model::{MemberView, Role, Severity};

/// A value such as `310 KiB/s`, its mark, and a gap.
const MIN_COLUMN_WIDTH: u16 = 12;
/// The cursor before a name, and the mark after it.
const NAME_MARGINS: u16 = 3;
/// Names take two rows before fewer members than this are shown.
pub const MIN_MEMBERS: usize = 3;

/// The members that fit. They include the selected one.
pub struct SignalGrid<'a> {
    pub members: Vec<&'a MemberView>,
    /// The first column starts here.
    start: u16,
    column_width: u16,
    pub heading_rows: u16,
}

impl<'a> SignalGrid<'a> {
    pub fn new(state: &'a State, start: u16, end: u16) -> Self {
        let all = state.members();
        let room = end.saturating_sub(start);
        let whole = Self::needed_width(state, 1);
        let narrowest = whole.min(room / to_u16(all.rows.len().clamp(1, MIN_MEMBERS))).max(MIN_COLUMN_WIDTH);
        let count = usize::from(room / narrowest).min(all.rows.len()).max(1);
        let members =
            all.rows.into_iter().skip((all.position + 1).saturating_sub(count)).take(count).collect();
        let column_width = (room / to_u16(count)).clamp(MIN_COLUMN_WIDTH, whole + 3);
        Self { members, start, column_width, heading_rows: if column_width < whole { 2 } else { 1 } }
    }

    /// Returns the columns for up to `max_members` members, with each name in one row.
    pub fn needed_width(state: &State, max_members: usize) -> u16 {
        let column = labels::names_width(state, MIN_COLUMN_WIDTH - NAME_MARGINS, 30) + NAME_MARGINS;
        column.saturating_mul(to_u16(state.shown.view.members.len().clamp(1, max_members)))
    }

    /// Returns the cell of a member, or the one after the last member.
    pub fn cell(&self, line: Rect, index: usize) -> Rect {
        columns_of(line, self.start + to_u16(index) * self.column_width, self.column_width)
    }

    /// Draws the title and the names.
    pub fn draw_heading(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, title: &str) {
        let all = state.members();
        canvas.section(area, title);
        canvas.shade(top(area, self.heading_rows), canvas.theme.band);
        if self.members.len() < all.total {
            let note = format!("+{} more", all.total - self.members.len());
            canvas.text(area, width(title) + 2, &note, canvas.theme.accent);
        }
        for (index, m) in self.members.iter().enumerate() {
            let is_selected = all.selected().is_some_and(|selected| std::ptr::eq(selected, *m));
            let (cursor, style) = if is_selected {
                (canvas.glyphs.cursor, canvas.theme.key)
            } else {
                ("", canvas.theme.strong)
            };
            let room = self.column_width - NAME_MARGINS;
            let name = labels::name(state, m, room * self.heading_rows, canvas.glyphs);
            let (first, second) = split_name(&name, room);
            let mark = match m.role {
                _ if m.state.has_problem() && !m.state.is_responding() => canvas.glyphs.critical,
                Role::Leader => canvas.glyphs.leader,
                _ => " ",
            };
            canvas.right(self.cell(row(area, 0), index), &format!("{cursor}{first} {mark}"), style);
            if !second.is_empty() {
                canvas.right(self.cell(row(area, 1), index), &format!("{second}  "), style);
            }
        }
    }

    /// Draws the value of each member. `readings` belong to one signal.
    pub fn draw_values(
        &self,
        canvas: &mut ThemedBuffer<'_>,
        line: Rect,
        readings: &[&Reading],
        aggregate: Aggregate,
    ) {
        let (theme, glyphs) = (canvas.theme, canvas.glyphs);
        for (index, m) in self.members.iter().enumerate() {
            let own = readings.iter().filter(|r| r.is_shown_at(m));
            let values = own.clone().filter_map(|r| Some((r, r.value(aggregate)?.0.number)));
            let Some((highest, value)) = values.max_by(|a, b| a.1.total_cmp(&b.1)) else {
                canvas.right(self.cell(line, index), &format!("{}  ", glyphs.dash), theme.muted);
                continue;
            };
            let signal = highest.signal;
            // A mark belongs to the value beside it.
            let severity = match aggregate {
                _ if signal.stall.is_some_and(|limit| value >= limit) => Some(Severity::Critical),
                Aggregate::Worst if signal.is_latency() => signal.limits.severity(value),
                // One failed call can be 100%.
                Aggregate::Worst if signal.unit != Unit::Events => {
                    signal.limits.severity(value).min(Some(Severity::Warning))
                }
                Aggregate::Now | Aggregate::Worst => own.filter_map(|r| r.severity()).max(),
                Aggregate::SinceStart => None,
            };
            let (mark, style) = match severity {
                Some(Severity::Critical) => (glyphs.critical, theme.critical),
                Some(Severity::Warning) => (glyphs.warning, theme.warning),
                Some(Severity::Note) => (glyphs.unusual, theme.accent),
                None if m.state.is_responding() => (" ", theme.text),
                None => (" ", theme.muted),
            };
            let value = highest.format(aggregate).unwrap_or_default();
            let gap = if width(&value) + 2 > self.column_width { "" } else { " " };
            let text = format!("{value}{gap}{mark}");
            canvas.right(self.cell(line, index), &text, style);
        }
    }
}

/// Breaks a name that is wider than `room`, if possible after a hyphen.
fn split_name(name: &str, room: u16) -> (&str, &str) {
    let end = fit_columns(name.chars(), room.into()).len();
    match name[..end].rfind('-') {
        Some(at) if end < name.len() && width(&name[at + 1..]) <= room => name.split_at(at + 1),
        _ => name.split_at(end),
    }
}

/// Returns the readings of one signal on all members.
pub fn readings_of<'a>(state: &'a State, signal: &str) -> Vec<&'a Reading> {
    state.shown.readings.iter().filter(|r| r.signal.name == signal).collect()
}
