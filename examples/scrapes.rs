//! Records `/metrics` of healthy and unhealthy clusters, for the tests that compare etcdtop with the alerts of the etcd mixin
//! (`tests/mixin`). Each recording has the scrapes of three members, every 15 seconds for more than six minutes.
//!
//! `cargo run --release --example scrapes -- tests/data/scrapes [NAME]` records one scenario, or all of them. The scenarios
//! with slow disks need strace, which delays the system calls.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail, eyre};
use etcd_client::{Client, CompactionOptions, Compare, CompareOp, DeleteOptions, Txn, TxnOp};
use etcdtop::lab::{LabCluster, LabClusterOptions, Load, LoadKind, MEMBER_ARGUMENT, member_main};
use etcdtop::model::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

const ETCD: &str = "3.6";
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// The first scrape is at the start, and the last one after six minutes and 15 seconds.
const SCRAPES: usize = 26;
/// The default timeout of Prometheus.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the db size to settle, because its growth would cause a forecast.
const WARM_UP: Duration = Duration::from_secs(20);

/// Prefixes of the metrics that are stored.
const STORED_PREFIXES: &[&str] = &[
    "etcd_server_",
    "etcd_disk_wal_fsync_duration_seconds",
    "etcd_disk_backend_commit_duration_seconds",
    "etcd_disk_defrag_inflight",
    "etcd_mvcc_db_total_size",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_keys_total",
    "etcd_network_peer_round_trip_time_seconds",
    "etcd_network_peer_sent_failures_total",
    "etcd_network_peer_received_failures_total",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds",
    "process_resident_memory_bytes",
    "process_open_fds",
    "process_max_fds",
    "process_start_time_seconds",
];

/// Large metrics that no alert uses. They are not stored.
const SKIPPED_PREFIXES: &[&str] = &[
    "etcd_server_apply_duration_seconds_bucket",
    "etcd_server_range_duration_seconds_bucket",
    "etcd_server_feature_enabled",
];

/// The fault during the scrapes.
#[derive(Clone, Copy)]
enum ClusterFault {
    None,
    /// Every twentieth fdatasync of a thread of one follower takes this much longer.
    Disk(Duration),
    /// Packets between one follower and the others are delayed by this time.
    Distance(Duration),
    /// Fills the database up to the quota, then deletes most keys. The writers continue.
    Fill,
    /// The leader is moved to the next member every 40 seconds.
    LeaderChanges,
    /// One follower is killed, and restarted 50 seconds later.
    Restart,
    NoQuorum,
}

struct ScrapeCase {
    name: &'static str,
    description: &'static str,
    fault: ClusterFault,
    extensive: bool,
    quota: Bytes,
}

const fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

const GIB: u64 = 1 << 30;

/// A scenario with a quota that is never reached, and without `--metrics=extensive`.
const fn scenario(name: &'static str, description: &'static str, fault: ClusterFault) -> ScrapeCase {
    ScrapeCase { name, description, fault, extensive: false, quota: Bytes(8 * GIB) }
}

const SCENARIOS: &[ScrapeCase] = &[
    scenario("healthy", "nothing is wrong", ClusterFault::None),
    ScrapeCase {
        extensive: true,
        ..scenario(
            "slow-disk",
            "every twentieth fdatasync of a thread of a follower takes 0.6 s longer",
            ClusterFault::Disk(ms(600)),
        )
    },
    ScrapeCase {
        extensive: true,
        ..scenario(
            "slower-disk",
            "every twentieth fdatasync of a thread of a follower takes 1.6 s longer",
            ClusterFault::Disk(ms(1_600)),
        )
    },
    scenario(
        "slow-link",
        "a proxy in front of a follower's peer url holds back each direction for 110 ms",
        ClusterFault::Distance(ms(110)),
    ),
    ScrapeCase {
        quota: Bytes(256 << 20),
        ..scenario(
            "failing",
            "a quota of 256 MiB is used up, then more than half is deleted and compacted away; puts are refused from then on",
            ClusterFault::Fill,
        )
    },
    scenario("churn", "the leader hands over to the next member every 40 s", ClusterFault::LeaderChanges),
    scenario(
        "restart",
        "a follower is killed and started again 50 s later: its counters start at 0 again",
        ClusterFault::Restart,
    ),
    scenario("no-quorum", "both followers are killed and stay away", ClusterFault::NoQuorum),
];

/// The response of one member. The body is empty if there was no response.
struct TimedScrape {
    member: usize,
    millis: u128,
    body: String,
}

fn now() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
}

/// With HTTP/1.0 the response is not chunked and ends with the connection.
async fn get(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    let (head, body) = reply.split_once("\r\n\r\n").ok_or_eyre("no end of the head")?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    if status == "200" && body.ends_with('\n') { Ok(body.to_owned()) } else { Err(eyre!("status {status}")) }
}

async fn record(addresses: Vec<String>) -> Vec<TimedScrape> {
    let mut ticks = interval(SCRAPE_INTERVAL);
    let mut requests = JoinSet::new();
    for _ in 0..SCRAPES {
        ticks.tick().await;
        for (member, address) in addresses.iter().cloned().enumerate() {
            requests.spawn(async move {
                let millis = now();
                let body = timeout(SCRAPE_TIMEOUT, get(&address)).await.ok().and_then(Result::ok);
                TimedScrape { member, millis, body: body.unwrap_or_default() }
            });
        }
    }
    let mut scrapes = requests.join_all().await;
    scrapes.sort_by_key(|s| (s.millis, s.member));
    scrapes
}

/// Splits a line into its series and its value.
fn series(line: &str) -> (&str, &str) {
    line.rsplit_once(' ').unwrap_or((line, ""))
}

/// The gRPC method in a series, for example `Put`.
fn method(series: &str) -> Option<&str> {
    series.split_once("grpc_method=\"")?.1.split('"').next()
}

fn is_used(line: &str) -> bool {
    STORED_PREFIXES.iter().any(|k| line.starts_with(k))
        && !SKIPPED_PREFIXES.iter().any(|c| line.starts_with(c))
}

/// The recording as text. A counter that is always 0 is skipped. A counter that starts at 0 and grows is stored from
/// the start, because otherwise Prometheus would not see an increase. Durations are stored only for the methods that
/// were called on this member.
fn text(head: &str, scrapes: &[TimedScrape]) -> String {
    let mut counted = BTreeSet::new();
    let mut counts = BTreeMap::new();
    let mut requests = BTreeSet::new();
    for (scrape, line) in scrapes.iter().flat_map(|s| s.body.lines().map(move |l| (s, l))) {
        let (series, value) = series(line);
        if value != "0" && series.starts_with("grpc_server_handled_total") {
            counted.insert(series);
        } else if series.starts_with("grpc_server_handling_seconds_count") {
            let this = (scrape.member, method(series));
            if *counts.entry(this).or_insert(value) != value {
                requests.insert(this);
            }
        }
    }
    let kept = |member: usize, line: &str| {
        let series = series(line).0;
        is_used(line)
            && (!series.starts_with("grpc_server_handled_total") || counted.contains(series))
            && (!series.starts_with("grpc_server_handling_seconds")
                || requests.contains(&(member, method(series))))
    };
    let mut text = head.to_owned();
    for scrape in scrapes {
        let _ = writeln!(text, "# scrape m{} {}", scrape.member + 1, scrape.millis);
        for line in scrape.body.lines().filter(|l| kept(scrape.member, l)) {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

/// A proxy that delays packets without reducing the bandwidth.
async fn delayed_listener(delay: Duration) -> Result<(TcpListener, String)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    eprintln!("scrapes: a peer url {delay:?} away at {address}");
    Ok((listener, address))
}

async fn relay(listener: TcpListener, target: String, delay: Duration) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let target = target.clone();
        connections.spawn(async move {
            let server = TcpStream::connect(&target).await?;
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::try_join!(
                forward_delayed(from_client, to_server, delay),
                forward_delayed(from_server, to_client, delay)
            )
            .map(drop)
        });
    }
}

async fn forward_delayed(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    delay: Duration,
) -> std::io::Result<()> {
    let (sender, mut receiver) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    let read = async move {
        loop {
            let mut bytes = vec![0; 32 << 10];
            let n = from.read(&mut bytes).await?;
            bytes.truncate(n);
            if n == 0 || sender.send((Instant::now() + delay, bytes)).is_err() {
                return Ok::<_, std::io::Error>(());
            }
        }
    };
    let write = async move {
        while let Some((due, bytes)) = receiver.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

/// A client for each member, which puts, reads and runs transactions, and ignores errors.
fn clients(cluster: &LabCluster) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (member, endpoint) in cluster.endpoints().iter().enumerate() {
        let endpoint = endpoint.raw().to_owned();
        tasks.spawn(async move {
            let Ok(mut client) = Client::connect([endpoint], None).await else { return };
            let mut ticks = interval(ms(100));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for step in 0_u64.. {
                ticks.tick().await;
                let key = format!("/registry/pods/ns-{member}/pod-{:03}", step % 100);
                let value = vec![b'v'; 700];
                let call = async {
                    match step % 3 {
                        0 => client.put(key, value, None).await.map(drop),
                        1 => client.get(key, None).await.map(drop),
                        // An update like those of the API server.
                        _ => {
                            let same = Compare::version(key.clone(), CompareOp::Greater, -1);
                            let txn = Txn::new().when([same]).and_then([TxnOp::put(key, value, None)]);
                            client.txn(txn).await.map(drop)
                        }
                    }
                };
                // The result does not matter: the metrics of the members are recorded.
                let _ = timeout(Duration::from_secs(8), call).await;
            }
        });
    }
    tasks
}

/// The ids of the members, and the index of the leader.
async fn members(cluster: &LabCluster) -> Result<(Vec<u64>, usize)> {
    let mut ids = Vec::new();
    let mut leader = 0;
    for endpoint in cluster.endpoints() {
        let mut client = Client::connect([endpoint.raw()], None).await?;
        let status = client.status().await?;
        ids.push(status.header().map_or(0, etcd_client::ResponseHeader::member_id));
        leader = status.leader();
    }
    let at = ids.iter().position(|id| *id == leader).ok_or_eyre("no leader")?;
    Ok((ids, at))
}

async fn move_leader_to(cluster: &LabCluster, to: usize) -> Result<()> {
    let (ids, leader) = members(cluster).await?;
    if leader != to {
        Client::connect([cluster.endpoints()[leader].raw()], None).await?.move_leader(ids[to]).await?;
    }
    Ok(())
}

/// Writes until the quota is reached, then deletes nine of sixteen values.
async fn fill(endpoint: &str) -> Result<()> {
    let mut writers = JoinSet::new();
    for writer in 0..4_usize {
        let mut client = Client::connect([endpoint], None).await?;
        writers.spawn(async move {
            for step in (writer..).step_by(4) {
                let kind = if step % 16 < 9 { "old" } else { "new" };
                if client.put(format!("/fill/{kind}/{step:05}"), vec![b'f'; 64 << 10], None).await.is_err() {
                    return;
                }
            }
        });
    }
    writers.join_all().await;
    let mut client = Client::connect([endpoint], None).await?;
    let reply = client.delete("/fill/old/", Some(DeleteOptions::new().with_prefix())).await?;
    let revision = reply.header().map_or(0, etcd_client::ResponseHeader::revision);
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await?;
    Ok(())
}

/// The member with the fault. It is never the leader.
const FAULTY_MEMBER: usize = 2;

/// Causes the fault, then waits forever. Adds each event with its time to `events`.
async fn cause_fault(cluster: &mut LabCluster, fault: ClusterFault, events: &mut Vec<String>) -> Result<()> {
    let mut log = |what: &str| {
        eprintln!("scrapes: {what}");
        events.push(format!("{} {what}", now()));
    };
    match fault {
        ClusterFault::None => {}
        ClusterFault::Distance(_) => log("m3 is far away from the beginning"),
        ClusterFault::Disk(delay) => {
            let pid = cluster.members()[FAULTY_MEMBER].pid().ok_or_eyre("m3 does not run")?.to_string();
            let inject = format!("inject=fdatasync:delay_exit={}:when=1+20", delay.as_micros());
            let mut strace = Command::new("strace");
            strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", &inject, "-p", &pid]);
            let mut strace = strace.kill_on_drop(true).spawn().map_err(|e| eyre!("strace: {e}"))?;
            log("m3's disk is slow from now on");
            bail!("strace ended: {}", strace.wait().await?);
        }
        ClusterFault::Fill => {
            sleep(Duration::from_secs(65)).await;
            log("filling begins");
            fill(cluster.endpoints()[0].raw()).await?;
            log("the quota is used up, most is deleted and compacted away");
        }
        ClusterFault::LeaderChanges => {
            let mut ticks = interval(Duration::from_secs(40));
            ticks.tick().await;
            for round in 0_usize.. {
                ticks.tick().await;
                let to = (round + 1) % 3;
                move_leader_to(cluster, to).await?;
                log(&format!("the leader handed over to m{}", to + 1));
            }
        }
        ClusterFault::Restart => {
            sleep(Duration::from_secs(140)).await;
            cluster.kill(FAULTY_MEMBER);
            log("m3 is killed");
            sleep(Duration::from_secs(50)).await;
            cluster.restart(FAULTY_MEMBER)?;
            log("m3 is started again");
        }
        ClusterFault::NoQuorum => {
            sleep(Duration::from_secs(170)).await;
            cluster.kill(1);
            cluster.kill(2);
            log("m2 and m3 are killed");
        }
    }
    std::future::pending().await
}

async fn run(scenario: &ScrapeCase, folder: &Path) -> Result<()> {
    eprintln!("scrapes: {}: {}", scenario.name, scenario.description);
    // The members stop when this program ends, even if it is killed.
    let launcher = Some(std::env::current_exe()?);
    let mut spec = LabClusterOptions {
        version: Some(ETCD.into()),
        launcher,
        quota: Some(scenario.quota),
        ..LabClusterOptions::default()
    };
    if scenario.extensive {
        spec.extra_args.push("--metrics=extensive".into());
    }
    let mut proxy: Option<JoinHandle<()>> = None;
    if let ClusterFault::Distance(delay) = scenario.fault {
        let mut ports = Vec::new();
        for _ in 0..3 {
            ports.push(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port());
        }
        spec.peers = ports.iter().map(|p| (*p, format!("127.0.0.1:{p}"))).collect();
        let (listener, address) = delayed_listener(delay).await?;
        let target = std::mem::replace(&mut spec.peers[FAULTY_MEMBER].1, address);
        proxy = Some(tokio::spawn(relay(listener, target, delay)));
    }
    let mut cluster = LabCluster::start(&spec).await?;
    move_leader_to(&cluster, 0).await?;
    let load = Load::start(&cluster, LoadKind::Kubernetes);
    let clients = clients(&cluster);
    sleep(WARM_UP).await;
    let addresses = cluster.endpoints().iter().map(|e| e.raw().replace("http://", "")).collect();
    let mut events = Vec::new();
    let recorder = tokio::spawn(record(addresses));
    let scrapes = tokio::select! {
        scrapes = recorder => scrapes?,
        failed = cause_fault(&mut cluster, scenario.fault, &mut events) => return failed,
    };
    drop((load, clients));
    let missed = scrapes.iter().filter(|s| s.body.is_empty()).count();
    let flags = if scenario.extensive { ", --metrics=extensive" } else { "" };
    let mut head = format!(
        "# {}: {}.\n# etcd {}, 3 members on loopback, m1 leads at first; quota {}{flags}; Kubernetes-like load and a client of each \
         member.\n",
        scenario.name,
        scenario.description,
        cluster.binaries().version,
        scenario.quota
    );
    for line in &events {
        let _ = writeln!(head, "# at {line}");
    }
    let _ = write!(
        head,
        "# Recorded by examples/scrapes.rs. `# scrape MEMBER UNIX_MILLISECONDS`, then what was served; nothing follows where no \
         answer\n# came within 10 s ({missed} of {}).\n# Kept: {}.\n# Cut: comments, all other families, {}; of grpc_server_handled_total \
         the series that are 0 to the end, of\n# grpc_server_handling_seconds the methods that were not called on this member.\n",
        scrapes.len(),
        STORED_PREFIXES.join(", "),
        SKIPPED_PREFIXES.join(", "),
    );
    let path = folder.join(format!("{}.txt", scenario.name));
    std::fs::create_dir_all(folder)?;
    std::fs::write(&path, text(&head, &scrapes))?;
    eprintln!("scrapes: {} has {}", path.display(), Bytes(std::fs::metadata(&path)?.len()));
    if let Some(proxy) = proxy {
        proxy.abort();
    }
    Ok(())
}

fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1);
    let first = args.next().ok_or_eyre("usage: scrapes OUTDIR [NAME]")?;
    if first == MEMBER_ARGUMENT {
        // The lab starts this program to run a member.
        return Err(member_main(args).into());
    }
    let name = args.next();
    let chosen: Vec<_> = SCENARIOS.iter().filter(|s| name.as_ref().is_none_or(|n| n == s.name)).collect();
    if chosen.is_empty() {
        bail!("no scenario of that name");
    }
    let runtime = tokio::runtime::Runtime::new()?;
    for scenario in chosen {
        runtime.block_on(run(scenario, Path::new(&first)))?;
    }
    Ok(())
}
