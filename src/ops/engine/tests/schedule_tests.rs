//! When the steps of a rolling defragmentation start, and in which order.

use super::*;

#[test]
fn long_backup_of_one_member_does_not_keep_the_others_from_being_defragmented() {
    // m3 is the smallest, so it would be the first.
    let (end, log, _) = defragment_all(3, false, vec![(1, SimFault::OtherClientSaves(2, 300))]);
    assert_eq!((end, log.defragmented), (OperationOutcome::Done, vec![1, 2, 0]));
    // A backup that never ends does not let the operation run for ever.
    let (end, log, _) = defragment_all(3, false, vec![(1, SimFault::OtherClientSaves(2, 90_000))]);
    let is_named = |reason: &crate::model::Sentence| reason.contains("30 m") && reason.contains("m3");
    assert!(matches!(&end, OperationOutcome::CheckFailed(reason) if is_named(reason)), "{end:?}");
    assert_eq!(log.defragmented, [1]);
}

#[test]
fn engine_waits_for_a_lag_only_while_it_shrinks() {
    assert_eq!(defragment_all(3, false, vec![(1, SimFault::ShrinkingLag(2, 400))]).0, OperationOutcome::Done);
    assert_ne!(defragment_all(3, false, vec![(1, SimFault::Lag(2))]).0, OperationOutcome::Done);
}

#[test]
fn too_long_stall_ends_the_rolling_defragmentation() {
    let options =
        |seconds| RunOptions { max_stall: Some(Duration::from_secs(seconds)), ..RunOptions::default() };
    // A call takes two seconds here.
    assert_eq!(defragment_with(&options(2), DefragOptions::default(), Vec::new()).0, OperationOutcome::Done);
    let (end, log, _) = defragment_with(&options(1), DefragOptions::default(), Vec::new());
    assert!(
        matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("unavailable for 2 s, \
            longer than --max-stall of 1 s")),
        "{end:?}"
    );
    assert_eq!(log.calls, [2]);
    // After the last member the limit does not matter.
    let view = healthy(3);
    let one = DefragOptions { members: vec![view.members[1].id.unwrap()], ..DefragOptions::default() };
    assert_eq!(defragment_with(&options(1), one, Vec::new()).0, OperationOutcome::Done);
}

#[test]
fn wait_between_members_can_be_stopped() {
    let options = RunOptions { wait: Some(Duration::from_secs(30)), ..RunOptions::default() };
    let (end, log, events) = defragment_with(&options, DefragOptions::default(), Vec::new());
    assert_eq!((end, log.calls.len()), (OperationOutcome::Done, 3));
    let waits =
        |e: &&OperationEvent| matches!(e, OperationEvent::Waiting { reason, .. } if reason.contains("30 s"));
    assert_eq!(events.iter().filter(waits).count(), 2);
    // Poll, connection, poll, call, and two polls after it.
    let (end, log, _) = defragment_with(
        &options,
        DefragOptions::default(),
        vec![(6, SimFault::StopRequested(StopMode::SafePoint))],
    );
    assert!(matches!(&end, OperationOutcome::StoppedByUser(point) if point.place.contains("m2")), "{end:?}");
    assert_eq!(log.calls, [2]);
}

#[test]
fn no_member_is_defragmented_outside_the_window() {
    // The operation starts at 08:00 and takes minutes.
    let window = TimeWindow::parse("07:59-08:01Z").unwrap();
    let options = |wait| RunOptions {
        window: Some(window),
        wait: Some(Duration::from_secs(wait)),
        ..RunOptions::default()
    };
    let (end, log, _) = defragment_with(&options(70), DefragOptions::default(), Vec::new());
    assert!(
        matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("outside the window \
            07:59-08:01Z, before defragment m2")),
        "{end:?}"
    );
    assert_eq!(log.calls, [2]);
}

#[test]
fn step_that_exceeds_the_timeout_is_not_started() {
    let request = PlanRequest::Defragment(DefragOptions::default());
    let seconds = |s| Some(Duration::from_secs(s));
    let run = |all| run_plan_with(&RunOptions::default(), all, &request, healthy(3), Vec::new());
    assert_eq!(run(seconds(60)).0, OperationOutcome::Done);
    let (end, log, _) = run(seconds(2));
    assert!(
        matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("--timeout") && reason.contains("m2")),
        "{end:?}"
    );
    assert_eq!(log.calls, [2]);
}

/// The journal of the simulation says that the member needs 8 s. Its next call takes 2 s.
fn cluster_with_old_stall(member: usize) -> ClusterEvidence {
    let mut view = healthy(3);
    let status = view.members[member].status.as_mut().unwrap();
    status.db_size = Some(Bytes(9 << 30));
    status.db_size_in_use = Some(Bytes(8 << 30));
    view
}

/// A member that is skipped is not measured again, so the next night would be the same.
#[test]
fn old_stall_above_the_timeout_skips_no_member() {
    for member in 0..3 {
        let view = cluster_with_old_stall(member);
        for (members, seconds, count) in [(Vec::new(), 9, 3), (Vec::from_iter(view.members[member].id), 5, 1)]
        {
            let options = DefragOptions { members, move_leader: Some(false), ..DefragOptions::default() };
            let request = PlanRequest::Defragment(options);
            let timeout = Some(Duration::from_secs(seconds));
            let (end, log, _) =
                run_plan_with(&RunOptions::default(), timeout, &request, view.clone(), Vec::new());
            assert_eq!((end, log.defragmented.len()), (OperationOutcome::Done, count), "{member}");
        }
    }
}

#[test]
fn old_stall_skips_a_member_that_would_stall_after_the_window() {
    let view = cluster_with_old_stall(1);
    let members = Vec::from_iter(view.members[1].id);
    let request = PlanRequest::Defragment(DefragOptions { members, ..DefragOptions::default() });
    // The operation starts at 08:00, and waits for 55 s.
    let faults = vec![(1, SimFault::OtherClientSaves(1, 55))];
    for (window, calls) in [("07:59-08:01Z", 0), ("07:59-08:02Z", 1)] {
        let options =
            RunOptions { window: Some(TimeWindow::parse(window).unwrap()), ..RunOptions::default() };
        let (end, log, _) = run_plan_with(&options, None, &request, view.clone(), faults.clone());
        assert_eq!((log.calls.len(), end == OperationOutcome::Done), (calls, calls == 1), "{window}: {end}");
    }
}

#[test]
fn member_is_not_waited_for_after_the_window() {
    // The operation starts at 08:00, and the backup of m3 takes an hour.
    let window = Some(TimeWindow::parse("07:59-08:05Z").unwrap());
    let options = RunOptions { window, ..RunOptions::default() };
    let faults = vec![(1, SimFault::OtherClientSaves(2, 3_600))];
    let (end, log, _) = defragment_with(&options, DefragOptions::default(), faults);
    assert!(
        matches!(&end, OperationOutcome::CheckFailed(reason) if reason.contains("07:59-08:05Z")),
        "{end:?}"
    );
    assert_eq!(log.calls, [1]);
}

#[test]
fn leader_is_not_moved_if_the_rule_skips_it() {
    let rule = Some(DefragRule::parse("dbSize < 1").unwrap());
    let request =
        DefragOptions { rule, compact: Some(10), move_leader: Some(true), ..DefragOptions::default() };
    let (end, _, events) = defragment_with(&RunOptions::default(), request, Vec::new());
    let started = events.iter().filter(|e| matches!(e, OperationEvent::StepStarted { .. })).count();
    assert_eq!((end, started), (OperationOutcome::Done, 1), "only the compaction: {events:?}");
}

#[test]
fn smaller_files_of_another_server_do_not_count_as_defragmented() {
    let faults = (0..3).map(SimFault::OtherClientDefragments).chain([SimFault::WrongServer]);
    let (end, ..) = defragment_all(3, false, faults.map(|fault| (1, fault)).collect());
    assert!(matches!(end, OperationOutcome::Failed(_)), "{end:?}");
}

const NO_LEADER: SimFault = SimFault::Error(2);

#[test]
fn call_is_not_sent_after_a_request_to_stop() {
    let request = PlanRequest::Compact(KeepRevisions::Last(10));
    // The user stops the operation while etcd refuses the first call.
    let faults = vec![(1, NO_LEADER), (4, SimFault::StopRequested(StopMode::AtOnce))];
    let (end, log, _) = run_plan(&request, healthy(3), faults);
    assert!(matches!(end, OperationOutcome::StoppedByUser(_)), "{end:?}: {:?}", log.journal);
}

#[test]
fn call_that_etcd_always_refuses_fails() {
    let request = PlanRequest::Compact(KeepRevisions::Last(10));
    let (end, ..) = run_plan(&request, healthy(3), (1..2_000).map(|at| (at, NO_LEADER)).collect());
    assert!(
        matches!(&end, OperationOutcome::Failed(reason) if reason.contains(&EtcdError::NoLeader.to_string())),
        "{end:?}"
    );
}

#[test]
fn member_that_does_not_fit_into_the_window_stops_no_other() {
    let window = Some(TimeWindow::parse("07:59-08:01Z").unwrap());
    let view = cluster_with_old_stall(1);
    let excluded = Vec::from_iter(view.members[2].id);
    let request = PlanRequest::Defragment(DefragOptions { excluded, ..DefragOptions::default() });
    let options = RunOptions { window, ..RunOptions::default() };
    // The operation starts at 08:00, and the first member waits for 54 s.
    let faults = vec![(1, SimFault::OtherClientSaves(1, 54))];
    let (end, log, _) = run_plan_with(&options, None, &request, view, faults);
    assert!(matches!(end, OperationOutcome::CheckFailed(_)), "{end}");
    assert_eq!(log.defragmented, [0]);
}

#[test]
fn leader_moves_after_a_long_stall_but_not_after_a_restart() {
    for (fault, steps) in [(SimFault::LateFinish(40), 4), (SimFault::RestartInCall(40), 3)] {
        let mut view = healthy(3);
        let started_at = view.at - Duration::from_secs(3_600);
        for m in &mut view.members {
            m.metrics_mut().started_at = Some(started_at);
        }
        let request = PlanRequest::Defragment(DefragOptions::default());
        let (end, _, events) = run_plan(&request, view, vec![(2, fault)]);
        let started = events.iter().filter(|e| matches!(e, OperationEvent::StepStarted { .. })).count();
        assert_eq!((end, started), (OperationOutcome::Done, steps), "{events:#?}");
    }
}

#[test]
fn stall_that_outlasts_the_liveness_probe_stops_the_next_member() {
    use crate::model::host::liveness::LivenessProbe;
    let request = PlanRequest::Defragment(DefragOptions::default());
    for (stall, ignores_liveness_probe, calls) in [(100, false, 3), (130, false, 1), (130, true, 3)] {
        let view = ClusterEvidence { liveness_probe: Some(LivenessProbe::KUBEADM), ..healthy(3) };
        let options = RunOptions { ignores_liveness_probe, ..RunOptions::default() };
        let (end, log, _) =
            run_plan_with(&options, None, &request, view, vec![(2, SimFault::LateFinish(stall))]);
        assert_eq!(
            (log.calls.len(), end == OperationOutcome::Done),
            (calls, calls == 3),
            "{stall} s: {end:?}"
        );
    }
}
