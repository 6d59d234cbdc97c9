//! The rule about etcd's counters since its start. Most stalls are over before an operator looks.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::FlapPolicy::DelayShow;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::messages::Cause;
use crate::model::next_step::NextStep;
use crate::model::totals::{ProcessTotals, Quantity, TimedValue};
use crate::model::units::{age, thousands, time_between};
use crate::model::{MemberView, Severity};

pub(super) const RULES: &[Rule] = &[Rule {
    id: RuleId::PastTrouble,
    meaning: "etcd counts its stalls and failures since its start, but not when they happened. So etcdtop keeps the \
        counters between runs. A warning becomes a note when the trouble has been over for as long as it lasted, \
        or for a day. What restarts, moves of the leader and defragmentations usually cause does not count.",
    flap_policy: DelayShow,
    chart: Chart::MemberScreen,
    find: past_trouble,
}];

const DAY: Duration = Duration::from_secs(24 * 3_600);
/// Shorter trouble is one incident. The rules about the last minutes warn while it lasts.
const MIN_WARNING_SPAN: Duration = Duration::from_secs(3_600);
const MAX_LINE: usize = 76;

struct CounterRow {
    quantity: Quantity,
    noun: &'static str,
    /// A present problem that explains this cause explains the counter too.
    cause: Cause,
    /// Events a day. A shorter time needs as many as a day.
    note: u64,
    warning: Option<u64>,
    /// Events that are normal for each start of a member, and for each move of the leader.
    per_start: u64,
    per_defragmentation: u64,
    /// See [`NextStep::parse`].
    next: &'static str,
}

const DISK: &str = "its disk stalls at times: look for backups and other jobs on that disk; if there are none, give etcd its own SSD";

/// A cause comes before its effects. The first row that applies gives the next step.
const COUNTERS: &[CounterRow] = &[
    CounterRow {
        quantity: Quantity::StalledFsyncs,
        noun: "fsyncs above 1 s",
        cause: Cause::SlowDisk,
        note: 3,
        warning: Some(10),
        per_start: 0,
        per_defragmentation: 2,
        next: DISK,
    },
    CounterRow {
        quantity: Quantity::StalledCommits,
        noun: "commits above 1 s",
        cause: Cause::SlowDisk,
        note: 5,
        warning: Some(20),
        per_start: 0,
        per_defragmentation: 2,
        next: DISK,
    },
    CounterRow {
        quantity: Quantity::LateHeartbeats,
        noun: "late heartbeats",
        cause: Cause::LateHeartbeats,
        note: 100,
        warning: Some(500),
        per_start: 10,
        per_defragmentation: 20,
        next: "its disk or its CPU probably stalls at times: compare its log with the jobs on its host",
    },
    CounterRow {
        quantity: Quantity::FailedTransfers,
        noun: "failed snapshot transfers",
        cause: Cause::SnapshotTransfer,
        note: 3,
        warning: Some(10),
        per_start: 1,
        per_defragmentation: 0,
        next: "read the reason in its log; check the link between the members, and the free disk space of the receiver",
    },
    CounterRow {
        quantity: Quantity::ReceivedSnapshots,
        noun: "snapshots from the leader",
        cause: Cause::SnapshotTransfer,
        note: 3,
        warning: Some(10),
        per_start: 1,
        per_defragmentation: 1,
        next: "it lags so far that it needs the whole db again: check its disk and its link to the leader",
    },
    CounterRow {
        quantity: Quantity::LostPeers,
        noun: "lost peer connections",
        cause: Cause::PeerLost,
        note: 20,
        warning: None,
        per_start: 4,
        per_defragmentation: 0,
        next: "unless a peer was restarted that often, look for packet loss, or a firewall or proxy that ends connections",
    },
    CounterRow {
        quantity: Quantity::LeaderChanges,
        noun: "leader changes",
        cause: Cause::LeaderChanges,
        note: 4,
        warning: Some(6),
        per_start: 1,
        per_defragmentation: 0,
        next: "search its log for \"elected leader\"; look for packet loss, paused machines and busy hosts at those times",
    },
    CounterRow {
        quantity: Quantity::FailedHealthChecks,
        noun: "failed health checks",
        cause: Cause::NoLeader,
        note: 20,
        warning: None,
        per_start: 20,
        per_defragmentation: 10,
        next: "search its log for \"/health\": it names the reason; correct that, because a liveness probe that fails restarts etcd",
    },
    CounterRow {
        quantity: Quantity::FailedProposals,
        noun: "failed proposals",
        cause: Cause::RequestsTimeOut,
        note: 100,
        warning: None,
        per_start: 100,
        per_defragmentation: 500,
        next: "writes have timed out: search its log for \"took too long\" and \"lost leader\"",
    },
    CounterRow {
        quantity: Quantity::SlowReads,
        noun: "reads that waited for the leader",
        cause: Cause::SlowReads,
        note: 100,
        warning: None,
        per_start: 20,
        per_defragmentation: 20,
        next: "check the disk of the leader, and the link to it",
    },
    CounterRow {
        quantity: Quantity::SlowRequests,
        noun: "slow requests",
        cause: Cause::SlowRequests,
        note: 1_000,
        warning: None,
        per_start: 100,
        per_defragmentation: 1_000,
        next: "search its log for \"took too long\": it names the requests",
    },
];

/// A counter of a member that is too high for the time after `since`.
struct HighCounter<'a> {
    row: &'static CounterRow,
    totals: &'a ProcessTotals,
    since: Timestamp,
    severity: Severity,
}

impl HighCounter<'_> {
    fn count_since(&self, since: Timestamp) -> u64 {
        self.totals.increase(self.row.quantity, since)
    }

    /// Returns for how long the counter is known to have had its value, from a minute on.
    fn quiet_time(&self) -> Option<Duration> {
        let mut counts = self.totals.values(self.row.quantity);
        let now = counts.next_back()?;
        let first = counts.find(|count| count.value == now.value)?;
        Some(time_between(first.at, now.at)).filter(|time| time.as_secs() >= 60)
    }

    /// Returns a text such as `69 leader changes since its start 6 d ago, 4 in the last 25 h`.
    fn describe(&self, now: Timestamp) -> String {
        let ago = |at| time_between(at, now);
        let total = thousands(self.count_since(Timestamp::MIN));
        let text =
            format!("{total} {} since its start {} ago", self.row.noun, age(ago(self.totals.started_at)));
        let times = self.totals.values(self.row.quantity).map(|count| count.at);
        let yesterday = times.filter(|at| ago(*at).as_secs() >= 60).min_by_key(|at| ago(*at).abs_diff(DAY));
        let recent = yesterday.map(|at| (self.count_since(at), ago(at))).filter(|(count, _)| *count > 0);
        let recent = recent.map(|(count, span)| format!("{} in the last {}", thousands(count), age(span)));
        let quiet = self.quiet_time().map(|time| format!("none for {}", age(time)));
        [Some(text), recent, quiet].into_iter().flatten().join(", ")
    }
}

/// Returns how many events the maintenance of all members explains.
fn expected_events(input: &DiagnosisInput<'_>, row: &CounterRow, since: Timestamp) -> u64 {
    let of_member = |totals: &ProcessTotals| {
        let starts =
            totals.increase(Quantity::LeaderMoves, since).saturating_add((totals.started_at >= since).into());
        let defragmentations = totals.increase(Quantity::Defragmentations, since);
        starts
            .saturating_mul(row.per_start)
            .saturating_add(defragmentations.saturating_mul(row.per_defragmentation))
    };
    input
        .view
        .members
        .iter()
        .filter_map(|m| input.history.totals(m.id?))
        .map(of_member)
        .fold(0, u64::saturating_add)
}

/// Returns whether the events may be spread over a long time, and may go on. The first and the last tenth do not count.
fn may_last(counts: &[TimedValue]) -> bool {
    let [first, .., now] = counts else { return false };
    let tenth = now.value.saturating_sub(first.value) / 10;
    let start = counts.iter().rfind(|count| count.value <= first.value + tenth).unwrap_or(first);
    let end = counts.iter().find(|count| count.value >= now.value - tenth).unwrap_or(now);
    time_between(start.at, end.at) >= time_between(end.at, now.at).max(MIN_WARNING_SPAN)
}

fn judge<'a>(
    input: &DiagnosisInput<'_>,
    totals: &'a ProcessTotals,
    row: &'static CounterRow,
) -> Option<HighCounter<'a>> {
    let now = totals.values(row.quantity).next_back().filter(|now| now.value >= row.note)?;
    let counts = totals.counts(row.quantity).collect_vec();
    let is_high = |from: &TimedValue, per_day: u64| {
        let limit = per_day * time_between(from.at, now.at).max(DAY).as_secs() / DAY.as_secs();
        let excess = now.value.saturating_sub(from.value).checked_sub(limit);
        excess.is_some_and(|excess| excess >= expected_events(input, row, from.at))
    };
    // A long uptime must not hide new trouble, so each later reading is tried too.
    let yesterday = counts.iter().rposition(|count| time_between(count.at, now.at) >= DAY).unwrap_or(0);
    let first_high = |start, per_day| (start..counts.len()).find(|i| is_high(&counts[*i], per_day));
    let warning_start = if input.is_replay { yesterday.max(1) } else { yesterday };
    let warning = row.warning.and_then(|per_day| first_high(warning_start, per_day));
    let (from, severity) = match warning.filter(|i| may_last(&counts[*i..])) {
        Some(from) => (from, Severity::Warning),
        None => (
            first_high(yesterday, row.note)
                .or_else(|| counts.iter().position(|from| is_high(from, row.note)))?,
            Severity::Note,
        ),
    };
    // The clock of the member can be ahead of the readings.
    let since = if from == 0 { Timestamp::MIN } else { counts[from].at };
    Some(HighCounter { row, totals, since, severity })
}

/// Returns the high counters of a member whose metrics are current.
fn high_counters<'a>(input: &DiagnosisInput<'a>, m: &'a MemberView) -> impl Iterator<Item = HighCounter<'a>> {
    let totals = input.totals(m);
    COUNTERS.iter().filter_map(move |row| judge(input, totals?, row))
}

/// Returns a line for each counter of a member that is high for its uptime. The lines do not name the member.
pub(super) fn unusual_counters(input: &DiagnosisInput<'_>, m: &MemberView) -> Vec<String> {
    high_counters(input, m).map(|high| high.describe(input.view.at)).collect()
}

/// Returns whether a member has counted many stalls of its disk, which are not known to have ended long ago.
pub(super) fn has_disk_stalls(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    high_counters(input, m)
        .any(|high| high.row.cause == Cause::SlowDisk && high.quiet_time() < Some(MIN_WARNING_SPAN))
}

/// Rounds to whole days or hours, which leaves more of the line for the counters.
fn rounded_age(time: Duration) -> String {
    let unit = [DAY.as_secs(), 3_600].into_iter().find(|unit| time.as_secs() >= 2 * unit).unwrap_or(1);
    age(Duration::from_secs((time.as_secs() + unit / 2) / unit * unit))
}

/// Adds one finding for the cluster, because all members count the effects of one member that stalls.
fn past_trouble(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let now = input.view.at;
    let mut all = input
        .view
        .members
        .iter()
        .flat_map(|m| high_counters(input, m).map(move |high| (m, high)))
        .collect_vec();
    all.sort_by_key(|(_, high)| {
        let rank = COUNTERS.iter().position(|row| row.quantity == high.row.quantity);
        (Reverse(high.severity), rank, Reverse(high.count_since(high.since)))
    });
    let Some((m, worst)) = all.first() else { return };
    let own = || all.iter().filter(|(other, _)| other.id == m.id).map(|(_, high)| high);
    let quiet = own().map(HighCounter::quiet_time).min().flatten().filter(|time| *time >= MIN_WARNING_SPAN);
    let end = quiet.map(|time| format!("; none for {}", age(time))).unwrap_or_default();
    let counts =
        own().map(|high| (high.count_since(worst.since), high.row.noun)).filter(|(count, _)| *count > 0);
    let mut parts = counts.map(|(count, noun)| format!("{} {noun}", thousands(count)));
    let span = rounded_age(time_between(worst.since.max(worst.totals.started_at), now));
    let mut line = format!("{} in {span}: {}", m.label(), parts.next().unwrap_or_default());
    for part in parts {
        if line.len() + ", ".len() + part.len() + end.len() <= MAX_LINE {
            line = format!("{line}, {part}");
        }
    }
    let f = found.add(worst.severity, m.id, line + &end, NextStep::parse(worst.row.next));
    f.cause = Some(worst.row.cause);
    f.evidence.extend(all.iter().map(|(m, high)| format!("{}: {}", m.label(), high.describe(now))));
    let warning = worst.row.warning.map(|count| format!(", warning from {count}")).unwrap_or_default();
    f.evidence.push(format!("note from {} {} a day{warning}", thousands(worst.row.note), worst.row.noun));
}
