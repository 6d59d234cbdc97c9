//! Rules about disk latency.

use std::time::Duration;

use itertools::Itertools;

use super::FlapPolicy::DelayShowAndHide;
use super::large_writes::WriteLoad;
use super::slowness::{self, Delays, ELECTION_TIMEOUT};
use super::thresholds::{COMMIT, FSYNC, LatencyThresholds, RECOVERY_TIME};
use super::{
    Chart, DiagnosisInput, FindingCollector, MemberKey, Rule, RuleId, describe_latency, log, others,
    stalled_voters,
};
use crate::model::metrics::{Histogram, LatencySummary, MetricsSample};
use crate::model::next_step::{Action, NextStep};
use crate::model::units::{age, latency, percent, thousands, time_between};
use crate::model::{MemberState, MemberView, Role, Severity};
use crate::poll::scrapes::{MIXIN_WINDOW, SCRAPES_SPAN, ScrapeWindow};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::FsyncSlow,
        meaning: "Every write waits until a majority has it in its log on disk. A slow leader delays all writes. A \
            slow follower delays them if the other members are not a majority without it. Above the election timeout \
            (1 s by default) the cluster loses its leader.",
        flap_policy: DelayShowAndHide,
        chart: Chart::Fsync,
        find: fsync,
    },
    Rule {
        id: RuleId::CommitSlow,
        meaning: "Ten times a second (or every 10,000 changes) etcd writes the applied changes into its database \
            file. Meanwhile it applies nothing.",
        flap_policy: DelayShowAndHide,
        chart: Chart::Commit,
        find: commit,
    },
];

pub(super) const REMEDY: &str =
    "stop other writers on the disk $ iotop -o; if there are none, give etcd a faster disk";

/// A longer write is a stall. With etcd's defaults, a leader misses two heartbeats meanwhile.
const STALL: Duration = Duration::from_millis(250);
/// One hiccup of the disk stalls one fsync and one commit.
const MIN_STALLS: u64 = 3;

/// One of the two writes that etcd measures.
struct WriteKind {
    name: &'static str,
    thresholds: LatencyThresholds,
    max_median: Duration,
    histogram: fn(&MetricsSample) -> Option<&Histogram>,
}

const LOG: WriteKind = WriteKind {
    name: "fsync of its WAL",
    thresholds: FSYNC,
    max_median: Duration::from_millis(100),
    histogram: |s| s.wal_fsync.as_ref(),
};
const DATABASE: WriteKind = WriteKind {
    name: "commit of its database",
    thresholds: COMMIT,
    max_median: STALL,
    histogram: |s| s.backend_commit.as_ref(),
};

/// Stalls of both kinds of writes. A p99 misses bursts, because a stalled disk finishes few writes.
#[derive(Default)]
struct Stalls {
    count: u64,
    min_seconds: f64,
}

impl Stalls {
    #[allow(clippy::cast_precision_loss)] // counts of observations
    fn within(window: ScrapeWindow<'_>) -> Self {
        let mut stalls = Self::default();
        for writes in [LOG, DATABASE].iter().filter_map(|kind| window.observations(kind.histogram)) {
            let slow = writes.buckets.iter().filter(|(bound, _)| *bound >= STALL.as_secs_f64());
            for ((bound, below), (_, within)) in slow.tuple_windows() {
                stalls.min_seconds += bound * within.saturating_sub(*below) as f64;
            }
            stalls.count = stalls.count.saturating_add(writes.count_above(STALL));
        }
        stalls
    }

    fn is_harmful(&self, window: ScrapeWindow<'_>) -> bool {
        let max_seconds = if Delays::within(window).is_harmful() { 2.0 } else { 5.0 };
        self.count >= MIN_STALLS
            && self.min_seconds >= (window.span().as_secs_f64() / 5.0).clamp(1.0, max_seconds)
    }
}

/// Slow writes of one kind on one member.
struct SlowWrites<'a> {
    member: &'a MemberView,
    window: ScrapeWindow<'a>,
    spread: LatencySummary,
    slowest: Duration,
    stall_count: u64,
    severity: Severity,
    is_over: bool,
    /// Nothing was written within the window, so the values are those since the start of etcd.
    is_idle: bool,
}

impl WriteKind {
    /// Returns `None` if the writes are fast or unknown.
    fn judge<'a>(&self, input: &DiagnosisInput<'a>, member: &'a MemberView) -> Option<SlowWrites<'a>> {
        let window = input.undisturbed_window(member, MIXIN_WINDOW)?;
        let recent = window.observations(self.histogram).filter(|writes| writes.count() > 0);
        let is_idle = recent.is_none();
        let stuck = self.stuck_writes(input, member, window);
        let is_stuck = stuck.is_some();
        let writes = recent.or_else(|| stuck.or_else(|| self.slow_since_start(input, window)).cloned())?;
        let uptime = uptime(input, window).filter(|_| is_idle);
        let (spread, slowest) = (writes.spread(uptime.unwrap_or(window.span()))?, writes.quantile(1.0)?);
        let stall_count = writes.count_above(STALL);
        let has_stalls = stall_count > 0 && {
            let all = Stalls::within(window);
            // The log and the database can be on different disks.
            stall_count >= all.count / 5 && all.is_harmful(window)
        };
        let is_harmful = is_stuck || has_stalls || spread.count >= 10 && spread.p50 > self.max_median;
        let severity = self.thresholds.severity(&spread).max(is_harmful.then_some(Severity::Warning))?;
        let severity = if is_idle { Severity::Warning } else { severity };
        let is_over = severity > Severity::Note && self.is_fast(input, member, RECOVERY_TIME);
        let is_idle = is_idle && !is_stuck;
        Some(SlowWrites { member, window, spread, slowest, stall_count, severity, is_over, is_idle })
    }

    /// Returns all writes of the process if the disk is so slow that the window has few of them, or none.
    fn stuck_writes<'a>(
        &self,
        input: &DiagnosisInput<'_>,
        m: &MemberView,
        window: ScrapeWindow<'a>,
    ) -> Option<&'a Histogram> {
        let all = (self.histogram)(window.newest()?)?;
        let count = all.count_above(ELECTION_TIMEOUT);
        if count == 0 || !window.skipped_time().is_zero() {
            return None;
        }
        let is_slow = |kind: &Self| Some(window.spread(kind.histogram)?.p50 > ELECTION_TIMEOUT);
        let has_effect = input
            .view
            .members
            .iter()
            .any(|m| matches!(m.state, MemberState::Hung | MemberState::Slow | MemberState::NoLeader));
        let is_frequent =
            uptime(input, window).is_some_and(|time| count >= MIN_STALLS.max(time.as_secs() / 30));
        let has_new_stall =
            || window.observations(self.histogram).is_some_and(|new| new.count_above(ELECTION_TIMEOUT) > 0);
        // Old stalls must not explain a new outage.
        let is_current =
            || is_slow(&DATABASE) == Some(true) || is_frequent || log::has_new_disk_stall(input, m);
        let is_stuck = is_slow(self).map_or_else(
            || has_effect && is_slow(&LOG).is_none() && is_current(),
            |is_slow| is_slow && (has_effect || count > MIN_STALLS),
        );
        (is_stuck || is_frequent && has_new_stall()).then_some(all)
    }

    /// Returns all writes of the process if a quarter have stalled. A short run can fall between two bursts of writes.
    fn slow_since_start<'a>(
        &self,
        input: &DiagnosisInput<'_>,
        window: ScrapeWindow<'a>,
    ) -> Option<&'a Histogram> {
        let all = (self.histogram)(window.newest()?)?;
        let is_short_run = input.history.span() < RECOVERY_TIME && window.skipped_time().is_zero();
        (is_short_run && all.count_above(STALL) >= (all.count() / 4).max(10)).then_some(all)
    }

    /// Returns false without writes, because an idle disk proves nothing.
    fn is_fast(&self, input: &DiagnosisInput<'_>, m: &MemberView, span: Duration) -> bool {
        let writes = input.undisturbed_window(m, span).and_then(|window| window.observations(self.histogram));
        writes.is_some_and(|writes| {
            let is_below = |quantile, limit| writes.quantile(quantile).is_some_and(|took| took <= limit);
            writes.count_above(STALL) == 0 && is_below(0.99, STALL) && is_below(0.5, self.max_median)
        })
    }
}

fn uptime(input: &DiagnosisInput<'_>, window: ScrapeWindow<'_>) -> Option<Duration> {
    Some(time_between(window.newest()?.started_at?, input.view.at))
}

impl SlowWrites<'_> {
    fn is_problem(&self) -> bool {
        self.severity > Severity::Note && !self.is_over
    }

    /// Fast writes prove nothing about a hung member, because etcd measures a write only when it ends.
    fn is_hung(&self) -> bool {
        self.member.state == MemberState::Hung
    }

    fn describe(&self) -> String {
        if self.is_hung() && !self.is_problem() {
            format!("took up to {}", latency(self.slowest))
        } else if self.is_over {
            "is fast again".into()
        } else if self.is_idle {
            format!("took {} (p99 since start)", latency(self.spread.p99))
        } else if self.is_problem() && self.stall_count > 0 && self.spread.p99 < STALL {
            format!("takes up to {}", latency(self.slowest))
        } else {
            format!("takes {} (p99)", latency(self.spread.p99))
        }
    }

    fn evidence(&self) -> impl Iterator<Item = String> {
        let busy = self.member.data_disk().and_then(|disk| disk.busy.ok());
        let stalls = format!("{} above {}", thousands(self.stall_count), latency(STALL));
        let lines = [
            Some(describe_latency(&self.spread)),
            (self.stall_count > 0).then(|| format!("{stalls}, up to {}", latency(self.slowest))),
            Delays::within(self.window).describe(),
            busy.map(|share| format!("its data disk is busy {} of the time", percent(share))),
        ];
        lines.into_iter().flatten().map(|line| format!("{}: {line}", self.member.label()))
    }
}

/// Returns the slowest write of a member whose disk is a problem now.
pub(super) fn lasting_stall(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<Duration> {
    let judged = [LOG, DATABASE].into_iter().filter_map(|kind| kind.judge(input, m));
    judged.filter(SlowWrites::is_problem).map(|writes| writes.slowest).max()
}

/// Returns whether the disk of a member has stalled in the last 15 minutes, and is fast again.
pub(super) fn has_recovered(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    // The members can share a disk, so the stalls are not over while a member with stalls is hung.
    let mut hung = input.view.members.iter().filter(|m| m.state == MemberState::Hung);
    has_stalled(input, m) && LOG.is_fast(input, m, RECOVERY_TIME) && !hung.any(|m| has_stalled(input, m))
}

fn has_stalled(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    input.undisturbed_window(m, SCRAPES_SPAN).is_some_and(|window| Stalls::within(window).is_harmful(window))
}

fn fsync(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    report(input, found, &LOG);
}

fn commit(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    report(input, found, &DATABASE);
}

/// All members share one finding, because their disks are mostly of the same kind.
fn report(input: &DiagnosisInput<'_>, found: &mut FindingCollector, kind: &WriteKind) {
    // A member that waits for its disk answers scrapes, but not `Status`.
    let running =
        input.view.members.iter().filter(|m| m.state.is_responding() || m.state == MemberState::Hung);
    let judged = running.filter_map(|m| kind.judge(input, m));
    let judged = judged.filter(|writes| !writes.is_hung() || writes.is_problem() || writes.stall_count > 0);
    // The line has only the worst value, so a member with 14 ms must not stand beside one with a stall.
    let mut slow = judged.max_set_by_key(|writes| {
        let has_stall = writes.severity > Severity::Note || writes.spread.p99 > STALL || writes.is_hung();
        (writes.is_problem(), writes.is_over, has_stall)
    });
    slow.sort_by_key(|writes| {
        let is_slow_leader = writes.is_problem() && writes.member.role == Role::Leader;
        // The first member gives the text, and it must not call a hung member fast.
        let is_unproven = writes.is_hung() && !writes.is_problem();
        std::cmp::Reverse((is_unproven, writes.severity, is_slow_leader, writes.spread.p99))
    });
    let Some(worst) = slow.first() else { return };
    let m = worst.member;
    let role = if worst.is_problem() && m.role == Role::Leader { ", the leader" } else { "" };
    let others = others(&slow, |writes| writes.member.label());
    let line = format!("{}{role}: {} {}{others}", m.label(), kind.name, worst.describe());
    let (severity, next) = if worst.is_problem() {
        (worst.severity, advise(input, kind, &slow))
    } else if worst.is_over {
        (Severity::Note, "find out what has used the disk in the last 5 min".into())
    } else if worst.spread.p99 > STALL || worst.is_hung() {
        (Severity::Note, NextStep::parse(REMEDY).only_if("if it stalls again"))
    } else {
        let good = latency(kind.thresholds.note);
        (Severity::Note, format!("not urgent: a separate SSD stays below {good}").into())
    };
    let id = m.id.filter(|_| slow.len() == 1 && worst.severity > Severity::Note);
    let f = found.add(severity, id, line, next);
    f.is_over = worst.is_over;
    f.members = slow.iter().map(|writes| MemberKey::of(writes.member)).collect();
    f.evidence = slow.iter().flat_map(SlowWrites::evidence).chain([kind.thresholds.describe()]).collect();
    // The time that etcd measures for a write includes its wait for a CPU.
    let limited = slow.iter().find_map(|writes| Some((writes.member, slowness::cpu_limit(writes.member)?)));
    if let Some((m, limit)) = limited.filter(|_| worst.is_problem()) {
        let line = format!("{} is slow: {}", m.label(), limit.describe());
        f.evidence.insert(0, std::mem::replace(&mut f.line, line));
        f.next = limit.remedy().then("if its writes stay slow, check its disk");
    }
}

fn advise(input: &DiagnosisInput<'_>, kind: &WriteKind, slow: &[SlowWrites<'_>]) -> NextStep {
    const PAUSE: Duration = Duration::from_secs(60);
    if slow.iter().all(|writes| !writes.is_hung() && kind.is_fast(input, writes.member, PAUSE)) {
        return NextStep::parse(REMEDY)
            .only_if(&format!("it has been fast for {}: if it stalls again", age(PAUSE)));
    }
    if slow.iter().all(|writes| writes.is_idle) {
        return NextStep::parse(REMEDY)
            .then("check again later: only new writes can show that it is fast again");
    }
    if stalled_voters::block_quorum(input) && slow.iter().any(|writes| writes.spread.p99 > ELECTION_TIMEOUT) {
        return NextStep::parse(REMEDY).then("expect timeouts until then: a restart does not help");
    }
    let has_leader = slow.iter().any(|writes| writes.member.role == Role::Leader);
    match fast_voter(input, kind).filter(|_| has_leader) {
        Some(other) => NextStep::with_action(
            format!("move the leader to {}: its disk is faster", other.label()),
            Action::MoveLeader(other.argument()),
        )
        .then("then check this disk"),
        // A fast voter stores the same writes, so the load is not the cause.
        None => WriteLoad::find(input).filter(|_| fast_voter(input, kind).is_none()).map_or_else(
            || NextStep::parse(REMEDY),
            |load| {
                let text = format!("see who writes: {}", load.describe());
                NextStep::with_action(text, Action::ShowWriters)
                    .then(NextStep::parse(REMEDY).only_if("if that is normal"))
            },
        ),
    }
}

/// A move of the leader to another slow disk would cost an election and not help.
fn fast_voter<'a>(input: &DiagnosisInput<'a>, kind: &WriteKind) -> Option<&'a MemberView> {
    let p99 = |m: &MemberView| Some(input.undisturbed_window(m, MIXIN_WINDOW)?.spread(kind.histogram)?.p99);
    let voters = input.view.voters().filter(|m| m.state.is_healthy() && lasting_stall(input, m).is_none());
    // Good disks count as equal, so that the advice does not change with each scrape.
    let measured = voters.filter_map(|m| Some((p99(m)?.max(kind.thresholds.note), m)));
    let (took, fastest) = measured.min_by_key(|(took, _)| *took)?;
    (took < STALL).then_some(fastest)
}
