//! Messages, tables and JSON on standard output and standard error.

pub(super) mod activity_line;
mod error_reports;
pub(super) mod key_groups;
mod table;
mod threads;

use color_eyre::Result;
use serde::Serialize;
use unicode_width::UnicodeWidthStr;

pub use self::error_reports::install_error_reports;
pub(super) use self::table::{MAX_NAME, or_dash, section, table};
pub(super) use self::threads::{
    OutputThread, flush, is_stderr_flushed, keep_signals, start, write_raw_stdout, write_stderr,
    write_stderr_last, write_stdout,
};
use crate::config::OutputFormat;
use crate::model::next_step::has_connection_flags;
pub(super) use crate::model::revisions::format_revision;
use crate::model::text::{printable, printable_json, printable_lines, wrap};
use crate::ops::plan::conditions::Refusal;
use crate::snapshot::PruneResult;

/// Prints lines on standard output, with control characters escaped. A closed pipe (`| head`) is not an error.
pub(super) fn print(text: &str) -> Result<()> {
    Ok(write_stdout(&printable_lines(text))?)
}

pub(super) fn print_json(value: &impl Serialize) -> Result<()> {
    print(&format!("{}\n", printable_json(&serde_json::to_string(value)?)))
}

/// Prints the result of a command as text or as one JSON document.
pub(super) fn print_result(format: OutputFormat, text: &str, json: &impl Serialize) -> Result<()> {
    if format == OutputFormat::Table { print(text) } else { print_json(json) }
}

/// Prints one escaped line on standard error. Used by `stderr_line!`.
pub(super) fn write_stderr_line(text: std::fmt::Arguments<'_>) {
    write_stderr(&format!("{}\n", printable(&text.to_string())));
}

/// Prints a refusal with its steps on standard error, after `start`.
pub(super) fn write_refusal(start: &str, refusal: &Refusal) {
    stderr_line!("{start}{}", refusal.first_line());
    for line in refusal.step_lines() {
        stderr_line!("{line}");
    }
}

/// None unless the stream is a terminal that knows its size.
pub(super) fn terminal_width(stream: impl std::os::fd::AsFd) -> Option<u16> {
    rustix::termios::tcgetwinsize(stream).ok().map(|size| size.ws_col).filter(|width| *width > 0)
}

/// Returns whether no line is wider than a [`terminal_width`].
pub(super) fn fits_width(text: &str, width: Option<u16>) -> bool {
    width.is_none_or(|width| text.lines().all(|line| line.width() <= width.into()))
}

/// Rounds to one decimal place, for JSON.
pub(super) fn milliseconds(time: std::time::Duration) -> f64 {
    (time.as_secs_f64() * 1e4).round() / 10.0
}

/// Breaks a line between its words. A line that is indented or has a command with flags stays whole, so that it can be copied.
pub(super) fn wrap_note(text: &str, width: Option<u16>) -> Vec<String> {
    width
        .filter(|_| !text.starts_with(' ') && !has_connection_flags(text))
        .map_or_else(|| vec![text.to_owned()], |width| wrap(&printable(text), width))
}

/// Prints a warning if a report could not be written. The exit code stays the same: the operation has ended.
pub(super) fn warn_if_unwritten(report: Result<()>) {
    if let Err(e) = report {
        stderr_line!("etcdtop: warning: standard output cannot be written: {e:#}");
    }
}

/// Prints each file that was removed, and each that could not be removed. Returns whether all were removed.
pub(super) fn report_removal(result: &PruneResult) -> bool {
    for path in &result.removed {
        stderr_line!("removed {}", path.display());
    }
    for line in &result.kept {
        stderr_line!("etcdtop: {line}");
    }
    result.kept.is_empty()
}
