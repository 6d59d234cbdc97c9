//! Screen 7: revisions, the log and the db file of each member, and leases. It shows only what members report.
//! The diagram of a lab scenario comes first.

mod diagram;
mod election;
mod leases;
mod members;
mod raft_log;
mod revisions;

use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::panes::charts::draw_db_size;
use crate::dashboard::ui::surface::{Surface, text_columns};
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{StyledLine, muted, to_u16};
use crate::dashboard::ui::widgets::grid::{spare_rows, stack};
use crate::diagnose::{Pane, SizeThreshold};
use crate::lab::view::LessonPane;
use crate::lab::view::diagram::Diagram;
use crate::lab::view::raft_log::RaftLogDiagram;

const MIN_CHART_ROWS: u16 = 4;
const MIN_RAFT_LOG_ROWS: u16 = 10;
/// The height of the Raft log if an election is below it.
const SHORT_RAFT_LOG_ROWS: u16 = 7;
const MIN_ELECTION_ROWS: u16 = 7;

const LOG_CAPTION: &str = "A majority saves an entry, the leader commits it, each member applies it.";
const PAGES_CAPTION: &str = "A compaction frees pages. Only a defragmentation shrinks the file.";

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if let Some(Pane::Sizes(threshold)) =
        state.charts.evidence.as_ref().map(|shown| shown.finding.shown_pane())
    {
        let pages = members::pages_table(state, area);
        let [list, chart] = stack(state, area, [pages.height(), MIN_CHART_ROWS], 1);
        pages.draw(state, list, surface);
        return draw_db_size(state, chart, surface, state.members().selected().and_then(|m| m.id), threshold);
    }
    if state.scroll > 0 && state.has_lease_pages() {
        return leases::draw_page(state, area, surface);
    }
    match state.shown.coach.as_ref().and_then(|coach| coach.diagram.as_ref()) {
        None => draw_cluster(state, area, surface),
        Some(Diagram::Logs(logs)) => match state.lesson_pane() {
            Some(pane) => draw_lesson(state, area, surface, logs, pane),
            None => draw_with_raft_log(state, area, surface, logs),
        },
        Some(diagram) => {
            let (title, lines) = diagram::lines(state, diagram, area);
            let rows = to_u16(lines.len()).max(diagram::USUAL_ROWS);
            let is_about_raft = matches!(diagram, Diagram::Write(_) | Diagram::Reads(_));
            let top = if is_about_raft && state.shown.lesson().is_some() {
                area
            } else {
                draw_store(state, area, surface, [rows, 0], 0)[0]
            };
            let inner = surface.pane(top, title, "");
            surface.lines(inner, lines);
        }
    }
}

/// Returns `rows` if another pane with that many fits below those with `needs`, and else 0.
fn if_fitting(state: &State, area: Rect, needs: &[u16], rows: u16) -> u16 {
    if spare_rows(state, area, needs) >= rows { rows } else { 0 }
}

/// Draws the pages, whose rows the user needs to select a member, and the revisions, if they fit below two diagrams.
/// Returns the areas of the diagrams and the leases.
fn draw_store(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    [first, second]: [u16; 2],
    lease_rows: u16,
) -> [Rect; 3] {
    let pages = members::pages_table(state, area);
    let page_rows = if_fitting(state, area, &[first, second], pages.height());
    let lease_rows = if_fitting(state, area, &[first, second, page_rows], lease_rows);
    let revision_rows = revisions::height(state, text_columns(area));
    let revision_rows = if_fitting(state, area, &[first, second, page_rows, lease_rows], revision_rows);
    let [first, second, revisions, list, leases] =
        stack(state, area, [first, second, revision_rows, page_rows, lease_rows], 0);
    revisions::draw(state, revisions, surface);
    pages.draw(state, list, surface);
    [first, second, leases]
}

/// The entries take the place of the bars of the log. An election takes that of the pages if both do not fit.
fn draw_with_raft_log(state: &State, area: Rect, surface: &mut Surface, logs: &RaftLogDiagram) {
    let wanted = logs.election.as_ref().map_or(0, election::height);
    let room = spare_rows(state, area, &[SHORT_RAFT_LOG_ROWS]);
    let election_rows = if room < wanted.min(MIN_ELECTION_ROWS) { 0 } else { wanted.min(room) };
    let log_rows = if election_rows > 0 { SHORT_RAFT_LOG_ROWS } else { MIN_RAFT_LOG_ROWS };
    let lease_rows = leases::rows(state).clamp(1, 3);
    let [log, election, leases] = draw_store(state, area, surface, [log_rows, election_rows], lease_rows);
    let offer = if leases.is_empty() { leases::page_hint(state, "leases") } else { None };
    raft_log::draw(state, log, surface, logs, offer);
    election::draw(state, election, surface, logs, None);
    leases::draw(state, leases, surface);
}

/// Draws the pane of the step, and the others that fit.
fn draw_lesson(state: &State, area: Rect, surface: &mut Surface, logs: &RaftLogDiagram, first: LessonPane) {
    let rows_of = |pane| match pane {
        LessonPane::RaftLog => MIN_RAFT_LOG_ROWS,
        LessonPane::Election => logs.election.as_ref().map_or(u16::from(pane == first), election::height),
        LessonPane::Revisions => revisions::height(state, text_columns(area)),
    };
    let mut needs = [0; 3];
    needs[first as usize] = rows_of(first);
    for pane in [LessonPane::RaftLog, LessonPane::Election, LessonPane::Revisions] {
        if pane != first {
            needs[pane as usize] = if_fitting(state, area, &needs, rows_of(pane));
        }
    }
    let [log, election, revisions] = stack(state, area, needs, 0);
    raft_log::draw(state, log, surface, logs, hint_if_hidden(state, revisions, "revisions"));
    election::draw(state, election, surface, logs, hint_if_hidden(state, log, "Raft log"));
    revisions::draw(state, revisions, surface);
}

fn hint_if_hidden(state: &State, pane: Rect, name: &str) -> Option<StyledLine> {
    if !pane.is_empty() {
        return None;
    }
    Some(hint(state.keymap.first(ActionId::Switch), name))
}

fn draw_cluster(state: &State, area: Rect, surface: &mut Surface) {
    // The positions of the panes in `needs`, from the top.
    const REVISIONS: usize = 0;
    const LOG: usize = 1;
    const PAGES: usize = 2;
    const CHART: usize = 3;
    const LEASES: usize = 4;

    let mut log = members::log_table(state);
    let mut pages = members::pages_table(state, area);
    // A scenario with leases shows them in its diagram, and the coach needs the rows.
    let has_leases = state.shown.lesson().is_none();
    let mut needs = [revisions::MIN_ROWS, log.height(), pages.height(), 0, u16::from(has_leases)];
    // Above the coach, the logs of all members say more than the log and the pages of one.
    if !has_leases {
        needs[PAGES] = if_fitting(state, area, &needs[..PAGES], needs[PAGES]);
    }
    // Free rows go to these parts in this order.
    let missing = revisions::height(state, text_columns(area)).saturating_sub(needs[REVISIONS]);
    needs[REVISIONS] += free_rows(state, area, &needs).min(missing);
    if has_leases {
        needs[LEASES] += free_rows(state, area, &needs).min(leases::rows(state).clamp(1, 3) - 1);
    }
    if free_rows(state, area, &needs) >= 2 && needs[PAGES] > 0 {
        log.footnotes.push(muted(LOG_CAPTION));
        pages.footnotes.push(muted(PAGES_CAPTION));
        needs[LOG] = log.height();
        needs[PAGES] = pages.height();
    }
    if leases::rows(state) <= needs[LEASES] || !has_leases {
        needs[CHART] = if_fitting(state, area, &needs, MIN_CHART_ROWS);
    }
    let [revisions, log_area, page_area, chart, leases] = stack(state, area, needs, CHART);
    revisions::draw(state, revisions, surface);
    log.draw(state, log_area, surface);
    pages.draw(state, page_area, surface);
    draw_db_size(state, chart, surface, state.members().selected().and_then(|m| m.id), SizeThreshold::None);
    leases::draw(state, leases, surface);
}

/// Returns the rows that are left if each pane gets what it needs.
fn free_rows(state: &State, area: Rect, needs: &[u16]) -> u16 {
    spare_rows(state, area, &needs[1..]).saturating_sub(needs[0])
}
