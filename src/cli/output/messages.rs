//! Errors, warnings and notes on standard error.

use std::sync::{Mutex, PoisonError};

use color_eyre::Report;
use itertools::Itertools;

use super::paint::{StreamStyle, Tone};
use super::text_report::TextReport;
use super::threads::write_stderr_last;
use crate::config::ConfigError;
use crate::model::{ConnectionFlags, LongMessage, Part, Sentence, sentence};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::planner::PlanError;
use crate::sandbox::SandboxError;

/// `None` while messages are printed at once.
static POSTPONED: Mutex<Option<TextReport>> = Mutex::new(None);

/// Keeps all messages until [`print_postponed_messages`].
/// A monitoring system or a mail takes the first line of both streams for the result.
pub fn postpone_messages() {
    *POSTPONED.lock().unwrap_or_else(PoisonError::into_inner) = Some(TextReport::default());
}

pub fn print_postponed_messages() {
    let postponed = POSTPONED.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(messages) = postponed.filter(|messages| !messages.is_empty()) {
        write_stderr_last(&messages.render(StreamStyle::stderr()));
    }
}

fn print(message: TextReport) {
    if let Some(postponed) = POSTPONED.lock().unwrap_or_else(PoisonError::into_inner).as_mut() {
        postponed.append(message);
        return;
    }
    message.print_on_stderr();
}

/// Prints one row on standard error.
pub fn print_row(tone: Tone, label: &str, text: impl Into<Sentence>) {
    let mut report = TextReport::default();
    report.row(tone, label, text);
    print(report);
}

pub fn print_warning(text: impl Into<Sentence>) {
    print_row(Tone::Warning, "warning", text);
}

/// Adds the reason of a message, and its steps.
pub fn add_message(report: &mut TextReport, tone: Tone, label: &str, message: &Refusal) {
    report.row(tone, label, message.first_line());
    if !message.step_rows().is_empty() {
        report.steps(&message.next, &ConnectionFlags::unknown());
    }
}

/// Prints a refusal with its steps.
pub fn write_refusal(label: &str, refusal: &Refusal) {
    print(format_refusal(label, refusal));
}

/// Prints the error that has ended a command.
pub fn write_error(error: &Report) {
    print(format_error(error));
}

fn format_refusal(label: &str, refusal: &Refusal) -> TextReport {
    let mut out = TextReport::default();
    add_message(&mut out, Tone::Critical, label, refusal);
    out
}

fn format_error(error: &Report) -> TextReport {
    if let Some(PlanError::Impossible(refusal)) = error.downcast_ref() {
        let contexts = error.chain().take_while(|cause| !cause.is::<PlanError>());
        let reasons = contexts.map(|context| sentence!("{context}")).chain([refusal.reason.clone()]);
        let refusal = Refusal { reason: Sentence::join(reasons, ": "), next: refusal.next.clone() };
        return format_refusal("refused", &refusal);
    }
    let mut out = TextReport::default();
    let long_message = match error.downcast_ref() {
        Some(ConfigError::SeveralEtcds(message)) => Some(message.clone()),
        _ => error.downcast_ref().and_then(SandboxError::long_message),
    };
    let Some(LongMessage { first_line, lines }) = long_message else {
        out.row(Tone::Critical, "error", sentence!("{error:#}"));
        return out;
    };
    let contexts = error.chain().dropping_back(1).map(ToString::to_string);
    out.row(Tone::Critical, "error", contexts.chain([first_line]).join(": "));
    for line in lines {
        match line {
            Part::Command(command) => out.command(command),
            words => out.more(words),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::change::harmless;

    const NARROW: StreamStyle = StreamStyle { width: Some(40), has_color: false };

    #[test]
    fn error_wraps_and_its_command_stays_whole() {
        let command = Part::Command("etcdtop record /var/tmp/night.etcdtop".into());
        let error = usage_error!("this flag needs a screen; use {command}").wrap_err("nothing was recorded");
        let expected = "   error  nothing was recorded: this
          flag needs a screen; use
          etcdtop record /var/tmp/night.etcdtop
";
        assert_eq!(format_error(&error).render(NARROW), expected);
    }

    #[test]
    fn refusal_has_its_context_and_its_steps() {
        let next = harmless!("read the log").by_shell("tail /var/log/etcd.log");
        let error = Report::new(PlanError::Impossible(Refusal::new("m1 is down", next))).wrap_err("no plan");
        let expected = " refused  no plan: m1 is down
      1.  Read the log:
            tail /var/log/etcd.log
";
        assert_eq!(format_error(&error).render(NARROW), expected);
    }

    #[test]
    fn only_a_command_of_a_long_error_stays_whole() {
        let command = "etcdtop --endpoints=https://10.0.0.1:2379 diagnose";
        let lines = vec![Part::Words(format!("    {command}")), Part::Command(command.into())];
        let error = ConfigError::SeveralEtcds(LongMessage { first_line: "choose one:".into(), lines });
        let mut expected = TextReport::default();
        expected.row(Tone::Critical, "error", "no plan: choose one:");
        expected.more(format!("    {command}"));
        expected.command(command);
        assert_eq!(format_error(&Report::new(error).wrap_err("no plan")), expected);
    }

    #[test]
    fn line_feed_in_an_error_starts_no_row() {
        let text = format_error(&usage_error!("a\n    rm -r /")).render(StreamStyle::default());
        assert_eq!(text.lines().count(), 1, "{text}");
    }
}
