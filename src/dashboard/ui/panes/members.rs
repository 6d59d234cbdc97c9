//! The table of members, with as many columns as fit.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, to_u16, width};
use crate::dashboard::ui::charts::latency_chart::LatencyKind;
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::table::{Column, Table, TableRow, sortable};
use crate::diagnose::readings::Aggregate;
use crate::model::keys::revisions::format_revision;
use crate::model::member::HUNG_AFTER;
use crate::model::units::{age, latency, thousands, time_between};
use crate::model::{MemberState, MemberStatus, MemberView, Role};
use crate::ops::plan::conditions::MAX_LAG;

pub type MemberRow<'a> = TableRow<'a, MemberView>;

pub const NAME: Column<MemberView> =
    sortable(SortColumn::Name, Column::fitted("MEMBER", name_width, 0, name));

pub const STATE: Column<MemberView> = sortable(
    SortColumn::State,
    Column::fitted("STATE", state_width, 0, |r| {
        if is_defragmenting(r.state, r.row) {
            return (format!("{} {}", r.glyphs.cursor, MemberState::Defragmenting.label()), r.theme.badge);
        }
        let state = r.row.state;
        let label = r.state.shown.state_label(r.row);
        let time = problem_time(r.state, r.row).map_or_else(String::new, |time| format!(" {time}"));
        (format!("{} {label}{time}", r.glyphs.state(state)), r.theme.state(state))
    }),
);
pub const RAFT_INDEX: Column<MemberView> =
    Column::fitted("RAFT INDEX", index_width, 2, |r: &MemberRow<'_>| {
        r.value(r.status().and_then(MemberStatus::known_index).map(|index| thousands(index.0)))
    })
    .align_right();
pub const LAG: Column<MemberView> =
    sortable(SortColumn::Lag, Column::fitted("LAG", lag_width, 3, lag).align_right());

const COLUMNS: &[Column<MemberView>] = &[
    NAME,
    Column::fitted("ROLE", role_width, 1, role),
    STATE,
    sortable(
        SortColumn::Ping,
        Column::right("PING", 7, 4, |r| {
            r.value_or_warning(r.state.shown.ping(r.row).map(latency), r.row.state == MemberState::Slow)
        }),
    ),
    RAFT_INDEX,
    LAG,
    sortable(SortColumn::Fsync, Column::right("FSYNC", 7, 5, |r| r.latency(LatencyKind::Fsync))),
    Column::right("COMMIT", 7, 8, |r| r.latency(LatencyKind::Commit)),
    Column::right("RTT", 7, 9, |r| r.latency(LatencyKind::RoundTrip)),
    Column::left("ETCD", 7, 6, |r| r.value(r.status().map(|s| &s.version))),
    Column::fitted("ENDPOINT", endpoint_width, 10, |r| (r.value(r.row.endpoint.as_ref()).0, r.theme.muted)),
    Column::left("ID", 16, 11, |r| (r.value(r.row.id).0, r.theme.muted)),
    Column::right("REVISION", 14, 12, |r| {
        r.value(r.status().and_then(MemberStatus::known_revision).map(format_revision))
    }),
];

/// Returns the heading and a row for each member.
pub fn preferred_height(state: &State) -> u16 {
    to_u16(1 + state.members().rows.len().max(1))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    draw_columns(state, canvas, area, COLUMNS);
}

pub fn draw_columns(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    columns: &[Column<MemberView>],
) {
    let table = Table::from_list(columns, state.members(), "no endpoint yet");
    Table {
        is_old: |state, m: &MemberView| !m.state.is_responding() && !is_defragmenting(state, m),
        ..table
    }
    .draw(state, canvas, area);
}

/// A poll shows a defragmentation only after its timeout.
/// This process knows its own one from the moment of the call.
fn is_defragmenting(state: &State, m: &MemberView) -> bool {
    let step =
        state.shown.operations.running().zip(m.id).and_then(|(operation, id)| operation.step_on_member(id));
    m.state == MemberState::Defragmenting
        || m.state.is_healthy() && step.is_some_and(|(step, _)| step.action.defragmented_member().is_some())
}

/// Returns the width of the screen without the coach.
pub fn available_width(state: &State) -> u16 {
    if state.shown.lesson().is_some() { state.display.size.0.min(80) } else { state.display.size.0 }
}

/// Names get more space if an address is the only other information.
pub fn name_width(state: &State) -> u16 {
    let named = state.shown.view.members.iter().any(|m| !m.name.is_empty());
    labels::names_width(state, 7, if named { labels::MAX_NAME_WIDTH } else { 34 })
}

/// Returns for how long a member has been unhealthy. `>` means that it already was when etcdtop started.
fn problem_time(state: &State, m: &MemberView) -> Option<String> {
    if m.state.is_healthy() || !m.state.has_problem() || m.state == MemberState::Unstarted {
        return None;
    }
    let unnoticed = if m.state == MemberState::Hung { HUNG_AFTER } else { Duration::ZERO };
    let time = time_between(m.since, state.shown.view.at) + unnoticed;
    let is_older =
        m.status.is_none() || state.shown.history().started_at().is_some_and(|start| m.since <= start);
    (time.as_secs() > 0).then(|| format!("{}{}", if is_older { ">" } else { "" }, age(time)))
}

pub fn state_width(state: &State) -> u16 {
    let widest =
        state.shown.view.members.iter().map(|m| width(m.state.label()) + 2 + time_width(state, m)).max();
    // The expected states fit without moving the other columns.
    let is_defragmenting = shown_defragmentations(state).is_some();
    let expected = if is_defragmenting { MemberState::Defragmenting } else { MemberState::Refused };
    widest.unwrap_or(0).max(width(expected.label()) + 2)
}

/// The width does not change within the first minutes.
fn time_width(state: &State, m: &MemberView) -> u16 {
    problem_time(state, m).map_or(0, |time| 1 + width(&time).max(5))
}

pub fn role_width(state: &State) -> u16 {
    state.shown.view.members.iter().map(|m| width(m.role.as_str()) + 2).max().unwrap_or(0).max(10)
}

pub fn index_width(state: &State) -> u16 {
    let highest = state.shown.view.members.iter().filter_map(|m| Some(m.status.as_ref()?.raft_index.0)).max();
    width(&thousands(highest.unwrap_or(0))).clamp(10, 15)
}

pub fn lag_width(state: &State) -> u16 {
    let highest = state.shown.view.members.iter().filter_map(|m| m.lag).max();
    width(&thousands(highest.unwrap_or(0))).clamp(5, 15)
}

fn endpoint_width(state: &State) -> u16 {
    let endpoints = state.shown.view.members.iter().filter_map(|m| m.endpoint.as_ref());
    endpoints.map(|endpoint| width(&endpoint.to_string())).max().unwrap_or(8).clamp(8, 34)
}

impl MemberRow<'_> {
    pub fn status(&self) -> Option<&MemberStatus> {
        self.row.status.as_ref()
    }

    /// Shows the p99 of now, as the Members screen does, in the colour of its threshold.
    fn latency(&self, kind: LatencyKind) -> StyledText {
        let Some(reading) = self.state.shown.reading(self.row, kind.signal()) else {
            return self.value(None::<String>);
        };
        let (text, style) = self.value(reading.format(Aggregate::Now));
        match Duration::try_from_secs_f64(reading.number()) {
            _ if reading.is_since_start => (text, self.theme.muted),
            Ok(p99) if p99 > kind.thresholds()[0] => (text, kind.style(self.theme, p99)),
            _ => (text, style),
        }
    }
}

pub fn name(r: &MemberRow<'_>) -> StyledText {
    let style = match r.row.state {
        _ if is_defragmenting(r.state, r.row) => r.theme.key,
        state if state.is_healthy() => r.theme.strong,
        _ => r.style(),
    };
    (labels::name(r.state, r.row, name_width(r.state), r.glyphs), style)
}

fn lag(r: &MemberRow<'_>) -> StyledText {
    r.value_or_warning(r.row.lag.map(thousands), r.row.lag.is_some_and(|lag| lag > MAX_LAG))
}

fn role(r: &MemberRow<'_>) -> StyledText {
    match r.row.role {
        Role::Leader => (format!("{} leader", r.glyphs.leader), r.theme.accent),
        other => (format!("  {}", other.label().unwrap_or(r.glyphs.dash)), r.style()),
    }
}
