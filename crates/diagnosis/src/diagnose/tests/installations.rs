//! All findings on all kinds of installation.

use itertools::iproduct;
use strum::IntoEnumIterator;

use super::next_steps::{assert_clear_steps, print, with_kind};
use super::{clean, leaderless};
use crate::advice::installation::Procedure;
use crate::advice::installation::word_check::{assert_fit, foreign_words};
use crate::diagnose::{Diagnoser, Finding, RULE_GROUPS, RuleId, Sources};
use crate::model::host::local_etcd::{LocalEtcd, RunState};
use crate::model::installation::InstallationKind;
use crate::model::log::{Cause, LogError, LogReport};
use crate::model::{ClusterEvidence, MemberState, Role};
use crate::testing::with_state;

fn diagnosed(evidence: &ClusterEvidence) -> Vec<Finding> {
    let findings = Diagnoser::once(evidence, &Sources::default()).findings;
    assert_clear_steps(&findings);
    findings
}

/// Puts m3 on this host.
fn with_local_etcd(mut evidence: ClusterEvidence, etcd: LocalEtcd) -> ClusterEvidence {
    let peer_urls = evidence.members[2].peer_urls.clone();
    evidence.local_etcd = Some(LocalEtcd { name: "m3".into(), peer_urls, ..etcd }.into());
    evidence
}

#[test]
#[ignore = "make test-all: slow"]
fn each_member_state_has_the_words_of_its_kind_and_host() {
    let mut texts = Vec::new();
    let mut about_member = 0;
    let clusters = [clean(), leaderless(1), leaderless(0)];
    for (kind, state, cluster, is_learner) in
        iproduct!(InstallationKind::iter(), MemberState::iter(), clusters, [false, true])
    {
        let mut remote = with_state(cluster, 2, state, "why");
        if is_learner {
            remote.members[2].learner = true;
            remote.members[2].role = Role::Learner;
        }
        let id = remote.members[2].id;
        let running = RunState::Running { pid: None, has_deleted_db: false };
        let local = [
            ClusterEvidence { members_at_own_address: Vec::from_iter(id), ..remote.clone() },
            with_local_etcd(remote.clone(), LocalEtcd::default()),
            with_local_etcd(remote.clone(), LocalEtcd { state: running, ..LocalEtcd::default() }),
        ];
        for (view, is_local) in local.into_iter().map(|view| (view, true)).chain([(remote, false)]) {
            // etcdtop cannot read a host of Talos, so only the address shows a local member there.
            let is_local = is_local && (kind.row().can_inspect_host || view.local_etcd.is_none());
            for finding in diagnosed(&with_kind(view, kind)) {
                let text = print(&finding);
                if finding.key.member == id {
                    about_member += 1;
                    let sends_away =
                        ["that host", "its host", "on 10.0.0.3"].iter().any(|word| text.contains(word));
                    assert!(!(is_local && sends_away), "{kind}, {state:?}: {text}");
                    let is_managed = is_learner && kind.is_managed();
                    assert!(!(is_managed && text.contains("member remove")), "{kind}, {state:?}: {text}");
                }
                texts.push((kind, text));
            }
        }
    }
    assert!(about_member > 0);
    assert_fit(texts);
}

#[test]
#[ignore = "make test-all: slow"]
fn each_known_error_has_the_words_of_its_kind() {
    let cases = iproduct!(InstallationKind::iter(), Cause::iter());
    assert_fit(cases.map(|(kind, known)| {
        let exit_error = Some(LogError { known: Some(known), quote: "why".into() });
        let log = Some(LogReport { exit_error, ..LogReport::default() });
        let etcd = LocalEtcd { installation: kind.into(), log, ..LocalEtcd::default() };
        let found = diagnosed(&with_local_etcd(with_state(clean(), 2, MemberState::Refused, "why"), etcd));
        assert_eq!(found[0].key.rule, RuleId::LocalMemberDown);
        (kind, print(&found[0]))
    }));
}

#[test]
fn lost_quorum_names_the_best_copy_and_the_manual_or_the_plan() {
    for kind in InstallationKind::iter() {
        let view = with_kind(leaderless(1), kind);
        let found = diagnosed(&view).pop().unwrap();
        let text = print(&found);
        match view.installation().manual(Procedure::RecoverQuorum) {
            Some(manual) => {
                let has_best = if kind.row().can_inspect_host {
                    text.contains("etcdtop diagnose")
                } else {
                    found.next.member_names() == ["m1"]
                };
                assert!(has_best, "{kind}: {text}");
                assert!(text.ends_with(&manual.to_string()), "{kind}: {text}");
            }
            None if kind == InstallationKind::StatefulSet => {
                assert!(
                    text.contains("etcdtop snapshot save") && text.ends_with("snapshot restore FILE"),
                    "{kind}: {text}"
                );
            }
            None => assert!(text.ends_with("etcdtop recover quorum"), "{kind}: {text}"),
        }
    }
}

#[test]
fn meanings_name_no_kind() {
    for rule in RULE_GROUPS.iter().flat_map(|group| group.rules) {
        assert!(foreign_words(InstallationKind::Unknown, rule.meaning).is_empty(), "{}", rule.meaning);
    }
}
