//! `etcdtop replay`: shows a recording, or the past from Prometheus, on the dashboard.

mod prometheus;
mod summary;
mod writes;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;

use super::connect::{output_format, settings_without_cluster};
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::output::print_result;
use super::record;
use super::runtime::run_async;
use super::screen;
use crate::config::Settings;
use crate::dashboard::{DisplayOptions, ReplayOptions, show_recording};
use crate::recording::{Anonymiser, Cursor, Recording, RecordingEntry};

/// A real incident, included in the program.
const INCLUDED: &[u8] = include_bytes!("../../assets/incident.etcdtop");
const INCLUDED_NAME: &str = "the recording that comes with etcdtop";
/// `--follow` checks this often whether the recording has started.
const OPEN_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
pub struct ReplayArgs {
    /// The recording [default: a real incident that comes with etcdtop]
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Start at the end, and continue while more is recorded
    #[arg(long, requires = "file", conflicts_with_all = ["summary", "anonymise"])]
    pub follow: bool,
    /// Print a summary as Markdown, or as JSON with -o json
    #[arg(long, conflicts_with = "anonymise")]
    pub summary: bool,
    /// Write a copy with names, hosts, addresses, ids, paths, keys and checksums replaced
    #[arg(long, value_name = "FILE")]
    pub anonymise: Option<PathBuf>,
    /// Replay from --prometheus, from this time on: 14:02, "2026-12-24 14:02", 2026-12-24T13:02:00Z, or -2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = prometheus::parse_time)]
    #[arg(conflicts_with_all = ["file", "anonymise", "follow"])]
    pub from: Option<Timestamp>,
    /// End of the replay from Prometheus [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = prometheus::parse_time, requires = "from")]
    pub to: Option<Timestamp>,
}

pub(super) fn run(global: &GlobalArgs, args: &ReplayArgs) -> Result<Exit> {
    let (settings, options) = if let Some(from) = args.from {
        if !args.summary {
            screen::require_terminal().map_err(|_| {
                usage_error!("a replay needs a terminal; with --summary it prints what happened")
            })?;
        }
        let (settings, past) = prometheus::read(global, from, args.to)?;
        (settings, ReplayOptions::from_prometheus(past))
    } else {
        let (settings, recording) = open(global, args)?;
        (settings, ReplayOptions { follow: args.follow, ..ReplayOptions::new(recording) })
    };
    if args.summary {
        let summary = summary::summarise(&options.recording);
        print_result(output_format(&settings), &summary.format_markdown(), &summary)?;
        return Ok(Exit::Done);
    }
    match &args.anonymise {
        Some(copy) => anonymise(&options.recording, copy),
        None => show(&settings, options),
    }
}

fn open(global: &GlobalArgs, args: &ReplayArgs) -> Result<(Settings, Recording)> {
    if global.prometheus.as_ref().is_some_and(|url| !url.is_empty()) {
        return Err(usage_error!(
            "a replay from Prometheus needs a time instead of a file, such as --from -1h"
        ));
    }
    if let Some(flag) = global.cluster_flag() {
        return Err(usage_error!("{flag} selects a cluster, but a replay uses none: remove the flag"));
    }
    let settings = settings_without_cluster(global)?;
    let recording = match &args.file {
        Some(file) if args.follow => {
            let notice = format!("waiting for the first poll in {}", file.display());
            wait_for_recording(&notice, || Ok(Recording::open_if_started(file)?))?
        }
        Some(file) => Recording::open(file)?,
        None => Recording::from_bytes(INCLUDED_NAME, INCLUDED.into())?,
    };
    Ok((settings, recording))
}

/// Calls `open` until it returns a value or fails. Prints `notice` if the user has to wait.
pub(super) fn wait_for_recording<T>(notice: &str, mut open: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    if let Some(opened) = open()? {
        return Ok(opened);
    }
    screen::require_terminal()?;
    stderr_line!("etcdtop: {notice}; press Ctrl-C to stop");
    loop {
        std::thread::sleep(OPEN_INTERVAL);
        if let Some(opened) = open()? {
            return Ok(opened);
        }
    }
}

/// Shows a recording on the dashboard.
pub(super) fn show(settings: &Settings, options: ReplayOptions) -> Result<Exit> {
    let display = DisplayOptions::from_settings(settings)?;
    screen::require_terminal().map_err(|_| {
        usage_error!("a replay needs a terminal; etcdtop replay FILE --summary prints what happened")
    })?;
    run_async(screen::show(show_recording(display, options, screen::print_last_line)))
}

fn anonymise(recording: &Recording, to: &Path) -> Result<Exit> {
    let meta = recording.meta();
    let names = [&meta.name, &meta.endpoints].map(|name| (name.clone(), "cluster-name".to_owned())).to_vec();
    let mut anonymiser = Anonymiser::for_recording(names);
    // All names must be known before the first entry is written: the paths of journal and snapshots come before the
    // first view.
    let mut cursor = Cursor::default();
    while let Some((_, entry)) = cursor.next(recording) {
        anonymiser.learn_from(&entry);
    }
    let mut recorder = record::create(to, Some(anonymiser))?;
    let mut cursor = Cursor::default();
    while let Some((record, mut entry)) = cursor.next(recording) {
        if let RecordingEntry::Meta(meta) = &mut entry {
            meta.lost = recording.lost_data();
        }
        if entry != RecordingEntry::End {
            recorder.record_blocking(record.at, entry);
        }
    }
    let written = if recording.is_complete() {
        recorder.finish(recording.time_at(recording.length()))
    } else {
        recorder.finish_incomplete()
    };
    let written = written.map_err(|reason| eyre!("{} cannot be written: {reason}", to.display()))?;
    stderr_line!("etcdtop: {}", written.describe(to));
    for notice in recording.notices() {
        stderr_line!("etcdtop: {}: {notice}", recording.path().display());
    }
    Ok(Exit::Done)
}
