//! Screen 1: members, storage, Raft, alarms, charts, findings and events.
//! The grid depends only on the size of the screen and on the number of members.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::queries::operation_progress::{OperationProgress, shown_defragmentations};
use crate::dashboard::ui::panes::consensus::{RAFT_ROWS, draw_alarms, draw_raft};
use crate::dashboard::ui::panes::operation::{self, summary};
use crate::dashboard::ui::panes::worst_finding::{explained_finding, worst_problem};
use crate::dashboard::ui::panes::{charts, findings, members, recovery_plan, storage};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, bold, join_fitting, spans, to_u16, width, wrap};
use crate::dashboard::ui::text::names::names_width;
use crate::dashboard::ui::text::values::find_signal;
use crate::dashboard::ui::widgets::grid::{MEDIUM, WIDE, beside, is_compact, spare_rows, stack};
use crate::diagnose::signals::{Signal, names};
use crate::diagnose::{Finding, FindingKind, Pane, SizeThreshold};
use crate::model::MemberView;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::PlanRequest;

/// With fewer rows for a chart, Members and Storage share one table.
const MIN_CHART_ROWS: u16 = 4;

/// The title and its note `last known` fit.
const ALARMS_WIDTH: u16 = 23;
/// At 80 columns, the Storage pane has this many for a name and a bar.
const NAME_AND_BAR_WIDTH: u16 = 38;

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
    fn new(state: &State, area: Rect) -> Self {
        let mut grid = Self::default();
        let table = to_u16(state.shown.view.members.len().max(1) + 1);
        let storage = if area.width >= MEDIUM { table.max(RAFT_ROWS) } else { table };
        let has_storage = spare_rows(state, area, &[table, storage, 1]) >= MIN_CHART_ROWS;
        let rest;
        [grid.members, grid.storage, rest] =
            stack(state, area, [table, if has_storage { storage } else { 0 }, 1], 2);
        if area.width >= MEDIUM {
            [grid.storage, grid.raft] =
                beside(state, grid.storage, [Fill(1), Length((area.width / 4 + 2).clamp(30, 36))]);
        }
        let charts = if area.width >= WIDE && rest.height >= 16 {
            let [charts, side] = beside(state, rest, [Fill(3), Fill(2)]);
            [grid.alarms, grid.findings, grid.events] = stack(state, side, [2, rest.height / 4, 1], 2);
            charts
        } else {
            grid.place_lists(state, rest)
        };
        grid.charts =
            stack(state, charts, [if charts.height >= 13 { charts.height / 2 - 2 } else { 0 }, 1], 1);
        grid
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
    let grid = Grid::new(state, area);
    draw_tables(state, &grid, surface);
    draw_raft(state, grid.raft, surface);
    draw_alarms(state, grid.alarms, surface);
    findings::draw_findings(state, grid.findings, surface);
    let own = state.shown.operations.on_screen(state.screen);
    match own.filter(|operation| operation.is_running() || explained_finding(state).is_none()) {
        Some(operation) => operation::draw_log(state, grid.events, surface, operation),
        None => findings::draw_events(state, grid.events, surface),
    }
    let chart_of_finding = draw_charts(state, grid.charts, surface, own).unwrap_or_default();
    if let Some(finding) = worst_problem(state) {
        let pane = match finding.kind {
            FindingKind::Alarm(_) => grid.alarms,
            _ if finding.is_outage() && !grid.raft.is_empty() => grid.raft,
            _ if matches!(finding.shown_pane(), Pane::Sizes(_)) && !grid.storage.is_empty() => grid.storage,
            _ if signal_of(finding).is_some() && !chart_of_finding.is_empty() => chart_of_finding,
            _ if finding.members.is_empty() && !finding.is_outage() => grid.findings,
            _ => grid.members,
        };
        surface.highlight(pane, Mark::from(finding.severity).color());
    }
}

fn draw_tables(state: &State, grid: &Grid, surface: &mut Surface) {
    let columns = grid.members.width;
    let room = |title: &StyledLine| text_columns(grid.members).saturating_sub(width(title) + 3);
    let is_combined = grid.storage.is_empty();
    let [in_use, db_size, reclaimable] = storage::size_columns();
    if is_combined {
        let columns = vec![
            members::name_with_role(state),
            members::state_column(state, 0),
            members::index_column(),
            members::lag_column(2),
            in_use,
            db_size,
            storage::bar_column(state, 5),
            storage::last_column(state, 1, 10),
            members::strip_column(state, 5),
        ];
        let mut table = members::table(state, title("Members", storage::describe_fullest(state)), columns);
        table.note = join_fitting([&storage::size_legend(), source(state)], "   ", room(&table.title));
        return table.draw(state, grid.members, surface);
    }
    let term = state.shown.view.term.filter(|_| grid.raft.is_empty()).map(|term| format!("term {}", term.0));
    let notes = [Some(source(state).to_owned()), term, members::common_version(state)];
    let mut table = members::table(state, bold("Members"), members::columns(state, columns));
    table.note = join_fitting(notes, ", ", room(&table.title));
    table.draw(state, grid.members, surface);
    if !is_compact(state) {
        surface.caption(grid.members, "• above etcd's recommendation".into());
    }

    let columns = vec![
        members::name_column(state, ""),
        storage::bar_column(state, NAME_AND_BAR_WIDTH.saturating_sub(names_width(state)).clamp(9, 24)),
        in_use,
        db_size,
        reclaimable,
        storage::last_column(state, 0, if columns >= 120 { 18 } else { 15 }),
    ];
    let name = title(
        "Storage",
        state.shown.view.members.iter().filter_map(MemberView::db_size).max().map(|s| s.to_string()),
    );
    let mut table = members::table(state, name, columns);
    table.note = spans![storage::size_legend()];
    table.list.has_selection = false;
    table.draw(state, grid.storage, surface);
}

/// Returns where the values come from. It is empty if the name of a context says that.
fn source(state: &State) -> &str {
    if state.shown.view.is_from_prometheus { "from Prometheus" } else { &state.session.endpoints }
}

fn signal_of(finding: &Finding) -> Option<&'static Signal> {
    find_signal(finding.signal.as_ref()?.0)
}

/// Draws the charts, and what takes the place of the lowest ones. Returns the chart of the worst finding.
fn draw_charts(
    state: &State,
    [mut upper, lower]: [Rect; 2],
    surface: &mut Surface,
    own: Option<&Operation>,
) -> Option<Rect> {
    let progress = shown_defragmentations(state);
    let is_result_cut = |own| {
        explained_finding(state).is_some() || wrap(summary::result_line(state, own), lower.width).len() > 2
    };
    let mut rows = vec![upper, lower];
    match (own, recovery_plan::shown_plan(state)) {
        (Some(own), _) if !own.is_running() && is_result_cut(own) => {
            operation::draw_result(state, lower, surface, own);
        }
        // The user takes part in a change of members.
        (Some(own), _)
            if own.plan.request.is_member_operation() && own.steps.len() > 1 || own.has_new_learner() =>
        {
            operation::draw_steps(
                state,
                if upper.is_empty() { lower } else { upper.union(lower) },
                surface,
                own,
            );
            upper = Rect::ZERO;
        }
        (Some(own), _) if own.is_running() && own.steps.len() > 1 && !is_rolling(own) => {
            operation::draw_steps(state, lower, surface, own);
        }
        (_, Some(plan)) => recovery_plan::draw(state, lower, surface, plan),
        _ => {
            rows.retain(|row| !row.is_empty());
            return draw_chart_rows(state, &rows, surface, progress.as_ref());
        }
    }
    draw_chart_rows(state, &[upper], surface, progress.as_ref())
}

/// Draws writes, fsync, db size and CPU. A more important chart replaces the last one.
fn draw_chart_rows(
    state: &State,
    rows: &[Rect],
    surface: &mut Surface,
    progress: Option<&OperationProgress>,
) -> Option<Rect> {
    let areas: Vec<_> = rows.iter().flat_map(|row| beside(state, *row, [Fill(1); 2])).collect();
    let worst = worst_problem(state);
    let wanted = worst.and_then(signal_of).map(|signal| signal.name);
    let wanted =
        wanted.or(worst.filter(|f| matches!(f.shown_pane(), Pane::Sizes(_))).map(|_| names::DB_SIZE));
    let mut signals = vec![names::WRITES, names::FSYNC, names::DB_SIZE, names::CPU];
    signals.truncate(areas.len());
    if let Some(extra) =
        progress.map(|_| names::RESPONSE_TIME).or(wanted).filter(|name| !signals.contains(name))
    {
        signals.pop()?;
        signals.push(extra);
    }
    for (name, area) in signals.iter().zip(&areas).filter(|(_, area)| !area.is_empty()) {
        match (*name, progress) {
            (names::WRITES, _) => charts::draw_writes(state, *area, surface, progress.map(|p| p.started_at)),
            (names::DB_SIZE, _) => {
                let largest =
                    state.shown.view.members.iter().max_by_key(|m| (m.state.is_responding(), m.db_size()));
                charts::draw_db_size(state, *area, surface, largest, SizeThreshold::None);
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
