//! When a rolling defragmentation moves the leader.

use super::*;
use crate::ops::operations::defrag::leader::MAX_EARLY_MOVES;

fn moves_leader(request: &PlanRequest, evidence: ClusterEvidence, faults: Vec<(u32, SimFault)>) -> bool {
    let (end, log, _) = run_plan(request, evidence, faults);
    assert_eq!((end, log.violations), (OperationOutcome::Done, Vec::new()));
    log.journal.iter().any(|line| line.contains("MoveLeader"))
}

#[test]
fn leader_is_moved_by_default_only_after_a_long_stall_of_a_follower() {
    for move_leader in [None, Some(true), Some(false)] {
        let defrag = PlanRequest::Defragment(DefragOptions { move_leader, ..DefragOptions::default() });
        let recover = PlanRequest::RecoverNoSpace { directory: None, keep: u64::MAX, move_leader };
        for (request, view) in [(defrag, healthy(3)), (recover, full_cluster())] {
            assert_eq!(moves_leader(&request, view.clone(), Vec::new()), move_leader == Some(true));
            let slow = vec![(2, SimFault::LateFinish(30))];
            assert_eq!(moves_leader(&request, view, slow), move_leader != Some(false));
        }
    }
}

#[test]
fn leader_is_defragmented_after_a_failed_move_if_no_client_has_a_lease() {
    let mut view = healthy(3);
    let status = view.members[0].status.as_mut().unwrap();
    status.db_size = Some(Bytes(7 << 30));
    status.db_size_in_use = Some(Bytes(6 << 30));
    let request = PlanRequest::Defragment(DefragOptions {
        members: Vec::from_iter(view.leader),
        ..DefragOptions::default()
    });
    let (end, log, _) = run_plan(&request, view, vec![(1, SimFault::RefusedMoves(9))]);
    assert_eq!((end, count_moves(&log), log.defragmented), (OperationOutcome::Done, 1, vec![0]));
}

fn count_moves(log: &SimLog) -> usize {
    log.journal.iter().filter(|line| line.starts_with("ended") && line.contains("MoveLeader")).count()
}

fn with_hidden_followers(mut evidence: ClusterEvidence) -> ClusterEvidence {
    for m in &mut evidence.members[1..] {
        m.state = MemberState::OutOfReach;
        m.has_peers = Some(true);
        m.status = None;
        m.lag = None;
    }
    evidence
}

#[test]
fn leader_with_a_lease_stalls_only_after_its_move() {
    let clusters =
        [healthy(2), healthy(3), with_hidden_followers(healthy(3)), with_hidden_followers(healthy(5))];
    for (view, move_leader, refused) in itertools::iproduct!(clusters, [None, Some(true)], 0..5) {
        let request = PlanRequest::Defragment(DefragOptions { move_leader, ..DefragOptions::default() });
        let faults = vec![(1, SimFault::ClientHasLease), (2, SimFault::RefusedMoves(refused))];
        let followers = view.responding().count() - 1;
        let (end, log, _) = run_plan(&request, view, faults);
        let is_moved = refused < MAX_EARLY_MOVES;
        assert_eq!(log.violations, [""; 0]);
        assert_eq!(count_moves(&log), MAX_EARLY_MOVES.min(refused + 1), "{:?}", log.journal);
        assert_eq!(log.defragmented.len(), followers + usize::from(is_moved));
        assert_eq!(end == OperationOutcome::Done, is_moved, "{end}");
    }
}

#[test]
fn leader_with_a_lease_stalls_if_asked_to_or_under_nospace_or_as_the_only_voter() {
    let defrag =
        |move_leader| PlanRequest::Defragment(DefragOptions { move_leader, ..DefragOptions::default() });
    let recover = PlanRequest::RecoverNoSpace { directory: None, keep: u64::MAX, move_leader: None };
    for (request, view, moves) in [
        (defrag(Some(false)), healthy(3), 0),
        (defrag(None), healthy(1), 0),
        (defrag(None), full_cluster(), MAX_EARLY_MOVES),
        (recover, full_cluster(), MAX_EARLY_MOVES),
    ] {
        let members = view.members.len();
        let faults = vec![(1, SimFault::ClientHasLease), (2, SimFault::RefusedMoves(9))];
        let (end, log, _) = run_plan(&request, view, faults);
        assert_eq!(
            (end, count_moves(&log), log.defragmented.len()),
            (OperationOutcome::Done, moves, members)
        );
    }
}

#[test]
fn failed_move_is_tried_again_with_another_voter() {
    let request =
        PlanRequest::Defragment(DefragOptions { move_leader: Some(true), ..DefragOptions::default() });
    let (_, _, events) = run_plan(&request, healthy(3), vec![(1, SimFault::RefusedMoves(1))]);
    let Some(OperationEvent::Reordered(steps)) =
        events.iter().rfind(|e| matches!(e, OperationEvent::Reordered(_)))
    else {
        panic!("{events:?}")
    };
    assert_eq!(steps.len(), 5);
    assert_ne!(steps[2].action, steps[3].action);
}

#[test]
fn move_to_a_hidden_voter_is_sent_from_the_host_of_the_leader() {
    let mut view = with_hidden_followers(healthy(3));
    let request = PlanRequest::MoveLeader { to: view.members[1].id.unwrap() };
    assert_eq!(run_plan(&request, view.clone(), Vec::new()).0, OperationOutcome::Done);
    view.leader = view.members[2].id;
    assert_eq!(crate::testing::defrag_plan(&view, &request).blocking_checks().count(), 1);
}

#[test]
fn stall_of_a_single_member_is_estimated_also_if_it_becomes_the_leader_after_the_plan() {
    // The simulated members defragment 1 GiB a second.
    for (gib, is_moved) in [(1, false), (6, true)] {
        let mut view = healthy(3);
        let status = view.members[1].status.as_mut().unwrap();
        status.db_size = Some(Bytes(7 << 30));
        status.db_size_in_use = Some(Bytes(gib << 30));
        let members = Vec::from_iter(view.members[1].id);
        let request = PlanRequest::Defragment(DefragOptions { members, ..DefragOptions::default() });
        assert_eq!(moves_leader(&request, view, vec![(1, SimFault::NewLeader(1))]), is_moved);
    }
}

#[test]
fn leader_that_is_known_to_be_slow_is_moved_after_fast_followers() {
    let mut view = healthy(3);
    let status = view.members[0].status.as_mut().unwrap();
    status.db_size = Some(Bytes(7 << 30));
    status.db_size_in_use = Some(Bytes(6 << 30));
    assert!(moves_leader(&PlanRequest::Defragment(DefragOptions::default()), view, Vec::new()));
}
