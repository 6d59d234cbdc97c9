//! Compares the values with the workload, etcdctl, etcd's log and a real Prometheus: before, during and after a crash, a
//! hang and a burst.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client, LeaseGrantOptions, Txn, TxnOp};
use etcdtop::diagnose::Finding;
use etcdtop::diagnose::history::WHOLE_CLUSTER;
use etcdtop::diagnose::history::series::{increase, window};
use etcdtop::model::Severity;
use etcdtop::model::log::Cause;
use etcdtop::model::log::entry::SlowRequests;
use etcdtop::model::metrics::NOW;
use etcdtop::poll::HostDemand;
use etcdtop::sandbox::SandboxOptions;
use itertools::Itertools;
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::common::diagnosis_watch::{DiagnosisWatch, diagnosis_watch, name_of};
use crate::common::proxy::{ProxyFault, peer_proxies};
use crate::prometheus::{SERVERS, start_with};
use crate::support::cluster::TestCluster;
use crate::support::series::{GeneratedSeries, request};
use crate::support::writes::{client, put_unless_full, puts};

async fn connect(cluster: &TestCluster, member: usize) -> Client {
    Client::connect([cluster.members()[member].client.raw()], None).await.unwrap()
}

async fn single_member() -> TestCluster {
    TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await
}

fn float(count: usize) -> f64 {
    u32::try_from(count).unwrap().into()
}

/// Puts a key about ten times a second, and notes the time of each put.
struct SteadyWriter {
    times: Arc<Mutex<Vec<Timestamp>>>,
    _task: JoinSet<()>,
}

impl SteadyWriter {
    fn start(client: &Client) -> Self {
        let times = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&times);
        let mut kv = client.kv_client();
        let task = JoinSet::from_iter([async move {
            loop {
                put_unless_full(&mut kv, "steady", b"x").await;
                shared.lock().unwrap().push(Timestamp::now());
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }]);
        Self { times, _task: task }
    }

    /// A put and a poll can overtake each other at both ends of the window.
    #[track_caller]
    fn assert_rate(&self, watch: &DiagnosisWatch, member: usize) {
        let periods = window(watch.history().periods(WHOLE_CLUSTER, "writes"), NOW);
        let span = periods[0].from..periods.last().unwrap().to;
        let written = float(self.times.lock().unwrap().iter().filter(|at| span.contains(at)).count());
        let shown = watch.now(member, "writes").unwrap() * span.end.duration_since(span.start).as_secs_f64();
        assert!((shown - written).abs() <= 10.0, "{shown} writes are shown, {written} were made");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn hung_and_restarted_member_has_true_values_or_none() {
    let mut cluster = TestCluster::new().await;
    let follower = cluster.follower();
    let mut client = connect(&cluster, cluster.leader()).await;
    for id in 1..=30 {
        client.lease_grant(3_600, Some(LeaseGrantOptions::new().with_id(id))).await.unwrap();
    }
    puts(&client, 3_000, 10, 10).await;
    let writer = SteadyWriter::start(&client);
    let mut watch = diagnosis_watch(&cluster);
    watch
        .wait_until("a rate", |w| w.now(follower, "writes").is_some() && w.now(follower, "lag").is_some())
        .await;
    writer.assert_rate(&watch, follower);

    cluster.suspend(follower).unwrap();
    watch
        .wait_for_finding("member_not_serving", |f| {
            f.line().to_string().contains(&format!("m{} does not respond", follower + 1))
        })
        .await;
    for signal in ["lag", "response_time", "writes", "db_size"] {
        assert_eq!(
            (watch.now(follower, signal), watch.worst(follower, signal).is_some()),
            (None, true),
            "{signal}"
        );
    }

    cluster.kill(follower);
    let killed_at = Timestamp::now();
    cluster.restart(follower).unwrap();
    let is_scraped_again = |w: &DiagnosisWatch| w.view.members[follower].metrics_at > Some(killed_at);
    watch.wait_until("a rate", |w| is_scraped_again(w) && w.now(follower, "writes").is_some()).await;
    writer.assert_rate(&watch, follower);
    // etcd has no metric for the number of leases, so only a change can be shown.
    watch.wait_until("the lag", |w| w.now(follower, "lag").is_some_and(|lag| lag < 9.0)).await;
    assert!(cluster.etcdctl(&["lease", "list"]).contains("found 30 leases"));
    let before = watch.now(follower, "lease_growth").unwrap();
    for id in 1..=30 {
        client.lease_revoke(id).await.unwrap();
    }
    watch.wait_until("30 leases less", |w| w.now(follower, "lease_growth") == Some(before - 30.0)).await;
}

/// Returns the terms in which a member has logged that it became the leader.
fn won_terms(cluster: &TestCluster) -> Vec<u64> {
    let files = cluster.members().iter().map(|m| cluster.directory().join(format!("{}.log", m.name)));
    let log = files.map(|file| std::fs::read_to_string(file).unwrap()).join("");
    let ends = log.split("became leader at term ").skip(1);
    ends.map(|rest| rest.split('"').next().unwrap().parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn crashes_of_the_leader_are_counted_as_in_the_log() {
    let mut cluster = TestCluster::new().await;
    let mut watch = diagnosis_watch(&cluster);
    for _ in 0..5 {
        let view = watch.wait_healthy().await;
        let leader = view.members.iter().position(|m| m.id == view.leader).unwrap();
        cluster.kill(leader);
        watch.wait_until("a new leader", |w| w.view.leader.is_some() && w.view.leader != view.leader).await;
        let restarted_at = Timestamp::now();
        cluster.restart(leader).unwrap();
        watch
            .wait_until("new scrapes", |w| {
                w.view.members.iter().all(|m| m.metrics_requested_at > Some(restarted_at))
            })
            .await;
    }
    let logged = float(won_terms(&cluster).len() - 1);
    watch.wait_until("all values", |w| (0..3).all(|member| w.now(member, "leader_changes").is_some())).await;
    assert!(logged >= 5.0);
    assert_eq!([0, 1, 2].map(|member| watch.now(member, "leader_changes")), [Some(logged); 3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: Prometheus"]
async fn burst_ends_and_its_values_agree_with_prometheus_and_etcdctl() {
    let cluster = single_member().await;
    let job = json!({ "job_name": "etcd", "static_configs": [{ "targets": [cluster.endpoints_text().replace("http://", "")] }] });
    let config = json!({ "global": { "scrape_interval": "1s" }, "scrape_configs": [job] });
    let server = start_with(SERVERS[0], &GeneratedSeries::default(), &config.to_string()).await;
    let query = |query: &str| -> Option<f64> {
        let json: Value =
            serde_json::from_str(&request(server.url(), &format!("GET /api/v1/query?query={query}"), ""))
                .ok()?;
        json["data"]["result"][0]["value"][1].as_str()?.parse().ok()
    };
    let mut watch = diagnosis_watch(&cluster);
    // Both rates cover 30 s, and begin only when the reads are steady.
    watch.timeout *= 2;
    watch.wait_healthy().await;
    let mut client = client(&cluster).await;
    puts(&client, 16, 1, 1 << 20).await;
    let mut kv = client.kv_client();
    let reader = JoinSet::from_iter([async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        while kv.get("fill/0", None).await.is_ok() {
            ticks.tick().await;
        }
    }]);
    let about_reads = |list: &[Finding]| {
        list.iter().flat_map(Finding::parts).find(|f| name_of(f) == "client_reads").cloned()
    };
    watch.wait_until("the finding", |w| about_reads(&w.findings).is_some()).await;
    assert_eq!(
        about_reads(&watch.findings).unwrap().measurement.map(|m| m.value),
        watch.now(0, "client_reads")
    );
    // The two windows end at different times, so they agree only while the rate is steady.
    watch
        .wait_until("the rate of Prometheus", |w| {
            let rates = w
                .now(0, "client_reads")
                .zip(query("rate(etcd_network_client_grpc_sent_bytes_total%5B30s%5D)"));
            rates.is_some_and(|(shown, scraped)| (shown - scraped).abs() < 0.05 * scraped)
        })
        .await;
    drop(reader);
    watch
        .wait_until("its end", |w| {
            about_reads(&w.findings).is_none() && w.now(0, "client_reads").is_some_and(|rate| rate < 1e5)
        })
        .await;
    let ended = about_reads(&watch.ended).unwrap();
    assert!(
        ended.line().to_string().starts_with("clients read up to ") && ended.next.steps().is_empty(),
        "{ended:?}"
    );
    let counted = increase(watch.history().periods(watch.view.members[0].id.unwrap(), "client_reads"));
    let scraped = query("last_over_time(etcd_network_client_grpc_sent_bytes_total%5B1h%5D)").unwrap();
    assert!((counted - scraped).abs() < 0.001 * scraped, "{counted} and {scraped}");

    let size = || {
        let status: Value =
            serde_json::from_str(&cluster.etcdctl(&["endpoint", "status", "-w", "json"])).unwrap();
        status[0]["Status"]["dbSize"].as_f64()
    };
    assert_eq!(watch.now(0, "db_size"), size());
    let largest = query("max_over_time(etcd_mvcc_db_total_size_in_bytes%5B1h%5D)").unwrap();
    let revision = client.put("fill/0", "", None).await.unwrap().header().unwrap().revision();
    cluster.etcdctl(&["compact", "--physical", &revision.to_string()]);
    client.defragment().await.unwrap();
    watch.wait_until("the small db", |w| w.now(0, "db_size") == size()).await;
    // The compaction needs some new pages.
    assert!(size() < Some(1e6) && (largest..1.5 * largest).contains(&watch.worst(0, "db_size").unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn requests_of_a_lost_quorum_are_listed_and_leave_no_warning() {
    let cluster = TestCluster::with_fast_elections().await;
    let mut watch = diagnosis_watch(&cluster);
    let _host = watch.poll().handle().follow_host(HostDemand::Log);
    watch.wait_healthy().await;
    let mut kv = connect(&cluster, 0).await.kv_client();
    for member in [1, 2] {
        cluster.suspend(member).unwrap();
    }
    let mut calls = JoinSet::from_iter([async move {
        for _ in 0..3 {
            let mut reader = kv.clone();
            let txn = Txn::new().and_then([TxnOp::put("key", "value", None)]);
            let (read, write) = tokio::join!(reader.get("key", None), kv.txn(txn));
            assert!(read.is_err() && write.is_err());
        }
    }]);
    watch
        .wait_until("three slow Txns", |w| {
            let logged = w.view.members.first().and_then(|m| w.view.known_log(m)).into_iter();
            let sums = SlowRequests::sum_recent(logged.flat_map(|log| &log.report.slow_requests), w.view.at);
            sums.iter().any(|sum| sum.label() == "request Txn" && sum.count() == 3)
        })
        .await;
    calls.join_next().await.unwrap().unwrap();
    for member in [1, 2] {
        cluster.resume(member).unwrap();
    }
    watch.wait_healthy().await;
    assert!(
        watch.ended.iter().flat_map(Finding::parts).any(|f| f.line() == "the quorum was lost"),
        "{:#?}",
        watch.ended
    );
    let end = watch.view.at + NOW;
    while watch.next_view().await.at < end {
        let mut problems =
            watch.findings.iter().flat_map(Finding::parts).filter(|f| f.severity > Severity::Note);
        assert_eq!(
            problems.find(|f| matches!(f.cause, Some(Cause::SlowReads | Cause::RequestsTimeOut))),
            None
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn puts_that_wait_for_the_peers_are_slow_calls() {
    let (proxies, peers) = peer_proxies().await;
    let extra_args = vec!["--metrics=extensive".into()];
    let cluster = TestCluster::start(SandboxOptions { peers, extra_args, ..SandboxOptions::default() }).await;
    let mut watch = diagnosis_watch(&cluster);
    watch.wait_healthy().await;
    for proxy in &proxies {
        proxy.set(ProxyFault::Delay(Duration::from_millis(120)));
    }
    let _writer = SteadyWriter::start(&connect(&cluster, 0).await);
    watch
        .wait_until("slow calls", |w| {
            w.now(0, "slow_calls") == Some(1.0) && w.now(0, "slow_applies").is_some_and(|share| share < 0.5)
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn many_leases_and_growing_watchers_are_found() {
    let cluster = single_member().await;
    let mut client = client(&cluster).await;
    let grants = (0..50).map(|_| client.lease_client()).map(|mut leases| async move {
        for _ in 0..210 {
            leases.grant(3_600, None).await.unwrap();
        }
    });
    grants.collect::<JoinSet<_>>().join_all().await;
    let mut stream = client.watch("key", None).await.unwrap();
    let mut add_watchers = async |count| {
        for _ in 0..count {
            stream.message().await.unwrap();
            stream.watch("key", None).await.unwrap();
        }
    };
    add_watchers(1_999).await;
    let mut watch = diagnosis_watch(&cluster);
    let leases = watch.wait_for_finding("lease_growth", |_| true).await;
    assert_eq!(leases.line().to_string(), "etcd has 10,500 more leases than at its start on m1");
    watch.wait_until("all watchers", |w| w.now(0, "watchers") == Some(2_000.0)).await;
    add_watchers(1_900).await;
    watch
        .wait_for_finding("watchers", |f| {
            f.line().to_string().contains("etcd has 3,900 watchers on m1 (up from ")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn large_values_in_the_raft_log_are_no_warning_after_a_defragmentation() {
    let cluster = single_member().await;
    let mut client = client(&cluster).await;
    // The comparison fails, so the value is only in the Raft log.
    let never = etcd_client::Compare::version("key", etcd_client::CompareOp::Equal, 7);
    let txn = Txn::new().when([never]).and_then([TxnOp::put("key", vec![b'x'; 1_400_000], None)]);
    for _ in 0..820 {
        client.txn(txn.clone()).await.unwrap();
    }
    client.defragment().await.unwrap();
    let finding = diagnosis_watch(&cluster).wait_for_finding("extra_memory", |_| true).await;
    assert!(
        finding.severity == Severity::Note && finding.next.steps()[0].text.to_string().contains("Raft log"),
        "{finding:?}"
    );
}
