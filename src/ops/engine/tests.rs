//! The engine on simulated clusters of any size, with any fault at any moment.

#![expect(clippy::unused_async_trait_impl, reason = "a simulated call must act only when it is polled")]

use proptest::prelude::*;
use tokio::sync::watch;

use super::*;
use crate::etcd::{EtcdError, Permit};
use crate::model::metrics::Histogram;
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberState};
use crate::ops::event::{EngineTimeouts, Progress, StopMode, StopRequest};
use crate::ops::operations::defrag::leader::LateMoveObstacle;
use crate::ops::operations::defrag::rule::DefragRule;
use crate::ops::plan::conditions::Condition;
use crate::ops::plan::run_options::{RunOptions, TimeWindow};
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest, StepAction, VerifyLevel};
use crate::testing::healthy;
use sim::{SimFault, SimLog, defragment_all, full_cluster, run_plan, run_plan_with, try_run_plan};

/// A simulated cluster has no lock, no record and no work that outlasts a call.
macro_rules! without_lock {
    () => {
        async fn record_mark(&mut self) -> Option<crate::model::RecordMark> {
            None
        }

        async fn check_lock(&mut self, _: &StepAction) -> Result<(), crate::ops::lock::LockError> {
            Ok(())
        }

        async fn announce_step(
            &mut self,
            _: &crate::model::Sentence,
            _: &crate::ops::lock::announcement::Announcement,
        ) {
        }

        async fn cancel(&mut self) -> Option<StepStats> {
            None
        }

        async fn release_lock(&mut self) {}
    };
}

mod sim;

mod schedule_tests;

mod leader_tests;

mod member_tests;

fn fault() -> impl Strategy<Value = SimFault> {
    let i = 0_usize..9;
    prop_oneof![
        i.clone().prop_map(SimFault::Crash),
        i.clone().prop_map(SimFault::Hang),
        i.clone().prop_map(SimFault::Recover),
        i.clone().prop_map(SimFault::Lag),
        i.clone().prop_map(SimFault::CatchUp),
        i.prop_map(SimFault::NewLeader),
        Just(SimFault::Corrupt),
        Just(SimFault::LostResponse),
        (1_u64..2_000).prop_map(SimFault::LateFinish),
        (1_u64..400, 0_u64..125).prop_map(|(away, later)| SimFault::LateStart(away, later)),
        Just(SimFault::CrashInCall),
        Just(SimFault::RefusedCall),
        Just(SimFault::NoConnection),
        (0_usize..5).prop_map(SimFault::Error),
        (1_u64..90).prop_map(SimFault::Election),
        (1_u64..4_000).prop_map(SimFault::SlowStatus),
        (1_u64..8_000).prop_map(SimFault::SlowMetrics),
        (0_usize..9, 1_u64..2_400).prop_map(|(i, seconds)| SimFault::OtherClientSaves(i, seconds)),
        Just(SimFault::JournalFull),
    ]
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(80))]
    /// One member at a time, never without a healthy quorum of the others, the leader last.
    /// The run always ends, and the journal is right.
    #[test]
    fn rolling_defragmentation_is_safe_with_any_faults(
        members in 1_usize..10,
        move_leader: Option<bool>,
        mut faults in prop::collection::vec((1_u32..60, fault()), 0..6),
        has_lease: bool,
    ) {
        if has_lease {
            faults.push((1, SimFault::ClientHasLease));
        }
        let (end, log, events) = defragment_all(members, move_leader, faults);
        prop_assert!(log.violations.is_empty(), "{:?}\n{:?}", log.violations, log.journal);
        prop_assert_eq!(events.last(), Some(&OperationEvent::Ended(end.clone())));
        // "Done" and "failed" must be true.
        for line in log.journal.iter().filter(|l| l.contains("Defragment")) {
            let is_named = |i: &usize| line.contains(&format!("{:x}", 0x8e9e_05c5_2164_694c_u64 + 1 + *i as u64));
            let is_defragmented = log.defragmented.iter().any(is_named);
            prop_assert!(!line.ends_with(" Done") || is_defragmented, "{}", line);
            prop_assert!(!line.contains(" Failed(") || !is_defragmented, "{}", line);
        }
        if end == OperationOutcome::Done {
            prop_assert_eq!(log.defragmented.len(), members);
        }
    }
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(64))]
    /// A recovery continues after a member could not be defragmented.
    /// If that was wrong, two would be defragmented at once.
    #[test]
    fn recovery_is_safe_with_any_faults(
        faults in prop::collection::vec((1_u32..60, fault()), 0..6),
    ) {
        let request = PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None };
        let (end, log, events) = run_plan(&request, full_cluster(), faults);
        prop_assert!(log.violations.is_empty(), "{:?}\n{:?}", log.violations, log.journal);
        prop_assert_eq!(events.last(), Some(&OperationEvent::Ended(end)));
        for line in log.journal.iter().filter(|l| l.contains("Defragment")) {
            let is_named = |i: &usize| line.contains(&format!("{:x}", 0x8e9e_05c5_2164_694c_u64 + 1 + *i as u64));
            let is_defragmented = log.defragmented.iter().any(is_named);
            prop_assert!(!line.ends_with(" Done") || is_defragmented, "{}", line);
            prop_assert!(!line.contains(" Failed(") || !is_defragmented, "{}", line);
        }
    }
}

/// Voters, then learners. Members of `down` get `state`.
fn unhealthy_cluster(
    voters: usize,
    learners: usize,
    down: &[usize],
    state: MemberState,
    alarms: &[AlarmKind],
) -> ClusterEvidence {
    let mut view = healthy(voters + learners);
    for (i, m) in view.members.iter_mut().enumerate() {
        m.learner = i >= voters;
        if down.contains(&i) {
            m.state = state;
            m.lag = None;
            m.latency = None;
        }
    }
    let mut responding = view.members.iter().filter(|m| m.is_voter() && m.state.is_responding());
    let leader = responding.next().and_then(|m| m.id);
    let leader = if view.responding_voter_count() >= view.quorum().unwrap() { leader } else { None };
    view.leader = leader;
    for m in view.members.iter_mut().filter(|m| m.state.is_responding()) {
        m.state = if leader.is_some() { MemberState::Ok } else { MemberState::NoLeader };
        m.status.as_mut().unwrap().leader = leader;
    }
    view.alarms =
        alarms.iter().map(|kind| Alarm { member: view.members[0].id.unwrap(), kind: *kind }).collect();
    view
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(384))]
    /// For a cluster in any state, exactly the dangerous requests are refused.
    /// The others always end and are safe.
    #[test]
    fn only_dangerous_requests_are_refused(
        (voters, learners) in (1_usize..8, 0_usize..3),
        down in prop::collection::vec(0_usize..8, 0..4),
        never_started: bool,
        alarms in prop::sample::subsequence(vec![AlarmKind::NoSpace, AlarmKind::Corrupt], 0..=2),
        request in 0_usize..6,
        faults in prop::collection::vec((1_u32..60, fault()), 0..4),
    ) {
        let state = if never_started { MemberState::Unstarted } else { MemberState::Refused };
        let view = unhealthy_cluster(voters, learners, &down, state, &alarms);
        let last = &view.members[voters - 1];
        let responding = view.responding_voter_count();
        let has_leader = view.leader.is_some();
        let is_full = alarms.contains(&AlarmKind::NoSpace);
        let can_spare = responding == voters || responding > view.quorum().unwrap() || is_full;
        let can_defragment = has_leader && can_spare && !alarms.contains(&AlarmKind::Corrupt);
        let (request, is_possible) = match request {
            0 => (PlanRequest::Defragment(DefragOptions::default()), can_defragment),
            1 => (PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None }, can_defragment && is_full),
            2 => (PlanRequest::Disarm, has_leader && !alarms.is_empty()),
            3 => (
                PlanRequest::MoveLeader { to: last.id.unwrap() },
                has_leader && last.state.is_responding() && last.id != view.leader,
            ),
            4 => (PlanRequest::Compact(KeepRevisions::Last(1_000)), has_leader && !alarms.contains(&AlarmKind::Corrupt)),
            _ => (
                PlanRequest::Snapshot { member: None, directory: "/x".into(), name: None, verify: VerifyLevel::Full },
                view.members.iter().any(|m| m.state.is_responding()),
            ),
        };
        let has_no_faults = faults.is_empty();
        match try_run_plan(&RunOptions::default(), None, &request, view, faults) {
            Err(reason) => prop_assert!(!is_possible, "{:?}: {}", request, reason),
            Ok((end, log, events)) => {
                prop_assert!(is_possible, "{:?}: {:?}", request, end);
                prop_assert!(log.violations.is_empty(), "{:?}\n{:?}", log.violations, log.journal);
                prop_assert!(!has_no_faults || end == OperationOutcome::Done, "{:?}: {:?}", request, end);
                prop_assert_eq!(events.last(), Some(&OperationEvent::Ended(end)));
            }
        }
    }
}

#[test]
fn slow_members_are_defragmented() {
    for slow in [SimFault::SlowMetrics(3_000), SimFault::SlowStatus(2_000)] {
        let (end, log, _) = defragment_all(3, false, vec![(1, slow)]);
        assert_eq!((end, log.defragmented.len()), (OperationOutcome::Done, 3), "{slow:?}: {:?}", log.journal);
        // The tests with random faults look for these words.
        let done = log.journal.iter().filter(|l| l.contains("Defragment") && l.ends_with(" Done"));
        assert_eq!(done.count(), 3, "{slow:?}: {:?}", log.journal);
    }
}

#[test]
fn followers_are_defragmented_first() {
    for move_leader in [false, true] {
        let (end, log, events) = defragment_all(3, move_leader, Vec::new());
        assert_eq!(end, OperationOutcome::Done);
        // m3 is the smallest, m1 the leader.
        assert_eq!(log.defragmented, [2, 1, 0]);
        let started = events.iter().filter(|e| matches!(e, OperationEvent::StepStarted { .. })).count();
        assert_eq!(started, if move_leader { 4 } else { 3 });
    }
}

#[test]
fn outcome_of_lost_response_is_found_by_polling() {
    let (end, log, _) = defragment_all(3, false, vec![(4, SimFault::LostResponse)]);
    assert_eq!(end, OperationOutcome::Done, "{:?}", log.journal);
    // These members do not report a compact revision, but the call can be sent again.
    let request = PlanRequest::Compact(KeepRevisions::Last(10));
    let (end, log, _) = run_plan(&request, healthy(3), vec![(1, SimFault::LostResponse)]);
    assert_eq!(end, OperationOutcome::Done, "{:?}", log.journal);
    let (end, log, _) = defragment_all(3, false, vec![(2, SimFault::CrashInCall)]);
    // The member crashed, or only the network to it failed.
    assert!(
        matches!(&end, OperationOutcome::Unknown(reason) if reason.contains("30 m")),
        "{end:?} {:?}",
        log.journal
    );
    assert_eq!(log.calls.len(), 1, "no other member is defragmented");
}

/// The call times out, and the defragmentation takes 15 min more. No other member is defragmented meanwhile.
#[test]
fn defragmentation_is_waited_for_after_timeout() {
    let (end, log, events) = defragment_all(3, false, vec![(2, SimFault::LateFinish(900))]);
    assert_eq!(end, OperationOutcome::Done, "{:?}", log.journal);
    assert!(log.violations.is_empty(), "{:?}", log.violations);
    assert_eq!(log.defragmented.len(), 3);
    let is_polled =
        |e: &OperationEvent| matches!(e, OperationEvent::Waiting { reason, .. } if reason.contains("30 m"));
    assert!(events.iter().any(is_polled), "{events:?}");
}

#[test]
fn new_leader_moves_to_the_end() {
    // m2 becomes the leader before the first step. It was second and moves behind m1.
    let (end, log, events) = defragment_all(3, false, vec![(1, SimFault::NewLeader(1))]);
    assert_eq!((end, log.defragmented), (OperationOutcome::Done, vec![2, 0, 1]));
    assert!(events.iter().any(|e| matches!(e, OperationEvent::Reordered(_))), "{events:?}");
}

#[test]
fn election_at_any_moment_only_changes_the_order() {
    for move_leader in [false, true] {
        for (at, leader) in (1..40).flat_map(|at| (0..3).map(move |leader| (at, leader))) {
            let (end, log, events) = defragment_all(3, move_leader, vec![(at, SimFault::NewLeader(leader))]);
            assert_eq!(
                end,
                OperationOutcome::Done,
                "m{} is the leader from moment {at}: {events:?}",
                leader + 1
            );
            assert_eq!((log.violations, log.calls.len()), (Vec::new(), 3), "{events:?}");
        }
    }
}

#[test]
fn failed_connection_is_retried() {
    let (end, log, events) = defragment_all(3, false, vec![(1, SimFault::NoConnection)]);
    assert_eq!((end, log.calls.len()), (OperationOutcome::Done, 3), "{events:?}");
    let is_reported = |e: &OperationEvent| matches!(e, OperationEvent::Waiting { step: 0, .. });
    assert!(events.iter().any(is_reported), "{events:?}");
}

#[test]
fn step_that_another_client_has_done_is_not_needed() {
    let request = PlanRequest::Defragment(DefragOptions { compact: Some(10), ..DefragOptions::default() });
    let (end, log, events) = run_plan(&request, healthy(3), vec![(1, SimFault::AlreadyCompacted)]);
    assert_eq!((end, log.calls.len()), (OperationOutcome::Done, 3), "{events:?}");
    for compact in [None, Some(10)] {
        let request = PlanRequest::Defragment(DefragOptions { compact, ..DefragOptions::default() });
        // During the call for m3.
        let at = if compact.is_some() { 10 } else { 4 };
        let (end, log, events) =
            run_plan(&request, healthy(3), vec![(at, SimFault::OtherClientDefragments(1))]);
        assert_eq!((end, log.calls), (OperationOutcome::Done, vec![2, 0]), "{events:?}");
    }
}

#[test]
fn hung_member_stops_the_rolling_defragmentation() {
    let (end, log, events) = defragment_all(3, false, vec![(5, SimFault::Hang(0))]);
    assert!(matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("m1")), "{end:?}");
    assert_eq!(log.calls.len(), 1, "{:?}", log.journal);
    assert!(events.iter().any(|e| matches!(e, OperationEvent::Waiting { .. })), "it waited first");
}

#[test]
fn full_journal_is_a_warning() {
    let (_, complete, _) = defragment_all(3, false, Vec::new());
    for entries in 0..u32::try_from(complete.journal.len()).unwrap() {
        let (end, log, events) = defragment_all(3, false, vec![(entries, SimFault::JournalFull)]);
        assert_eq!((end, log.calls.len()), (OperationOutcome::Done, 3));
        let failures = events.iter().filter(|event| matches!(event, OperationEvent::JournalFailed { .. }));
        assert_eq!(failures.count(), 1, "{events:?}");
    }
}

fn defragment_with(
    options: &RunOptions,
    request: DefragOptions,
    faults: Vec<(u32, SimFault)>,
) -> (OperationOutcome, SimLog, Vec<OperationEvent>) {
    run_plan_with(options, None, &PlanRequest::Defragment(request), healthy(3), faults)
}

#[test]
fn other_members_are_defragmented_after_a_failure_only_with_continue_on_error() {
    let faults = || vec![(2, SimFault::RefusedCall)];
    let (end, log, _) = defragment_with(&RunOptions::default(), DefragOptions::default(), faults());
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.starts_with("defragment m3")),
        "{end:?}"
    );
    assert_eq!(log.calls, [2]);
    let options = RunOptions { continue_on_error: true, ..RunOptions::default() };
    let (end, log, _) = defragment_with(&options, DefragOptions::default(), faults());
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.starts_with("defragment m3")),
        "{end:?}"
    );
    assert_eq!((log.calls, log.defragmented), (vec![2, 1, 0], vec![1, 0]));
}

#[test]
fn alarm_is_disarmed_after_failed_defragmentation() {
    let options = DefragOptions { disarm: true, ..DefragOptions::default() };
    let request = PlanRequest::Defragment(options);
    let (end, log, events) = run_plan_with(
        &RunOptions::default(),
        None,
        &request,
        full_cluster(),
        vec![(2, SimFault::RefusedCall)],
    );
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.starts_with("defragment m3")),
        "{end:?}"
    );
    assert_eq!(log.calls, [2], "no other member is defragmented");
    let ended = |e: &OperationEvent| match e {
        OperationEvent::StepEnded { step, end, .. } => Some((*step, end.clone())),
        _ => None,
    };
    let ends: Vec<_> = events.iter().filter_map(ended).collect();
    assert!(
        matches!(ends[1], (1, StepOutcome::Skipped(_))) && matches!(ends[2], (2, StepOutcome::Skipped(_))),
        "{ends:?}"
    );
    assert_eq!(ends[3], (3, StepOutcome::Done), "the alarm");
}

#[test]
fn rule_is_evaluated_right_before_each_step() {
    let rule = DefragRule::parse("dbSizeFree > 0").unwrap();
    let request = DefragOptions { rule: Some(rule), compact: Some(10), ..DefragOptions::default() };
    let mut view = healthy(3);
    // Nothing of m2 is reclaimable, but the compaction may change that, so it is in the plan.
    let status = view.members[1].status.as_mut().unwrap();
    status.db_size = status.db_size_in_use;
    let (end, log, events) =
        run_plan_with(&RunOptions::default(), None, &PlanRequest::Defragment(request), view, Vec::new());
    assert_eq!((end, log.calls), (OperationOutcome::Done, vec![2, 0]));
    let is_skipped = |e: &&OperationEvent| matches!(e, OperationEvent::StepEnded { end: StepOutcome::NotNeeded(reason), .. } if reason.contains("dbSize"));
    assert_eq!(events.iter().filter(is_skipped).count(), 1, "{events:?}");
}

#[test]
fn rule_skips_no_member_because_of_a_size_from_before_the_compaction() {
    let calls = |rule: &str, view: &ClusterEvidence| {
        let rule = Some(DefragRule::parse(rule).unwrap());
        let options = DefragOptions { rule, compact: Some(10), ..DefragOptions::default() };
        let (end, log, _) = run_plan(&PlanRequest::Defragment(options), view.clone(), Vec::new());
        assert_eq!(end, OperationOutcome::Done);
        log.calls.len()
    };
    let mut without_commits = healthy(3);
    without_commits.members[1].metrics_mut().backend_commit =
        Some(Histogram { buckets: vec![(f64::INFINITY, 7)] });
    let mut still_compacting = healthy(3);
    still_compacting.members[1].metrics_mut().compactions = Some(1);
    assert_eq!(calls("dbSizeInUse < 1024", &healthy(3)), 0);
    for view in [without_commits, still_compacting, full_cluster()] {
        assert_eq!([calls("dbSizeInUse < 1024", &view), calls("dbSize < 1024", &view)], [3, 0]);
    }
}

#[test]
fn outcome_of_abandoned_call_is_unknown() {
    let abandoned = EtcdError::Abandoned { reason: StopReason::User.to_string() };
    for fault in [SimFault::EndlessCall, SimFault::LateFinish(900)] {
        let stop = (9, SimFault::StopRequested(StopMode::Abandon));
        let (end, log, _) = defragment_all(3, false, vec![(2, fault), stop]);
        assert!(
            matches!(&end, OperationOutcome::Unknown(reason) if reason.contains(&abandoned.to_string())),
            "{end:?} {:?}",
            log.journal
        );
        assert_eq!(log.calls, [2]);
        assert!(
            log.journal.iter().any(|l| l.starts_with("answered") && l.contains("Unknown")),
            "{:?}",
            log.journal
        );
        assert!(log.journal.last().is_some_and(|l| l.starts_with("over Unknown")), "{:?}", log.journal);
    }
}

#[test]
fn recovery_ends_if_its_snapshot_fails() {
    let request =
        PlanRequest::RecoverNoSpace { directory: Some("/nowhere".into()), keep: 1_000, move_leader: None };
    let (end, log, _) = run_plan(&request, full_cluster(), vec![(2, SimFault::RefusedCall)]);
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.starts_with("save a snapshot")),
        "{end:?}"
    );
    assert!(log.calls.is_empty(), "{:?}", log.journal);
    assert_eq!(log.journal.iter().filter(|l| l.starts_with("begins")).count(), 1, "{:?}", log.journal);
}

#[test]
fn recovery_continues_after_one_member_failed() {
    let request = PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None };
    // Poll, compaction and polls, then the call for the first member.
    let (end, log, _) = run_plan(&request, full_cluster(), vec![(6, SimFault::RefusedCall)]);
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.starts_with("defragment")),
        "{end:?} {:?}",
        log.journal
    );
    assert_eq!(log.calls.len(), 3, "all three were tried: {:?}", log.journal);
}

#[test]
fn run_without_a_member_that_was_asked_for_is_done_in_part() {
    let view = unhealthy_cluster(5, 0, &[4], MemberState::Refused, &[]);
    let members = view.members[3..].iter().filter_map(|m| m.id).collect();
    let request = PlanRequest::Defragment(DefragOptions { members, ..DefragOptions::default() });
    let (end, log, _) = run_plan(&request, view, Vec::new());
    assert!(matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("m5")), "{end}");
    assert_eq!(log.calls, [3]);
}
