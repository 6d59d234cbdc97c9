//! The findings from the calls on the lease path.

use std::time::Duration;

use itertools::Itertools;

use super::diagnosed;
use super::history::{always, at, found, history_of, ms};
use crate::diagnose::{Diagnoser, RuleId, Sources, worst_problem_of};
use crate::model::lease_call::{LeaseCall, LeaseOutcome};
use crate::model::{ClusterEvidence, MemberView, VerdictKind};
use crate::testing::cluster_without_findings;

/// Each member has the milliseconds of its call, or `None` if that has failed. m1 is the leader.
pub(super) fn called(calls: &[Option<u64>]) -> ClusterEvidence {
    let mut view = cluster_without_findings(calls.len());
    let at = view.at;
    for (m, millis) in view.members.iter_mut().zip(calls) {
        let outcome =
            millis.map_or(LeaseOutcome::Failed, |n| LeaseOutcome::Answered(Duration::from_millis(n)));
        m.lease_call = Some(LeaseCall { at, outcome });
    }
    view
}

#[test]
fn only_the_member_with_the_problem_is_marked() {
    let cases: [(&[Option<u64>], &str); 8] = [
        (&[0, 400, 1].map(Some), "m2"),
        (&[0, 400, 410].map(Some), "m1"),
        (&[0, 400, 410, 1, 1].map(Some), "m2 m3"),
        (&[0, 400].map(Some), "m1 m2"),
        (&[0, 20, 60, 90, 120, 140, 150].map(Some), ""),
        (&[Some(0), None, Some(1)], "m2"),
        (&[Some(0), None, None], "m2 m3"),
        (&[Some(0)], ""),
    ];
    for (calls, expected) in cases {
        let view = called(calls);
        let mut findings = diagnosed(&view);
        findings.retain(|f| f.key.rule != RuleId::VoterCount);
        let marked = view.members.iter().filter(|m| worst_problem_of(&findings, m).is_some());
        assert_eq!(marked.map(MemberView::label).join(" "), expected, "{calls:?}");
    }
}

#[test]
fn problem_ends_with_a_fast_call_and_not_with_an_unknown_one() {
    for bad_call in [None, Some(400)] {
        let mut diagnoser = Diagnoser::default();
        let mut follow = |second, mut evidence: ClusterEvidence| {
            evidence.at = at(second);
            let findings = diagnoser.follow(&evidence, &Sources::default()).findings;
            findings.iter().filter(|f| f.is_problem()).map(|f| f.life.is_lasting()).collect_vec()
        };
        assert_eq!(follow(0, called(&[Some(0), bad_call, Some(1)])), [true]);
        assert_eq!(follow(5, cluster_without_findings(3)), [false]);
        assert_eq!(follow(10, called(&[0, 1, 1].map(Some))), Vec::<bool>::new());
    }
}

#[test]
fn call_during_planned_work_is_no_finding() {
    for bad_call in [None, Some(400)] {
        let view = called(&[Some(0), bad_call, Some(1)]);
        let mut diagnoser = Diagnoser::default();
        assert_eq!(diagnoser.clone().follow(&view, &Sources::default()).verdict.kind, VerdictKind::Warning);
        diagnoser.history.watched.add_operation(crate::model::TimeSpan::point(view.at));
        assert_eq!(diagnoser.follow(&view, &Sources::default()).verdict.kind, VerdictKind::Healthy);
    }
}

/// They stay high for minutes after a link was down.
#[test]
fn round_trips_of_etcd_are_no_finding() {
    let cluster = history_of(300, 5, |second, view| {
        let first = view.members[0].id.unwrap();
        view.members[1].metrics_mut().peer_rtt = vec![(first, always(ms(3_200), second.unsigned_abs()))];
    });
    assert_eq!(found(&cluster), []);
}
