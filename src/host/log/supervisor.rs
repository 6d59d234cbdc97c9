//! Finds out why systemd, the kubelet or a distribution does not start etcd.
//!
//! It reads the journal and the log files of the unit, and takes the errors of the last run that has any.
//! Errors that only follow from the missing etcd are left out. It reports the newest error of each of the two
//! highest ranks (`ErrorRank`).
//!
//! Example: the kubelet logs "connection refused" for port 6443, and that it cannot pull the image of etcd.
//! Only the second line is reported.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::groups::safe_text;
use super::parse::json::{split_string, unescaped};
use super::parse::line::shutdown_error;
use super::sources::{journal, read_log_file};
use crate::advice::installation::supervisor::SYSTEMCTL;
use crate::host::discovery::launcher::configured_path;
use crate::host::files::{HostFiles, modified_at};
use crate::host::settings::setup::EtcdSetup;
use crate::model::host::local_etcd::{SupervisorReport, UnitState};
use crate::model::units::time_between;
use crate::model::{Order, UntrustedText};
use crate::os::programs;
use crate::os::runner::ProgramCall;

/// The kubelet tries again within five minutes.
const MAX_START_ERROR_AGE: Duration = Duration::from_secs(360);
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_FILE_LINES: usize = 300;
/// Errors with these words follow from the missing etcd.
const RESULTS: [&str; 7] = [
    ":6443",
    ":2379",
    "CrashLoopBackOff",
    "\" not found",
    "not ready",
    "local etcd status",
    "leaderelection",
];
const START_FAILURES: [&str; 5] =
    [": Failed at step", ": Failed to ", "Dependency failed", " skipped", "Refusing."];
/// `Started` is no such line: it can follow the first error of its run.
const BETWEEN_RUNS: [&str; 5] =
    ["Starting ", "ailed with result", "Scheduled restart", "Deactivated successfully", ": Succeeded"];

/// The most likely cause is last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ErrorRank {
    Other,
    ExitStatus,
    AboutEtcd,
    Fatal,
}

struct FoundError {
    rank: ErrorRank,
    text: UntrustedText,
    /// `None` for the journal.
    file: Option<String>,
}

/// Returns `None` if systemd does not respond, or does not start this kind.
pub(crate) fn read_supervisor(
    host: &HostFiles,
    setup: &EtcdSetup,
    now: Timestamp,
) -> Option<SupervisorReport> {
    let (unit, files) = setup.kind.supervisor();
    let unit = setup.unit.as_deref().or(unit)?;
    let mut command = SYSTEMCTL.iter().find_map(|path| programs::command(&host.path(path)).ok())?;
    command.env_clear().args(["is-active", unit]);
    let state =
        ProgramCall::new(command, SYSTEMD_TIMEOUT).output_blocking().ok()?.stdout.trim().parse().ok()?;
    let mut report = SupervisorReport { unit: unit.into(), state, errors: Vec::new(), file: None };
    let mut errors = Vec::new();
    for (rank, text) in journal_errors(&read_journal(&report), state) {
        errors.push(FoundError { rank, text, file: None });
    }
    for &file in files {
        let file = configured_path(host, file);
        let path = host.path(&file);
        if report.is_started()
            && modified_at(&path).is_some_and(|at| time_between(at, now) < MAX_START_ERROR_AGE)
        {
            let log = read_log_file(&path).unwrap_or_default();
            for (rank, text) in file_errors(&log, state) {
                errors.push(FoundError { rank, text, file: Some(file.display().to_string()) });
            }
        }
    }
    keep_most_likely(&mut errors);
    report.file = errors.first().and_then(|error| error.file.clone()).map(Into::into);
    report.errors = errors.into_iter().map(|error| error.text).collect();
    Some(report)
}

/// Reads the newest lines: of the last minutes for a started unit, and of this boot for any other unit.
fn read_journal(report: &SupervisorReport) -> String {
    let period = if report.is_started() {
        format!("--since=-{}s", MAX_START_ERROR_AGE.as_secs())
    } else {
        "--boot".into()
    };
    let unit = format!("--unit={}.service", report.unit);
    journal(&[unit.as_str(), period.as_str()]).unwrap_or_default().unwrap_or_default()
}

/// Keeps the last error of each of the two highest ranks, with the higher rank first.
fn keep_most_likely(errors: &mut Vec<FoundError>) {
    errors.order_by_key(|error| error.rank);
    errors.reverse();
    errors.dedup_by_key(|error| error.rank);
    errors.truncate(2);
}

/// Returns the errors of the last process that has any. Only the format of Kubernetes has a process id.
fn file_errors(log: &str, state: UnitState) -> Vec<(ErrorRank, UntrustedText)> {
    let lines = log.lines().tail(MAX_FILE_LINES);
    let errors =
        lines.filter_map(|line| Some((klog_pid(line), error_of_program(line, state)?))).collect_vec();
    let last = errors.last().and_then(|(pid, _)| *pid);
    errors.into_iter().filter(|(pid, _)| *pid == last).map(|(_, error)| error).collect()
}

/// Returns the errors of the last run that has any, oldest first. A stop by the user discards them.
fn journal_errors(log: &str, state: UnitState) -> Vec<(ErrorRank, UntrustedText)> {
    let mut errors = Vec::new();
    let mut of_earlier_run = Vec::new();
    let mut before = "";
    for (head, text) in log.lines().filter_map(|line| line.split_once("]: ")) {
        // systemd also logs as `(etcd)[PID]`, between the fork and the start of the program.
        let is_of_systemd = head.contains(" systemd[") || head.contains(")[");
        if !is_of_systemd {
            if state != UnitState::Inactive {
                errors.extend(error_of_program(text, state));
            }
        } else if is_stop_by_user(text, before) {
            errors.clear();
            of_earlier_run.clear();
        } else if !errors.is_empty() && contains_any(text, &BETWEEN_RUNS) {
            of_earlier_run = std::mem::take(&mut errors);
        } else if text.contains("rocess exited, code=") && state != UnitState::Inactive {
            if is_plain_output(before) {
                errors.push((ErrorRank::Other, safe_text(before)));
            }
            errors.push((ErrorRank::ExitStatus, safe_text(text)));
        } else if contains_any(text, &START_FAILURES) {
            errors.push((ErrorRank::Fatal, safe_text(text)));
        }
        before = if text.starts_with("Start") { "" } else { text };
    }
    if errors.is_empty() { of_earlier_run } else { errors }
}

/// systemd also logs `Stopped` when it restarts the unit. `before` is the previous line.
fn is_stop_by_user(text: &str, before: &str) -> bool {
    text.starts_with("Stopped ") && !before.contains(" restart")
}

/// A script, or a program that cannot parse its flags, writes no level.
fn is_plain_output(line: &str) -> bool {
    !line.is_empty() && !line.starts_with(['{', ' ']) && !has_level(line)
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

fn has_level(line: &str) -> bool {
    line.starts_with("time=\"") || line.contains(" | ") || split_klog(line).is_some()
}

/// Splits `E0102 03:04:05.6 7 run.go:74] text`, the format of Kubernetes, into level and text.
fn split_klog(line: &str) -> Option<(&str, &str)> {
    line.get(1..5)?.parse::<u16>().ok()?;
    Some((&line[..1], line.split_once("] ")?.1))
}

fn klog_pid(line: &str) -> Option<&str> {
    split_klog(line)?;
    line.split_whitespace().nth(2)
}

fn error_of_program(line: &str, state: UnitState) -> Option<(ErrorRank, UntrustedText)> {
    let (level, text) = match line.strip_prefix("time=\"") {
        Some(rest) => rest.split_once(" level=")?.1.split_once(" msg=")?,
        None if ["Error: ", "panic: ", "containerd: "].iter().any(|start| line.starts_with(start)) => {
            ("F", line)
        }
        None => split_klog(line)?,
    };
    if contains_any(text, &RESULTS) && !text.contains("image") {
        return None;
    }
    let message = message_with_error(text);
    if let Some(reason) = shutdown_error(&message) {
        return Some((ErrorRank::Fatal, safe_text(&unescaped(reason))));
    }
    let rank = match level {
        "F" | "fatal" => ErrorRank::Fatal,
        "E" if text.starts_with("\"command failed") || text.starts_with("\"Failed to start") => {
            ErrorRank::Fatal
        }
        "E" | "error" if text.contains("etcd") => ErrorRank::AboutEtcd,
        "E" | "error" if text.contains(" exited") => ErrorRank::ExitStatus,
        // A kubelet that works logs such errors all the time.
        "E" | "error" if state != UnitState::Active => ErrorRank::Other,
        _ => return None,
    };
    Some((rank, safe_text(&message)))
}

/// Turns `"message" key="value" err="error"` into `message: error`.
fn message_with_error(text: &str) -> String {
    let Some(quoted) = text.strip_prefix('"') else { return unescaped(text).into_owned() };
    let (message, fields) = split_string(quoted);
    let message = unescaped(message);
    for name in [" err=\"", " error=\""] {
        if let Some((_, rest)) = fields.split_once(name) {
            let (error, _) = split_string(rest);
            return format!("{message}: {}", unescaped(error));
        }
    }
    message.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(lines: &[&str]) -> Option<String> {
        let log = lines.iter().map(|line| format!("2026-01-02T03:04:05+0000 m1 {line}")).join("\n");
        let errors = journal_errors(&log, UnitState::Failed);
        errors.iter().max_by_key(|(rank, _)| *rank).map(|(_, text)| text.to_string())
    }

    #[test]
    fn cause_wins_over_later_errors_until_the_user_stops_the_unit() {
        let other = r#"kubelet[7]: E0102 03:04:05.6 7 a.go:1] "No stats""#;
        let result = r#"kubelet[7]: E0102 03:04:05.6 7 a.go:1] "No status" err="a:6443/etcd-m1: refused""#;
        let (restart, stop) = ("systemd[1]: a.service: Scheduled restart job", "systemd[1]: Stopped a.");
        for (line, end) in [
            (r#"kubelet[7]: E0102 03:04:05.6 7 a.go:1] "command failed" err="swap""#, "command failed: swap"),
            (r#"kubelet[7]: E0102 03:04:05.6 7 a.go:1] "Error" err="image \"etcd\" not found""#, "not found"),
            (r#"rke2[7]: time="t" level=error msg="Kubelet exited: 1""#, "Kubelet exited: 1"),
            (r#"k3s[7]: time="t" level=error msg="Shutdown request received: \"no route\"""#, "no route"),
            ("k0s[7]: Error: invalid token abc", "token (the rest is hidden)"),
            ("systemd[1]: k3s.service: Main process exited, code=exited, status=205/LIMITS", "205/LIMITS"),
            ("systemd[1]: Dependency failed for etcd.", "for etcd."),
        ] {
            assert!(cause(&[line, other, result, restart, stop]).unwrap().ends_with(end), "{line}");
            assert_eq!(cause(&[line, stop]), None);
        }
    }

    #[test]
    fn routine_error_of_an_active_unit_is_no_cause() {
        let line = r#"E0102 03:04:05.6 7 a.go:1] "No stats""#;
        for (state, count) in [(UnitState::Active, 0), (UnitState::Activating, 1)] {
            assert_eq!(journal_errors(&format!("t m1 kubelet[7]: {line}"), state).len(), count);
            assert_eq!(file_errors(line, state).len(), count);
        }
    }

    #[test]
    fn only_the_last_run_with_errors_counts() {
        let new = "systemd[1]: a.service: Main process exited, code=killed, status=9/KILL";
        for end in ["systemd[1]: a.service: Failed with result 'exit-code'.", "systemd[1]: Starting a..."] {
            assert!(cause(&["a[7]: Error: old", end, new, end, end]).unwrap().ends_with("9/KILL"));
        }
        let log = "F0102 03:04:05.6 7 a.go:1] old\nE0102 03:04:09.6 8 a.go:1] etcd";
        assert_eq!(file_errors(log, UnitState::Active), [(ErrorRank::AboutEtcd, "etcd".into())]);
    }
}
