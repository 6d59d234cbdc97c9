//! HEALTHY hides no stall: properties of generated histories, for the dashboard and for a short command.
//! All times are in milliseconds.

use std::ops::Range;
use std::sync::Arc;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::{DAY, values};
use crate::advice::next_step::{Action, Basis};
use crate::diagnose::readings::Reading;
use crate::diagnose::tests::clean;
use crate::diagnose::tests::history::at;
use crate::diagnose::{Diagnoser, Diagnosis, Finding, Sources};
use crate::model::metrics::Histogram;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::{ClusterEvidence, Severity, VerdictKind};
use crate::testing::stored_cases;

const SCRAPE_INTERVAL: i64 = 5_000;
/// The lower bound of the bucket from which one fsync is enough.
const LONG_FSYNC: i64 = 2_048;

fn time(millis: i64) -> Timestamp {
    at(0) + SignedDuration::from_millis(millis)
}

/// Returns a histogram with the buckets of etcd, for calls of these lengths.
fn histogram(calls: &[(i64, u64)]) -> Histogram {
    let count_up_to = |bound: i64| calls.iter().filter(|(took, _)| *took <= bound).map(|(_, n)| n).sum();
    let finite = (0..14).map(|power| (f64::from(1 << power) / 1e3, count_up_to(1 << power)));
    Histogram { buckets: finite.chain([(f64::INFINITY, count_up_to(i64::MAX))]).collect() }
}

/// What happens to a healthy cluster. m1 is the leader.
#[derive(Clone, Debug, Default)]
struct World {
    /// The fast fsyncs of each member in a second.
    write_rate: u64,
    /// The index of the member with the slow fsyncs.
    stalled_member: usize,
    stalls: Vec<Range<i64>>,
    /// Those of m3.
    defragmentations: Vec<Range<i64>>,
    /// The last start of the stalled member.
    restarted_at: Option<i64>,
}

impl World {
    fn view(&self, now: i64) -> ClusterEvidence {
        let mut view = clean();
        view.at = time(now);
        for (index, m) in view.members.iter_mut().enumerate() {
            m.status_at = Some(time(now));
            // The members answer one after the other.
            m.metrics_at = Some(time(now - 2 + i64::try_from(index).unwrap()));
            let sample = m.metrics_mut();
            sample.started_at = Some(at(-DAY));
            let mut fsyncs = vec![(2, 100 + self.write_rate * now.unsigned_abs() / 1_000)];
            if index == self.stalled_member {
                fsyncs.extend(self.stalls.iter().filter(|s| s.end <= now).map(|s| (length(s), 1)));
                sample.started_at = Some(self.restarted_at.filter(|at| *at < now).map_or(at(-DAY), time));
            }
            sample.wal_fsync = Some(histogram(&fsyncs));

            let own = if index == 2 { &self.defragmentations[..] } else { &[] };
            let done = own.iter().filter(|work| work.end <= now).map(length).collect_vec();
            sample.defragmentations = Some(done.len() as u64);
            sample.defragmentation_millis = Some(done.iter().sum::<i64>().unsigned_abs());
            sample.defrag_inflight = Some(own.iter().any(|work| work.contains(&now)));
        }
        view
    }

    /// Returns the time of each scrape, and what a dashboard shows after it.
    fn watch(&self, end: i64) -> Vec<(i64, Diagnosis)> {
        let mut diagnoser = Diagnoser::default();
        let times = (0..=end / SCRAPE_INTERVAL).map(|count| count * SCRAPE_INTERVAL);
        times.map(|now| (now, diagnoser.follow(&self.view(now), &Sources::default()))).collect()
    }

    /// Returns the result of a command that starts at `start`, and scrapes this many more times.
    fn run_command(&self, earlier_runs: &[i64], start: i64, more_scrapes: i64) -> Diagnosis {
        let mut stored = ClusterTotals::default();
        for run in earlier_runs {
            self.view(*run).add_scrapes_to(&mut stored);
        }
        let stored_totals = Some(Arc::new(stored));
        let view = |count| ClusterEvidence {
            stored_totals: stored_totals.clone(),
            ..self.view(start + count * SCRAPE_INTERVAL)
        };
        let mut diagnoser = Diagnoser::default();
        for count in 0..=more_scrapes {
            diagnoser.follow(&view(count), &Sources::default());
        }
        diagnoser.report(&view(more_scrapes), &Sources::default())
    }

    fn end(&self) -> i64 {
        self.stalls.iter().chain(&self.defragmentations).map(|time| time.end).max().unwrap_or(0)
    }

    fn has_work_between(&self, from: i64, to: i64) -> bool {
        self.defragmentations.iter().any(|work| work.start <= to && from <= work.end)
    }

    /// Returns the first scrape and the length of each stall without work in its interval.
    fn unplanned_stalls(&self) -> Vec<(i64, i64)> {
        let all = self.stalls.iter().map(|stall| (next_scrape(stall.end), length(stall)));
        all.filter(|(shown_at, _)| !self.has_work_between(shown_at - SCRAPE_INTERVAL, *shown_at)).collect()
    }
}

fn length(time: &Range<i64>) -> i64 {
    time.end - time.start
}

fn next_scrape(after: i64) -> i64 {
    (after + SCRAPE_INTERVAL - 1) / SCRAPE_INTERVAL * SCRAPE_INTERVAL
}

/// Returns the severity of the finding about the slowest fsync.
fn stall_severity(diagnosis: &Diagnosis) -> Option<Severity> {
    let mut parts = diagnosis.findings.iter().flat_map(Finding::parts);
    let is_stall = |f: &&Finding| f.key.subject.as_deref() == Some("slowest_fsync") && f.life.is_lasting();
    parts.find(is_stall).map(|f| f.severity)
}

fn is_healthy(diagnosis: &Diagnosis) -> bool {
    diagnosis.verdict.kind == VerdictKind::Healthy
}

/// Frequent defragmentations have a finding of their own.
fn has_signal_warning(diagnosis: &Diagnosis) -> bool {
    diagnosis.findings.iter().flat_map(Finding::parts).any(|f| f.signal.is_some() && f.is_problem())
}

/// Each event has the pause before it, the length of a defragmentation, and that of an fsync at its end.
fn world(events: impl Strategy<Value = Vec<(i64, i64, i64)>>) -> impl Strategy<Value = World> {
    (events, select(vec![0, 1, 500]), 0..3_usize).prop_map(|(events, write_rate, stalled_member)| {
        let mut world = World { write_rate, stalled_member, ..World::default() };
        let mut end = 0;
        for (pause, work, stall) in events {
            end += pause + work.max(stall);
            if work > 0 {
                world.defragmentations.push(end - work..end);
            }
            if stall > 0 {
                world.stalls.push(end - stall..end);
            }
        }
        world
    })
}

fn any_world() -> impl Strategy<Value = World> {
    let stall = (1..40_000_i64, Just(0), prop_oneof![513..2_048_i64, 2_049..12_000_i64]);
    let work = (1..40_000_i64, 20..12_000_i64, Just(0));
    world(vec(prop_oneof![3 => stall, 1 => work], 1..5))
}

/// Each stall is inside a defragmentation.
fn planned_world() -> impl Strategy<Value = World> {
    let event = (1..40_000_i64, 513..9_000_i64, 0..9_000_i64);
    world(vec(event.prop_map(|(pause, stall, more)| (pause, stall + more, stall)), 1..4))
}

proptest! {
    #![proptest_config(stored_cases(48))]

    #[test]
    fn dashboard_warns_of_each_unplanned_stall_for_30_s(world in any_world()) {
        let unplanned = world.unplanned_stalls();
        for (now, diagnosis) in world.watch(world.end() + 40_000) {
            let mut current = unplanned.iter().filter(|(shown_at, _)| (0..30_000).contains(&(now - shown_at)));
            let is_due = current.any(|(shown_at, took)| {
                *took > LONG_FSYNC || unplanned.iter().any(|(other, _)| (1..=120_000).contains(&(shown_at - other)))
            });
            if is_due {
                prop_assert_eq!(stall_severity(&diagnosis), Some(Severity::Warning), "at {}", now);
                prop_assert!(!is_healthy(&diagnosis), "at {}", now);
            }
            if !world.stalls.iter().any(|stall| (0..30_000).contains(&(now - next_scrape(stall.end)))) {
                prop_assert_eq!(stall_severity(&diagnosis), None, "at {}", now);
            }
        }
    }

    #[test]
    fn dashboard_is_quiet_about_planned_stalls(world in planned_world()) {
        for (now, diagnosis) in world.watch(world.end() + 10_000) {
            prop_assert!(!has_signal_warning(&diagnosis) && stall_severity(&diagnosis).is_none(), "at {}", now);
        }
    }

    #[test]
    fn one_hiccup_is_no_finding(world in world(vec((1..20_000_i64, Just(0), 1..=LONG_FSYNC), 1))) {
        let start = world.end() + 1_000;
        let commands = [0, 1].map(|more| (start, world.run_command(&[0], start, more)));
        for (now, diagnosis) in world.watch(start + 15_000).into_iter().chain(commands) {
            prop_assert!(diagnosis.findings.is_empty(), "at {}", now);
        }
    }

    #[test]
    fn command_reports_each_long_stall_since_its_last_run(
        world in any_world(),
        last_run in 0..60_000_i64,
        pause in prop_oneof![3 => 1_000..120_000_i64, 1 => 120_001..600_000_i64],
        more_scrapes in 0..3_i64,
    ) {
        let start = last_run + pause;
        let diagnosis = world.run_command(&[last_run], start, more_scrapes);
        let work = world.defragmentations.iter().filter(|work| work.start <= start && last_run <= work.end);
        let work_time: i64 = work.clone().map(length).sum();
        // The length of running work is unknown.
        let is_work_running = work.clone().any(|work| work.contains(&last_run) || work.contains(&start));
        let stalls = world.stalls.iter().filter(|stall| last_run < stall.end && stall.end <= start);
        let longest = stalls.map(length).max().unwrap_or(0);
        if longest > LONG_FSYNC && pause <= 120_000 && work_time < LONG_FSYNC && !is_work_running {
            prop_assert_eq!(stall_severity(&diagnosis), Some(Severity::Warning));
            prop_assert!(!is_healthy(&diagnosis));
        } else if longest > LONG_FSYNC && pause > 2 * work_time + 7_000 {
            prop_assert!(stall_severity(&diagnosis).is_some());
        }
    }

    #[test]
    fn work_before_a_command_excuses_no_stall_that_it_watches(world in any_world()) {
        for (shown_at, took) in world.unplanned_stalls() {
            let diagnosis = world.run_command(&[0], shown_at - SCRAPE_INTERVAL, 1);
            prop_assert!(took <= LONG_FSYNC || stall_severity(&diagnosis) == Some(Severity::Warning), "at {}", shown_at);
        }
    }

    #[test]
    fn command_warns_of_each_long_stall_that_it_has_watched(world in any_world()) {
        let diagnosis = world.run_command(&[], 0, world.end() / SCRAPE_INTERVAL + 10);
        let has_stall = world.unplanned_stalls().iter().any(|(_, took)| *took > LONG_FSYNC);
        prop_assert!(!has_stall || diagnosis.verdict.kind == VerdictKind::Warning);
    }

    #[test]
    fn command_that_watches_planned_stalls_has_no_warning(world in planned_world()) {
        let diagnosis = world.run_command(&[], 0, world.end() / SCRAPE_INTERVAL + 10);
        prop_assert!(!has_signal_warning(&diagnosis), "{:?}", diagnosis.findings);
    }

    #[test]
    fn command_never_warns_of_planned_stalls(world in planned_world(), pause in 1..20_000_i64, more_scrapes in 0..3_i64) {
        let diagnosis = world.run_command(&[0], world.end() + pause, more_scrapes);
        prop_assert!(!has_signal_warning(&diagnosis), "{:?}", diagnosis.findings);
    }

    #[test]
    fn totals_of_an_old_process_are_no_finding(world in any_world(), more_scrapes in 0..3_i64) {
        prop_assert_eq!(world.run_command(&[], world.end() + 1, more_scrapes).findings, []);
    }
}

fn one_stall(stall: Range<i64>) -> World {
    World { write_rate: 500, stalled_member: 1, stalls: vec![stall], ..World::default() }
}

#[test]
fn defragmentation_between_two_commands_excuses_only_its_own_time() {
    for (work, stall, expected) in [
        (1_000..1_100, 30_000..37_000, Severity::Warning),
        (1_000..11_000, 30_000..37_000, Severity::Note),
        // The second command has watched it.
        (1_000..11_000, 37_000..44_000, Severity::Warning),
    ] {
        let world = World { defragmentations: vec![work], ..one_stall(stall) };
        let diagnosis = world.run_command(&[0], 40_000, 1);
        let finding = diagnosis.findings.iter().exactly_one().unwrap();
        assert_eq!((finding.severity, &*values(finding)), (expected, "slowest_fsync m2 4.1 s"), "{world:?}");
        assert_eq!(finding.line().contains("planned work"), expected == Severity::Note);
    }
}

#[test]
fn total_counts_only_while_the_process_is_new() {
    let world = World { restarted_at: Some(1_000), ..one_stall(2_000..9_000) };
    for (earlier_runs, start, expected) in [
        (&[][..], 10_000, Some(Severity::Warning)),
        (&[10_000], 20_000, Some(Severity::Warning)),
        (&[10_000], 50_000, None),
        (&[], 60_000, Some(Severity::Note)),
        (&[], 200_000, None),
    ] {
        for write_rate in [0, 500] {
            let diagnosis = World { write_rate, ..world.clone() }.run_command(earlier_runs, start, 1);
            assert_eq!(stall_severity(&diagnosis), expected, "{earlier_runs:?}, {start}, {write_rate}");
            let marked =
                diagnosis.signals.iter().find(|r| r.signal.is_slowest_call() && r.severity().is_some());
            assert_eq!(marked.and_then(|r: &Reading| r.format_stated(crate::diagnose::signals::Signal::describe_value)), expected.map(|_| ">4.1 s".into()));
        }
    }
}

#[test]
fn one_stall_moves_the_leader_only_with_a_condition() {
    let world = World { stalled_member: 0, ..one_stall(1_000..4_000) };
    let diagnosis = world.run_command(&[0], 5_000, 0);
    let step = &diagnosis.findings[0].next.steps()[0];
    assert_eq!((step.action(), step.basis), (Some(&Action::MoveLeader("m2".into())), Basis::Conditional));
}
