//! `etcdtop record`: writes a recording without a screen.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::cli::connect::{first_verdict, settings_and_access};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output;
use crate::cli::runtime::{run_async, wait_for_end};
use crate::cli::screen::create_recording;
use crate::config::{Settings, parse_duration, snapshot_dir, state_directory};
use crate::dashboard::tasks::host_clock::HostClock;
use crate::keys::{KeyReader, REPORT_SPAN, WriteTally, WriteWatcher};
use crate::model::keys::KeyReport;
use crate::model::units::quantity;
use crate::model::{Bytes, ClusterEvidence};
use crate::ops::journal::history::{self, OperationHistory};
use crate::os::signals::Signals;
use crate::os::task::{TaskGroup, spawn_blocking};
use crate::poll::{ClusterPoller, PollOptions};
use crate::recording::{Recorder, RecordingEntry, RecordingMeta};

/// Interval between status lines on standard error.
const STATUS_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Args, Debug)]
pub struct RecordArgs {
    /// The new file; an existing file is never overwritten
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Duration [default: until Ctrl-C]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    pub time: Option<Duration>,
    /// Also record the writes by resource and writer. This keeps a watch open on a follower
    #[arg(long)]
    pub writers: bool,
    /// Also record the names of the most written keys and namespaces
    #[arg(long, requires = "writers")]
    pub key_names: bool,
}

pub fn run(global: &GlobalArgs, args: &RecordArgs) -> Result<Exit> {
    let (settings, access) = settings_and_access(global)?;
    let mut recorder = create_recording(&args.file)?;
    let mut writes = WriteTally::default();
    run_async(async {
        let mut signals = Signals::listen()?;
        // A blocked terminal delays neither signals nor the recording.
        output::start(Some(Instant::now()));
        let recording = async {
            let options = PollOptions::discover(&settings, access).await?;
            recorder.record(Timestamp::now(), RecordingEntry::Meta(Box::new(headless_meta(&settings))));
            note!("recording to {}; press Ctrl-C to stop", args.file.display());
            let recording = record_views(options, args, &mut recorder, &mut writes);
            match args.time {
                Some(time) => timeout(time, recording).await.unwrap_or(Ok(())),
                None => recording.await,
            }
        };
        tokio::select! {
            biased;
            _ = wait_for_end(&mut signals) => Ok(()),
            ended = recording => ended,
        }
    })?;
    record_writes(&mut recorder, writes, args);
    let written = recorder.finish(Timestamp::now()).map_err(|reason| {
        eyre!("the recording ended: {} cannot be written: {reason}", args.file.display())
    })?;
    note!("{}", written.describe(&args.file));
    Ok(Exit::Done)
}

/// Records each view of the cluster, until the file cannot be written.
async fn record_views(
    options: PollOptions,
    args: &RecordArgs,
    recorder: &mut Recorder,
    writes: &mut WriteTally,
) -> Result<()> {
    let dialer = options.dialer.clone();
    let poll = ClusterPoller::start(options);
    let (sender, mut seconds) = mpsc::channel(1);
    let _lease_path_task = poll.handle().follow_lease_path();
    let mut tasks = TaskGroup::default();
    if args.writers {
        tasks.spawn(watch_writes(KeyReader { poll: poll.handle(), dialer }, sender));
    }
    let (sender, mut journals) = mpsc::channel(1);
    tasks.spawn(watch_journal(poll.views(), sender));
    let mut views = poll.views();
    let mut status_printed_at = Instant::now();
    let mut clock = HostClock::default();
    loop {
        tokio::select! {
            biased;
            reason = recorder.failed() => {
                return Err(eyre!("the recording ended: {} cannot be written: {reason}", recorder.path().display()));
            }
            Some(second) = seconds.recv() => {
                writes.append(&second);
                if writes.span >= REPORT_SPAN {
                    record_writes(recorder, std::mem::take(writes), args);
                }
                continue;
            }
            Some(journal) = journals.recv() => {
                recorder.record(Timestamp::now(), RecordingEntry::Journal(Box::new(journal)));
                continue;
            }
            changed = views.changed() => changed.map_err(|_| eyre!("polling stopped after an internal error"))?,
        }
        let view = views.borrow_and_update().clone();
        if status_printed_at.elapsed() >= STATUS_INTERVAL {
            status_printed_at = Instant::now();
            let written = recorder.written();
            let verdict = first_verdict(&view);
            note!("{}, {}: {}", quantity(written.views, "poll"), Bytes(written.bytes), verdict.headline);
        }
        if let Some(by) = clock.was_set() {
            recorder.adjust_clock(by);
        }
        recorder.record(view.at, RecordingEntry::View(view));
    }
}

fn record_writes(recorder: &mut Recorder, writes: WriteTally, args: &RecordArgs) {
    if !writes.span.is_zero() {
        let report = KeyReport::Writes(Arc::new(writes.into_report().shortened()));
        let report = if args.key_names { report } else { report.by_resource() };
        recorder.record(Timestamp::now(), RecordingEntry::Keys(report));
    }
}

async fn watch_writes(reader: KeyReader, seconds: mpsc::Sender<WriteTally>) {
    let mut watcher = WriteWatcher::new(reader, b"");
    let mut failures = 0_u64;
    loop {
        match watcher.next_second().await {
            Ok(second) => {
                // Without a receiver, the recording has ended.
                let _ = seconds.send(second).await;
                failures = 0;
            }
            Err(error) => {
                failures += 1;
                // One failure is normal before the first poll.
                if failures == 2 {
                    warning!("writes are not recorded now: {error}");
                }
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

/// Sends the operations that other commands run on this host during the recording, after each change.
async fn watch_journal(
    views: watch::Receiver<Arc<ClusterEvidence>>,
    journals: mpsc::Sender<OperationHistory>,
) {
    let Some(directory) = state_directory() else { return };
    let started_at = Timestamp::now();
    let mut known = None;
    loop {
        sleep(Duration::from_secs(1)).await;
        let Some(cluster) = views.borrow().cluster_id else { continue };
        let (directory, old) = (directory.clone(), known.clone());
        let read = spawn_blocking(move || {
            let version = Some(history::journal_version(&directory, cluster));
            (version != old).then(|| (version, history::read(&directory, cluster)))
        });
        let Ok(Some((version, journal))) = read.await else { continue };
        known = version;
        let OperationHistory { mut operations, lock_holder, .. } = journal;
        operations
            .retain(|past| past.at >= Some(started_at) || past.is_interrupted() && lock_holder.is_some());
        let _ =
            journals.send(OperationHistory { operations, lock_holder, ..OperationHistory::default() }).await;
    }
}

fn headless_meta(settings: &Settings) -> RecordingMeta {
    RecordingMeta {
        etcdtop: env!("CARGO_PKG_VERSION").into(),
        name: settings.context_name().unwrap_or_default().to_owned(),
        endpoints: settings.given_endpoints(),
        origin: settings.access_line(),
        read_only: settings.read_only.value.then(|| settings.read_only.origin.to_string()),
        interval_ms: u64::try_from(settings.interval.value.as_millis()).unwrap_or(u64::MAX),
        notices: settings.warnings.clone(),
        snapshots: snapshot_dir(settings),
        proof_key: format!("{}proof", settings.test_key_prefix.value),
        ..RecordingMeta::default()
    }
}
