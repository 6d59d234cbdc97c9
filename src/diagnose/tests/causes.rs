//! One cause gives one finding, and hides no other problem.

use jiff::SignedDuration;

use super::{changed, clean, diagnosed, quota, size};
use crate::diagnose::explains::merge;
use crate::diagnose::{DiagnosisInput, Finding, FlapFilter, MemberKey, RuleId, findings};
use crate::model::MemberState::{Hung, NoLeader, Refused};
use crate::model::Severity::{Critical, Note, Warning};
use crate::model::keys::{KeyGroup, SizeEstimate};
use crate::model::local_etcd::PortState::{self, Open, Unreachable};
use crate::model::messages::Cause;
use crate::model::next_step::Action;
use crate::model::peer_probe::{CertificateState, PeerProbe};
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterView, Endpoint, MemberId, MemberState, Revision, Severity,
};
use crate::poll::history::ClusterHistory;
use crate::testing::{test_time, with_host, with_state};

const HEALTHY: MemberState = MemberState::Ok;

fn finding(rule: RuleId, member: u64, severity: Severity) -> Finding {
    Finding::new(rule, Some(MemberId(member)), severity, rule.as_str().into(), "", "")
}

fn rules(findings: &[Finding]) -> Vec<RuleId> {
    findings.iter().filter(|f| f.severity > Note).map(|f| f.key.rule).collect()
}

#[test]
fn cause_gets_the_severity_of_its_effect_and_keeps_both_parts() {
    let parts = [finding(RuleId::CommitSlow, 1, Warning), finding(RuleId::MemberSlow, 1, Critical)];
    let merged = merge(parts.to_vec());
    assert_eq!((rules(&merged), merged[0].severity), (vec![RuleId::CommitSlow], Critical));
    assert_eq!(merged[0].evidence, ["explains: member_slow"]);
    assert_eq!(merged[0].parts(), parts);
}

#[test]
fn slow_fsync_and_slow_commit_are_one_finding_if_they_share_a_member() {
    for (of_fsync, of_commit, member, count) in [
        (Warning, Warning, 2, 1),
        (Warning, Warning, 3, 2),
        (Note, Note, 2, 1),
        (Note, Note, 3, 2),
        (Note, Warning, 2, 2),
    ] {
        let mut commit = finding(RuleId::CommitSlow, 1, of_commit);
        commit.members.push(MemberKey::Id(MemberId(2)));
        let merged = merge(vec![finding(RuleId::FsyncSlow, member, of_fsync), commit]);
        assert_eq!(merged.len(), count, "{merged:#?}");
    }
}

#[test]
fn note_or_cause_on_another_member_hides_no_warning() {
    for cause in [finding(RuleId::CommitSlow, 1, Note), finding(RuleId::CommitSlow, 2, Warning)] {
        assert_eq!(merge(vec![cause, finding(RuleId::MemberSlow, 1, Warning)]).len(), 2);
    }
}

/// A hung member has never responded.
fn probed(states: [MemberState; 3], ports: [PortState; 3], own: Option<usize>) -> ClusterView {
    let mut view = (0..3).fold(clean(), |view, i| with_state(view, i, states[i], "why"));
    for (i, m) in view.members.iter_mut().enumerate() {
        m.status.take_if(|_| states[i] == Hung);
        view.peer_probes.push(PeerProbe {
            endpoint: m.endpoint.clone().unwrap(),
            url: Endpoint::parse(m.peer_urls[0].raw()).unwrap(),
            is_guessed: false,
            is_own: own == Some(i),
            state: ports[i],
            certificate: None,
        });
    }
    view
}

#[test]
fn closed_peer_ports_explain_only_the_members_that_wait() {
    use RuleId::{MemberNotServing, PeerPortClosed};
    let only_first = [Open, Unreachable, Unreachable];
    for (states, ports, own, expected) in [
        ([Hung; 3], only_first, Some(0), &[PeerPortClosed][..]),
        ([NoLeader, Hung, Hung], [Unreachable; 3], None, &[PeerPortClosed]),
        ([HEALTHY, HEALTHY, NoLeader], [Open, Open, Unreachable], None, &[PeerPortClosed]),
        (
            [NoLeader, NoLeader, Refused],
            only_first,
            Some(0),
            &[PeerPortClosed, RuleId::NoLeader, MemberNotServing],
        ),
        // The firewall shuts out only this host.
        ([HEALTHY, HEALTHY, NoLeader], [Unreachable; 3], None, &[MemberNotServing]),
        ([Hung; 3], [Open; 3], None, &[RuleId::Unreachable]),
    ] {
        assert_eq!(rules(&diagnosed(&probed(states, ports, own))), expected, "{states:?} {ports:?}");
    }
}

#[test]
fn each_failure_of_a_probe_has_its_own_cause() {
    for (state, line, next) in [
        (PortState::UnknownName, "cannot resolve peer.test", "DNS"),
        (PortState::Loopback, "to loopback", "/etc/hosts"),
        (Unreachable, "no route to peer.test", "ip route"),
        (PortState::Timeout, "(timeout)", "firewalls"),
        (PortState::Refused, "(refused)", "--listen-peer-urls"),
    ] {
        let mut view = probed([HEALTHY, HEALTHY, NoLeader], [state, state, Open], Some(2));
        for probe in &mut view.peer_probes {
            probe.url = Endpoint::parse("https://peer.test:2380").unwrap();
        }
        let found = diagnosed(&view);
        assert_eq!(rules(&found), [RuleId::PeerPortClosed]);
        assert!(found[0].line.contains(line) && found[0].next.to_string().contains(next), "{found:#?}");
    }
}

#[test]
fn known_cause_is_first_and_leaves_no_unknown_one() {
    let symptom = |rule| Finding { clues: vec!["not known".into()], ..finding(rule, 1, Critical) };
    for cause in [Cause::PortInUse, Cause::DbLocked, Cause::PeerNameUnknown, Cause::PeerDistrust] {
        let mut outage = symptom(RuleId::NoLeader);
        outage.members.push(MemberKey::Id(MemberId(2)));
        let logged = Finding { cause: Some(cause), ..finding(RuleId::LogWarning, 1, Warning) };
        let merged = merge(vec![outage, symptom(RuleId::MemberNotServing), logged]);
        assert_eq!(rules(&merged), [RuleId::LogWarning, RuleId::NoLeader]);
        assert!(merged.iter().all(|f| f.clues.is_empty()));
    }
}

#[test]
fn outage_is_shown_until_its_cause_has_lasted() {
    let mut view = probed([NoLeader; 3], [Unreachable; 3], None);
    let mut filter = FlapFilter::default();
    assert_eq!(rules(&filter.settle(diagnosed(&view), &view)), [RuleId::NoLeader]);
    view.at += SignedDuration::from_secs(10);
    assert_eq!(rules(&filter.settle(diagnosed(&view), &view)), [RuleId::PeerPortClosed]);
}

#[test]
fn guessed_peer_url_needs_a_certificate_that_fits() {
    let mut view = probed([Hung; 3], [Open; 3], None);
    for probe in &mut view.peer_probes {
        (probe.is_guessed, probe.certificate) = (true, Some(CertificateState::LacksAddress));
    }
    assert_eq!(diagnosed(&view)[0].clues, ["not known to etcdtop", "not read: the log of m1, m2, m3"]);
    view.peer_probes[0].certificate = Some(CertificateState::Fits);
    let found = diagnosed(&view);
    assert_eq!(rules(&found), [RuleId::PeerCertificateWrong]);
    assert_eq!(found[0].line, "the peer certificate of m2 probably lacks its address; m3 too");
    assert!(found[0].clues.is_empty());
}

/// In three hours, 200,000 revisions have filled this share of the quota.
fn filled(percent: u64, keys: u64) -> ClusterView {
    changed(|view| {
        view.revision = Some(Revision(200_000));
        for i in 0..3 {
            size(view, i, percent << 20, percent << 20);
            quota(view, i, 100 << 20);
            let metrics = view.members[i].metrics_mut();
            (metrics.keys, metrics.compact_revision) = (Some(keys), Some(Revision(0)));
            (metrics.compactions, metrics.compacted_at) = (Some(0), None);
            metrics.started_at = Some(test_time() - SignedDuration::from_hours(3));
        }
        let alarm = Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace };
        view.alarms.extend((percent == 100).then_some(alarm));
    })
}

#[test]
fn retention_is_compared_with_the_quota() {
    for (percent, mode, retention, expected) in [
        (100, "periodic", "24", Some((RuleId::AlarmNospace, "retention=45m "))),
        (85, "periodic", "24h", Some((RuleId::QuotaNearlyFull, "retention=52m "))),
        (60, "revision", "1000000", Some((RuleId::RetentionTooLong, "retention=10000 "))),
        (5, "revision", "1h", Some((RuleId::RevisionsPileUp, "counts revisions"))),
        (60, "revision", "250000", None),
        (60, "periodic", "24h", None),
    ] {
        let found = diagnosed(&with_host(filled(percent, 10), 0, |host| {
            host.api_server_interval = Err("none");
            let flags = host.flags.as_mut().unwrap();
            (flags.compaction_mode, flags.compaction_retention) = (Some(mode.into()), Some(retention.into()));
        }));
        assert_eq!(rules(&found), expected.map(|(rule, _)| rule).as_slice(), "{found:#?}");
        assert!(expected.is_none_or(|(_, next)| found[0].next.to_string().contains(next)), "{found:#?}");
    }
}

#[test]
fn contents_of_a_full_db_are_inferred_from_the_metrics() {
    let live = diagnosed(&filled(100, 199_000));
    assert_eq!(live[0].next.action(), Some(&Action::ShowSizes), "{live:#?}");
    assert_eq!(rules(&live), [RuleId::AlarmNospace]);

    let mut view = filled(100, 10);
    assert!(diagnosed(&view).iter().all(|f| !f.next.to_string().contains("API server")));
    let metrics = view.members[0].metrics_mut();
    (metrics.compactions, metrics.compacted_at) = (Some(9), Some(test_time()));
    assert!(diagnosed(&view)[0].line.contains("compactions leave 200,000 revisions"));
}

#[test]
fn estimate_names_a_prefix_only_if_it_fits_the_db() {
    let (view, history) = (filled(100, 199_000), ClusterHistory::default());
    for (mib, expected) in [(90, "about 90% is /a/"), (1, "on every member"), (900, "199,000 live keys")] {
        let groups = vec![(KeyGroup::prefix("/a/"), Bytes(mib << 20))];
        let estimate = SizeEstimate { groups, others: Bytes(10 << 20) };
        let input = DiagnosisInput { size_estimate: Some(&estimate), ..DiagnosisInput::new(&view, &history) };
        let found = findings(&input);
        assert!(found[0].line.contains(expected), "{found:#?}");
    }
}
