//! Screen 7: growth, revisions, the log and the db file of each member, and leases. It shows only what
//! members report. The diagram of a lab scenario comes first.

mod diagram;
mod leases;
mod members;
mod raft_log;
mod revisions;
mod txn;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, columns_of, row, top};
use crate::dashboard::ui::charts::size_chart;
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::table::{visible_note, visible_rows};
use crate::diagnose::Unit;
use crate::diagnose::history::forecast::forecast;
use crate::diagnose::signals::names;
use crate::diagnose::{Pane, SizeThreshold};
use crate::lab::view::diagram::Diagram;
use crate::lab::view::raft_log::RaftLogDiagram;
use crate::model::MemberView;

/// The heading, the numbers, the line, the marks and the result of a watch need this many rows.
const MIN_REVISION_ROWS: u16 = 5;
/// The log and the pages each have a heading.
const HEADINGS: u16 = 2;
/// The heading and three leases need this many rows.
const LEASE_ROWS: u16 = 4;
const MIN_LEASE_ROWS: u16 = 2;
const MIN_CHART_ROWS: u16 = 6;
const MIN_RAFT_LOG_ROWS: u16 = 13;
const MAX_RAFT_LOG_ROWS: u16 = 24;

const LOG_CAPTION: &str = "A majority saves an entry, the leader commits it, and each member applies it.";
const PAGES_CAPTION: &str = "A compaction frees pages in the file. Only a defragmentation shrinks the file.";

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if let Some(Pane::Sizes(threshold)) = state.charts.evidence.as_ref().map(|shown| shown.finding.pane)
        && let Some(m) = state.members().selected()
    {
        let (rest, members) = (draw_growth(state, canvas, area), state.members().rows);
        let rows = rest.height.saturating_sub(1 + height(members.len())).clamp(4, 16);
        size_chart::draw(state, canvas, top(rest, rows), m, threshold);
        return members::draw_pages(state, canvas, below(rest, rows), &members, 1);
    }
    let diagram = state.shown.coach.as_ref().and_then(|coach| coach.diagram.as_ref());
    if matches!(diagram, None | Some(Diagram::Logs(_))) && state.scroll > 0 && leases::rows(state) > 1 {
        return leases::draw_page(state, canvas, area);
    }
    let Some(diagram) = diagram else {
        let is_crowded = state.shown.lesson().is_some() && area.height <= min_height(state.members().total);
        let rest = if is_crowded { area } else { draw_growth(state, canvas, area) };
        return draw_cluster(state, canvas, rest);
    };
    if let Diagram::Logs(logs) = diagram {
        return draw_with_raft_log(state, canvas, area, logs);
    }
    let rest = below(area, diagram::draw(state, canvas, area, diagram) + 1);
    draw_store(state, canvas, rest);
}

/// Draws the pages, whose rows the user needs to select a member, and above them the revisions if they fit.
fn draw_store(state: &State, canvas: &mut ThemedBuffer<'_>, mut area: Rect) {
    let members = state.members().rows;
    let Some(spare) = area.height.checked_sub(1 + height(members.len())) else { return };
    if spare >= MIN_REVISION_ROWS {
        let rows = revisions::preferred_height(state, area.width).clamp(MIN_REVISION_ROWS, spare);
        revisions::draw(state, canvas, take_pane(&mut area, u16::from(spare > rows), rows));
    }
    members::draw_pages(state, canvas, area, &members, 1);
}

/// The entries take the place of the bars of the log. Pages, revisions and leases follow if they fit.
fn draw_with_raft_log(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, logs: &RaftLogDiagram) {
    // In a lesson, the coach needs the rows of the growth and the leases.
    let is_sandbox = state.shown.lesson().is_none();
    let area = if is_sandbox { draw_growth(state, canvas, area) } else { area };
    let members = state.members().rows;
    let page_rows = 1 + height(members.len());
    let revision_rows = revisions::preferred_height(state, area.width).max(MIN_REVISION_ROWS);
    // The log gives a row to the growth, so that the pages fit on a screen of 24 rows.
    let min_log_rows = MIN_RAFT_LOG_ROWS - u16::from(is_sandbox);
    let mut spare = SpareRows(area.height.saturating_sub(min_log_rows));
    spare.take(1, page_rows + 1);
    let has_leases = spare.take(u16::from(is_sandbox), MIN_LEASE_ROWS + 1) > 0;
    let has_revisions = spare.take(1, revision_rows + 1) > 0;
    if !has_revisions && state.shown.lesson().is_some_and(|lesson| lesson.is_about_revisions) {
        return revisions::draw(state, canvas, area);
    }
    let lease_rows = if has_leases { MIN_LEASE_ROWS + spare.take(LEASE_ROWS - MIN_LEASE_ROWS, 1) } else { 0 };
    let log_rows = min_log_rows + spare.take(MAX_RAFT_LOG_ROWS - min_log_rows, 1);
    let mut rest = area;
    raft_log::draw(state, canvas, take_pane(&mut rest, 1, log_rows), logs);
    if has_leases {
        let store_rows = rest.height.saturating_sub(lease_rows + spare.0);
        leases::draw(state, canvas, below(rest, store_rows));
        rest = top(rest, store_rows);
    } else if is_sandbox {
        leases::offer_page(state, canvas, below(area, log_rows));
    }
    draw_store(state, canvas, rest);
}

fn min_height(members: usize) -> u16 {
    MIN_REVISION_ROWS + HEADINGS + 2 * height(members)
}

struct SpareRows(u16);

impl SpareRows {
    /// Takes up to `wanted` units of `rows` rows each. Returns how many fit.
    fn take(&mut self, wanted: u16, rows: u16) -> u16 {
        let units = wanted.min(self.0 / rows.max(1));
        self.0 -= units * rows;
        units
    }
}

fn draw_cluster(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    // A scenario with leases shows them in its diagram, and the coach needs the rows.
    let has_leases = state.shown.lesson().is_none();
    let shown = state.members();
    let log_rows = 1 + height(shown.rows.len());
    if !has_leases && (MIN_REVISION_ROWS + log_rows..min_height(shown.rows.len())).contains(&area.height) {
        // Above the coach, the logs of all members say more than the log and the pages of one.
        revisions::draw(state, canvas, top(area, area.height - log_rows));
        return members::draw_log(state, canvas, below(area, area.height - log_rows), &shown.rows);
    }
    let min_lease_rows = if has_leases { MIN_LEASE_ROWS } else { 0 };
    // Both tables show the same members around the selected one.
    let fitting = (2..=shown.rows.len())
        .rev()
        .find(|members| min_height(*members) + min_lease_rows <= area.height)
        .unwrap_or(1);
    let visible = visible_rows(state, canvas, &shown, height(fitting));
    let note = visible_note(&visible, &shown);
    let part = &shown.rows[visible];
    let members = height(part.len());

    // Extra height goes to these parts in this order.
    let mut spare = SpareRows(area.height.saturating_sub(min_height(part.len())));
    let mut lease_rows = spare.take(1, min_lease_rows) * min_lease_rows;
    let sentences =
        spare.take(revisions::preferred_height(state, area.width).saturating_sub(MIN_REVISION_ROWS), 1);
    let gap = spare.take(1, 3);
    lease_rows += spare.take(u16::from(lease_rows > 0) * (LEASE_ROWS - MIN_LEASE_ROWS), 1);
    let caption = spare.take(1, 2);
    let events = spare.take(1, members);
    let has_many_leases = leases::rows(state) > LEASE_ROWS;
    let chart = if spare.0 >= MIN_CHART_ROWS && !(has_leases && has_many_leases) { spare.0 } else { 0 };

    let mut rest = area;
    revisions::draw(state, canvas, take_pane(&mut rest, gap, MIN_REVISION_ROWS + sentences));
    let log = take_pane(&mut rest, gap, 1 + members + caption);
    let pages = take_pane(&mut rest, gap, 1 + members * (1 + events) + caption);
    members::draw_log(state, canvas, log, part);
    members::draw_pages(state, canvas, pages, part, 1 + events);
    if !note.is_empty() {
        canvas.right(pages, &format!(" {note} "), canvas.theme.accent);
    }
    if caption > 0 {
        canvas.text(row(log, log.height.saturating_sub(1)), 1, LOG_CAPTION, canvas.theme.muted);
        canvas.text(row(pages, pages.height.saturating_sub(1)), 1, PAGES_CAPTION, canvas.theme.muted);
    }
    if chart > 0
        && let Some(member) = shown.selected()
    {
        size_chart::draw(state, canvas, take_pane(&mut rest, gap, chart - gap), member, SizeThreshold::None);
    }
    if lease_rows > 0 {
        leases::draw(state, canvas, rest);
    }
}

fn height(members: usize) -> u16 {
    u16::try_from(members).unwrap_or(u16::MAX / 8)
}

/// Takes the first rows of `rest`, and the gap below them.
fn take_pane(rest: &mut Rect, gap: u16, rows: u16) -> Rect {
    let pane = top(*rest, rows);
    *rest = below(*rest, rows + gap);
    pane
}

/// How fast the db of the selected member grows, and when it reaches the quota.
/// Returns the area below.
fn draw_growth(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let Some(m) = state.members().selected() else { return area };
    let title = format!("GROWTH OF {}", labels::name(state, m, labels::MAX_NAME_WIDTH, canvas.glyphs));
    let rest = columns_of(area, canvas.text(area, 1, &title, canvas.theme.strong) + 2, area.width);
    let parts = [
        Some(forecast(m, state.shown.history()).summary()),
        hourly_growth(state, m, names::DB_SIZE).map(|growth| format!("db size {growth}")),
        hourly_growth(state, m, names::IN_USE).map(|growth| format!("in use {growth}")),
    ];
    canvas.side_by_side(rest, &parts.into_iter().flatten().collect::<Vec<_>>(), canvas.theme.text);
    below(area, 1)
}

fn hourly_growth(state: &State, m: &MemberView, signal: &str) -> Option<String> {
    let rate = state.shown.history().trend(m.id?, signal)?;
    Some(format!("{}{}/h", if rate < 0.0 { "-" } else { "+" }, Unit::Bytes.format(rate.abs() * 3_600.0)))
}
