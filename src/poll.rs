//! Polls all members. One task per endpoint reports to a supervisor, which merges the reports into a [`ClusterView`].
//!
//! All tasks poll on the same tick, so that the indices of the members can be compared. The supervisor publishes one
//! view per tick: at once when every member has responded, a moment later if one has not.

mod aggregate;
mod backoff;
mod divergence;
mod endpoint_state;
mod endpoint_task;
mod former_leader;
pub mod hash_check;
pub mod history;
mod host;
pub(crate) mod known_members;
mod local;
pub(crate) mod maintenance;
pub(crate) mod memory;
pub mod merge;
pub(crate) mod metrics_scraper;
pub(crate) mod pages;
pub mod past;
pub(crate) mod phases;
mod report;
mod restart;
mod same_cluster;
mod sample;
pub mod scrapes;
pub(crate) mod survey;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

pub use aggregate::SAME_MOMENT;
pub use local::LocalOptions;

use crate::config::{ConfigError, Origin, Settings};
use crate::etcd::{Connection, ConnectionOptions, Dialer, ListedMember, discovery};
use crate::model::next_step::ConnectionFlags;
use crate::model::{ClusterView, Endpoint, MemberState};
use divergence::DivergenceDetector;
use endpoint_task::EndpointTask;
use former_leader::FormerLeaderDetector;
use host::HostPoller;
use local::LocalPoller;
use merge::Merger;
use report::{EndpointId, EndpointReport, PollMode, PollTriggers, ReportSender};
use restart::RestartDetector;
use same_cluster::{ComparedEndpoint, find_others};

/// A tick waits at least this long for members that have not responded.
const MIN_TICK_TIMEOUT: Duration = Duration::from_millis(60);
/// While the same endpoints are healthy, the poller checks at this interval whether they all lead to one cluster.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct PollOptions {
    pub dialer: Dialer,
    /// The user has typed these endpoints, or etcdtop has found them on this host.
    pub endpoints: Vec<Endpoint>,
    pub interval: Duration,
    /// Without an interval, `/metrics` are not scraped.
    pub metrics_interval: Option<Duration>,
    /// [`ClusterPoller::wait_complete`] waits this long for a member that accepts TCP and does not respond.
    pub hung_timeout: Duration,
    /// Members from an earlier run. They are polled too until a member returns its list.
    pub known_members: Vec<ListedMember>,
    /// The configuration of this host names these members. They are polled while nothing responds and no list is known.
    pub configured_members: Vec<Endpoint>,
    /// Each view gets these flags for the commands in its messages.
    pub connection: ConnectionFlags,
    pub local: LocalOptions,
}

impl PollOptions {
    /// Looks up the endpoints if the settings use `--discovery-srv`. Fails if that fails, or if a TLS file is unusable.
    pub(crate) async fn discover(settings: &Settings, access: ConnectionOptions) -> color_eyre::Result<Self> {
        let endpoints = discovery::endpoints(settings).await?;
        Ok(Self::from_settings(settings, access, endpoints)?)
    }

    /// Polls `endpoints`, and the members that the last run on this host found. Fails if a TLS file is unusable.
    pub(crate) fn from_settings(
        settings: &Settings,
        access: ConnectionOptions,
        endpoints: Vec<Endpoint>,
    ) -> Result<Self, ConfigError> {
        Ok(Self {
            dialer: Dialer::new(access, &endpoints)?,
            connection: settings.connection_flags(&endpoints),
            endpoints,
            interval: settings.interval.value,
            metrics_interval: settings.metrics_interval.value,
            // The default of `--command-timeout` is too long for this.
            hung_timeout: match settings.command_timeout.origin {
                Origin::Default => HUNG_TIMEOUT,
                _ => settings.command_timeout.value,
            },
            known_members: known_members::recall(settings),
            configured_members: known_members::configured(settings),
            local: LocalOptions::new(settings),
        })
    }
}

/// A usable member responds sooner, and users do not want to wait longer.
pub const HUNG_TIMEOUT: Duration = Duration::from_secs(2);

/// Dropping it stops all tasks.
#[derive(Debug)]
pub struct ClusterPoller {
    handle: PollHandle,
    complete: watch::Receiver<bool>,
    supervisor: JoinHandle<()>,
}

/// The key is the text of the endpoint.
#[derive(Clone, Debug, Default)]
struct OpenConnections(Arc<Mutex<HashMap<String, Connection>>>);

impl OpenConnections {
    fn set(&self, endpoint: &Endpoint, connection: Option<Connection>) {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match connection {
            Some(connection) => open.insert(endpoint.raw().to_owned(), connection),
            None => open.remove(endpoint.raw()),
        };
    }

    fn get(&self, endpoint: &Endpoint) -> Option<Connection> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(endpoint.raw()).cloned()
    }
}

/// Other tasks use a running [`ClusterPoller`] through this handle. When the poller has ended, the view does not change any
/// more.
#[derive(Clone, Debug)]
pub struct PollHandle {
    views: watch::Receiver<Arc<ClusterView>>,
    commands: mpsc::UnboundedSender<PollCommand>,
    open: OpenConnections,
    host: HostPoller,
    local: LocalPoller,
}

impl PollHandle {
    /// Creates a handle without a poller, for tests.
    #[cfg(test)]
    pub(crate) fn still(view: ClusterView) -> Self {
        let (commands, _) = mpsc::unbounded_channel();
        Self {
            views: watch::channel(Arc::new(view)).1,
            commands,
            open: OpenConnections::default(),
            host: HostPoller::default(),
            local: LocalPoller::default(),
        }
    }

    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.views.borrow())
    }

    /// Polls every member and waits for a view for which `fresh` is true. The result is `None` after `limit`. With
    /// `with_metrics`, `/metrics` are scraped too.
    pub async fn refresh(
        &mut self,
        with_metrics: bool,
        limit: Duration,
        fresh: impl FnMut(&Arc<ClusterView>) -> bool,
    ) -> Option<Arc<ClusterView>> {
        // Without a poller nothing new arrives.
        let _ = self.commands.send(PollCommand::Poll { with_metrics });
        let seen = tokio::time::timeout(limit, self.views.wait_for(fresh)).await;
        seen.ok()?.ok().map(|view| Arc::clone(&view))
    }

    /// Reads the values of the members that run on this host, and adds them to `view`. All later views have them too.
    pub async fn read_host(&self, mut view: Arc<ClusterView>, with_log: bool) -> Arc<ClusterView> {
        self.host.read(&view, with_log).await;
        self.host.attach(Arc::make_mut(&mut view));
        view
    }

    /// Collects the evidence about the etcd of this host, and adds it to `view`. This can take as long as reading its db.
    pub(crate) async fn inspect_host(&self, mut view: Arc<ClusterView>) -> Arc<ClusterView> {
        self.local.inspect(Arc::clone(&view)).await;
        self.local.attach(Arc::make_mut(&mut view));
        view
    }

    /// Adds to `view` the members that do not listen at their peer URLs.
    pub(crate) async fn probe_peer_urls(&self, mut view: Arc<ClusterView>) -> Arc<ClusterView> {
        self.local.probe_peer_urls(&view).await;
        self.local.attach(Arc::make_mut(&mut view));
        view
    }

    /// Compares the cluster with earlier runs, and adds a change to `view`. All later views have it too.
    pub(crate) async fn check_memory(&self, mut view: Arc<ClusterView>) -> Arc<ClusterView> {
        self.local.check_memory(self.views.clone()).await;
        self.local.attach(Arc::make_mut(&mut view));
        if view.change.is_some() {
            // Plans read the published view.
            self.clone().refresh(false, HUNG_TIMEOUT, |view| view.change.is_some()).await;
        }
        view
    }

    /// Remembers the cluster of `view` instead of the earlier one. Fails without a leader, or if the memory cannot be written.
    pub(crate) async fn accept_change(&self, view: &mut ClusterView) -> std::io::Result<()> {
        self.local.accept_change(view).await?;
        view.change = None;
        Ok(())
    }

    /// Looks for new members that run as a separate cluster, until the returned task is dropped.
    pub(crate) fn follow_new_members(&self) -> JoinSet<()> {
        JoinSet::from_iter([self.local.clone().follow_new_members(self.views.clone())])
    }

    /// Reads the host, and compares the cluster with earlier runs, until the returned tasks are dropped.
    pub(crate) fn follow_host(&self, demand: HostDemand) -> JoinSet<()> {
        let mut poll = self.clone();
        let mut tasks = JoinSet::new();
        tasks.spawn(self.local.clone().follow_memory(self.views.clone()));
        tasks
            .spawn(self.local.clone().follow_peer_urls(self.views.clone(), demand == HostDemand::MemberPlan));
        tasks.spawn(async move {
            let interval = Duration::from_secs(if demand == HostDemand::Findings { 30 } else { 5 });
            let is_polled =
                |view: &Arc<ClusterView>| view.members.iter().any(|m| m.state != MemberState::Connecting);
            drop(poll.views.wait_for(is_polled).await);
            let read_values = async {
                // The load of a disk needs a second reading, and the first view may lack members.
                let mut pause = Duration::from_secs(1);
                loop {
                    poll.host.read(&poll.view(), demand == HostDemand::Log).await;
                    tokio::time::sleep(pause).await;
                    pause = interval.min(pause * 4);
                }
            };
            tokio::select! {
                () = read_values => {}
                () = poll.local.clone().follow_etcd(poll.views.clone()) => {}
            }
        });
        tasks
    }

    /// Returns the open connection to the member. With authentication on it has a token, and without a quorum etcd issues no
    /// new one.
    pub fn connection(&self, endpoint: &Endpoint) -> Option<Connection> {
        self.open.get(endpoint)
    }
}

/// The purpose of this host's values decides how often they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostDemand {
    Findings,
    Plan,
    /// The plan changes or restarts members.
    MemberPlan,
    /// The values and the log are on screen.
    Log,
}

enum PollCommand {
    Poll { with_metrics: bool },
    Interval(Duration),
}

impl ClusterPoller {
    /// Starts polling, and returns before anything is connected. Must be called inside a tokio runtime.
    pub fn start(options: PollOptions) -> Self {
        let mut merger = Merger::new(&options.endpoints);
        merger.only_tls =
            !options.endpoints.is_empty() && options.endpoints.iter().all(|e| options.dialer.uses_tls(e));
        merger.local_peer_urls.clone_from(&options.local.peer_urls);
        merger.connection.clone_from(&options.connection);
        merger.known_members.clone_from(&options.known_members);
        merger.configured_members.clone_from(&options.configured_members);
        let views = watch::Sender::new(Arc::new(merger.view(Timestamp::now())));
        let complete = watch::Sender::new(false);
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let handle = PollHandle {
            views: views.subscribe(),
            commands,
            open: OpenConnections::default(),
            host: HostPoller::default(),
            local: LocalPoller::new(options.local.clone(), options.dialer.clone()),
        };
        let (reports_tx, reports) = mpsc::channel(256);
        let complete_rx = complete.subscribe();
        let supervisor = Supervisor {
            options,
            merger,
            tasks: HashMap::new(),
            tick: watch::Sender::new(0),
            scrape: watch::Sender::new(0),
            open: handle.open.clone(),
            host: handle.host.clone(),
            local: handle.local.clone(),
            reports_tx,
            reports,
            views,
            complete,
            publish_at: None,
            former_leaders: FormerLeaderDetector::default(),
            divergence: DivergenceDetector::default(),
            compared: (BTreeSet::new(), Instant::now()),
            comparison: JoinSet::new(),
        };
        Self { handle, complete: complete_rx, supervisor: tokio::spawn(supervisor.run(commands_rx)) }
    }

    /// Only the newest view is kept.
    pub fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.handle.views.clone()
    }

    /// Starts a poll without waiting for the next tick.
    pub fn poll_now(&self) {
        // The supervisor lives as long as `self`.
        let _ = self.handle.commands.send(PollCommand::Poll { with_metrics: false });
    }

    pub fn handle(&self) -> PollHandle {
        self.handle.clone()
    }

    pub(crate) fn set_interval(&self, interval: Duration) {
        let _ = self.handle.commands.send(PollCommand::Interval(interval));
    }

    /// Returns the first view in which every member has responded or failed, metrics included. After `limit`, the newest
    /// view.
    pub async fn wait_complete(&self, limit: Duration) -> Arc<ClusterView> {
        let mut complete = self.complete.clone();
        let _ = tokio::time::timeout(limit, complete.wait_for(|s| *s)).await;
        self.handle.view()
    }
}

impl Drop for ClusterPoller {
    fn drop(&mut self) {
        self.supervisor.abort();
    }
}

struct Supervisor {
    options: PollOptions,
    merger: Merger,
    tasks: HashMap<EndpointId, EndpointTask>,
    tick: watch::Sender<u64>,
    scrape: watch::Sender<u64>,
    open: OpenConnections,
    host: HostPoller,
    local: LocalPoller,
    reports_tx: mpsc::Sender<EndpointReport>,
    reports: mpsc::Receiver<EndpointReport>,
    views: watch::Sender<Arc<ClusterView>>,
    complete: watch::Sender<bool>,
    publish_at: Option<Instant>,
    former_leaders: FormerLeaderDetector,
    divergence: DivergenceDetector,
    /// Endpoints of the last comparison, and its time.
    compared: (BTreeSet<EndpointId>, Instant),
    /// The running comparison, see [`find_others`].
    comparison: JoinSet<BTreeMap<EndpointId, bool>>,
}

impl Supervisor {
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<PollCommand>) {
        self.reconcile();
        let mut ticks = ticker(self.options.interval);
        loop {
            let publish_at = self.publish_at;
            tokio::select! {
                _ = ticks.tick() => self.tick(),
                Some(report) = self.reports.recv() => self.apply_report(report),
                Some(Ok(found)) = self.comparison.join_next() => {
                    self.merger.set_others(found);
                    self.reconcile();
                    self.publish();
                }
                () = sleep_until(publish_at.unwrap_or_else(Instant::now)), if publish_at.is_some() => self.publish(),
                command = commands.recv() => match command {
                    Some(PollCommand::Poll { with_metrics }) => {
                        self.tick();
                        if with_metrics {
                            self.scrape.send_modify(|n| *n += 1);
                        }
                    }
                    Some(PollCommand::Interval(interval)) => ticks = ticker(interval),
                    None => return,
                },
            }
        }
    }

    fn tick(&mut self) {
        // A task that panicked must not leave old values on screen.
        for (id, _) in self.tasks.extract_if(|_, task| task.has_ended()) {
            tracing::error!(source = ?id, "a polling task ended; it is started again");
            self.merger.reset_endpoint(id);
        }
        self.reconcile();
        self.merger.start_tick(Timestamp::now());
        self.tick.send_modify(|n| *n += 1);
    }

    fn apply_report(&mut self, report: EndpointReport) {
        let can_wait = report.is_background() && *self.complete.borrow();
        if self.merger.apply(report) {
            self.reconcile();
        }
        if self.merger.is_tick_complete() && !can_wait {
            self.publish();
        } else if !can_wait {
            let wait = self.merger.tick_timeout(MIN_TICK_TIMEOUT);
            self.publish_at.get_or_insert_with(|| Instant::now() + wait);
        }
    }

    fn publish(&mut self) {
        self.publish_at = None;
        self.compare_clusters();
        let mut view = self.former_leaders.correct(self.merger.view(Timestamp::now()));
        self.divergence.add_conflicts(&mut view);
        self.host.attach(&mut view);
        self.local.attach(&mut view);
        let is_undecided = self.former_leaders.is_undecided(view.at) || self.divergence.is_undecided();
        self.views.send_replace(Arc::new(view));
        let complete = !is_undecided
            && self.comparison.is_empty()
            && self.merger.is_complete(self.options.metrics_interval.is_some(), self.options.hung_timeout);
        self.complete.send_if_modified(|s| std::mem::replace(s, complete) != complete);
    }

    /// Checks whether all endpoints lead to one cluster: when another endpoint becomes healthy, and from time to time.
    fn compare_clusters(&mut self) {
        if !self.comparison.is_empty() {
            return;
        }
        let endpoints = self.merger.comparable();
        let healthy: BTreeSet<_> = endpoints.iter().map(|(id, ..)| *id).collect();
        let (compared, at) = &mut self.compared;
        // An endpoint that returns may lead to another cluster.
        compared.retain(|id| healthy.contains(id));
        if healthy.len() < 2 || *compared == healthy && at.elapsed() < COMPARE_INTERVAL {
            return;
        }
        let connected = endpoints.into_iter().map(|(source, endpoint, committed)| {
            Some(ComparedEndpoint { source, connection: self.open.get(&endpoint)?, committed })
        });
        if let Some(endpoints) = connected.collect() {
            self.compared = (healthy, Instant::now());
            self.comparison.spawn(find_others(endpoints));
        }
    }

    /// Starts and stops endpoint tasks as the merger needs them.
    fn reconcile(&mut self) {
        self.merger.sync_endpoints();
        let active = self.merger.active();
        for (id, source) in &self.merger.sources {
            let task = self.tasks.entry(*id).or_insert_with(|| {
                EndpointTask::spawn(
                    source.endpoint.clone(),
                    RestartDetector::new(self.merger.is_new_member(&source.endpoint)),
                    self.options.dialer.clone(),
                    self.options.metrics_interval,
                    PollTriggers { tick: self.tick.subscribe(), scrape: self.scrape.subscribe() },
                    self.open.clone(),
                    ReportSender { id: *id, reports: self.reports_tx.clone() },
                )
            });
            task.set_mode(if active.contains(id) { PollMode::EveryTick } else { PollMode::Standby });
        }
        self.tasks.retain(|id, _| self.merger.sources.contains_key(id));
    }
}

fn ticker(period: Duration) -> tokio::time::Interval {
    let mut ticks = interval(period.max(Duration::from_millis(50)));
    // After the host or the process was suspended, one poll is enough.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
