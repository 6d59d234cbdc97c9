//! The verdict follows the worst finding.

use jiff::SignedDuration;

use super::{changed, clean, describe, expires_in};
use crate::diagnose::{Diagnoser, RuleId, Sources};
use crate::model::VerdictKind::{Critical, Degraded, Healthy, Warning};
use crate::model::member::SeparateCluster;
use crate::model::{ClusterEvidence, Conflict, Endpoint, MemberState, Revision, Term, VerdictKind};
use crate::testing::{cluster_without_findings, test_time, with_state};

/// Asks as a command, as the dashboard and as the fleet do.
#[track_caller]
fn verdict_of(evidence: &ClusterEvidence) -> VerdictKind {
    let once = Diagnoser::once(evidence, &Sources::default()).verdict;
    for mut diagnoser in [Diagnoser::default(), Diagnoser::brief()] {
        assert_eq!(diagnoser.follow(evidence, &Sources::default()).verdict, once);
    }
    once.kind
}

fn refused(members: usize, count: usize) -> ClusterEvidence {
    (1..=count)
        .fold(cluster_without_findings(members), |view, i| with_state(view, i, MemberState::Refused, "why"))
}

#[test]
fn members_that_are_down_degrade_the_cluster_while_a_majority_is_left() {
    assert_eq!(
        [(3, 1), (5, 2), (5, 3)].map(|(all, down)| verdict_of(&refused(all, down))),
        [Degraded, Degraded, Critical]
    );
}

#[test]
fn hung_majority_with_a_leader_is_critical_and_gets_no_restart() {
    let mut view = clean();
    for index in [1, 2] {
        view = with_state(view, index, MemberState::Hung, "why");
        view.members[index].status = None;
        view.members[index].metrics = None;
    }
    let mut texts = Vec::new();
    for open in [20, 900] {
        view.members[0].metrics_mut().open_fds = Some(open);
        view.members[0].metrics_mut().max_fds = Some(1_024);
        let found = Diagnoser::once(&view, &Sources::default());
        assert_eq!(found.verdict.kind, Critical);
        texts.push(format!("{}\n{}", found.verdict.reason, describe(&found.findings)));
    }
    insta::assert_snapshot!(texts.join("\n\n"));
}

#[test]
fn second_cluster_is_critical() {
    let mut view = refused(3, 1);
    view.members[1].separate = Some(SeparateCluster { revision: Revision(99), ..SeparateCluster::default() });
    assert_eq!(verdict_of(&view), Critical);
}

#[test]
fn certificate_is_judged_by_the_part_of_its_life_that_is_left() {
    for (left, life, expected) in [
        (30, 30, Healthy),
        (9, 30, Healthy),
        (6, 30, Warning),
        (2, 30, Critical),
        (20, 365, Warning),
        (3, 365, Critical),
    ] {
        let mut view = expires_in(left);
        view.members[0].certificate.as_mut().unwrap().not_before =
            test_time() - SignedDuration::from_hours(24 * (life - left));
        assert_eq!(verdict_of(&view), expected, "{left} of {life} days");
    }
}

#[test]
fn balancer_is_a_warning_only_if_the_members_advertise_it() {
    let hidden = |url: &str| {
        let mut view = (0..2).fold(clean(), |view, i| with_state(view, i, MemberState::OutOfReach, "why"));
        for m in &mut view.members {
            m.has_peers = Some(true);
            m.client_urls = vec![url.into()];
        }
        view.members[2].endpoint = Endpoint::parse(url).ok();
        view
    };
    assert_eq!(verdict_of(&hidden("https://10.0.0.9:2379")), Warning);
    let mut on_loopback = hidden("https://127.0.0.1:2379");
    assert_eq!(verdict_of(&on_loopback), Healthy);
    on_loopback.members[2].has_shared_endpoint = true;
    let found = Diagnoser::once(&on_loopback, &Sources::default());
    assert_eq!((found.verdict.kind, found.findings[0].key.rule), (Healthy, RuleId::SharedEndpoint));
}

#[test]
fn reasons_are_the_findings_that_the_verdict_quotes() {
    let election = changed(|v| v.conflicts.push(Conflict::LeadersDiffer { term: Term(7) }));
    for (view, expected) in [
        (clean(), None),
        (expires_in(20), Some(RuleId::CertificateExpires)),
        (expires_in(3), Some(RuleId::CertificateExpires)),
        (election, Some(RuleId::MembersDisagree)),
    ] {
        let diagnosis = Diagnoser::once(&view, &Sources::default());
        assert_eq!(
            diagnosis.reasons.iter().map(|key| key.rule).collect::<Vec<_>>(),
            Vec::from_iter(expected)
        );
        for f in &diagnosis.findings {
            assert_eq!(
                diagnosis.reasons.contains(&f.key),
                diagnosis.verdict.reason.contains(&f.line().to_string())
            );
        }
    }
}
