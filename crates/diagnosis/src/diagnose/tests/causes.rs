//! One cause gives one finding, and hides no other problem.

use jiff::SignedDuration;

use super::incidents::with_local;
use super::{changed, clean, describe, diagnosed, findings_after, leaderless, log, quota, size};
use crate::advice::next_step::{Action, Basis};
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::incident::merge;
use crate::diagnose::{Diagnoser, Finding, Layer, MemberKey, RuleId, Sources};
use crate::model::MemberState::{Hung, NoLeader, Refused};
use crate::model::Severity::{Critical, Note, Warning};
use crate::model::host::local_etcd::{LocalEtcd, Peering};
use crate::model::host::peer_probe::PortState::{Open, Unreachable};
use crate::model::host::peer_probe::{CertificateState, PeerProbe, PortState};
use crate::model::keys::{GroupSizes, KeyGroup, KeySizes, SizeEstimate};
use crate::model::log::{Cause, LogError, LogReport};
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, Endpoint, MemberState, Revision};
use crate::testing::{test_time, with_host, with_state};

const HEALTHY: MemberState = MemberState::Ok;

fn rules(findings: &[Finding]) -> Vec<RuleId> {
    findings.iter().filter(|f| f.severity > Note).map(|f| f.key.rule).collect()
}

/// A hung member has never responded.
pub(super) fn probed(states: [MemberState; 3], ports: [PortState; 3], own: Option<usize>) -> ClusterEvidence {
    let mut view = (0..3).fold(clean(), |view, i| with_state(view, i, states[i], "why"));
    for (i, m) in view.view.members.iter_mut().enumerate() {
        if states[i] == Hung {
            m.status = None;
        }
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
        ([NoLeader, NoLeader, Refused], only_first, Some(0), &[PeerPortClosed]),
        // The firewall shuts out only this host.
        ([HEALTHY, HEALTHY, NoLeader], [Unreachable; 3], None, &[MemberNotServing]),
        ([Hung; 3], [Open; 3], None, &[RuleId::Unreachable]),
    ] {
        assert_eq!(rules(&diagnosed(&probed(states, ports, own))), expected, "{states:?} {ports:?}");
    }
    let found = diagnosed(&probed([NoLeader, NoLeader, Refused], only_first, Some(0)));
    assert!(found[0].all_observations().iter().any(|line| line.member_names() == ["m3"]), "{found:#?}");
    assert!(found[0].next.member_names().contains(&"m3".into()), "{found:#?}");
}

#[test]
fn each_failure_of_a_probe_has_its_own_cause() {
    let mut causes = Vec::new();
    for state in
        [PortState::UnknownName, PortState::Loopback, Unreachable, PortState::Timeout, PortState::Refused]
    {
        let mut view = probed([HEALTHY, HEALTHY, NoLeader], [state, state, Open], Some(2));
        for probe in &mut view.peer_probes {
            probe.url = Endpoint::parse("https://peer.test:2380").unwrap();
        }
        let found = diagnosed(&view);
        assert_eq!(rules(&found), [RuleId::PeerPortClosed]);
        causes.push(found[0].clone());
    }
    insta::assert_snapshot!(describe(causes));
}

#[test]
fn open_client_port_does_not_prove_that_etcd_runs() {
    let ports = [PortState::Refused, Open, Open];
    let mut causes = Vec::new();
    for state in [NoLeader, Hung] {
        let found = diagnosed(&probed([state, HEALTHY, HEALTHY], ports, Some(2)));
        assert_eq!(rules(&found), [RuleId::PeerPortClosed]);
        causes.push(found[0].clone());
    }
    insta::assert_snapshot!(describe(causes));
}

#[test]
fn closed_peer_port_of_a_member_that_has_exited_is_no_cause() {
    let exit_error = Some(LogError { known: Some(Cause::PortInUse), quote: "".into() });
    let log = Some(LogReport { exit_error, ..LogReport::default() });
    let view = probed([HEALTHY, HEALTHY, Hung], [Open, Open, PortState::Refused], Some(2));
    let peering = Peering { listens_at_peer_url: true, ..Peering::default() };
    let etcd = LocalEtcd { peering, log, ..LocalEtcd::default() };
    assert_eq!(rules(&diagnosed(&with_local(view, etcd))), [RuleId::LocalMemberDown]);
}

#[test]
fn logged_cause_replaces_the_outage_of_its_member_and_stands_before_that_of_others() {
    let member = MemberKey::of(&clean().members[0]);
    let mut found = diagnosed(&leaderless(2))[0].parts().to_vec();
    found.truncate(1);
    found.extend(diagnosed(&with_state(clean(), 0, Hung, "why")));
    let logged =
        log::judge(log::log(&[log::group(Cause::PeerDistrust, &[45, 35, 25, 15, 5], 0)], &[])).remove(0);
    assert_eq!((logged.layer, logged.severity), (Some(Layer::Process), Warning));
    found.push(Finding { members: vec![member], ..logged });
    let merged = merge(&clean(), found);
    assert_eq!(rules(&merged), [RuleId::LogWarning, RuleId::NoLeader]);
    assert_eq!((merged[0].severity, merged[0].parts().len()), (Critical, 2));
}

#[test]
fn outage_is_shown_until_its_cause_has_lasted() {
    let mut diagnoser = Diagnoser::default();
    diagnoser.follow(&clean(), &Sources::default());
    let mut view = probed([NoLeader; 3], [Unreachable; 3], None);
    for expected in [RuleId::NoLeader, RuleId::PeerPortClosed] {
        view.at += SignedDuration::from_secs(10);
        assert_eq!(rules(&diagnoser.follow(&view, &Sources::default()).findings), [expected]);
    }
}

#[test]
fn guessed_peer_url_needs_a_certificate_that_fits() {
    let mut view = probed([Hung; 3], [Open; 3], None);
    for probe in &mut view.peer_probes {
        probe.is_guessed = true;
        probe.certificate = Some(CertificateState::LacksAddress);
    }
    assert_eq!(rules(&diagnosed(&view)), [RuleId::Unreachable]);
    view.peer_probes[0].certificate = Some(CertificateState::Fits);
    let found = diagnosed(&view);
    assert_eq!(rules(&found), [RuleId::PeerCertificateWrong]);
    assert_eq!(found[0].line().member_names(), ["m2", "m3"]);
    assert_eq!(found[0].all_observations(), Vec::<crate::model::text::sentence::Sentence>::new());
}

/// In three hours, 200,000 revisions have filled this share of the quota.
fn filled(percent: u64, keys: u64) -> ClusterEvidence {
    changed(|view| {
        view.revision = Some(Revision(200_000));
        for i in 0..3 {
            size(view, i, percent << 20, percent << 20);
            quota(view, i, 100 << 20);
            let metrics = view.members[i].metrics_mut();
            metrics.keys = Some(keys);
            metrics.compact_revision = Some(Revision(0));
            metrics.compactions = Some(0);
            metrics.compacted_at = None;
            metrics.started_at = Some(test_time() - SignedDuration::from_hours(3));
        }
        let alarm = Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace };
        view.alarms.extend((percent == 100).then_some(alarm));
    })
}

#[test]
fn retention_is_compared_with_the_quota() {
    for (percent, mode, retention, expected) in [
        (100, "periodic", "24", Some((RuleId::AlarmNospace, "retention=45m;"))),
        (85, "periodic", "24h", Some((RuleId::QuotaNearlyFull, "retention=52m;"))),
        (85, "revision", "1000000", Some((RuleId::QuotaNearlyFull, "retention=10000;"))),
        (5, "revision", "1h", Some((RuleId::RevisionsPileUp, "retention=10000;"))),
        (60, "revision", "250000", None),
        (60, "periodic", "24h", None),
    ] {
        let found = diagnosed(&with_host(filled(percent, 10), 0, |host| {
            host.api_server_interval = Err("none");
            let flags = host.flags.as_mut().unwrap();
            flags.compaction_mode = Some(mode.into());
            flags.compaction_retention = Some(retention.into());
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

    let old = diagnosed(&filled(100, 10));
    assert_eq!(old[0].next.action(), Some(&Action::Recover), "{old:#?}");
}

#[test]
fn estimate_names_a_prefix_only_if_it_fits_the_db() {
    let (view, history) = (filled(100, 199_000), ClusterHistory::default());
    for (mib, has_prefix, action) in
        [(90, true, Action::Recover), (1, false, Action::Recover), (900, false, Action::ShowSizes)]
    {
        let groups = vec![(KeyGroup::prefix("/a/"), Bytes(mib << 20))];
        let estimate = SizeEstimate { groups, others: Bytes(10 << 20) };
        let found =
            findings_after(&view, &history, Sources { size_estimate: Some(&estimate), ..Sources::default() });
        assert_eq!((found[0].line().contains("/a/"), found[0].next.action()), (has_prefix, Some(&action)));
    }
}

#[test]
fn quota_and_keys_come_first_only_if_live_keys_are_known_to_fill_the_db() {
    let resources = ["/registry/secrets/", "/registry/configmaps/"];
    // The same estimate fits a db of old revisions, if the values that were read are not typical.
    for (keys, mib, is_known) in [(199_000, 48, true), (10, 48, false), (199_000, 25, false)] {
        let groups = resources.map(|prefix| (KeyGroup::prefix(prefix), Bytes(mib << 20))).into();
        let estimate = SizeEstimate { groups, others: Bytes(0) };
        let sources = Sources { size_estimate: Some(&estimate), ..Sources::default() };
        let found = findings_after(&filled(100, keys), &ClusterHistory::default(), sources).remove(0);
        assert!(
            ["50% is secrets", "50% is configmaps"].iter().all(|part| found.line().contains(part)),
            "{found:#?}"
        );
        // The steps against old revisions can follow.
        let steps = found.next.steps().iter().map(|step| (step.basis, step.action())).collect::<Vec<_>>();
        let mut expected = if is_known {
            vec![(Basis::Measured, None)]
        } else {
            vec![(Basis::Harmless, Some(&Action::ShowSizes)), (Basis::Conditional, None)]
        };
        // The setting and the restart come before the recovery.
        expected.extend([(Basis::Conditional, None); 2]);
        expected.push((if is_known { Basis::Conditional } else { Basis::Measured }, Some(&Action::Recover)));
        assert!(steps.starts_with(&expected), "{steps:?}");
    }
}

#[test]
fn measured_keys_are_the_cause_only_if_they_fill_the_db() {
    // Leases without keys fill the second db, and free pages take 40% of the third.
    for (in_use, live, is_cause) in [(100, 90, true), (100, 1, false), (60, 55, false)] {
        let mut view = filled(100, 199_000);
        for index in 0..3 {
            size(&mut view, index, 100 << 20, in_use << 20);
        }
        let total = GroupSizes { keys: 199_000, live: Bytes(live << 20), old: Bytes(0) };
        let sizes = KeySizes {
            at: view.at,
            member: view.members[0].id.unwrap(),
            revision: Revision(200_000),
            total,
            groups: vec![(KeyGroup::prefix("/a/"), total)],
            is_exact: true,
            largest: Vec::new(),
            most_revised: Vec::new(),
            leases_without_keys: 0,
            kept_writes: None,
        };
        let sources = Sources { key_sizes: Some(&sizes), ..Sources::default() };
        let found = findings_after(&view, &ClusterHistory::default(), sources).remove(0);
        assert_eq!(found.line().contains("live keys fill"), is_cause, "{found:#?}");
        assert_eq!(found.line().contains("/a/"), live > 1, "{found:#?}");
        assert_eq!(found.next.steps()[0].action() != Some(&Action::Recover), is_cause, "{found:#?}");
    }
}
