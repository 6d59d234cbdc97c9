use std::sync::Arc;

use super::*;
use crate::model::Part;
use crate::model::metrics::Histogram;
use crate::model::{Alarm, AlarmKind, Bytes, MemberId, MemberState, Revision};
use crate::ops::operations::compact::is_in_use_updated;
use crate::ops::plan::VerifyLevel;
use crate::ops::plan::conditions::Condition::{Failed, Met, NotYet};
use crate::ops::plan::conditions::{MAX_LAG, lag};
use crate::ops::plan::run_options::Permille;
use crate::testing::{healthy, with_state};

fn check_before(cluster: ClusterId, action: &StepAction, evidence: &ClusterEvidence) -> Condition {
    let plan = Plan { cluster, ..crate::testing::defrag_plan(&healthy(3), &PlanRequest::HashCheck) };
    super::check_before(&plan, action, &StepInput::new(Arc::new(evidence.clone()), Vec::new()))
}

fn can_defragment(evidence: &ClusterEvidence, member: MemberId, confirmed: &[MemberId]) -> Condition {
    defrag::checks::can_defragment(&StepInput::new(Arc::new(evidence.clone()), confirmed.to_vec()), member)
}

fn cluster() -> ClusterId {
    healthy(1).cluster_id.unwrap()
}

fn id(evidence: &ClusterEvidence, i: usize) -> MemberId {
    evidence.members[i].id.unwrap()
}

#[test]
fn defragmentation_needs_healthy_voters() {
    let view = healthy(3);
    let action = StepAction::Defragment { member: id(&view, 1) };
    assert_eq!(check_before(cluster(), &action, &view), Met);
    let hung = with_state(healthy(3), 2, MemberState::Hung, "accepts TCP");
    assert!(
        matches!(check_before(cluster(), &action, &hung), NotYet(r) if r.reason.contains("m3") && r.reason.parts().contains(&Part::Value("accepts TCP".into())))
    );
    let mut lagging = healthy(3);
    lagging.members[0].lag = Some(MAX_LAG + 1);
    assert!(matches!(check_before(cluster(), &action, &lagging), NotYet(_)));
    let mut corrupt = healthy(3);
    corrupt.alarms = vec![Alarm { member: id(&view, 0), kind: AlarmKind::Corrupt }];
    assert!(matches!(check_before(cluster(), &action, &corrupt), Failed(_)));
    let mut full = healthy(3);
    full.alarms = vec![Alarm { member: id(&view, 0), kind: AlarmKind::NoSpace }];
    assert_eq!(check_before(cluster(), &action, &full), Met, "it is the way out of NOSPACE");
    let mut removed = healthy(3);
    removed.members.remove(1);
    assert!(matches!(check_before(cluster(), &action, &removed), Failed(_)));
    assert!(matches!(check_before(ClusterId(1), &action, &view), Failed(_)), "another cluster");
}

#[test]
fn lag_is_unknown_without_status_of_the_same_time() {
    let mut view = healthy(3);
    let now = crate::testing::test_time();
    for (i, m) in view.members.iter_mut().enumerate() {
        let polled_at = now + jiff::SignedDuration::from_secs(i64::from(i == 2));
        m.status_requested_at = Some(polled_at);
        m.status_at = Some(polled_at);
        m.lag = None;
    }
    assert!(lag(&view, &view.members[0]).is_some());
    assert_eq!(lag(&view, &view.members[2]), None);
}

#[test]
fn later_status_of_the_leader_proves_only_that_a_slow_follower_has_caught_up() {
    for (state, entries, expected) in
        [(MemberState::Slow, 7, Some(7)), (MemberState::Slow, 5_000, None), (MemberState::Hung, 7, None)]
    {
        let mut view = healthy(3);
        let committed = view.members[0].status.as_ref().unwrap().raft_index;
        let earlier = view.members[0].status_time().unwrap() - jiff::SignedDuration::from_millis(600);
        let slow = &mut view.members[2];
        slow.state = state;
        slow.lag = None;
        slow.status_requested_at = Some(earlier);
        slow.status_at = Some(earlier);
        slow.status.as_mut().unwrap().raft_applied_index.0 = committed.0 - entries;
        assert_eq!(lag(&view, &view.members[2]), expected, "{state:?}, {entries}");
    }
}

#[test]
fn one_voter_of_five_may_be_down_but_not_two() {
    let action = |evidence: &ClusterEvidence| StepAction::Defragment { member: id(evidence, 1) };
    let check = |evidence: &ClusterEvidence| check_before(cluster(), &action(evidence), evidence);
    for state in [MemberState::Refused, MemberState::Hung, MemberState::Unstarted] {
        let one = with_state(healthy(5), 4, state, "down");
        assert_eq!(check(&one), Met, "{state:?}");
        assert_ne!(check(&with_state(one, 3, MemberState::Refused, "down")), Met);
        assert_ne!(check(&with_state(healthy(4), 3, state, "down")), Met, "three of four are the quorum");
    }
    let other = with_state(healthy(5), 4, MemberState::Defragmenting, "by another client");
    assert!(matches!(check(&other), NotYet(refusal) if refusal.reason.contains("m5")));
    assert!(
        matches!(check(&with_state(healthy(5), 1, MemberState::Hung, "")), NotYet(_)),
        "the member itself"
    );
}

#[test]
fn defragmentation_waits_for_snapshot_of_its_member() {
    let mut view = healthy(3);
    view.members[1].metrics_mut().snapshots_started = Some(1);
    let check = |i: usize| check_before(cluster(), &StepAction::Defragment { member: id(&view, i) }, &view);
    assert!(matches!(check(1), NotYet(refusal) if refusal.reason.contains("m2")));
    assert_eq!(check(2), Met);
}

/// The `Status` of a slow leader is newer than that of its followers and cannot be compared with theirs.
#[test]
fn slow_leader_does_not_block_steps() {
    let mut view = healthy(3);
    let later = view.at.checked_add(std::time::Duration::from_secs(3)).unwrap();
    let leader = &mut view.members[0];
    leader.state = MemberState::Slow;
    leader.status_at = Some(later);
    let status = leader.status.as_mut().unwrap();
    status.raft_index.0 += 50_000;
    status.raft_applied_index = status.raft_index;
    for m in &mut view.members {
        m.lag = None;
    }
    let move_leader = StepAction::MoveLeader { from: id(&view, 0), to: id(&view, 1) };
    assert_eq!(check_before(cluster(), &move_leader, &view), Met);
    let defragment = StepAction::Defragment { member: id(&view, 1) };
    assert_eq!(check_before(cluster(), &defragment, &view), Met);
    view.members[1].status.as_mut().unwrap().raft_applied_index.0 -= MAX_LAG + 1;
    assert!(
        matches!(check_before(cluster(), &defragment, &view), NotYet(refusal) if refusal.reason.contains("1,001 entries"))
    );
    assert_eq!(
        check_before(cluster(), &move_leader, &view),
        Met,
        "the old leader waits until the new one has caught up"
    );
}

#[test]
fn nospace_is_only_disarmed_below_the_quota() {
    let with_sizes = |size: u64, in_use: u64| {
        let mut evidence = healthy(3);
        for m in &mut evidence.members {
            if let Some(s) = &mut m.status {
                s.db_quota = Some(Bytes(1_000));
                s.db_size = Some(Bytes(size));
                s.db_size_in_use = Some(Bytes(in_use));
            }
        }
        evidence.alarms = vec![Alarm { member: id(&evidence, 0), kind: AlarmKind::NoSpace }];
        evidence
    };
    let check = |evidence: &ClusterEvidence| {
        let below = Permille::default();
        check_before(
            cluster(),
            &StepAction::Disarm { member: None, alarm: AlarmKind::NoSpace, below },
            evidence,
        )
    };
    assert_eq!(check(&with_sizes(899, 100)), Met);
    assert!(
        matches!(check(&with_sizes(900, 499)), Failed(s) if s.to_string().contains("defrag --auto-disarm"))
    );
    // A defragmentation alone would leave little room, so the alarm would return soon.
    let mut mostly_in_use = with_sizes(990, 500);
    assert!(matches!(check(&mostly_in_use), Failed(s) if s.to_string().contains("recover nospace")));
    mostly_in_use.compact_revision = mostly_in_use.revision;
    assert!(matches!(check(&mostly_in_use), Failed(s) if s.to_string().contains("defrag --auto-disarm")));
    assert!(
        matches!(check(&with_sizes(990, 950)), Failed(s) if s.to_string().contains("--quota-backend-bytes"))
    );
    // A member that is down is ignored, and a learner cannot be defragmented.
    let mut one_full = with_sizes(100, 100);
    one_full.members[2].status.as_mut().unwrap().db_size = Some(Bytes(990));
    assert_eq!(check(&with_state(one_full.clone(), 2, MemberState::Refused, "")), Met);
    one_full.members[2].learner = true;
    assert!(
        matches!(check(&one_full), Failed(s) if s.to_string().contains("m3") && s.to_string().contains("promote"))
    );
    let mut both = with_sizes(100, 100);
    let member = id(&both, 1);
    both.alarms.push(Alarm { member, kind: AlarmKind::Corrupt });
    assert!(matches!(check(&both), Failed(s) if s.to_string().contains("CORRUPT")));
}

#[test]
fn only_future_revisions_cannot_be_compacted() {
    let view = healthy(3);
    let check = |r: i64| check_before(cluster(), &StepAction::Compact { revision: Revision(r) }, &view);
    assert_eq!(check(1_284_000), Met);
    assert!(matches!(check(1_285_024), Failed(s) if s.to_string().contains("future")));
    assert_eq!(check(1_280_000), Met, "already compacted: the step is not needed");
}

#[test]
fn size_in_use_is_updated_three_commits_after_compaction() {
    let with_commits = |commits: [u64; 3]| {
        let mut view = healthy(3);
        for (m, n) in view.members.iter_mut().zip(commits) {
            let counted = Histogram { buckets: vec![(0.1, n), (f64::INFINITY, n)] };
            m.metrics_mut().backend_commit = Some(counted);
            m.metrics_mut().started_at = Some(crate::testing::test_time());
        }
        view
    };
    let compacted = with_commits([10, 20, 30]);
    let is_updated = |now: &ClusterEvidence| is_in_use_updated(&compacted, &now.members[1]);
    assert!(is_updated(&with_commits([13, 23, 33])));
    let mut now = with_commits([13, 22, 33]);
    assert!(!is_updated(&now));
    // The member was restarted.
    now.members[1].metrics_mut().started_at = Some(jiff::Timestamp::UNIX_EPOCH);
    assert!(is_updated(&now));
    now.members[1].metrics = None;
    assert!(is_updated(&now), "there is nothing to wait for");
}

#[test]
fn snapshot_needs_no_quorum() {
    let mut view = healthy(3);
    view.leader = None;
    view.members[0].state = MemberState::NoLeader;
    let action = StepAction::Snapshot {
        member: id(&view, 0),
        file: "/x".into(),
        numbered: false,
        hold_policy: crate::snapshot::HoldPolicy::Hold,
        before: None,
        verify: VerifyLevel::Full,
    };
    assert_eq!(check_before(cluster(), &action, &view), Met);
}

/// The defragmentation is the way out, and the member itself still votes.
#[test]
fn full_cluster_with_dead_voter_can_be_defragmented() {
    let mut view = with_state(healthy(3), 2, MemberState::Refused, "nothing listens");
    let member = id(&view, 1);
    assert!(matches!(can_defragment(&view, member, &[]), NotYet(_)));
    view.alarms = vec![Alarm { member, kind: AlarmKind::NoSpace }];
    assert_eq!(can_defragment(&view, member, &[]), Met);
    let lost = with_state(view, 0, MemberState::Hung, "accepts TCP");
    assert!(matches!(can_defragment(&lost, member, &[]), NotYet(_)));
}

#[test]
fn hidden_leader_is_named_only_if_no_follower_is_missing() {
    for (leader, follower) in [(1, 2), (2, 1)] {
        let mut view = healthy(3);
        view.leader = Some(id(&view, leader));
        for m in &mut view.members[1..] {
            m.state = MemberState::OutOfReach;
            m.has_peers = Some(true);
        }
        let mut confirmed = Vec::new();
        for missing in [follower, leader] {
            let NotYet(refusal) = can_defragment(&view, id(&view, 0), &confirmed) else {
                panic!("it does not wait")
            };
            let named: Vec<_> = refusal.reason.members().map(|m| m.name.clone()).collect();
            assert_eq!(named, [view.members[missing].label()], "{refusal}");
            confirmed.push(id(&view, missing));
        }
    }
}

#[test]
fn removal_of_a_dead_voter_names_the_voter_with_an_unknown_lag() {
    let mut view = with_state(healthy(3), 1, MemberState::Refused, "nothing listens");
    view.leader = Some(id(&view, 0));
    view.members[2].lag = None;
    view.members[2].status = None;
    let change = crate::ops::operations::member::MemberChange::RemoveMember { member: id(&view, 1) };
    let found = crate::ops::operations::member::checks::check_before(cluster(), &view, &change);
    assert!(
        matches!(&found, NotYet(refusal) if refusal.reason.contains("m3") && !refusal.reason.contains("m2")),
        "{found:?}"
    );
}

#[test]
fn only_a_dialog_confirms_a_replacement_with_the_name() {
    let view = healthy(3);
    let old = &view.members[2];
    let member = old.id.unwrap();
    let new = crate::ops::operations::member::NewMember::from_view(old);
    let request = PlanRequest::Member(MemberRequest::Replace { member, name: new.name.clone(), new });
    let plan = crate::testing::defrag_plan(&view, &request);
    assert_eq!(dialog_names(&plan, &view)[0], "m3");
    assert_eq!(prompt_names(&plan, &view), [member.to_string()]);
}
