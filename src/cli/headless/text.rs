//! The rows that plans, runs and refusals share.

use std::time::Duration;

use jiff::Timestamp;

use crate::advice::guide::GuideLine;
use crate::cli::output::{TextReport, Tone, add_message, table_lines};
use crate::model::Sentence;
use crate::model::units::{quantity, thousands};
use crate::ops::operations::perf::report::{PerfReport, format_micros};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::{CheckResult, PreflightCheck};

/// In a pipe, a step gets a row when it has run this long, so that a log shows where a job hangs.
pub const LONG_STEP: Duration = Duration::from_secs(5);

const BAR_WIDTH: u64 = 40;

/// Returns the label of an event that happens now, in UTC.
pub fn time_label() -> String {
    Timestamp::now().strftime("%H:%M:%S").to_string()
}

/// Only the first row has the label.
pub fn add_rows(report: &mut TextReport, mut label: &str, texts: impl IntoIterator<Item: Into<Sentence>>) {
    for text in texts {
        report.row(Tone::Quiet, std::mem::take(&mut label), text);
    }
}

/// Adds the number of passed checks, or each of them.
pub(super) fn add_passed_checks(report: &mut TextReport, checks: &[PreflightCheck], is_explained: bool) {
    let passed: Vec<_> = checks.iter().filter(|check| check.result == CheckResult::Pass).collect();
    if is_explained {
        for check in passed {
            report.row(Tone::Good, "ok", &check.line);
        }
    } else if !passed.is_empty() {
        report.row(Tone::Good, "ok", quantity(passed.len() as u64, "check"));
    }
}

pub fn add_warnings(report: &mut TextReport, checks: &[PreflightCheck]) {
    for check in checks.iter().filter(|check| check.result == CheckResult::Warn) {
        add_message(report, Tone::Warning, "warning", &check.message());
    }
}

pub fn print_warnings(checks: &[PreflightCheck]) {
    let mut report = TextReport::default();
    add_warnings(&mut report, checks);
    report.print_on_stderr();
}

/// Adds the blocking checks of a plan. It skips `reason`, because the refusal has already shown it.
pub fn add_further_blocks(report: &mut TextReport, checks: &[PreflightCheck], reason: &Refusal) {
    let blocks = checks.iter().filter(|check| check.result == CheckResult::Block);
    for message in blocks.map(PreflightCheck::message).filter(|message| message != reason) {
        add_message(report, Tone::Critical, "refused", &message);
    }
}

/// Code stays on one line, so that it can be copied.
pub fn add_guide(report: &mut TextReport, mut label: &str, guide: &[GuideLine]) {
    for line in guide {
        match line {
            GuideLine::Code(code) => report.command(code.to_string()),
            GuideLine::Text(text) => report.row(Tone::Strong, std::mem::take(&mut label), text),
        }
    }
}

pub(super) fn add_perf(report: &mut TextReport, perf: &PerfReport) {
    let largest = perf.histogram.iter().map(|bucket| bucket.writes).fold(1, u64::max);
    let end = perf.histogram.iter().rposition(|bucket| bucket.writes > 0).map_or(0, |last| last + 1);
    let rows = perf.histogram[..end].iter().skip_while(|bucket| bucket.writes == 0).map(|bucket| {
        let bar = (0..(bucket.writes * BAR_WIDTH).div_ceil(largest)).map(|_| '#').collect();
        [bucket.up_to_us.map_or_else(|| "slower".into(), format_micros), thousands(bucket.writes), bar]
    });
    for line in table_lines(&["LATENCY UP TO", "WRITES", ""], rows, &[0, 1]) {
        report.fixed_row(Tone::Quiet, "", line);
    }
    let [p50, p90, p99, p999] = [perf.p50_us, perf.p90_us, perf.p99_us, perf.p999_us].map(format_micros);
    report.row(Tone::Quiet, "latency", format!("p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p999}"));
    for (is_met, line) in perf.criteria() {
        let (tone, label) = if is_met { (Tone::Good, "PASS") } else { (Tone::Critical, "FAIL") };
        report.row(tone, label, line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::change::Change;
    use crate::cli::output::StreamStyle;

    #[test]
    fn refusal_for_another_reason_hides_no_blocking_check() {
        let checks = ["a", "b"].map(|reason| PreflightCheck::new(CheckResult::Block, reason));
        for (reason, rows) in [(checks[0].message(), 1), ("read-only".into(), 2)] {
            let mut report = TextReport::default();
            add_further_blocks(&mut report, &checks, &reason);
            assert_eq!(report.render(StreamStyle::default()).lines().count(), rows);
        }
    }

    #[test]
    fn line_feed_in_a_name_starts_no_line() {
        let next = Change::new("stop a\nb").by_shell("kill a\nb").measured();
        let mut report = TextReport::default();
        add_message(&mut report, Tone::Critical, "refused", &Refusal::new("a\nsudo etcdtop runs", next));
        let text = report.render(StreamStyle::default());
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        assert_eq!(lines, [r"refused  a\nsudo etcdtop runs", r"1.  Stop a\nb:", r"kill a\nb"]);
    }
}
