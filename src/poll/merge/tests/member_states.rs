//! Members that are cut off, removed, new, or learners.

use super::*;
use crate::model::Outage;
use crate::poll::merge::former_leader::FormerLeaderDetector;

/// The majority disarms the alarm with a log entry that a cut-off member does not receive.
#[test]
fn disarmed_alarm_of_an_unreachable_member_is_removed() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    w.responds("http://10.0.0.2:2379", status(2, 1));
    let mut cut_off = status(3, 0);
    cut_off.raft_applied_index = RaftIndex(90);
    cut_off.errors = vec!["etcdserver: no leader".into(), "memberID:2 alarm:NOSPACE ".into()];
    w.responds("http://10.0.0.3:2379", cut_off.clone());
    assert_eq!((w.view().view.alarms, assess_cluster(&w.view()).kind), (vec![], VerdictKind::Degraded));
    // A new alarm counts even if not every member knows it yet.
    let mut raised = status(1, 1);
    raised.raft_applied_index = RaftIndex(101);
    raised.errors = vec!["memberID:1 alarm:NOSPACE ".into()];
    w.responds("http://10.0.0.1:2379", raised);
    assert_eq!(assess_cluster(&w.view()).kind, VerdictKind::ReadOnly);
}

/// etcd does not print an id of 0.
#[test]
fn corrupt_alarm_without_a_member_belongs_to_the_cluster() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let mut corrupt = status(1, 1);
    corrupt.errors = vec!["alarm:CORRUPT ".into()];
    w.responds("http://10.0.0.1:2379", corrupt).lists("http://10.0.0.1:2379", three()[..1].to_vec());
    let verdict = assess_cluster(&w.view());
    assert_eq!(verdict.kind, VerdictKind::Corrupt);
    insta::assert_snapshot!(verdict.reason);
}

#[test]
fn running_removed_member_is_shown_as_removed() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    let mut removed = status(3, 0);
    removed.raft_applied_index = RaftIndex(90);
    // The member lists arrive before the first `Status`.
    // Its own list still has the member, which is not a conflict between members.
    w.lists("http://10.0.0.1:2379", three()[..2].to_vec()).lists("http://10.0.0.3:2379", three());
    w.responds("http://10.0.0.1:2379", status(1, 1)).responds("http://10.0.0.2:2379", status(2, 1));
    w.responds("http://10.0.0.3:2379", removed.clone());
    w.1 += 60_000;
    w.responds("http://10.0.0.3:2379", removed);
    let view = w.view();
    let states: Vec<_> = view.members.iter().map(|m| m.state).collect();
    assert_eq!(states, [MemberState::Ok, MemberState::Ok, MemberState::Removed], "{view:#?}");
    assert_eq!((assess_cluster(&view).kind, view.conflicts.len()), (VerdictKind::Healthy, 0));
}

#[test]
fn removed_member_that_has_stopped_has_no_row_but_a_wrong_endpoint_has_one() {
    let [m1, m2, m3, wrong] = [1, 2, 3, 9].map(|host| format!("http://10.0.0.{host}:2379"));
    for has_responded in [true, false] {
        let mut w = TestMembers::typed(&[&m1, &m2, &m3, &wrong]);
        w.responds(&m1, status(1, 1)).responds(&m2, status(2, 1)).lists(&m1, three());
        if has_responded {
            w.responds(&m3, status(3, 1));
        }
        w.report(&m3, ReportBody::Failed(refused())).report(&wrong, ReportBody::Failed(refused()));
        assert_eq!(w.view().members.len(), 4);
        w.lists(&m1, three()[..2].to_vec());
        let labels: Vec<_> = w.view().members.iter().map(MemberView::label).collect();
        assert_eq!(labels, ["m1", "m2", &wrong]);
    }
}

#[test]
fn new_member_is_not_shown_as_removed_with_an_older_list() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.3:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three()[..2].to_vec());
    let mut new = status(3, 0);
    new.raft_applied_index = RaftIndex(102);
    w.responds("http://10.0.0.3:2379", new);
    assert_eq!(w.view().members.last().map(|m| m.state), Some(MemberState::NoLeader));
}

/// A learner returns no member list, and may report a dead leader.
#[test]
fn responding_learner_does_not_hide_unreachable_voters() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.4:2379"]);
    let mut learner = status(4, 1);
    learner.is_learner = true;
    w.responds("http://10.0.0.4:2379", learner)
        .report("http://10.0.0.4:2379", ReportBody::Members(Err(EtcdError::Learner)));
    w.report("http://10.0.0.1:2379", ReportBody::Failed(refused()));
    assert_eq!(assess_cluster(&w.view()).kind, VerdictKind::Unreachable);
    // With an earlier list of a voter, the voters can be counted.
    let mut list = three();
    list.push(ListedMember { learner: true, ..listed(4, "l4", "http://10.0.0.4:2379") });
    w.lists("http://10.0.0.1:2379", list);
    for dead in ["http://10.0.0.2:2379", "http://10.0.0.3:2379"] {
        w.report(dead, ReportBody::Failed(refused()));
    }
    assert_eq!(w.view().outage(), Some(Outage::QuorumLost { responding: 0, voters: 3, quorum: 2 }));
}

#[test]
fn running_defragmentation_does_not_hide_dead_members() {
    use crate::testing::{healthy, with_state};
    let alone = with_state(healthy(1), 0, MemberState::Defragmenting, "");
    assert_eq!(alone.outage(), None);
    let mut view = with_state(healthy(3), 0, MemberState::Defragmenting, "");
    for dead in [1, 2] {
        view = with_state(view, dead, MemberState::Refused, "nothing listens");
    }
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Unreachable);
}

/// `m1` was the leader in term 3 until its disk froze. The others follow `m2` in term 4.
fn frozen_leader(w: &mut TestMembers) -> ClusterEvidence {
    for (member, leader, term) in [(1, 1, 3), (2, 2, 4), (3, 2, 4)] {
        let url = format!("http://10.0.0.{member}:2379");
        w.responds(&url, MemberStatus { raft_term: Term(term), ..status(member, leader) });
    }
    w.view()
}

#[test]
fn former_leader_with_a_frozen_disk_is_not_healthy() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    w.lists("http://10.0.0.1:2379", three());
    let mut detector = FormerLeaderDetector::default();
    let view = detector.correct(frozen_leader(&mut w));
    assert_eq!(assess_cluster(&view).kind, VerdictKind::Healthy, "it may be a normal election");
    w.1 += 60_000;
    let view = detector.correct(frozen_leader(&mut w));
    let verdict = assess_cluster(&view);
    assert_eq!(verdict.kind, VerdictKind::Degraded, "{verdict:?}");
    insta::assert_snapshot!(verdict.reason);
}

#[test]
fn two_short_elections_are_not_one_long_one() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    w.lists("http://10.0.0.1:2379", three());
    let mut detector = FormerLeaderDetector::default();
    let view = detector.correct(frozen_leader(&mut w));
    assert!(detector.is_undecided(view.at), "a single look waits for more");
    w.responds("http://10.0.0.1:2379", MemberStatus { raft_term: Term(4), ..status(1, 2) });
    let view = detector.correct(w.view());
    assert!(!detector.is_undecided(view.at));
    w.1 += 60_000;
    assert_eq!(detector.correct(frozen_leader(&mut w)).members[0].state, MemberState::Ok);
}

#[test]
fn only_a_member_that_started_during_the_polls_is_new() {
    let is_new = |w: &TestMembers| w.0.is_new_member(&endpoint("http://10.0.0.3:2379"));
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", three());
    assert!(!is_new(&w), "it may have started long ago");
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379"]);
    let unstarted = [&three()[..2], &[listed(3, "", "")]].concat();
    w.responds("http://10.0.0.1:2379", status(1, 1)).lists("http://10.0.0.1:2379", unstarted);
    assert!(!is_new(&w), "it has no URL yet");
    w.lists("http://10.0.0.1:2379", three());
    assert!(is_new(&w));
    w.responds("http://10.0.0.3:2379", status(3, 1));
    assert!(!is_new(&w), "it has responded");
}

#[test]
fn responding_learner_is_not_a_quorum() {
    let mut w = TestMembers::typed(&["http://10.0.0.1:2379", "http://10.0.0.2:2379", "http://10.0.0.3:2379"]);
    let mut list = three();
    list[2].learner = true;
    w.responds("http://10.0.0.1:2379", status(1, 0)).lists("http://10.0.0.1:2379", list);
    w.report("http://10.0.0.2:2379", ReportBody::Failed(refused()));
    let mut learner = status(3, 1);
    learner.is_learner = true;
    w.responds("http://10.0.0.3:2379", learner);
    let view = w.view();
    assert_eq!(
        (view.leader, view.outage()),
        (None, Some(Outage::QuorumLost { responding: 1, voters: 2, quorum: 2 })),
        "{view:#?}"
    );
}

#[test]
fn remedy_of_a_tls_error_is_kept_until_the_member_responds() {
    let url = "http://10.0.0.1:2379";
    let mut w = TestMembers::typed(&[url]);
    w.report(url, ReportBody::Failed(EtcdError::tls("expired", Some("renew it"))));
    assert_eq!(w.view().members[0].detail, Some("expired: renew it".into()));
    assert_eq!(w.view().members[0].remedy_steps, ["renew it".into()]);
    w.responds(url, status(1, 1));
    assert_eq!(w.view().members[0].remedy_steps, []);
}
