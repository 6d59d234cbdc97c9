//! A script that lists many keys with etcdctl, again and again.

use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Txn, TxnOp};
use etcdtop::diagnose::readings::read_signals;
use etcdtop::diagnose::readings::resources::{MemberLoad, member_load};
use etcdtop::poll::HostDemand;
use etcdtop::sandbox::SandboxOptions;
use itertools::Itertools;
use serde_json::Value;
use tokio::process::{Child, Command};

use crate::common::diagnosis_watch::{DiagnosisWatch, diagnosis_watch};
use crate::common::pty::Pty;
use crate::common::run::{json, run_with};
use crate::common::screen::pane;
use crate::common::wait_for;
use crate::support::cluster::{NEWEST, TestCluster, binaries};
use crate::support::writes::client;

const PREFIX: &str = "/app/jobs/";
const SCRIPT: &str = "etcdctl run by report.sh";

async fn start_cluster(keys: usize, value_bytes: usize, flags: &[&str]) -> TestCluster {
    let options = SandboxOptions {
        members: 1,
        version: Some(NEWEST.into()),
        extra_args: flags.iter().map(ToString::to_string).collect(),
        ..SandboxOptions::default()
    };
    let cluster = TestCluster::start(options).await;
    let mut kv = client(&cluster).await.kv_client();
    for numbers in (0..keys).collect_vec().chunks(100) {
        let puts =
            numbers.iter().map(|n| TxnOp::put(format!("{PREFIX}{n:06}"), vec![b'x'; value_bytes], None));
        kv.txn(Txn::new().and_then(puts.collect_vec())).await.unwrap();
    }
    cluster
}

/// The pause is short enough that each `diagnose` sees a whole list.
fn start_script(cluster: &TestCluster, flag: &str) -> Child {
    let shell = cluster.directory().join("report.sh");
    std::os::unix::fs::symlink("/bin/sh", &shell).unwrap();
    Command::new(shell)
        .args(["-c", r#"while "$0" "$@"; do sleep 4; done"#])
        .arg(binaries(NEWEST).etcdctl)
        .args([
            "--endpoints",
            &cluster.endpoints_text(),
            "--command-timeout=60s",
            "get",
            "--prefix",
            PREFIX,
            flag,
        ])
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Follows the member as `diagnose` does.
async fn wait_for_load(cluster: &TestCluster, is_complete: impl Fn(&MemberLoad) -> bool) -> MemberLoad {
    let mut watch = diagnosis_watch(cluster);
    let poll = watch.poll().handle();
    let _tasks = [poll.follow_host(HostDemand::Log), poll.follow_clients(Duration::from_secs(1))];
    let load = |watch: &DiagnosisWatch| {
        let signals = read_signals(
            &watch.view,
            watch.history(),
            &etcdtop::diagnose::Timeline::new(&watch.view, watch.history()),
        );
        watch.view.members.first().map_or_default(|m| member_load(&watch.view, &signals, m))
    };
    watch.wait_until("the load", |watch| is_complete(&load(watch))).await;
    let load = load(&watch);
    eprintln!("{} | {:?}", load.describe(), load.describe_top());
    load
}

fn is_script_on_top(load: &MemberLoad) -> bool {
    load.top_client
        .as_ref()
        .is_some_and(|top| top.name.to_string().starts_with(SCRIPT) && top.read_bytes_per_second.0 > 1 << 20)
}

fn wait_for_finding(cluster: &TestCluster, text: &str) -> Value {
    wait_for(text, || {
        // With the totals of the last run, the rates would cover the reads of that other process.
        let state = tempfile::tempdir().unwrap();
        let args = ["diagnose", "--endpoints", &cluster.endpoints_text(), "-o", "json"];
        let report = json(&run_with(&args, &[("XDG_STATE_HOME", state.path().to_str().unwrap())]));
        eprintln!("{}", report["findings"]);
        report["findings"].as_array().unwrap().iter().find(|f| f.to_string().contains(text)).cloned()
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn repeated_list_is_named_with_its_prefix_size_and_client() {
    // A fast machine needs less than the default of 100 ms.
    let cluster = start_cluster(72_000, 246, &["--warning-apply-duration=20ms"]).await;
    let _script = start_script(&cluster, "--consistency=l");
    // Until the first list ends, a slow write of `start_cluster` can be the top request.
    let has_read =
        |load: &MemberLoad| load.top_request.as_ref().is_some_and(|top| top.largest_response.is_some());
    let load = wait_for_load(&cluster, |load| is_script_on_top(load) && has_read(load)).await;
    let top = load.top_request.unwrap();
    assert_eq!((top.prefix.as_str(), top.largest_response.unwrap().0 >> 20), (PREFIX, 19));

    let finding = wait_for_finding(&cluster, "slow read of 19 MiB").to_string();
    assert!(finding.contains(&format!("list {PREFIX}")), "{finding}");
    let finding = wait_for_finding(&cluster, SCRIPT).to_string();
    // The script makes less than one call in a second. The other reads are those of etcdtop.
    assert!(!finding.contains("busiest calls"), "{finding}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn list_that_etcd_does_not_log_has_its_client() {
    let flags = ["--warning-apply-duration=1m", "--warning-unary-request-duration=1m"];
    let cluster = start_cluster(72_000, 246, &flags).await;
    let _script = start_script(&cluster, "--consistency=l");
    let load =
        wait_for_load(&cluster, |load| is_script_on_top(load) && load.reads_per_second > Some(0.0)).await;
    assert_eq!(load.top_request, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn range_stream_is_a_read_with_its_duration() {
    let cluster = start_cluster(9_200, 10_450, &["--metrics=extensive"]).await;
    let _script = start_script(&cluster, "--stream");
    wait_for_load(&cluster, |load| {
        let has_duration =
            load.describe_top().is_some_and(|top| top.contains("RangeStream") && top.contains("p99"));
        has_duration && is_script_on_top(load) && load.reads_per_second > Some(0.0)
    })
    .await;

    let mut p = Pty::etcdtop(120, 40, &["--endpoints", &cluster.endpoints_text()]);
    p.wait("leader m1");
    p.keys("3");
    let screen = p.wait_until("the duration", |s| pane(s, "Slow requests").concat().contains("p99"));
    let calls = pane(&screen, "Calls").concat();
    assert!(calls.contains("RangeStream") && !calls.contains("Status"), "{screen}");
}
