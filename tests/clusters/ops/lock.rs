//! The cluster lock on a real cluster, and the lock that allows one snapshot at a time on a host.

use std::time::Duration;

use etcd_client::{Client, GetOptions, PutOptions};
use etcdtop::model::ClusterId;
use etcdtop::ops::engine::live_cluster::LiveCluster;
use etcdtop::ops::journal::{Journal, OperationOutcome};
use etcdtop::ops::lock::value::LockValue;
use etcdtop::ops::lock::{ClusterLock, KEY, LockError, LockNeed};
use etcdtop::ops::plan::{DefragOptions, PlanId, PlanRequest};
use etcdtop::ops::{
    AccessMode, ConfirmedPlan, Engine, EngineTimeouts, OperationEvent, Progress, confirm, lock,
};
use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cli::headless::wait_for_message;
use crate::common::held_call::HeldCall;
use crate::common::job::JobHost;
use crate::common::process::send;
use crate::common::proxy::{FaultProxy, ProxyFault, endpoints_of};
use crate::common::run::json;
use crate::common::watch::PollWatch;
use crate::common::{wait_for_async, wait_timeout};
use crate::support::cluster::{TestCluster, behind_proxies};
use crate::support::operate::{dialer, fill, plan};

/// Short enough to expire during a test.
const TTL: Duration = Duration::from_secs(6);

struct LockTest {
    cluster: TestCluster,
    poll_watch: PollWatch,
}

impl LockTest {
    async fn start() -> Self {
        Self::start_with(Some(Duration::from_secs(5))).await
    }

    async fn start_with(metrics_interval: Option<Duration>) -> Self {
        let cluster = TestCluster::with_fast_elections().await;
        let poll_watch = PollWatch::start_with(cluster.access(), &cluster.endpoints(), metrics_interval);
        poll_watch.wait_until("a leader", |v| v.member_count() == 3 && v.leader.is_some()).await;
        Self { cluster, poll_watch }
    }

    async fn confirmed(&self, options: DefragOptions) -> ConfirmedPlan {
        let is_healthy = |v: &etcdtop::model::ClusterEvidence| {
            v.members.iter().all(|m| m.state.is_healthy() && m.lag == Some(0))
        };
        let view = self.poll_watch.wait_until("healthy members", is_healthy).await;
        let plan = plan(&PlanRequest::Defragment(options), &view).unwrap();
        let name = plan.confirm_name.clone();
        confirm(plan, &AccessMode::ReadWrite, &name).unwrap()
    }

    async fn acquire(&self, user: &str, ended: Vec<PlanId>) -> Result<ClusterLock, LockError> {
        let confirmed = self.confirmed(DefragOptions::default()).await;
        self.acquire_for(&confirmed, user, ended, TTL).await
    }

    async fn acquire_for(
        &self,
        confirmed: &ConfirmedPlan,
        user: &str,
        ended: Vec<PlanId>,
        ttl: Duration,
    ) -> Result<ClusterLock, LockError> {
        let handle = self.poll_watch.poll().handle();
        let (lock, warning) =
            ClusterLock::acquire(dialer(&self.cluster), handle, confirmed, user, ended, ttl).await?;
        assert!(warning.is_none(), "{warning:?}");
        Ok(lock)
    }

    /// The lease id of the lock, and its remaining seconds. `None` if there is no lock.
    fn lease(&self) -> Option<(i64, i64)> {
        let got: Value = serde_json::from_str(&self.cluster.etcdctl(&["get", KEY, "-w", "json"])).unwrap();
        let lease = got["kvs"].as_array()?.first()?["lease"].as_i64()?;
        let time_to_live =
            self.cluster.try_etcdctl(&["lease", "timetolive", &format!("{lease:x}"), "-w", "json"]).ok()?;
        let time_to_live: Value = serde_json::from_str(&time_to_live).unwrap();
        Some((lease, time_to_live["ttl"].as_i64()?))
    }

    fn revoke(&self) {
        let (lease, _) = self.lease().unwrap();
        self.cluster.etcdctl(&["lease", "revoke", &format!("{lease:x}")]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_renewed_while_it_is_held_and_then_removed() {
    let test = LockTest::start().await;
    let first = test.acquire("first", Vec::new()).await.unwrap();
    let (lease, _) = test.lease().unwrap();
    // Another lease is not renewed. When it has expired, the lock must still have its own lease.
    let granted = test.cluster.etcdctl(&["lease", "grant", "7"]);
    let other = granted.split(' ').nth(1).unwrap().to_owned();
    let is_expired =
        || test.cluster.etcdctl(&["lease", "timetolive", &other]).contains("expired").then_some(());
    wait_for_async("the other lease to expire", is_expired).await;
    assert_eq!(test.lease().map(|(lease, _)| lease), Some(lease));
    match test.acquire("second", Vec::new()).await {
        Err(LockError::Held(value, _)) => assert_eq!(value.holder().unwrap().user, "first"),
        other => panic!("{other:?}"),
    }
    first.release().await;
    assert_eq!(test.lease(), None);
    test.acquire("second", Vec::new()).await.unwrap().release().await;
}

/// etcd renews no lease while its leader is being defragmented, so the lock can expire although its process runs.
#[tokio::test(flavor = "multi_thread")]
async fn expired_lock_is_acquired_again_unless_another_process_has_it() {
    let test = LockTest::start().await;
    let lock = test.acquire("first", Vec::new()).await.unwrap();
    let (lease, _) = test.lease().unwrap();
    test.revoke();
    wait_for_async("the lock to get a new lease", || test.lease().filter(|(new, _)| *new != lease)).await;
    lock.check(LockNeed::Required).await.unwrap();
    test.cluster.etcdctl(&["put", KEY, "another"]);
    let deadline = std::time::Instant::now() + wait_timeout();
    let held = loop {
        match lock.check(LockNeed::Required).await {
            Err(held) => break held.to_string(),
            Ok(()) => assert!(
                std::time::Instant::now() < deadline,
                "timed out waiting for an error about the other process"
            ),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert!(held.contains("an unknown process (its lock says \"another\")"), "{held}");
    lock.release().await;
    assert_eq!(test.cluster.etcdctl(&["get", KEY, "--print-value-only"]).trim(), "another");
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_that_cannot_be_read_counts_as_held() {
    let extra_args = vec!["--max-request-bytes=8000000".into()];
    let options = SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() };
    let cluster = TestCluster::start(options).await;
    let poll_watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    poll_watch.wait_until("a leader", |v| v.member_count() == 1 && v.leader.is_some()).await;
    let job = JobHost::new(cluster.endpoints_text());
    let mut client = Client::connect([cluster.endpoints_text()], None).await.unwrap();
    let test = LockTest { cluster, poll_watch };
    let confirmed = test.confirmed(DefragOptions::default()).await;
    for (value, expected) in [
        (Vec::new(), "an unknown process"),
        (b"\x1b[2J\xff".to_vec(), r"\x1b[2J"),
        (br#"{"version":2}"#.to_vec(), "a newer etcdtop"),
        (vec![b'x'; 100_000], "too long to read"),
        // The client accepts no response of this size.
        (vec![b'x'; 5 << 20], "too long to read"),
    ] {
        client.put(KEY, value, None).await.unwrap();
        let held = test.acquire_for(&confirmed, "second", Vec::new(), TTL).await.unwrap_err();
        assert!(held.to_string().contains(expected), "{held}");
        let refused = job.expect_exit(3, &["defrag", "--dry-run"]).await;
        let unwrapped = refused.err.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(unwrapped.contains(expected), "{}", refused.all());
    }
}

/// The calls for the lock time out, and all others work. Meanwhile another job can take the lock.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn defragmentation_waits_for_a_lock_that_times_out() {
    let (cluster, proxies) = behind_proxies(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let count = "etcd_disk_backend_defrag_duration_seconds_count";
    for (is_taken, exit_code, defragmentations) in [(true, 3, 0), (false, 0, 1)] {
        let call = HeldCall::new(&proxies, "LeaseGrant");
        let job = JobHost::new(endpoints_of(&proxies));
        let mut running = job.start(&["defrag", "--yes"]);
        let is_about_lock = |event: &Value| event["event"] == "waiting" && event.to_string().contains("lock");
        running.wait_for_event("the wait for the lock", is_about_lock).await;
        if is_taken {
            cluster.etcdctl(&["put", KEY, "another"]);
        }
        drop(call);
        let (code, last, err) = running.wait_for_exit().await;
        assert_eq!(code, exit_code, "{last}\n{err}");
        assert!(cluster.metrics(0).unwrap().contains(&format!("{count} {defragmentations}\n")));
        cluster.etcdctl(&["del", KEY]);
    }
}

/// Defragments the leader for longer than `ttl`, the time to live of the lock, and tries to start a second operation during
/// that time. The defragmentation takes so long because etcd waits for a snapshot that its client does not read.
async fn check_lock_during_long_defragmentation(ttl: Duration) {
    // Without `/metrics` the engine does not know of the snapshot.
    let test = LockTest::start_with(None).await;
    fill(&test.cluster, 32, 1, 512);
    let second = test.confirmed(DefragOptions::default()).await;
    let leader = test.poll_watch.wait_until("a leader", |v| v.leader.is_some()).await.leader.unwrap();
    let confirmed = test.confirmed(DefragOptions { members: vec![leader], ..DefragOptions::default() }).await;
    let lock = test.acquire_for(&confirmed, "first", Vec::new(), ttl).await.unwrap();
    let client = async |member: usize| {
        Client::connect([test.cluster.members()[member].client.raw()], None).await.unwrap()
    };
    let mut follower = client(test.cluster.follower()).await;
    // This lease is not renewed, and is twice as long as that of the lock. When its key has been deleted, the lock would also
    // have expired.
    let lease = follower.lease_grant(i64::try_from(ttl.as_secs()).unwrap() * 2, None).await.unwrap().id();
    follower.put("leased", "x", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let snapshot = client(test.cluster.leader()).await.snapshot().await.unwrap();

    let journals = tempfile::tempdir().unwrap();
    let cluster = confirmed.plan().cluster;
    let journal = Journal::open(journals.path(), cluster).unwrap();
    let live_cluster = LiveCluster::new(
        dialer(&test.cluster),
        test.poll_watch.poll().handle(),
        confirmed.plan(),
        Some(lock),
    );
    let (_stop, stop) = watch::channel(None);
    let progress = watch::Sender::new(Progress::default());
    let (event_sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let on_event = move |event| event_sender.send(event).unwrap();
    let engine =
        Engine::new(confirmed, live_cluster, journal, on_event, EngineTimeouts::default(), stop, progress);
    let run = tokio::spawn(async move { Box::pin(engine.run("test")).await });
    let step_started = async {
        while !matches!(events.recv().await.expect("no step started"), OperationEvent::StepStarted { .. }) {}
    };
    timeout(wait_timeout(), step_started).await.expect("timed out waiting for the step");
    let deadline = std::time::Instant::now() + 2 * ttl + wait_timeout();
    let serializable = || Some(GetOptions::new().with_serializable());
    while follower.get("leased", serializable()).await.unwrap().count() > 0 {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for the lease to expire");
        // The leader must apply new entries, because otherwise it cannot renew leases.
        follower.put("written", "x", None).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(!run.is_finished(), "the defragmentation did not wait for the snapshot");
    match test.acquire_for(&second, "second", Vec::new(), ttl).await {
        Err(LockError::Held(value, _)) => assert_eq!(value.holder().unwrap().user, "first"),
        other => panic!("a second operation got the lock: {other:?}"),
    }
    drop(snapshot);
    assert_eq!(timeout(wait_timeout(), run).await.unwrap().unwrap(), OperationOutcome::Done);
    assert_eq!(test.lease(), None, "the lock was not removed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn lock_outlives_long_defragmentation_of_leader() {
    Box::pin(check_lock_during_long_defragmentation(TTL)).await;
}

/// The same with the real time to live of the lock. This takes more than two minutes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn lock_with_default_ttl_outlives_long_defragmentation_of_leader() {
    Box::pin(check_lock_during_long_defragmentation(lock::TTL)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn lock_of_killed_process_expires_or_is_replaced_by_its_host() {
    let test = LockTest::start().await;
    // A dropped lock is neither renewed nor removed, like the lock of a killed process.
    drop(test.acquire("first", Vec::new()).await.unwrap());
    let value = test.cluster.etcdctl(&["get", KEY, "--print-value-only"]);
    let killed = LockValue::parse(&value).holder().unwrap().plan.clone();
    drop(test.acquire("second", vec![killed]).await.unwrap());
    assert!(matches!(test.acquire("third", vec![PlanId::default()]).await, Err(LockError::Held(..))));
    wait_for_async("the lock to expire", || test.lease().is_none().then_some(())).await;
    test.acquire("third", Vec::new()).await.unwrap().release().await;
}

/// The network is slow. etcdtop gets the signal after etcd has written the lock, but before the response arrives.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn signal_during_lock_acquisition_leaves_no_lock() {
    let spec = SandboxOptions { members: 1, ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let proxy = FaultProxy::to(cluster.endpoints_text().trim_start_matches("http://").to_owned()).await;
    proxy.set(ProxyFault::Delay(Duration::from_millis(200)));
    let job = JobHost::new(proxy.address.clone());
    let mut client = Client::connect([cluster.endpoints_text()], None).await.unwrap();
    let run = job.start(&["defrag", "--yes"]);
    let deadline = std::time::Instant::now() + wait_timeout();
    while client.get(KEY, None).await.unwrap().count() == 0 {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for the lock");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    send(run.pid(), Signal::INT);
    let (code, last, err) = run.wait_for_exit().await;
    assert_eq!(code, 130, "{last}\n{err}");
    assert_eq!(client.get(KEY, None).await.unwrap().count(), 0, "{err}");
}

/// `snapshot save --all-contexts` saves two at a time, and two clusters can have the same id.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_waits_until_another_one_is_saved() {
    let cluster = TestCluster::shared_single().await;
    let job = JobHost::new(cluster.endpoints_text());
    let status = json(&job.expect_exit(0, &["status", "-o", "json"]).await);
    let id = u64::from_str_radix(status["cluster_id"].as_str().unwrap(), 16).unwrap();
    let other = Journal::open_for_snapshot(&job.directory().join("state/etcdtop"), ClusterId(id)).unwrap();
    let mut save = job.start(&["snapshot", "save"]);
    let _messages = wait_for_message(&mut save, "waiting  process").await;
    drop(other);
    let (code, last, _) = save.wait_for_exit().await;
    assert_eq!(code, 0, "{last}");
}
