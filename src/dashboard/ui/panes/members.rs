//! The table of members, and its columns for other tables.

use std::time::Duration;

use itertools::{AllEqualValueError, Itertools};
use ratatui::text::Span;

use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::ui::style::{BADGE, LEADER, Mark, OK, PLAIN, SELECTED, UNKNOWN};
use crate::dashboard::ui::text::lines::{StyledLine, bold, marked, muted, spans, styled, width};
use crate::dashboard::ui::text::names::{
    is_defragmenting, member_style, name, names_width, role_suffix, shown_state,
};
use crate::dashboard::ui::text::values::{member_value, value, warn_if};
use crate::dashboard::ui::widgets::grid::MEDIUM;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::dashboard::ui::widgets::time_axis::{TimeAxis, span_title};
use crate::diagnose::history::phases::MemberPhase;
use crate::diagnose::readings::Aggregate;
use crate::diagnose::signals::names;
use crate::model::keys::revisions::format_revision;
use crate::model::member::{HUNG_AFTER, MAX_LAG};
use crate::model::units::{age, latency, thousands, time_between};
use crate::model::{MemberState, MemberStatus, MemberView, Role};

pub type MemberColumn<'a> = Column<'a, MemberView>;

/// The usual states fit into this width, so they move no other column.
const STATE_WIDTH: u16 = 15;

pub fn table<'a>(
    state: &'a State,
    title: StyledLine,
    columns: Vec<MemberColumn<'a>>,
) -> TablePane<'a, MemberView> {
    let mut table = TablePane::from_list(title, columns, state.members());
    table.if_empty = "no endpoint yet".into();
    table.is_old = |state, m| !m.state.is_responding() && !is_defragmenting(state, m);
    table
}

/// Returns the columns of the Members pane.
pub fn columns(state: &State, pane_width: u16) -> Vec<MemberColumn<'_>> {
    let is_narrow = pane_width < MEDIUM;
    let mut columns = if is_narrow {
        vec![name_with_role(state)]
    } else {
        vec![name_column(state, "NAME"), Column::left("  ROLE", Priority::VeryHigh, role)]
    };
    columns.extend([
        state_column(state, STATE_WIDTH),
        index_column(state),
        lag_column(Priority::High),
        signal_column(state, "FSYNC", Priority::High, names::FSYNC).sort_by(SortColumn::Fsync),
        signal_column(state, "COMMIT", Priority::Low, names::COMMIT),
        signal_column(state, "PEER RTT", Priority::Low, names::ROUND_TRIP),
        Column::right("PING", Priority::Medium, |m| ping(state, m)).at_least(7).sort_by(SortColumn::Ping),
        Column::right("REVISION", Priority::Lowest, revision),
        Column::left("ENDPOINT", Priority::VeryLow, |m: &MemberView| muted(value(m.endpoint.as_ref()))),
    ]);
    if common_version(state).is_none() {
        columns.push(Column::left("ETCD", Priority::Medium, version));
    }
    columns.push(strip_column(state, if is_narrow { 11 } else { pane_width / 6 }));
    columns
}

fn signal_column<'a>(
    state: &'a State,
    title: &str,
    priority: Priority,
    signal: &'static str,
) -> MemberColumn<'a> {
    Column::right(title, priority, move |m| {
        member_value(state.shown.diagnosis.signals(), m, signal, Aggregate::Now)
    })
    .at_least(9)
}

fn ping(state: &State, m: &MemberView) -> StyledLine {
    warn_if(m.state == MemberState::Slow, value(state.shown.ping(m).map(latency)))
}

fn revision(m: &MemberView) -> StyledLine {
    value(m.status.as_ref().and_then(MemberStatus::known_revision).map(format_revision))
}

fn version(m: &MemberView) -> StyledLine {
    value(m.status.as_ref().map(|status| &status.version))
}

/// Returns `None` if the members have different versions.
pub fn common_version(state: &State) -> Option<String> {
    let statuses = state.shown.evidence().members.iter().filter_map(|m| m.status.as_ref());
    match statuses.map(|status| &status.version).all_equal_value() {
        Ok(version) => Some(format!("etcd {version}")),
        // No member has reported its version.
        Err(AllEqualValueError(None)) => Some(String::new()),
        Err(_) => None,
    }
}

pub fn name_column<'a>(state: &'a State, title: &str) -> MemberColumn<'a> {
    let column = Column::sized(title, Priority::Essential, 6..=names_width(state), |m, columns| {
        name(state, m, columns)
    });
    if title.is_empty() { column } else { column.sort_by(SortColumn::Name) }
}

/// The name with the mark of the leader or of a learner, for a table without a column for the role.
pub fn name_with_role(state: &State) -> MemberColumn<'_> {
    let suffix = if state.shown.evidence().members.iter().any(|m| m.role == Role::Learner) { 8 } else { 2 };
    let cell = move |m: &MemberView, columns: u16| {
        let role = role_suffix(m);
        spans![name(state, m, columns.saturating_sub(width(&role))), role]
    };
    Column::sized("NAME", Priority::Essential, 6 + suffix..=names_width(state) + suffix, cell)
        .sort_by(SortColumn::Name)
}

fn role(m: &MemberView) -> StyledLine {
    match m.role {
        Role::Leader => bold(format!("{LEADER} leader  ")),
        other => format!("  {:8}", other.label().unwrap_or(UNKNOWN)).into(),
    }
}

pub fn state_column(state: &State, min_width: u16) -> MemberColumn<'_> {
    let cell = |m: &MemberView| match shown_state(state, m) {
        (Mark::Running, label) => styled(marked(Mark::Running, label), member_style(state, m.id)),
        (mark, label) => marked(mark, spans![label, problem_time(state, m)]),
    };
    Column::left("STATE", Priority::Essential, cell).at_least(min_width).sort_by(SortColumn::State)
}

/// Returns for how long a member has been unhealthy. `>` means that it already was when etcdtop started.
fn problem_time(state: &State, m: &MemberView) -> Option<String> {
    if !m.state.has_failed() || m.state == MemberState::Unstarted {
        return None;
    }
    let unnoticed = if m.state == MemberState::Hung { HUNG_AFTER } else { Duration::ZERO };
    let time = time_between(m.since, state.shown.evidence().at) + unnoticed;
    if time.as_secs() == 0 {
        return None;
    }
    let is_older =
        m.status.is_none() || state.shown.history().started_at().is_some_and(|start| m.since <= start);
    Some(format!(" {}{}", if is_older { ">" } else { "" }, age(time)))
}

pub fn index_column(state: &State) -> MemberColumn<'_> {
    Column::right("RAFT INDEX", Priority::Essential, |m: &MemberView| {
        let committed = state.shown.evidence().ordered_indexes(m).map(|[committed, _]| committed.0);
        value(committed.filter(|index| *index > 0).map(thousands))
    })
}

pub fn lag(lag: Option<u64>) -> StyledLine {
    warn_if(lag.is_some_and(|lag| lag > MAX_LAG), value(lag.map(thousands)))
}

pub fn lag_column<'a>(priority: Priority) -> MemberColumn<'a> {
    Column::right("LAG", priority, |m: &MemberView| lag(m.lag)).sort_by(SortColumn::Lag)
}

/// The states of each member over time: a thick line as the leader, a thin one if healthy, blocks for a problem.
pub fn strip_column(state: &State, min_width: u16) -> MemberColumn<'_> {
    let progress = shown_defragmentations(state);
    let strip = move |m: &MemberView, columns| {
        let Some(id) = m.id else { return spans![""] };
        let axis = TimeAxis::new(state, columns);
        let stall = progress.as_ref().and_then(|progress| progress.stall_of(id));
        let cells = (0..columns).map(|x| {
            let (from, to) = (axis.time_at(x), axis.time_at(x + 1));
            let mut phase = axis.history.worst_phase(id, from, to);
            if stall.is_some_and(|[start, end]| start < to && from <= end) {
                phase = phase.max(Some(MemberPhase::Defragmenting));
            }
            let (symbol, style) = match phase {
                None => (" ", PLAIN),
                Some(MemberPhase::Healthy) => ("─", OK),
                Some(MemberPhase::Leader) => ("━", OK),
                Some(MemberPhase::Warning) => ("╍", Mark::Warning.color()),
                Some(MemberPhase::Defragmenting) => ("▓", member_style(state, m.id)),
                Some(MemberPhase::Critical | MemberPhase::Problem) => ("▇", Mark::Critical.color()),
            };
            let is_cursor = axis.cursor_column() == Some(x);
            Span::styled(symbol, if is_cursor { style.patch(SELECTED).patch(BADGE) } else { style })
        });
        cells.collect()
    };
    let title = format!("{}{}", if min_width < 8 { "" } else { "LAST " }, span_title(state));
    Column::sized(title, Priority::Essential, min_width..=min_width, strip).grow_to(u16::MAX)
}
