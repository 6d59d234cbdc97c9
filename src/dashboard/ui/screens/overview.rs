//! Screen 1: members, storage, Raft, alarms, charts, findings and events.
//! The grid depends only on the size of the screen and on the number of members.
//! In an outage, findings and events also get the place of the lowest charts.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::queries::header_finding::{explained_finding, worst_problem};
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::ui::panes::consensus::{RAFT_ROWS, draw_alarms, draw_raft};
use crate::dashboard::ui::panes::operation::{self, summary};
use crate::dashboard::ui::panes::{charts, findings, members, no_cluster, recovery_plan, storage};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, bold, join_fitting, spans, to_u16, width};
use crate::dashboard::ui::text::names::names_width;
use crate::dashboard::ui::text::values::find_signal;
use crate::dashboard::ui::widgets::grid::{MEDIUM, WIDE, beside, is_compact, spare_rows, stack};
use crate::dashboard::ui::widgets::table::Priority;
use crate::diagnose::signals::{Signal, names};
use crate::diagnose::{Finding, FindingKind, Pane, SizeThreshold};
use crate::model::MemberView;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::PlanRequest;
use crate::ops::progress::OperationProgress;

/// With fewer rows for a chart, Members and Storage share one table.
const MIN_CHART_ROWS: u16 = 4;

/// From this many rows below Storage on, a wide screen has the lists beside the charts.
const MIN_ROWS_FOR_SIDE_LISTS: u16 = 16;
const MIN_ROWS_FOR_FOUR_CHARTS: u16 = 13;

/// The title and its note `last known` fit.
const ALARMS_WIDTH: u16 = 23;
/// The two sizes in the Storage pane, and the gaps between its columns.
const SIZES_WIDTH: u16 = 24;

/// A pane without room has an empty area.
#[derive(Default)]
struct Grid {
    members: Rect,
    storage: Rect,
    raft: Rect,
    alarms: Rect,
    findings: Rect,
    events: Rect,
    /// With one row of charts, the first one is empty.
    charts: [Rect; 2],
}

impl Grid {
    /// Chooses one of these layouts.
    ///
    /// ```text
    /// narrow: below 100 columns    medium: from 100 columns         wide: from 160 columns
    /// ┌───────────────────┐        ┌────────────────────────────┐   ┌────────────────────────────┐
    /// │ Members           │        │ Members                    │   │ Members                    │
    /// ├───────────────────┤        ├───────────────────┬────────┤   ├───────────────────┬────────┤
    /// │ Storage           │        │ Storage           │ Raft   │   │ Storage           │ Raft   │
    /// ├────────┬──────────┤        ├─────────────┬─────┴────────┤   ├────────┬────────┬─┴────────┤
    /// │ Alarms │ Findings │        │ chart       │ chart        │   │ chart  │ chart  │ Alarms   │
    /// ├────────┴──────────┤        ├─────────────┼──────────────┤   │        │        ├──────────┤
    /// │ Events, if tall   │        │ chart       │ chart        │   ├────────┼────────┤ Findings │
    /// ├─────────┬─────────┤        ├────────┬────┴─────┬────────┤   │ chart  │ chart  ├──────────┤
    /// │ chart   │ chart   │        │ Alarms │ Findings │ Events │   │        │        │ Events   │
    /// └─────────┴─────────┘        └────────┴──────────┴────────┘   └────────┴────────┴──────────┘
    /// ```
    ///
    /// The height changes them:
    /// - Each layout has two rows of charts if they fit, and else one.
    /// - A wide screen without enough rows for the lists at the side has the medium layout.
    /// - On a terminal of fewer than 32 rows, the medium layout has the lists above the charts.
    /// - If Storage would leave no room for a chart, Storage and Raft are left out. Members then has the sizes.
    fn new(state: &State, area: Rect) -> Self {
        let table_rows = to_u16(state.shown.evidence().members.len().max(1) + 1);
        let mut storage_rows = if area.width >= MEDIUM { table_rows.max(RAFT_ROWS) } else { table_rows };
        if spare_rows(state, area, &[table_rows, storage_rows, 1]) < MIN_CHART_ROWS {
            storage_rows = 0;
        }
        let [members, storage, rest] = stack(state, area, [table_rows, storage_rows, 1], 2);
        let mut grid = Self { members, storage, ..Self::default() };
        if area.width >= MEDIUM {
            let raft_width = (area.width / 4 + 2).clamp(30, 36);
            [grid.storage, grid.raft] = beside(state, storage, [Fill(1), Length(raft_width)]);
        }
        let charts = if area.width >= WIDE && rest.height >= MIN_ROWS_FOR_SIDE_LISTS {
            let [charts, side] = beside(state, rest, [Fill(3), Fill(2)]);
            [grid.alarms, grid.findings, grid.events] = stack(state, side, [2, rest.height / 4, 1], 2);
            charts
        } else {
            grid.place_lists(state, rest)
        };
        let upper_rows = if charts.height >= MIN_ROWS_FOR_FOUR_CHARTS { charts.height / 2 - 2 } else { 0 };
        grid.charts = stack(state, charts, [upper_rows, 1], 1);
        // On a shared line, the lower titles would cover the upper captions.
        grid.charts[0].height = grid.charts[0].height.saturating_sub(is_compact(state).into());
        grid
    }

    /// Events take the place of the lowest charts, and Findings that of Events.
    fn enlarge_lists(&mut self) {
        let lower = std::mem::take(&mut self.charts[1]);
        if lower.is_empty() {
            return;
        }
        let events = std::mem::replace(&mut self.events, lower);
        if events.is_empty() {
            return;
        }
        if events.x < self.findings.x {
            // On a narrow screen, Findings stands beside Alarms and above Events.
            self.alarms = self.alarms.union(self.findings);
            self.findings = events;
        } else {
            self.findings = self.findings.union(events);
        }
    }

    /// Returns the pane that shows a finding best. `chart` is the chart of its signal, or empty.
    fn pane_of(&self, finding: &Finding, chart: Rect) -> Rect {
        if matches!(finding.kind, FindingKind::Alarm(_)) {
            return self.alarms;
        }
        if finding.is_outage() && !self.raft.is_empty() {
            return self.raft;
        }
        if matches!(finding.shown_pane(), Pane::Sizes(_)) && !self.storage.is_empty() {
            return self.storage;
        }
        if signal_of(finding).is_some() && !chart.is_empty() {
            return chart;
        }
        if finding.members.is_empty() && !finding.is_outage() {
            return self.findings;
        }
        self.members
    }

    /// Places alarms, findings and events above or below the charts. Returns the area of the charts.
    fn place_lists(&mut self, state: &State, area: Rect) -> Rect {
        let rows = (area.height.saturating_sub(3) / 4).clamp(1, 7);
        let chart_rows = u16::from(spare_rows(state, area, &[rows]) >= 2);
        let (lists, charts);
        if is_compact(state) {
            [lists, charts] = stack(state, area, [rows, chart_rows], 1);
        } else {
            [charts, lists] = stack(state, area, [chart_rows, rows], 0);
        }
        if area.width >= MEDIUM {
            [self.alarms, self.findings, self.events] =
                beside(state, lists, [Length(ALARMS_WIDTH), Fill(1), Fill(1)]);
        } else {
            let top;
            [top, self.events] = stack(state, lists, [(rows / 2).max(1), u16::from(rows >= 5)], 1);
            [self.alarms, self.findings] = beside(state, top, [Length(ALARMS_WIDTH), Fill(1)]);
        }
        charts
    }
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if no_cluster::is_shown(state) {
        return no_cluster::draw(state, area, surface);
    }
    let mut grid = Grid::new(state, area);
    let own = state.shown.operations.on_screen(state.screen);
    // An operation needs that place for its steps and its result.
    if own.is_none()
        && state
            .shown
            .findings()
            .iter()
            .any(|f| f.life.is_lasting() && f.parts().iter().any(Finding::is_outage))
    {
        grid.enlarge_lists();
    }
    if grid.storage.is_empty() {
        draw_members_with_sizes(state, grid.members, surface);
    } else {
        draw_members(state, &grid, surface);
        draw_storage(state, &grid, surface);
    }
    draw_raft(state, grid.raft, surface);
    draw_alarms(state, grid.alarms, surface);
    findings::draw_findings(state, grid.findings, surface);
    match own.filter(|operation| operation.is_running() || explained_finding(state).is_none()) {
        Some(operation) => operation::draw_log(state, grid.events, surface, operation),
        None => findings::draw_events(state, grid.events, surface),
    }
    let chart_of_finding = draw_charts(state, grid.charts, surface, own).unwrap_or_default();
    if let Some(finding) = worst_problem(state) {
        let pane = grid.pane_of(finding, chart_of_finding);
        surface.highlight(pane, Mark::from(finding.severity).color());
    }
}

fn draw_members_with_sizes(state: &State, area: Rect, surface: &mut Surface) {
    let [in_use, db_size, _] = storage::size_columns();
    let columns = vec![
        members::name_with_role(state),
        members::state_column(state, 0),
        members::index_column(state),
        members::lag_column(Priority::High),
        in_use,
        db_size,
        storage::bar_column(state, 5),
        storage::last_column(state, Priority::VeryHigh, 10),
        members::strip_column(state, 5),
    ];
    let mut table = members::table(state, title("Members", storage::describe_fullest(state)), columns);
    table.note =
        join_fitting([&storage::size_legend(), source(state)], "   ", note_width(area, &table.title));
    table.draw(state, area, surface);
}

fn draw_members(state: &State, grid: &Grid, surface: &mut Surface) {
    let mut notes = vec![source(state).to_owned()];
    if grid.raft.is_empty()
        && let Some(term) = state.shown.evidence().term
    {
        notes.push(format!("term {}", term.0));
    }
    notes.extend(members::common_version(state));
    let mut table = members::table(state, bold("Members"), members::columns(state, grid.members.width));
    table.note = join_fitting(notes, ", ", note_width(grid.members, &table.title));
    table.draw(state, grid.members, surface);
    if !is_compact(state) {
        surface.caption(grid.members, "• above etcd's recommendation".into());
    }
}

fn draw_storage(state: &State, grid: &Grid, surface: &mut Surface) {
    let [in_use, db_size, reclaimable] = storage::size_columns();
    let last_width = if grid.members.width >= 120 { 18 } else { 15 };
    // The bar gives way to the name.
    let bar_width = text_columns(grid.storage).saturating_sub(names_width(state) + SIZES_WIDTH + last_width);
    let columns = vec![
        members::name_column(state, ""),
        storage::bar_column(state, bar_width.clamp(9, 24)),
        in_use,
        db_size,
        reclaimable,
        storage::last_column(state, Priority::Essential, last_width),
    ];
    let largest = state.shown.evidence().members.iter().filter_map(MemberView::db_size).max();
    let mut table = members::table(state, title("Storage", largest.map(|size| size.to_string())), columns);
    table.note = spans![storage::size_legend()];
    table.list.has_selection = false;
    table.draw(state, grid.storage, surface);
}

fn note_width(pane: Rect, title: &StyledLine) -> u16 {
    text_columns(pane).saturating_sub(width(title) + 3)
}

/// Returns where the values come from. It is empty if the name of a context says that.
fn source(state: &State) -> &str {
    if state.shown.evidence().is_from_prometheus { "from Prometheus" } else { &state.session.endpoints }
}

fn signal_of(finding: &Finding) -> Option<&'static Signal> {
    find_signal(finding.signal.as_ref()?.0)
}

/// Draws the charts, and what takes the place of the lowest ones. Returns the chart of the worst finding.
fn draw_charts(
    state: &State,
    [upper, lower]: [Rect; 2],
    surface: &mut Surface,
    own: Option<&Operation>,
) -> Option<Rect> {
    let mut rows = vec![upper];
    let result = own.and_then(|own| result_for_pane(state, own));
    match (result, own, recovery_plan::shown_plan(state)) {
        (Some(text), ..) => operation::draw_result(lower, surface, text),
        (_, Some(own), _) if needs_user(own) => {
            let area = if upper.is_empty() { lower } else { upper.union(lower) };
            operation::draw_steps(state, area, surface, own);
            rows = vec![Rect::ZERO];
        }
        (_, Some(own), _) if own.is_running() && own.steps.len() > 1 && !is_rolling(own) => {
            operation::draw_steps(state, lower, surface, own);
        }
        (.., Some(plan)) => recovery_plan::draw(state, lower, surface, plan),
        _ => {
            rows.push(lower);
            rows.retain(|row| !row.is_empty());
        }
    }
    draw_chart_rows(state, &rows, surface, shown_defragmentations(state).as_ref())
}

/// The header has two rows for a result, and a finding takes them first.
fn result_for_pane(state: &State, operation: &Operation) -> Option<StyledLine> {
    if operation.is_running() {
        return None;
    }
    if explained_finding(state).is_some() {
        return Some(summary::result_line(state, operation));
    }
    summary::split_result(state, operation).1
}

/// The user takes part in a change of members, so its steps take the place of all charts.
fn needs_user(operation: &Operation) -> bool {
    (operation.plan.request.is_member_operation() && operation.steps.len() > 1) || operation.has_new_learner()
}

/// Returns the name of the signal whose chart shows a finding.
fn chart_of(finding: &Finding) -> Option<&'static str> {
    if let Some(signal) = signal_of(finding) {
        return Some(signal.name);
    }
    match finding.shown_pane() {
        Pane::Sizes(_) => Some(names::DB_SIZE),
        _ => None,
    }
}

/// Draws writes, fsync, db size and CPU. A more important chart replaces the last one.
fn draw_chart_rows(
    state: &State,
    rows: &[Rect],
    surface: &mut Surface,
    progress: Option<&OperationProgress>,
) -> Option<Rect> {
    let areas: Vec<_> = rows.iter().flat_map(|row| beside(state, *row, [Fill(1); 2])).collect();
    let wanted = worst_problem(state).and_then(chart_of);
    let mut signals = vec![names::WRITES, names::FSYNC, names::DB_SIZE, names::CPU];
    signals.truncate(areas.len());
    let extra = if progress.is_some() { Some(names::RESPONSE_TIME) } else { wanted };
    if let Some(extra) = extra
        && !signals.contains(&extra)
    {
        signals.pop()?;
        signals.push(extra);
    }
    for (name, area) in signals.iter().zip(&areas).filter(|(_, area)| !area.is_empty()) {
        match (*name, progress) {
            (names::WRITES, _) => charts::draw_writes(state, *area, surface, progress.map(|p| p.started_at)),
            (names::DB_SIZE, _) => {
                charts::draw_db_size(state, *area, surface, state.followed_member(), SizeThreshold::None);
            }
            (names::RESPONSE_TIME, Some(progress)) => {
                charts::draw_latency_of_others(state, *area, surface, progress);
            }
            _ => charts::draw_signal(state, *area, surface, find_signal(name)?),
        }
    }
    Some(areas[signals.iter().position(|name| Some(*name) == wanted)?])
}

/// The Storage pane has the steps of such an operation.
fn is_rolling(operation: &Operation) -> bool {
    matches!(operation.plan.request, PlanRequest::Defragment(_))
}
