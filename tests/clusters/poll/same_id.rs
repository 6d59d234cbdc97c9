//! Clusters with the same peer URLs and token. etcd gives them the same cluster id and the same member ids.

use std::path::PathBuf;
use std::time::Duration;

use etcd_client::Client;
use etcdtop::model::{ClusterEvidence, Conflict};
use etcdtop::ops::lock::{ClusterLock, LockNeed};
use etcdtop::ops::plan::{DefragOptions, PlanRequest};
use etcdtop::ops::{AccessMode, confirm};
use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::SnapshotMetadata;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::common::process::send;
use crate::common::proxy::{FaultProxy, free_port};
use crate::common::pty::Pty;
use crate::common::run::{RunOutput, json, run_blocking, run_with};
use crate::common::watch::PollWatch;
use crate::support::cluster::{NEWEST, TestCluster};
use crate::support::operate::{dialer, fill, plan};

/// A single member never connects to its peer URL.
const PEER: &str = "127.0.0.1:1";

/// The directories for the journal and for snapshots.
struct HostDirectory(TempDir);

impl HostDirectory {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn env(&self) -> [(&str, &str); 2] {
        let home = self.0.path().to_str().unwrap();
        [("XDG_STATE_HOME", home), ("XDG_DATA_HOME", home)]
    }

    fn run(&self, args: &[&str]) -> RunOutput {
        run_with(args, &self.env())
    }

    /// Writes a key and saves a snapshot.
    fn save(&self, cluster: &TestCluster, value: &str) -> PathBuf {
        self.save_with_exit(cluster, value, 0)
    }

    fn save_with_exit(&self, cluster: &TestCluster, value: &str, code: i32) -> PathBuf {
        cluster.etcdctl(&["put", "site", value]);
        let output = self.run(&["snapshot", "save", "--endpoints", &cluster.endpoints_text()]);
        assert_eq!(output.code, code, "{}", output.all());
        PathBuf::from(output.out.trim())
    }
}

fn options(version: &str) -> SandboxOptions {
    let peers = vec![(free_port(), PEER.to_owned())];
    SandboxOptions { members: 1, version: Some(version.into()), peers, ..SandboxOptions::default() }
}

fn start(runtime: &Runtime, version: &str) -> TestCluster {
    runtime.block_on(TestCluster::start(options(version)))
}

fn cluster_id(snapshot: &std::path::Path) -> String {
    SnapshotMetadata::read(snapshot).unwrap().unwrap().cluster_id.unwrap().to_string()
}

fn prune_with_the_same_id(version: &str) {
    let (runtime, host) = (Runtime::new().unwrap(), HostDirectory::new());
    let (east, west) = runtime.block_on(TestCluster::start_two(options(version), options(version)));
    let mut files = vec![host.save(&east, "east 0")];
    // Each save looks like a data loss.
    for night in 1..4 {
        files.push(host.save_with_exit(&west, &format!("west {night}"), 1));
        files.push(host.save_with_exit(&east, &format!("east {night}"), 1));
    }
    assert_eq!(cluster_id(&files[0]), cluster_id(&files[1]), "the ids should be equal");
    let prune = ["snapshot", "prune", "--keep-last", "1"];
    let plan = host.run(&[&prune[..], &["--dry-run", "-o", "json"]].concat());
    let rows = json(&plan);
    assert_eq!(rows.as_array().unwrap().len(), files.len(), "{rows}");
    for row in rows.as_array().unwrap() {
        assert!(row["decision"].as_str().unwrap().contains("two clusters have its id"), "{row}");
    }
    let refused = host.run(&[&prune[..], &["--yes"]].concat());
    assert!(refused.code == 3 && refused.err.contains("its own directory"), "{}", refused.all());
    // Do what the message says: only one cluster still saves here.
    let [older, newest] = ["east 4", "east 5"].map(|value| host.save(&east, value));
    let pruned = host.run(&[&prune[..], &["--yes"]].concat());
    assert_eq!(pruned.code, 0, "{}", pruned.all());
    assert!(newest.exists() && !older.exists() && files.iter().all(|file| file.exists()), "{}", pruned.all());
}

#[test]
fn prune_keeps_snapshots_of_another_cluster_with_the_same_id() {
    prune_with_the_same_id(NEWEST);
}

#[test]
#[ignore = "make test-all: older etcd"]
fn prune_keeps_snapshots_of_another_cluster_with_the_same_id_on_3_4() {
    prune_with_the_same_id("3.4");
}

#[test]
#[ignore = "make test-guards: slow"]
fn contexts_are_different_clusters() {
    let (runtime, host) = (Runtime::new().unwrap(), HostDirectory::new());
    let config = host.0.path().join("config.toml");
    let save = |cluster: &TestCluster, context: &str, name: &str, flags: &[&str]| {
        let text = format!("[contexts.{context}]\nendpoints = [\"{}\"]\n", cluster.endpoints_text());
        std::fs::write(&config, text).unwrap();
        let file = host.0.path().join(name);
        let args = [
            "snapshot",
            "save",
            file.to_str().unwrap(),
            "--context",
            context,
            "--config",
            config.to_str().unwrap(),
        ];
        let output = host.run(&[&args[..], flags].concat());
        assert_eq!(output.code, 0, "{}", output.all());
        file
    };
    let prune =
        || host.run(&["snapshot", "prune", host.0.path().to_str().unwrap(), "--keep-last=1", "--yes"]);
    let east = start(&runtime, NEWEST);
    east.etcdctl(&["put", "site", "east"]);
    let only_of_east = save(&east, "east", "1.db", &[]);
    drop(east);
    let west = start(&runtime, NEWEST);
    for value in ["a", "b", "c"] {
        west.etcdctl(&["put", "site", value]);
    }
    west.etcdctl(&["compaction", "--physical", "4"]);
    let [first, second] = ["2.db", "3.db"].map(|name| save(&west, "west", name, &["--keep-last=1"]));
    assert_eq!(cluster_id(&only_of_east), cluster_id(&first), "the ids should be equal");
    assert_eq!(prune().code, 0);
    assert_eq!([&only_of_east, &first, &second].map(|file| file.exists()), [true, false, true]);
    // Equal data proves nothing either: a staging cluster can be a restored copy of the production cluster.
    let renamed = save(&west, "renamed", "4.db", &[]);
    assert_eq!(prune().code, 0);
    assert_eq!([&only_of_east, &second, &renamed].map(|file| file.exists()), [true, true, true]);
}

#[test]
#[ignore = "make test-guards: slow"]
fn dashboard_does_not_count_or_remove_snapshots_of_another_cluster_with_the_same_id() {
    let (runtime, host) = (Runtime::new().unwrap(), HostDirectory::new());
    let east = start(&runtime, NEWEST);
    let east_snapshots = ["east 1", "east 2"].map(|value| host.save(&east, value));
    drop(east);
    let west = start(&runtime, NEWEST);
    west.etcdctl(&["put", "site", "west"]);
    let mut p = Pty::with_env(120, 40, &["--endpoints", &west.endpoints_text()], &host.env());
    p.wait("last snapshot: none known");
    p.keys("6");
    p.wait("other cluster");
    // Keep only the last one.
    p.keys("P");
    p.wait("Remove old snapshots");
    p.keys("\t\x7f1\t\t\x7f0\t\x7f0");
    p.wait_until("the retention policy in the dialog", |s| {
        s.contains("weekly 0") && s.contains("two clusters have its id")
    });
    p.keys("\r");
    p.wait_until("the refusal", |s| s.lines().last().is_some_and(|l| l.contains("nothing to remove")));
    p.keys("\x1b");
    host.save_with_exit(&west, "west 2", 1);
    p.wait("last snapshot: just now");
    p.wait("  held");
    assert!(east_snapshots.iter().all(|file| file.exists()));
    p.keys("q");
    assert!(p.exit().success());
}

/// A tunnel first leads to one cluster and later to the other one. Endpoint, name, cluster id and member id are the same.
#[test]
fn interrupted_operation_of_another_cluster_with_the_same_id_is_not_resumed() {
    let (runtime, host) = (Runtime::new().unwrap(), HostDirectory::new());
    let address_of = |site: &TestCluster| site.endpoints_text().trim_start_matches("http://").to_owned();
    let east = start(&runtime, NEWEST);
    east.etcdctl(&["put", "site", "east"]);
    fill(&east, 12, 1, 1024);
    let tunnel = runtime.block_on(FaultProxy::to(address_of(&east)));
    let endpoint = tunnel.address.clone();
    // The defragmentation waits for a snapshot that a client does not read. Then etcdtop is killed.
    let snapshot = runtime.block_on(async {
        Client::connect([east.endpoints_text()], None).await.unwrap().snapshot().await.unwrap()
    });
    let mut p = Pty::with_env(120, 40, &["defrag", "--yes", "--endpoints", &endpoint], &host.env());
    p.wait("is being saved");
    send(p.pid(), Signal::KILL);
    p.exit();
    drop((snapshot, tunnel, east));

    let west = start(&runtime, NEWEST);
    west.etcdctl(&["put", "site", "west"]);
    let _tunnel = runtime.block_on(FaultProxy::at(&endpoint, address_of(&west)));
    let command = host.run(&["defrag", "--dry-run", "--endpoints", &endpoint]);
    assert!(command.err.contains("here or on another cluster with the same id"), "{}", command.all());
    let mut p = Pty::with_env(120, 40, &["--endpoints", &endpoint], &host.env());
    p.wait_words("here or on another cluster with the same id");
    p.keys("o");
    p.wait("this may be another cluster with the same id");
    p.keys("\x1b");
    p.wait_until("the closed dialog", |s| !s.contains("f1 details"));
    p.keys("q");
    assert!(p.exit().success());
}

/// Two running clusters with the same ids. Each has the members `m1` and `m2`. They started with the same peer URLs. The test
/// then changes those of the first cluster, so that the members of the two clusters do not connect to each other.
struct Sites {
    east: TestCluster,
    west: TestCluster,
    _peers: Vec<FaultProxy>,
}

impl Sites {
    async fn start() -> Self {
        let mut peers = vec![FaultProxy::without_target().await, FaultProxy::without_target().await];
        let peer_addresses: Vec<_> = peers.iter().map(|p| p.address.clone()).collect();
        let ports = etcdtop::sandbox::free_ports(4).unwrap();
        let spec = |ports: &[u16]| SandboxOptions {
            members: 2,
            peers: ports.iter().copied().zip(peer_addresses.clone()).collect(),
            ..SandboxOptions::default()
        };
        for (proxy, port) in peers.iter().zip(&ports[..2]) {
            proxy.set_target(format!("127.0.0.1:{port}"));
        }
        let between = async |east: &TestCluster| {
            let listed: Value =
                serde_json::from_str(&east.etcdctl(&["member", "list", "-w", "json"])).unwrap();
            for member in listed["members"].as_array().unwrap() {
                let index = usize::from(member["name"] == "m2");
                let id = format!("{:x}", member["ID"].as_u64().unwrap());
                let url = format!("--peer-urls=http://127.0.0.1:{}", ports[index]);
                east.etcdctl(&["member", "update", &id, &url]);
            }
            peers.clear();
            for (address, port) in peer_addresses.iter().zip(&ports[2..]) {
                peers.push(FaultProxy::at(address, format!("127.0.0.1:{port}")).await);
            }
        };
        let (east, west) = TestCluster::start_two_with(spec(&ports[..2]), spec(&ports[2..]), between).await;
        for (site, keys) in [(&east, 9), (&west, 3)] {
            (0..keys).for_each(|_| drop(site.etcdctl(&["put", "site", "x"])));
        }
        Self { east, west, _peers: peers }
    }

    /// The endpoints of `m1` in one cluster and `m2` in the other.
    fn mixed_endpoints(&self) -> [etcdtop::model::Endpoint; 2] {
        [self.east.endpoints()[0].clone(), self.west.endpoints()[1].clone()]
    }
}

/// Both report the same cluster id and member ids.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn members_of_two_clusters_with_one_id_are_not_mixed() {
    let sites = Sites::start().await;
    let [east, west] = sites.mixed_endpoints();
    for typed in [format!("{east},{west}"), format!("{west},{east}")] {
        let rejected = typed.split(',').next_back().unwrap().to_owned();
        for command in [&["status"][..], &["health"], &["defrag", "--yes"], &["snapshot", "save"]] {
            let args = [command, &["--endpoints", &typed]].concat();
            let output = run_blocking(&args).await;
            let message = format!("{rejected} belongs to another cluster with the same id");
            assert!(output.code != 0 && output.err.contains(&message), "{args:?}: {}", output.all());
        }
    }
    // The dashboard shows the cluster of the first endpoint and reaches its other member with the advertised URL.
    let watch = PollWatch::start(sites.east.access(), &sites.mixed_endpoints());
    let has_conflict = |v: &ClusterEvidence| {
        v.conflicts.iter().any(|c| matches!(c, Conflict::OtherCluster { endpoint, .. } if *endpoint == west))
    };
    let view = watch
        .wait_until("the conflict with the other cluster", |v| {
            has_conflict(v) && v.healthy_voter_count() == 2
        })
        .await;
    let mut reached: Vec<_> = view.members.iter().filter_map(|m| m.endpoint.clone()).collect();
    reached.sort_by_key(|e| e.raw().to_owned());
    let mut own = sites.east.endpoints();
    own.sort_by_key(|e| e.raw().to_owned());
    assert_eq!(reached, own);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn step_is_not_sent_to_member_of_another_cluster_with_the_same_id() {
    let sites = Sites::start().await;
    let watch = PollWatch::start(sites.east.access(), &sites.east.endpoints());
    let view = watch.wait_until("two members", |v| v.healthy_voter_count() == 2 && v.leader.is_some()).await;
    let defrag_plan = plan(&PlanRequest::Defragment(DefragOptions::default()), &view).unwrap();
    let name = defrag_plan.confirm_name.clone();
    let confirmed = confirm(defrag_plan, &AccessMode::ReadWrite, &name).unwrap();
    let (handle, ttl) = (watch.poll().handle(), Duration::from_secs(60));
    let dialer = dialer(&sites.east);
    let (lock, _) =
        ClusterLock::acquire(dialer.clone(), handle, &confirmed, "test", Vec::new(), ttl).await.unwrap();
    let (cluster, member) = (view.cluster_id.unwrap(), view.members[1].id.unwrap());
    let connect =
        async |site: &TestCluster| dialer.connect_to(&site.endpoints()[1], cluster, member).await.unwrap();
    let (east, west) = (connect(&sites.east).await, connect(&sites.west).await);
    let timeout = Duration::from_secs(10);
    let value = east.lock_value(timeout).await.unwrap().unwrap();
    let revision = east.status(timeout).await.unwrap().revision;
    for (connection, is_locked) in [(&east, true), (&west, false)] {
        assert_eq!(lock.check_connection(connection, LockNeed::Optional).await.is_ok(), is_locked);
        assert_eq!(connection.had_lock(&value, revision).await.unwrap(), is_locked);
    }
    lock.release().await;
}
