//! The Raft log of the lab, entry by entry, with a column for each member.
//! If the columns are too narrow for requests, they show only terms, and each request stands at the right.

mod folding;
mod summary;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, columns_of, row, to_u16, width};
use crate::dashboard::ui::theme::Theme;
use crate::lab::view::raft_log::{MemberLog, RaftLogCell, RaftLogDiagram, RaftLogRow, WalState};
use crate::model::units::thousands;
use crate::model::{MemberState, Term};
use crate::snapshot::RaftEntry;

const INDEX_WIDTH: u16 = 10;
/// `was: 2 put color=blue` fits.
const MIN_WIDE_COLUMN: u16 = 22;
const MAX_WIDE_COLUMN: u16 = 64;
const NARROW_COLUMN: u16 = 6;

#[derive(Clone, Copy)]
struct RaftLogColumns {
    members: usize,
    width: u16,
}

impl RaftLogColumns {
    fn new(area: Rect, members: usize) -> Self {
        let share = area.width.saturating_sub(INDEX_WIDTH) / to_u16(members.max(1));
        let width = if share < MIN_WIDE_COLUMN { NARROW_COLUMN } else { share.min(MAX_WIDE_COLUMN) };
        Self { members, width }
    }

    const fn is_narrow(self) -> bool {
        self.width == NARROW_COLUMN
    }

    /// The first cell of a column is a gap. The column after the last member has the rest of the area.
    fn area(self, area: Rect, column: usize) -> Rect {
        let x = to_u16(usize::from(INDEX_WIDTH) + column * usize::from(self.width)).min(area.width);
        columns_of(area, x, if column < self.members { self.width } else { area.width })
    }
}

/// One line on the screen. An index has several if its entries differ or were overwritten.
struct RaftLogLine<'a> {
    is_overwritten: bool,
    /// One for each member.
    entries: Vec<Option<&'a RaftEntry>>,
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, logs: &RaftLogDiagram) {
    let theme = canvas.theme;
    let columns = RaftLogColumns::new(area, logs.members.len());
    let mut rest = draw_heading(state, canvas, area, logs, columns);
    let height = rest.height.saturating_sub(1).into();
    let rows = folding::fitting_rows(logs, height, |row| lines_of(row, columns).len());
    for (i, shown) in rows.iter().enumerate() {
        let folded = rows[..i].last().map_or(0, |previous| folding::entries_between(previous, shown));
        if folded > 0 {
            let text = format!("{}  {} more", canvas.glyphs.ellipsis, thousands(folded));
            canvas.text(rest, INDEX_WIDTH - 2, &text, theme.muted);
            rest = below(rest, 1);
        }
        rest = draw_row(canvas, rest, shown, columns);
    }
    let x = canvas.spans(rest, 1, &[(canvas.glyphs.done, theme.ok), (" committed.  ", theme.muted)]);
    match summary::describe_difference(logs) {
        Some(text) => canvas.text(rest, x, &text, theme.warning),
        None => canvas.text(rest, x, "Each entry has an index, a term and a request.", theme.muted),
    };
}

/// Returns the area below.
fn draw_heading(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    logs: &RaftLogDiagram,
    columns: RaftLogColumns,
) -> Rect {
    let theme = canvas.theme;
    canvas.section(area, "RAFT LOG");
    for (i, member) in logs.members.iter().enumerate() {
        let column = columns.area(area, i);
        draw_name(state, canvas, column, member);
        let style = term_style(theme, member.term);
        if member.wal == WalState::Missing {
            let text = if columns.is_narrow() { canvas.glyphs.dash } else { "no WAL" };
            canvas.text(row(column, 1), 1, text, theme.muted);
        } else if columns.is_narrow() {
            canvas.text(row(column, 1), 1, &member.term.0.to_string(), style);
            canvas.text(row(column, 2), 1, member.vote.as_deref().unwrap_or(canvas.glyphs.dash), theme.muted);
        } else {
            let term = format!("term {}", member.term.0);
            let vote = member.vote.as_ref().map_or(", no vote".into(), |name| format!(", voted {name}"));
            canvas.spans(row(column, 1), 1, &[(&term, style), (&vote, theme.muted)]);
        }
    }
    if !columns.is_narrow() {
        return below(area, 2);
    }
    canvas.text(columns.area(area, columns.members), 1, "REQUEST", theme.muted);
    canvas.lines(below(area, 1), 4, &[" term".into(), "voted".into()], theme.muted)
}

fn draw_name(state: &State, canvas: &mut ThemedBuffer<'_>, column: Rect, log: &MemberLog) {
    let theme = canvas.theme;
    let glyphs = canvas.glyphs;
    if state.members().selected().is_some_and(|m| m.name.raw() == log.name) {
        canvas.text(column, 0, glyphs.cursor, theme.key);
    }
    let mut x = canvas.text(column, 1, &log.name, theme.strong) + 1;
    let member = state.shown.view.members.iter().find(|m| m.name.raw() == log.name);
    // Each member speaks for itself, so two can have the star for a moment.
    if let Some(member) = member
        && member.state.is_responding()
        && member.status.as_ref().is_some_and(|status| status.leader == Some(status.member_id))
    {
        x = canvas.text(column, x, glyphs.leader, theme.accent) + 1;
    }
    let text = match member {
        None => "not listed",
        Some(m) if m.state == MemberState::Refused => "stopped",
        Some(_) if log.is_cut_off => "cut off",
        Some(m) if !m.state.is_healthy() => m.state.label(),
        Some(m) if m.learner => "learner",
        Some(_) => return,
    };
    canvas.text(
        column,
        x,
        if x + width(text) <= column.width { text } else { glyphs.warning },
        theme.warning,
    );
}

/// Returns at least one line.
fn lines_of(row: &RaftLogRow, columns: RaftLogColumns) -> Vec<RaftLogLine<'_>> {
    let mut lines = Vec::new();
    for is_overwritten in [false, true] {
        let cells = row.cells.iter().take(columns.members);
        let mut rest: Vec<_> =
            cells.map(|c| if is_overwritten { c.overwritten.as_ref() } else { c.entry.as_ref() }).collect();
        while let Some(first) = rest.iter().flatten().copied().next() {
            let entries =
                rest.iter_mut().map(|entry| entry.take_if(|e| !columns.is_narrow() || e.is_same(first)));
            lines.push(RaftLogLine { is_overwritten, entries: entries.collect() });
        }
        if lines.is_empty() {
            lines.push(RaftLogLine { is_overwritten, entries: Vec::new() });
        }
    }
    lines
}

/// Returns the area below.
fn draw_row(canvas: &mut ThemedBuffer<'_>, area: Rect, shown: &RaftLogRow, columns: RaftLogColumns) -> Rect {
    let theme = canvas.theme;
    let style = if shown.has_conflict() { theme.warning } else { theme.muted };
    canvas.right(columns_of(area, 0, INDEX_WIDTH - 1), &thousands(shown.index.0), style);
    for (i, _) in shown.cells.iter().enumerate().filter(|(_, cell)| cell.is_in_snapshot) {
        let text = if columns.is_narrow() { "snap" } else { "in a snapshot" };
        canvas.text(columns.area(area, i), 1, text, theme.muted);
    }
    let mut rest = area;
    for line in lines_of(shown, columns) {
        draw_line(canvas, rest, &line, &shown.cells, columns);
        rest = below(rest, 1);
    }
    rest
}

fn draw_line(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    line: &RaftLogLine<'_>,
    cells: &[RaftLogCell],
    columns: RaftLogColumns,
) {
    let theme = canvas.theme;
    for (i, (entry, cell)) in line.entries.iter().zip(cells).enumerate() {
        let Some(entry) = entry else { continue };
        let mut column = columns.area(area, i);
        let mut x = 1;
        if !line.is_overwritten {
            column.width = column.width.saturating_sub(if columns.is_narrow() { 2 } else { 3 });
            let mark = if cell.is_committed { canvas.glyphs.done } else { "" };
            canvas.text(columns.area(area, i), columns.width - 2, mark, theme.ok);
        } else if !columns.is_narrow() {
            x = canvas.text(column, x, "was: ", theme.warning);
        }
        let style = line.style(theme, entry);
        x = canvas.text(column, x, &entry.term.0.to_string(), style);
        if !columns.is_narrow() {
            draw_request(canvas, column, x + 1, entry, style);
        }
    }
    if columns.is_narrow()
        && let Some(entry) = line.entries.iter().flatten().max_by_key(|entry| entry.request.is_some())
    {
        let column = columns.area(area, columns.members);
        let x = canvas.text(column, 1, if line.is_overwritten { "was: " } else { "" }, theme.warning);
        draw_request(canvas, column, x, entry, line.style(theme, entry));
    }
}

fn draw_request(canvas: &mut ThemedBuffer<'_>, area: Rect, x: u16, entry: &RaftEntry, style: Style) {
    let text = entry.request.as_ref().map_or(canvas.glyphs.ellipsis.into(), ToString::to_string);
    canvas.text(area, x, &canvas.glyphs.fit_middle(&text, area.width.saturating_sub(x).max(1)), style);
}

impl RaftLogLine<'_> {
    const fn style(&self, theme: &Theme, entry: &RaftEntry) -> Style {
        if self.is_overwritten { theme.muted } else { term_style(theme, entry.term) }
    }
}

/// The colours of problems are not used, because a new term is none.
const fn term_style(theme: &Theme, term: Term) -> Style {
    match term.0 % 3 {
        0 => theme.ok,
        1 => theme.text,
        _ => theme.accent,
    }
}
