//! `etcdtop snapshot drill`: restores a snapshot and starts etcd from it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::{bail, eyre};
use jiff::Timestamp;

use super::context::Context;
use super::verify::print_damages;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless::metrics;
use crate::cli::output::{print_json, print_warning};
use crate::cli::runtime::{
    Interruption, deadline_after, run_async, unless_interrupted, wait_for_end_without_suspend,
};
use crate::config::{OutputFormat, Settings, parse_positive_duration, snapshot_dir};
use crate::host::{HostFiles, describe_needed_token, stored_setups};
use crate::os::programs;
use crate::os::signals::Signals;
use crate::os::task::spawn_blocking;
use crate::sandbox::drill::{DrillError, DrillReport, drill};
use crate::snapshot::{SnapshotMetadata, Verification, is_outdated, list, verify_and_store};

#[derive(Args, Debug)]
pub struct DrillArgs {
    /// A snapshot, or a directory for its newest snapshot, of the context if there is one [default: --snapshot-dir]
    #[arg(value_hint = ValueHint::AnyPath)]
    path: Option<PathBuf>,
    /// Fail after this time
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    timeout: Option<Duration>,
    /// Write the result into this file, for the textfile collector of Prometheus' node exporter
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub metrics_file: Option<PathBuf>,
}

impl DrillArgs {
    /// The newest snapshot is used even if it is damaged: the drill of an older one would hide that.
    fn file(&self, global: &GlobalArgs, settings: &Settings) -> Result<PathBuf> {
        let directory = match &self.path {
            Some(file) if !file.is_dir() => return Ok(file.clone()),
            directory => directory.clone().unwrap_or_else(|| snapshot_dir(settings)),
        };
        let name = directory.display();
        let listing = list(&directory).map_err(|e| eyre!("no snapshot in {name} can be used: {e}"))?;
        let all = &listing.snapshots;
        let current: Vec<_> = all.iter().filter(|saved| !is_outdated(saved, all)).collect();
        let Some(newest) = current.first() else {
            bail!("no snapshot in {name}: save one, or name another directory");
        };
        match Context::find_with_twins(global)? {
            Some(context) => Ok(context.newest(global, &current)?.to_owned()),
            None => Ok(newest.path.clone()),
        }
    }
}

pub(super) fn run_command(
    global: &GlobalArgs,
    settings: &Settings,
    args: &DrillArgs,
    format: OutputFormat,
) -> Result<Exit> {
    let file = args.file(global, settings);
    let cluster = cluster_label(settings, file.as_deref().ok());
    let result = file.and_then(|file| run(&file, format, args.timeout));
    if matches!(result, Ok(Exit::Done)) {
        note_needed_token(settings);
    }
    if let Some(metrics_file) = &args.metrics_file {
        let exit = result.as_ref().map_or(Exit::Failed, |exit| *exit);
        metrics::write_result(metrics_file, "snapshot drill", cluster.as_deref(), exit);
    }
    result
}

/// A drill starts only etcd, so it passes without the token of k3s or RKE2.
fn note_needed_token(settings: &Settings) {
    let host = HostFiles::this();
    let kind = settings.chosen_installation().or_else(|| Some(stored_setups(&host).next()?.kind));
    if let Some(token) = kind.and_then(|kind| describe_needed_token(&host, kind)) {
        note!("{token}");
    }
}

/// Returns the label that `snapshot save` has used. A named file can be of another cluster than the context.
fn cluster_label(settings: &Settings, file: Option<&Path>) -> Option<String> {
    let context = settings.context.as_ref().map(|context| context.value.clone());
    match file.and_then(SnapshotMetadata::read_valid) {
        Some(metadata) if context.as_ref() != Some(&metadata.cluster_name) => {
            metadata.cluster_id.map(|id| id.to_string())
        }
        _ => context,
    }
}

/// The result goes to standard error, unless `format` is JSON. `time_left` is the value of `--timeout`.
fn run(file: &Path, format: OutputFormat, time_left: Option<Duration>) -> Result<Exit> {
    let outcome = run_async(async {
        // A signal drops the cluster, which stops its processes and removes its directory.
        // The started etcd would go on running while this program is suspended.
        let mut signals = Signals::listen()?;
        let signal = wait_for_end_without_suspend(&mut signals);
        Ok(unless_interrupted(signal, deadline_after(time_left), verify_and_drill(file)).await)
    })?;
    let name = file.display();
    let report = match outcome {
        Ok(report) => report,
        Err(Interruption::Signal(number)) => return Ok(Exit::Signal(number)),
        Err(Interruption::Timeout(_)) => bail!("{name}: the restore drill exceeded --timeout"),
    };
    let Some(report) = report? else { return Ok(Exit::Failed) };
    match &report {
        Ok(_) => store_result(file, Verification::Drill),
        Err(DrillError::DataDiffers { .. }) => store_result(file, Verification::DrillFailed),
        // A drill that could not run says nothing about the file.
        Err(_) => {}
    }
    let report = report.map_err(|e| eyre!("{name}: {e}"))?;
    match format {
        OutputFormat::Table => stderr_line!("{name}: {report}"),
        OutputFormat::Json | OutputFormat::Jsonl => print_json(&report)?,
    }
    Ok(Exit::Done)
}

/// For a damaged file, prints the damages and returns `None`.
async fn verify_and_drill(file: &Path) -> Result<Option<Result<DrillReport, DrillError>>> {
    let path = file.to_owned();
    let (snapshot, report) = spawn_blocking(move || verify_and_store(&path)).await??;
    if !report.damages.is_empty() {
        print_damages(file, &report.damages);
        return Ok(None);
    }
    Ok(Some(
        Box::pin(drill(Arc::new(snapshot), &report.status, programs::etcdtop().ok(), |text: &str| {
            print_warning(text);
        }))
        .await,
    ))
}

fn store_result(file: &Path, result: Verification) {
    let Some(mut metadata) = SnapshotMetadata::read_valid(file) else { return };
    if result != Verification::DrillFailed {
        metadata.last_drill_at = Some(Timestamp::now());
    }
    metadata.verified = result;
    if let Err(e) = metadata.store(file) {
        warning!("{}: {e}", SnapshotMetadata::path_of(file).display());
    }
}
