//! The Raft log of the lab, entry by entry, with a column for each member.
//! If the columns are too narrow for requests, they show only terms, and each request stands at the right.

mod folding;
mod summary;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{CURSOR, ELLIPSIS, LEADER, Mark, UNKNOWN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, first_fitting, fit_middle, join, marked, muted, pad, spans, styled, to_u16,
};
use crate::dashboard::ui::text::names::by_label;
use crate::lab::view::raft_log::{MemberLog, RaftLogDiagram, RaftLogRow, WalState};
use crate::model::MemberState;
use crate::model::units::thousands;
use crate::snapshot::RaftEntry;

const INDEX_WIDTH: u16 = 8;
/// `was: 2 put color=blue` fits.
const MIN_WIDE_COLUMN: u16 = 22;
const MAX_WIDE_COLUMN: u16 = 64;
const NARROW_COLUMN: u16 = 6;
const OVERWRITTEN: &str = "was: ";

/// One line on the screen. An index has several if its entries differ or were overwritten.
struct RaftLogLine<'a> {
    is_overwritten: bool,
    /// One for each member.
    entries: Vec<Option<&'a RaftEntry>>,
}

pub fn draw(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    logs: &RaftLogDiagram,
    note: Option<StyledLine>,
) {
    let legend = spans![
        marked(Mark::Done, "committed"),
        "  ",
        styled("○ not committed", WARNING),
        note.map(|n| spans!["  ", n])
    ];
    let inner = surface.pane(area, bold("Raft log"), legend);
    let share = inner.width.saturating_sub(INDEX_WIDTH + 2) / to_u16(logs.members.len().max(1));
    let column = if share < MIN_WIDE_COLUMN { NARROW_COLUMN } else { share.min(MAX_WIDE_COLUMN) };
    let mut lines = heading(state, logs, column);
    let height = usize::from(inner.height).saturating_sub(lines.len() + 1);
    let rows = folding::fitting_rows(logs, height, |row| lines_of(row, column).len());
    for (i, row) in rows.iter().enumerate() {
        let folded = rows[..i].last().map_or(0, |previous| folding::entries_between(previous, row));
        if folded > 0 {
            lines.push(muted(table_line(ELLIPSIS, [], column, format!("{} more", thousands(folded)).into())));
        }
        lines.extend(row_lines(row, column));
    }
    lines.push(match summary::describe_difference(logs) {
        Some(difference) => styled(difference, WARNING),
        None => muted("Each entry has an index, a term and a request."),
    });
    surface.lines(inner, lines);
}

fn table_line(
    label: &str,
    cells: impl IntoIterator<Item = StyledLine>,
    column: u16,
    end: StyledLine,
) -> StyledLine {
    let cells = cells.into_iter().map(|cell| pad(fit_middle(cell, column - 1), column));
    spans![muted(format!("{label:>0$}  ", usize::from(INDEX_WIDTH))), join(cells, ""), end]
}

fn heading(state: &State, logs: &RaftLogDiagram, column: u16) -> Vec<StyledLine> {
    let line = |label, cell: &dyn Fn(&MemberLog) -> StyledLine, end| {
        table_line(label, logs.members.iter().map(cell), column, muted(end))
    };
    let names = line("", &|m| name(state, m, column - 1), "");
    if column == NARROW_COLUMN {
        let term = |m: &MemberLog| {
            if m.wal == WalState::Missing { muted(UNKNOWN) } else { m.term.0.to_string().into() }
        };
        let vote = |m: &MemberLog| muted(m.vote.as_deref().unwrap_or(UNKNOWN));
        return vec![
            names,
            line("term", &term, ""),
            line("voted", &vote, ""),
            line("INDEX", &|_| muted(" TERM"), "REQUEST"),
        ];
    }
    let term = |m: &MemberLog| match (m.wal, &m.vote) {
        (WalState::Missing, _) => muted("no WAL"),
        (_, Some(name)) => spans![format!("term {}", m.term.0), muted(format!(", voted {name}"))],
        (_, None) => spans![format!("term {}", m.term.0), muted(", no vote")],
    };
    vec![names, line("", &term, ""), line("INDEX", &|_| muted("TERM REQUEST"), "")]
}

fn name(state: &State, log: &MemberLog, columns: u16) -> StyledLine {
    let member = state.shown.evidence().members.iter().find(|m| m.name.raw() == log.name);
    let cursor = state.members().selected().filter(|m| m.name.raw() == log.name).map(|_| key(CURSOR));
    // Each member reports its own role, so two can have the star for a moment.
    let status = member.filter(|m| m.state.is_responding()).and_then(|m| m.status.as_ref());
    let star =
        status.filter(|status| status.leader == Some(status.member_id)).map(|_| bold(format!(" {LEADER}")));
    let name = spans![cursor, by_label(state, &log.name), star];
    let problem = match member {
        None => "not listed",
        Some(m) if m.state == MemberState::Refused => "stopped",
        Some(_) if log.is_cut_off => "cut off",
        Some(m) if !m.state.is_healthy() => m.state.label(),
        Some(m) if m.learner => "learner",
        Some(_) => return name,
    };
    let texts =
        [problem, Mark::Warning.symbol()].map(|text| spans![name.clone(), " ", styled(text, WARNING)]);
    first_fitting(texts.into_iter().chain([fit_middle(name, columns)]), columns)
}

/// Returns at least one line.
fn lines_of(row: &RaftLogRow, column: u16) -> Vec<RaftLogLine<'_>> {
    let mut lines = Vec::new();
    for is_overwritten in [false, true] {
        let cells = row.cells.iter();
        let mut rest: Vec<_> =
            cells.map(|c| if is_overwritten { c.overwritten.as_ref() } else { c.entry.as_ref() }).collect();
        while let Some(first) = rest.iter().flatten().copied().next() {
            let entries =
                rest.iter_mut().map(|entry| entry.take_if(|e| column != NARROW_COLUMN || e.is_same(first)));
            lines.push(RaftLogLine { is_overwritten, entries: entries.collect() });
        }
        if lines.is_empty() {
            lines.push(RaftLogLine { is_overwritten, entries: Vec::new() });
        }
    }
    lines
}

fn row_lines(row: &RaftLogRow, column: u16) -> Vec<StyledLine> {
    let mut lines = Vec::new();
    for line in lines_of(row, column) {
        let is_first = lines.is_empty();
        let mut cells = Vec::new();
        for (i, cell) in row.cells.iter().enumerate() {
            cells.push(match line.entries.get(i).copied().flatten() {
                Some(entry) if line.is_overwritten => overwritten_cell(entry, column),
                Some(entry) if cell.is_committed => spans![marked(Mark::Done, ""), entry_text(entry, column)],
                Some(entry) => styled(spans!["○ ", entry_text(entry, column)], WARNING),
                None if cell.is_in_snapshot && is_first => {
                    muted(if column == NARROW_COLUMN { "snap" } else { "in a snapshot" })
                }
                None => StyledLine::default(),
            });
        }
        let index = if is_first { thousands(row.index.0) } else { String::new() };
        let end = if column == NARROW_COLUMN { shared_request(&line) } else { StyledLine::default() };
        lines.push(table_line(&index, cells, column, end));
    }
    lines
}

fn entry_text(entry: &RaftEntry, column: u16) -> StyledLine {
    let term = format!("{:<2} ", entry.term.0);
    if column == NARROW_COLUMN { spans![term] } else { spans![term, request(entry)] }
}

fn overwritten_cell(entry: &RaftEntry, column: u16) -> StyledLine {
    let term = format!("{} ", entry.term.0);
    if column == NARROW_COLUMN {
        return muted(spans!["  ", term]);
    }
    muted(spans![styled(OVERWRITTEN, WARNING), term, request(entry)])
}

/// With narrow columns, all entries of a line are the same, and their request stands at its end.
fn shared_request(line: &RaftLogLine<'_>) -> StyledLine {
    let Some(entry) = line.entries.iter().flatten().max_by_key(|entry| entry.request.is_some()) else {
        return StyledLine::default();
    };
    let prefix = if line.is_overwritten { OVERWRITTEN } else { "" };
    spans![styled(prefix, WARNING), request(entry)]
}

fn request(entry: &RaftEntry) -> String {
    entry.request.as_ref().map_or(ELLIPSIS.into(), ToString::to_string)
}
