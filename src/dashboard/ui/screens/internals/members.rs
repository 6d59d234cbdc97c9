//! The panes with a row for each member: its Raft log, and the pages of its db file.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::panes::members::{name_with_role, table};
use crate::dashboard::ui::panes::storage::{bar_column, size_legend, size_scale};
use crate::dashboard::ui::style::{FRAME, MUTED, Mark, OK};
use crate::dashboard::ui::surface::{text_columns, title};
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, first_fitting, join_fitting, muted, spans, styled,
};
use crate::dashboard::ui::text::names::{MAX_NAME_WIDTH, member_style, name};
use crate::dashboard::ui::text::values::{per_second, value};
use crate::dashboard::ui::widgets::bar::{self, THICK, THIN, legend, repeat};
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::Unit;
use crate::diagnose::history::forecast::forecast;
use crate::diagnose::history::pages::{self, PageChange, PageEvent};
use crate::diagnose::signals::names;
use crate::model::units::{round_bytes, thousands};
use crate::model::{Bytes, MemberStatus, MemberView, RaftIndex};

const MIN_RANGE: u64 = 100;
/// A compaction or defragmentation stays visible for this long, although puts go on.
const MIN_VISIBLE_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogRange {
    first: u64,
    entries: u64,
}

impl LogRange {
    /// The range stands still while the members move through its second half, and then moves on by half.
    /// So the movement is visible, and a member with a lag stays in sight.
    fn around(head: u64, behind: u64, per_second: f64) -> Self {
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        // The rate is never negative.
        let run = (per_second.clamp(0.0, 1e12) * 20.0) as u64;
        let entries = round_up((behind.saturating_mul(5) / 2).max(run).max(MIN_RANGE));
        let half = entries / 2;
        let first = (head / half).saturating_sub(1).saturating_mul(half);
        Self { first, entries }
    }

    #[allow(clippy::cast_precision_loss)] // a share of a line
    fn cells(self, index: RaftIndex, columns: u16) -> u16 {
        bar::cells(index.0.saturating_sub(self.first) as f64 / self.entries as f64, columns)
    }
}

/// Rounds up to 1, 2 or 5 with zeros, so that the scale changes rarely.
fn round_up(n: u64) -> u64 {
    let powers = std::iter::successors(Some(1_u64), |power| power.checked_mul(10));
    let mut scales = powers.flat_map(|power| [1, 2, 5].map(|step| power.saturating_mul(step)));
    scales.find(|scale| *scale >= n).unwrap_or(u64::MAX)
}

/// Returns the Raft entries that a member has committed per second, as the average of 30 s.
fn entry_rate(state: &State, m: &MemberView) -> Option<f64> {
    state.shown.history().rate(m.id?, names::RAFT_ENTRIES).filter(|_| m.state.is_responding())
}

/// Returns the committed and the applied index of each member, as bars on one scale.
pub fn log_table(state: &State) -> TablePane<'_, MemberView> {
    let evidence = state.shown.evidence();
    let indexes = evidence.members.iter().filter_map(|m| evidence.ordered_indexes(m));
    let head = evidence.leader_index().or_else(|| indexes.clone().map(|[committed, _]| committed).max());
    let Some(head) = head.filter(|_| !evidence.is_from_prometheus) else {
        let mut empty = TablePane::new(bold("Raft log"), Vec::new(), &[]);
        let reason = "not shown: Prometheus scrapes the members at different times";
        empty.if_empty = if evidence.is_from_prometheus { reason } else { "no index yet" }.into();
        return empty;
    };
    let fastest = evidence.members.iter().filter_map(|m| entry_rate(state, m)).fold(0.0, f64::max);
    let behind = indexes.map(|[_, applied]| applied.behind(head)).max().unwrap_or(0);
    let range = LogRange::around(head.0, behind, fastest);
    let bar = move |m: &MemberView, columns| {
        let Some([committed, applied]) = evidence.ordered_indexes(m) else { return spans![""] };
        let [applied, committed, all] = [applied, committed, head].map(|i| range.cells(i, columns));
        let style = if m.state.is_responding() { member_style(state, m.id) } else { MUTED };
        let missing = repeat("·", all.saturating_sub(committed), FRAME);
        spans![repeat(THICK, applied, style), repeat(THIN, committed.saturating_sub(applied), style), missing]
    };
    let lag = move |m: &MemberView| {
        let lag = m.lag.or(m.status.as_ref().map(|status| status.raft_applied_index.behind(head)));
        // An old index shows what the member may have missed, but not that it is up to date.
        crate::dashboard::ui::panes::members::lag(lag.filter(|lag| *lag > 0 || m.state.is_responding()))
    };
    let index = |column: usize| {
        move |m: &MemberView| value(evidence.ordered_indexes(m).map(|indexes| thousands(indexes[column].0)))
    };
    let [first, last] = [1, range.entries].map(|n| thousands(range.first.saturating_add(n)));
    let columns = vec![
        name_with_role(state),
        Column::sized("", Priority::Essential, 12..=12, bar).grow_to(u16::MAX),
        Column::right("COMMITTED", Priority::Medium, index(0)),
        Column::right("APPLIED", Priority::High, index(1)),
        Column::right("ENTRIES/S", Priority::VeryHigh, |m| value(entry_rate(state, m).map(per_second))),
        Column::right("LAG", Priority::Essential, lag),
    ];
    let mut table = table(state, title("Raft log", format!("{first} to {last}")), columns);
    table.note = format!("{}  · missing", legend("applied", "committed")).into();
    table
}

/// Returns the sizes and the last change of each db file, and how fast that of the selected member grows.
pub fn pages_table(state: &State, area: Rect) -> TablePane<'_, MemberView> {
    let mut name_column = name_with_role(state);
    name_column.title = spans![""];
    let columns = vec![
        name_column,
        bar_column(state, 10),
        Column::right("", Priority::Essential, describe_sizes),
        Column::sized("", Priority::Essential, 0..=50, |m, columns| describe_last_event(state, m, columns)),
    ];
    let mut table = table(state, bold("Pages"), columns);
    // The table has no headings, so the scale stands in the line above the bars.
    if state.shown.largest_db > Bytes(0) {
        table.title = title("Pages", format!("0 to {}", round_bytes(size_scale(state).0)));
    }
    table.note = size_legend().into();
    if let Some(m) = state.members().selected() {
        let growth = |label, signal| {
            let rate = state.shown.history().trend(m.id?, signal)?;
            Some(format!(
                "{label} {}{}/h",
                if rate < 0.0 { "-" } else { "+" },
                Unit::Bytes.format(rate.abs() * 3_600.0)
            ))
        };
        let start = spans![
            muted("growth of "),
            name(state, m, MAX_NAME_WIDTH),
            "  ",
            forecast(m, state.shown.history()).summary()
        ];
        let parts =
            [start, spans![growth("db size", names::DB_SIZE)], spans![growth("in use", names::IN_USE)]];
        table.footnotes.push(join_fitting(parts, "   ", text_columns(area)));
    }
    table
}

/// Both numbers have a unit, because the units may differ.
fn describe_sizes(m: &MemberView) -> String {
    let status = m.status.as_ref();
    match status.and_then(|s| Some((s, s.db_size?))) {
        None => "size unknown".into(),
        Some((MemberStatus { db_size_in_use: None, .. }, size)) => format!("{size}, in use unknown"),
        Some((MemberStatus { db_size_in_use: Some(in_use), .. }, size)) => format!("{in_use} of {size}"),
    }
}

/// Returns the last change of the db file, or why the values of a member are old.
fn describe_last_event(state: &State, m: &MemberView, columns: u16) -> StyledLine {
    if !m.state.is_responding() {
        let label = state.shown.state_label(m).to_owned();
        let old = m.status_at.map(|at| format!("{label}, as of {}", state.format_time(at, "%H:%M:%S")));
        return styled(first_fitting(old.into_iter().chain([label]), columns), Mark::from(m.state).style());
    }
    let events = m.id.map_or_default(|id| pages::member_events(state.shown.history(), id));
    let fresh = events.iter().rfind(|e| is_maintenance(e) && state.shown.time_since(e.to) < MIN_VISIBLE_TIME);
    let Some(event) = fresh.or(events.last()) else {
        let above = m.db_size().map(|size| format!("no change above {} yet", pages::min_change(size)));
        return muted(first_fitting(above.into_iter().chain(["no change yet".into()]), columns));
    };
    // A time of day does not change every second, unlike an age.
    let time = state.format_time(event.to, "%H:%M:%S");
    let texts = [format!("{time} {}", event.describe()), event.describe(), event.describe_briefly()];
    styled(first_fitting(texts, columns), if is_maintenance(event) { OK } else { MUTED })
}

const fn is_maintenance(e: &PageEvent) -> bool {
    matches!(e.change, PageChange::Freed | PageChange::Rewritten)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn log_range_moves_only_in_half_steps() {
        let window = LogRange::around(17_793, 0, 1.0);
        assert_eq!(window, LogRange { first: 17_700, entries: 100 });
        assert_eq!(LogRange::around(17_799, 0, 1.0), window);
        assert_eq!(LogRange::around(17_800, 0, 1.0), LogRange { first: 17_750, entries: 100 });
        // With a large lag, the scale grows until both members fit.
        let far = LogRange::around(17_793, 5_000, 1.0);
        assert_eq!(far, LogRange { first: 0, entries: 20_000 });
        assert_eq!(LogRange::around(3, 0, 0.0), LogRange { first: 0, entries: 100 });
    }

    #[test]
    fn log_range_contains_members_with_a_moderate_lag() {
        for head in [0, 1, 99, 100, 17_793, u64::MAX] {
            for behind in [0, 1, 40, 5_000, 1_000_000] {
                let window = LogRange::around(head, behind, 30.0);
                let last = RaftIndex(head.saturating_sub(behind));
                assert!(last.0 == 0 || last.0 >= window.first, "{head} {behind} {window:?}");
                let ahead = window.cells(RaftIndex(head), 60);
                assert!(ahead <= 60 && window.cells(last, 60) <= ahead, "{head} {behind} {window:?}");
            }
        }
        assert_eq!([0, 1, 3, 100, 101, u64::MAX].map(round_up), [1, 1, 5, 100, 200, u64::MAX]);
    }
}
