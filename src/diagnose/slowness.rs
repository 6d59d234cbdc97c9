//! Why a member is slow: its disk, CPU, memory or network, or the load of its clients.

use std::time::Duration;

use itertools::Itertools;

use super::large_writes::WriteLoad;
use super::thresholds::RECOVERY_TIME;
use super::{Chart, DiagnosisInput, FindingCollector, FlapPolicy, MemberKey, Rule, RuleId, disk, log};
use crate::model::cpu::{CpuShortage, cores};
use crate::model::member::SLOW_AFTER;
use crate::model::next_step::{Action, NextStep};
use crate::model::units::{age, latency, thousands, time_between};
use crate::model::{Bytes, MemberState, MemberView, MetricsSample, Role, Severity};
use crate::poll::scrapes::{MIXIN_WINDOW, ScrapeWindow};

pub(super) const RULE: Rule = Rule {
    id: RuleId::MemberSlow,
    meaning: "The member still works, but its clients wait, and a slow leader delays every write. The finding names \
        the likely cause: a CPU limit, swap, the disk, the network, large reads, many writes, slow watchers or a busy \
        host. CPU limits and swap are visible only on the host of the member.",
    flap_policy: FlapPolicy::DelayShowAndHide,
    chart: Chart::MemberScreen,
    find: member_slow,
};

pub(super) const LARGE_READS: Rule = Rule {
    id: RuleId::LargeReads,
    meaning: "Large responses cost CPU, memory and network. etcd does not count the time for sending them, so \
        clients can wait although it reports no slow request.",
    flap_policy: FlapPolicy::DelayShow,
    chart: Chart::MemberScreen,
    find: large_reads,
};

const SPAN: Duration = Duration::from_secs(30);
/// etcd's default `--election-timeout`. Followers replace a leader that is silent for this long.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// One short stall causes fewer delays than this.
const MIN_DELAYS: u64 = 10;
/// Half of etcd's default `--heartbeat-interval`.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(50);
/// From these rates a second on, the load counts as the cause of delays.
pub(super) const HIGH_TRAFFIC: Bytes = Bytes(10 << 20);
const HIGH_WRITE_RATE: u64 = 1_000;

/// The delays that a member has counted within a window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delays {
    slow_requests: u64,
    slow_reads: u64,
    late_heartbeats: u64,
    failed_proposals: u64,
    leader_changes: u64,
    span: Duration,
}

impl Delays {
    pub(super) fn within(window: ScrapeWindow<'_>) -> Self {
        let count = |counter: fn(&MetricsSample) -> Option<u64>| window.increase(counter).unwrap_or(0);
        Self {
            slow_requests: count(|s| s.slow_applies),
            slow_reads: count(|s| s.slow_reads),
            late_heartbeats: count(|s| s.heartbeat_failures),
            failed_proposals: count(|s| s.proposals_failed),
            leader_changes: count(|s| s.leader_changes),
            span: window.span(),
        }
    }

    const fn counts(&self) -> [(&'static str, u64); 5] {
        [
            ("slow requests", self.slow_requests),
            ("slow read indexes", self.slow_reads),
            ("late heartbeats", self.late_heartbeats),
            ("failed proposals", self.failed_proposals),
            ("leader changes", self.leader_changes),
        ]
    }

    pub(super) fn is_harmful(&self) -> bool {
        self.leader_changes > 0 || self.counts().iter().any(|(_, count)| *count >= MIN_DELAYS)
    }

    /// Returns `None` if there was no delay.
    pub(super) fn describe(&self) -> Option<String> {
        let counted = self.counts().into_iter().filter(|(_, count)| *count > 0);
        let list = counted.map(|(name, count)| format!("{name} {}", thousands(count))).join(", ");
        (!list.is_empty()).then(|| format!("in {}: {list}", age(self.span)))
    }
}

/// A value that is bad enough to explain delays. Rates are per second.
#[derive(Clone, Copy, Debug)]
enum Bottleneck {
    Cpu(CpuShortage),
    Swap(Bytes),
    Disk(Duration),
    RoundTrip(Duration),
    SlowWatchers(u64),
    Reads(Bytes),
    LargeWrites(Bytes),
    LargeValues(WriteLoad),
    ManyWrites(u64),
}

impl Bottleneck {
    /// A CPU limit comes first, because it also lengthens the times that etcd measures for disk and network.
    /// A busy host comes last, because the load of the clients also makes it busy.
    fn find(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<Self> {
        cpu_limit(m)
            .map(Self::Cpu)
            .or_else(|| disk::lasting_stall(input, m).map(Self::Disk))
            .or_else(|| Self::of_swap(m))
            .or_else(|| Self::of_clients(input.undisturbed_window(m, SPAN)?))
            .or_else(|| round_trip(input, m).filter(|took| *took > SLOW_ROUND_TRIP).map(Self::RoundTrip))
            .or_else(|| WriteLoad::find(input).map(Self::LargeValues))
            .or_else(|| cpu_shortage(m).map(Self::Cpu))
    }

    fn of_swap(m: &MemberView) -> Option<Self> {
        let memory = m.known_host()?.memory.ok()?;
        (memory.swapped.0 > memory.anonymous.0 / 4).then_some(Self::Swap(memory.swapped))
    }

    fn of_clients(window: ScrapeWindow<'_>) -> Option<Self> {
        let rate = |counter: fn(&MetricsSample) -> Option<u64>, min| {
            let rate = window.increase(counter)?.saturating_mul(1_000);
            rate.checked_div(window.span().as_millis().try_into().ok()?).filter(|rate| *rate >= min)
        };
        (window.newest()?.slow_watchers.filter(|count| *count >= MIN_DELAYS).map(Self::SlowWatchers))
            .or_else(|| rate(|s| s.client_received, HIGH_TRAFFIC.0).map(Bytes).map(Self::LargeWrites))
            .or_else(|| rate(|s| s.client_sent, HIGH_TRAFFIC.0).map(Bytes).map(Self::Reads))
            .or_else(|| rate(|s| s.proposals_committed, HIGH_WRITE_RATE).map(Self::ManyWrites))
    }

    fn describe(self) -> String {
        match self {
            Self::Cpu(shortage) => shortage.describe(),
            Self::Swap(size) => format!("{size} of its memory are in swap"),
            Self::Disk(took) => format!("its disk takes up to {}", latency(took)),
            Self::RoundTrip(took) => format!("a round trip to its nearest peer takes {}", latency(took)),
            Self::SlowWatchers(count) => format!("it has {} slow watchers", thousands(count)),
            Self::Reads(size) => format!("clients read {size} a second"),
            Self::LargeWrites(size) => format!("clients write {size} a second"),
            Self::LargeValues(load) => load.describe(),
            Self::ManyWrites(count) => format!("clients write {} times a second", thousands(count)),
        }
    }

    fn remedy(self) -> NextStep {
        match self {
            Self::Cpu(shortage) => shortage.remedy(),
            Self::Swap(_) => "give it more memory, then turn off swap on its host".into(),
            Self::Disk(_) => NextStep::parse(disk::REMEDY),
            Self::RoundTrip(_) => {
                "look for delay and packet loss between the members, with ping or mtr".into()
            }
            Self::SlowWatchers(_) => "make the clients watch fewer keys, or read their events faster".into(),
            Self::Reads(_) => {
                "make the clients read less: in pages, less often, or with fewer watches".into()
            }
            Self::LargeWrites(_) | Self::LargeValues(_) | Self::ManyWrites(_) => {
                NextStep::with_action("see who writes, and slow that client down", Action::ShowWriters)
            }
        }
    }
}

fn cpu_shortage(m: &MemberView) -> Option<CpuShortage> {
    m.known_host()?.cpu_wait.ok()?.shortage()
}

/// Returns the median to the nearest peer, because one distant peer does not slow a member down.
fn round_trip(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<Duration> {
    let median = |peer: &MemberView| {
        let since_start = || input.fresh(m)?.rtt_to(peer.id?)?.spread(Duration::ZERO);
        Some(input.history.rtt(m.id?, peer.id?).or_else(since_start)?.p50)
    };
    // An outage stays in etcd's smoothed value for minutes.
    let is_stable = |m: &MemberView| !input.history.came_back(m, 2 * MIXIN_WINDOW);
    input.view.responding().filter(|peer| is_stable(m) && is_stable(peer)).filter_map(median).min()
}

/// Returns a text such as `fsync 2.0 ms, round trip 1.1 ms, CPU 0.25 cores`, or `None` if nothing is measured.
fn describe_values(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<String> {
    let values = [
        input.history.fsync(m.id?, RECOVERY_TIME).map(|spread| format!("fsync {}", latency(spread.p99))),
        round_trip(input, m).map(|took| format!("round trip {}", latency(took))),
        input.history.cpu_cores(m.id?).map(|count| format!("CPU {}", cores(count))),
    ];
    Some(values.iter().flatten().join(", ")).filter(|text| !text.is_empty())
}

pub(super) fn has_cause(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    Bottleneck::find(input, m).is_some()
}

fn advise_without_cause(input: &DiagnosisInput<'_>, m: &MemberView) -> NextStep {
    let next = if input.view.can_host_tell_more(m) {
        input.view.installation_of(m).diagnose_advice(format!("the host of {}", m.label()))
    } else {
        input.view.installation_of(m).log_advice()
    };
    let next = log::slowest_range(input, m)
        .map_or(next, |range| format!("start with its slowest request, for {range}").into());
    match describe_values(input, m) {
        Some(values) => next.then(format!("compare with its usual values: {values}")),
        None => next,
    }
}

fn advise_on(m: &MemberView, cause: Bottleneck) -> NextStep {
    cause.remedy().then(format!("check that this ends ({}: {})", m.label(), cause.describe()))
}

/// Returns the next step for delays on a member. The cause can also be on the leader, for which all members wait.
pub(super) fn advise(input: &DiagnosisInput<'_>, m: &MemberView) -> NextStep {
    let mut suspects = std::iter::once(m).chain(input.view.leader_view());
    let known = suspects.find_map(|m| Some(advise_on(m, Bottleneck::find(input, m)?)));
    known.unwrap_or_else(|| advise_without_cause(input, m))
}

/// Returns the next step for a problem that any voter can cause.
pub(super) fn advise_on_cluster(input: &DiagnosisInput<'_>) -> NextStep {
    let suspect = input.view.voters().find(|m| has_cause(input, m));
    match suspect.or(input.view.leader_view()) {
        Some(m) => advise(input, m),
        None => input.view.installation().log_advice(),
    }
}

/// Returns `None` unless a cgroup or the hypervisor withholds CPU time from the member.
pub(super) fn cpu_limit(m: &MemberView) -> Option<CpuShortage> {
    cpu_shortage(m).filter(|shortage| !matches!(shortage, CpuShortage::BusyHost(_)))
}

pub(super) fn advise_on_cpu_limit(m: &MemberView) -> Option<NextStep> {
    Some(advise_on(m, Bottleneck::Cpu(cpu_limit(m)?)))
}

fn member_slow(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    // A very slow member changes between both states, and must keep its finding meanwhile.
    for m in input.view.members.iter().filter(|m| m.state.is_healthy() || m.state == MemberState::Hung) {
        let Some(symptom) = slow_status(input, m).or_else(|| many_delays(input, m)) else { continue };
        let cause = Bottleneck::find(input, m);
        let (reason, next) = match cause {
            Some(cause @ Bottleneck::Reads(_)) => (cause.describe(), advise_on_reads(input, m, cause)),
            Some(cause) => (cause.describe(), cause.remedy()),
            None => (symptom.clone(), advise(input, m)),
        };
        let role = if m.role == Role::Leader { ", the leader," } else { "" };
        let f = found.add(Severity::Warning, m.id, format!("{}{role} is slow: {reason}", m.label()), next);
        // Without a cause of its own, it probably waits for the leader.
        f.peers.extend(input.view.leader.filter(|_| cause.is_none()).map(MemberKey::Id));
        f.evidence.push(symptom);
        f.evidence.extend(input.undisturbed_window(m, SPAN).and_then(|w| Delays::within(w).describe()));
        f.evidence.extend(describe_values(input, m));
    }
}

fn advise_on_reads(input: &DiagnosisInput<'_>, m: &MemberView, reads: Bottleneck) -> NextStep {
    match log::slowest_range(input, m) {
        Some(range) => reads.remedy().then(format!("start with the slowest request, for {range}")),
        None => reads.remedy(),
    }
}

fn large_reads(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in input.view.responding() {
        if let Some(reads @ Bottleneck::Reads(_)) =
            input.undisturbed_window(m, SPAN).and_then(Bottleneck::of_clients)
        {
            let advice = advise_on_reads(input, m, reads);
            let next = advice.only_if("otherwise").after("do nothing while a backup runs or a client starts");
            found.add(Severity::Note, m.id, format!("{}: {}", m.label(), reads.describe()), next);
        }
    }
}

fn slow_status(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<String> {
    let recent: Vec<_> = match m.id.and_then(|id| input.history.ring(id)) {
        Some(ring) => {
            let fine = ring.fine().iter().rev().take_while(|s| time_between(s.at, input.view.at) <= SPAN);
            fine.filter(|s| !input.history.has_maintenance_at(s.at)).filter_map(|s| s.latency).collect()
        }
        // `health` and `status` poll only once.
        None => m.latency.into_iter().collect(),
    };
    let late = recent.iter().filter(|took| **took > SLOW_AFTER).count();
    let worst = *recent.iter().max()?;
    (late > 1 || recent.len() == 1 && worst > ELECTION_TIMEOUT)
        .then(|| format!("Status took up to {}", latency(worst)))
}

fn many_delays(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<String> {
    let window = input.undisturbed_window(m, SPAN)?;
    let delays = Delays::within(window);
    // Requests also wait during a normal start, election or defragmentation.
    let is_new = |at| time_between(at, input.view.at) < SPAN;
    if delays.leader_changes > 0
        || input.history.came_back(m, SPAN)
        || window.newest()?.started_at.is_some_and(is_new)
        || input.window(m, SPAN)?.increase(|s| s.defragmentations) > Some(0)
    {
        return None;
    }
    // With a long scrape interval, the window is longer than `SPAN`.
    let min = MIN_DELAYS * (window.span().as_secs() / SPAN.as_secs()).max(1);
    let calls =
        window.increase(|s| s.methods.iter().map(|(_, calls)| calls.handled).reduce(u64::saturating_add));
    let requests = calls.max(window.increase(|s| s.proposals_applied));
    let is_common = requests.is_some_and(|all| delays.slow_requests >= all / 10);
    // A short run sees few large reads, because each takes long.
    let has_large_reads = matches!(Bottleneck::of_clients(window), Some(Bottleneck::Reads(_)))
        && delays.slow_requests >= window.span().as_secs().max(MIN_DELAYS / 2);
    let has_many = delays.slow_requests >= min && (is_common || cpu_limit(m).is_some());
    let is_slow = delays.late_heartbeats.saturating_add(delays.slow_reads) >= min
        || (has_large_reads || has_many) && !is_one_burst(window);
    let (name, count) = delays.counts().into_iter().max_by_key(|(_, count)| *count)?;
    is_slow.then(|| format!("{} {name} in {}", thousands(count), age(delays.span)))
}

/// An API server that starts reads all keys once. Such a burst of slow requests can touch two intervals.
fn is_one_burst(window: ScrapeWindow<'_>) -> bool {
    let slow = window.intervals().filter(|interval| interval.increase(|s| s.slow_applies) > Some(0));
    slow.count() < window.intervals().len().min(3)
}
