//! Screen 1: the panes for members, storage and alarms.
//! An operation, or findings, charts and events, get the rest.

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, columns_of, to_u16, top};
use crate::dashboard::ui::charts::cluster_charts;
use crate::dashboard::ui::panes::members::{self, MemberRow};
use crate::dashboard::ui::panes::operation::{self, instructions};
use crate::dashboard::ui::panes::{alarms, findings, header, recovery_plan, sizes};
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::table::{Column, sortable};
use crate::model::{MemberView, Role};

/// From this width on, the storage pane has the reclaimable size as a number.
const MEDIUM: u16 = 100;
/// From this width on, the events stand beside the charts.
const WIDE: u16 = 170;
const CHARTS_WIDTH: u16 = 120;
/// The events need a heading and one row.
const MIN_EVENT_ROWS: u16 = 2;

/// A finding and its heading.
const ONE_FINDING: u16 = 2;
/// Two findings with their heading, and the smallest charts. They count also while there is no finding,
/// so that the panes above them keep their rows.
const ROWS_BELOW_PANES: u16 = 3 + cluster_charts::FLAT_HEIGHT;

/// Members and storage share one table if there are too few rows for two.
const COMBINED: [Column<MemberView>; 8] = [
    sortable(
        SortColumn::Name,
        Column::fitted("MEMBER", |state| short_name_width(state) + 2, 0, name_with_leader_mark),
    ),
    Column::fitted("ROLE", |state| members::role_width(state) - 2, 3, |r| r.value(r.row.role.label())),
    members::STATE,
    members::RAFT_INDEX,
    members::LAG.with_rank(4),
    sizes::IN_USE,
    sizes::DB_SIZE,
    sizes::BAR,
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if let Some(operation) = operation::of_members(state) {
        let rows = operation::preferred_height(state, area.width, operation);
        let rest = draw_panes(state, canvas, area, rows);
        let rest = draw_long_result(state, canvas, rest);
        return operation::draw(state, canvas, after_gap(rest, rows), operation);
    }
    let rest = draw_panes(state, canvas, area, ROWS_BELOW_PANES);
    let rest = draw_long_result(state, canvas, rest);
    if let Some(progress) = shown_defragmentations(state) {
        let rows = findings::min_height(state)
            .min(rest.height.saturating_sub(operation::MIN_DEFRAGMENTATION_ROWS).max(ONE_FINDING));
        let rest = draw_findings(state, canvas, rest, rows, operation::MIN_DEFRAGMENTATION_ROWS);
        return operation::draw_defragmentations(state, canvas, rest, &progress);
    }
    let plan_rows = recovery_plan::min_height(state);
    let chart_rows =
        cluster_charts::needed_height(state, rest.height.saturating_sub(plan_rows + MIN_EVENT_ROWS + 1));
    // Notes and ended findings get only the rows that the plan and the charts leave.
    let spare = rest.height.saturating_sub(plan_rows + chart_rows);
    let mut rows = findings::preferred_height(state).min(spare).max(findings::min_height(state));
    // The plan can do without its last row, which leaves the heading that counts the findings.
    if plan_rows > 0
        && let Some(left) = rest.height.checked_sub(plan_rows)
    {
        rows = rows.min(left + 1);
    }
    let rest = draw_findings(state, canvas, rest, rows, plan_rows + chart_rows);
    let used = recovery_plan::draw(state, canvas, rest);
    let rest = if used > 0 { after_gap(below(rest, used), chart_rows + MIN_EVENT_ROWS) } else { rest };
    if rest.width >= WIDE {
        cluster_charts::draw(state, canvas, columns_of(rest, 0, CHARTS_WIDTH));
        return draw_events(state, canvas, columns_of(rest, CHARTS_WIDTH + 2, rest.width));
    }
    // The events get half of the rows that the charts do not need.
    let spare = rest.height.saturating_sub(chart_rows);
    let wanted = to_u16(state.shown.timeline.len().max(1)).saturating_add(2);
    let events = if spare < MIN_EVENT_ROWS { 0 } else { wanted.min(spare / 2 + 1) };
    let used = cluster_charts::draw(state, canvas, top(rest, rest.height - events));
    draw_events(state, canvas, if used > 0 { after_gap(below(rest, used), MIN_EVENT_ROWS) } else { rest });
}

/// Returns the area below the result.
fn draw_long_result(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    if header::long_result(state, area.width).is_none() {
        return area;
    }
    let inside = canvas.section(after_gap(area, ROWS_BELOW_PANES + 1), "RESULT");
    below(inside, operation::draw_header(state, canvas, inside))
}

/// Draws the findings into `rows` rows. Returns the area below, which should keep `rows_below`.
fn draw_findings(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    rows: u16,
    rows_below: u16,
) -> Rect {
    let area = after_gap(area, rows + rows_below);
    if rows == 0 {
        return area;
    }
    findings::draw(state, canvas, top(area, rows));
    after_gap(below(area, rows), rows_below + MIN_EVENT_ROWS)
}

fn draw_events(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    // A heading alone would look as if there were no events.
    if area.height < MIN_EVENT_ROWS {
        return;
    }
    let mut rest = canvas.section(area, "EVENTS");
    if state.shown.timeline.is_empty() {
        canvas.text(rest, 1, "no events yet", canvas.theme.muted);
    }
    for event in state.shown.timeline.iter().rev().take(rest.height.into()) {
        let mark = (canvas.glyphs.severity(event.severity), canvas.theme.severity(event.severity));
        rest = canvas.timed_text(rest, &state.format_event_time(event.at), mark, &event.line);
    }
}

/// Leaves the first row empty if `needed` rows still fit.
fn after_gap(area: Rect, needed: u16) -> Rect {
    below(area, u16::from(area.height > needed))
}

/// Draws members, storage and alarms, and returns the area below.
/// Empty rows separate them if `rows_below` still fit.
fn draw_panes(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, rows_below: u16) -> Rect {
    let table = members::preferred_height(state);
    let alarms = alarms::height(state);
    let room = area.height.saturating_sub(alarms);
    // The user cannot continue an operation without its instruction.
    let has_two_tables =
        room.saturating_sub(instructions::min_height(state, area.width).max(ONE_FINDING)) / 2 >= table;
    let tables = if has_two_tables { 2 } else { 1 };
    let table = table.min(room.max(2));
    let gap = u16::from(room.saturating_sub(rows_below) > tables * (table + 1));
    let last = if shown_defragmentations(state).is_some() { sizes::STEP } else { sizes::QUOTA };
    if has_two_tables {
        members::draw(state, canvas, top(area, table));
        let mut columns = vec![sizes::NAME, sizes::IN_USE, sizes::DB_SIZE];
        if area.width >= MEDIUM {
            columns.push(sizes::RECLAIMABLE);
        }
        columns.extend([sizes::BAR, last]);
        members::draw_columns(state, canvas, top(below(area, table + gap), table), &columns);
    } else {
        let columns: Vec<_> = COMBINED.into_iter().chain([last.with_width(|_| sizes::SHARE_WIDTH)]).collect();
        members::draw_columns(state, canvas, top(area, table), &columns);
    }
    let rest = below(area, tables * (table + gap));
    alarms::draw(state, canvas, rest);
    below(rest, alarms)
}

/// Returns the width that the values of the combined table leave for the names.
fn short_name_width(state: &State) -> u16 {
    // The shortest bar, the two marks, and the gaps between the columns need this width.
    const FIXED: u16 = 30;
    let others =
        FIXED + 2 * sizes::size_width(state) + members::state_width(state) + members::index_width(state);
    labels::names_width(state, 4, members::available_width(state).saturating_sub(others).clamp(6, 22))
}

fn name_with_leader_mark(r: &MemberRow<'_>) -> StyledText {
    let name = labels::name(r.state, r.row, short_name_width(r.state), r.glyphs);
    match r.row.role {
        Role::Leader => (format!("{name} {}", r.glyphs.leader), r.theme.key),
        _ => (name, members::name(r).1),
    }
}
