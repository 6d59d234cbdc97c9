//! `etcdtop delete` on real clusters: without space, beside other writers, and with faults in the middle.

use std::time::Duration;

use etcd_client::{Client, GetOptions, Txn, TxnOp};
use etcdtop::model::Bytes;
use etcdtop::sandbox::SandboxOptions;
use itertools::Itertools;
use rustix::process::Signal;
use serde_json::Value;

use crate::common::held_call::HeldCall;
use crate::common::job::{JobHost, RunningProgram};
use crate::common::process::send;
use crate::common::proxy::{FaultProxy, ProxyFault};
use crate::common::pty::Pty;
use crate::common::run::json;
use crate::common::wait_timeout;
use crate::support::cluster::{NEWEST, TestCluster, test_each_version};
use crate::support::operate::fill;

const DELETE_JOBS: [&str; 4] = ["delete", "jobs/", "--prefix", "--yes"];

/// etcdtop reaches the leader through a proxy.
struct DeleteTest {
    job: JobHost,
    client: Client,
    proxy: FaultProxy,
    cluster: TestCluster,
}

fn job_key(number: usize) -> String {
    format!("jobs/{number:05}")
}

impl DeleteTest {
    async fn start(version: &str, jobs: usize) -> Self {
        Self::with_members(1, version, jobs).await
    }

    async fn with_members(members: usize, version: &str, jobs: usize) -> Self {
        let spec = SandboxOptions {
            members,
            version: Some(version.into()),
            quota: Some(Bytes(16 << 20)),
            ..SandboxOptions::default()
        };
        let cluster = TestCluster::start(spec).await;
        let endpoint = cluster.endpoints()[cluster.leader()].raw().to_owned();
        let proxy = FaultProxy::to(endpoint.trim_start_matches("http://").into()).await;
        let mut client = Client::connect([endpoint], None).await.unwrap();
        // The first two are right before and after the prefix.
        let keys = ["jobs".into(), "jobs0".into()].into_iter().chain((0..jobs).map(job_key));
        for puts in keys.map(|key| TxnOp::put(key, "old", None)).collect_vec().chunks(128) {
            client.txn(Txn::new().and_then(puts)).await.unwrap();
        }
        Self { job: JobHost::new(&proxy.address), client, proxy, cluster }
    }

    async fn put(&self, key: impl Into<Vec<u8>>) {
        self.client.kv_client().put(key, "new", None).await.unwrap();
    }

    async fn count(&self, prefix: &str) -> i64 {
        let options = GetOptions::new().with_prefix().with_count_only();
        self.client.kv_client().get(prefix, Some(options)).await.unwrap().count()
    }

    /// Returns when the first batch is deleted. A slow network delays the others.
    async fn start_deleting(&self) -> RunningProgram {
        let mut running = self.job.start(&DELETE_JOBS);
        running.wait_for_event("the snapshot", |e| e["event"] == "step_started").await;
        self.proxy.set(ProxyFault::Delay(Duration::from_millis(100)));
        let first_batch = async {
            while self.count(&job_key(0)).await > 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(wait_timeout(), first_batch).await.unwrap();
        running
    }

    /// Confirms the plan that `key` opens on the dashboard, and waits for the text `result`.
    fn run_on_dashboard(&self, finding: &str, key: &str, plan_text: &str, result: &str) {
        let [state, data] =
            ["state", "data"].map(|name| self.job.directory().join(name).display().to_string());
        let env = [("XDG_STATE_HOME", state.as_str()), ("XDG_DATA_HOME", data.as_str())];
        let mut pty = Pty::with_env(120, 40, &["--endpoints", &self.proxy.address], &env);
        pty.wait(finding);
        pty.open_plan(key, " and press enter:");
        let screen = pty.wait(plan_text);
        pty.keys(screen.split_once("Type ").unwrap().1.split(' ').next().unwrap());
        pty.keys("\r");
        pty.wait(result);
    }
}

fn note(report: &Value) -> &str {
    report["steps"][1]["note"].as_str().unwrap()
}

async fn delete_and_follow_the_advice(version: &str) {
    let test = DeleteTest::start(version, 10).await;
    fill(&test.cluster, 1_000, 1, 512);
    let keys = test.count("/fill/").await;
    let report =
        json(&test.job.expect_exit(0, &["delete", "/fill/", "--prefix", "--yes", "-o", "json"]).await);
    assert_eq!((test.count("/fill/").await, test.count("jobs").await), (0, 12), "{version}");
    let saved = report["steps"][0]["note"].as_str().unwrap();
    assert!(saved.contains(&format!(" {} keys", keys + 12)), "{version}: {saved}");
    let advice = note(&report).split_once("run: etcdtop ").unwrap().1;
    let args = advice.split(' ').chain(["--yes", "-o", "json"]).collect_vec();
    let recovery = json(&test.job.expect_exit(0, &args).await);
    assert!(recovery["steps"][2]["after"].as_u64().unwrap() < 256 << 10, "{version}: {recovery}");
    test.put("after").await;
}

test_each_version!(deletion_and_the_advised_command_end_nospace, delete_and_follow_the_advice);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn recovery_on_the_dashboard_frees_the_deleted_keys() {
    let test = DeleteTest::start(NEWEST, 0).await;
    fill(&test.cluster, 1_000, 1, 512);
    let report =
        json(&test.job.expect_exit(0, &["delete", "/fill/", "--prefix", "--yes", "-o", "json"]).await);
    let status: Value = serde_json::from_str(&test.cluster.etcdctl(&["get", "x", "-w", "json"])).unwrap();
    assert!(note(&report).ends_with("recover nospace"));
    let compaction = format!("compact to revision {}", status["header"]["revision"]);
    test.run_on_dashboard(&compaction, "R", "0 ›  newest revisions", "done in ");
    test.put("after").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn mistakes_delete_nothing_and_a_key_deletes_only_itself() {
    let test = DeleteTest::start(NEWEST, 10).await;
    for (exit, args, text) in [
        (3, &["", "--prefix"][..], "the key is empty"),
        (3, &["jobs", "--prefix"], "10 keys with a slash after the prefix and 2 keys without"),
        (3, &["jobs/", "--prefix", "--read-only"], "read-only"),
        (3, &["jobs/", "--prefix", "--no-snapshot"], "then use --confirm"),
        (3, &["jobs/", "--prefix", "--confirm", "staging"], "is not"),
        (3, &["jobs/", "--prefix", "--snapshot-dir", "/proc/self"], "--no-snapshot"),
        (2, &["6a6", "--hex-key"], "two hex digits"),
        (0, &["jobs/"], "does not exist"),
        (0, &["jobs/", "--prefix", "--dry-run"], "10 keys, 130 B."),
    ] {
        let output = test.job.expect_exit(exit, &[&["delete", "--yes"], args].concat()).await;
        assert!(output.all().contains(text), "{args:?}: {}", output.all());
        assert_eq!(test.count("jobs").await, 12, "{args:?}");
    }
    for key in [&b"\xff\xff\0"[..], b"\xff\xff\xff", b"jobs\0"] {
        test.put(key).await;
    }
    test.job.expect_exit(0, &["delete", "jobs", "--yes"]).await;
    assert_eq!(test.count("jobs").await, 12);
    let plan = json(&test.job.expect_exit(0, &["delete", "jobs0", "--dry-run", "-o", "json"]).await);
    let name = plan["cluster"].as_str().unwrap();
    test.job.expect_exit(0, &["delete", "ffff", "--hex-key", "--prefix", "--confirm", name]).await;
    assert_eq!(test.count("").await - test.count("etcdtop/").await, 12);
}

/// Followers count the keys and send the snapshot, and the leader deletes.
#[tokio::test(flavor = "multi_thread")]
async fn writes_during_the_deletion_are_never_lost() {
    let test = DeleteTest::with_members(3, NEWEST, 201).await;
    let mut deletion = HeldCall::with_text(std::slice::from_ref(&test.proxy), "Txn", "jobs/");
    let mut running = test.job.start(&DELETE_JOBS);
    running.while_running(deletion.wait()).await;
    for number in (0..200).step_by(10) {
        test.put(job_key(number)).await;
    }
    drop(deletion);
    let (exit, _, errors) = running.wait_for_exit().await;
    assert!(
        exit == 1 && errors.contains("kept 20 keys that a client changed after the plan: stop that client"),
        "{exit}: {errors}"
    );
    let left = test.client.kv_client().get("jobs/", Some(GetOptions::new().with_prefix())).await.unwrap();
    let left = left.kvs().iter().map(|kv| kv.key_str().unwrap()).collect_vec();
    assert_eq!(left, (0..200).step_by(10).map(job_key).collect_vec());
}

async fn cut_connection_during_deletion(version: &str) {
    let test = DeleteTest::start(version, 20_000).await;
    let mut running = test.start_deleting().await;
    test.proxy.set(ProxyFault::Cut);
    running.wait_for_event("the lost response", |e| e.to_string().contains("for the outcome")).await;
    test.put(job_key(0)).await;
    test.proxy.set(ProxyFault::Pass);
    let (exit, report, errors) = running.wait_for_exit().await;
    assert_eq!((exit, test.count("jobs").await), (0, 3), "{errors}");
    assert!(note(&report).starts_with("20,000 keys deleted, kept 1 key created"), "{errors}");
}

test_each_version!(deletion_continues_after_a_broken_connection, cut_connection_during_deletion, slow_guard);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn signal_stops_between_batches_and_the_resume_keeps_newer_keys() {
    let test = DeleteTest::start(NEWEST, 20_000).await;
    let running = test.start_deleting().await;
    send(running.pid(), Signal::TERM);
    let (exit, _, errors) = running.wait_for_exit().await;
    assert!(exit == 143 && errors.contains("of 20,000 keys as deleted"), "{exit}: {errors}");
    assert!(test.count("jobs/").await > 0);
    test.proxy.set(ProxyFault::Pass);
    test.put("jobs/19000-later").await;
    // The deletion of another key does not complete the interrupted one.
    test.job.expect_exit(0, &["delete", "jobs0", "--yes"]).await;
    test.run_on_dashboard("was interrupted", "o", "Resumes", "to free the space: c compact");
    assert_eq!((test.count("jobs/").await, test.count("jobs/19000-later").await), (1, 1));
}
