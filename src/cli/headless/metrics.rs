//! `--metrics-file`: the result of the last run as gauges, for the textfile collector of Prometheus' node
//! exporter. Each command needs its own file, because two files must not contain the same series.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Read};
use std::path::Path;

use super::report::{RunReport, RunResult, StepJson};
use crate::cli::exit::Exit;
use crate::model::text::printable;
use crate::os::{files, mounts};
use crate::snapshot::SavedSnapshot;

/// etcdtop reads at most this many bytes of an existing file.
const MAX_FILE_SIZE: u64 = 16 << 20;

/// Metric that is copied from the old file if the new run failed.
const LAST_SUCCESS: &str = "etcdtop_last_success_timestamp_seconds";

/// The newest snapshot of the cluster in its snapshot directory.
#[derive(Debug)]
pub enum NewestSnapshot {
    Saved {
        snapshot: Box<SavedSnapshot>,
        held_count: usize,
    },
    Missing,
    /// The directory or the cluster cannot be read, or the command has nothing to do with snapshots.
    Unknown,
}

/// Writes the result of a run. A dry run or a skipped run is not a success, so the old values stay.
pub fn write(file: &Path, report: &RunReport<'_>, newest: &NewestSnapshot) {
    if !matches!(report.result, RunResult::Planned | RunResult::Skipped) {
        update(file, |before| format_metrics(report, newest, before));
    }
}

/// Updates the file after a run that could not start, for example because a certificate is missing.
/// Otherwise the old success would stay.
/// If the first run of a host fails, the file has the name of the context, but no cluster id.
pub fn write_failed_start(file: &Path, command: &str, context: Option<&str>, exit: Exit) {
    update(file, |before| {
        format_result(command, earlier_cluster_label(before).or(context.map(escape)), exit, before)
    });
}

/// Writes the result of a command that has no plan. Without `cluster`, the label of the old file stays.
pub fn write_result(file: &Path, command: &str, cluster: Option<&str>, exit: Exit) {
    update(file, |before| {
        format_result(command, cluster.map(escape).or(earlier_cluster_label(before)), exit, before)
    });
}

pub fn format_result(command: &str, cluster: Option<String>, exit: Exit, before: &str) -> String {
    let cluster = cluster.map_or_default(|label| format!("cluster=\"{label}\","));
    let labels = format!("{cluster}command=\"{}\"", escape(command));
    let mut metrics = MetricsText { text: String::new(), labels };
    let now = jiff::Timestamp::now().as_second();
    metrics.add_result(now, exit.number(), before);
    if exit != Exit::Done {
        metrics.keep_snapshot(before);
    }
    metrics.text
}

/// Replaces the file atomically, readable for the collector.
/// A problem is only a warning, because the run is over.
pub fn update(file: &Path, text: impl FnOnce(&str) -> String) {
    let written = if let Err(hung) = mounts::check(file) {
        Err(hung)
    } else if file.symlink_metadata().is_ok_and(|old| !old.is_file()) {
        // The new file would destroy a device, a pipe or a link.
        Err(io::Error::other("it is not a regular file"))
    } else {
        files::write_public(file, text(&read(file).unwrap_or_default()).as_bytes())
    };
    if let Err(e) = written {
        warning!("--metrics-file {}: {e}; monitoring will not see this run", file.display());
    }
}

pub fn read(file: &Path) -> io::Result<String> {
    mounts::check(file)?;
    let mut text = String::new();
    // This follows no link: the owner of the directory must not get a copy of a file of root.
    files::open_writable(file)?.take(MAX_FILE_SIZE).read_to_string(&mut text)?;
    Ok(text)
}

type StepValue = fn(&StepJson<'_>) -> Option<f64>;

/// Builds the text: each metric once, with its help, followed by its series.
struct MetricsText {
    text: String,
    labels: String,
}

impl MetricsText {
    fn add_help(&mut self, name: &str, help: &str) {
        self.text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} gauge\n"));
    }

    /// Adds a series with a label of its own.
    fn add_series(&mut self, name: &str, label: &str, label_value: &str, value: impl Display) {
        let label_value = escape(label_value);
        self.text.push_str(&format!("{name}{{{},{label}=\"{label_value}\"}} {value}\n", self.labels));
    }

    fn add(&mut self, name: &str, help: &str, value: impl Display) {
        self.add_help(name, help);
        self.text.push_str(&format!("{name}{{{}}} {value}\n", self.labels));
    }

    fn add_result(&mut self, finished_at: i64, exit: u8, before: &str) {
        self.add("etcdtop_run_timestamp_seconds", "When the last run of the command ended.", finished_at);
        let success = u8::from(exit == 0);
        self.add("etcdtop_run_success", "1 if the last run succeeded or had nothing to do.", success);
        self.add("etcdtop_run_exit_code", "The exit code of the last run.", exit);
        let series = format!("{LAST_SUCCESS}{{{}}} ", self.labels);
        let earlier = before.lines().find_map(|l| l.strip_prefix(&series)?.trim().parse().ok());
        if let Some(at) = if exit == 0 { Some(finished_at) } else { earlier } {
            self.add(LAST_SUCCESS, "When the command last succeeded.", at);
        }
    }

    fn add_steps(&mut self, report: &RunReport<'_>) {
        let states = ["done", "failed", "unknown", "skipped", "not_needed", "not_started"];
        let mut counts: BTreeMap<&str, usize> = states.into_iter().map(|state| (state, 0)).collect();
        for step in &report.steps {
            *counts.entry(step.state.as_ref()).or_default() += 1;
        }
        self.add_help("etcdtop_run_steps", "Steps of the last run, by result.");
        for (state, count) in counts {
            self.add_series("etcdtop_run_steps", "state", state, count);
        }
        let help = "Bytes that the last run reclaimed on all members.";
        self.add("etcdtop_run_reclaimed_bytes", help, report.reclaimed_bytes);
        let defragmented: Vec<_> =
            report.steps.iter().filter_map(|s| Some((s.defragmented_member()?.to_string(), s))).collect();
        if defragmented.is_empty() {
            return;
        }
        #[allow(clippy::cast_precision_loss)] // hours in milliseconds, and sizes below 8 PiB
        let values: [(&str, &str, StepValue); 3] = [
            ("duration_seconds", "How long the member's last defragmentation took.", |step| {
                Some(step.took_ms? as f64 / 1e3)
            }),
            ("db_size_before_bytes", "The db size before the member's last defragmentation.", |step| {
                Some(step.before?.0 as f64)
            }),
            ("db_size_after_bytes", "The db size after the member's last defragmentation.", |step| {
                Some(step.after?.0 as f64)
            }),
        ];
        for (name, help, value) in values {
            let name = format!("etcdtop_defrag_{name}");
            self.add_help(&name, help);
            for (member, value) in defragmented.iter().filter_map(|(id, step)| Some((id, value(step)?))) {
                self.add_series(&name, "member_id", member, value);
            }
        }
    }

    /// Failed backups must not remove the time that the alert for old snapshots needs.
    fn keep_snapshot(&mut self, before: &str) {
        for line in before.lines() {
            let name = line.trim_start_matches("# HELP ").trim_start_matches("# TYPE ");
            if name.starts_with("etcdtop_snapshot_") {
                self.text.extend([line, "\n"]);
            }
        }
    }

    fn add_snapshot(&mut self, saved: Option<&SavedSnapshot>) {
        let taken_at = saved.map_or(0, |saved| saved.taken_at.as_second());
        let help = "When the newest snapshot was taken, 0 if there is none: its age is time() minus this.";
        self.add("etcdtop_snapshot_timestamp_seconds", help, taken_at);
        let Some(saved) = saved else { return };
        self.add("etcdtop_snapshot_size_bytes", "The newest snapshot's size.", saved.size.0);
        if let Some(metadata) = &saved.metadata {
            let revision = metadata.revision.0;
            self.add("etcdtop_snapshot_revision", "The revision of the newest snapshot.", revision);
        }
        let help = "1 if the newest snapshot was verified, and how: fast, full, or drill (restored and \
            started). Otherwise 0, with no, damaged, or drill failed (the restored data differed).";
        self.add_help("etcdtop_snapshot_verified", help);
        let how = saved.metadata.as_ref().map_or("no", |metadata| metadata.verified.into());
        self.add_series("etcdtop_snapshot_verified", "how", how, u8::from(saved.is_still_verified()));
    }
}

pub fn escape(value: &str) -> String {
    printable(value).replace('\\', "\\\\").replace('"', "\\\"")
}

/// Returns the label of the cluster, which is the same on each of its hosts: the name of the context, or else
/// the cluster id. If no member responds, the label of the old file.
fn cluster_label(report: &RunReport<'_>, before: &str) -> String {
    if let Some(name) = report.context {
        return escape(name);
    }
    if let Some(id) = report.cluster_id {
        return id.to_string();
    }
    earlier_cluster_label(before).unwrap_or_else(|| escape(report.cluster))
}

fn earlier_cluster_label(before: &str) -> Option<String> {
    before.lines().find_map(|line| {
        let labels = line.strip_prefix("etcdtop_run_timestamp_seconds{cluster=\"")?;
        labels.split_once("\",command=").map(|(cluster, _)| cluster.to_owned())
    })
}

fn format_metrics(report: &RunReport<'_>, newest: &NewestSnapshot, before: &str) -> String {
    let labels =
        format!("cluster=\"{}\",command=\"{}\"", cluster_label(report, before), escape(report.command));
    let mut metrics = MetricsText { text: String::new(), labels };
    metrics.add_result(report.finished_at.as_second(), report.exit, before);
    metrics.add("etcdtop_run_duration_seconds", "How long the last run took.", report.seconds);
    metrics.add_steps(report);
    match newest {
        NewestSnapshot::Saved { snapshot, held_count } => {
            metrics.add_snapshot(Some(snapshot));
            let help = "Snapshots that are held, because the cluster lost data after them.";
            metrics.add("etcdtop_snapshot_held_files", help, held_count);
        }
        NewestSnapshot::Missing => metrics.add_snapshot(None),
        NewestSnapshot::Unknown => metrics.keep_snapshot(before),
    }
    metrics.text
}

#[cfg(test)]
mod tests;
