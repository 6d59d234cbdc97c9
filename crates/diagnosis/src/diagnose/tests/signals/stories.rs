//! Every signal goes through the same stories. A new row joins them by itself.

use std::sync::Arc;

use itertools::Itertools;

use crate::diagnose::finding::measurement::Direction;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::readings::Reading;
use crate::diagnose::signals::{Measure, Signal, all_signals, float};
use crate::diagnose::tests::history::{always, at, extend_history, ms};
use crate::diagnose::tests::log::{group, log};
use crate::diagnose::tests::read_signals;
use crate::diagnose::{Layer, MemberKey};
use crate::model::host::settings::MemberSettings;
use crate::model::host::{CpuWait, ProcessState, Throttle, Throttles};
use crate::model::log::{Cause, LogEvent};
use crate::model::member::ClockOffset;
use crate::model::metrics::{GrpcMethod, MethodStats};
use crate::model::{Bytes, ClusterEvidence, MemberId, MemberState, MetricsSample, Revision, Term};
use crate::testing::with_host;

const DAY: u64 = 86_400;
/// A spike lasts for the 20 s before this second.
const SPIKE_END: u64 = 120;
/// m2 hangs, dies or restarts after this second.
const FAULT: u64 = 200;
/// No story changes how this signal grows.
const UPTIME: &str = "running_for";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Story {
    Steady,
    Restart,
    Spike,
    SpikeByDefragmentation,
    SpikeThen(MemberState),
}

/// What m2 has done until one second.
struct Workload {
    /// 1, or 40 during the spike.
    level: u64,
    uptime: u64,
    /// The seconds of the spike so far.
    trouble: u64,
    /// It continues after a restart.
    index: u64,
}

impl Workload {
    fn new(story: Story, second: u64) -> Self {
        let has_spike = !matches!(story, Story::Steady | Story::Restart);
        let trouble = if has_spike { second.min(SPIKE_END).saturating_sub(SPIKE_END - 20) } else { 0 };
        Self {
            level: if trouble > 0 && second <= SPIKE_END { 40 } else { 1 },
            uptime: if story == Story::Restart && second > FAULT { second - FAULT } else { DAY + second },
            trouble,
            index: 10 * (DAY + second + 39 * trouble),
        }
    }

    fn metrics(&self, peer: MemberId) -> MetricsSample {
        let Self { level, uptime, trouble, index } = *self;
        let work = 10 * (uptime + 39 * trouble);
        let failures = 300 * trouble;
        let mut times = always(ms(4), work - failures);
        times.add(&always(ms(9_000), failures));
        let puts = MethodStats {
            handled: work,
            failed: failures,
            handling: Some(times.clone()),
            ..MethodStats::default()
        };
        MetricsSample {
            db_size: Some(Bytes(10 << 20)),
            keys: Some(100 * level),
            watchers: Some(10 * level),
            slow_watchers: Some(9 * (level - 1)),
            pending_events: Some(level),
            leases_granted: Some(work + level),
            leases_revoked: Some(work),
            leader_changes: Some(1 + trouble),
            proposals_applied: Some(index),
            proposals_pending: Some(10 * level),
            proposals_failed: Some(failures),
            slow_applies: Some(failures),
            slow_reads: Some(failures),
            heartbeat_failures: Some(failures),
            health_failures: Some(failures),
            lost_connections: vec![(peer, trouble)],
            failed_transfers: Some(trouble),
            received_snapshots: Some(trouble),
            wal_fsync: Some(times.clone()),
            backend_commit: Some(times.clone()),
            peer_rtt: vec![(peer, times)],
            send_failures: vec![(peer, failures)],
            client_received: Some(100 * work + (failures << 20)),
            client_sent: Some(100 * work + (failures << 20)),
            methods: vec![(GrpcMethod("KV/Put".into()), puts)],
            resident_memory: Some(Bytes(level << 26)),
            cpu_millis: Some(10 * work),
            max_cores: Some(2),
            goroutines: Some(100 * level),
            open_fds: Some(20 * level),
            max_fds: Some(1_000),
            streams_started: Some(level),
            invalid_writes: Some(trouble),
            ..MetricsSample::default()
        }
    }

    fn add_host(&self, evidence: &mut ClusterEvidence) {
        let level = self.level;
        let share = Some(float(level) / 40.0);
        *evidence = with_host(evidence.clone(), 1, |host| {
            if level > 1 {
                host.state = ProcessState::Suspended;
            }
            host.cpu_wait = Ok(CpuWait { throttled: share, waiting: share, steal: share });
            host.throttles = Throttles {
                memory: Some(Throttle { limit: Bytes(1 << 40), wait: share }),
                io: Some(Throttle { limit: "50 writes/s".into(), wait: share }),
            };
            let disk = host.disk.as_mut().unwrap();
            disk.busy = Ok(float(level) / 40.0);
            disk.inode_use = share;
            disk.free = Bytes((400 << 30) / level);
            let memory = host.memory.as_mut().unwrap();
            memory.swapped = Bytes(level << 22);
            memory.anonymous = Bytes(level << 26);
            let values =
                [("max-concurrent-streams", "40".into()), ("election-timeout", level.to_string().into())];
            host.settings =
                Some(Arc::new(MemberSettings { values: values.into(), ..MemberSettings::default() }));
        });
        let mut lines = group(Cause::SlowDisk, &[0], 100 * level);
        lines.periods[0].last_at = Some(evidence.at);
        let mut log = log(&[lines], &[]);
        log.report.events =
            (1..level).map(|n| (evidence.at - ms(5_000 * (level - n)), LogEvent::Ready)).collect();
        let mut lists = super::load::slow_lists(log.read_at - ms(8_000));
        lists.first_at -= ms(21_000);
        lists.largest_response = Some(Bytes(level << 20));
        log.report.slow_requests = vec![lists];
        evidence.of_mut(1).log = Some(Arc::new(Ok(log)));
    }
}

/// Returns the readings of m2 after some seconds of a story.
fn tell(story: Story, seconds: u64) -> Vec<Reading> {
    let [readings] = tell_with_stops(story, [seconds]);
    readings
}

/// Like [`tell`] for each of the stops, which must be multiples of five in rising order.
fn tell_with_stops<const N: usize>(story: Story, stops: [u64; N]) -> [Vec<Reading>; N] {
    let change = |second: i64, view: &mut ClusterEvidence| {
        let mut second = second.unsigned_abs();
        let peer = view.members[0].id.unwrap();
        let m = &mut view.members[1];
        // The view keeps the last responses of a member.
        if let Story::SpikeThen(state) = story
            && second > FAULT
        {
            second = FAULT;
            m.state = state;
            m.since = at(FAULT.cast_signed() + 1);
            m.status_at = Some(at(FAULT.cast_signed()));
            m.metrics_at = m.status_at;
        }
        let work = Workload::new(story, second);
        let is_defragmented = story == Story::SpikeByDefragmentation && work.trouble > 0;
        *m.metrics_mut() = MetricsSample {
            started_at: Some(at(second.cast_signed() - work.uptime.cast_signed())),
            defrag_inflight: Some(is_defragmented && work.level > 1),
            defragmentations: Some(u64::from(is_defragmented && work.level == 1)),
            ..work.metrics(peer)
        };
        m.lag = Some(100 * work.level);
        m.latency = Some(ms(20 * work.level));
        m.clock = Some(ClockOffset { low: float(work.level), high: float(work.level) });
        m.status.as_mut().unwrap().db_size = Some(Bytes(work.level << 22));
        m.status.as_mut().unwrap().raft_term = Term(work.level);
        if m.state != MemberState::Refused {
            work.add_host(view);
        }
        view.members[0].clock = Some(ClockOffset { low: 0.5, high: 0.5 });
        for m in &mut view.members {
            m.status.as_mut().unwrap().revision = Revision(work.index.cast_signed());
        }
    };
    let mut history = ClusterHistory::default();
    let mut start = 0;
    stops.map(u64::cast_signed).map(|stop| {
        let view = extend_history(&mut history, (start..=stop).step_by(5), change);
        start = stop + 5;
        let mut readings = read_signals(&view, &history);
        readings.retain(|r| r.member == MemberKey::of(&view.members[1]));
        readings
    })
}

#[track_caller]
fn find<'a>(readings: &'a [Reading], signal: &Signal) -> &'a Reading {
    let found = readings.iter().find(|r| r.signal.name == signal.name);
    found.unwrap_or_else(|| panic!("{} has no reading: give `Workload` its source", signal.name))
}

/// Rounds away the errors of floating point.
fn rounded(number: f64) -> f64 {
    (number * 1e6).round() / 1e6
}

fn now(readings: &[Reading], signal: &Signal) -> Option<f64> {
    find(readings, signal).now.map(|value| rounded(value.number))
}

fn worst(readings: &[Reading], signal: &Signal) -> Option<f64> {
    find(readings, signal).worst.map(|(value, _)| rounded(value.number))
}

fn signals() -> impl Iterator<Item = &'static Signal> {
    all_signals().filter(|signal| signal.name != UPTIME)
}

fn marked(readings: &[Reading]) -> Vec<&'static str> {
    readings.iter().filter(|r| r.severity().is_some()).map(|r| r.signal.name).collect()
}

#[test]
fn steady_member_has_the_same_values_at_any_time() {
    let [early, late] = [10, 1_000].map(|seconds| tell(Story::Steady, seconds));
    for signal in signals() {
        let expected = Some(now(&early, signal).unwrap());
        assert_eq!([now(&late, signal), worst(&late, signal)], [expected; 2], "{}", signal.name);
    }
    assert_eq!(marked(&late), [""; 0]);
}

#[test]
fn spike_leaves_now_and_stays_the_worst_value_for_an_hour() {
    let steady = tell(Story::Steady, 60);
    let [during, after, later, hour_later, too_old] =
        tell_with_stops(Story::Spike, [0, 30, 90, 3_550, 3_700].map(|seconds| SPIKE_END + seconds));
    for signal in signals() {
        let name = signal.name;
        let [usual, high, peak] = [now(&steady, signal), now(&during, signal), worst(&during, signal)];
        match signal.direction {
            Direction::HigherIsWorse => {
                assert!(usual < high && high <= peak, "{name}: {usual:?} {high:?} {peak:?}");
            }
            Direction::LowerIsWorse => {
                assert!(usual > high && high >= peak, "{name}: {usual:?} {high:?} {peak:?}");
            }
        }
        match signal.measure {
            Measure::Events(..) => assert_eq!(now(&later, signal), high, "{name}"),
            _ if name == "round_trip" => assert_eq!(now(&later, signal), usual),
            _ => assert_eq!(now(&after, signal), usual, "{name}"),
        }
        assert_eq!([worst(&hour_later, signal), worst(&too_old, signal)], [peak, usual], "{name}");
    }
    assert!(marked(&during).len() > 20, "{:?}", marked(&during));
    assert_eq!(marked(&tell(Story::Spike, SPIKE_END + 35)), [""; 0]);
}

#[test]
fn restart_changes_no_value() {
    let steady = tell(Story::Steady, 60);
    for seconds in [5, 10, 60] {
        let restarted = tell(Story::Restart, FAULT + seconds);
        for signal in signals() {
            let values = [now(&restarted, signal), worst(&restarted, signal)];
            assert_eq!(values, [now(&steady, signal); 2], "{} after {seconds} s", signal.name);
        }
        let uptime = all_signals().find(|signal| signal.name == UPTIME).unwrap();
        assert_eq!([now(&restarted, uptime), worst(&restarted, uptime)], [Some(float(seconds)), Some(5.0)]);
        assert_eq!(marked(&restarted), [""; 0]);
    }
}

#[test]
fn hung_or_dead_member_has_no_value_now_and_keeps_its_worst() {
    let spike = tell(Story::Spike, SPIKE_END);
    for (state, seconds) in [MemberState::Hung, MemberState::Refused].into_iter().cartesian_product([5, 600])
    {
        let readings = tell(Story::SpikeThen(state), FAULT + seconds);
        for signal in signals() {
            // The host of a hung member can still be read.
            if state == MemberState::Refused || !signal.needs_host {
                assert_eq!(now(&readings, signal), None, "{} {state:?}", signal.name);
            }
            assert_eq!(worst(&readings, signal), worst(&spike, signal), "{} {state:?}", signal.name);
        }
    }
}

#[test]
fn defragmentation_changes_only_the_severity() {
    for seconds in [SPIKE_END, SPIKE_END + 10] {
        let [unplanned, planned] =
            [Story::Spike, Story::SpikeByDefragmentation].map(|story| tell(story, seconds));
        for signal in signals() {
            let values = |readings| [now(readings, signal), worst(readings, signal)];
            assert_eq!(values(&planned), values(&unplanned), "{}", signal.name);
            if !matches!(signal.layer, Layer::Process | Layer::Memory) {
                assert_eq!(find(&planned, signal).severity(), None, "{} at {seconds}", signal.name);
            }
        }
    }
}
