//! Collects the evidence about a cluster.
//! `status`, `health` and `diagnose` all read it here, so they give the same verdict.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use tokio::time::{Instant, timeout, timeout_at};

use super::connect::{first_poll, print_endpoint_hint, read_journal, remember_cluster, wait_for_members};
use crate::config::Settings;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::{
    Diagnoser, Diagnosis, Finding, Input, MAX_COMMIT_TIME, NotRead, OperationEvidence, Purpose, list_not_read,
};
use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView};
use crate::ops::journal::evidence::operation_evidence;
use crate::ops::journal::history::OperationHistory;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation, read_lock};
use crate::os::task::{Task, TaskGroup, spawn, spawn_blocking};
use crate::poll::{ClusterPoller, PollOptions};

/// A short command waits this long for the files of this host. A db that must be verified can take minutes.
pub const HOST_TIMEOUT: Duration = Duration::from_secs(3);

/// The sources that a command reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// For each of many clusters.
    Cluster,
    ClusterAndHost,
}

/// The evidence of one command.
pub struct Collector {
    pub poll: ClusterPoller,
    /// As it was read. A [`Diagnosis`] has the members as they are shown.
    pub evidence: Arc<ClusterEvidence>,
    diagnoser: Diagnoser,
    /// The journal, if it has an interrupted operation and no other one runs.
    pub interrupted: Option<OperationHistory>,
    operation_evidence: OperationEvidence,
    /// Why the files of this host were not read.
    host_failure: Option<&'static str>,
    client_task: Option<TaskGroup>,
    is_usage_wanted: bool,
    usage_task: Option<TaskGroup>,
    lease_path_task: Option<TaskGroup>,
    /// The first part of [`Self::read_sources`], if it has started early.
    preparation: Option<Task<()>>,
}

impl Collector {
    /// Polls until the state of every member is known.
    pub async fn start(settings: &Settings, options: PollOptions) -> Result<Self> {
        let (poll, evidence) = first_poll(settings, options).await?;
        Ok(Self::new(poll, evidence))
    }

    fn new(poll: ClusterPoller, evidence: Arc<ClusterEvidence>) -> Self {
        Self {
            poll,
            evidence,
            diagnoser: Diagnoser::default(),
            interrupted: None,
            operation_evidence: OperationEvidence::default(),
            host_failure: None,
            client_task: None,
            is_usage_wanted: false,
            usage_task: None,
            lease_path_task: None,
            preparation: None,
        }
    }

    /// Polls once, and reads what takes no longer than [`HOST_TIMEOUT`].
    pub async fn once(settings: &Settings, options: PollOptions, reach: Reach) -> Result<Self> {
        let (poll, view) = wait_for_members(options).await?;
        let mut preparation = None;
        if reach == Reach::ClusterAndHost {
            preparation = Some(spawn(poll.handle().prepare_inspection(Arc::clone(&view))));
        }
        let evidence = remember_cluster(settings, &poll, view).await;
        let mut collector = Self { preparation, ..Self::new(poll, evidence) };
        collector.read_sources(reach, HOST_TIMEOUT).await;
        print_endpoint_hint(settings, &collector.evidence);
        Ok(collector)
    }

    /// Follows the polls and the clients of the members on this host until `end`.
    pub async fn follow(&mut self, end: Instant, mut on_diagnosis: impl FnMut(&Diagnosis)) {
        let mut polls = self.poll.views();
        let mut diagnosis = self.diagnose(Purpose::Check);
        on_diagnosis(&diagnosis);
        self.follow_clients();
        while let Ok(Ok(())) = timeout_at(end + time_to_decide(diagnosis.evidence()), polls.changed()).await {
            let evidence = Arc::clone(&polls.borrow_and_update());
            self.set_evidence(evidence).await;
            diagnosis = self.diagnose(Purpose::Follow);
            on_diagnosis(&diagnosis);
            self.follow_clients();
            // On a slow host, the member is found only now.
            if self.is_usage_wanted && self.usage_task.is_none() {
                self.follow_usage(Duration::ZERO).await;
            }
        }
    }

    /// Goes on to the next poll. It reads the operations again if one may explain that poll.
    pub async fn set_evidence(&mut self, evidence: Arc<ClusterEvidence>) {
        let before = std::mem::replace(&mut self.evidence, evidence);
        let has_stall = self.evidence.members.iter().any(|m| is_stalled(m, &before));
        if has_stall || self.operation_evidence.load.is_some() || before.alarms != self.evidence.alarms {
            self.read_operations().await;
        }
    }

    /// Tests the lease path of the voters from now on. A fleet does without that.
    pub fn follow_lease_path(&mut self, reach: Reach) {
        if reach == Reach::ClusterAndHost {
            self.lease_path_task = Some(self.poll.handle().follow_lease_path());
        }
    }

    /// Waits for the first result of [`Self::follow_lease_path`]. Only a slow or a broken path needs seconds.
    pub async fn wait_for_lease_path(&mut self) {
        if self.lease_path_task.is_some() {
            self.poll.handle().wait_for_lease_path(Arc::make_mut(&mut self.evidence)).await;
        }
    }

    fn has_local_member(&self) -> bool {
        self.evidence.members.iter().any(|m| self.evidence.known_host(m).is_some())
    }

    fn follow_clients(&mut self) {
        if self.has_local_member() && self.client_task.is_none() {
            self.client_task = Some(self.poll.handle().follow_clients(Duration::from_secs(1)));
        }
    }

    /// Reads all processes of this host from now on, if it has a member. Waits at most `limit` for the first reading.
    pub async fn follow_usage(&mut self, limit: Duration) {
        self.is_usage_wanted = true;
        if self.evidence.members.iter().any(|m| self.evidence.is_local(m)) {
            let poll = self.poll.handle();
            self.usage_task.get_or_insert_with(|| poll.follow_usage());
            self.evidence = poll.wait_for_usage(Arc::clone(&self.evidence), limit).await;
        }
    }

    /// Reads the clients of the members on this host while a finding needs them.
    /// The poll must be in the history, because these findings are about rates.
    pub fn follow_needed_clients(&mut self) {
        // A check delays no finding, so the clients are known when a finding is printed.
        if self.has_local_member()
            && self.diagnose(Purpose::Check).findings().iter().any(Finding::needs_clients)
        {
            self.follow_clients();
        } else {
            self.client_task = None;
        }
    }

    /// Reads all processes of this host only while a finding needs them.
    pub async fn follow_needed_usage(&mut self) {
        if self.diagnose(Purpose::Check).findings().iter().any(Finding::needs_usage) {
            self.follow_usage(HOST_TIMEOUT).await;
        } else {
            self.is_usage_wanted = false;
            self.usage_task = None;
        }
    }

    /// Reads the operations of etcdtop, and this host. After `limit`, the host is read on in the background.
    pub async fn read_sources(&mut self, reach: Reach, limit: Duration) {
        let reads_host = reach == Reach::ClusterAndHost;
        let mut host = None;
        if reads_host {
            let poll = self.poll.handle();
            let evidence = Arc::clone(&self.evidence);
            let early = self.preparation.take();
            let preparation =
                early.unwrap_or_else(|| spawn(poll.clone().prepare_inspection(Arc::clone(&evidence))));
            host = Some(spawn(async move {
                preparation.await.ok()?;
                Some(poll.finish_inspection(evidence).await)
            }));
        }
        let started_at = Instant::now();
        self.read_operations().await;
        if let Some(host) = host {
            self.host_failure = Some("reading them takes long: run `etcdtop diagnose`, which waits for them");
            if let Ok(Ok(Some(view))) = timeout(limit.saturating_sub(started_at.elapsed()), host).await {
                self.evidence = view;
                let is_stalled = self.poll.handle().has_stalled_inspection();
                self.host_failure = is_stalled.then_some("reading them hangs: check the disk");
            }
        }
    }

    /// An operation of etcdtop in another process is planned work, as on the dashboard.
    async fn read_operations(&mut self) {
        let view = Arc::clone(&self.evidence);
        let journal = spawn_blocking(move || read_journal(&view));
        let lock = match self.evidence.outage() {
            None => read_lock(&self.poll.handle()).await.unwrap_or_default(),
            Some(_) => LockStatus::Unknown,
        };
        let journal = journal.await.ok().flatten().unwrap_or_default();
        let running = OtherOperation::find(&journal, &lock, None);
        let running = running.as_ref();
        self.operation_evidence =
            operation_evidence(&journal, running, None, &self.evidence, self.evidence.at);
        let is_idle = running.is_none() && journal.lock_holder.is_none();
        self.interrupted =
            if is_idle && journal.resumable_operation().is_some() { Some(journal) } else { None };
    }

    pub fn diagnose(&mut self, purpose: Purpose) -> Diagnosis {
        self.diagnose_with(&Input { purpose, ..Input::default() })
    }

    /// Adds the poll and the operations to what the command has read itself.
    pub fn diagnose_with(&mut self, input: &Input<'_>) -> Diagnosis {
        let evidence = Some(Arc::clone(&self.evidence));
        self.diagnoser.observe(&Input { evidence, operations: Some(&self.operation_evidence), ..*input })
    }

    pub const fn history(&self) -> &ClusterHistory {
        self.diagnoser.history()
    }

    pub fn not_read(&self) -> Vec<NotRead> {
        let files = self.host_failure.map(|reason| NotRead::files(reason.into()));
        list_not_read(&self.evidence).into_iter().chain(files).collect()
    }

    /// Warns if the verdict lacks the files of this host.
    pub fn warn_if_incomplete(&self) {
        if let Some(reason) = self.host_failure {
            warning!("the files of the etcd on this host were not checked, because {reason}");
        }
    }
}

/// Within this time, a busy member responds again or counts as hung, and a voter moves or is stalled.
/// Unlike the dashboard, a command cannot correct its verdict later.
fn time_to_decide(evidence: &ClusterEvidence) -> Duration {
    let is_undecided = evidence.may_have_stalled_voter || evidence.members.iter().any(MemberView::is_busy);
    if is_undecided { 2 * MAX_COMMIT_TIME } else { Duration::ZERO }
}

/// A member that stays hung does not count, so that a long outage causes no further reads.
fn is_stalled(m: &MemberView, before: &ClusterView) -> bool {
    let old_state = m.id.and_then(|id| before.member(id)).map(|old| old.state);
    m.state == MemberState::Defragmenting
        || m.state == MemberState::Hung && old_state.is_some_and(|old| old != MemberState::Hung)
}
