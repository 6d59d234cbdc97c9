//! `etcdtop snapshot copy`, and `--copy-to` of `snapshot save`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail, ensure, eyre};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::rclone::{Remote, has_parameters, hide_secrets, without_parameters};
use super::remote_copy;
use super::waiting::{wait_for_path, wait_for_skipped_mounts};
use crate::cli::exit::Exit;
use crate::cli::output::{print_json, print_warning};
use crate::cli::runtime::{
    DIRECTORY_TIMEOUT, Interruption, NEEDED_PATH_TIMEOUT, deadline_after, run_async, unless_interrupted,
    wait_for_end,
};
use crate::config::{OutputFormat, parse_positive_duration};
use crate::host::{HostFiles, is_same_file, missing_mount};
use crate::model::text::shell_quoted;
use crate::model::units::short_duration;
use crate::model::{Part, Sentence, sentence};
use crate::ops::operations::snapshot::copy::copy_snapshot;
use crate::os::activity::Activity;
use crate::os::blocking::call_with_timeout;
use crate::os::signals::Signals;
use crate::os::task::spawn_blocking;
use crate::os::{programs, require_linux};
use crate::snapshot::{
    DirectoryError, HeldSnapshot, HoldPolicy, NewSnapshot, PlacementReport, SnapshotMetadata, SnapshotOrigin,
    UnheldLoss, Verification, check_directory, check_trailer_and_metadata, verify_and_store,
};

const RCLONE_PROBE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Debug)]
pub struct CopyArgs {
    /// The snapshot to copy
    #[arg(value_hint = ValueHint::FilePath)]
    pub(super) file: PathBuf,
    /// An existing directory, or rclone:REMOTE:DIRECTORY
    #[arg(value_hint = ValueHint::DirPath)]
    pub(super) target: CopyTarget,
    /// Fail after this time [default: 1h, and 1h for each GiB]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub(super) timeout: Option<Duration>,
    /// Do not hold the previous copy after a data loss, for a cluster that is emptied on purpose
    #[arg(long)]
    pub(super) no_hold: bool,
}

impl CopyArgs {
    /// Names the command that repeats a copy that has failed. The next save does not do that.
    pub(super) fn retry_advice(&self) -> Sentence {
        let flag = if self.no_hold { " --no-hold" } else { "" };
        let command =
            format!("etcdtop snapshot copy{flag} {}", shell_quoted(&self.file.display().to_string()));
        if self.target.may_have_secrets() {
            sentence!(
                "to try the copy again, add the value of --copy-to to this command: {}",
                Part::Command(command)
            )
        } else {
            sentence!(
                "to try the copy again, run {}",
                Part::Command(format!("{command} {}", shell_quoted(&self.target.argument())))
            )
        }
    }
}

/// Destination of a copy.
/// Displayed without the parameters of an rclone connection string, which can be secrets.
#[derive(Clone, Debug)]
pub enum CopyTarget {
    Directory(PathBuf),
    /// Ends with `:` or `/`, so that a file name can follow.
    Rclone(String),
}

/// Never fails, because clap would print the text with its secrets. [`CopyTarget::check`] finds the mistakes.
impl From<&str> for CopyTarget {
    fn from(text: &str) -> Self {
        match text.strip_prefix("rclone:") {
            None => Self::Directory(text.into()),
            Some(remote) if remote.ends_with([':', '/']) => Self::Rclone(remote.into()),
            Some(remote) => Self::Rclone(format!("{remote}/")),
        }
    }
}

impl CopyTarget {
    /// A directory with a colon can be a connection string that lacks `rclone:`.
    fn may_have_secrets(&self) -> bool {
        let argument = self.argument();
        argument.contains(':') && has_parameters(&argument)
    }

    pub fn check(&self) -> Result<()> {
        match self {
            // rclone would take it for a local directory.
            Self::Rclone(remote) if !remote.trim_start_matches(':').contains(':') => {
                Err(usage_error!("{self}: use rclone:REMOTE:DIRECTORY"))
            }
            // Only Linux can stop rclone when etcdtop is killed.
            Self::Rclone(_) => {
                Ok(require_linux("a copy through rclone", "copy to a directory, or run rclone yourself")?)
            }
            Self::Directory(_) => Ok(()),
        }
    }

    /// Waits for the mounts of the directory, or of rclone. `timeout` is the value of `--timeout`.
    fn wait(&self, timeout: Option<Duration>) -> Result<()> {
        match self {
            Self::Directory(directory) => wait_for_path(directory, timeout)?,
            Self::Rclone(_) => {
                if !programs::is_in_path("rclone") {
                    wait_for_skipped_mounts(timeout);
                }
            }
        }
        Ok(())
    }

    /// Fails if a copy of a snapshot in `source` cannot be made now. Writes nothing.
    pub(super) fn probe(&self, source: &Path, timeout_flag: Option<Duration>) -> Result<()> {
        self.wait(timeout_flag)?;
        match self.clone() {
            Self::Directory(directory) => {
                let source = source.to_owned();
                let checked = call_with_timeout(NEEDED_PATH_TIMEOUT, move || {
                    check_target_directory(&directory, &source)?;
                    check_directory(&directory).map(drop).map_err(|reason| eyre!(reason))
                });
                checked.ok_or_eyre("its disk does not respond")?
            }
            Self::Rclone(remote) => run_async(async {
                let listed = timeout(RCLONE_PROBE_TIMEOUT, Box::pin(Remote(&remote).list())).await;
                let listed = listed.map_err(|_| eyre!("rclone does not respond"))?;
                listed.map(drop).map_err(|e| eyre!(hide_secrets(&format!("{e:#}"), &remote)))
            }),
        }
    }

    /// Returns the text with its secrets, for another process.
    pub fn argument(&self) -> String {
        match self {
            Self::Directory(directory) => directory.display().to_string(),
            Self::Rclone(remote) => format!("rclone:{remote}"),
        }
    }
}

impl fmt::Display for CopyTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let argument = self.argument();
        f.write_str(&if self.may_have_secrets() { without_parameters(&argument) } else { argument })
    }
}

pub(super) enum CopyOutcome {
    /// With a data loss that the copy has shown at the target, one of the fields is set.
    Copied {
        held: Option<HeldSnapshot>,
        unheld_loss: Option<UnheldLoss>,
    },
    Signal(u8),
}

pub(super) fn run(args: &CopyArgs, format: OutputFormat) -> Result<Exit> {
    match copy(args, format)? {
        CopyOutcome::Copied { held: None, unheld_loss } => {
            if let Some(loss) = unheld_loss {
                warning!("{loss}");
            }
            Ok(Exit::Done)
        }
        CopyOutcome::Copied { held: Some(held), .. } => {
            failure!("the snapshot was copied, but {held}");
            Ok(Exit::Failed)
        }
        CopyOutcome::Signal(number) => Ok(Exit::Signal(number)),
    }
}

/// The result goes to standard error, unless `format` is JSON.
pub(super) fn copy(args: &CopyArgs, format: OutputFormat) -> Result<CopyOutcome> {
    args.target.check()?;
    let failure = format!("{} was not copied to {}", args.file.display(), args.target);
    let hold_policy = HoldPolicy::from_flag(args.no_hold);
    wait_for_path(&args.file, args.timeout).map_err(|hung| eyre!("{failure}: {hung}"))?;
    let timeout_flag = args.timeout;
    let limit = args.timeout.unwrap_or_else(|| default_timeout(args.file.clone()));
    let file = args.file.clone();
    let target = args.target.clone();
    let outcome = run_async(async {
        let mut signals = Signals::listen()?;
        let (cancel, cancelled) = oneshot::channel::<()>();
        // On a thread of its own, so that the timeout also ends the wait for a disk that hangs.
        let mut copying = spawn_blocking(move || {
            target.wait(timeout_flag)?;
            Handle::current().block_on(async {
                tokio::select! {
                    biased;
                    _ = cancelled => bail!("cancelled"),
                    copy = verify_and_copy(&file, &target, hold_policy) => copy,
                }
            })
        });
        let deadline = deadline_after(Some(limit));
        let outcome = unless_interrupted(wait_for_end(&mut signals), deadline, &mut copying).await;
        if outcome.is_err() {
            // The thread removes its partial file, or kills rclone.
            drop(cancel);
            let _ = timeout(DIRECTORY_TIMEOUT, copying).await;
        }
        Ok(outcome)
    })?;
    let (copy, report) = match outcome {
        Ok(copy) => copy?.map_err(|e| eyre!("{failure}: {e:#}"))?,
        Err(Interruption::Signal(number)) => return Ok(CopyOutcome::Signal(number)),
        Err(Interruption::Timeout(_)) => {
            bail!("{failure}: the copy exceeded --timeout of {}", short_duration(limit))
        }
    };
    for warning in report.warnings {
        print_warning(warning);
    }
    match format {
        OutputFormat::Table => stderr_line!("{copy}: the copy was read back, and equals the original"),
        OutputFormat::Json | OutputFormat::Jsonl => print_json(&serde_json::json!({ "copy": copy }))?,
    }
    Ok(CopyOutcome::Copied { held: report.held, unheld_loss: report.unheld_loss })
}

/// An hour for each GiB is enough for the upload and the comparison at 5 Mbit/s.
fn default_timeout(file: PathBuf) -> Duration {
    let size = call_with_timeout(DIRECTORY_TIMEOUT, move || file.metadata().map_or(0, |stat| stat.len()));
    Duration::from_secs(3_600 * (1 + (size.unwrap_or_default() >> 30)))
}

fn check_target_directory(directory: &Path, source: &Path) -> Result<()> {
    if let Some(entry) = missing_mount(&HostFiles::this(), directory) {
        let line = entry.line;
        let reason = DirectoryError::NotMounted { entry, space: None };
        bail!("{reason}: mount it, or remove line {line} of /etc/fstab if that mount is no longer used");
    }
    ensure!(
        directory.is_dir(),
        "there is no such directory: mount or create it, or use rclone:REMOTE:DIRECTORY"
    );
    let is_source = source.metadata().is_ok_and(|a| directory.metadata().is_ok_and(|b| is_same_file(&a, &b)));
    ensure!(!is_source, "it is the directory of the snapshot itself: use another one");
    Ok(())
}

/// Returns the path of the copy.
async fn verify_and_copy(
    file: &Path,
    target: &CopyTarget,
    hold_policy: HoldPolicy,
) -> Result<(String, PlacementReport)> {
    // The name and the metadata file are those of the snapshot, not of a link to it.
    let file = file.canonicalize()?;
    let path = file.clone();
    let (snapshot, report) = spawn_blocking(move || verify_and_store(&path)).await??;
    ensure!(snapshot.trailer().is_some(), "it has no checksum, so it is not a complete snapshot");
    if let Some(damage) = report.damages.iter().chain(&check_trailer_and_metadata(&snapshot, false)).next() {
        bail!("it is damaged: {damage}");
    }
    let metadata = SnapshotMetadata::from_snapshot(&snapshot);
    if metadata.as_ref().is_some_and(|metadata| metadata.verified == Verification::DrillFailed) {
        warning!("a restore drill of this snapshot has failed: save a new one");
    }
    let name = file.file_name().and_then(|name| name.to_str()).ok_or_eyre("its name is not UTF-8")?;
    let _activity = Activity::new(format!("copying {}", snapshot.size()));
    let original = file.metadata()?;
    let taken_at = match &metadata {
        Some(metadata) => metadata.taken_at,
        None => original.modified()?.try_into()?,
    };
    let new = NewSnapshot {
        file: &snapshot,
        path: Path::new(name),
        metadata,
        keys_without_lease: Some(report.keys_without_lease),
        origin: SnapshotOrigin::File { taken_at },
        hold_policy,
    };
    match target {
        CopyTarget::Directory(directory) => {
            check_target_directory(directory, file.parent().unwrap_or(&file))?;
            let copy = directory.join(name);
            let is_original = copy.metadata().is_ok_and(|found| is_same_file(&found, &original));
            ensure!(!is_original, "the file there is the snapshot itself: use another directory");
            let report = copy_snapshot(&NewSnapshot { path: &copy, ..new }).await?;
            Ok((copy.display().to_string(), report))
        }
        CopyTarget::Rclone(remote) => {
            let report = Box::pin(remote_copy::copy(&new, remote)).await;
            let mut report = report.map_err(|e| eyre!(hide_secrets(&format!("{e:#}"), remote)))?;
            if let Some(held) = &mut report.held {
                held.file = format!("{target}{}", held.file.display()).into();
            }
            Ok((format!("{target}{name}"), report))
        }
    }
}
