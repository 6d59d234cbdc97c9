//! `etcdtop snapshot save`.

use std::path::{Path, PathBuf, absolute};

use clap::{Args, ValueEnum, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::eyre;

use super::copy::{self, CopyArgs, CopyOutcome, CopyTarget};
use super::waiting::{AfterWait, path_timeout, wait_for_first_member, wait_for_path};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::cli::connect::{output_format, print_warnings};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless::args::{ChangeArgs, PlanCommand, RunArgs};
use crate::cli::headless::command_run::{CommandRun, NOT_SAVED};
use crate::cli::headless::member_names::find_member;
use crate::cli::headless::metrics::{self, NewestSnapshot};
use crate::cli::headless::report::RunResult;
use crate::cli::headless::run_plan;
use crate::cli::output::{print_json, print_warning, warn_if_unwritten, write_stdout};
use crate::cli::runtime::{DIRECTORY_TIMEOUT, Deadline, deadline_after, run_async};
use crate::config::{OutputFormat, Settings, snapshot_dir};
use crate::host::{HostFiles, missing_mount};
use crate::model::text::quoted_path;
use crate::model::{ClusterEvidence, ClusterId, V2Store, sentence};
use crate::ops::journal::operation::Operation;
use crate::ops::operations::snapshot::drill_check::DrillOutcome;
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::planner::PlanError;
use crate::ops::plan::run_options::RunOptions;
use crate::ops::plan::{CheckResult, PlanRequest, PreflightCheck, VerifyLevel};
use crate::os::blocking::call_with_timeout;
use crate::os::files::directory_of;
use crate::os::require_linux;
use crate::snapshot::{
    DirectoryError, HeldSnapshot, HoldPolicy, RetentionPolicy, SavedSnapshot, SnapshotMetadata, UnheldLoss,
    describe_many_holds_in, list, mark_other_clusters, mark_shared_ids, newest,
};

#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent flags
pub struct SaveArgs {
    /// A file, a directory for a generated name, or - for standard output [default: --snapshot-dir]
    #[arg(value_hint = ValueHint::AnyPath)]
    pub path: Option<PathBuf>,
    /// The member, by name, id or endpoint [default: that of --endpoints, or a follower without a lag]
    #[arg(long, value_name = "MEMBER")]
    pub member: Option<String>,
    /// How to verify it: fast checks the checksum and the most important pages, full every byte, drill also
    /// restores it
    #[arg(long, value_name = "HOW", default_value = "full")]
    pub verify: VerifyChoice,
    /// Then make a verified copy in an existing directory, or in rclone:REMOTE:DIRECTORY; nothing is removed
    /// there
    #[arg(long, value_name = "TARGET", value_hint = ValueHint::DirPath)]
    pub copy_to: Option<CopyTarget>,
    /// Do not hold the previous snapshot after a data loss, for a cluster that is emptied on purpose
    #[arg(long)]
    pub no_hold: bool,
    /// Exit with 0 although the cluster has keys of the v2 API, which no snapshot has
    #[arg(long)]
    pub skip_v2_keys: bool,
    /// Has no effect: a snapshot needs no confirmation
    #[arg(short, long, hide = true)]
    yes: bool,
    /// Also print an error as a line of JSON, for the parent process of --all-contexts
    #[arg(long, hide = true)]
    pub json_error: bool,
    #[command(flatten)]
    pub keep: RetentionPolicy,
    #[command(flatten)]
    pub run: RunArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum VerifyChoice {
    Fast,
    Full,
    Drill,
}

impl SaveArgs {
    /// A dry run does not wait for a member.
    pub(super) const fn may_wait_after(&self, exit: Exit) -> bool {
        matches!(exit, Exit::Unreachable) && !self.run.dry_run
    }

    /// Fails before the save if the copy or the drill cannot run.
    pub fn check_later_steps(&self) -> Result<()> {
        if self.verify == VerifyChoice::Drill {
            require_linux("--verify drill", "use --verify full, or run it on a Linux host")?;
        }
        self.copy_to.as_ref().map_or(Ok(()), CopyTarget::check)
    }
}

pub(super) fn run(global: &GlobalArgs, settings: &Settings, args: &SaveArgs) -> Result<Exit> {
    args.check_later_steps()?;
    args.run.start_output();
    print_warnings(settings);
    let deadline = deadline_after(args.run.timeout);
    wait_for_target(settings, args)?;
    let (directory, name) = target(settings, args.path.as_deref())?;
    check_target(settings, args, &directory, name.as_deref())?;
    let mut run = save(settings, args, &directory, name.as_deref(), deadline)?;
    if args.may_wait_after(run.exit) {
        match wait_for_first_member(global, settings, deadline)? {
            AfterWait::Retry(settings) => run = save(&settings, args, &directory, name.as_deref(), deadline)?,
            AfterWait::GiveUp => {}
            AfterWait::Signal(number) => {
                let reason = format!("stopped by a signal: {NOT_SAVED}");
                run.set_result(Exit::Signal(number), RunResult::Stopped, reason);
            }
        }
    }
    // A real run saves the snapshot even if the copy will fail.
    if args.run.dry_run
        && let Some(target) = &args.copy_to
    {
        run.add_check(match target.probe(&directory, args.run.timeout) {
            Ok(()) => PreflightCheck::new(CheckResult::Pass, format!("it is then copied to {target}")),
            Err(e) => {
                PreflightCheck::new(CheckResult::Block, format!("it cannot be copied to {target}: {e:#}"))
            }
        });
    }
    let format = output_format(settings);
    let file = run.report().steps.iter().find_map(|s| s.saved_file().map(Path::to_owned));
    if let Some(file) = &file {
        if format == OutputFormat::Table {
            // The path is not escaped, because scripts read it.
            // It contains only what the user typed, and safe characters.
            warn_if_unwritten(write_stdout(&format!("{}\n", file.display())).map_err(Into::into));
        }
        let mut held_copy = None;
        let may_copy = report_drill(&mut run, file, args.copy_to.is_some());
        if let Some(target) = args.copy_to.clone()
            && may_copy
        {
            let timeout = deadline.map(Deadline::time_left);
            let args = CopyArgs { file: file.clone(), target, timeout, no_hold: args.no_hold };
            held_copy = copy_after_save(&mut run, &args);
        }
        if !args.no_hold {
            report_data_loss(&mut run, file, held_copy.as_ref());
        }
    }
    // The held files may be the reason for a full disk.
    if file.is_none() && matches!(run.exit, Exit::Refused | Exit::Failed) {
        warn_of_many_holds(directory.clone());
    }
    if run.exit == Exit::Done && !run.is_pruned {
        let reason = "the snapshot was saved, but not all old ones could be removed";
        run.set_result(Exit::Failed, RunResult::Failed, reason);
    }
    if run.operation.as_ref().is_some_and(Operation::has_snapshot_without_leader) && run.exit == Exit::Done {
        run.set_result(Exit::Failed, RunResult::SavedWithoutLeader, describe_missing_leader(settings));
    }
    let v2_store = run.operation.as_ref().and_then(Operation::v2_store);
    if let Some(problem) = check_v2_keys(settings, args, v2_store)
        && run.exit == Exit::Done
    {
        run.set_result(Exit::Failed, RunResult::SavedWithoutV2Keys, problem);
    }
    // One document with the final state, after pruning and the drill.
    match (format, file.as_deref().map(SnapshotMetadata::read_valid)) {
        (OutputFormat::Json, Some(Some(metadata))) => warn_if_unwritten(print_json(&metadata)),
        (OutputFormat::Table, Some(_)) => {}
        _ => run.print(format),
    }
    run.print_last_line();
    if let Some(metrics_file) = &args.run.metrics_file {
        let cluster = run.report().cluster_id;
        let name = settings.cluster_name(cluster);
        let newest = call_with_timeout(DIRECTORY_TIMEOUT, move || {
            snapshot_for_metrics(&directory, file.as_deref(), cluster, &name)
        });
        metrics::write(metrics_file, &run.report(), &newest.unwrap_or(NewestSnapshot::Unknown));
    }
    Ok(run.exit)
}

fn save(
    settings: &Settings,
    args: &SaveArgs,
    directory: &Path,
    name: Option<&str>,
    deadline: Option<Deadline>,
) -> Result<CommandRun> {
    let verify = match args.verify {
        VerifyChoice::Fast => VerifyLevel::Fast,
        VerifyChoice::Full => VerifyLevel::Full,
        VerifyChoice::Drill => VerifyLevel::Drill,
    };
    let request = |evidence: &ClusterEvidence| {
        let member = args.member.as_ref().map(|m| find_member(evidence, m)).transpose()?;
        Ok(PlanRequest::Snapshot { member, directory: directory.into(), name: name.map(Into::into), verify })
    };
    let options = RunOptions { hold_policy: HoldPolicy::from_flag(args.no_hold), ..RunOptions::default() };
    let args = &ChangeArgs::for_snapshot(args.run.clone(), args.keep);
    let command = PlanCommand { name: "snapshot save", args, options };
    run_async(run_plan(settings, &command, request, deadline))
}

fn warn_of_many_holds(directory: PathBuf) {
    if let Some(Some(warning)) =
        call_with_timeout(DIRECTORY_TIMEOUT, move || describe_many_holds_in(&directory))
    {
        print_warning(warning);
    }
}

/// Returns false if the snapshot has failed its drill, and so must not be copied.
fn report_drill(run: &mut CommandRun, file: &Path, has_copy: bool) -> bool {
    let stats = run.operation.as_ref().and_then(Operation::snapshot_stats);
    let Some(outcome) = stats.and_then(|stats| stats.drill.clone()) else { return true };
    match *outcome {
        DrillOutcome::Passed(report) => stderr_line!("{}: {report}", file.display()),
        DrillOutcome::NotRun(reason) => {
            failure!("{reason}");
            let reason = "the snapshot was saved and verified, but the restore drill could not run";
            run.set_result(Exit::Failed, RunResult::Failed, reason);
        }
        DrillOutcome::Failed(reason) => {
            let copy = if has_copy { ", and was not copied" } else { "" };
            let reason = format!(
                "the new snapshot has not passed the restore drill: {reason}. It has replaced no good \
                 snapshot{copy}"
            );
            let next = harmless!("check the file on another host")
                .by_shell(format!("etcdtop snapshot drill {}", quoted_path(file)))
                .then(harmless!("save with a longer --timeout").only_if("if that has stopped the drill"))
                .then(harmless!("save with --verify full on this host").only_if("if it passes only there"))
                .then(harmless!("save another member with --member").only_if("if it fails there too"));
            let exit = run.signal.map_or(Exit::Failed, Exit::Signal);
            run.set_result(exit, RunResult::Failed, Refusal::new(reason, next));
            return false;
        }
    }
    true
}

/// Returns the file that the copy has held at its target.
fn copy_after_save(run: &mut CommandRun, args: &CopyArgs) -> Option<HeldSnapshot> {
    let exit = match copy::copy(args, OutputFormat::Table) {
        Ok(CopyOutcome::Copied { held, unheld_loss }) => {
            warn_of_loss_in_copy(run, unheld_loss);
            return held;
        }
        Ok(CopyOutcome::Signal(number)) => Exit::Signal(number),
        Err(e) => {
            failure!("{:#}", eyre!(sentence!("{e:#}; {}", args.retry_advice())));
            Exit::Failed
        }
    };
    run.set_result(exit, RunResult::Failed, "the snapshot was saved and verified, but the copy failed");
    None
}

/// The result of a save from a member without a leader. It is also the first step after a lost quorum, so
/// it must not read as a failure.
pub(super) fn describe_missing_leader(settings: &Settings) -> Refusal {
    let next = harmless!("find the cause").by_etcdtop("diagnose").only_if("if you do not know why");
    Refusal::new(
        "the snapshot is complete: keep it. Its member has no leader, so other members may have newer \
         writes. It does not count as a new backup, and the exit code is 1",
        next.with_flags(&settings.connection_flags(&settings.endpoints.value)),
    )
}

/// Returns the result of a save that lacks v2 keys, unless they are skipped on purpose.
/// Only warns if it is unknown whether there are any.
pub(super) fn check_v2_keys(settings: &Settings, args: &SaveArgs, store: Option<V2Store>) -> Option<Refusal> {
    const SKIP: &str = "add --skip-v2-keys, or set skip_v2_keys = true";
    if args.skip_v2_keys || settings.skip_v2_keys.value {
        return None;
    }
    if store == Some(V2Store::AccessDenied) {
        warning!(
            "the v2 API needs a login, so the cluster may have v2 keys. No snapshot has them: save them in \
             another way. Then {SKIP}"
        );
    }
    if store != Some(V2Store::HasKeys) {
        return None;
    }
    let export = Change::new("export them with GET /v2/keys?recursive=true, or move them to v3");
    let skip = Change::new(SKIP).only_if("if your backups do not need them");
    Some(Refusal::new(
        "the snapshot lacks the keys of the v2 API, which etcd cannot save. Keep the file: it has all v3 keys. It is \
         not a full backup, so the exit code is 1",
        export.only_if("if you need the v2 keys").then(skip),
    ))
}

/// Prints nothing if the save has printed the data loss already.
fn warn_of_loss_in_copy(run: &CommandRun, loss: Option<UnheldLoss>) {
    let Some(stats) = run.operation.as_ref().and_then(Operation::snapshot_stats) else { return };
    if let (None, Some(loss)) = (&stats.unheld_loss, loss) {
        warning!("{loss}");
    }
}

/// Makes the run fail after a data loss. A change that only this host remembers counts if the directory had
/// nothing to compare with.
fn report_data_loss(run: &mut CommandRun, file: &Path, held_copy: Option<&HeldSnapshot>) {
    let Some(stats) = run.operation.as_ref().and_then(Operation::snapshot_stats) else { return };
    let mut loss = match (&stats.held, held_copy, &run.change) {
        (Some(held), ..) => {
            if let Some(copy) = held_copy {
                warning!("a copy is held too: {}", copy.file.display());
            }
            Refusal::new(held.to_string(), advise_on_data_loss(&held.file, file))
        }
        (None, Some(held), _) => held.to_string().into(),
        (None, None, Some(change)) if stats.is_first_snapshot => change.clone(),
        _ => return,
    };
    if run.exit == Exit::Done {
        loss.reason = sentence!("the snapshot was saved, but {}", &loss.reason);
        run.set_result(Exit::Failed, RunResult::Failed, loss);
    } else {
        warning!("{}", loss.reason);
    }
}

fn advise_on_data_loss(held: &Path, new: &Path) -> NextStep {
    let diff = format!("etcdtop snapshot diff {} {}", quoted_path(held), quoted_path(new));
    harmless!("see which keys have changed")
        .by_shell(diff)
        .then(Change::new("restore the held file").only_if("if you need the old data"))
        .then(Change::new("remove it").only_if("when you no longer need that file"))
}

/// The newest snapshot of a cluster for the metrics file. `just_saved` is the newest one, unless it is a
/// fallback: such a snapshot must not silence the alert for an old backup.
/// Without it, the result is unknown if the directory has snapshots of two clusters with this id.
fn snapshot_for_metrics(
    directory: &Path,
    just_saved: Option<&Path>,
    cluster: Option<ClusterId>,
    name: &str,
) -> NewestSnapshot {
    let mut saved = match list(directory) {
        Ok(found) => found.snapshots,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(_) => return NewestSnapshot::Unknown,
    };
    if let Some(file) = just_saved {
        // Damage has its own alert.
        let found = saved.iter().find(|s| s.path == file && (s.is_damaged || !s.is_fallback()));
        return found.map_or(NewestSnapshot::Unknown, |found| with_holds(found, &saved));
    }
    if saved.is_empty() {
        return NewestSnapshot::Missing;
    }
    let Some(cluster) = cluster else { return NewestSnapshot::Unknown };
    if !mark_shared_ids(&mut saved).is_empty() {
        return NewestSnapshot::Unknown;
    }
    mark_other_clusters(&mut saved, cluster, &[name], None);
    match newest(&saved, cluster) {
        Some(found) if found.is_fallback() => NewestSnapshot::Unknown,
        Some(found) => with_holds(found, &saved),
        None => NewestSnapshot::Missing,
    }
}

fn with_holds(newest: &SavedSnapshot, saved: &[SavedSnapshot]) -> NewestSnapshot {
    let holds = saved.iter().filter_map(|s| s.hold_in_cluster_of(newest.metadata.as_ref()?));
    NewestSnapshot::Saved { snapshot: Box::new(newest.clone()), held_count: holds.count() }
}

/// Returns whether the user must create a directory. If its disk hangs or is not mounted, the checks of the
/// plan say so: a new directory would be on the wrong disk.
pub fn is_missing(directory: &Path) -> bool {
    let directory = directory.to_owned();
    let is_missing = call_with_timeout(DIRECTORY_TIMEOUT, move || {
        !directory.exists() && missing_mount(&HostFiles::this(), &directory).is_none()
    });
    is_missing == Some(true)
}

/// A path with a / at its end can be a new directory.
pub fn is_directory(path: &Path) -> bool {
    path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/")
}

fn wait_for_target(settings: &Settings, args: &SaveArgs) -> Result<(), PlanError> {
    let path = args.path.clone().unwrap_or_else(|| snapshot_dir(settings));
    let timed_out = PlanError::Impossible(DirectoryError::Timeout(path.clone()).to_string().into());
    if wait_for_path(&path, args.run.timeout).is_err() {
        return Err(timed_out);
    }
    // Only Linux has the probe of mounts.
    let limit = path_timeout(args.run.timeout).max(DIRECTORY_TIMEOUT);
    call_with_timeout(limit, move || path.exists()).map(drop).ok_or(timed_out)
}

/// The directory, and the file name if the user gave one.
fn target(settings: &Settings, path: Option<&Path>) -> Result<(PathBuf, Option<String>)> {
    let Some(path) = path else { return Ok((absolute(snapshot_dir(settings))?, None)) };
    let path = absolute(path)?;
    if is_directory(&path) {
        return Ok((path, None));
    }
    let name = path.file_name().and_then(|n| n.to_str());
    let name = name.ok_or_else(|| usage_error!("{}: not a file name", path.display()))?.to_owned();
    Ok((directory_of(&path).to_owned(), Some(name)))
}

fn check_target(settings: &Settings, args: &SaveArgs, directory: &Path, name: Option<&str>) -> Result<()> {
    // etcdtop creates its default directory. If the user has named the directory, it creates only the
    // last part: a missing parent is usually a typing error.
    let is_default = args.path.is_none() && settings.snapshot_dir.is_none();
    let needed = if name.is_none() { directory.parent() } else { Some(directory) };
    if !is_default && let Some(missing) = needed.filter(|path| is_missing(path)) {
        let reason = format!("the directory {} does not exist: create it first", missing.display());
        return Err(PlanError::Impossible(reason.into()).into());
    }
    // The rename would replace /dev/null, or the link /dev/stdout, for the whole host.
    if let Some(file) = name.map(|name| directory.join(name))
        && (directory == Path::new("/dev") || file.exists() && !file.is_file())
    {
        let reason = format!("{} is not a regular file: for a pipe, use snapshot save -", file.display());
        return Err(PlanError::Impossible(reason.into()).into());
    }
    if name.is_some_and(|name| [".gz", ".zst", ".zip", ".xz"].iter().any(|end| name.ends_with(end))) {
        warning!("the file will not be compressed. To compress it, pipe snapshot save - into gzip or zstd");
    }
    Ok(())
}
