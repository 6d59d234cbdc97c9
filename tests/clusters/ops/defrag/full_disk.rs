//! The disk of a member becomes full after etcdtop has checked it.

use std::fs;
use std::path::Path;

use etcdtop::host::binaries::Binaries;
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::held_call::HeldCall;
use crate::common::job::JobHost;
use crate::common::process::install;
use crate::common::proxy::endpoints_of;
use crate::support::cluster::{NEWEST, TestCluster, behind_proxies, binaries};
use crate::support::operate::fill;

const MIB: usize = 1 << 20;

/// Each member gets a small disk for its db, which only its own mount namespace has.
const WRAPPER: &str = r#"#!/bin/sh
for flag; do
  case $flag in --data-dir=*) export SNAP="${flag#*=}/member/snap" ;; esac
done
exec unshare -m sh -c 'mkdir -p "$SNAP" && mount -t tmpfs -o size=32m,mode=700 none "$SNAP" && exec "$@"' sh ETCD "$@"
"#;

fn with_small_disks(version: &str, directory: &Path) -> Binaries {
    crate::support::tools::require_ignored("root");
    let real = binaries(version);
    fs::write(directory.join("script"), WRAPPER.replace("ETCD", real.etcd.to_str().unwrap())).unwrap();
    install(&directory.join("script"), &directory.join("etcd"));
    Binaries { etcd: directory.join("etcd"), ..real }
}

/// Leaves 1 MiB: enough for the commits of etcd, but not for a copy of its db.
fn fill_disks(cluster: &TestCluster) {
    for member in cluster.members() {
        let snap = cluster.directory().join(&member.name).join("member/snap");
        let snap = format!("/proc/{}/root{}", member.pid().unwrap(), snap.display());
        let disk = rustix::fs::statvfs(&snap).unwrap();
        let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
        fs::write(format!("{snap}/filler"), vec![0; free - MIB]).unwrap();
    }
}

/// Returns the report, and the number of members that still run.
async fn defragment_on_full_disks(version: &str) -> (Value, usize) {
    let directory = tempfile::tempdir().unwrap();
    let binaries = Some(with_small_disks(version, directory.path()));
    let (cluster, proxies) = behind_proxies(SandboxOptions { binaries, ..SandboxOptions::default() }).await;
    fill(&cluster, 32, 1, 100);
    cluster.wait_for_followers();
    let mut call = HeldCall::new(&proxies, "Defragment");
    let job = JobHost::new(endpoints_of(&proxies));
    let mut running = job.start(&["defrag", "--yes", "--continue-on-error"]);
    running.while_running(call.wait()).await;
    fill_disks(&cluster);
    drop(call);
    let (code, report, err) = running.wait_for_exit().await;
    assert_eq!(code, 1, "{report}\n{err}");
    (report, (0..3).filter(|member| cluster.metrics(*member).is_some()).count())
}

fn count_not_started(report: &Value) -> usize {
    report["steps"].as_array().unwrap().iter().filter(|step| step["state"] == "not_started").count()
}

/// The etcd 3.5 of the tests is older than 3.5.17.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn crash_of_the_member_is_reported_and_ends_the_run() {
    let (report, running) = defragment_on_full_disks("3.5").await;
    assert_eq!((running, count_not_started(&report)), (2, 2), "{report}");
    assert!(report["checks"].to_string().contains("etcd#18810"), "{report}");
    assert!(report["reason"].as_str().unwrap().contains(" is down"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn run_continues_on_a_release_that_survives() {
    let (report, running) = defragment_on_full_disks(NEWEST).await;
    assert_eq!((running, count_not_started(&report)), (3, 0), "{report}");
    assert!(!report.to_string().contains("etcd#18810"), "{report}");
}
