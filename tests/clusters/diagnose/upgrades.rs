//! Upgrades and downgrades with `upgrade-check`. The tests follow the advice, and then start the new version.

use std::process::Command;

use etcdtop::model::ClusterEvidence;
use etcdtop::model::cluster::upgrade::{cluster_version, minor_of};
use etcdtop::model::version::flags::unsupported_flags;
use etcdtop::model::version::{MinorVersion, V3_5, V3_6, V3_7};
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::job::JobHost;
use crate::common::watch::PollWatch;
use crate::common::{wait_for, wait_timeout};
use crate::ops::member::{listed, start};
use crate::support::cluster::{TestCluster, binaries};

const PATCHED: &str = "3.5-patched";
const TIMEOUT: &str = "--command-timeout=60s";

async fn start_single(version: &str, flags: &[&str]) -> (TestCluster, JobHost) {
    let (version, extra_args) = (Some(version.into()), flags.iter().map(ToString::to_string).collect());
    let options = SandboxOptions { members: 1, version, extra_args, ..SandboxOptions::default() };
    let cluster = TestCluster::start(options).await;
    let job = JobHost::new(cluster.endpoints_text());
    (cluster, job)
}

async fn restart(cluster: &mut TestCluster, index: usize, version: &str) {
    cluster.shut_down(index).await;
    cluster.restart_as(index, binaries(version)).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
}

/// Waits until the data of all running members has this version. They must run 3.6 or later.
pub fn wait_for_version(cluster: &TestCluster, version: &str) {
    let running =
        cluster.members().iter().filter(|m| m.pid().is_some()).map(|m| m.client.raw()).collect::<Vec<_>>();
    let mut status = Command::new(binaries("3.6").etcdctl);
    status.args(["endpoint", "status", "-w", "json", "--endpoints", &running.join(",")]);
    let text = format!(r#""storageVersion":"{version}.0""#);
    wait_for(&text, || {
        let output = String::from_utf8(status.output().unwrap().stdout).unwrap();
        (output.matches(&text).count() == running.len()).then_some(())
    });
}

/// A new cluster has a leader before it has a version. If a member starts after the election, the version is 3.0 for some seconds.
async fn wait_for_cluster_version(cluster: &TestCluster) {
    let has_version = |view: &ClusterEvidence| {
        cluster_version(view).is_some_and(|version| view.members.iter().all(|m| minor_of(m) == Some(version)))
    };
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    watch.wait_until("the cluster version", has_version).await;
}

/// Runs `upgrade-check`, and returns its findings.
async fn findings(job: &JobHost, to: &str) -> Vec<Value> {
    findings_with(job, &["--to", to]).await
}

async fn findings_with(job: &JobHost, flags: &[&str]) -> Vec<Value> {
    let arguments = [&["upgrade-check", TIMEOUT, "-o", "json"], flags].concat();
    let report = crate::common::run::json(&job.run(&arguments).await);
    let checks = report["checks"].as_array().unwrap();
    checks.iter().flat_map(|check| check["findings"].as_array().unwrap()).cloned().collect()
}

async fn finding(job: &JobHost, to: &str, name: &str) -> Option<Value> {
    findings(job, to).await.into_iter().find(|f| f["name"] == name)
}

async fn expect_no_critical(job: &JobHost, to: &str) {
    let found = findings(job, to).await;
    assert!(found.iter().all(|f| f["severity"] != "critical"), "{found:?}");
}

async fn expect_removed_flag(job: &JobHost, to: &str, flag: &str) {
    let found = finding(job, to, "flag_removed").await.unwrap();
    assert_eq!(found["severity"], "critical");
    assert!(found["line"].to_string().contains(&format!("m1 runs with {flag}")), "{found}");
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn entries_of_3_5_stop_3_7_3_until_a_raft_snapshot() {
    let (mut cluster, job) = start_single(PATCHED, &[]).await;
    wait_for_cluster_version(&cluster).await;
    restart(&mut cluster, 0, "3.6").await;
    wait_for_version(&cluster, "3.6");
    let found = finding(&job, "3.7", "wal_has_3_5_entries").await.unwrap();
    assert_eq!(found["severity"], "warning");
    assert!(found["next"].to_string().contains("restart m1 with 3.6 and --snapshot-count=1"), "{found}");
    // The check uses these values for a member on another host.
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let view = watch.wait_until("the metrics", |view| view.members.iter().any(|m| m.metrics.is_some())).await;
    let metrics = view.members[0].metrics.as_ref().unwrap();
    assert_eq!(
        (metrics.cluster_version, metrics.was_cluster_3_5, metrics.raft_snapshots),
        (Some(V3_6), true, Some(0))
    );

    cluster.shut_down(0).await;
    cluster.restart_as(0, binaries("3.7")).unwrap();
    wait_for("the panic", || (!cluster.is_running(0)).then_some(()));
    let log = std::fs::read_to_string(cluster.directory().join("m1.log")).unwrap();
    assert!(log.contains("unmarshal should never fail"), "{log}");
    let diagnosis =
        job.run(&["diagnose", "--log", cluster.directory().join("m1.log").to_str().unwrap()]).await;
    assert!(diagnosis.out.contains("3.7.4"), "{}", diagnosis.all());

    cluster.set_flag(0, "--snapshot-count", "1");
    restart(&mut cluster, 0, "3.6").await;
    cluster.remove_flag(0, "--snapshot-count");
    restart(&mut cluster, 0, "3.6").await;
    // After a restart, etcd can report the storage version 3.5 for some seconds.
    wait_for_version(&cluster, "3.6");
    expect_no_critical(&job, "3.7").await;
    assert_eq!(finding(&job, "3.7", "wal_has_3_5_entries").await, None);
    restart(&mut cluster, 0, "3.7").await;
    wait_for_version(&cluster, "3.7");
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn removed_flag_blocks_the_upgrade_until_it_is_replaced() {
    let (mut cluster, job) = start_single("3.6", &["--experimental-initial-corrupt-check=true"]).await;
    wait_for_version(&cluster, "3.6");
    let next = finding(&job, "3.7", "flag_removed").await.unwrap()["next"].to_string();
    assert!(next.contains("--feature-gates=InitialCorruptCheck=true"), "{next}");
    expect_removed_flag(&job, "3.7", "--experimental-initial-corrupt-check").await;

    cluster.remove_flag(0, "--experimental-initial-corrupt-check");
    cluster.set_flag(0, "--feature-gates", "InitialCorruptCheck=true");
    restart(&mut cluster, 0, "3.6").await;
    wait_for_version(&cluster, "3.6");
    expect_no_critical(&job, "3.7").await;
    cluster.etcdctl(&["downgrade", "enable", "3.5"]);
    wait_for("the downgrade", || {
        let status = cluster.try_etcdctl(&["endpoint", "status", "-w", "json"]).ok()?;
        (!status.contains(r#""storageVersion":"3.6.0""#)).then_some(())
    });
    expect_removed_flag(&job, "3.5", "--feature-gates").await;
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn removed_key_of_a_config_file_is_a_warning() {
    let (mut cluster, job) = start_single("3.6", &[]).await;
    let (file, member) = (cluster.directory().join("etcd.yaml"), &cluster.members()[0]);
    let config = serde_json::json!({
        "name": member.name,
        "data-dir": cluster.directory().join(&member.name),
        "listen-client-urls": member.client.raw(),
        "advertise-client-urls": member.client.raw(),
        "listen-peer-urls": member.peer_url,
        // With a config file, etcd ignores its flags.
        "unsafe-no-fsync": true,
        "experimental-corrupt-check-time": 3_600_000_000_000_u64,
    });
    std::fs::write(&file, config.to_string()).unwrap();
    cluster.set_flag(0, "--config-file", file.to_str().unwrap());
    restart(&mut cluster, 0, "3.6").await;
    assert_eq!(finding(&job, "3.7", "setting_ignored").await.unwrap()["severity"], "warning");
    restart(&mut cluster, 0, "3.7").await;
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn feature_gate_of_3_7_blocks_the_downgrade_until_it_is_removed() {
    let (mut cluster, job) =
        start_single("3.7", &["--feature-gates=InitialCorruptCheck=true,FastLeaseKeepAlive=false"]).await;
    wait_for_version(&cluster, "3.7");
    cluster.etcdctl(&["downgrade", "enable", "3.6"]);
    wait_for_version(&cluster, "3.6");
    expect_removed_flag(&job, "3.6", "--feature-gates=FastLeaseKeepAlive").await;
    cluster.set_flag(0, "--feature-gates", "InitialCorruptCheck=true");
    restart(&mut cluster, 0, "3.7").await;
    assert_eq!(finding(&job, "3.6", "flag_removed").await, None);
    restart(&mut cluster, 0, "3.6").await;
}

#[test]
#[ignore = "make test-all: older etcd"]
fn table_of_settings_has_each_flag_of_the_programs_once() {
    let mut flags = std::collections::BTreeSet::from(["config-file".to_owned()]);
    for version in ["3.4", PATCHED, "3.6", "3.7"] {
        let output = Command::new(binaries(version).etcd).arg("--help").output().unwrap();
        let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let names =
            help.lines().filter_map(|line| line.trim().strip_prefix("--")?.split([' ', '=', ')']).next());
        flags.extend(names.map(|name| name.trim_start_matches("experimental-").to_owned()));
    }
    for name in etcdtop::model::host::settings::table::names() {
        assert!(flags.remove(name), "{name} is listed twice, or no etcd has it");
    }
    assert!(flags.is_empty(), "add to model/host/settings/table.rs: {flags:?}");
}

#[test]
#[ignore = "make test-all: older etcd"]
fn tables_of_flags_agree_with_the_programs() {
    let etcd = |version| binaries(&if version == V3_5 { PATCHED.into() } else { format!("{version}") }).etcd;
    // etcd stops at the first flag that it does not know.
    let knows = |etcd: &std::path::Path, name: &str| {
        let output = Command::new(etcd).args([&format!("--{name}=1"), "--unknown"]).output().unwrap();
        !String::from_utf8_lossy(&output.stderr).contains(&format!("not defined: -{name}\n"))
    };
    for (from, to) in [(MinorVersion(3, 4), V3_5), (V3_5, V3_6), (V3_6, V3_7), (V3_6, V3_5), (V3_7, V3_6)] {
        let (old, new, table) = (etcd(from), etcd(to), unsupported_flags(from, to));
        for flag in table.iter().filter(|flag| flag.value.is_none()) {
            assert!(knows(&old, &flag.name) && !knows(&new, &flag.name), "{from} to {to}: {flag:?}");
            if let Some(replacement) = flag.replacement.as_ref().and_then(|text| text.strip_prefix("--")) {
                let name = replacement.split('=').next().unwrap();
                assert!(knows(&old, name) && knows(&new, name), "{from} to {to}: {flag:?}");
            }
        }
        let help = |etcd| {
            let output = Command::new(etcd).arg("--help").output().unwrap();
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        };
        let (old_help, new_help) = (help(&old), help(&new));
        let names = old_help.lines().filter_map(|line| line.strip_prefix("  --")?.split([' ', '=']).next());
        for name in names.filter(|name| !new_help.contains(&format!("  --{name} "))) {
            let is_listed = table.iter().any(|flag| flag.name == name);
            assert!(is_listed || knows(&new, name) || !knows(&old, name), "{from} to {to}: {name}");
        }
    }
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn old_cluster_version_is_critical_until_the_absent_learner_is_removed() {
    let (mut cluster, job) = start_single(PATCHED, &[]).await;
    wait_for_cluster_version(&cluster).await;
    let learner = cluster.add_member_slot().unwrap();
    let url = cluster.members()[learner].peer_url.clone();
    cluster.etcdctl(&["member", "add", "m2", "--learner", "--peer-urls", &url]);
    restart(&mut cluster, 0, "3.6").await;
    assert_eq!(finding(&job, "3.7", "cluster_version_old").await.unwrap()["severity"], "critical");
    let (id, _) = listed(&cluster, learner).unwrap();
    cluster.etcdctl(&["member", "remove", &id]);
    wait_for_version(&cluster, "3.6");
    assert_eq!(finding(&job, "3.7", "cluster_version_old").await, None);
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn authentication_on_3_4_is_a_warning() {
    let (cluster, job) = start_single("3.4", &[]).await;
    assert_eq!(finding(&job, "3.5", "auth_from_3_4").await, None);
    cluster.etcdctl(&["user", "add", "root:secret"]);
    cluster.etcdctl(&["user", "grant-role", "root", "root"]);
    cluster.etcdctl(&["auth", "enable"]);
    let found = findings_with(&job, &["--user=root:secret"]).await;
    let finding = found.iter().find(|f| f["name"] == "auth_from_3_4");
    assert!(finding.is_some_and(|f| f["severity"] == "warning"), "{found:?}");
}

/// "Go back" in the runbook has this case and the next.
#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn first_upgraded_member_starts_with_the_old_version_again() {
    for (old, new) in [("3.6", "3.7"), (PATCHED, "3.6")] {
        let mut cluster = start(old, 3).await;
        let first = cluster.follower();
        restart(&mut cluster, first, new).await;
        restart(&mut cluster, first, old).await;
    }
}

#[tokio::test]
#[ignore = "make test-all: older etcd"]
async fn all_members_start_with_the_old_version_after_a_downgrade_is_enabled() {
    let mut cluster = start("3.7", 3).await;
    wait_for_version(&cluster, "3.7");
    cluster.etcdctl(&["downgrade", "enable", "3.6"]);
    wait_for_version(&cluster, "3.6");
    for index in 0..3 {
        restart(&mut cluster, index, "3.6").await;
    }
}
