//! The signals of the load of clients, of Raft and of requests.

use std::time::Duration;

use super::names;
use super::resources::MIB;
use super::signal::Measure::{Events, Gauge, Latency, Level, Poll, Progress, Rate, Ratio};
use super::signal::{CounterStart, Limits, ONE, ROW, Scope, Signal, Subject, float};

use crate::advice::change::{Change, harmless};
use crate::advice::guide::{FAILING_CLIENT, ROLLING_RESTART, WHO_WRITES};
use crate::advice::next_step::{Action, NextStep};
use crate::advice::open_files::{find_client, repair_client};
use crate::advice::reconfigure::restart;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::finding::{Layer, Pane};
use crate::model::host::clients::ClientOrder;
use crate::model::log::Cause;
use crate::model::log::entry::SlowRequests;
use crate::model::member::{MAX_LAG, SLOW_AFTER};
use crate::model::metrics::{GrpcMethod, Histogram, MethodStats, NOW};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberView, MetricsSample};

fn slow_reader() -> NextStep {
    harmless!("look for a client that does not read its events, by its large Send-Q")
        .by_shell("ss -tn")
        .on("its host")
        .then(repair_found_client())
}

fn repair_found_client() -> NextStep {
    Change::new("restart it, and have it repaired").only_if("if there is such a client")
}

fn compare_members() -> NextStep {
    harmless!("compare all signals of the members")
        .by_action(Action::ShowSignals)
        .then(Change::new("relieve it").only_if("if the disk, the CPU or the link of one member stands out"))
        .then(Change::new("reduce the load of the clients").by(WHO_WRITES).only_if("if none does"))
}

fn top_writers() -> NextStep {
    harmless!("see the top writers")
        .by_action(Action::ShowWriters)
        .then(Change::new("throttle that client").only_if("if you do not expect these writes"))
}

/// These signals are effects. An earlier signal or the log has their cause.
const EFFECT: Signal = Signal { next: compare_members, ..ROW };
const WRITE_LOAD: Signal = Signal { layer: Layer::Load, pane: Pane::Clients(ClientOrder::Writes), ..ROW };
const LAG: Limits = Limits { note: float(MAX_LAG), warning: float(MAX_LAG), critical: 10_000.0 };

pub(super) static SIGNALS: &[Signal] = &[
    Signal {
        name: "slow_watchers",
        problem: "slow watchers",
        layer: Layer::Load,
        unit: Unit::Share,
        source: "etcd_debugging_mvcc_slow_watcher_total",
        measure: Gauge(slow_watchers),
        // A few watchers are slow for a moment whenever they start at an old revision.
        is_harmless: |m| m.metrics.as_ref().is_none_or(|s| s.slow_watchers <= Some(100)),
        limits: Limits::warning(0.25, 0.25),
        text: "{} of the watchers are slow",
        past_text: "{} of the watchers were slow",
        meaning: "etcd reads the events of a slow watcher from the db again and again, and writes wait \
            meanwhile.",
        next: slow_reader,
        pane: Pane::Clients(ClientOrder::Unsent),
        ..ROW
    },
    Signal {
        name: names::CLIENT_WRITES,
        problem: "heavy writes",
        unit: Unit::BytesPerSecond,
        source: "etcd_network_client_grpc_received_bytes_total",
        measure: Rate(|s, _| s.client_received, ONE),
        limits: Limits::note(10.0 * MIB),
        text: "clients write {}",
        past_text: "clients wrote {}",
        meaning: "Each member receives and stores every write.",
        next: top_writers,
        ..WRITE_LOAD
    },
    Signal {
        name: names::CLIENT_READS,
        problem: "heavy reads",
        layer: Layer::Load,
        unit: Unit::BytesPerSecond,
        source: "etcd_network_client_grpc_sent_bytes_total",
        measure: Rate(|s, _| s.client_sent, ONE),
        limits: Limits::note(10.0 * MIB),
        text: "clients read {}",
        past_text: "clients read {}",
        meaning: "Large responses cost CPU, memory and network.",
        next: || {
            Change::new("make the clients paginate, read less often, or watch fewer keys")
                .only_if("unless a backup runs")
        },
        pane: Pane::Clients(ClientOrder::Reads),
        ..ROW
    },
    Signal {
        name: names::LARGE_READS,
        label: Some("repeated large read"),
        problem: "large reads",
        layer: Layer::Load,
        unit: Unit::Bytes,
        source: "its log",
        needs_host: true,
        measure: Level(largest_repeated_read),
        limits: Limits::note(SlowRequests::LARGE.as_f64()),
        text: "clients repeat a slow read of {}",
        past_text: "clients repeated a slow read of {}",
        meaning: "The largest response of a read that etcd logs as slow again and again. etcd builds each \
            response in memory.",
        next: || {
            Change::new("make the client watch these keys, or paginate and read less often")
                .only_if("unless it is an export")
        },
        cause: Some(Cause::SlowRequests),
        pane: Pane::Clients(ClientOrder::Reads),
        ..ROW
    },
    Signal {
        name: "request_size",
        problem: "large writes",
        unit: Unit::Bytes,
        source: "etcd_network_client_grpc_received_bytes_total, grpc_server_handled_total",
        measure: Ratio(|s, _| s.client_received, all_calls),
        limits: Limits::note(32.0 * 1024.0),
        text: "clients send {} per request",
        past_text: "clients sent {} per request",
        meaning: "Other requests wait behind a large write, and its old values fill the db.",
        next: top_writers,
        ..WRITE_LOAD
    },
    Signal {
        name: names::WRITES,
        problem: "many writes",
        unit: Unit::PerSecond,
        source: "Status",
        measure: Progress(revision),
        scope: Scope::Cluster,
        is_detailed: true,
        limits: Limits::note(150.0),
        text: "the cluster commits writes at {}",
        past_text: "the cluster committed writes at {}",
        can_delay: false,
        meaning: "The new revisions. A Kubernetes node makes one in 10 s. A high rate can be a client in a loop.",
        next: top_writers,
        ..WRITE_LOAD
    },
    Signal {
        name: "all_calls",
        label: Some("gRPC calls"),
        layer: Layer::Load,
        unit: Unit::PerSecond,
        source: "grpc_server_handled_total",
        measure: Rate(client_calls, ONE),
        own_calls: |s, _| Some(s.own_reads.unwrap_or(0)),
        meaning: "The calls that its clients have finished, without Status, MemberList, Alarm, \
            LeaseTimeToLive and the reads of this etcdtop.",
        ..ROW
    },
    Signal {
        name: names::CALLS,
        layer: Layer::Load,
        unit: Unit::PerSecond,
        source: "grpc_server_handled_total",
        measure: Rate(calls, ONE),
        own_calls: |s, method| if *method == range_method() { Some(s.own_reads.unwrap_or(0)) } else { None },
        scope: Scope::Method,
        text: "{subject} {}",
        meaning: "The finished calls of one method. The Members screen shows the busiest method.",
        ..ROW
    },
    Signal {
        name: "watchers",
        problem: "many watchers",
        layer: Layer::Load,
        source: "etcd_debugging_mvcc_watcher_total",
        measure: Gauge(|s| s.watchers.map(float)),
        compare_from: Some(1_000.0),
        text: "etcd has {} watchers",
        meaning: "Each watcher needs memory, and work for each write to its keys.",
        next: || {
            Change::new("restart one client at a time until it falls").only_if("if the number keeps growing")
        },
        ..ROW
    },
    Signal {
        name: "unsent_events",
        label: Some("pending watch events"),
        problem: "slow watchers",
        layer: Layer::Load,
        source: "etcd_debugging_mvcc_pending_events_total",
        measure: Gauge(|s| s.pending_events.map(float)),
        compare_from: Some(10_000.0),
        text: "{} watch events are pending",
        meaning: "Events wait in memory until their client reads them.",
        next: slow_reader,
        pane: Pane::Clients(ClientOrder::Unsent),
        ..ROW
    },
    Signal {
        name: "lease_growth",
        problem: "many leases",
        layer: Layer::Load,
        source: "etcd_debugging_lease_granted_total, etcd_debugging_lease_revoked_total",
        measure: Gauge(|s| Some(float(s.leases_granted?) - float(s.leases_revoked?))),
        compare_from: Some(1_000.0),
        limits: Limits::note(10_000.0),
        can_delay: false,
        text: "etcd has {} more leases than at its start",
        past_text: "etcd had {} more leases than at its start",
        meaning: "Granted minus revoked leases since its start. etcd has no metric for their number. The \
            Internals screen counts them.",
        next: || {
            Change::new("let the client reuse one lease, or use a shorter TTL")
                .only_if("if the number keeps growing")
        },
        ..ROW
    },
    Signal {
        name: "keys",
        problem: "many keys",
        layer: Layer::Load,
        source: "etcd_debugging_mvcc_keys_total",
        measure: Gauge(|s| s.keys.map(float)),
        compare_from: Some(20_000.0),
        scope: Scope::Cluster,
        text: "the cluster has {} keys",
        meaning: "No compaction removes a key that a client has not deleted.",
        next: || {
            harmless!("see which keys there are, and whether their client ever deletes them")
                .by_etcdtop("keys")
                .then(Change::new("delete the old ones").by(WHO_WRITES).only_if("if it never does"))
        },
        ..ROW
    },
    Signal {
        name: "open_files",
        problem: "many files",
        layer: Layer::Load,
        source: "process_open_fds",
        measure: Gauge(|s| s.open_fds.map(float)),
        compare_from: Some(1_000.0),
        text: "etcd has {} open files",
        meaning: "Most open files are connections of clients.",
        next: || find_client().on("the member's host").then(repair_client()),
        pane: Pane::Clients(ClientOrder::Connections),
        ..ROW
    },
    Signal {
        name: "goroutines",
        problem: "many requests",
        layer: Layer::Load,
        source: "go_goroutines",
        measure: Gauge(|s| s.goroutines.map(float)),
        compare_from: Some(5_000.0),
        text: "etcd has {} goroutines",
        meaning: "Each open request and each stream has one or more.",
        next: || harmless!("look for a client that never closes its streams").then(repair_found_client()),
        ..ROW
    },
    Signal {
        name: "stream_limit",
        label: Some("streams / limit"),
        problem: "many streams",
        layer: Layer::Load,
        unit: Unit::Share,
        source: "grpc_server_started_total, --max-concurrent-streams",
        needs_host: true,
        measure: Level(stream_use),
        limits: Limits::note(0.8),
        text: "the open streams are {} of the limit for one connection",
        past_text: "the open streams were {} of the limit for one connection",
        meaning: "Requests wait without a free stream. The limit is for one connection, and etcd reports \
            only the sum.",
        next: || {
            Change::new("raise or remove --max-concurrent-streams")
                .then(restart())
                .only_if("if requests hang")
        },
        settings: &["max-concurrent-streams"],
        ..ROW
    },
    Signal {
        name: "late_heartbeats",
        problem: "leader pauses",
        layer: Layer::Raft,
        unit: Unit::Events,
        source: "etcd_server_heartbeat_send_failures_total",
        measure: Events(|s, _| s.heartbeat_failures, 10.0),
        limits: Limits::warning(20.0, 100.0),
        text: "etcd has sent a heartbeat late {}",
        past_text: "etcd sent a heartbeat late {}",
        meaning: "The leader has paused, for example for its disk or a CPU. Its followers can then start an election.",
        cause: Some(Cause::LateHeartbeats),
        ..EFFECT
    },
    Signal {
        name: names::LEADER_CHANGES,
        problem: "elections",
        layer: Layer::Raft,
        unit: Unit::Events,
        source: "etcd_server_leader_changes_seen_total",
        // etcd also counts the first leader that a process sees.
        measure: Events(|s, _| Some(s.leader_changes?.saturating_sub(1)), 1.0),
        counter_start: CounterStart::AfterElections,
        has_separate_events: true,
        limits: Limits::warning(1.0, 3.0),
        scope: Scope::Cluster,
        text: "the leader has changed {}",
        past_text: "the leader changed {}",
        meaning: "Each election stops all writes for about a second.",
        cause: Some(Cause::LeaderChanges),
        ..EFFECT
    },
    Signal {
        name: "election_timeout",
        layer: Layer::Raft,
        unit: Unit::Seconds,
        source: "--election-timeout",
        needs_host: true,
        measure: Level(election_timeout),
        meaning: "A follower starts an election after this time without a heartbeat. etcd advises ten round \
            trips.",
        ..ROW
    },
    Signal {
        name: "term",
        label: Some("Raft term"),
        layer: Layer::Raft,
        source: "Status",
        measure: Poll(|m| Some(float(m.status.as_ref()?.raft_term.0)).filter(|term| *term > 0.0)),
        meaning: "It grows with each election, and so with each start of an only member.",
        ..ROW
    },
    Signal {
        name: "lag",
        problem: "lagging",
        layer: Layer::Raft,
        source: "Status",
        measure: Poll(|m| m.lag.map(float)),
        is_harmless: |m| m.learner,
        limits: LAG,
        text: "the lag is {} entries",
        past_text: "the lag was {} entries",
        meaning: "The entries that the leader has committed and the member has not applied. Its reads are \
            old, or wait.",
        ..EFFECT
    },
    Signal {
        name: "received_snapshots",
        problem: "lagging",
        layer: Layer::Raft,
        unit: Unit::Events,
        source: "etcd_network_snapshot_receive_success",
        measure: Events(|s, _| s.received_snapshots.or(Some(0)), 1.0),
        has_separate_events: true,
        limits: Limits::warning(1.0, 4.0),
        text: "etcd has needed a snapshot from the leader {}",
        past_text: "etcd needed a snapshot from the leader {}",
        meaning: "The leader sends a Raft snapshot, which is its whole db, if a member lags too far.",
        next: || {
            harmless!("check its disk, and its link to the leader").only_if("unless it was stopped or is new")
        },
        ..ROW
    },
    Signal {
        name: "pending_proposals",
        problem: "slow writes",
        layer: Layer::Raft,
        source: "etcd_server_proposals_pending",
        measure: Gauge(|s| s.proposals_pending.map(float)),
        limits: Limits::note(100.0),
        text: "{} proposals are pending",
        past_text: "{} proposals were pending",
        meaning: "These writes wait until a majority has them on disk.",
        can_delay: false,
        ..EFFECT
    },
    Signal {
        name: "failed_proposals",
        problem: "failed writes",
        layer: Layer::Raft,
        unit: Unit::PerSecond,
        source: "etcd_server_proposals_failed_total",
        measure: Rate(|s, _| s.proposals_failed, ONE),
        limits: Limits::warning(5.0, 5.0),
        text: "proposals fail at {}",
        past_text: "proposals failed at {}",
        meaning: "The client gets an error, and cannot know whether its write was applied.",
        cause: Some(Cause::RequestsTimeOut),
        ..EFFECT
    },
    Signal {
        name: names::RESPONSE_TIME,
        problem: "slow calls",
        layer: Layer::Requests,
        unit: Unit::Seconds,
        source: "Status",
        measure: Poll(|m| Some(m.latency?.as_secs_f64())),
        is_detailed: true,
        limits: Limits::warning(SLOW_AFTER.as_secs_f64(), SLOW_AFTER.as_secs_f64()),
        text: "responses are slow: Status takes {}",
        past_text: "responses were slow: Status took {}",
        meaning: "The time of a Status call from this host, which needs no other member.",
        ..EFFECT
    },
    Signal {
        name: "slow_reads",
        label: Some("slow ReadIndex"),
        problem: "slow reads",
        layer: Layer::Requests,
        unit: Unit::Events,
        source: "etcd_server_slow_read_indexes_total",
        measure: Events(|s, _| s.slow_reads, 20.0),
        limits: Limits::warning(20.0, 100.0),
        text: "ReadIndex was slow {}",
        past_text: "ReadIndex was slow {}",
        meaning: "A linearizable read waits until the leader has confirmed its commit index.",
        cause: Some(Cause::SlowReads),
        ..EFFECT
    },
    Signal {
        name: names::SLOW_APPLIES,
        problem: "slow requests",
        layer: Layer::Requests,
        unit: Unit::Share,
        source: "etcd_server_slow_apply_total",
        measure: Ratio(|s, _| s.slow_applies, applied_requests),
        counter_start: CounterStart::RaftIndex,
        limits: Limits::warning(0.01, 0.1),
        text: "{} of the requests take over 100 ms to apply",
        past_text: "{} of the requests took over 100 ms to apply",
        meaning: "Reads and writes that take over 100 ms in the db. For a write, this leaves out the wait \
            for the WAL and for the other members.",
        cause: Some(Cause::SlowRequests),
        pane: Pane::Clients(ClientOrder::Traffic),
        ..EFFECT
    },
    Signal {
        name: names::SLOW_CALLS,
        layer: Layer::Requests,
        unit: Unit::Share,
        source: "grpc_server_handling_seconds",
        measure: Ratio(slow_calls, calls),
        scope: Scope::Method,
        meaning: "The calls of a method that take over 100 ms in all. etcd needs --metrics=extensive for it.",
        ..ROW
    },
    Signal {
        name: names::CALL_TIME,
        label: Some("gRPC latency"),
        problem: "slow calls",
        layer: Layer::Requests,
        unit: Unit::Seconds,
        source: "grpc_server_handling_seconds",
        measure: Latency(0.99, call_time),
        scope: Scope::Method,
        limits: Limits { note: 0.15, warning: 1.0, critical: 5.0 },
        text: "{subject} takes {}",
        past_text: "{subject} took {}",
        meaning: "How long clients wait, without the network. etcd needs --metrics=extensive for it.",
        ..EFFECT
    },
    Signal {
        name: "failed_calls",
        problem: "failed calls",
        layer: Layer::Requests,
        unit: Unit::Share,
        source: "grpc_server_handled_total",
        measure: Ratio(failed_calls, calls),
        scope: Scope::Method,
        limits: Limits { note: 0.01, warning: 0.01, critical: 0.05 },
        text: "{} of the {subject} calls fail",
        past_text: "{} of the {subject} calls failed",
        meaning: "Calls that end with an error of the server, such as Unavailable, DeadlineExceeded or \
            ResourceExhausted.",
        next: || harmless!("read the error in a client, and look it up").by(FAILING_CLIENT),
        pane: Pane::Clients(ClientOrder::Traffic),
        ..ROW
    },
    Signal {
        name: "invalid_writes",
        problem: "bad requests",
        layer: Layer::Requests,
        unit: Unit::Events,
        source: "grpc_server_handled_total",
        measure: Events(|s, _| s.invalid_writes.or(Some(0)), 0.0),
        limits: Limits::note(2.0),
        text: "etcd has rejected a write as invalid {}",
        past_text: "etcd rejected a write as invalid {}",
        meaning: "A write is invalid if it is too large, or has too many operations, a wrong key or no user.",
        next: || {
            harmless!("read the error in the client").then(
                Change::new("split them, or raise that limit on each member")
                    .by(ROLLING_RESTART)
                    .only_if("if its writes exceed --max-request-bytes or --max-txn-ops"),
            )
        },
        settings: &["max-request-bytes", "max-txn-ops"],
        can_delay: false,
        pane: Pane::Clients(ClientOrder::Writes),
        ..ROW
    },
    Signal {
        name: "failed_probes",
        label: Some("/health failures"),
        problem: "failed probes",
        layer: Layer::Requests,
        unit: Unit::Events,
        source: "etcd_server_health_failures",
        measure: Events(|s, _| s.health_failures, 20.0),
        limits: Limits::note(10.0),
        text: "the /health check has failed {}",
        past_text: "the /health check failed {}",
        meaning: "A liveness probe that fails restarts etcd.",
        can_delay: false,
        ..EFFECT
    },
];

fn slow_watchers(sample: &MetricsSample) -> Option<f64> {
    Some(float(sample.slow_watchers?) / float(sample.watchers?.max(1)))
}

pub(super) fn revision(m: &MemberView) -> Option<u64> {
    u64::try_from(m.status.as_ref()?.known_revision()?.0).ok()
}

/// An API server that starts lists each resource once, in pages that follow each other at once.
fn largest_repeated_read(evidence: &ClusterEvidence, m: &MemberView) -> Option<f64> {
    const MIN_READS: u64 = 3;
    const MIN_SPAN: Duration = Duration::from_secs(10);
    if !m.state.is_responding() {
        return None;
    }
    let log = evidence.known_log(m)?;
    let reads = log.report.slow_requests.iter().filter(|part| part.is_large_read());
    let repeated = SlowRequests::sum_recent(reads, log.read_at).into_iter().filter(|sum| {
        sum.count() >= MIN_READS
            && time_between(sum.first_at, sum.last_at) >= MIN_SPAN
            && time_between(sum.last_at, log.read_at) <= NOW
    });
    Some(repeated.filter_map(|sum| sum.largest_response).max().unwrap_or_default().as_f64())
}

/// etcd times each entry that it applies, and each `Range`, but no `RangeStream`.
fn applied_requests(sample: &MetricsSample, _: &Subject) -> Option<u64> {
    let reads = calls(sample, &range_method())?;
    Some(sample.proposals_applied?.saturating_add(reads))
}

fn range_method() -> Subject {
    Subject::Method(GrpcMethod("KV/Range".into()))
}

fn slow_calls(sample: &MetricsSample, method: &Subject) -> Option<u64> {
    if stats(sample, method).is_none() {
        return Some(0);
    }
    Some(call_time(sample, method)?.count_above(Duration::from_millis(100)))
}

fn stats<'a>(sample: &'a MetricsSample, subject: &Subject) -> Option<&'a MethodStats> {
    if let Subject::Method(method) = subject { sample.calls(method) } else { None }
}

#[allow(clippy::unnecessary_wraps)] // a `Counter`
pub(super) fn calls(sample: &MetricsSample, method: &Subject) -> Option<u64> {
    Some(stats(sample, method).map_or(0, |calls| calls.handled))
}

fn all_calls(sample: &MetricsSample, _: &Subject) -> Option<u64> {
    sample.methods.iter().map(|(_, calls)| calls.handled).reduce(u64::saturating_add)
}

fn client_calls(sample: &MetricsSample, subject: &Subject) -> Option<u64> {
    let own = sample.methods.iter().filter(|(method, _)| method.is_monitoring());
    Some(own.map(|(_, calls)| calls.handled).fold(all_calls(sample, subject)?, u64::saturating_sub))
}

/// Some methods are slow or fail by design.
/// For example, `kubeadm join` repeats a promotion until the learner is ready.
fn is_for_clients(subject: &Subject) -> bool {
    matches!(subject, Subject::Method(name) if !name.0.starts_with("Cluster/") && !name.0.starts_with("Maintenance/"))
}

/// A stream counts as failed when its client disconnects.
fn failed_calls(sample: &MetricsSample, method: &Subject) -> Option<u64> {
    match stats(sample, method) {
        Some(calls) if calls.stream || !is_for_clients(method) => None,
        calls => Some(calls.map_or(0, |calls| calls.failed)),
    }
}

fn call_time<'a>(sample: &'a MetricsSample, method: &Subject) -> Option<&'a Histogram> {
    if is_for_clients(method) { stats(sample, method)?.handling.as_ref() } else { None }
}

/// A sum far above the limit comes from many connections.
fn stream_use(evidence: &ClusterEvidence, m: &MemberView) -> Option<f64> {
    if !m.state.is_responding() {
        return None;
    }
    let limit: f64 =
        evidence.known_host(m)?.settings.as_ref()?.get("max-concurrent-streams")?.parse().ok()?;
    Some(float(m.metrics.as_ref()?.open_streams()) / limit).filter(|share| *share <= 1.05)
}

fn election_timeout(evidence: &ClusterEvidence, m: &MemberView) -> Option<f64> {
    let milliseconds = evidence.known_host(m)?.settings.as_ref()?.get("election-timeout").unwrap_or("1000");
    Some(milliseconds.parse::<f64>().ok()? / 1_000.0)
}
