//! Starts confirmed plans, sends the events of the running operation, and reads the journal.
//! An operation is never left half-done because the terminal was closed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use color_eyre::eyre::{OptionExt, Result, ensure};
use jiff::Timestamp;
use tokio::task::JoinError;
use tokio::time::timeout;

use super::runtime::join;
use crate::config::{OnHangup, Settings, state_directory};
use crate::dashboard::display::Terminal;
use crate::etcd::Dialer;
use crate::lab;
use crate::model::{ClusterEvidence, ClusterId, sentence};
use crate::ops::engine::launch::{
    LaunchError, PreparedOperation, RunningOperation, access_mode, launch, prepare,
};
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::history::{self, OperationHistory, SnapshotPresence};
use crate::ops::journal::operation::{Operation, OperationLine};
use crate::ops::operations::member::unfinished::ReplacementReminders;
use crate::ops::operations::snapshot::save::remove_stale_parts;
use crate::ops::{
    AccessMode, EngineTimeouts, OperationEvent, Plan, SnapshotLister, StopMode, StopReason, StopRequest,
    confirm,
};
use crate::os::signals::Signal;
use crate::os::task::{Task, spawn, spawn_blocking};
use crate::poll::PollHandle;
use crate::recording::RecordingEntry;

pub(crate) struct OperationRunner {
    mode: AccessMode,
    snapshot_directory: PathBuf,
    journals: Option<PathBuf>,
    on_hangup: OnHangup,
    /// A confirmed plan waits in this task for its journal and the cluster lock, because disk and cluster may
    /// be slow.
    starting: Option<Task<Result<PreparedOperation, LaunchError>>>,
    /// The user stopped the operation before it had started.
    early_stop: Option<StopRequest>,
    running: Option<RunningOperation>,
    /// The view from the start of the last operation.
    before: Option<Arc<ClusterEvidence>>,
    pub(crate) reminders: ReplacementReminders,
    reading: Option<Task<Option<(history::JournalVersion, OperationHistory)>>>,
    /// The connection is `None` until the cluster is polled.
    pub(crate) connection: Option<(PollHandle, Dialer)>,
    pub(crate) cluster: Option<Arc<SnapshotLister>>,
    /// The journal had this version when it was read last.
    known: Option<history::JournalVersion>,
    snapshot_presence: Option<SnapshotPresence>,
    /// Cluster whose journal must be read again: it was requested during a read, which may have been too
    /// early.
    again: Option<ClusterId>,
}

const HANGUP: u8 = 1;

/// At its end, the program waits this long for the journal of a plan that was just confirmed.
const START_TIMEOUT: Duration = Duration::from_secs(10);

impl OperationRunner {
    /// `lab` is the directory of a lab, which has a journal of its own.
    pub(crate) fn new(settings: &Settings, lab: Option<&Path>, snapshot_directory: PathBuf) -> Self {
        Self {
            snapshot_directory,
            mode: access_mode(settings),
            journals: lab.map(lab::state_directory).or_else(state_directory),
            on_hangup: settings.on_hangup.value,
            starting: None,
            early_stop: None,
            running: None,
            before: None,
            reminders: ReplacementReminders::default(),
            reading: None,
            connection: None,
            cluster: None,
            known: None,
            snapshot_presence: None,
            again: None,
        }
    }

    /// Starts a plan. [`Self::next`] says whether that worked.
    pub(crate) fn start(&mut self, plan: Plan, typed: &str) -> Result<()> {
        let (poller, dialer) = self.connection.clone().ok_or_eyre("no member has responded yet")?;
        ensure!(!self.is_busy(), "another operation runs: one at a time");
        let confirmed = confirm(plan, &self.mode, typed)?;
        let directory = self.journals.clone().unwrap_or_else(crate::config::journal_directory);
        self.early_stop = None;
        self.before = Some(poller.view());
        let prepared = prepare(confirmed, directory, dialer, poller, Duration::ZERO, |_| ());
        self.starting = Some(spawn(prepared));
        Ok(())
    }

    /// Returns true from the moment a plan is confirmed.
    pub(crate) const fn is_busy(&self) -> bool {
        self.running.is_some() || self.starting.is_some()
    }

    /// Stops the operation, also one that is still starting.
    pub(crate) fn stop(&mut self, reason: StopReason, mode: StopMode) {
        let stop = Some(StopRequest { reason, mode });
        match &self.running {
            Some(running) => drop(running.stop.send_replace(stop)),
            None => self.early_stop = stop,
        }
    }

    /// Reads the journal of a cluster; [`Self::next`] returns it.
    pub(crate) fn read(&mut self, cluster: ClusterId) {
        self.known = None;
        self.again = if self.reading.is_some() { Some(cluster) } else { None };
        self.read_if_changed(cluster);
    }

    /// Works like [`Self::read`], but only if the journal or the presence of its last snapshot has changed.
    pub(crate) fn read_if_changed(&mut self, cluster: ClusterId) {
        // Only one read runs at a time, because the disk may hang.
        let (Some(directory), None) = (self.journals.clone(), &self.reading) else { return };
        let known = self.known.clone();
        let snapshot = self.snapshot_presence.clone();
        let lister = self.cluster.clone();
        let snapshot_directory = self.snapshot_directory.clone();
        let read = spawn_blocking(move || {
            let state = history::journal_version(&directory, cluster);
            if known.as_ref() == Some(&state) && !snapshot.is_some_and(|snapshot| snapshot.has_changed()) {
                return None;
            }
            let mut history = history::read(&directory, cluster);
            history.removed_parts = remove_stale_parts(&history);
            Some((state, history))
        });
        self.reading = Some(spawn(async move {
            let (state, mut history) = read.await.ok()??;
            if let Some(lister) = lister {
                lister.check_journal(&mut history, &snapshot_directory).await;
            }
            Some((state, history))
        }));
    }

    /// Returns the next event, refusal or journal. Never returns while there is none.
    pub(crate) async fn next(&mut self) -> RecordingEntry {
        loop {
            tokio::select! {
                biased;
                msg = next_of(&mut self.running) => return msg,
                prepared = join(&mut self.starting) => return self.started(prepared),
                read = join(&mut self.reading) => {
                    if let Some(cluster) = self.again.take() {
                        self.read(cluster);
                        continue;
                    }
                    if let Ok(Some((state, history))) = read {
                        self.known = Some(state);
                        self.snapshot_presence.clone_from(&history.snapshot_presence);
                        return RecordingEntry::Journal(Box::new(history));
                    }
                }
            }
        }
    }

    /// Launches the plan if it has its locks, and otherwise returns the refusal.
    fn started(
        &mut self,
        prepared: Result<Result<PreparedOperation, LaunchError>, JoinError>,
    ) -> RecordingEntry {
        match prepared {
            Ok(Ok(prepared)) => {
                let now = Timestamp::now();
                let mut shown = Operation::new(prepared.confirmed.plan().clone(), now);
                for warning in &prepared.warnings {
                    shown.log.push(OperationLine::warning(now, sentence!("warning: {}", warning)));
                }
                let running = launch(prepared, EngineTimeouts::default());
                if let Some(stop) = self.early_stop.take() {
                    // The stop arrives in time, because the engine writes the plan into the journal before it
                    // looks at its first step.
                    running.stop.send_replace(Some(stop));
                }
                self.running = Some(running);
                RecordingEntry::Started(Box::new(shown))
            }
            Ok(Err(error)) => RecordingEntry::Refused(error.to_string()),
            Err(e) => RecordingEntry::Refused(format!("internal error while the plan was started: {e}")),
        }
    }

    /// Ends the operation after the terminal was closed or a signal came: the running step is always
    /// finished, the other steps only with `on_hangup = "finish"`.
    /// A second signal cancels a snapshot, which changes nothing. `operation` is the one on screen.
    pub(crate) async fn finish(&mut self, operation: &mut Option<Operation>, terminal: &mut Terminal<'_>) {
        // The stop comes before the terminal is restored: that may take time, and the next step must not
        // start meanwhile.
        if self.on_hangup == OnHangup::Step {
            self.stop(StopReason::ProgramEnds, StopMode::SafePoint);
        }
        terminal.print_below(match self.on_hangup {
            OnHangup::Step => {
                "etcdtop: an operation runs: its current step is finished first; a second signal cancels a \
                 snapshot"
            }
            OnHangup::Finish => {
                "etcdtop: an operation runs: all its steps are finished first (on_hangup = \"finish\"); a \
                 second signal cancels a snapshot"
            }
        });
        if self.starting.is_some() {
            let msg = if let Ok(prepared) = timeout(START_TIMEOUT, join(&mut self.starting)).await {
                self.started(prepared)
            } else {
                self.starting.take().inspect(Task::abort);
                RecordingEntry::Refused(format!("its journal could not be opened within {START_TIMEOUT:?}"))
            };
            match msg {
                RecordingEntry::Refused(reason) => {
                    terminal.print_below(&format!("etcdtop: nothing was changed: {reason}"));
                }
                RecordingEntry::Started(started) => *operation = Some(*started),
                _ => {}
            }
        }
        let Some(RunningOperation { mut task, stop, mut events, .. }) = self.running.take() else { return };
        loop {
            tokio::select! {
                biased;
                Some(event) = events.recv() => if let Some(operation) = operation.as_mut() {
                    operation.apply(event, Timestamp::now());
                },
                ended = &mut task => {
                    let end = ended
                        .unwrap_or_else(|e| OperationOutcome::Unknown(sentence!("internal error: {e}")));
                    terminal.print_below(&format!("etcdtop: {end}"));
                    if let Some(operation) = operation.as_ref() {
                        self.update_reminders(operation, &end);
                    }
                    return;
                }
                signal = terminal.signals.next() => if cancels_step(signal, operation.as_ref()) {
                    stop.send_replace(Some(StopRequest { reason: StopReason::ProgramEnds, mode: StopMode::AtOnce }));
                }
            }
        }
    }

    /// Call this when an operation ends: the next one replaces it on screen.
    pub(crate) fn update_reminders(&mut self, operation: &Operation, outcome: &OperationOutcome) {
        if let Some(before) = &self.before {
            self.reminders.update(operation, outcome, before);
        }
    }
}

/// Returns the next event of the running operation. Never returns while none runs.
async fn next_of(running: &mut Option<RunningOperation>) -> RecordingEntry {
    let Some(it) = running else { return std::future::pending().await };
    let event = tokio::select! {
        biased;
        event = it.events.recv() => event,
        Ok(()) = it.progress.changed() => return RecordingEntry::Progress(*it.progress.borrow_and_update()),
    };
    let event = match event {
        Some(event) => event,
        // The engine has ended without an outcome, which is a defect of etcdtop.
        None => OperationEvent::Ended(OperationOutcome::Unknown(match (&mut it.task).await {
            Ok(_) => "it exited without a message".into(),
            Err(e) => sentence!("internal error: {e}"),
        })),
    };
    if matches!(event, OperationEvent::Ended(_)) {
        *running = None;
    }
    RecordingEntry::Operation(event)
}

/// Returns whether a further signal cancels the running step.
/// Only steps that change nothing can be cancelled, such as a snapshot.
/// SIGHUP never cancels a step, because a closed terminal can send it several times.
fn cancels_step(signal: Signal, operation: Option<&Operation>) -> bool {
    let step = operation.and_then(Operation::current).map(|(_, step, _)| step);
    matches!(signal, Signal::Terminate(number) if number != HANGUP)
        && step.is_some_and(|step| !step.action.changes_cluster())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::plan::{Step, StepAction, VerifyLevel};
    use crate::testing::{running_defrag, test_time};

    #[test]
    fn further_signal_cancels_only_a_running_snapshot() {
        let mut operation = running_defrag();
        let (terminate, hangup) = (Signal::Terminate(15), Signal::Terminate(1));
        assert!(!cancels_step(terminate, Some(&operation)), "no step runs, and the next one must start");
        operation.apply(OperationEvent::StepStarted { step: 0, at: test_time() }, test_time());
        assert!(!cancels_step(terminate, Some(&operation)), "a member is being defragmented");
        let member = operation.steps[0].0.action.member().unwrap();
        let (file, numbered, verify) = ("/x.db".into(), false, VerifyLevel::Full);
        let action = StepAction::Snapshot {
            member,
            file,
            numbered,
            verify,
            hold_policy: crate::snapshot::HoldPolicy::Hold,
            before: None,
        };
        operation.steps[0].0 = Step { action, ..operation.steps[0].0.clone() };
        assert!(cancels_step(terminate, Some(&operation)));
        assert!(!cancels_step(hangup, Some(&operation)), "a closed terminal can send it several times");
    }
}
