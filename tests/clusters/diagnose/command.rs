//! `etcdtop diagnose`: its text and JSON output, and its exit codes. Also the screens for latency and hash check in the
//! dashboard.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use etcd_client::{AlarmAction, AlarmType};
use etcdtop::model::Bytes;
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::job::JobHost;
use crate::common::proxy::{ProxyFault, endpoints_of};
use crate::common::pty::Pty;
use crate::common::run::{json, program, run_blocking};
use crate::common::{clean_command, wait_for};
use crate::support::cluster::{TestCluster, behind_proxies};
use crate::support::operate::fill;
use crate::support::writes::client;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn diagnose_prints_table_and_json() {
    let cluster = TestCluster::start(SandboxOptions {
        members: 1,
        version: Some("3.4".into()),
        ..SandboxOptions::default()
    })
    .await;
    let endpoints = cluster.endpoints_text();
    let output = run_blocking(&["diagnose", "--endpoints", &endpoints, "--for", "1s", "--explain"]).await;
    assert_eq!(output.code, 0, "notes do not change the exit code: {}", output.all());
    for words in [
        "1 of 1 members healthy, leader m1\n",
        "note  one voter: the cluster tolerates no failure\n",
        "name  voter_count",
    ] {
        assert!(output.out.contains(words), "{words}: {}", output.out);
    }
    assert!(!output.out.contains("out of support"), "{}", output.out);
    let check = run_blocking(&["upgrade-check", "--endpoints", &endpoints]).await;
    assert!(check.out.contains("is out of support") && check.out.contains(" with TLS: "), "{}", check.all());
    let diagnosis =
        json(&run_blocking(&["diagnose", "--endpoints", &endpoints, "--for", "1s", "-o", "json"]).await);
    assert_eq!(
        (&diagnosis["verdict"], &diagnosis["severity"]),
        (&"healthy".into(), &"note".into()),
        "{diagnosis}"
    );
    for finding in diagnosis["findings"].as_array().unwrap() {
        for field in ["name", "severity", "line", "meaning", "next"] {
            assert!(finding[field].is_string(), "{field}: {finding}");
        }
        assert!(finding["evidence"].is_array() && finding.get("member_id").is_some(), "{finding}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn activity_line_has_the_verdict_so_far() {
    let cluster = TestCluster::shared_single().await;
    let pty = Pty::etcdtop(80, 24, &["diagnose", "--endpoints", &cluster.endpoints_text(), "--for", "10m"]);
    let screen = pty.wait("] so far HEALTHY: 1 of 1 members healthy");
    assert!(screen.starts_with('['), "{screen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_refuses_connections_is_not_observed_and_nothing_comes_before_the_verdict() {
    let endpoint = format!("127.0.0.1:{}", crate::common::proxy::free_port());
    let args = ["diagnose", "--endpoints", &endpoint, "--for", "24h", "--prometheus", "http://127.0.0.1:1"];
    let output = run_blocking(&args).await;
    assert_eq!((output.code, output.err.as_str()), (2, ""), "{}", output.out);
    assert!(output.out.starts_with("UNREACHABLE") && output.out.contains("--prometheus"), "{}", output.out);
}

/// A child process that is killed when the test ends, also when the test fails.
struct KillOnDropChild(Child);

impl Drop for KillOnDropChild {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts `diagnose --watch`. The function waits for an event of a finding.
fn watch(endpoints: &str) -> (KillOnDropChild, impl Fn(&str, &str) -> Value + use<>) {
    let mut command = clean_command(program());
    command.args(["diagnose", "--watch", "-o", "jsonl", "--endpoints", endpoints]);
    let mut child = KillOnDropChild(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(child.0.stdout.take().unwrap()).lines();
    let (sender, changes) = std::sync::mpsc::channel::<Value>();
    std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            let _ = sender.send(serde_json::from_str(&line).unwrap());
        }
    });
    let wait_for_change = move |event: &str, name: &str| {
        wait_for(&format!("the event {event} for {name}"), || {
            changes.try_iter().find(|change| change["event"] == event && change["finding"]["name"] == name)
        })
    };
    (child, wait_for_change)
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_prints_new_and_resolved_findings() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let (_child, wait_for_change) = watch(&cluster.endpoints_text());
    // Findings that exist at the start are printed, too: there is no snapshot of this cluster.
    wait_for_change("found", "no_backup");
    client(&cluster).await.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();
    assert_eq!(wait_for_change("found", "alarm_corrupt")["finding"]["severity"], "critical");
    cluster.etcdctl(&["alarm", "disarm"]);
    wait_for_change("over", "alarm_corrupt");
}

async fn lock_for_compaction(cluster: &TestCluster) {
    let status =
        json(&run_blocking(&["status", "-o", "json", "--endpoints", &cluster.endpoints_text()]).await);
    let holder = serde_json::json!({
        "user": "alice", "host": "cp2", "process": 7, "title": "Compaction", "plan": "p",
        "since": jiff::Timestamp::now(), "cluster": status["cluster_id"],
    });
    cluster.etcdctl(&[
        "put",
        "etcdtop/lock",
        &serde_json::json!({"version": 1, "holder": holder}).to_string(),
    ]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn member_that_stops_responding_during_an_operation_is_not_left_undecided() {
    let (cluster, proxies) = behind_proxies(SandboxOptions::default()).await;
    lock_for_compaction(&cluster).await;
    let follower = cluster.follower();
    let job = JobHost::new(endpoints_of(&proxies));
    // If the command is slow to start, it never sees the member respond. That must give the same verdict.
    let fault = async {
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        proxies[follower].set(ProxyFault::Blackhole);
    };
    let (output, ()) = tokio::join!(job.run(&["diagnose", "--for", "9s", "-o", "json"]), fault);
    assert_eq!((output.code, &json(&output)["verdict"]), (2, &"degraded".into()), "{}", output.all());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn watch_does_not_advise_to_restart_a_member_that_hangs_during_an_operation() {
    let (cluster, proxies) = behind_proxies(SandboxOptions::default()).await;
    let (_child, wait_for_change) = watch(&endpoints_of(&proxies));
    wait_for_change("found", "no_backup");
    lock_for_compaction(&cluster).await;
    proxies[cluster.follower()].set(ProxyFault::Blackhole);
    let change = wait_for_change("found", "member_not_serving");
    let steps = change["finding"]["steps"].as_array().unwrap();
    assert!(steps.len() == 1 && steps[0]["text"].as_str().unwrap().contains("do not restart"), "{change}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn nospace_that_returns_after_a_recovery_has_its_cause_as_the_first_step() {
    let options = SandboxOptions { members: 1, quota: Some(Bytes(16 << 20)), ..SandboxOptions::default() };
    let cluster = TestCluster::start(options).await;
    let job = JobHost::new(cluster.endpoints_text());
    for expected in [0, 4] {
        fill(&cluster, 3, 40, 512);
        let report = json(&job.expect_exit(2, &["diagnose", "--for", "3s", "-o", "json"]).await);
        let alarm =
            report["findings"].as_array().unwrap().iter().find(|f| f["name"] == "alarm_nospace").unwrap();
        let recover = job.printed_command("recover nospace");
        let position = alarm["steps"].as_array().unwrap().iter().position(|step| step["command"] == recover);
        assert_eq!(position, Some(expected), "{alarm}");
        job.expect_exit(0, &["recover", "nospace", "--yes", "--keep", "1", "--no-snapshot"]).await;
        cluster.etcdctl(&["put", "it", "writes"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_ends_with_its_reader() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let mut command = clean_command(program());
    command.args(["diagnose", "--watch", "--endpoints", &cluster.endpoints_text()]);
    let mut child = KillOnDropChild(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let first_line = BufReader::new(child.0.stdout.take().unwrap()).lines().next();
    assert!(first_line.is_some());
    assert_eq!(wait_for("the end of the watch", || child.0.try_wait().unwrap()).code(), Some(0));
}

/// The members use the real disk, so they need not be healthy.
#[tokio::test(flavor = "multi_thread")]
async fn dashboard_shows_latencies() {
    let spec = SandboxOptions::default();
    let cluster = TestCluster::start_with_fsync(spec).await;
    let _load = etcdtop::lab::Load::start(&cluster, etcdtop::lab::LoadKind::Kubernetes);
    let endpoints = cluster.endpoints_text();
    tokio::task::spawn_blocking(move || {
        let home = tempfile::tempdir().unwrap();
        let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
        let mut p = Pty::with_env(120, 40, &["--endpoints", &endpoints], &env);
        p.wait("m3");
        p.keys("2");
        p.wait_until("a latency", |s| {
            // One value of the row is the limit.
            s.lines().any(|l| l.contains("fsync") && l.matches(" ms").count() > 1 && !l.contains("grep"))
        });
        p.keys("e");
        p.wait("V glossary");
        p.keys("V");
        p.wait("Values on this screen");
        p.resize(120, 200);
        p.wait_until("the larger screen", |s| s.lines().skip(40).any(|line| line.contains('│')));
        p.wait("wal_fsync_duration_seconds");
        p.keys("\u{1b}");
        p.wait_until("the signals", |s| s.contains(" unusual") && !s.contains("Values on this screen"));
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_runs_a_hash_check() {
    let cluster = TestCluster::new().await;
    let _load = etcdtop::lab::Load::start(&cluster, etcdtop::lab::LoadKind::Kubernetes);
    let endpoints = cluster.endpoints_text();
    tokio::task::spawn_blocking(move || {
        let home = tempfile::tempdir().unwrap();
        let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
        let mut p = Pty::with_env(120, 200, &["--endpoints", &endpoints], &env);
        p.wait("HEALTHY");
        p.open_plan("H", " passed");
        p.keys("\r");
        p.wait("3 members have the same data at revision");
        p.keys("4VV");
        p.wait("Log  only etcdtop");
        p.wait("3 members have the same data at revision");
        p.wait(": done");
        p.keys("q");
        assert!(p.exit().success());
    })
    .await
    .unwrap();
}
