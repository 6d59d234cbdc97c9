//! `snapshot save --all-contexts`: saves a snapshot of each cluster, two at a time. Each one runs in its own
//! etcdtop process, with its own journal and locks, so that a failure does not affect the others.
//!
//! Contexts that are twins are tried in turn, until one has saved a file. That file counts for all of them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use color_eyre::Result;
use futures_util::stream::{self, StreamExt};
use itertools::Itertools;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::contexts::{FleetReport, load_contexts_only, warn};
use super::metrics_file::FleetMetrics;
use crate::cli::commands::snapshot::{SaveArgs, is_directory};
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless::report::RunResult;
use crate::cli::output::{self, format_revision, or_dash, print, print_json, table};
use crate::cli::runtime::{run_async, wait_for_end};
use crate::config::{FleetContext, FleetContexts, OutputFormat};
use crate::etcd::ConnectionOptions;
use crate::model::{Order, Ordered};
use crate::os::programs;
use crate::os::signals::Signals;
use crate::snapshot::{RetentionPolicy, SnapshotMetadata};

/// Snapshots that are saved at the same time. More would compete for the same disk and network.
const MAX_PARALLEL: usize = 2;

#[derive(Clone, Serialize)]
struct SaveResult {
    context: String,
    /// The context whose process has this result.
    #[serde(skip)]
    saved_by: String,
    path: Option<PathBuf>,
    /// The metadata of the snapshot, as for a single cluster.
    snapshot: Option<SnapshotMetadata>,
    error: Option<String>,
    exit: Exit,
    /// The row of a good snapshot that lacks something, such as `saved, no leader`.
    #[serde(skip)]
    partial_result: Option<&'static str>,
}

impl SaveResult {
    fn failed(context: String, exit: Exit, error: String) -> Self {
        let saved_by = context.clone();
        Self { context, saved_by, path: None, snapshot: None, error: Some(error), exit, partial_result: None }
    }

    const fn as_str(&self) -> &'static str {
        if let Some(result) = self.partial_result {
            return result;
        }
        match self.exit {
            Exit::Done => "saved",
            Exit::Refused => "refused",
            Exit::Unreachable => "unreachable",
            Exit::Unknown => "unknown",
            Exit::Usage => "config error",
            Exit::Signal(_) => "interrupted",
            Exit::Failed | Exit::Plugin(_) => "failed",
        }
    }

    fn row(&self) -> Vec<String> {
        let metadata = self.snapshot.as_ref();
        let error = if self.partial_result.is_some() { None } else { self.error.clone() };
        vec![
            self.context.clone(),
            self.as_str().to_owned(),
            or_dash(metadata.map(|m| m.size)),
            or_dash(metadata.map(|m| format_revision(m.revision))),
            or_dash(metadata.map(|m| &m.verified)),
            or_dash(error.or_else(|| Some(self.path.as_ref()?.display().to_string()))),
        ]
    }
}

/// Returns an error for arguments that make sense for one cluster only.
fn check(args: &SaveArgs) -> Result<()> {
    args.check_later_steps()?;
    if let Some(file) = args.path.as_deref().filter(|path| !is_directory(path)) {
        return Err(usage_error!(
            "--all-contexts saves a snapshot for each context, but {} is a single file: use a directory, \
             or a new one with a / at the end",
            file.display()
        ));
    }
    let problem = if args.member.is_some() {
        "--all-contexts and --member cannot be combined: without --member, etcdtop uses a healthy follower \
         of each cluster"
    } else if args.run.dry_run {
        "--all-contexts and --dry-run cannot be combined: use --context NAME"
    } else {
        return Ok(());
    };
    Err(usage_error!("{problem}"))
}

pub fn run(global: &GlobalArgs, args: &SaveArgs) -> Result<Exit> {
    check(args)?;
    // Each process has its own timeout. After the last one, only the output is left.
    output::start(args.run.timeout.map(|_| Instant::now()));
    let contexts = load_contexts_only(global)?;
    warn(&contexts.each);
    let format = output_format(&contexts.common);
    let arguments = arguments(global, args);
    let names = contexts.each.iter().map(|context| context.name.as_str());
    let metrics = args.run.metrics_file.as_deref().map(|file| FleetMetrics::split(file, names));
    let mut saved = run_async(save_all(contexts, &arguments, metrics.as_ref(), format))?;
    if let Some(metrics) = metrics {
        metrics.join(saved.iter().map(|s| (s.context.as_str(), s.saved_by.as_str(), s.exit)));
    }
    saved.order_by(|a, b| b.exit.rank().cmp(&a.exit.rank()).then_with(|| a.context.cmp(&b.context)));
    match format {
        OutputFormat::Table => {
            let head = ["CONTEXT", "RESULT", "SIZE", "REVISION", "VERIFIED", "FILE OR REASON"];
            print(&table(&head, saved.iter().map(SaveResult::row), &[2, 3]))?;
        }
        OutputFormat::Json => print_json(&FleetReport { contexts: &saved })?,
        OutputFormat::Jsonl => {}
    }
    Ok(Exit::worst(saved.iter().map(|s| s.exit)))
}

/// The arguments that all processes have after `snapshot save`.
fn arguments(global: &GlobalArgs, args: &SaveArgs) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = Vec::new();
    for (name, value) in global.flags() {
        if !matches!(name, "output" | "color") {
            arguments.push(format!("--{}={value}", name.replace('_', "-")).into());
        }
    }
    if let Some(config) = &global.config {
        arguments.extend(["--config".into(), config.into()]);
    }
    let verify = format!("--verify={}", args.verify);
    // This process escapes the messages of the others, so they must have no colour.
    arguments.push("--color=never".into());
    arguments.extend(["--output=jsonl", "--json-error", &verify].map(Into::into));
    arguments.extend(args.copy_to.as_ref().map(|target| format!("--copy-to={}", target.argument()).into()));
    if args.no_hold {
        arguments.push("--no-hold".into());
    }
    if args.skip_v2_keys {
        arguments.push("--skip-v2-keys".into());
    }
    let RetentionPolicy { last, hourly, daily, weekly } = args.keep;
    for (name, count) in [("last", last), ("hourly", hourly), ("daily", daily), ("weekly", weekly)] {
        arguments.push(format!("--keep-{name}={count}").into());
    }
    if let Some(timeout) = args.run.timeout {
        // The timeout starts with each process.
        arguments.push(format!("--timeout={}ms", timeout.as_millis()).into());
    }
    if let Some(path) = &args.path {
        arguments.extend(["--".into(), path.into()]);
    }
    arguments
}

/// The running processes, and the signal that stops them.
#[derive(Default)]
struct SaveProcesses {
    pids: RefCell<BTreeSet<u32>>,
    signal: Cell<Option<u8>>,
}

impl SaveProcesses {
    /// Forwards a signal to the processes and starts no more of them. Each one stops at a safe point.
    fn stop(&self, number: u8) {
        self.signal.set(Some(number));
        let signal = Signal::from_named_raw(number.into()).unwrap_or(Signal::TERM);
        for pid in self.pids.borrow().iter().filter_map(|p| Pid::from_raw(i32::try_from(*p).ok()?)) {
            // The process may have ended already.
            let _ = kill_process(pid, signal);
        }
    }
}

async fn save_all(
    contexts: FleetContexts,
    arguments: &[OsString],
    metrics: Option<&FleetMetrics>,
    format: OutputFormat,
) -> Result<Vec<SaveResult>> {
    let program = programs::etcdtop()?;
    let mut signals = Signals::listen()?;
    let running = SaveProcesses::default();
    let job = SaveJob { program: &program, arguments, metrics, running: &running };
    let saving = group_twins(contexts.each).into_iter().map(|twins| job.save_twins(twins));
    let mut finished = std::pin::pin!(stream::iter(saving).buffer_unordered(MAX_PARALLEL));
    let mut saved = Vec::new();
    loop {
        tokio::select! {
            next = finished.next() => {
                let Some(results) = next else { break };
                if format == OutputFormat::Jsonl {
                    results.iter().try_for_each(print_json)?;
                }
                saved.extend(results);
            }
            // After Ctrl-Z, the processes continue meanwhile.
            number = wait_for_end(&mut signals) => running.stop(number),
        }
    }
    output::keep_signals(signals, running.signal.get().is_some());
    Ok(saved)
}

/// A context that is read-only comes last in its group, because it would remove no old snapshot.
fn group_twins(contexts: Vec<FleetContext>) -> Vec<Vec<FleetContext>> {
    let groups = contexts.into_iter().into_group_map_by(|context| match &context.settings {
        Ok(settings) if !settings.twin_contexts.is_empty() => (settings.twin_contexts[0].clone(), true),
        _ => (context.name.clone(), false),
    });
    let mut groups = groups.into_values().ordered_by_key(|twins| twins[0].name.clone()).collect_vec();
    for twins in &mut groups {
        twins
            .order_by_key(|context| context.settings.as_ref().is_ok_and(|settings| settings.read_only.value));
    }
    groups
}

#[derive(Clone, Copy)]
struct SaveJob<'a> {
    program: &'a Path,
    arguments: &'a [OsString],
    metrics: Option<&'a FleetMetrics>,
    running: &'a SaveProcesses,
}

impl SaveJob<'_> {
    async fn save_twins(self, twins: Vec<FleetContext>) -> Vec<SaveResult> {
        let names = twins.iter().map(|context| context.name.clone()).collect_vec();
        let mut failures = Vec::new();
        for context in twins {
            let result = self.save(context).await;
            if result.path.is_some() {
                return names.into_iter().map(|context| SaveResult { context, ..result.clone() }).collect();
            }
            failures.push(result);
        }
        failures
    }

    async fn save(self, context: FleetContext) -> SaveResult {
        let FleetContext { name, settings } = context;
        let metrics_file = self.metrics.and_then(|metrics| metrics.file_of(&name));
        let (exit, error) = if let Some(number) = self.running.signal.get() {
            (Exit::Signal(number), "not started: stopped by a signal".into())
        } else if let Err(e) = settings.and_then(|s| ConnectionOptions::from_settings(&s)) {
            (Exit::Usage, e.to_string())
        } else {
            match self.start(&name, metrics_file.as_deref()) {
                Ok(child) => return wait_for_result(name, child, self.running).await,
                Err(e) => (Exit::Failed, format!("{} cannot be started: {e}", self.program.display())),
            }
        };
        SaveResult::failed(name, exit, error)
    }

    /// The process reads its credentials from the context.
    /// Its environment has none, because `--all-contexts` refuses them.
    fn start(self, context: &str, metrics_file: Option<&Path>) -> std::io::Result<Child> {
        Command::from(programs::etcdtop_command(self.program))
            .args([&format!("--context={context}"), "snapshot", "save"])
            .args(metrics_file.iter().flat_map(|file| ["--metrics-file".as_ref(), file.as_os_str()]))
            .args(self.arguments)
            // The child has its own process group, so that a signal from the terminal arrives only here.
            // It is forwarded.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
    }
}

/// The parts of the last line of `-o jsonl` that the result needs. The metadata file has the rest.
#[derive(Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum SaveEvent {
    Ended {
        result: RunResult,
        reason: Option<String>,
        steps: Vec<SaveStep>,
    },
    /// An error before the plan, which has no report.
    Error {
        reason: String,
    },
}

#[derive(Serialize, Deserialize)]
pub struct SaveStep {
    file: Option<PathBuf>,
}

/// Prints the messages of a process, each line after the name of its context, until the process ends.
async fn wait_for_result(name: String, mut child: Child, running: &SaveProcesses) -> SaveResult {
    let pid = child.id();
    running.pids.borrow_mut().extend(pid);
    let stderr = child.stderr.take();
    let messages = async {
        let Some(stderr) = stderr else { return };
        let mut lines = BufReader::new(stderr).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            stderr_line!("{name}: {line}");
        }
    };
    let ((), output) = futures_util::future::join(messages, child.wait_with_output()).await;
    running.pids.borrow_mut().retain(|other| Some(*other) != pid);
    let output = output.ok();
    let exit = match output.as_ref().and_then(|output| output.status.code()) {
        Some(0) => Exit::Done,
        Some(1) => Exit::Failed,
        Some(2) => Exit::Usage,
        Some(3) => Exit::Refused,
        Some(4) => Exit::Unreachable,
        Some(code @ 129..) => Exit::Signal(u8::try_from(code - 128).unwrap_or(1)),
        // Killed, or an unknown exit code: the outcome is unknown.
        _ => Exit::Unknown,
    };
    let stdout = output.and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    let mut partial_result = None;
    let (reason, path) = match stdout.lines().last().and_then(|line| serde_json::from_str(line).ok()) {
        // After a refusal, the step has a file that was only planned.
        Some(SaveEvent::Ended { result, reason, steps }) => {
            partial_result = match result {
                RunResult::SavedWithoutLeader => Some("saved, no leader"),
                RunResult::SavedWithoutV2Keys => Some("saved, lacks v2 keys"),
                _ => None,
            };
            (reason, steps.into_iter().find_map(|step| step.file).filter(|file| file.is_file()))
        }
        Some(SaveEvent::Error { reason }) => (Some(reason), None),
        None => (None, None),
    };
    let error = if exit == Exit::Done {
        None
    } else {
        Some(reason.unwrap_or_else(|| "it exited without a result".into()))
    };
    let snapshot = path.as_deref().and_then(SnapshotMetadata::read_valid);
    SaveResult { saved_by: name.clone(), context: name, path, snapshot, error, exit, partial_result }
}
