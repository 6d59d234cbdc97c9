//! What other tasks can ask of a running poller: views, polls, connections, and evidence from this host.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::endpoint::task::OpenConnections;
use super::host::clients::next_pause;
use super::host::reading::HostDemand;
use super::host::{ClientReaders, HostPoller};
use super::kubernetes::KubernetesProbe;
use super::lease_path::LeasePathTester;
use super::local::LocalPoller;
use super::merge::progress::{STALLED_AFTER, awaits_progress};
use super::options::HUNG_TIMEOUT;
use crate::etcd::{Connection, EtcdError};
use crate::host::{ConsumerReader, HostFiles};
use crate::model::{ClusterEvidence, ClusterView, Endpoint, MemberId, MemberState};
use crate::os::blocking::BlockingState;
use crate::os::task::TaskGroup;

/// Some heartbeats of a cluster with a long election timeout.
const MAX_MESSAGE_AGE: SignedDuration = SignedDuration::from_secs(2);

const ROLE_TIMEOUT: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(1);
const USAGE_INTERVAL: Duration = Duration::from_secs(2);
const HOST_INTERVAL: Duration = Duration::from_secs(5);

/// What the members are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollScope {
    Status,
    StatusAndMetrics,
}

/// What etcdtop asks only for a plan. No view has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanProbes {
    /// Members that respond, and do not listen at their peer URLs.
    pub closed_peer_urls: Vec<MemberId>,
    /// Whether the cluster has the keys of an API server.
    pub has_kubernetes_keys: bool,
    /// Whether etcd has denied this user a call that needs the role root.
    pub lacks_root_role: bool,
}

pub(super) enum PollCommand {
    Poll(PollScope),
    Interval(Duration),
}

/// Other tasks use a running `ClusterPoller` through this handle.
/// When the poller has ended, the view does not change any more.
#[derive(Clone, Debug)]
pub struct PollHandle {
    pub(super) views: watch::Receiver<Arc<ClusterEvidence>>,
    pub(super) commands: mpsc::UnboundedSender<PollCommand>,
    pub(super) open: OpenConnections,
    pub(super) host: HostPoller,
    pub(super) local: LocalPoller,
    pub(super) kubernetes: KubernetesProbe,
    pub(super) lacks_root_role: Arc<AtomicBool>,
    pub(super) lease_path: LeasePathTester,
}

impl PollHandle {
    /// Creates a handle without a poller, for tests.
    #[cfg(test)]
    pub(crate) fn still(evidence: ClusterEvidence) -> Self {
        let (commands, _) = mpsc::unbounded_channel();
        Self {
            views: watch::channel(Arc::new(evidence)).1,
            commands,
            open: OpenConnections::default(),
            host: HostPoller::default(),
            local: LocalPoller::default(),
            kubernetes: KubernetesProbe::default(),
            lacks_root_role: Arc::default(),
            lease_path: LeasePathTester::default(),
        }
    }

    /// Returns the newest view, without waiting for a poll.
    pub fn view(&self) -> Arc<ClusterEvidence> {
        Arc::clone(&self.views.borrow())
    }

    /// Polls every member and waits for a view for which `fresh` is true. The result is `None` after `limit`.
    pub async fn refresh(
        &mut self,
        scope: PollScope,
        limit: Duration,
        fresh: impl FnMut(&Arc<ClusterEvidence>) -> bool,
    ) -> Option<Arc<ClusterEvidence>> {
        // Without a poller nothing new arrives.
        let _ = self.commands.send(PollCommand::Poll(scope));
        let seen = timeout(limit, self.views.wait_for(fresh)).await;
        seen.ok()?.ok().map(|view| Arc::clone(&view))
    }

    /// Returns `evidence` if no voter is behind in it. Otherwise waits until each of those moves or is stalled.
    pub async fn wait_for_progress(&mut self, evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        if !awaits_progress(&evidence, &evidence) {
            return evidence;
        }
        let limit = STALLED_AFTER + Duration::from_secs(2);
        let decided = self.refresh(PollScope::Status, limit, |view| !awaits_progress(&evidence, view)).await;
        decided.unwrap_or_else(|| self.view())
    }

    /// Reads the values of the members that run on this host, and adds them to `evidence`.
    /// All later views have them too.
    pub async fn read_host(&self, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        self.host.read(&evidence).await;
        self.host.attach(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Asks whether the cluster has the keys of Kubernetes, unless that is known.
    pub(crate) async fn find_kubernetes(&self) {
        let view = self.view();
        let voter = view.voters().filter(|m| m.state.is_healthy()).min_by_key(|m| m.latency);
        if self.kubernetes.answer().is_none()
            && let Some(connection) = voter.and_then(|m| self.connection(m.endpoint.as_ref()?))
        {
            Box::pin(self.kubernetes.read(&connection)).await;
        }
    }

    /// Asks whether the user has the role root. The call goes through Raft, so an incident is no time for it.
    pub(crate) async fn probe_role(&self) {
        let view = self.view();
        let may_log_in = view.connection.etcdctl.iter().any(|flag| matches!(flag.name, "user" | "cert"));
        if !may_log_in || view.outage().is_some() {
            return;
        }
        let voter = view.voters().filter(|m| m.state.is_healthy()).min_by_key(|m| m.latency);
        let Some(connection) = voter.and_then(|m| self.connection(m.endpoint.as_ref()?)) else { return };
        let is_denied = Box::pin(connection.users(ROLE_TIMEOUT)).await == Err(EtcdError::PermissionDenied);
        self.lacks_root_role.store(is_denied, Ordering::Relaxed);
    }

    /// Like [`Self::probe_role`], for a dialog. The next view has the result.
    pub(crate) fn start_role_probe(&self) -> TaskGroup {
        let poll = self.clone();
        TaskGroup::of(async move {
            poll.probe_role().await;
            poll.poll_now();
        })
    }

    /// Like [`Self::read_host`], with the logs of these members, or of the pods.
    pub async fn read_host_and_logs(&self, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        self.host.read_with_logs(&evidence).await;
        self.host.attach(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Collects the evidence about the etcd of this host, and adds it to `evidence`.
    /// This can take as long as reading its db.
    pub(crate) async fn inspect_host(&self, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        self.local.inspect(Arc::clone(&evidence)).await;
        self.local.attach(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Reads the values and logs of this host, and starts its inspection.
    /// This does not need the result of [`Self::check_memory`], so both can run at the same time.
    pub(crate) async fn prepare_inspection(self, evidence: Arc<ClusterEvidence>) {
        tokio::join!(self.host.read_with_logs(&evidence), self.local.prepare_inspection(&evidence));
    }

    /// Adds all evidence about this host to `evidence`, after [`Self::prepare_inspection`].
    pub(crate) async fn finish_inspection(&self, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        self.host.attach(Arc::make_mut(&mut evidence));
        self.local.finish_inspection(Arc::clone(&evidence)).await;
        self.local.attach(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Adds the liveness probe of the member on this host to `evidence`. All later views have it too.
    pub(crate) async fn read_liveness_probe(
        &self,
        mut evidence: Arc<ClusterEvidence>,
    ) -> Arc<ClusterEvidence> {
        self.local.read_liveness_probe(&evidence).await;
        self.local.attach(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Returns whether [`Self::inspect_host`] has given up, so that the view lacks its evidence.
    pub(crate) fn has_stalled_inspection(&self) -> bool {
        self.local.has_stalled()
    }

    /// Looks for members that do not listen at their peer URLs.
    pub(crate) async fn probe_peer_urls(&self, evidence: &ClusterEvidence) {
        self.local.probe_peer_urls(evidence).await;
    }

    /// Returns the last result of each probe.
    pub(crate) fn plan_probes(&self) -> PlanProbes {
        PlanProbes {
            closed_peer_urls: self.local.closed_peer_urls(),
            has_kubernetes_keys: self.kubernetes.answer() == Some(true),
            lacks_root_role: self.lacks_root_role.load(Ordering::Relaxed),
        }
    }

    /// Compares the cluster with earlier runs, and adds a change to `evidence`. All later views have it too.
    pub(crate) async fn check_memory(&self, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        self.local.check_memory(self.views.clone()).await;
        self.local.store_totals(Arc::clone(&evidence)).await;
        self.local.attach(Arc::make_mut(&mut evidence));
        if evidence.change.is_some() {
            // Plans read the published view.
            self.clone().refresh(PollScope::Status, HUNG_TIMEOUT, |evidence| evidence.change.is_some()).await;
        }
        evidence
    }

    /// Remembers the cluster of `evidence` instead of the earlier one.
    /// Fails without a leader, or if the memory cannot be written.
    pub(crate) async fn accept_change(&self, evidence: &mut ClusterEvidence) -> std::io::Result<()> {
        self.local.accept_change(evidence).await?;
        evidence.change = None;
        Ok(())
    }

    /// Tests the lease path of all voters and adds the results to each view, until the returned task is dropped.
    pub fn follow_lease_path(&self) -> TaskGroup {
        let poll = self.clone();
        let publish = move || poll.poll_now();
        TaskGroup::of(self.lease_path.clone().follow(self.views.clone(), self.open.clone(), publish))
    }

    /// Waits for the first result of [`Self::follow_lease_path`], and adds the newest one to `evidence`.
    pub(crate) async fn wait_for_lease_path(&self, evidence: &mut ClusterEvidence) {
        self.lease_path.wait_for_result().await;
        self.lease_path.attach(evidence);
    }

    /// Looks for new members that run as a separate cluster, until the returned task is dropped.
    pub(crate) fn follow_new_members(&self) -> TaskGroup {
        TaskGroup::of(self.local.clone().follow_new_members(self.views.clone()))
    }

    /// Returns what [`Self::follow_new_members`] has found.
    pub(crate) fn separate_new_members(&self) -> Vec<MemberId> {
        self.local.separate_new_members()
    }

    /// Reads the host, and compares the cluster with earlier runs, until the returned tasks are dropped.
    pub fn follow_host(&self, demand: HostDemand) -> TaskGroup {
        let mut tasks = TaskGroup::default();
        tasks.spawn(self.local.clone().follow_memory(self.views.clone()));
        tasks.spawn(self.local.clone().follow_totals(self.views.clone()));
        tasks.spawn(self.local.clone().follow_peer_urls(self.views.clone(), demand));
        let mut poll = self.clone();
        tasks.spawn(async move {
            drop(poll.views.wait_for(|view| has_polled_member(view)).await);
            tokio::select! {
                () = poll.follow_host_values(demand) => {}
                () = poll.local.clone().follow_etcd(poll.views.clone()) => {}
            }
        });
        tasks
    }

    async fn follow_host_values(&self, demand: HostDemand) {
        let interval = if demand == HostDemand::Findings { 6 * HOST_INTERVAL } else { HOST_INTERVAL };
        // The load of a disk needs a second reading, and the first view may lack members.
        let mut pause = Duration::from_secs(1);
        let (mut views, mut hung) = (self.views.clone(), hung_members(&self.view()));
        self.host.read(&self.view()).await;
        self.host.read_logs(&self.view(), demand).await;
        if matches!(demand, HostDemand::Screen | HostDemand::Log) {
            self.poll_now();
        }
        loop {
            let due_at = Instant::now() + pause;
            while demand == HostDemand::Log && Instant::now() + LOG_INTERVAL < due_at {
                sleep(LOG_INTERVAL).await;
                self.host.read_logs(&self.view(), demand).await;
            }
            tokio::select! {
                () = tokio::time::sleep_until(due_at) => {}
                // The host can show why a member hangs.
                Ok(_) = views.wait_for(|view| hung_members(view) != hung) => {}
            }
            hung = hung_members(&self.view());
            self.host.read(&self.view()).await;
            self.host.read_logs(&self.view(), demand).await;
            self.local.read_links(&self.view()).await;
            pause = interval.min(pause * 4);
            // Only the log shows the end of such a problem.
            if self.host.logs.has_new_problem() {
                pause = pause.min(HOST_INTERVAL);
            }
        }
    }

    /// Adds the clients of the members on this host to each view, until the returned task is dropped.
    ///
    /// [`Self::read_host`] or [`Self::follow_host`] must find their processes.
    pub fn follow_clients(&self, interval: Duration) -> TaskGroup {
        let poll = self.clone();
        TaskGroup::of(async move {
            let readers = ClientReaders::default();
            let mut readings = poll.host.read_clients(&readers, poll.view()).await;
            poll.poll_now();
            let first_at = Instant::now();
            let mut reading_time = Duration::ZERO;
            loop {
                let clients = readings.values().filter_map(|clients| clients.as_deref().ok()).collect_vec();
                let pause = next_pause(&clients, first_at.elapsed(), interval);
                // A host with very many open files must not lose a core to this.
                sleep(pause.max(reading_time * 4)).await;
                let started_at = Instant::now();
                readings = poll.host.read_clients(&readers, poll.view()).await;
                reading_time = started_at.elapsed();
            }
        })
    }

    /// Adds the usage of all processes of this host to each view, until the returned task is dropped.
    ///
    /// [`Self::read_host`] or [`Self::follow_host`] must find the processes and disks of the members.
    pub fn follow_usage(&self) -> TaskGroup {
        let poll = self.clone();
        TaskGroup::of(async move {
            let reader = BlockingState::new(ConsumerReader::new(HostFiles::this()));
            poll.host.reader.restart_average();
            let mut _attached = poll.host.read_usage(&reader, &poll.view()).await;
            // The second reading gives the first rates.
            let mut pause = Duration::from_secs(1);
            loop {
                sleep(pause).await;
                let started_at = Instant::now();
                _attached = poll.host.read_usage(&reader, &poll.view()).await;
                // A reading takes long on a large host, but also on a starved one, which needs it most.
                pause = (started_at.elapsed() * 10).clamp(USAGE_INTERVAL, HOST_INTERVAL);
            }
        })
    }

    /// Waits at most `limit` for the first reading of [`Self::follow_usage`], and adds it to `evidence`.
    pub async fn wait_for_usage(
        &self,
        mut evidence: Arc<ClusterEvidence>,
        limit: Duration,
    ) -> Arc<ClusterEvidence> {
        let mut usage = self.host.usage.subscribe();
        drop(timeout(limit, usage.wait_for(|usage| usage.strong_count() > 0)).await);
        self.host.attach_sample(Arc::make_mut(&mut evidence));
        evidence
    }

    /// Reads the log of each member from `NAME.log` in the directory of a lab, also while the member is down.
    pub fn use_lab_logs(&self, directory: &Path) {
        self.host.logs.lab_directory.get_or_init(|| directory.to_owned());
    }

    pub(super) fn poll_now(&self) {
        // Without a poller nothing new arrives.
        let _ = self.commands.send(PollCommand::Poll(PollScope::Status));
    }

    /// Returns the open connection to the member.
    /// With authentication on it has a token, and without a quorum etcd issues no new one.
    pub fn connection(&self, endpoint: &Endpoint) -> Option<Connection> {
        self.open.get(endpoint)
    }

    /// Returns the voters that answer at their peer URLs.
    /// They are not asked if the metrics of the leader can tell more. Through a tunnel none answers.
    /// Then it returns all voters, because their open connections are the only evidence.
    pub(crate) async fn ask_peer_ports(&self) -> Vec<MemberId> {
        // The published view gets the peer certificate only with the next poll.
        let mut view = ClusterEvidence::clone(&self.view());
        self.local.attach(&mut view);
        if view.responding().any(|m| m.id == view.leader && m.metrics_error.is_none()) {
            return Vec::new();
        }
        let answers = join_all(view.voters().map(|m| self.local.answers_peers(&view, m))).await;
        let answering = view.voters().zip(answers).filter(|(_, has_answered)| *has_answered);
        let answered: Vec<_> = answering.filter_map(|(m, _)| m.id).collect();
        if answered.is_empty() { view.voters().filter_map(|m| m.id).collect() } else { answered }
    }
}

fn hung_members(view: &ClusterView) -> Vec<MemberId> {
    view.members.iter().filter(|m| m.state == MemberState::Hung).filter_map(|m| m.id).collect()
}

fn has_polled_member(view: &ClusterView) -> bool {
    view.members.iter().any(|m| m.state != MemberState::Connecting)
}

/// Returns the hidden members that have just given a sign of life.
/// `answered` is the result of [`PollHandle::ask_peer_ports`].
pub(crate) fn confirm_hidden(
    evidence: &ClusterEvidence,
    answered: &[MemberId],
    now: Timestamp,
) -> Vec<MemberId> {
    let mut confirmed = Vec::new();
    for m in evidence.members.iter().filter(|m| m.is_hidden()) {
        let was_heard =
            evidence.of(m).heard_at.is_some_and(|at| at <= now && now.duration_since(at) <= MAX_MESSAGE_AGE);
        confirmed.extend(m.id.filter(|id| was_heard || answered.contains(id)));
    }
    confirmed
}
