//! Endpoints that are not the client URL of a member: load balancers, tunnels, the gRPC proxy of etcd and its metrics port.

use std::process::{Child, Command, Stdio};

use etcdtop::model::Endpoint;
use etcdtop::sandbox::SandboxOptions;

use crate::common::job::JobHost;
use crate::common::proxy::{FaultProxy, ProxyFault, free_port};
use crate::common::run::{json, run_blocking, run_with_slow_clock};
use crate::common::wait_for;
use crate::support::cluster::TestCluster;

/// The address of a member without `http://`.
fn address(cluster: &TestCluster, i: usize) -> String {
    cluster.members()[i].client.raw().trim_start_matches("http://").to_owned()
}

/// The advertised URLs of the members cannot be reached from this host. At the end of the test they can.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn member_that_is_unreachable_from_this_host_is_not_down() {
    let mut advertised = Vec::new();
    for _ in 0..3 {
        advertised.push(FaultProxy::without_target().await);
    }
    let urls = advertised.iter().map(|p| format!("http://{}", p.address)).collect();
    let spec = SandboxOptions { advertised: urls, ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    for (i, proxy) in advertised.iter().enumerate() {
        proxy.set(ProxyFault::Cut);
        proxy.set_target(address(&cluster, i));
        // A cluster works before its followers are connected to each other.
        wait_for("the member to connect to both peers", || {
            let is_peer = |line: &&str| line.starts_with("etcd_network_active_peers") && line.ends_with(" 1");
            (cluster.metrics(i)?.lines().filter(is_peer).count() == 2).then_some(())
        });
    }
    cluster.etcdctl(&["put", "a", "1"]);
    cluster.etcdctl(&["put", "a", "2"]);

    // The load balancer forwards each connection to the next member.
    let balancer = FaultProxy::load_balancer((0..3).map(|i| address(&cluster, i)).collect()).await;
    let job = JobHost::new(&balancer.address);
    let health = run_with_slow_clock(&["health", "--endpoints", &balancer.address]);
    assert_eq!(health.code, 0, "{}", health.all());
    assert!(health.out.contains("not reachable from this host"), "{}", health.all());
    let diagnosis = run_with_slow_clock(&["diagnose", "--for", "0s", "--endpoints", &balancer.address]);
    assert_eq!(diagnosis.code, 0, "{}", diagnosis.all());
    job.expect_exit(0, &["snapshot", "save"]).await;
    job.expect_exit(0, &["compact", "--keep", "0", "--yes"]).await;
    let tunnel = address(&cluster, cluster.follower());
    let done = job.expect_exit(0, &["defrag", "--yes", "--endpoints", &tunnel]).await;
    assert!(done.err.contains("this host cannot reach"), "{}", done.all());

    // There are tunnels only to the followers. Both report the leader.
    let leader = cluster.leader();
    let followers: Vec<_> = (0..3).filter(|i| *i != leader).map(|i| address(&cluster, i)).collect();
    let output = run_with_slow_clock(&["diagnose", "--for", "0s", "--endpoints", &followers.join(",")]);
    assert_eq!(output.code, 0, "{}", output.all());
    assert!(
        output.out.contains("this host cannot reach") && !output.out.contains("start etcd"),
        "{}",
        output.all()
    );

    // A proxy that returns the real member list looks like a member. With two members, every second call reaches the same one.
    let proxy = GrpcProxy::start(&cluster, &followers.join(","), "");
    // The order of the calls differs from run to run.
    for _ in 0..8 {
        let refused =
            run_with_slow_clock(&["compact", "--keep", "0", "--yes", "--endpoints", &proxy.address]);
        assert_eq!(refused.code, 3, "{}", refused.all());
        assert!(refused.err.contains("is a gRPC proxy: use the members' own endpoints"), "{}", refused.all());
    }

    // When the advertised URLs can be reached, all members can be defragmented.
    for proxy in &advertised {
        proxy.set(ProxyFault::Pass);
    }
    job.expect_exit(0, &["defrag", "--yes"]).await;
}

/// A running gRPC proxy of etcd. It stops when it is dropped.
struct GrpcProxy {
    address: String,
    child: Child,
}

impl GrpcProxy {
    /// `advertised` is the only member in the member list of the proxy. If it is empty, the proxy returns the real member list.
    fn start(cluster: &TestCluster, endpoints: &str, advertised: &str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(&cluster.binaries().etcd);
        command
            .args(["grpc-proxy", "start"])
            .arg(format!("--endpoints={endpoints}"))
            .arg(format!("--listen-addr={address}"))
            .arg(format!("--advertise-client-url={advertised}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let child = command.spawn().unwrap();
        let proxy = Self { address, child };
        // The proxy listens before it has all its connections.
        let mut reached = std::collections::BTreeSet::new();
        wait_for("the proxy to reach each member", || {
            std::net::TcpStream::connect(&proxy.address).ok()?;
            let mut etcdctl = Command::new(&cluster.binaries().etcdctl);
            etcdctl.args(["endpoint", "status", "-w", "json", "--endpoints", &proxy.address]);
            let status: serde_json::Value = serde_json::from_slice(&etcdctl.output().ok()?.stdout).ok()?;
            reached.insert(status[0]["Status"]["header"]["member_id"].as_u64()?);
            (reached.len() == endpoints.split(',').count()).then_some(())
        });
        proxy
    }
}

impl Drop for GrpcProxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_go_through_grpc_proxy() {
    let cluster = TestCluster::shared().await;
    let proxy = GrpcProxy::start(cluster, &cluster.endpoints_text(), "10.0.0.9:23790");
    let health = json(&run_with_slow_clock(&["health", "-o", "json", "--endpoints", &proxy.address]));
    assert_eq!(health["members"][0]["healthy"], true, "{health}");
    assert!(health["reason"].as_str().unwrap().contains("is a gRPC proxy"), "{health}");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_port_is_reported() {
    let port = free_port();
    let extra_args = vec![format!("--listen-metrics-urls=http://127.0.0.1:{port}")];
    let spec = SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() };
    let _cluster = TestCluster::start(spec).await;
    for scheme in ["", "https://"] {
        let endpoint = Endpoint::parse(&format!("{scheme}127.0.0.1:{port}")).unwrap();
        let output = run_blocking(&["diagnose", "--for", "0s", "--endpoints", endpoint.raw()]).await;
        assert!(
            output.out.contains("etcd's metrics port") && output.out.contains("port 2379"),
            "{}",
            output.all()
        );
    }
}
