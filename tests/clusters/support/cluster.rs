//! Real clusters for tests. If an etcd binary is missing, the error says how to install it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;

use etcdtop::host::binaries::Binaries;
use etcdtop::sandbox::{Sandbox, SandboxError, SandboxMember, SandboxOptions};
use serde_json::Value;
use tokio::sync::OnceCell;

use super::capacity::{Reservation, reserve, wait_for_turn};
use crate::common::process::wait_until_stopped;
use crate::common::proxy::FaultProxy;
use crate::common::run::program;

/// The only version of etcd that `make test` needs.
pub const NEWEST: &str = "3.7";

/// The programs of a version of etcd, such as `3.6`.
///
/// # Panics
/// If they are missing, or if a test of `make test` asks for another version than [`NEWEST`].
pub fn binaries(version: &str) -> Binaries {
    if version != NEWEST {
        super::tools::require_ignored(&format!("etcd {version}"));
    }
    Binaries::find(Some(version)).unwrap_or_else(|e| panic!("{e}"))
}

/// Defines one test for each version of etcd. `$check` is an async function that takes the version.
///
/// | third argument | the newest etcd | older ones |
/// |---|---|---|
/// | none | `make test` | `make test-all` |
/// | `guard` | `make test` | `make test-guards` |
/// | `slow_guard` | `make test-guards` | `make test-all` |
/// | `slow` | `make test-all` | `make test-all` |
macro_rules! test_each_version {
    ($name:ident, $check:ident) => {
        test_each_version!(@ $name, $check, "make test-all: older etcd");
    };
    ($name:ident, $check:ident, guard) => {
        test_each_version!(@ $name, $check, "make test-guards: older etcd");
    };
    ($name:ident, $check:ident, slow_guard) => {
        test_each_version!(@ $name, $check, "make test-all: older etcd", "make test-guards: slow");
    };
    ($name:ident, $check:ident, slow) => {
        test_each_version!(@ $name, $check, "make test-all: older etcd", "make test-all: slow");
    };
    (@ $name:ident, $check:ident, $older:literal $(, $newest:literal)?) => {
        mod $name {
            $crate::support::cluster::test_each_version!(on_3_4 = $check("3.4"), $older);
            $crate::support::cluster::test_each_version!(on_3_5 = $check("3.5"), $older);
            $crate::support::cluster::test_each_version!(on_3_6 = $check("3.6"), $older);
            $crate::support::cluster::test_each_version!(on_3_7 = $check("3.7") $(, $newest)?);
        }
    };
    ($name:ident = $check:ident($version:literal) $(, $reason:literal)?) => {
        #[tokio::test(flavor = "multi_thread")]
        $(#[ignore = $reason])?
        async fn $name() {
            Box::pin(super::$check($version)).await;
        }
    };
}

pub(crate) use test_each_version;

/// etcd flags with long timeouts, so that no election starts when the machine is busy. Each cluster with several members has
/// them. A single member does not, because they delay its start. A test that adds members must set them itself.
pub fn stable_leader_args() -> Vec<String> {
    ["--heartbeat-interval=500", "--election-timeout=5000"].map(String::from).to_vec()
}

/// The default timeouts of etcd, for tests that wait for elections or for leases that expire.
pub fn fast_election_args() -> Vec<String> {
    ["--heartbeat-interval=100", "--election-timeout=1000"].map(String::from).to_vec()
}

/// etcd flags for all test clusters. Without fsync, a stalled disk causes far fewer timeouts and elections, and a killed
/// member still keeps its data. With the cheapest password hash, a login does not time out on a busy machine.
pub const DEFAULT_ARGS: [&str; 2] = ["--unsafe-no-fsync=true", "--bcrypt-cost=4"];

/// A running cluster. Its members are reserved, see `capacity`.
pub struct TestCluster {
    cluster: Sandbox,
    // Must be the last field, so that the next test starts after the members have stopped.
    _reservation: Option<Arc<Reservation>>,
}

/// Clusters for tests that only read: one with three members and one with a single member. They run until the last test
/// has ended and need no reservation, so a test can use one in addition to its own cluster.
static SHARED: [OnceCell<TestCluster>; 2] = [const { OnceCell::const_new() }; 2];

pub(super) fn members(spec: &SandboxOptions) -> usize {
    if spec.members == 0 { 3 } else { spec.members }
}

impl TestCluster {
    pub async fn start(spec: SandboxOptions) -> Self {
        let reservation = reserve(members(&spec)).await;
        Self::start_with(spec, Some(Arc::new(reservation))).await
    }

    /// Like [`Self::start`], for tests that need the members to call fsync.
    pub async fn start_with_fsync(mut spec: SandboxOptions) -> Self {
        spec.extra_args.push("--unsafe-no-fsync=false".into());
        Self::start(spec).await
    }

    /// Starts two clusters for one test.
    pub async fn start_two(first: SandboxOptions, second: SandboxOptions) -> (Self, Self) {
        Self::start_two_with(first, second, async |_| ()).await
    }

    /// Like [`Self::start_two`], and runs `between` before the second cluster starts.
    pub async fn start_two_with(
        first: SandboxOptions,
        second: SandboxOptions,
        between: impl AsyncFnOnce(&Self),
    ) -> (Self, Self) {
        let reservation = Some(Arc::new(reserve(members(&first) + members(&second)).await));
        let first = Self::start_with(first, reservation.clone()).await;
        between(&first).await;
        (first, Self::start_with(second, reservation).await)
    }

    /// Returns a healthy cluster of three members. Tests must not change it.
    pub async fn shared() -> &'static Self {
        Self::shared_of(&SHARED[0], 3).await
    }

    /// Like [`Self::shared`], with a single member.
    pub async fn shared_single() -> &'static Self {
        Self::shared_of(&SHARED[1], 1).await
    }

    async fn shared_of(cell: &'static OnceCell<Self>, members: usize) -> &'static Self {
        let spec = SandboxOptions { members, ..SandboxOptions::default() };
        wait_for_turn().await;
        cell.get_or_init(|| Self::start_with(spec, None)).await
    }

    /// Starts a single member from a snapshot, restored as `snapshot restore` does it for Kubernetes.
    pub async fn restored(snapshot: &str) -> Self {
        let spec = SandboxOptions {
            members: 1,
            version: Some(NEWEST.into()),
            launcher: Some(program()),
            ..SandboxOptions::default()
        };
        let reservation = Some(Arc::new(reserve(1).await));
        let etcdutl = binaries(NEWEST).etcdutl.unwrap();
        let restore = async |member: &SandboxMember| {
            let mut command = Command::new(&etcdutl);
            command.args(["snapshot", "restore", snapshot]).args(member.restore_flags());
            command.args(["--bump-revision=1000000000", "--mark-compacted"]);
            let output = command.output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok::<_, etcdtop::sandbox::SandboxError>(())
        };
        let cluster = Box::pin(Sandbox::start_from(&spec, restore, crate::common::wait_timeout())).await;
        Self { cluster: cluster.unwrap(), _reservation: reservation }
    }

    async fn start_with(mut spec: SandboxOptions, reservation: Option<Arc<Reservation>>) -> Self {
        spec.launcher = Some(program());
        spec.binaries.get_or_insert_with(|| binaries(spec.version.as_deref().unwrap_or(NEWEST)));
        let timeouts = if members(&spec) > 1 { stable_leader_args() } else { Vec::new() };
        // etcd uses the last value of a flag, so a test can override these.
        spec.extra_args = [DEFAULT_ARGS.map(String::from).to_vec(), timeouts, spec.extra_args].concat();
        let cluster = Box::pin(Sandbox::start(&spec)).await.unwrap_or_else(|e| panic!("{e}"));
        Self { cluster, _reservation: reservation }
    }

    /// Starts three members of the newest etcd.
    pub async fn new() -> Self {
        Self::start(SandboxOptions::default()).await
    }

    /// Starts three members of this version.
    pub async fn with_version(version: &str) -> Self {
        Self::start(SandboxOptions { version: Some(version.into()), ..SandboxOptions::default() }).await
    }

    /// Like [`Self::new`], with [`fast_election_args`].
    pub async fn with_fast_elections() -> Self {
        Self::start(SandboxOptions { extra_args: fast_election_args(), ..SandboxOptions::default() }).await
    }

    /// The name that etcdtop shows without a context: `etcd-` and the first four digits of the cluster id.
    pub fn short_name(&self) -> String {
        let list: serde_json::Value =
            serde_json::from_str(&self.etcdctl(&["member", "list", "-w", "json"])).unwrap();
        format!("etcd-{}", &format!("{:x}", list["header"]["cluster_id"].as_u64().unwrap())[..4])
    }

    pub fn endpoints_text(&self) -> String {
        self.endpoints().iter().map(|e| e.raw().to_owned()).collect::<Vec<_>>().join(",")
    }

    /// Runs the etcdctl of this cluster's version and returns its standard output. Panics with the error if it fails.
    pub fn etcdctl(&self, args: &[&str]) -> String {
        self.try_etcdctl(args).unwrap_or_else(|e| panic!("etcdctl {args:?}: {e}"))
    }

    /// Returns the response of a member without TLS to `GET /metrics`.
    pub fn metrics(&self, member: usize) -> Option<String> {
        let address = self.members()[member].client.raw().trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        Some(text)
    }

    /// Returns when the member has stopped. On a busy host, its threads still respond for a while after the signal.
    pub fn suspend(&self, index: usize) -> Result<(), SandboxError> {
        Sandbox::suspend(self, index)?;
        wait_until_stopped(self.members()[index].pid().unwrap().cast_signed());
        Ok(())
    }

    /// Waits until all members report the same leader, and returns its index.
    pub fn leader(&self) -> usize {
        crate::common::wait_for("the same leader on all members", || {
            let all = self.try_etcdctl(&["endpoint", "status", "-w", "json"]).ok()?;
            let all: Vec<Value> = serde_json::from_str(&all).ok()?;
            let leader = all.first()?["Status"]["leader"].as_u64()?;
            let is_agreed = all.iter().all(|e| e["Status"]["leader"].as_u64() == Some(leader));
            if !is_agreed {
                return None;
            }
            let is = |e: &&Value| e["Status"]["header"]["member_id"].as_u64() == Some(leader);
            let endpoint = all.iter().find(is)?["Endpoint"].as_str()?;
            self.members().iter().position(|m| m.client.raw() == endpoint)
        })
    }

    /// Waits until each member has applied all earlier writes. etcdtop saves the snapshot of a follower, which may lack them.
    /// The health check of etcdctl is a linearizable read on each member. It fails while an alarm is raised.
    pub fn wait_for_followers(&self) {
        crate::common::wait_for("each member to apply all writes", || {
            self.try_etcdctl(&["endpoint", "health"]).ok()
        });
    }

    /// The index of a follower. Stopping it causes no election.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        (0..self.members().len()).rev().find(|i| *i != leader).unwrap()
    }

    fn command(&self) -> Command {
        let binaries: &Binaries = self.binaries();
        let mut command = Command::new(&binaries.etcdctl);
        if binaries.is("3.4") {
            // Newer versions have only this API and print a warning if the variable is set.
            command.env("ETCDCTL_API", "3");
        }
        // The default timeouts are too short on a busy machine.
        command.args(["--dial-timeout=10s", "--command-timeout=60s"]);
        command.arg(format!("--endpoints={}", self.endpoints_text()));
        command
    }

    /// Like [`Self::etcdctl`], with `input` on standard input.
    pub fn etcdctl_with(&self, args: &[&str], input: &str) {
        let mut child = self
            .command()
            .args(args)
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), input.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success(), "etcdctl {args:?}");
    }

    /// Like [`Self::etcdctl`], but returns the error output if the command fails.
    pub fn try_etcdctl(&self, args: &[&str]) -> Result<String, String> {
        let tls = &self.access().tls;
        let mut command = self.command();
        for (flag, file) in [("cacert", &tls.cacert), ("cert", &tls.cert), ("key", &tls.key)] {
            command.args(file.as_ref().map(|f| format!("--{flag}={}", f.display())));
        }
        let output = command.args(args).output().unwrap();
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8(output.stdout).unwrap())
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (index, member) in self.members().iter().enumerate() {
                eprintln!("the end of the log of {}:\n{}", member.name, self.log_end(index));
            }
        }
    }
}

impl std::ops::Deref for TestCluster {
    type Target = Sandbox;
    fn deref(&self) -> &Sandbox {
        &self.cluster
    }
}

impl std::ops::DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Sandbox {
        &mut self.cluster
    }
}

/// Starts a cluster with a proxy for each member. The members advertise the proxies as their client URLs.
pub async fn behind_proxies(options: SandboxOptions) -> (TestCluster, Vec<FaultProxy>) {
    let mut proxies = Vec::new();
    for _ in 0..members(&options) {
        proxies.push(FaultProxy::without_target().await);
    }
    let advertised = proxies.iter().map(|p| format!("http://{}", p.address)).collect();
    let cluster = TestCluster::start(SandboxOptions { advertised, ..options }).await;
    for (proxy, member) in proxies.iter().zip(cluster.members()) {
        proxy.set_target(member.client.raw().trim_start_matches("http://").to_owned());
    }
    (cluster, proxies)
}
