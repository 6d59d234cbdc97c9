use super::check::UpgradeFinding;
use super::*;
use crate::diagnose::history::ClusterHistory;
use crate::model::membership::MemberRecord;
use crate::model::metrics::Histogram;
use crate::model::{MemberId, MemberState, V2Store};
use crate::testing::{cluster_without_findings, findings_after, with_state};

/// The first member is the leader.
fn cluster(versions: [&str; 3]) -> ClusterEvidence {
    let mut view = cluster_without_findings(3);
    view.leader = view.members[0].id;
    for (m, version) in view.members.iter_mut().zip(versions) {
        m.status.as_mut().unwrap().version = version.into();
    }
    view
}

fn check(evidence: &ClusterEvidence, target: &str, stores: Vec<MemberStores>) -> Vec<UpgradeCheck> {
    let upgrade = UpgradeEvidence { stores, ..UpgradeEvidence::default() };
    check_upgrade(evidence, &Sources::default(), target.parse().ok(), &upgrade)
}

/// Lists the findings that change the exit code.
fn summary(checks: &[UpgradeCheck]) -> String {
    let problems = checks.iter().flat_map(|c| &c.findings).filter(|f| f.severity != Severity::Note);
    problems.map(|f| format!("{} {}", f.severity.as_str(), f.name)).join(", ")
}

#[test]
fn versions_must_follow_the_upgrade_guides() {
    for (version, target, expected) in [
        ("3.4.23", "3.5", ""),
        ("3.4.23", "3.6", "critical version_skipped"),
        ("3.5.25", "3.6", "critical patch_too_old"),
        ("3.5.26", "3.6", "warning patch_too_old"),
        ("3.5.32", "3.6", ""),
        ("3.6.10", "3.6", ""),
        ("3.6.10", "3.7", "critical patch_too_old"),
        ("3.6.11", "3.7", ""),
        ("3.7.0", "3.6", "critical version_too_new"),
    ] {
        assert_eq!(
            summary(&check(&cluster([version; 3]), target, Vec::new())),
            expected,
            "{version} to {target}"
        );
    }
    for (version, target) in [("3.7.4", "3.8"), ("junk", "3.7")] {
        assert_ne!(check(&cluster([version; 3]), target, Vec::new())[1].not_checked, Vec::<String>::new());
    }
    let mut view = cluster(["3.6.17"; 3]);
    view.members[0].status.as_mut().unwrap().downgrade_target = Some("3.5.0".into());
    assert_eq!(summary(&check(&view, "3.7", Vec::new())), "critical downgrade");
}

#[test]
fn defects_and_end_of_support_are_notes() {
    let notes = |version: &str| -> Vec<UpgradeFinding> {
        let all = check(&cluster([version; 3]), "", Vec::new()).into_iter().flat_map(|c| c.findings);
        all.filter(|f| f.severity == Severity::Note).collect()
    };
    assert_eq!(
        notes("3.4.23").iter().map(|f| f.name).collect_vec(),
        ["known_defects", "version_unsupported"]
    );
    for (version, text) in
        [("3.7.0", "with TLS: "), ("3.6.4", "etcd#18667"), ("3.5.25", "when you upgrade to 3.6")]
    {
        assert!(notes(version)[0].evidence.iter().any(|line| line.contains(text)), "{version}");
    }
    // No patch release fixes its only defect.
    assert!(notes("3.6.18").is_empty());
    for (version, fixed) in [("3.5.36", "3.5.37"), ("3.6.17", "3.6.18"), ("3.7.4", "3.7.5")] {
        let line = &notes(version)[0].line;
        assert!(line.contains(fixed) && line.contains(KNOWN_ON), "{line}");
        assert!(check(&cluster([fixed; 3]), "", Vec::new())[1].what.contains(KNOWN_ON));
    }
}

#[test]
fn wrong_list_on_one_member_stops_a_running_upgrade() {
    let member = |id, url: &str| MemberRecord {
        id: MemberId(id),
        name: "m".into(),
        peer_urls: vec![url.into()],
        client_urls: Vec::new(),
        is_learner: false,
    };
    let current = vec![member(1, "http://new"), member(2, "http://other")];
    let stores = [("a", current.clone()), ("b", vec![member(1, "http://old")])].map(|(label, stored)| {
        let lists = Ok(MemberLists { current: current.clone(), stored });
        MemberStores { label: label.into(), is_upgraded: false, lists, v2: Ok(V2Store::ApiOff) }
    });
    let checks = check(&cluster(["3.5.37", "3.5.37", "3.6.17"]), "3.6", stores.into());
    assert_eq!(
        summary(&checks),
        "warning versions_differ, critical member_missing, critical peer_url_changes"
    );
    insta::assert_snapshot!(format!("{}\n{}", checks[1].findings[0].next, checks[3].findings[0].line));
}

#[test]
fn next_member_is_a_follower_and_needs_a_healthy_cluster() {
    let next = |evidence: &ClusterEvidence| {
        let all = findings_after(evidence, &ClusterHistory::default(), Sources::default());
        all.into_iter().find(|f| f.key.rule.as_str() == "versions_differ").unwrap().next
    };
    let mut evidence = cluster(["3.6.9", "3.6.9", "3.6.17"]);
    let upgrade = next(&evidence);
    assert_eq!(upgrade.member_names(), ["m2", "m1"]);
    let wait = next(&with_state(evidence.clone(), 2, MemberState::Refused, ""));
    assert_eq!(wait.member_names(), ["m3", "m2", "m1"]);
    evidence.members[2].lag = Some(5_000);
    assert_eq!(next(&evidence), wait);
    insta::assert_snapshot!([upgrade, wait, next(&cluster(["3.6.10", "3.6.10", "3.7.4"]))].iter().join("\n"));
}

#[test]
fn incomplete_check_names_no_next_member() {
    let lists = Err("permission denied".into());
    let stores = [MemberStores { label: "m2".into(), is_upgraded: false, lists, v2: Ok(V2Store::ApiOff) }];
    let checks = check(&cluster(["3.5.37", "3.5.37", "3.6.17"]), "3.6", stores.into());
    insta::assert_snapshot!(checks[1].findings[0].next);
}

#[test]
fn metrics_stand_in_for_a_wal_that_was_not_read() {
    // The process has seen 3.5; its raft snapshots; its calls of fsync; the findings; whether the check is
    // complete.
    for (was_3_5, snapshots, fsyncs, expected, is_complete) in [
        (true, 0, 50, "warning no_raft_snapshot", true),
        (true, 1, 50, "", false),
        (false, 0, 50, "", false),
        (true, 2, 20_000, "", true),
    ] {
        let mut view = cluster(["3.6.17"; 3]);
        for m in &mut view.members {
            let metrics = m.metrics_mut();
            metrics.was_cluster_3_5 = was_3_5;
            metrics.raft_snapshots = Some(snapshots);
            metrics.wal_fsync = Some(Histogram { buckets: vec![(f64::INFINITY, fsyncs)] });
        }
        let checks = check_members(&view, V3_7, &UpgradeEvidence::default());
        assert_eq!(summary(&checks), expected);
        if !expected.is_empty() {
            assert!(checks[0].findings[0].next.steps()[0].text.to_string().contains("3.7.4"), "{checks:?}");
        }
        assert_eq!(checks.iter().all(|c| c.not_checked.is_empty()), is_complete, "{checks:?}");
    }
}
