//! `etcdtop diagnose`: prints the findings, worst first. The exit codes are those of monitoring plugins.

mod files;
mod hash_check;
mod hosts;
mod json;
mod known_snapshot;
mod report;
mod text;
mod unconnected;
mod watch;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use color_eyre::Result;
use color_eyre::eyre::{WrapErr, ensure};
use tokio::time::Instant;

use super::collector::{Collector, Reach};
use super::connect::{access, output_format, require_one_cluster, settings, verdict_line, warn};
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::output::{print, print_result};
use super::runtime::run_async;
use crate::config::{OutputFormat, Settings, parse_duration};
use crate::dashboard::keymap;
use crate::dashboard::state::Keymap;
use crate::diagnose::Sources;
use crate::etcd::ConnectionOptions;
use crate::keys::{KeyReader, estimate_sizes};
use crate::model::units::age;
use crate::ops::SnapshotLister;
use crate::os::activity::Activity;
use crate::poll::PollOptions;
pub(super) use known_snapshot::latest_snapshot;
pub(super) use report::DiagnosisReport;

/// The first answer waits this long for the files of this host.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_millis(600);

/// Flags that need a cluster.
const CLUSTER_FLAGS: [&str; 4] = ["duration", "watch", "hashkv", "accept_change"];

// The comments of fields are the help texts of flags.
#[allow(clippy::doc_markdown)]
#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent flags
pub struct DiagnoseArgs {
    /// How long to observe the cluster for rates and latencies; 0s: only one poll
    #[arg(long = "for", value_name = "DURATION", default_value = "6s", value_parser = parse_observation_time)]
    pub duration: Duration,
    /// Keep running, and print a line when a finding appears, changes or disappears
    #[arg(long, conflicts_with = "duration")]
    pub watch: bool,
    /// Run a hash check too (writes through a member wait while it computes the hash)
    #[arg(long, conflicts_with = "watch")]
    pub hashkv: bool,
    /// Print all signals, the evidence and the meaning of each finding, and disk, flags and log of members on this host
    #[arg(long)]
    pub explain: bool,
    /// Accept that the cluster has a lower revision or another id than at earlier runs
    #[arg(long, conflicts_with = "watch")]
    pub accept_change: bool,
    /// Check the WAL and the db in this data directory, without a connection
    #[arg(long, value_name = "DIR", conflicts_with_all = CLUSTER_FLAGS)]
    pub data_dir: Option<PathBuf>,
    /// The --wal-dir of etcd, if its WAL is not in the data directory
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    pub wal_dir: Option<PathBuf>,
    /// Judge these logs of etcd (also gzip; - for standard input), without a connection
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = CLUSTER_FLAGS)]
    pub log: Vec<PathBuf>,
}

fn parse_observation_time(text: &str) -> Result<Duration> {
    let time = parse_duration(text)?;
    ensure!(time <= Duration::from_secs(24 * 3_600), "must be at most 24h; --watch has no limit");
    Ok(time)
}

pub(super) fn run(global: &GlobalArgs, args: &DiagnoseArgs) -> Result<Exit> {
    if args.data_dir.is_some() || !args.log.is_empty() {
        return files::run(global, args);
    }
    let settings = settings(global)?;
    let keys = keymap(&settings)?;
    warn(&settings);
    if global.prometheus.as_ref().is_some_and(|url| !url.is_empty()) {
        stderr_line!(
            "etcdtop: diagnose connects to one cluster and does not use --prometheus; for its fleet, add --all-contexts"
        );
    }
    let access = access(&settings)?;
    if args.watch {
        return run_async(watch::watch(&settings, access, &keys));
    }
    let format = output_format(&settings);
    let mut first = None;
    let print_first = |report| {
        let report: &DiagnosisReport<'_> = first.insert(report);
        match format {
            OutputFormat::Table if std::io::stdout().is_terminal() => {
                return print(&text::fit_to_terminal(&report.format_first(args.explain)));
            }
            // A monitoring system takes the first line of the output for the result.
            OutputFormat::Table => stderr_line!(
                "etcdtop: observing for {}; so far {}",
                age(args.duration),
                verdict_line(&report.verdict)
            ),
            _ => {}
        }
        first = None;
        Ok(())
    };
    let report = run_async(observe(&settings, access, args, &keys, Reach::ClusterAndHost, print_first))?;
    let text = match &first {
        Some(first) => report.format_changes(first, args.duration, args.explain),
        None => report.format(args.explain),
    };
    let details = if args.explain { report.format_details() } else { String::new() };
    print_result(format, &(text::fit_to_terminal(&text) + &details), &report.json())?;
    Ok(report.exit())
}

/// Polls a cluster for the time of `--for`, and diagnoses it. `on_first` gets what is known before that time.
pub(super) async fn observe<'k>(
    settings: &Settings,
    access: ConnectionOptions,
    args: &DiagnoseArgs,
    keys: &'k Keymap,
    reach: Reach,
    on_first: impl FnOnce(DiagnosisReport<'k>) -> Result<()>,
) -> Result<DiagnosisReport<'k>> {
    let reads_host = reach == Reach::ClusterAndHost;
    let mut options = match PollOptions::discover(settings, access.clone()).await {
        Err(error) if reads_host => Box::pin(unconnected::poll_options(settings, access, error)).await?,
        options => options?,
    };
    // Three intervals tell a burst from a lasting problem.
    options.metrics_interval = options
        .metrics_interval
        .map(|interval| interval.min(args.duration.mul_f64(0.3)).max(Duration::from_millis(500)));
    let dialer = options.dialer.clone();
    let mut collector = Collector::start(settings, options).await?;
    let poll = collector.poll.handle();
    let lister = SnapshotLister::new(poll.clone());
    let end = Instant::now() + args.duration;
    if reads_host && !args.duration.is_zero() {
        collector.read_sources(reach, FIRST_ANSWER_TIMEOUT).await;
        // A step that the change makes necessary is wrong if the user accepts that change.
        if !args.accept_change {
            let snapshot = latest_snapshot(settings, &collector.view, &lister).await;
            on_first(DiagnosisReport::new(settings, keys, &collector, snapshot.sources()))?;
        }
    }
    let _activity = Activity::new("observing the cluster");
    collector.observe(end).await;
    require_one_cluster(&collector.view)?;
    if args.accept_change {
        poll.accept_change(Arc::make_mut(&mut collector.view))
            .await
            .wrap_err("the change was not accepted")?;
    }
    collector.read_sources(reach, Duration::MAX).await;
    collector.warn_if_incomplete();
    let view = &collector.view;
    let hashes = if args.hashkv { Some(hash_check::run(settings, view, &poll, &dialer).await) } else { None };
    let compared = hashes.as_ref().and_then(|h| h.as_ref().ok());
    if let Some(check) = compared
        && let Err(e) = hash_check::store(settings, view, check).await
    {
        stderr_line!(
            "etcdtop: warning: later snapshots will not know the result of the hash check, so run it again: {e}"
        );
    }
    let snapshot = latest_snapshot(settings, view, &lister).await;
    let mut sizes = None;
    if reads_host
        && view.has_no_space()
        && let Ok(member) = (KeyReader { poll, dialer }).connect().await
    {
        sizes = Box::pin(estimate_sizes(&member)).await;
    }
    let sources = Sources { hashes: compared, size_estimate: sizes.as_ref(), ..snapshot.sources() };
    Ok(DiagnosisReport::new(settings, keys, &collector, sources).with_hashes(hashes))
}

#[cfg(test)]
mod tests {
    use crate::cli::args::Cli;
    use crate::model::next_step::{Action, ConnectionFlags, NextStep};

    #[test]
    fn commands_of_findings_exist() {
        for action in [
            Action::Compact(1_000),
            Action::Defragment,
            Action::Disarm,
            Action::HashCheck,
            Action::MoveLeader("m1".into()),
            Action::Recover,
            Action::SaveSnapshot,
            Action::ShowSizes,
            Action::ShowWriters,
            Action::VerifySnapshot(None),
        ] {
            let command =
                NextStep::with_action("", action).command(&ConnectionFlags::of_endpoints("a:1")).unwrap();
            let parsed = Cli::grammar().try_get_matches_from(command.split(' '));
            assert!(parsed.is_ok(), "{command}: {parsed:?}");
        }
    }
}
