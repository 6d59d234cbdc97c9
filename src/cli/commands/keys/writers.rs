//! `etcdtop writers`: watches a cluster for some time, and prints who wrote what.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::Args;
use color_eyre::{Report, Result};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{KeyFindingJson, KeysJson, TOP_ROWS, findings, format_findings, with_reader};
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::key_groups::GroupRows;
use crate::cli::output::{self, MAX_NAME, Table, TextReport, or_dash};
use crate::cli::runtime::wait_for_end_without_suspend;
use crate::config::{OutputFormat, Settings, parse_positive_duration};
use crate::diagnose::Sources;
use crate::keys::{KeyReader, KeysError, TempDirectories, WriteTally, WriteWatcher, read_kept_writes};
use crate::model::keys::{KeyGroup, KeyLevel, UnknownCause, WriteCounts, WriteReport, WriterName, share};
use crate::model::text::shortened;
use crate::model::units::{percent, span, thousands};
use crate::model::{Bytes, ClusterEvidence, UntrustedText};
use crate::os::activity::Activity;
use crate::os::signals::Signals;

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
    watched: ReportJson,
    seconds: f64,
    missed_revisions: u64,
    sampled: bool,
    kept_revisions: Option<ReportJson>,
    findings: Vec<KeyFindingJson>,
}

#[derive(Serialize)]
struct ReportJson {
    #[serde(flatten)]
    keys: KeysJson<WritesJson>,
    writers: Vec<WriterJson>,
    most_written: Vec<WrittenKeyJson>,
}

#[derive(Serialize)]
struct WriterJson {
    path: String,
    #[serde(flatten)]
    writes: WritesJson,
    unknown_cause: Option<UnknownCause>,
    candidates: Vec<UntrustedText>,
}

#[derive(Serialize)]
struct WrittenKeyJson {
    path: String,
    #[serde(flatten)]
    writes: WritesJson,
    rivals: Vec<UntrustedText>,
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

pub fn run(global: &GlobalArgs, args: &WritersArgs) -> Result<Exit> {
    with_reader(global, args.prefix.as_bytes(), async |settings, reader| {
        let mut signals = Signals::listen()?;
        output::start(None);
        let mut tally = WriteTally::default();
        let mut kept = None;
        let watcher = WriteWatcher::new(reader.clone(), args.prefix.as_bytes());
        let read = async {
            let exit = Box::pin(watch(watcher, args.duration, &mut tally)).await?;
            if reader.poll.view().has_no_space() {
                match read_kept(&reader, settings, args).await {
                    Ok(report) => kept = Some(report),
                    Err(error) => warning!("cannot read the uncompacted revisions: {error}"),
                }
            }
            Ok::<_, Report>(exit)
        };
        // A suspended program would be a slow watcher.
        let exit = tokio::select! {
            signal = wait_for_end_without_suspend(&mut signals) => Exit::Signal(signal),
            exit = read => exit?,
        };
        output::keep_signals(signals, matches!(exit, Exit::Signal(_)));
        if !tally.span.is_zero() {
            let report = tally.into_report();
            let view = reader.poll.view();
            print_reports(&report, kept.as_ref(), args, output_format(settings), &view)?;
        }
        Ok(exit)
    })
}

async fn read_kept(
    reader: &KeyReader,
    settings: &Settings,
    args: &WritersArgs,
) -> Result<WriteReport, KeysError> {
    let member = Activity::new("connecting").run(reader.connect()).await?;
    let size = member.db_size.map_or_default(|size| format!(" ({size})"));
    note!(
        "NOSPACE stops all puts. Reading a snapshot of {}{size} to find the earlier writers; Ctrl-C \
         skips this",
        member.name
    );
    read_kept_writes(&member, TempDirectories::from_settings(settings), args.prefix.as_bytes().to_vec()).await
}

async fn watch(mut watcher: WriteWatcher, duration: Duration, tally: &mut WriteTally) -> Result<Exit> {
    let started_at = Instant::now();
    tally.append(&Activity::new("connecting").run(watcher.next_second()).await?);
    note!("watching for {}", span(duration));
    let mut exit = Exit::Done;
    while started_at.elapsed() < duration {
        match watcher.next_second().await {
            Ok(second) => {
                tally.append(&second);
                exit = Exit::Done;
            }
            Err(error) => {
                if exit == Exit::Done {
                    warning!("the watch was interrupted: {error}");
                }
                exit = Exit::Failed;
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
    Ok(exit)
}

fn print_reports(
    report: &WriteReport,
    kept: Option<&WriteReport>,
    args: &WritersArgs,
    format: OutputFormat,
    evidence: &ClusterEvidence,
) -> Result<()> {
    let mut text = TextReport::default();
    let title = format!("watch on {} for {}", evidence.name_of(report.member), span(report.span));
    let (tables, watched) = format_report(report, args, format);
    if kept.is_some() && report.total.writes() == 0 {
        text.line(format!("{title}: no writes"));
    } else {
        text.line(format!("{title}; all numbers are per second"));
        text.append(tables);
    }
    let mut kept_revisions = None;
    if let Some(kept) = kept {
        let (tables, json) = format_report(kept, args, format);
        let member = evidence.name_of(kept.member);
        text.empty_line();
        text.line(format!("uncompacted revisions of {member}; all numbers are sums"));
        text.append(tables);
        kept_revisions = Some(json);
    }
    let mut sources = Sources::default();
    // The rules need the writes to all keys.
    if args.prefix.is_empty() {
        sources.writes = Some(report);
        sources.kept_writes = kept;
    }
    let findings = findings(evidence, &sources);
    text.append(format_findings(&findings, evidence));
    let seconds = report.span.as_secs_f64();
    let missed_revisions = report.missed;
    let sampled = report.is_sample;
    let json = WritersJson { watched, seconds, missed_revisions, sampled, kept_revisions, findings };
    text.print_as(format, &json)
}

/// Returns a rate for a watch, and the sum for kept revisions, which have no time.
fn format_count(report: &WriteReport, count: u64) -> String {
    if report.span.is_zero() { thousands(count) } else { report.format_rate(count) }
}

/// Works like [`format_count`], for the written bytes.
fn format_bytes(report: &WriteReport, counts: &WriteCounts) -> String {
    if report.span.is_zero() { counts.bytes.to_string() } else { report.byte_rate(counts).to_string() }
}

/// Returns the tables, and the same data for JSON.
fn format_report(report: &WriteReport, args: &WritersArgs, format: OutputFormat) -> (TextReport, ReportJson) {
    let level = KeyLevel::from_sums(args.prefix.as_bytes(), &report.groups, &report.total);
    let rows = GroupRows::new(&level, &report.groups, &report.total, args.limit, format);
    let mut text = TextReport::default();
    text.empty_line();
    text.columns(rows.format_table(["WRITES", "CREATES", "UPDATES", "DELETES", "BYTES"], |counts| {
        [
            format_count(report, counts.writes()),
            format_count(report, counts.creates),
            format_count(report, counts.updates),
            format_count(report, counts.deletes),
            format_bytes(report, counts),
        ]
    }));
    if report.is_sample {
        text.line("These numbers are estimates from a sample, which keeps the load on the member low.");
    }
    if report.missed > 0 {
        text.line(format!(
            "Not in these numbers: {} revisions of any key ({}/s), because the watch was at its limit or \
             interrupted.",
            thousands(report.missed),
            format_count(report, report.missed)
        ));
    }
    text.append(format_writers(report));
    text.append(format_most_written(report));
    let writers = report.writers.iter().map(|(writer, counts)| WriterJson {
        path: writer.resource.to_string(),
        writes: WritesJson { writer: writer.known_manager().cloned(), ..counts.into() },
        unknown_cause: writer.cause,
        candidates: counts.main_candidates().cloned().collect(),
    });
    let most_written = most_written_keys(report).map(|(key, counts)| WrittenKeyJson {
        path: key.to_string(),
        writes: counts.into(),
        rivals: counts.rivals().into_iter().cloned().collect(),
    });
    let keys = KeysJson { member_id: report.member, rows: rows.map(|counts| (&counts).into()) };
    (text, ReportJson { keys, writers: writers.collect(), most_written: most_written.collect() })
}

fn format_writers(report: &WriteReport) -> TextReport {
    if report.writers.is_empty() {
        return TextReport::default();
    }
    let mut rows = Vec::new();
    let mut notes = TextReport::default();
    for (writer, counts) in report.writers.iter().take(TOP_ROWS) {
        rows.push([
            writer.label(),
            resource(writer),
            format_count(report, counts.writes()),
            percent(share(counts.writes(), report.total.writes())),
            format_bytes(report, counts),
            percent(counts.bytes.share_of(report.total.bytes)),
        ]);
        if let Some(cause) = writer.cause {
            notes.line(format!("Unknown writer of {}: {}.", resource(writer), cause.explain(counts)));
        }
    }
    let head = ["WRITER", "RESOURCE", "WRITES", "OF WRITES", "BYTES", "OF BYTES"];
    let mut out = TextReport::default();
    out.empty_line();
    out.columns(Table::new(&head, rows, &[2, 3, 4, 5]));
    out.append(notes);
    out
}

fn most_written_keys(report: &WriteReport) -> impl Iterator<Item = &(KeyGroup, WriteCounts)> {
    report.groups.iter().filter(|(group, _)| !group.is_prefix).take(TOP_ROWS)
}

fn format_most_written(report: &WriteReport) -> TextReport {
    let mut rows = Vec::new();
    for (key, counts) in most_written_keys(report) {
        rows.push([
            shortened(&key.to_string(), MAX_NAME),
            format_count(report, counts.writes()),
            format_bytes(report, counts),
            or_dash(counts.describe_writers()),
        ]);
    }
    if rows.is_empty() {
        return TextReport::default();
    }
    let mut out = TextReport::default();
    out.empty_line();
    out.columns(Table::new(&["MOST WRITTEN KEYS", "WRITES", "BYTES", "WRITER"], rows, &[1, 2]));
    out
}

fn resource(writer: &WriterName) -> String {
    shortened(&writer.resource.label(), MAX_NAME)
}
