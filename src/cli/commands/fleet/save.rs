//! `snapshot save --all-contexts`: saves a snapshot of each cluster, two at a time. Each one runs in its own
//! etcdtop process, with its own journal and locks, so that a failure does not affect the others.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use color_eyre::Result;
use futures_util::stream::{self, StreamExt};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::contexts::{FleetReport, load_contexts_only, warn};
use crate::cli::commands::snapshot::{SaveArgs, is_directory};
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless::report::RunResult;
use crate::cli::output::{self, format_revision, or_dash, print, print_json, table};
use crate::cli::runtime::{run_async, wait_for_end};
use crate::config::{FleetContext, FleetContexts, OutputFormat};
use crate::etcd::ConnectionOptions;
use crate::os::programs;
use crate::os::signals::Signals;
use crate::snapshot::SnapshotMetadata;

/// Snapshots that are saved at the same time. More would compete for the same disk and network.
const MAX_PARALLEL: usize = 2;

#[derive(Serialize)]
struct SaveResult {
    context: String,
    path: Option<PathBuf>,
    /// The metadata of the snapshot, as for a single cluster.
    snapshot: Option<SnapshotMetadata>,
    error: Option<String>,
    exit: Exit,
    #[serde(skip)]
    is_saved_without_leader: bool,
}

impl SaveResult {
    fn failed(context: String, exit: Exit, error: String) -> Self {
        Self { context, path: None, snapshot: None, error: Some(error), exit, is_saved_without_leader: false }
    }

    const fn as_str(&self) -> &'static str {
        if self.is_saved_without_leader {
            return "saved, no leader";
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
        let error = if self.is_saved_without_leader { None } else { self.error.clone() };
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
    if args.run.metrics_file.is_some() {
        warning!("--all-contexts ignores --metrics-file: save each context by itself");
    }
    let problem = if !args.keep.is_empty() {
        "--keep flags do not work with --all-contexts: save first, then run `etcdtop --context NAME snapshot prune` \
         for each context"
    } else if args.member.is_some() {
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
    let mut saved = run_async(save_all(contexts, &arguments, format))?;
    saved.sort_by(|a, b| b.exit.rank().cmp(&a.exit.rank()).then_with(|| a.context.cmp(&b.context)));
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

/// The arguments of each process, without its context.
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
    arguments.extend(["--output=jsonl", "snapshot", "save", "--json-error", &verify].map(Into::into));
    arguments.extend(args.copy_to.as_ref().map(|target| format!("--copy-to={}", target.argument()).into()));
    if args.no_hold {
        arguments.push("--no-hold".into());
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
    format: OutputFormat,
) -> Result<Vec<SaveResult>> {
    let program = programs::etcdtop()?;
    let mut signals = Signals::listen()?;
    let running = SaveProcesses::default();
    let saving = contexts.each.into_iter().map(|context| save(&program, context, arguments, &running));
    let mut finished = std::pin::pin!(stream::iter(saving).buffer_unordered(MAX_PARALLEL));
    let mut saved = Vec::new();
    loop {
        tokio::select! {
            next = finished.next() => {
                let Some(result) = next else { break };
                if format == OutputFormat::Jsonl {
                    print_json(&result)?;
                }
                saved.push(result);
            }
            // After Ctrl-Z, the processes continue meanwhile.
            number = wait_for_end(&mut signals) => running.stop(number),
        }
    }
    output::keep_signals(signals, running.signal.get().is_some());
    Ok(saved)
}

async fn save(
    program: &Path,
    context: FleetContext,
    arguments: &[OsString],
    running: &SaveProcesses,
) -> SaveResult {
    let FleetContext { name, settings } = context;
    if let Some(number) = running.signal.get() {
        return SaveResult::failed(name, Exit::Signal(number), "not started: stopped by a signal".into());
    }
    if let Err(e) = settings.and_then(|s| ConnectionOptions::from_settings(&s)) {
        return SaveResult::failed(name, Exit::Usage, e.to_string());
    }
    // The process reads its credentials from the context.
    // Its environment has none, because `--all-contexts` refuses them.
    let child = Command::from(programs::etcdtop_command(program))
        .arg(format!("--context={name}"))
        .args(arguments)
        // The child has its own process group, so that a signal from the terminal arrives only here.
        // It is forwarded.
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    match child {
        Ok(child) => wait_for_result(name, child, running).await,
        Err(e) => {
            SaveResult::failed(name, Exit::Failed, format!("{} cannot be started: {e}", program.display()))
        }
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
    let mut is_saved_without_leader = false;
    let (reason, path) = match stdout.lines().last().and_then(|line| serde_json::from_str(line).ok()) {
        // After a refusal, the step has a file that was only planned.
        Some(SaveEvent::Ended { result, reason, steps }) => {
            is_saved_without_leader = result == RunResult::SavedWithoutLeader;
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
    SaveResult { context: name, path, snapshot, error, exit, is_saved_without_leader }
}
