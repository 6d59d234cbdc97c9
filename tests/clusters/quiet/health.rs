//! Findings about speed appear for slow members, and only for them.

use std::collections::BTreeMap;
use std::time::Duration;

use etcdtop::diagnose::Finding;
use etcdtop::lab::{Load, LoadKind};
use etcdtop::model::Severity;
use etcdtop::sandbox::SandboxOptions;

use crate::common::diagnosis_watch::{diagnosis_watch, name_of};
use crate::common::proxy::{ProxyFault, peer_proxies};
use crate::common::run::{json, run_blocking};
use crate::support::cluster::{TestCluster, test_each_version};

/// Checks 25 views of a healthy cluster under load for findings above a note. `make soak` checks this for longer.
async fn check_healthy_cluster(version: &str) {
    let cluster = TestCluster::with_version(version).await;
    let _load = Load::start(&cluster, LoadKind::Kubernetes);
    let mut diagnosis_watch = diagnosis_watch(&cluster);
    diagnosis_watch.wait_healthy().await;
    let mut appearances: BTreeMap<String, u32> = BTreeMap::new();
    for _ in 0..25 {
        let before = std::mem::take(&mut diagnosis_watch.findings);
        diagnosis_watch.next_view().await;
        for f in &diagnosis_watch.findings {
            assert_eq!(f.severity, Severity::Note, "{version}: {f:#?}");
            if !before.iter().any(|old| old.key == f.key) {
                *appearances.entry(format!("{:?}", f.key)).or_default() += 1;
            }
        }
    }
    let output =
        run_blocking(&["diagnose", "--endpoints", &cluster.endpoints_text(), "--for=2s", "-o", "json"]).await;
    assert_eq!((output.code, &json(&output)["verdict"]), (0, &"healthy".into()), "{}", output.all());
    assert!(
        appearances.values().all(|times| *times == 1),
        "{version}: findings that disappear and return: {appearances:?}"
    );
}

test_each_version!(healthy_cluster_has_nothing_above_a_note, check_healthy_cluster, slow);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn only_the_slow_peer_connections_are_found() {
    let (proxies, peers) = peer_proxies().await;
    let cluster = TestCluster::start(SandboxOptions { peers, ..SandboxOptions::default() }).await;
    let mut diagnosis_watch = diagnosis_watch(&cluster);
    diagnosis_watch.wait_healthy().await;
    // etcd measures a round trip only every 30 s, and a finding needs several.
    diagnosis_watch.timeout *= 3;
    // The proxy delays requests and responses.
    proxies[2].set(ProxyFault::Delay(Duration::from_millis(100)));
    let is_about_m3 = |f: &Finding| f.severity == Severity::Warning && f.line().to_string().contains("m3");
    diagnosis_watch.wait_for_finding("round_trip", is_about_m3).await;
    let is_warning = |f: &&Finding| name_of(f) == "round_trip" && f.severity >= Severity::Warning;
    for warning in diagnosis_watch.findings.iter().filter(is_warning) {
        // Each slow link has m3 at one of its ends.
        let mut ends = [&warning.members, &warning.peers].into_iter();
        let view = &diagnosis_watch.view;
        assert!(
            ends.any(|end| matches!(&end[..], [key] if key.find(view).unwrap().label() == "m3")),
            "{warning:#?}"
        );
    }
}
