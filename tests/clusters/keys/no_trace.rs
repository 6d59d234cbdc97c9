//! Looking at a busy cluster costs little, and changes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{Client, Txn, TxnOp};
use tokio::task::JoinHandle;

use super::{options, pod, run};
use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::wait_for;
use crate::support::cluster::{NEWEST, TestCluster, test_each_version};
use crate::support::writes::client;

const GAUGES: [&str; 4] = [
    "etcd_debugging_mvcc_watcher_total",
    "etcd_debugging_mvcc_slow_watcher_total",
    "etcd_debugging_mvcc_watch_stream_total",
    "etcd_debugging_mvcc_pending_events_total",
];

fn metric(cluster: &TestCluster, name: &str) -> String {
    let text = cluster.metrics(0).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().to_owned()
}

/// Up to 8 MB/s of updates, with some creates and deletes.
struct Flood {
    is_stopped: Arc<AtomicBool>,
    task: JoinHandle<u64>,
}

impl Flood {
    fn start(mut client: Client) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        let task = tokio::spawn(async move {
            let mut proposals = 0;
            while !stop.load(Ordering::Relaxed) {
                let writes = [
                    TxnOp::put(
                        format!("/registry/pods/shop/{}", proposals % 20),
                        pod("flood", 400_000),
                        None,
                    ),
                    TxnOp::put(format!("/jobs/{}", proposals + 1), "", None),
                    TxnOp::delete(format!("/jobs/{proposals}"), None),
                ];
                client.txn(Txn::new().and_then(writes)).await.unwrap();
                proposals += 1;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            proposals
        });
        Self { is_stopped, task }
    }

    /// Returns the number of its Raft entries.
    async fn stop(self) -> u64 {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

async fn open_every_screen(version: &str) {
    let cluster = TestCluster::start(options(version, 1)).await;
    let mut client = client(&cluster).await;
    // The version of the cluster is the last entry that etcd writes by itself.
    wait_for("the version", || cluster.metrics(0)?.contains("\netcd_cluster_version{").then_some(()));
    let gauges = GAUGES.map(|name| metric(&cluster, name));
    let index = client.status().await.unwrap().raft_index();

    let mut p = Pty::etcdtop(120, 40, &["--endpoints", &cluster.endpoints_text()]);
    p.wait("leader m1");
    let flood = Flood::start(client.clone());
    for (key, text) in [
        ("2", "Signals fsync"),
        ("3", "PREFIX pods flood"),
        ("4", "warnings and events"),
        ("6", "no snapshot"),
        ("7", "Revisions Raft log"),
        ("5", "writes: sample of"),
        ("3", "Writes by prefix sample of"),
    ] {
        p.keys(key);
        p.wait_words(text);
    }
    p.keys("q");
    assert!(p.exit().success());

    let proposals = flood.stop().await;
    for (name, before) in GAUGES.into_iter().zip(gauges) {
        wait_for(&format!("{name} {before}"), || (metric(&cluster, name) == before).then_some(()));
    }
    assert_eq!(client.status().await.unwrap().raft_index(), index + proposals);
}

test_each_version!(screens_leave_the_gauges_as_before_and_write_nothing, open_every_screen);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn top_writer_of_a_flood_is_found_with_two_mib_a_second() {
    let cluster = TestCluster::start(options(NEWEST, 1)).await;
    let flood = Flood::start(client(&cluster).await);
    let started_at = Instant::now();
    let report = run(&JobHost::new(cluster.endpoints_text()), &["writers", "--for", "8s"]).await;
    flood.stop().await;
    let sent: f64 = metric(&cluster, "etcd_network_client_grpc_sent_bytes_total").parse().unwrap();
    let rate = sent / started_at.elapsed().as_secs_f64();
    assert!(rate <= f64::from(2 << 20), "{rate} bytes a second");
    assert_eq!(report["sampled"], true);
    assert_eq!(report["writers"][0]["writer"], "flood");
}
