//! Each rule on data that it must find, and all rules on a healthy cluster.

mod advice;
mod causes;
mod culprits;
mod defragmentations;
mod growth;
mod history;
mod incidents;
mod installations;
mod lease_path;
mod local_member;
mod log;
mod mixin;
mod network_look_alikes;
mod next_steps;
mod rule_table;
mod settings;
mod signals;
mod sizes;
mod steady;
mod verdicts;

use std::borrow::Borrow;
use std::time::Duration;

use self::next_steps::findings_after;
use super::verdict::verdict;
use super::{Finding, RuleId, Sources};
use crate::advice::next_step::{Action, Reader};
use crate::diagnose::history::ClusterHistory;
use crate::model::host::MemberHost;
use crate::model::member::{ClockOffset, PeerCertificate};
use crate::model::{
    Alarm, AlarmKind, Bytes, ClusterEvidence, ClusterId, Conflict, ConnectionFlags, Endpoint, MemberState,
    MemberView, Revision, Role, Sentence, Severity, Term, VerdictKind,
};
use crate::testing::{free_disk, healthy, test_time, with_host, with_state};

fn read_signals(evidence: &ClusterEvidence, history: &ClusterHistory) -> Vec<super::readings::Reading> {
    super::readings::read_signals(evidence, history, &super::Timeline::new(evidence, history))
}

fn diagnosed(evidence: &ClusterEvidence) -> Vec<Finding> {
    findings_after(evidence, &ClusterHistory::default(), Sources::default())
}

/// Three members without a finding. (The first member of the usual test view is fragmented.)
/// Returns the texts of findings, for a stored output.
fn describe(findings: impl IntoIterator<Item: Borrow<Finding>>) -> String {
    let mut lines = Vec::new();
    for finding in findings {
        let f: &Finding = finding.borrow();
        lines.push(format!("{}: {}", f.severity.as_str(), f.full_line()));
        lines.extend(f.all_observations().iter().map(|line| format!("  {line}")));
        let steps = f.next.steps().iter().map(|step| step.print(Reader::Shell, &ConnectionFlags::default()));
        lines.extend(steps.map(|step| format!("  - {step}")));
    }
    lines.join("\n")
}

fn clean() -> ClusterEvidence {
    let mut view = healthy(3);
    for m in &mut view.members {
        if let Some(s) = &mut m.status {
            s.db_size = Some(Bytes(300 << 20));
        }
    }
    view
}

fn changed(change: impl FnOnce(&mut ClusterEvidence)) -> ClusterEvidence {
    let mut view = clean();
    change(&mut view);
    // Their metrics are current.
    view.members.iter_mut().for_each(|m| m.metrics_at = Some(test_time()));
    view
}

fn size(evidence: &mut ClusterEvidence, index: usize, size: u64, in_use: u64) {
    if let Some(s) = &mut evidence.members[index].status {
        s.db_size = Some(Bytes(size));
        s.db_size_in_use = Some(Bytes(in_use));
    }
}

fn quota(evidence: &mut ClusterEvidence, index: usize, quota: u64) {
    if let Some(s) = &mut evidence.members[index].status {
        s.db_quota = Some(Bytes(quota));
    }
}

fn version(evidence: &mut ClusterEvidence, index: usize, version: &str) {
    if let Some(s) = &mut evidence.members[index].status {
        s.version = version.into();
    }
}

fn all_versions(text: &str) -> ClusterEvidence {
    changed(|v| (0..3).for_each(|i| version(v, i, text)))
}

fn expires_in(days: i64) -> ClusterEvidence {
    changed(|v| {
        let not_after = test_time().checked_add(jiff::SignedDuration::from_hours(24 * days)).unwrap();
        v.members[0].certificate = Some(PeerCertificate {
            of_client: None,
            subject: "CN=m1".into(),
            not_before: jiff::Timestamp::UNIX_EPOCH,
            not_after,
            authority: None,
        });
    })
}

/// Three members without a leader. The first `responding` of them respond.
fn leaderless(responding: usize) -> ClusterEvidence {
    let state = |i| if i < responding { MemberState::NoLeader } else { MemberState::Refused };
    (0..3).fold(clean(), |view, i| with_state(view, i, state(i), "why"))
}

#[test]
fn lost_quorum_is_one_finding_with_its_members_and_their_steps() {
    let found = diagnosed(&leaderless(1));
    let [lost, last_resort] = found.as_slice() else { panic!("{found:#?}") };
    assert_eq!(lost.key.rule, RuleId::QuorumLost);
    assert_eq!(
        lost.all_observations().iter().map(Sentence::member_names).collect::<Vec<_>>(),
        [["m2"], ["m3"]]
    );
    assert_eq!(lost.next.member_names(), ["m1", "m2", "m3"]);
    assert!(last_resort.is_alternative() && !last_resort.is_problem());
}

#[test]
fn note_about_a_signal_is_evidence_of_a_lost_quorum() {
    let view = with_host(leaderless(1), 0, |host| host.memory.as_mut().unwrap().swapped = Bytes(1 << 30));
    let found = diagnosed(&view);
    assert!(found[0].parts().iter().any(|f| f.key.subject.as_deref() == Some("swap")), "{found:#?}");
    assert!(found.iter().all(|f| f.signal.is_none()), "{found:#?}");
}

#[test]
fn failed_member_gets_no_advice_to_change_the_members() {
    let mut learner = clean();
    learner.members[2].learner = true;
    learner.members[2].role = Role::Learner;
    for (view, index, rule) in [(learner, 2, "learner"), (healthy(1), 0, "voter_count")] {
        assert!(diagnosed(&view).iter().any(|f| f.key.rule.as_str() == rule));
        let found = diagnosed(&with_state(view, index, MemberState::Refused, "why"));
        assert_eq!(found.len(), 1, "{found:#?}");
    }
}

#[test]
fn restart_of_members_waits_for_a_failed_voter() {
    for (days, has_to_wait) in [(20, true), (3, true), (-1, false)] {
        let found = diagnosed(&with_state(expires_in(days), 1, MemberState::Refused, "why"));
        assert_eq!(found[1].next.steps()[0].text.member_names() == ["m2"], has_to_wait, "{found:#?}");
    }
}

#[test]
fn refused_credentials_are_not_a_network_finding() {
    let refused = with_state(leaderless(0), 1, MemberState::Auth, "user or password is wrong");
    let found = diagnosed(&refused);
    assert_eq!(found[0].key.rule.as_str(), "unreachable");
    assert!(found[0].next.to_string().contains("--user"), "{found:#?}");
}

#[test]
fn running_member_that_this_host_cannot_reach_is_a_note() {
    let mut view = with_state(clean(), 1, MemberState::OutOfReach, "nothing listens on 10.0.0.2:2379");
    view.members[1].has_peers = Some(true);
    let found = diagnosed(&view);
    assert_eq!(found.len(), 1, "{found:#?}");
    assert_eq!(found[0].severity, Severity::Note);
    assert_eq!(found[0].key.rule, RuleId::MemberOutOfReach);
    assert_eq!(found[0].key.subject.as_deref(), Some("running"));
    assert_eq!(found[0].line().member_names(), ["m2"]);
    assert!(found[0].next.to_string().contains("--endpoints"), "{found:#?}");
}

#[test]
fn members_near_their_quota_share_one_finding() {
    const MIB: u64 = 1 << 20;
    let view = changed(|v| (0..3).for_each(|i| size(v, i, (1_700 + 100 * i as u64) * MIB, 1_600 * MIB)));
    let found = diagnosed(&view);
    assert_eq!(found.len(), 1, "{found:#?}");
    assert_eq!(found[0].line().member_names(), ["m1", "m2", "m3"]);
    assert!(found[0].line().contains("93%"), "{found:#?}");
    assert_eq!(found[0].all_evidence().len(), 3, "{found:#?}");
}

#[test]
fn healthy_cluster_has_no_finding() {
    assert_eq!(diagnosed(&clean()), []);
}

#[test]
#[allow(clippy::too_many_lines)] // a table
fn each_rule_finds_its_problem() {
    const MIB: u64 = 1 << 20;
    let cases = vec![
        ("member_not_serving", Severity::Critical, with_state(clean(), 1, MemberState::Hung, "accepts TCP")),
        ("member_not_serving", Severity::Note, with_state(clean(), 1, MemberState::Starting, "since 3 s")),
        ("member_not_serving", Severity::Critical, with_state(clean(), 1, MemberState::Restarting, "again")),
        ("quorum_lost", Severity::Critical, leaderless(1)),
        ("no_leader", Severity::Critical, leaderless(2)),
        ("unreachable", Severity::Critical, leaderless(0)),
        (
            "member_defragmented",
            Severity::Warning,
            with_state(clean(), 1, MemberState::Defragmenting, "since 3 s"),
        ),
        ("voter_count", Severity::Note, changed(|v| v.members.truncate(2))),
        ("voter_count", Severity::Note, changed(|v| v.members.truncate(1))),
        (
            "learner",
            Severity::Note,
            changed(|v| {
                v.members[2].learner = true;
                v.members[2].role = Role::Learner;
            }),
        ),
        ("versions_differ", Severity::Warning, changed(|v| version(v, 1, "3.5.20"))),
        ("version_known_bad", Severity::Warning, all_versions("3.5.4")),
        (
            "members_disagree",
            Severity::Warning,
            changed(|v| v.conflicts.push(Conflict::LeadersDiffer { term: Term(7) })),
        ),
        ("certificate_expires", Severity::Warning, expires_in(20)),
        ("certificate_expires", Severity::Critical, expires_in(3)),
        (
            "alarm_corrupt",
            Severity::Critical,
            changed(|v| {
                let member = v.members[0].id.unwrap();
                v.alarms.push(Alarm { member, kind: AlarmKind::Corrupt });
            }),
        ),
        ("quota_nearly_full", Severity::Warning, changed(|v| size(v, 0, 1_750 * MIB, 1_700 * MIB))),
        ("quota_nearly_full", Severity::Critical, changed(|v| size(v, 0, 2_000 * MIB, 1_900 * MIB))),
        ("quota_setting", Severity::Warning, changed(|v| quota(v, 1, 1 << 30))),
        ("quota_setting", Severity::Note, changed(|v| (0..3).for_each(|i| quota(v, i, 9 << 30)))),
        ("fragmented", Severity::Warning, changed(|v| size(v, 0, 500 * MIB, 200 * MIB))),
        ("unusual_signal", Severity::Warning, changed(|v| v.members[1].lag = Some(2_001))),
        (
            "alarm_nospace",
            Severity::Critical,
            changed(|v| {
                let member = v.members[0].id.unwrap();
                v.alarms.push(Alarm { member, kind: AlarmKind::NoSpace });
            }),
        ),
        (
            "stray_endpoint",
            Severity::Critical,
            changed(|v| {
                v.conflicts.push(Conflict::OtherCluster {
                    endpoint: Endpoint::parse("10.9.9.9:2379").unwrap(),
                    cluster_id: ClusterId(7),
                });
            }),
        ),
        (
            "shared_endpoint",
            Severity::Note,
            changed(|v| {
                v.conflicts.push(Conflict::Proxy { endpoint: Endpoint::parse("10.9.9.9:23790").unwrap() });
            }),
        ),
        ("member_out_of_reach", Severity::Warning, with_state(clean(), 1, MemberState::OutOfReach, "why")),
        (
            "members_disagree",
            Severity::Critical,
            changed(|v| {
                let member = v.members[1].id.unwrap();
                v.conflicts.push(Conflict::MemberListsDiffer { member });
            }),
        ),
        (
            "stray_endpoint",
            Severity::Warning,
            changed(|v| {
                let mut stray = MemberView::unknown(test_time());
                stray.state = MemberState::Refused;
                stray.endpoint = Endpoint::parse("10.9.9.9:2379").ok();
                v.members.push(stray);
            }),
        ),
        (
            "versions_differ",
            Severity::Warning,
            changed(|v| {
                v.members[0].status.as_mut().unwrap().downgrade_target = Some("3.5.0".into());
            }),
        ),
        (
            "metrics_missing",
            Severity::Note,
            changed(|v| {
                v.members[0].metrics_error =
                    Some(crate::model::MetricsError::Other("/metrics returns status 404".into()));
            }),
        ),
        (
            "revisions_pile_up",
            Severity::Note,
            changed(|v| {
                v.members[0].metrics_mut().compact_revision = Some(Revision(1_185_022));
            }),
        ),
        (
            "revisions_pile_up",
            Severity::Warning,
            changed(|v| {
                let metrics = v.members[0].metrics_mut();
                metrics.compact_revision = Some(Revision(0));
                metrics.compactions = Some(0);
                metrics.started_at = test_time().checked_sub(jiff::SignedDuration::from_mins(76)).ok();
            }),
        ),
    ];
    for (rule, severity, view) in cases {
        let found = diagnosed(&view);
        let hit = found.iter().find(|f| f.key.rule.as_str() == rule);

        assert_eq!(hit.map(|f| f.severity), Some(severity), "{rule}: {found:#?}");
        assert!(found.is_sorted_by_key(|f| std::cmp::Reverse(f.severity)), "worst first: {found:#?}");
    }
}

#[test]
fn value_below_its_threshold_gives_no_finding() {
    const MIB: u64 = 1 << 20;
    for view in [
        expires_in(31),
        // Half is free, but the file is small and far from its quota.
        changed(|v| (0..3).for_each(|i| size(v, i, 190 * MIB, 90 * MIB))),
        changed(|v| size(v, 0, 500 * MIB, 310 * MIB)),
        changed(|v| v.members[1].lag = Some(1_000)),
        changed(|v| {
            let metrics = v.members[0].metrics_mut();
            metrics.open_fds = Some(600);
            metrics.max_fds = Some(1_000);
            metrics.proposals_pending = Some(100);
            // Much more than in use, but not enough to matter.
            metrics.resident_memory = Some(Bytes(1 << 30));
            metrics.compact_revision = Some(Revision(1_185_023));
        }),
        // The ranges of both clocks overlap.
        changed(|v| {
            v.members[0].clock = Some(ClockOffset { low: -0.2, high: 0.9 });
            v.members[1].clock = Some(ClockOffset { low: 1.8, high: 2.9 });
        }),
    ] {
        assert_eq!(diagnosed(&view), []);
    }
}

/// The state of each voter, and the first advice.
#[test]
fn first_next_step_depends_on_the_member_states() {
    use MemberState::{Hung, NoLeader, Ok, Refused};
    let learner = |mut evidence: ClusterEvidence| {
        evidence.members[2].learner = true;
        evidence.members[2].role = Role::Learner;
        evidence
    };
    let of = |states: [MemberState; 3]| {
        (0..3).fold(clean(), |evidence, i| with_state(evidence, i, states[i], "why"))
    };
    let found = [
        of([Ok, Ok, Hung]),
        of([Hung, Hung, Hung]),
        of([Refused, Hung, Hung]),
        of([NoLeader, Refused, Refused]),
        learner(of([Refused, Refused, Ok])),
    ]
    .map(|evidence| diagnosed(&evidence));
    assert!(
        found.iter().flatten().flat_map(|f| f.next.commands()).all(|line| !line.contains("member promote"))
    );
    insta::assert_snapshot!(describe(found.iter().map(|all| &all[0])));
}

#[test]
fn tls_error_is_one_finding_with_its_remedy() {
    let reason = "the server's certificate is signed by an unknown authority: use --cacert with the right CA";
    let mut view = (0..3).fold(clean(), |view, i| with_state(view, i, MemberState::Tls, reason));
    view.members[0]
        .set_remedy(Some("signed by an unknown authority".into()), &["use --cacert with the right CA"]);
    let found = diagnosed(&view);
    let critical: Vec<_> = found.iter().filter(|f| f.severity == Severity::Critical).collect();
    assert_eq!(critical.len(), 1, "{critical:#?}");
    assert_eq!(critical[0].next.to_string(), "use --cacert with the right CA");
    assert!(critical[0].line().ends_with("signed by an unknown authority"), "{critical:#?}");
}

#[test]
fn only_defragmentation_by_another_client_is_a_warning() {
    let view = with_state(clean(), 1, MemberState::Defragmenting, "being defragmented for 3 s");
    let found = diagnosed(&view);
    assert_eq!(found[0].key.rule, RuleId::MemberDefragmented);
    assert_eq!(verdict(&view, &found).0.reason, found[0].line());
    let mut history = ClusterHistory::default();
    history.defragmented_by_us = view.members[1].id;
    assert_eq!(findings_after(&view, &history, Sources::default()), []);
}

/// `health` and `status` poll once and have no history.
#[test]
fn response_slower_than_the_election_timeout_is_a_finding() {
    let took = |millis| {
        let mut view = with_state(clean(), 1, MemberState::Slow, "Status took long");
        view.members[1].latency = Some(Duration::from_millis(millis));
        verdict(&view, &diagnosed(&view)).0.kind
    };
    assert_eq!((took(700), took(1_500)), (VerdictKind::Healthy, VerdictKind::Warning));
}

#[test]
fn running_removed_member_is_reported() {
    let mut view = with_state(clean(), 2, MemberState::Removed, "not in the member list");
    view.members[2].listed = false;
    let found = diagnosed(&view);
    let removed = found.iter().find(|f| f.key.rule.as_str() == "stray_endpoint").unwrap();
    assert_eq!(removed.key.member, view.members[2].id);
    assert_eq!(verdict(&view, &found).0.kind, VerdictKind::Warning);
}

/// The dashboard must have a key for every action of a finding.
#[test]
fn findings_offer_each_maintenance_action() {
    let views = [
        leaderless(1),
        changed(|v| (0..3).for_each(|i| size(v, i, 1_990 << 20, 1_900 << 20))),
        changed(|v| {
            let member = v.members[0].id.unwrap();
            v.alarms.push(Alarm { member, kind: AlarmKind::NoSpace });
        }),
        changed(|v| size(v, 0, 900 << 20, 600 << 20)),
    ];
    let found: Vec<_> = views.iter().flat_map(diagnosed).collect();
    let offered: Vec<_> = found.iter().filter_map(|f| f.next.action()).collect();
    for action in [&Action::SaveSnapshot, &Action::Compact(1_000), &Action::Defragment, &Action::Disarm] {
        assert!(offered.contains(&action), "{action:?}: {offered:?}");
    }
}

#[test]
fn share_of_an_unknown_memory_limit_is_unknown() {
    for limit in [Ok(None), Err("its cgroup is not visible")] {
        let view = with_host(clean(), 0, |host| host.memory_limit = limit);
        let signals = super::Diagnoser::once(&view, &Sources::default()).signals;
        let is_known = signals.iter().any(|r| r.signal.name == "memory_limit" && r.now.is_some());
        assert_eq!(is_known, limit.is_ok());
    }
}

#[test]
fn host_rules_find_full_disk_memory_limit_and_missing_compaction() {
    let found = |change: &dyn Fn(&mut MemberHost)| {
        let view = with_host(changed(|view| size(view, 0, 300 << 20, 300 << 20)), 0, change);
        diagnosed(&view).iter().map(|f| (f.key.rule.as_str(), f.severity)).collect::<Vec<_>>()
    };
    assert_eq!(found(&free_disk(364)), []);
    assert_eq!(found(&free_disk(363)), [("disk_nearly_full", Severity::Warning)]);
    assert_eq!(found(&free_disk(63)), [("disk_nearly_full", Severity::Critical)]);
    assert_eq!(found(&|host| host.disk = Err(crate::model::host::DiskError::TimedOut)), []);
    assert_eq!(found(&|host| host.memory_limit = Ok(Some(Bytes(130 << 20)))), []);
    assert_eq!(
        found(&|host| host.memory_limit = Ok(Some(Bytes(120 << 20)))),
        [("unusual_signal", Severity::Warning)]
    );
    for (retention, expected) in [("0", &[("revisions_pile_up", Severity::Note)][..]), ("10m", &[])] {
        let flags = |host: &mut MemberHost| {
            host.api_server_interval = Ok("0m0s".into());
            host.flags.as_mut().unwrap().compaction_retention = Some(retention.into());
        };
        assert_eq!(found(&flags), expected);
    }
}
