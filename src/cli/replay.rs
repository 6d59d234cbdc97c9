//! `etcdtop replay`: shows a recording, or the past from Prometheus, on the dashboard.

mod prometheus;

use std::path::PathBuf;

use clap::Args;
use color_eyre::Result;
use jiff::Timestamp;

use super::connect::settings_without_cluster;
use super::exit::Exit;
use super::global_args::GlobalArgs;
use super::runtime::run_async;
use super::screen;
use crate::config::Settings;
use crate::dashboard::{DisplayOptions, ReplayOptions, show_recording};
use crate::recording::Recording;

/// A real incident, included in the program.
const INCLUDED: &[u8] = include_bytes!("../../assets/incident.etcdtop");
const INCLUDED_NAME: &str = "the recording that comes with etcdtop";

#[derive(Args, Debug)]
pub struct ReplayArgs {
    /// The recording [default: a real incident that comes with etcdtop]
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Replay from --prometheus, from this time on: 14:02, "2026-12-24 14:02", 2026-12-24T13:02:00Z, or -2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = prometheus::parse_time)]
    #[arg(conflicts_with = "file")]
    pub from: Option<Timestamp>,
    /// End of the replay from Prometheus [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = prometheus::parse_time, requires = "from")]
    pub to: Option<Timestamp>,
}

pub(super) fn run(global: &GlobalArgs, args: &ReplayArgs) -> Result<Exit> {
    let (settings, options) = if let Some(from) = args.from {
        require_terminal()?;
        let (settings, past) = prometheus::read(global, from, args.to)?;
        (settings, ReplayOptions::from_prometheus(past))
    } else {
        let (settings, recording) = open(global, args)?;
        (settings, ReplayOptions::new(recording))
    };
    let display = DisplayOptions::from_settings(&settings)?;
    require_terminal()?;
    run_async(screen::show(show_recording(display, options, screen::print_last_line)))
}

fn require_terminal() -> Result<()> {
    screen::require_terminal().map_err(|_| usage_error!("a replay needs a terminal with a full screen"))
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
        Some(file) => Recording::open(file)?,
        None => Recording::from_bytes(INCLUDED_NAME, INCLUDED.into())?,
    };
    Ok((settings, recording))
}
