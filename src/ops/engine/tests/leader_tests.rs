//! When a rolling defragmentation moves the leader.

use super::*;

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
fn leader_is_defragmented_although_its_automatic_move_fails() {
    let mut view = healthy(3);
    let status = view.members[0].status.as_mut().unwrap();
    status.db_size = Some(Bytes(7 << 30));
    status.db_size_in_use = Some(Bytes(6 << 30));
    let request = PlanRequest::Defragment(DefragOptions {
        members: Vec::from_iter(view.leader),
        ..DefragOptions::default()
    });
    let (end, log, events) = run_plan(&request, view, vec![(1, SimFault::RefusedCall)]);
    assert_eq!((end, log.defragmented), (OperationOutcome::Done, vec![0]));
    let note = events.iter().rev().find_map(|event| match event {
        OperationEvent::StepEnded { stats, .. } => stats.note.as_ref(),
        _ => None,
    });
    insta::assert_snapshot!(note.unwrap().to_string());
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
