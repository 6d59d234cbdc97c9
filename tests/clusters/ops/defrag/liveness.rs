//! A stall is longer than the liveness probe in the manifest of a kubeadm host.

use std::time::Duration;

use etcdtop::sandbox::SandboxOptions;
use jiff::Timestamp;
use serde_json::json;

use crate::common::clock::MovedClock;
use crate::common::run::{RunOutput, json};
use crate::common::wait_for;
use crate::support::cluster::TestCluster;
use crate::support::host::{HostCommand, TestHost};
use crate::support::operate::fill;
use crate::support::slow_defragmentation::SlowDefragmentation;

const FLAG: &str = "--ignore-liveness-probe";

/// The probe kills etcd after `failures` seconds.
fn write_manifest(host: &TestHost, cluster: &TestCluster, failures: u32) {
    let member = &cluster.members()[0];
    let container = json!({
        "name": "etcd",
        "command": [
            "etcd",
            format!("--name={}", member.name),
            format!("--listen-client-urls={}", member.client.raw()),
            format!("--initial-advertise-peer-urls={}", peer_url(cluster)),
        ],
        "livenessProbe": {"httpGet": {"path": "/livez"}, "periodSeconds": 1, "failureThreshold": failures},
    });
    let pod = json!({"metadata": {"name": "etcd"}, "spec": {"containers": [container]}});
    host.write_file("/etc/kubernetes/manifests/etcd.yaml", pod.to_string(), 0o600, 0);
}

fn peer_url(cluster: &TestCluster) -> String {
    cluster.etcdctl(&["member", "list"]).split(", ").nth(3).unwrap().to_owned()
}

fn run(host: &TestHost, exit_code: i32, line: &str) -> RunOutput {
    let env = vec![("PATH".into(), "/usr/bin".into())];
    let start = HostCommand { etcdtop: "/usr/bin/etcdtop", capabilities: None, env };
    let output = host.run(&start, &["/bin/sh", "-c", line]);
    assert_eq!(output.code, exit_code, "{line}: {}", output.all());
    output
}

fn command_with_flag(output: &RunOutput) -> String {
    let text = output.all();
    let command = text.lines().map(str::trim).find(|line| line.starts_with("etcdtop") && line.contains(FLAG));
    command.unwrap_or_else(|| panic!("{text}")).to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn stall_beyond_the_probe_needs_the_flag_that_the_steps_name() {
    let extra_args = vec!["--quota-backend-bytes=4000000".into()];
    let cluster =
        TestCluster::start(SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() }).await;
    let host = TestHost::new();
    let etcdtop = format!("etcdtop --endpoints={}", cluster.endpoints_text());
    write_manifest(&host, &cluster, 2);
    run(&host, 0, &format!("{etcdtop} defrag --dry-run"));

    let stall = SlowDefragmentation::new(&cluster, 0);
    let mut client = crate::support::writes::client(&cluster).await;
    let defragmentation = tokio::spawn(async move { client.defragment().await.unwrap() });
    stall.wait().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    drop(stall);
    defragmentation.await.unwrap();

    run(&host, 3, &format!("{etcdtop} defrag --yes"));
    run(&host, 0, &format!("{etcdtop} defrag --dry-run {FLAG}"));
    // Only the refused job could renew that measurement.
    let clock = MovedClock::new();
    for (days, exit_code) in [(7, 3), (46, 0)] {
        let [(_, library), (name, offset)] = clock.env(Timestamp::now() + Duration::from_hours(days * 24));
        host.write_file("/etc/clock.so", std::fs::read(library).unwrap(), 0o755, 0);
        run(
            &host,
            exit_code,
            &format!("LD_PRELOAD=/etc/clock.so {name}={offset} {etcdtop} defrag --dry-run"),
        );
    }
    write_manifest(&host, &cluster, 600);
    run(&host, 0, &format!("{etcdtop} defrag --dry-run"));

    write_manifest(&host, &cluster, 2);
    fill(&cluster, 1, 100, 100);
    // etcd sees the size only after its next commit.
    wait_for("NOSPACE", || cluster.try_etcdctl(&["put", "a", "b"]).err());
    let advised = command_with_flag(&run(&host, 2, &format!("{etcdtop} diagnose --for 0s")));
    assert!(run(&host, 3, &format!("{etcdtop} recover nospace --yes")).all().contains(FLAG));
    assert!(cluster.try_etcdctl(&["put", "a", "b"]).is_err());
    run(&host, 0, &format!("{advised} --yes"));
    cluster.etcdctl(&["put", "a", "b"]);
}

/// Without a measurement, more than 200 MiB in use outlast a probe of 1 s.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: root"]
async fn only_the_size_after_the_compaction_stops_a_recovery() {
    let extra_args = vec!["--quota-backend-bytes=290000000".into(), "--unsafe-no-fsync".into()];
    let cluster =
        TestCluster::start(SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() }).await;
    let host = TestHost::new();
    let etcdtop = format!("etcdtop --endpoints={}", cluster.endpoints_text());
    let recover = format!("{etcdtop} recover nospace --no-snapshot --yes");
    write_manifest(&host, &cluster, 1);

    fill(&cluster, 1, 400, 1024);
    let report = json(&run(&host, 2, &format!("{etcdtop} diagnose --for 0s -o json")));
    let alarm = report["findings"].as_array().unwrap().iter().find(|f| f["name"] == "alarm_nospace").unwrap();
    let first = alarm["steps"][0]["command"].as_str();
    assert!(first.is_some_and(|command| command.ends_with("recover nospace")), "{alarm:#}");
    assert!(alarm["steps"].to_string().contains(FLAG), "{alarm:#}");
    run(&host, 0, &recover);
    cluster.etcdctl(&["put", "a", "b"]);

    fill(&cluster, 225, 2, 1024);
    let stopped = run(&host, 1, &recover).all();
    assert!(stopped.rsplit_once("failed").unwrap().1.contains(FLAG), "{stopped}");
    assert!(cluster.try_etcdctl(&["put", "a", "b"]).is_err());
    run(&host, 0, &format!("{recover} {FLAG}"));
    cluster.etcdctl(&["put", "a", "b"]);
}
