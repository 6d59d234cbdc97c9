//! `etcdtop diagnose`: observes a cluster, and prints one report. The exit codes are those of monitoring plugins.

pub mod args;
mod client_access;
mod context;
mod files;
mod findings;
mod hash_check;
mod hosts;
mod json;
mod known_snapshot;
mod report;
mod resumption;
mod signals;
mod text;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use color_eyre::eyre::WrapErr;
use color_eyre::{Report, Result};
use tokio::time::Instant;

use crate::cli::collector::{Collector, HOST_TIMEOUT, Reach};
use crate::cli::connect::{
    access, endpoint_hint, first_poll_timeout, output_format, require_one_cluster, settings,
};
use crate::cli::exit::Exit;
use crate::cli::first_line::{describe_origin, known_name, summary};
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{StreamStyle, print_json, terminal_height};
use crate::cli::runtime::run_async;
use crate::config::{ConfigError, HostFiles, OutputFormat, Settings};
use crate::dashboard::keymap;
use crate::dashboard::state::Keymap;
use crate::diagnose::{Diagnosis, Input, Purpose, Sources};
use crate::etcd::{ConnectionOptions, Dialer};
use crate::host::{may_have_containers, stored_setups};
use crate::keys::{KeyReader, estimate_sizes, read_last_writes};
use crate::model::{ClusterEvidence, MemberState, Sentence, sentence};
use crate::ops::SnapshotLister;
use crate::os;
use crate::os::activity::Activity;
use crate::poll::{ClusterPoller, PollOptions};
use args::DiagnoseArgs;

pub use known_snapshot::latest_snapshot;
pub use report::DiagnosisReport;

/// The observation starts after this time, also if the files of this host are still being read.
const FIRST_HOST_TIMEOUT: Duration = Duration::from_millis(600);
/// The processes of this host are read twice in this time.
const HOST_OBSERVATION: Duration = Duration::from_millis(2_500);

pub fn run(global: &GlobalArgs, args: &DiagnoseArgs) -> Result<Exit> {
    if args.data_dir.is_some() || !args.log.is_empty() {
        return files::run(global, args);
    }
    let settings = settings(global)?;
    // A monitoring system or a mail takes the first line for the result, so warnings wait for the report.
    let mut notes: Vec<Sentence> = settings.warnings.iter().map(Sentence::from).collect();
    if global.prometheus.as_ref().is_some_and(|url| !url.is_empty()) {
        notes.push("diagnose connects to one cluster and does not use --prometheus; for its fleet, add --all-contexts".into());
    }
    let result = print_report(&settings, args, &mut notes);
    for note in notes {
        warning!("{note}");
    }
    result
}

/// Takes the notes that it prints.
fn print_report(settings: &Settings, args: &DiagnoseArgs, notes: &mut Vec<Sentence>) -> Result<Exit> {
    let keys = keymap(settings)?;
    let access = access(settings)?;
    if args.watch {
        return run_async(watch::watch(settings, access, &keys, notes));
    }
    let mut report = run_async(observe(settings, access, args, &keys, Reach::ClusterAndHost, notes))?;
    if output_format(settings) == OutputFormat::Table {
        report.notes = std::mem::take(notes);
        report.notes.extend(os::take_warnings().into_iter().map(Sentence::from));
        report.text(args.explain, StreamStyle::stdout().width, terminal_height(std::io::stdout())).print()?;
    } else {
        print_json(&report.json())?;
    }
    Ok(report.exit())
}

/// Polls a cluster for the time of `--for`, and diagnoses it. Trouble of etcdtop itself goes to `notes`.
pub async fn observe<'k>(
    settings: &Settings,
    access: ConnectionOptions,
    args: &DiagnoseArgs,
    keys: &'k Keymap,
    reach: Reach,
    notes: &mut Vec<Sentence>,
) -> Result<DiagnosisReport<'k>> {
    let reads_host = reach == Reach::ClusterAndHost;
    let mut options = match PollOptions::discover(settings, access.clone()).await {
        Err(error) if reads_host => Box::pin(options_without_tls(settings, access, error, notes)).await?,
        options => options?,
    };
    // Three intervals tell a burst from a lasting problem.
    if let Some(interval) = &mut options.metrics_interval {
        *interval = args.duration.mul_f64(0.3).min(*interval).max(Duration::from_millis(500));
    }
    let dialer = options.dialer.clone();
    let mut collector = Collector::start(settings, options).await?;
    collector.follow_lease_path(reach);
    let poll = collector.poll.handle();
    let lister = SnapshotLister::new(poll.clone());
    let started_at = Instant::now();
    if reads_host && !args.duration.is_zero() {
        collector.read_sources(reach, FIRST_HOST_TIMEOUT).await;
        collector.follow_usage(Duration::ZERO).await;
    }
    let end = started_at + useful_duration(&collector.evidence, args.duration);
    let first_view = Arc::clone(&collector.evidence);
    let mut activity = None;
    collector.follow(end, |diagnosis| activity = Some(show_verdict(diagnosis, reach))).await;
    require_one_cluster(&collector.evidence)?;
    if args.accept_change {
        poll.accept_change(Arc::make_mut(&mut collector.evidence))
            .await
            .wrap_err("the change was not accepted")?;
    }
    collector.read_sources(reach, Duration::MAX).await;
    notes.extend(endpoint_hint(settings, &collector.evidence));
    collector.follow_usage(HOST_TIMEOUT).await;
    collector.wait_for_lease_path().await;
    let check = collector.diagnose(Purpose::Check);
    let view = &Arc::clone(check.evidence());
    let hashes = if args.hashkv { Some(hash_check::run(settings, view, &poll, &dialer).await) } else { None };
    let compared = hashes.as_ref().and_then(|h| h.as_ref().ok());
    if let Some(check) = compared
        && let Err(e) = hash_check::store(settings, view, check).await
    {
        notes.push(sentence!(
            "later snapshots will not know the result of the hash check, so run it again: {e}"
        ));
    }
    let snapshot = latest_snapshot(settings, view, &lister).await;
    let reader = KeyReader { poll, dialer };
    let mut sizes = None;
    if reads_host
        && view.has_no_space()
        && let Ok(member) = reader.connect().await
    {
        sizes = Box::pin(estimate_sizes(&member)).await;
    }
    let mut last_writes = None;
    if reads_host && check.findings().iter().any(|finding| finding.rule().needs_keys) {
        last_writes = Box::pin(read_last_writes(&reader)).await;
    }
    let sources = Sources {
        hashes: compared,
        size_estimate: sizes.as_ref(),
        last_writes: last_writes.as_ref(),
        ..snapshot.sources()
    };
    let interruption = Box::pin(resumption::read_interruption(settings, &collector, &lister, keys)).await;
    let input =
        Input { purpose: Purpose::Report, sources, interruption: interruption.as_ref(), ..Input::default() };
    let mut report =
        DiagnosisReport::new(keys, collector.diagnose_with(&input)).with_history(collector.history());
    report.name = known_name(settings, view);
    report.origin = describe_origin(settings);
    report.not_read = collector.not_read();
    report.hashes = hashes;
    report.snapshot_age = snapshot.age();
    if reads_host {
        report.client_access = Box::pin(client_access::read(&reader, &first_view, view)).await;
    }
    drop(activity);
    Ok(report)
}

/// Returns the part of `duration` in which something can be measured. A member that hangs may still respond.
fn useful_duration(evidence: &ClusterEvidence, duration: Duration) -> Duration {
    let may_respond = |state: MemberState| {
        use MemberState::{Connecting, Defragmenting, Hung, Starting};
        state.is_responding() || matches!(state, Connecting | Defragmenting | Hung | Starting)
    };
    if evidence.members.iter().any(|m| may_respond(m.state)) {
        return duration;
    }
    if evidence.members.iter().any(|m| evidence.is_local(m)) {
        duration.min(HOST_OBSERVATION)
    } else {
        Duration::ZERO
    }
}

/// Puts the verdict so far into the activity line. It would not say which of many clusters it is about.
fn show_verdict(diagnosis: &Diagnosis, reach: Reach) -> Activity {
    if reach == Reach::Cluster {
        return Activity::new("observing the clusters");
    }
    let verdict = diagnosis.verdict();
    let summary = summary(diagnosis.evidence(), verdict, diagnosis.findings(), 0);
    Activity::urgent(format!("so far {}: {summary}", verdict.headline))
}

/// Returns options that need no usable TLS files if the member of this host is down, and otherwise `error`.
/// A file that keeps etcdtop from connecting often keeps etcd from starting, too.
async fn options_without_tls(
    settings: &Settings,
    access: ConnectionOptions,
    error: Report,
    notes: &mut Vec<Sentence>,
) -> Result<PollOptions> {
    let host = HostFiles::this();
    let may_have_member = stored_setups(&host).next().is_some() || may_have_containers(&host);
    if !error.is::<ConfigError>() || !may_have_member {
        return Err(error);
    }
    let first = unchecked_options(settings, access.clone());
    let limit = first_poll_timeout(&first);
    let poll = ClusterPoller::start(first);
    let view = poll.handle().inspect_host(poll.wait_complete(limit).await).await;
    let is_down = view.local_etcd.as_deref().is_some_and(|etcd| {
        !etcd.has_process() || view.row_of(etcd).is_some_and(|m| m.state == MemberState::Refused)
    });
    if !is_down {
        return Err(error);
    }
    notes.push(sentence!("only this host can be checked: {error}"));
    Ok(unchecked_options(settings, access))
}

fn unchecked_options(settings: &Settings, access: ConnectionOptions) -> PollOptions {
    PollOptions::with_dialer(settings, Dialer::unchecked(access), settings.endpoints.value.clone())
}

#[cfg(test)]
mod tests;
