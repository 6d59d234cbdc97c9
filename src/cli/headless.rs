//! Runs a plan without a screen, with the same planner, guard, engine and journal as the dashboard.

pub(super) mod args;
mod confirmation;
mod latencies;
pub(super) mod metrics;
mod old_snapshots;
mod other_job;
pub(super) mod prepare;
mod progress;
pub(super) mod report;

use std::time::Duration;

use color_eyre::{Report, Result};
use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use self::args::ChangeArgs;
pub(super) use self::confirmation::format_checks;
use self::old_snapshots::OldSnapshots;
use self::prepare::ConfirmedRun;
use self::progress::ProgressPrinter;
use self::report::{RunEvent, RunReport, RunResult};
use super::connect::{output_format, warn};
use super::exit::Exit;
use super::output::{self, print, print_json, warn_if_unwritten};
use super::runtime::{Deadline, Interruption, deadline_after, run_async, unless_interrupted, wait_for_end};
use crate::config::{OutputFormat, Settings};
use crate::model::text::printable;
use crate::model::{ClusterId, ClusterView};
use crate::ops::engine::launch::{PreparedOperation, launch};
use crate::ops::engine::outcome::OperationOutcome;
use crate::ops::engine::run_options::RunOptions;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::planner::PlanError::{self, Impossible, NothingToDo, Unreachable};
use crate::ops::plan::{CheckResult, Plan, PlanRequest, PreflightCheck};
use crate::ops::{EngineTimeouts, StopReason};
use crate::os::signals::Signals;
use crate::poll::ClusterPoller;

/// How long the end of the program waits until the cluster lock is removed.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// One for each other host of a cluster with seven members.
const MAX_LOCK_RACES: usize = 6;

#[derive(Clone, Debug)]
pub(super) struct PlanCommand<'a> {
    pub(super) name: &'static str,
    pub(super) args: &'a ChangeArgs,
    pub(super) options: RunOptions,
}

enum NotStarted {
    Error(Report),
    NoPlan(PlanError),
    /// Another process is doing the same job.
    RunsElsewhere(String),
    /// Another process has taken a lock since the plan was made.
    Locked(Refusal),
    DryRun,
    Failed(String),
    Interrupted(Interruption),
    /// Old snapshots may have been removed already.
    InterruptedRemoval(Interruption),
}

impl From<Report> for NotStarted {
    fn from(error: Report) -> Self {
        Self::Error(error)
    }
}

impl From<PlanError> for NotStarted {
    fn from(error: PlanError) -> Self {
        Self::NoPlan(error)
    }
}

#[derive(Debug)]
pub(super) struct CommandRun {
    command: &'static str,
    cluster: String,
    context: Option<String>,
    cluster_id: Option<ClusterId>,
    started_at: Timestamp,
    /// Monotonic, because the clock of the host may change.
    start: Instant,
    result: RunResult,
    reason: Option<String>,
    pub(super) exit: Exit,
    last_line: Option<Refusal>,
    /// Text such as `nothing was changed`, which stands before `last_line`.
    effect: Option<&'static str>,
    plan: Option<Plan>,
    is_plan_shown: bool,
    operation: Option<Operation>,
    /// Only `snapshot save` with `--keep` flags has them.
    old_snapshots: OldSnapshots,
    /// `false` if an old snapshot could not be removed.
    pub(super) is_pruned: bool,
    /// Describes a change of the cluster that the user has not accepted.
    pub(super) change: Option<Refusal>,
}

impl CommandRun {
    pub(super) fn set_result(&mut self, exit: Exit, result: RunResult, message: impl Into<Refusal>) {
        let message = message.into();
        let reason = message.to_string();
        self.exit = exit;
        self.result = result;
        self.reason = (!reason.is_empty()).then_some(reason);
        self.last_line = (self.reason.is_some() && exit != Exit::Done).then_some(message);
    }

    /// Adds a check to the plan of a dry run. A check that blocks makes it a refusal.
    pub(super) fn add_check(&mut self, check: PreflightCheck) {
        if check.result == CheckResult::Block && self.exit == Exit::Done {
            self.set_result(Exit::Refused, RunResult::Refused, check.message());
        }
        if let Some(plan) = &mut self.plan {
            plan.checks.push(check);
        }
    }

    /// Sets the result of a plan that was not started.
    fn set_not_started(&mut self, cause: NotStarted, is_snapshot: bool) -> Result<()> {
        // Old snapshots may have been removed already.
        let effect = if is_snapshot { "no snapshot was saved" } else { "nothing was changed" };
        let (exit, result, reason) = match cause {
            NotStarted::Error(error) => return Err(error),
            NotStarted::DryRun => (Exit::Done, RunResult::Planned, "--dry-run: nothing was done".to_owned()),
            NotStarted::NoPlan(NothingToDo(reason)) => {
                stderr_line!("etcdtop: nothing to do: {reason}");
                (Exit::Done, RunResult::NothingToDo, reason)
            }
            NotStarted::RunsElsewhere(reason) => {
                stderr_line!("etcdtop: skipped: {reason}");
                (Exit::Done, RunResult::Skipped, reason)
            }
            NotStarted::NoPlan(Impossible(refusal)) | NotStarted::Locked(refusal) => {
                self.set_result(Exit::Refused, RunResult::Refused, refusal);
                self.effect = Some(effect);
                return Ok(());
            }
            NotStarted::Failed(reason) => {
                self.effect = Some(effect);
                (Exit::Failed, RunResult::Failed, reason)
            }
            NotStarted::NoPlan(Unreachable(reason)) => (Exit::Unreachable, RunResult::Unreachable, reason),
            NotStarted::Interrupted(Interruption::Signal(number))
            | NotStarted::InterruptedRemoval(Interruption::Signal(number)) => {
                (Exit::Signal(number), RunResult::Stopped, format!("stopped by a signal: {effect}"))
            }
            // For example a hung disk, or an unanswered prompt.
            NotStarted::Interrupted(Interruption::Timeout(limit)) => {
                let reason = format!("{} before anything was started", StopReason::Timeout(limit));
                (Exit::Refused, RunResult::Refused, reason)
            }
            NotStarted::InterruptedRemoval(Interruption::Timeout(limit)) => {
                let reason =
                    format!("{} while old snapshots were removed: {effect}", StopReason::Timeout(limit));
                (Exit::Failed, RunResult::Failed, reason)
            }
        };
        self.set_result(exit, result, reason);
        Ok(())
    }

    pub(super) fn report(&self) -> RunReport<'_> {
        let steps = match (&self.operation, &self.plan) {
            (Some(operation), _) => report::operation_steps(operation),
            (None, Some(plan)) => report::planned_steps(plan),
            (None, None) => Vec::new(),
        };
        let plan = self.plan.as_ref();
        RunReport {
            command: self.command,
            result: self.result,
            reason: self.reason.as_deref(),
            exit: self.exit.number(),
            cluster_id: self.cluster_id,
            cluster: &self.cluster,
            context: self.context.as_deref(),
            plan: plan.map(|p| &p.id),
            title: plan.map(|p| p.title.as_str()),
            started_at: self.started_at,
            finished_at: Timestamp::now(),
            seconds: (self.start.elapsed().as_secs_f64() * 1e3).round() / 1e3,
            reclaimed_bytes: report::reclaimed_bytes(&steps),
            steps,
            skipped: plan.map_or(&[], |p| p.skipped.as_slice()),
            removes: self.old_snapshots.files(),
            checks: plan.map_or(&[], |p| p.checks.as_slice()),
            perf: self.operation.as_ref().and_then(report::perf_report),
        }
    }

    /// Prints why the run was not successful, if it was not. This must be the last output, because a user reads it first.
    pub(super) fn print_last_line(&self) {
        if let Some(message) = &self.last_line {
            let effect = self.effect.map(|effect| format!("{effect}: ")).unwrap_or_default();
            let first = format!("etcdtop: {effect}{}", printable(&message.first_line()));
            let mut lines = output::wrap_note(&first, self.plan.as_ref().and_then(note_width));
            lines.extend(message.step_lines());
            output::write_stderr_last(&(lines.join("\n") + "\n"));
        }
    }

    /// Prints the report. With `-o jsonl` it is the last line of the stream.
    pub(super) fn print(&self, format: OutputFormat) {
        let report = self.report();
        match format {
            OutputFormat::Table => warn_if_unwritten(print(&confirmation::format_result(self, &report))),
            OutputFormat::Json => warn_if_unwritten(print_json(&report)),
            OutputFormat::Jsonl => RunEvent::Ended(&report).print(format),
        }
    }
}

/// Returns the width of messages on standard error. Those of other plans have commands and paths, which a line feed would break.
fn note_width(plan: &Plan) -> Option<u16> {
    output::terminal_width(std::io::stderr()).filter(|_| plan.request.is_member_operation())
}

fn print_note(plan: &Plan, text: &str) {
    for line in output::wrap_note(text, note_width(plan)) {
        stderr_line!("{line}");
    }
}

/// Runs a command that changes the cluster, and prints its report.
pub(super) fn run(
    settings: &Settings,
    command: &PlanCommand<'_>,
    request: impl FnOnce(&ClusterView) -> Result<PlanRequest>,
) -> Result<Exit> {
    let args = &command.args.run;
    args.start_output();
    warn(settings);
    let run = run_async(async { Box::pin(run_plan(settings, command, request, Signals::listen()?)).await })?;
    run.print(output_format(settings));
    run.print_last_line();
    if let Some(file) = &args.metrics_file {
        metrics::write(file, &run.report(), &metrics::NewestSnapshot::Unknown);
    }
    Ok(run.exit)
}

/// Plans the request, asks for confirmation, and runs the plan. `signals` listen from the start: the first process of a
/// container does not get signals that nothing listens for.
pub(super) async fn run_plan(
    settings: &Settings,
    command: &PlanCommand<'_>,
    request: impl FnOnce(&ClusterView) -> Result<PlanRequest>,
    mut signals: Signals,
) -> Result<CommandRun> {
    let mut run = CommandRun {
        command: command.name,
        cluster: settings.cluster_name(None),
        context: settings.context_name().map(str::to_owned),
        cluster_id: None,
        started_at: Timestamp::now(),
        start: Instant::now(),
        result: RunResult::Failed,
        reason: None,
        exit: Exit::Failed,
        last_line: None,
        effect: None,
        plan: None,
        is_plan_shown: false,
        operation: None,
        old_snapshots: OldSnapshots::default(),
        is_pruned: true,
        change: None,
    };
    let deadline = deadline_after(command.args.run.timeout);
    let mut prepared = prepare_run(settings, command, request, &mut run, &mut signals, deadline).await;
    // The jobs of several hosts start in the same second. A new plan sees the lock, and waits for its holder.
    for _ in 0..MAX_LOCK_RACES {
        let (Err(NotStarted::Locked(_)), Some(plan)) = (&prepared, &run.plan) else { break };
        if !other_job::can_wait(command, &plan.request) {
            break;
        }
        let request = plan.request.clone();
        prepared = prepare_run(settings, command, |_| Ok(request), &mut run, &mut signals, deadline).await;
    }
    match prepared {
        Ok((prepared, _poll)) => {
            Box::pin(run_operation(settings, &mut run, prepared, deadline, signals)).await;
        }
        Err(cause) => run.set_not_started(cause, command.args.retention.is_some())?,
    }
    Ok(run)
}

async fn prepare_run(
    settings: &Settings,
    command: &PlanCommand<'_>,
    request: impl FnOnce(&ClusterView) -> Result<PlanRequest>,
    run: &mut CommandRun,
    signals: &mut Signals,
    deadline: Option<Deadline>,
) -> Result<(PreparedOperation, ClusterPoller), NotStarted> {
    let confirming = Box::pin(prepare::confirm_plan(settings, command, request, run));
    let confirmed = unless_interrupted(wait_for_end(signals), deadline, confirming).await;
    let confirmed = confirmed.map_err(NotStarted::Interrupted)??;
    let old_snapshots = run.old_snapshots.clone();
    let removing = spawn_blocking(move || old_snapshots.remove());
    let removed = unless_interrupted(wait_for_end(signals), deadline, removing).await;
    run.is_pruned = removed.map_err(NotStarted::InterruptedRemoval)?.unwrap_or(false);
    Box::pin(take_locks(signals, deadline, confirmed)).await
}

/// Takes the locks of a confirmed plan. If a signal or the timeout stops this, the cluster lock may exist already. It is
/// removed, because it would block the next run until it expires.
async fn take_locks(
    signals: &mut Signals,
    deadline: Option<Deadline>,
    run: ConfirmedRun,
) -> Result<(PreparedOperation, ClusterPoller), NotStarted> {
    let is_exclusive = run.confirmed.plan().is_exclusive();
    let mut locking = Box::pin(prepare::take_locks(run));
    let stopped = match unless_interrupted(wait_for_end(signals), deadline, &mut locking).await {
        Ok(locked) => return locked,
        Err(stopped) => stopped,
    };
    let release = async {
        if let Ok((prepared, _poll)) = locking.await {
            prepared.cancel().await;
        }
    };
    if is_exclusive {
        let _ = timeout(RELEASE_TIMEOUT, Box::pin(release)).await;
    }
    Err(NotStarted::Interrupted(stopped))
}

/// Starts the operation, prints its progress until it has ended, and sets the result.
async fn run_operation(
    settings: &Settings,
    run: &mut CommandRun,
    prepared: PreparedOperation,
    deadline: Option<Deadline>,
    mut signals: Signals,
) {
    let operation = Operation::new(prepared.confirmed.plan().clone(), Timestamp::now());
    let total_timeout = deadline.map(|deadline| deadline.at.saturating_duration_since(Instant::now()));
    let mut running = launch(prepared, EngineTimeouts { total_timeout, ..EngineTimeouts::default() });
    let mut printer = ProgressPrinter::new(operation, settings);
    let outcome = if printer.print_events(&mut signals, &mut running, deadline).await {
        match timeout(RELEASE_TIMEOUT, running.task).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(e)) => OperationOutcome::Unknown(format!("internal error: {e}")),
            Err(e) => OperationOutcome::Unknown(format!("internal error: {e}")),
        }
    } else {
        running.task.abort();
        OperationOutcome::Unknown("it did not stop when requested; the journal has the last step".into())
    };
    let signal = printer.signals.first().map(|(number, _)| *number);
    output::keep_signals(signals, signal.is_some());
    let has_started = !printer.operation.times.is_empty();
    let (exit, result, reason) = result_of(&outcome, signal, has_started);
    run.operation = Some(printer.operation);
    run.set_result(exit, result, reason);
}

/// Returns the exit code, the result and the reason for it.
fn result_of(outcome: &OperationOutcome, signal: Option<u8>, has_started: bool) -> (Exit, RunResult, String) {
    let (exit, result) = match (outcome, signal) {
        (OperationOutcome::Done, _) => return (Exit::Done, RunResult::Done, String::new()),
        (OperationOutcome::Unknown(_), _) => (Exit::Unknown, RunResult::Unknown),
        (OperationOutcome::StoppedByUser(_), Some(number)) => (Exit::Signal(number), RunResult::Stopped),
        // A condition of the first step was not met in time.
        _ if !has_started => (Exit::Refused, RunResult::Refused),
        (OperationOutcome::StoppedByUser(_), None) => (Exit::Failed, RunResult::Stopped),
        (OperationOutcome::CheckFailed(_) | OperationOutcome::Failed(_), _) => {
            (Exit::Failed, RunResult::Failed)
        }
    };
    (exit, result, outcome.to_string())
}
