//! `etcdtop writers`: watches a cluster for some time, and prints who wrote what.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::Args;
use color_eyre::Result;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{KeyFindingJson, KeysJson, TOP_ROWS, findings, format_findings, with_reader};
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::key_groups::GroupRows;
use crate::cli::output::{self, or_dash, print_result, section, table};
use crate::cli::runtime::wait_for_end_without_suspend;
use crate::config::{OutputFormat, parse_positive_duration};
use crate::dashboard::terminal::Signals;
use crate::diagnose::DiagnosisInput;
use crate::keys::{WriteTally, WriteWatcher};
use crate::model::keys::{KeyLevel, WriteCounts, WriteReport, share};
use crate::model::units::{percent, span, thousands};
use crate::model::{Bytes, ClusterView, UntrustedText};
use crate::poll::history::ClusterHistory;

#[derive(Args, Debug)]
pub struct WritersArgs {
    /// Only keys with this prefix, such as /registry/pods/
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// How long to watch. Ctrl-C prints the result earlier
    #[arg(long = "for", value_name = "DURATION", default_value = "10s", value_parser = parse_positive_duration)]
    duration: Duration,
    /// Print at most this many resources or namespaces [default: 50, all in JSON]
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
}

#[derive(Serialize)]
struct WritersJson {
    #[serde(flatten)]
    keys: KeysJson<WritesJson>,
    seconds: f64,
    missed_revisions: u64,
    writers: Vec<NamedWritesJson>,
    most_written: Vec<NamedWritesJson>,
    findings: Vec<KeyFindingJson>,
}

#[derive(Serialize)]
struct NamedWritesJson {
    path: String,
    #[serde(flatten)]
    writes: WritesJson,
}

#[derive(Serialize)]
struct WritesJson {
    writer: Option<UntrustedText>,
    creates: u64,
    updates: u64,
    deletes: u64,
    bytes: Bytes,
}

impl From<&WriteCounts> for WritesJson {
    fn from(counts: &WriteCounts) -> Self {
        let WriteCounts { creates, updates, deletes, bytes, .. } = *counts;
        Self { writer: counts.main_writer().cloned(), creates, updates, deletes, bytes }
    }
}

pub(in crate::cli) fn run(global: &GlobalArgs, args: &WritersArgs) -> Result<Exit> {
    with_reader(global, async |settings, reader| {
        let mut signals = Signals::listen()?;
        output::start(None);
        let mut tally = WriteTally::default();
        let watcher = WriteWatcher::new(reader.clone(), args.prefix.as_bytes());
        // A suspended program would be a slow watcher.
        let exit = tokio::select! {
            signal = wait_for_end_without_suspend(&mut signals) => Exit::Signal(signal),
            exit = watch(watcher, args.duration, &mut tally) => exit?,
        };
        output::keep_signals(signals, matches!(exit, Exit::Signal(_)));
        if !tally.span.is_zero() {
            print_report(&tally.into_report(), args, output_format(settings), &reader.poll.view())?;
        }
        Ok(exit)
    })
}

async fn watch(mut watcher: WriteWatcher, duration: Duration, tally: &mut WriteTally) -> Result<Exit> {
    let started_at = Instant::now();
    tally.append(&watcher.next_second().await?);
    stderr_line!("etcdtop: watching for {}", span(duration));
    let mut exit = Exit::Done;
    while started_at.elapsed() < duration {
        match watcher.next_second().await {
            Ok(second) => {
                tally.append(&second);
                exit = Exit::Done;
            }
            Err(error) => {
                if exit == Exit::Done {
                    stderr_line!("etcdtop: the watch was interrupted: {error}");
                }
                exit = Exit::Failed;
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
    Ok(exit)
}

fn print_report(
    report: &WriteReport,
    args: &WritersArgs,
    format: OutputFormat,
    view: &ClusterView,
) -> Result<()> {
    let level = KeyLevel::from_sums(args.prefix.as_bytes(), &report.groups, &report.total);
    let rows = GroupRows::new(&level, &report.groups, &report.total, args.limit, format);
    let rate = |count| report.format_rate(count);
    let bytes = |counts: &WriteCounts| report.byte_rate(counts).to_string();
    let mut text = format!(
        "watch on {} for {}; all numbers are per second\n\n",
        view.name_of(report.member),
        span(report.span)
    );
    text += &rows.format_table(["WRITES", "CREATES", "UPDATES", "DELETES", "BYTES"], |c| {
        [rate(c.writes()), rate(c.creates), rate(c.updates), rate(c.deletes), bytes(c)]
    });
    if report.missed > 0 {
        text += &format!(
            "Not in these numbers: {} revisions ({}/s), because the watch was at its limit or interrupted.\n",
            thousands(report.missed),
            rate(report.missed)
        );
    }
    let writers = report.writers.iter().take(TOP_ROWS).map(|(writer, c)| {
        let part = percent(share(c.writes(), report.total.writes()));
        [writer.manager.to_string(), writer.resource.label(), rate(c.writes()), bytes(c), part]
    });
    if writers.len() > 0 {
        text +=
            &format!("\n{}", table(&["WRITER", "RESOURCE", "WRITES", "BYTES", "SHARE"], writers, &[2, 3, 4]));
    }
    let keys: Vec<_> = report.groups.iter().filter(|(group, _)| !group.is_prefix).take(TOP_ROWS).collect();
    let cells =
        keys.iter().map(|(key, c)| [key.to_string(), rate(c.writes()), bytes(c), or_dash(c.main_writer())]);
    text += &section(["MOST WRITTEN KEYS", "WRITES", "BYTES", "WRITER"], cells);
    let history = ClusterHistory::default();
    // The rules need the writes to all keys.
    let of_all_keys = args.prefix.is_empty().then_some(report);
    let findings = findings(&DiagnosisInput { writes: of_all_keys, ..DiagnosisInput::new(view, &history) });
    text += &format_findings(&findings);
    let writers = report.writers.iter().map(|(writer, counts)| NamedWritesJson {
        path: writer.resource.to_string(),
        writes: WritesJson { writer: Some(writer.manager.clone()), ..counts.into() },
    });
    let json = WritersJson {
        keys: KeysJson { member_id: report.member, rows: rows.map(|counts| (&counts).into()) },
        seconds: report.span.as_secs_f64(),
        missed_revisions: report.missed,
        writers: writers.collect(),
        most_written: keys
            .iter()
            .map(|(key, c)| NamedWritesJson { path: key.to_string(), writes: c.into() })
            .collect(),
        findings,
    };
    print_result(format, &text, &json)
}
