//! The next step of a finding follows from its cause.

use super::{describe, findings_after};
use crate::advice::next_step::{Action, Basis, NextStep};
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::{Finding, Sources};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::installation::{Installation, InstallationKind};
use crate::model::member::{CertificateAuthority, PeerCertificate};
use crate::model::metrics::Histogram;
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterEvidence, Endpoint, MemberState, Revision, Role, Severity,
};
use crate::testing::{cluster_without_findings, test_time};

const MIB: u64 = 1 << 20;

/// Three healthy members that a test changes, with current metrics.
fn changed(change: impl FnOnce(&mut ClusterEvidence)) -> ClusterEvidence {
    let mut view = cluster_without_findings(3);
    change(&mut view);
    view.members.iter_mut().for_each(|m| m.metrics_at = Some(test_time()));
    view
}

fn sizes(evidence: &mut ClusterEvidence, index: usize, size: u64, in_use: u64, quota: u64) {
    let status = evidence.members[index].status.as_mut().unwrap();
    let bytes = |mib: u64| Some(Bytes(mib * MIB));
    status.db_size = bytes(size);
    status.db_size_in_use = bytes(in_use);
    status.db_quota = bytes(quota);
}

fn raise_nospace(evidence: &mut ClusterEvidence, index: usize) {
    let member = evidence.members[index].id.unwrap();
    evidence.alarms.push(Alarm { member, kind: AlarmKind::NoSpace });
}

fn found(evidence: &ClusterEvidence, rule: &str) -> Finding {
    let all = findings_after(evidence, &ClusterHistory::default(), Sources::default());
    let of_rule = all.iter().find(|f| f.key.rule.as_str() == rule);
    of_rule.unwrap_or_else(|| panic!("no {rule}: {all:#?}")).clone()
}

#[test]
fn nospace_with_a_small_quota_recommends_raising_it() {
    let mut view = changed(|v| (0..3).for_each(|i| sizes(v, i, 18, 17, if i == 1 { 16 } else { 2_048 })));
    let nearly_full = found(&view, "quota_nearly_full");
    raise_nospace(&mut view, 1);
    for f in [nearly_full, found(&view, "alarm_nospace")] {
        assert_eq!(f.next.member_names(), ["m2"]);
        assert!(
            ["--quota-backend-bytes", "2.00 GiB"].iter().all(|value| f.next.to_string().contains(value)),
            "{f:?}"
        );
        assert_eq!(f.next.action(), None, "no compaction helps: {f:?}");
    }
    let critical = findings_after(&view, &ClusterHistory::default(), Sources::default());
    assert_eq!(critical.iter().filter(|f| f.severity == Severity::Critical).count(), 1, "{critical:#?}");
    let differ = found(&view, "quota_setting");
    assert_eq!(differ.line().member_names(), ["m2", "m3"]);
}

#[test]
fn nospace_with_equal_quotas_recommends_recovery() {
    let full = changed(|v| {
        (0..3).for_each(|i| sizes(v, i, 18, 17, 16));
        raise_nospace(v, 1);
    });
    assert_eq!(found(&full, "alarm_nospace").next.action(), Some(&Action::Recover));
    let over = changed(|v| raise_nospace(v, 1));
    assert_eq!(found(&over, "alarm_nospace").next.action(), Some(&Action::Disarm));
}

#[test]
fn nospace_names_the_member_with_free_pages() {
    let view = changed(|v| {
        (0..3).for_each(|i| sizes(v, i, if i == 1 { 64 } else { 10 }, 10, 64));
        raise_nospace(v, 1);
    });
    let f = found(&view, "alarm_nospace");
    assert!(f.line().contains("10 MiB") && f.line().contains("64 MiB"), "{f:?}");
    assert_eq!(f.next.action(), Some(&Action::Recover));
}

#[test]
fn learner_changes_the_advice_on_voters() {
    let mut view = cluster_without_findings(3);
    for (index, rule) in [(2, "voter_count"), (1, "voter_count")] {
        view.members[index].learner = true;
        view.members[index].role = Role::Learner;
        assert_eq!(found(&view, rule).next.member_names(), [view.members[index].label()]);
    }
}

#[test]
fn nospace_of_a_member_that_is_down_is_not_over() {
    let view = changed(|v| {
        raise_nospace(v, 1);
        v.members[1].state = MemberState::Refused;
        v.members[1].status = None;
    });
    let f = found(&view, "alarm_nospace");
    assert_eq!(f.next.member_names(), ["m2"]);
    assert_eq!(f.next.action(), None, "it would be raised again");
    assert!(!view.is_below_quota_again());
}

#[test]
fn revisions_that_pile_up_ask_for_the_cause_first() {
    let view = changed(|v| {
        v.members.iter_mut().for_each(|m| m.metrics_mut().compact_revision = Some(Revision(5)));
        v.connection.installation = InstallationKind::Kubeadm;
    });
    let f = found(&view, "revisions_pile_up");
    insta::assert_snapshot!(describe([f]));
}

#[test]
fn next_step_for_a_full_quota_depends_on_its_contents() {
    // Db size 2,048 MiB, then: in use, kept revisions, live keys.
    for (size, in_use, kept, keys, action) in [
        (1_900, 600, 50, 1_000, Some(&Action::Defragment)),
        (1_900, 1_850, 900_000, 1_000, Some(&Action::Compact(1_000))),
        (1_900, 1_850, 1_001, 5, Some(&Action::Compact(100))),
        (1_900, 1_850, 558, 5, Some(&Action::Compact(100))),
        (1_900, 1_850, 50, 1_000, Some(&Action::ShowSizes)),
    ] {
        let view = changed(|v| {
            for i in 0..3 {
                sizes(v, i, size, in_use, 2_048);
                let head = v.revision.unwrap().0;
                let metrics = v.members[i].metrics_mut();
                metrics.keys = Some(keys);
                metrics.compact_revision = Some(Revision(head - kept));
            }
        });
        let f = found(&view, "quota_nearly_full");
        assert_eq!(f.next.action(), action, "{f:?}");
    }
}

#[test]
fn negative_quota_means_no_limit() {
    let view = changed(|v| {
        for m in &mut v.members {
            m.status.as_mut().unwrap().db_quota = None;
            m.metrics_mut().has_unlimited_quota = true;
        }
    });
    let f = found(&view, "quota_setting");
    assert_eq!((f.severity, f.key.subject.as_deref(), f.measurement), (Severity::Note, Some("large"), None));
    let one = changed(|v| {
        v.members[2].status.as_mut().unwrap().db_quota = None;
        v.members[2].metrics_mut().has_unlimited_quota = true;
    });
    assert_eq!(found(&one, "quota_setting").line().member_names(), ["m1", "m3"]);
}

#[test]
fn fragmented_learner_is_promoted_first() {
    let learner = |fragmented: &[usize]| {
        changed(|v| {
            v.members[2].learner = true;
            v.members[2].role = Role::Learner;
            for i in fragmented {
                sizes(v, *i, 900, 300, 2_048);
            }
        })
    };
    let f = found(&learner(&[2]), "fragmented");
    assert_eq!(f.next.action(), None);
    insta::assert_snapshot!(describe([&f]));
    assert_eq!(f.severity, Severity::Note);
    let f = found(&learner(&[1, 2]), "fragmented");
    assert_eq!(f.line().member_names(), ["m2"], "etcd defragments no learner");
}

#[test]
fn no_defragmentation_is_recommended_while_a_member_is_hung() {
    let mut view = changed(|v| sizes(v, 0, 1_200, 300, 2_048));
    for (state, action) in [(MemberState::Ok, Some(&Action::Defragment)), (MemberState::Hung, None)] {
        view.members[1].state = state;
        assert_eq!(found(&view, "fragmented").next.action(), action, "{state:?}");
    }
}

/// The usual case after many keys were deleted and compacted.
#[test]
fn large_file_with_little_data_gives_a_warning_with_its_memory() {
    let view = changed(|v| {
        sizes(v, 0, 1_485, 45, 2_048);
        v.members[0].metrics_mut().resident_memory = Some(Bytes(1_690 << 20));
    });
    let f = found(&view, "fragmented");
    assert_eq!((f.severity, f.next.action()), (Severity::Warning, Some(&Action::Defragment)), "{f:?}");
    assert!(f.line().contains("97%") && f.line().contains("1.41 GiB"), "{f:?}");
    assert!(f.all_evidence()[0].contains("45 MiB") && f.all_evidence()[1].contains("1.65 GiB"), "{f:?}");
}

#[test]
fn reclaimable_space_of_an_earlier_poll_comes_with_its_period_and_the_current_value() {
    let mut history = ClusterHistory::default();
    history.push(&changed(|v| sizes(v, 0, 1_000, 200, 2_048)));
    let view = changed(|v| sizes(v, 0, 1_000, 400, 2_048));
    let all = findings_after(&view, &history, Sources::default());
    insta::assert_snapshot!(describe(all));
}

#[test]
fn moving_a_slow_leader_is_recommended_only_with_a_faster_disk() {
    let fsyncs = |count: u64, slow: bool| {
        let fast = if slow { 0 } else { count };
        Some(Histogram { buckets: vec![(0.004, fast), (0.6, count), (f64::INFINITY, count)] })
    };
    for (followers_are_slow, moves_leader) in [(false, true), (true, false)] {
        let mut history = ClusterHistory::default();
        let mut view = cluster_without_findings(3);
        for second in 0..60_u32 {
            view.at = test_time().checked_add(jiff::SignedDuration::from_secs(second.into())).unwrap();
            let now = view.at;
            for (i, m) in view.members.iter_mut().enumerate() {
                m.metrics_at = Some(now);
                m.metrics_mut().wal_fsync = fsyncs(u64::from(second) * 10, i == 0 || followers_are_slow);
            }
            history.push(&view);
        }
        let all = findings_after(&view, &history, Sources::default());
        let leader = all.iter().find(|f| f.key.subject.as_deref() == Some("fsync")).unwrap();
        assert_eq!(matches!(leader.next.action(), Some(Action::MoveLeader(_))), moves_leader, "{leader:?}");
    }
}

#[test]
fn learner_that_catches_up_has_no_lag_finding() {
    let view = changed(|v| {
        v.members[2].learner = true;
        v.members[2].role = Role::Learner;
        v.members[2].lag = Some(50_000);
    });
    let worst = findings_after(&view, &ClusterHistory::default(), Sources::default())
        .iter()
        .map(|f| f.severity)
        .max();
    assert_eq!(worst, Some(Severity::Note));
}

fn versions(versions: [&str; 3]) -> ClusterEvidence {
    changed(|v| {
        for (m, version) in v.members.iter_mut().zip(versions) {
            m.status.as_mut().unwrap().version = version.into();
        }
    })
}

#[test]
fn mixed_versions_finding_names_upgrade_or_downgrade() {
    let mut view = versions(["3.6.17", "3.7.4", "3.7.4"]);
    let upgrade = found(&view, "versions_differ");
    for m in &mut view.members {
        m.status.as_mut().unwrap().downgrade_target = Some("3.6.0".into());
    }
    let downgrade = found(&view, "versions_differ");
    let downgrades = findings_after(&view, &ClusterHistory::default(), Sources::default());
    assert_eq!(
        downgrades.iter().filter(|f| f.key.subject.as_deref() == Some("downgrade")).count(),
        1,
        "it is one for all members"
    );
    // Early releases of 3.5 give 3.6 a wrong member list.
    let early = found(&versions(["3.5.16", "3.5.16", "3.6.17"]), "versions_differ");
    insta::assert_snapshot!(describe([upgrade, downgrade, early]));
}

#[test]
fn only_a_release_that_corrupts_data_is_a_finding() {
    let f = found(&versions(["3.5.4"; 3]), "version_known_bad");
    assert_eq!((f.severity, f.next.action()), (Severity::Warning, Some(&Action::HashCheck)));
    assert!(f.next.to_string().contains("3.5"), "{f:?}");

    for version in ["3.4.23", "3.5.6", "3.6.4", "3.7.0"] {
        let all = findings_after(&versions([version; 3]), &ClusterHistory::default(), Sources::default());
        assert_eq!(all, [], "{version}");
    }
}

fn certificate(days: i64, authority: Option<CertificateAuthority>) -> PeerCertificate {
    let not_after = test_time().checked_add(jiff::SignedDuration::from_hours(24 * days)).unwrap();
    PeerCertificate {
        subject: "CN=m1".into(),
        not_before: jiff::Timestamp::UNIX_EPOCH,
        not_after,
        authority,
        of_client: None,
    }
}

#[test]
fn own_client_certificate_is_judged_as_the_others() {
    for (days, expected) in [(2, vec![Severity::Critical]), (20, vec![Severity::Warning]), (40, vec![])] {
        let PeerCertificate { not_before, not_after, .. } = certificate(days, None);
        let of_client =
            Some(crate::model::member::ClientCertificate { path: "/a.crt".into(), not_before, not_after });
        let mut view = crate::testing::cluster_without_findings(3);
        for m in &mut view.members {
            m.certificate = Some(PeerCertificate { of_client: of_client.clone(), ..certificate(300, None) });
        }
        let found = crate::diagnose::Diagnoser::once(&view, &Sources::default()).findings;
        assert_eq!(found.iter().map(|f| f.severity).collect::<Vec<_>>(), expected, "{days}");
    }
}

#[test]
fn expiring_ca_is_one_finding_for_all_members() {
    let not_after = test_time().checked_add(jiff::SignedDuration::from_hours(24 * 5)).unwrap();
    let authority = CertificateAuthority { subject: "CN=etcd-ca".into(), not_after };
    let view = changed(|v| {
        for m in &mut v.members {
            m.certificate = Some(certificate(300, Some(authority.clone())));
        }
    });
    let all = findings_after(&view, &ClusterHistory::default(), Sources::default());
    let [f] = all.as_slice() else { panic!("{all:#?}") };
    assert_eq!((f.key.rule.as_str(), f.severity), ("certificate_expires", Severity::Critical));
    assert_eq!(f.key.subject.as_deref(), Some("CN=etcd-ca"));
    assert!(f.line().contains("5 d"), "{f:?}");
}

/// `is_of_member` is false if only `--cacert` has the CA.
fn steps_for_ca(days_left: i64, is_of_member: bool) -> NextStep {
    let not_after = certificate(days_left, None).not_after;
    let authority = CertificateAuthority { subject: "CN=etcd-ca".into(), not_after };
    let view = changed(|v| {
        v.members[0].certificate = Some(certificate(300, Some(authority.clone())));
        if is_of_member {
            let mut etcd = LocalEtcd::default();
            etcd.peering.authority = Some(authority.clone());
            *v = super::incidents::with_local(v.clone(), etcd);
        }
    });
    found(&view, "certificate_expires").next
}

#[test]
fn members_restart_only_with_new_certificates_once_their_ca_has_expired() {
    for (days_left, is_restart_first) in [(5, true), (-1, false)] {
        let next = steps_for_ca(days_left, true);
        next.assert_short_steps();
        let position = |verb| next.steps().iter().position(|s| s.text.to_string().starts_with(verb)).unwrap();
        assert_eq!(position("restart") < position("issue"), is_restart_first, "{next}");
    }
}

#[test]
fn ca_file_of_a_client_can_be_an_old_copy() {
    for is_of_member in [true, false] {
        let next = steps_for_ca(5, is_of_member);
        assert_eq!(next.steps().iter().any(|step| step.basis == Basis::Measured), is_of_member, "{next}");
    }
}

#[test]
fn unstarted_member_does_not_turn_stopped_members_into_a_network_problem() {
    let view = changed(|v| {
        v.members.iter_mut().for_each(|m| m.state = MemberState::Refused);
        v.members[2].state = MemberState::Unstarted;
    });
    insta::assert_snapshot!(describe([found(&view, "unreachable")]));
}

#[test]
fn unstarted_voter_is_removed_by_its_id() {
    let view = changed(|v| {
        v.members[2].state = MemberState::Unstarted;
        v.members[2].name = "".into();
    });
    let command = found(&view, "member_not_serving").next.command(&view.connection).unwrap();
    assert!(command.ends_with(&format!("member remove {}", view.members[2].id.unwrap())), "{command}");
}

#[test]
fn advice_for_a_hung_member_names_its_host_and_not_a_tunnel() {
    for (advertised, endpoint, host) in [
        ("https://cp2.example:2380", "127.0.0.1:12379", Some("cp2.example")),
        ("https://cp2.example:2380", "bastion:12379", Some("cp2.example")),
        ("http://localhost:2380", "10.1.1.2:2379", Some("10.1.1.2")),
        ("http://0.0.0.0:2380", "10.1.1.2:2379", Some("10.1.1.2")),
        ("unix:///run/peer", "unix:///run/etcd", None),
        ("http://127.0.0.1:2380", "127.0.0.1:2379", None),
    ] {
        let view = changed(|v| {
            let m = &mut v.members[1];
            m.state = MemberState::Hung;
            m.endpoint = Some(Endpoint::parse(endpoint).unwrap());
            m.peer_urls = vec![advertised.into()];
            m.client_urls = Vec::new();
        });
        let next = found(&view, "member_not_serving").next;
        assert_eq!(next.steps()[0].host, host.map(Into::into), "{advertised}, {endpoint}");
    }
}

#[test]
fn endpoint_of_a_replaced_member_may_belong_to_the_new_one() {
    let mut view = cluster_without_findings(4);
    view.members[3].listed = false;
    view.members[3].state = MemberState::Refused;
    let before = found(&view, "stray_endpoint");
    view.members[2].learner = true;
    view.members[2].state = MemberState::Unstarted;
    insta::assert_snapshot!(describe([before, found(&view, "stray_endpoint")]));
}

#[test]
fn quota_advice_for_a_static_pod_names_kubeadm_config() {
    let mut view = changed(|v| (0..3).for_each(|i| sizes(v, i, 18, 17, if i == 1 { 16 } else { 2_048 })));
    for installation in
        [Installation::from(InstallationKind::Systemd), Installation::from(InstallationKind::Kubeadm)]
    {
        view.local_etcd =
            Some(LocalEtcd { installation: installation.clone(), ..LocalEtcd::default() }.into());
        for rule in ["quota_nearly_full", "quota_setting"] {
            assert_eq!(
                found(&view, rule).next.to_string().contains("kubeadm-config"),
                installation.kind == InstallationKind::Kubeadm
            );
        }
    }
}

#[test]
fn word_for_the_quota_fits_the_size_of_now() {
    let with_size = |size| changed(|v| (0..3).for_each(|i| sizes(v, i, size, 1, 100)));
    let findings = [found(&with_size(90), "quota_nearly_full")];
    let labels = [10, 90, 135].map(|size| {
        let view = with_size(size);
        crate::diagnose::member_problem(&view, &findings, &view.members[0]).map(|(_, label)| label)
    });
    assert_eq!(labels, [None, Some("near quota"), Some("over quota")]);
}

#[test]
fn memory_of_all_of_k3s_is_no_finding() {
    for (kind, count) in [("k3s", 0), ("rke2", 1), ("k0s", 1)] {
        let cluster = super::history::history_of(0, 1, |_, view| {
            view.connection.installation = kind.parse().unwrap();
            view.members[0].metrics_mut().resident_memory = Some(Bytes(3 << 30));
            view.members[0].metrics_mut().db_size = Some(Bytes(300 << 20));
        });
        assert_eq!(super::history::found(&cluster).len(), count, "{kind}");
    }
}
