//! From a confirmed plan to its engine, for the dashboard and for commands.

use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::{Duration, Instant};

use thiserror::Error;
use tokio::sync::{mpsc, watch};

use super::api::ClusterApi;
use super::live_cluster::LiveCluster;
use crate::config::{Settings, env};
use crate::etcd::Dialer;
use crate::model::ClusterId;
use crate::ops::journal::{self, Journal, JournalError, OperationOutcome, history};
use crate::ops::lock::{self, ClusterLock, LockError};
use crate::ops::plan::conditions::Refusal;
use crate::ops::{AccessMode, ConfirmedPlan, Engine, EngineTimeouts, OperationEvent, Progress, StopRequest};
use crate::os::task::{Task, spawn, spawn_blocking};
use crate::poll::PollHandle;

/// Why a confirmed plan cannot start. Nothing was changed.
#[derive(Debug, Error)]
pub enum LaunchError {
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Lock(#[from] LockError),
}

impl LaunchError {
    pub(crate) fn refusal(&self) -> Refusal {
        match self {
            Self::Lock(error) => error.refusal(),
            Self::Journal(_) => self.to_string().into(),
        }
    }
}

/// The channels to an engine that runs in a task. Dropping them does not stop it.
pub struct RunningOperation {
    pub events: mpsc::UnboundedReceiver<OperationEvent>,
    pub progress: watch::Receiver<Progress>,
    pub stop: watch::Sender<Option<StopRequest>>,
    pub task: Task<OperationOutcome>,
}

/// A confirmed plan that holds every lock that it needs.
pub struct PreparedOperation {
    pub confirmed: ConfirmedPlan,
    /// Why it runs without the journal or without the cluster lock.
    pub warnings: Vec<String>,
    live_cluster: LiveCluster,
    journal: Journal,
}

impl PreparedOperation {
    /// Cancels an operation that was not launched. Otherwise its lock would block others until it expires.
    pub(crate) async fn cancel(mut self) {
        self.live_cluster.release_lock().await;
    }
}

/// Returns whether changes are allowed, and which setting forbids them.
pub(crate) fn access_mode(settings: &Settings) -> AccessMode {
    if settings.read_only.value {
        AccessMode::ReadOnly(settings.read_only.origin.to_string())
    } else {
        AccessMode::ReadWrite
    }
}

/// Opens the journal and takes the cluster lock: from then on no other etcdtop changes the cluster, on any
/// host. A snapshot waits for `snapshot_timeout` at most until another process of this host has saved its
/// own; `on_wait` gets the name of that.
///
/// # Errors
/// Fails if another process holds a lock.
pub async fn prepare(
    confirmed: ConfirmedPlan,
    directory: PathBuf,
    dialer: Dialer,
    poll: PollHandle,
    snapshot_timeout: Duration,
    on_wait: fn(&str),
) -> Result<PreparedOperation, LaunchError> {
    let plan = confirmed.plan();
    let cluster = plan.cluster;
    let is_exclusive = plan.is_exclusive();
    let deadline = Instant::now() + snapshot_timeout;
    let path = directory.clone();
    let opened = spawn_blocking(move || {
        let journal = if is_exclusive {
            Journal::open(&directory, cluster)?
        } else {
            wait_for_snapshot_journal(&directory, cluster, deadline, on_wait)?
        };
        // No other process of this host writes it now: all its operations have ended.
        let history = history::read(&directory, cluster);
        Ok((journal, history.of_this_host().map(|past| past.plan.clone()).collect()))
    });
    let mut warnings = Vec::new();
    let (journal, ended) =
        match opened.await.unwrap_or_else(|e| Err(JournalError::Io { path, reason: e.into() })) {
            Err(error @ JournalError::Io { .. }) => {
                warnings.push(error.to_string());
                (Journal::default(), Vec::new())
            }
            opened => opened?,
        };
    let mut lock = None;
    if is_exclusive {
        let user = journal::current_user(&env);
        let taken = ClusterLock::acquire(dialer.clone(), poll.clone(), &confirmed, &user, ended, lock::TTL);
        let (held, problem) = Box::pin(taken).await?;
        lock = Some(held);
        warnings.extend(problem.map(|e| e.to_string()));
    }
    let live_cluster = LiveCluster::new(dialer, poll, plan, lock);
    Ok(PreparedOperation { confirmed, warnings, live_cluster, journal })
}

fn wait_for_snapshot_journal(
    directory: &Path,
    cluster: ClusterId,
    deadline: Instant,
    on_wait: fn(&str),
) -> Result<Journal, JournalError> {
    let report = Once::new();
    loop {
        match Journal::open_for_snapshot(directory, cluster) {
            Err(JournalError::Locked { holder }) if Instant::now() < deadline => {
                report.call_once(|| on_wait(&holder));
            }
            opened => return opened,
        }
    }
}

/// Hands a plan to its engine.
pub fn launch(prepared: PreparedOperation, timeouts: EngineTimeouts) -> RunningOperation {
    let PreparedOperation { confirmed, live_cluster, journal, .. } = prepared;
    let (event_sender, events) = mpsc::unbounded_channel();
    let (stop, stopped) = watch::channel(None);
    let (progress_tx, progress) = watch::channel(Progress::default());
    let report = move |event| {
        // If the receiver is gone, the journal still has it.
        let _ = event_sender.send(event);
    };
    let engine = Engine::new(confirmed, live_cluster, journal, report, timeouts, stopped, progress_tx);
    let by = journal::current_user(&env);
    let task = spawn(async move { Box::pin(engine.run(&by)).await });
    RunningOperation { events, progress, stop, task }
}
