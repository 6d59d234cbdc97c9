//! Prints the progress of an operation: a row for each step that ends, a bar on a terminal, and JSON
//! lines with `-o jsonl`. Stops the operation after a signal or a timeout.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use unicode_width::UnicodeWidthStr;

use super::plan_text::step_row;
use super::report::{print_event_jsonl, print_jsonl};
use super::text::{LONG_STEP, add_guide, time_label};
use crate::advice::guide::GuideLine;
use crate::cli::connect::output_format;
use crate::cli::output::{self, TextReport, Tone, print_row, print_warning};
use crate::cli::runtime::{Deadline, wait_for_deadline};
use crate::config::{OnHangup, OutputFormat, Settings};
use crate::dashboard::ui::fit_columns;
use crate::model::text::printable;
use crate::model::units::{age, latency};
use crate::model::{Sentence, sentence};
use crate::ops::engine::launch::RunningOperation;
use crate::ops::journal::operation::Operation;
use crate::ops::outcome::{StepOutcome, StepStats, step_line};
use crate::ops::plan::Step;
use crate::ops::progress::OperationProgress;
use crate::ops::{OperationEvent, Progress, StopMode, StopReason, StopRequest};
use crate::os::activity;
use crate::os::signals::{Signal, Signals};

const HANGUP: u8 = 1;
const INTERRUPT: u8 = 2;
/// Within this time, a repeated signal is not a second request. For example, `timeout` sends SIGTERM twice.
const REPEAT_TIME: Duration = Duration::from_secs(1);
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
/// `-o jsonl` prints at most one progress line in this time.
const JSON_INTERVAL: Duration = Duration::from_secs(1);
/// The command waits this long after the last request to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const BAR_WIDTH: usize = 20;

pub(super) struct ProgressPrinter<'a> {
    pub(super) operation: Operation,
    settings: &'a Settings,
    /// Monotonic, because the clock of the host may change.
    step_started_at: Instant,
    /// When the running step gets a row in a pipe.
    long_step_at: Option<Instant>,
    /// The signals that end the program, in their order, and when each came first.
    pub(super) signals: Vec<(u8, Instant)>,
    is_terminal: bool,
    is_bar_shown: bool,
    /// The instructions of the plan, until they are printed.
    instructions: Vec<GuideLine>,
    progress_printed_at: Option<Instant>,
    /// The last reason for waiting that was printed.
    waiting_reason: Sentence,
}

impl<'a> ProgressPrinter<'a> {
    pub(super) fn new(operation: Operation, settings: &'a Settings) -> Self {
        Self {
            instructions: operation.plan.instructions.clone(),
            operation,
            settings,
            step_started_at: Instant::now(),
            long_step_at: None,
            signals: Vec::new(),
            is_terminal: output::activity_line::can_redraw(),
            is_bar_shown: false,
            progress_printed_at: None,
            waiting_reason: Sentence::default(),
        }
    }

    /// Prints events until the operation has ended. Returns false if it did not stop in [`STOP_TIMEOUT`].
    pub(super) async fn print_events(
        &mut self,
        signals: &mut Signals,
        running: &mut RunningOperation,
        mut deadline: Option<Deadline>,
    ) -> bool {
        let RunningOperation { events, progress, stop, .. } = running;
        let mut stop_deadline: Option<Instant> = None;
        let now = Instant::now();
        let mut redraw = interval(REDRAW_INTERVAL);
        redraw.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                biased;
                event = events.recv() => {
                    let Some(event) = event else {
                        self.clear_bar();
                        return true;
                    };
                    self.print_event(event);
                }
                signal = signals.next() => {
                    let Signal::Terminate(number) = signal else { continue };
                    if self.handle_signal(number, stop) == StopMode::Abandon {
                        stop_deadline.get_or_insert(Instant::now() + STOP_TIMEOUT);
                    }
                }
                limit = wait_for_deadline(deadline) => {
                    deadline = None;
                    let reason = StopReason::Timeout(limit);
                    self.print_line(format!("{reason}: not waiting any longer"));
                    request_stop(stop, StopRequest { reason, mode: StopMode::Abandon });
                    stop_deadline.get_or_insert(Instant::now() + STOP_TIMEOUT);
                },
                () = sleep_until(stop_deadline.unwrap_or(now)), if stop_deadline.is_some() => {
                    self.clear_bar();
                    return false;
                }
                () = sleep_until(self.long_step_at.unwrap_or(now)), if self.long_step_at.is_some() => {
                    self.long_step_at = None;
                    if let Some((_, step, _)) = self.operation.current() {
                        let text = sentence!("{}  running for {}", &step.title, age(LONG_STEP));
                        self.print_line(text);
                    }
                }
                Ok(()) = progress.changed() => {
                    self.operation.progress = *progress.borrow_and_update();
                    self.print_progress();
                }
                // A blocked terminal gets no old bars. The check must be here: as a condition of the branch
                // it would be evaluated only once, after an event.
                _ = redraw.tick(), if self.is_terminal => if output::is_stderr_flushed() {
                    self.draw_bar();
                },
            }
        }
    }

    fn handle_signal(&mut self, number: u8, stop: &watch::Sender<Option<StopRequest>>) -> StopMode {
        if number == HANGUP && self.settings.on_hangup.value == OnHangup::Finish {
            self.print_line("the terminal was closed; the plan continues (--on-hangup finish)");
            return StopMode::SafePoint;
        }
        // After Ctrl-C the operation is not offered for resuming; after other signals it is.
        let reason = if number == INTERRUPT { StopReason::CtrlC } else { StopReason::ProgramEnds };
        let first = self.signals.iter().find(|(earlier, _)| *earlier == number).map(|(_, at)| at.elapsed());
        let mode = if first.is_some_and(|since| is_second_request(number, since)) {
            self.print_line("not waiting any longer");
            StopMode::Abandon
        } else {
            StopMode::AtOnce
        };
        if first.is_none() {
            self.signals.push((number, Instant::now()));
            let point = self.operation.safe_point();
            let hint = match number {
                HANGUP => "",
                INTERRUPT => "; press again to exit now, the outcome will be unknown",
                _ => "; send the signal again to exit now, the outcome will be unknown",
            };
            self.print_line(format!("{reason}: stopping {point}{hint}"));
        }
        request_stop(stop, StopRequest { reason, mode });
        mode
    }

    fn print_event(&mut self, event: OperationEvent) {
        let can_draw = output::is_stderr_flushed();
        self.operation.apply(event.clone(), Timestamp::now());
        print_event_jsonl(output_format(self.settings), &event, &self.operation);
        let mut line = self.operation.describe_event(&event);
        match event {
            OperationEvent::Waiting { reason, .. } => {
                if self.waiting_reason.is_same_statement(&reason) {
                    line = None;
                }
                self.waiting_reason = reason;
            }
            OperationEvent::StepStarted { .. } => {
                line = None;
                self.waiting_reason = Sentence::default();
                self.step_started_at = Instant::now();
                self.long_step_at = (!self.is_terminal).then(|| self.step_started_at + LONG_STEP);
            }
            OperationEvent::StepEnded { step, end, stats } => {
                line = None;
                self.clear_bar();
                if let Some((step, _)) = self.operation.steps.get(step) {
                    self.format_step(step, &end, &stats).print_on_stderr();
                }
                if let Some(loss) = stats.unheld_loss {
                    warning!("{loss}");
                }
            }
            OperationEvent::JournalFailed { reason } => {
                line = None;
                self.clear_bar();
                print_warning(reason);
            }
            // The command prints its own result.
            OperationEvent::Ended(_) => line = None,
            _ => {}
        }
        if let Some(line) = line {
            self.print_line(line);
        }
        if self.operation.has_new_learner() && !self.instructions.is_empty() {
            let mut report = TextReport::default();
            add_guide(&mut report, "by hand", &std::mem::take(&mut self.instructions));
            self.clear_bar();
            report.print_on_stderr();
        }
        if can_draw {
            self.draw_bar();
        }
    }

    /// Returns the row of a step that has ended, and its note.
    fn format_step(&self, step: &Step, end: &StepOutcome, stats: &StepStats) -> TextReport {
        let mut report = TextReport::default();
        if *end != StepOutcome::Done {
            report.row(end.severity(), &time_label(), step_line(step, end, stats));
            return report;
        }
        let mut cells = Vec::new();
        if let (Some(_), Some(before), Some(after)) =
            (step.action.defragmented_member(), stats.before, stats.after)
        {
            cells.push(format!("{before} to {after}"));
        }
        let took = stats.took_ms.map(|ms| latency(Duration::from_millis(ms)));
        cells.push(took.unwrap_or_else(|| "confirmed by polling".into()));
        let steps = self.operation.steps.iter().map(|(step, _)| step);
        report.row(Tone::Quiet, &time_label(), step_row(steps, step, cells));
        // A result as text has some notes, and ends with the cause of NOSPACE.
        let note = match output_format(self.settings) {
            OutputFormat::Table if step.has_note_in_result() => None,
            OutputFormat::Table => stats.note_without_cause.as_deref().or(stats.note.as_ref()),
            _ => stats.note.as_ref(),
        };
        if let Some(note) = note {
            report.more(note);
        }
        report
    }

    fn print_progress(&mut self) {
        if let Progress::Bytes { done, of, .. } = self.operation.progress
            && self.progress_printed_at.is_none_or(|at| at.elapsed() >= JSON_INTERVAL)
        {
            self.progress_printed_at = Some(Instant::now());
            print_jsonl(output_format(self.settings), "progress", json!({ "bytes": done, "of": of }));
        }
    }

    fn print_line(&mut self, text: impl Into<Sentence>) {
        self.clear_bar();
        print_row(Tone::Quiet, &time_label(), text);
    }

    fn clear_bar(&mut self) {
        if std::mem::take(&mut self.is_bar_shown) {
            output::write_stderr("\r\x1b[K");
        }
    }

    fn draw_bar(&mut self) {
        if !self.is_terminal || !self.operation.is_running() {
            return;
        }
        let width = usize::from(output::terminal_width(std::io::stderr()).unwrap_or(80));
        let (bar, text) =
            format_bar(&self.operation, self.step_started_at.elapsed(), self.settings.ascii.value);
        // A full line would wrap, and the next bar would be drawn in the wrong line.
        let text = fit_bar(&bar, &printable(&text), width.saturating_sub(1));
        output::write_stderr(&format!("\r{text}\x1b[K"));
        self.is_bar_shown = true;
    }
}

/// Returns whether a repeated signal asks to abandon the running step.
/// When a terminal is closed, the kernel and the shell both send SIGHUP.
fn is_second_request(number: u8, since_first: Duration) -> bool {
    match number {
        HANGUP => false,
        INTERRUPT => true,
        _ => since_first >= REPEAT_TIME,
    }
}

/// Requests a stop. An earlier, more urgent request is kept.
fn request_stop(stop: &watch::Sender<Option<StopRequest>>, request: StopRequest) {
    if stop.borrow().is_none_or(|earlier| earlier.mode < request.mode) {
        stop.send_replace(Some(request));
    }
}

/// Leaves out the bar if both do not fit, because the text says more.
fn fit_bar(bar: &str, text: &str, width: usize) -> String {
    let line = format!("{bar} {text}");
    if line.width() <= width { line } else { fit_columns(text.chars(), width) }
}

/// Returns the bar, and a text such as `1/3  defragment m2  4 s of ~6 s`.
fn format_bar(operation: &Operation, step_time: Duration, ascii: bool) -> (String, String) {
    let current = operation.current();
    let started_at = current.map_or_else(|| operation.started_at(), |(_, _, since)| since);
    let run =
        OperationProgress::new(operation, None, started_at.checked_add(step_time).unwrap_or(started_at));
    let text = match current {
        Some((index, step, _)) => {
            let estimate = run.steps[index].estimate.filter(|e| e.as_secs() > 0);
            let progress = match operation.progress {
                Progress::Unknown => {
                    let of = estimate.map_or_default(|e| format!(" of ~{}", age(e)));
                    format!("{}{of}", age(step_time))
                }
                Progress::Verifying => match activity::newest() {
                    Some(activity) => output::activity_line::describe(&activity),
                    None => Progress::Verifying.to_string(),
                },
                known => known.to_string(),
            };
            format!("{}  {progress}", step.title)
        }
        None => operation.waiting.as_ref().map_or_default(|reason| format!("waiting: {reason}")),
    };
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let full = ((run.share() * BAR_WIDTH as f64) as usize).min(BAR_WIDTH);
    let ended = run.steps.iter().filter(|step| step.is_ended()).count();
    let (done, pending) = if ascii { ("#", ".") } else { ("█", "·") };
    (
        format!("[{}{}]", done.repeat(full), pending.repeat(BAR_WIDTH - full)),
        format!("{ended}/{}  {text}", run.steps.len().max(1)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{running_defrag, test_time};

    /// When a session ends, logind sends SIGTERM and then SIGHUP.
    #[test]
    fn running_step_is_only_abandoned_on_purpose() {
        use crate::config::{Flags, HostFiles, Inputs, load};
        const TERMINATE: u8 = 15;
        let (flags, host) = (Flags::new(), HostFiles::tree("/nonexistent", "h"));
        let settings = load(&Inputs { flags, context: None, config: None, env: &|_| None, host }).unwrap();
        for (signals, mode) in [
            (&[HANGUP, HANGUP, HANGUP][..], StopMode::AtOnce),
            (&[TERMINATE, HANGUP], StopMode::AtOnce),
            (&[HANGUP, TERMINATE, TERMINATE], StopMode::AtOnce),
            (&[TERMINATE, INTERRUPT], StopMode::AtOnce),
            (&[INTERRUPT, INTERRUPT], StopMode::Abandon),
        ] {
            let mut printer = ProgressPrinter::new(running_defrag(), &settings);
            let stop = watch::Sender::new(None);
            for number in signals {
                printer.handle_signal(*number, &stop);
            }
            assert_eq!(stop.borrow().map(|request| request.mode), Some(mode), "{signals:?}");
            assert_eq!(printer.signals[0].0, signals[0], "the exit code names the first one");
        }
        assert!(is_second_request(TERMINATE, REPEAT_TIME) && !is_second_request(HANGUP, REPEAT_TIME));
    }

    #[test]
    fn narrow_terminal_shows_the_text_without_the_bar() {
        let line = "[#...] 0/1  save  7 MiB";
        assert_eq!(
            [23, 22, 9].map(|width| fit_bar("[#...]", "0/1  save  7 MiB", width)),
            [line, "0/1  save  7 MiB", "0/1  save"]
        );
    }

    #[test]
    fn progress_bar_shows_step_and_share() {
        let mut operation = running_defrag();
        let titles: Vec<_> = operation.steps.iter().map(|(step, _)| step.title.clone()).collect();
        let bar = |operation: &Operation, seconds| {
            let (bar, text) = format_bar(operation, Duration::from_secs(seconds), true);
            (bar.matches('#').count(), text)
        };
        assert_eq!(bar(&operation, 0), (0, "0/3  ".into()));

        operation.apply(OperationEvent::StepStarted { step: 0, at: test_time() }, test_time());
        assert_eq!(bar(&operation, 4), (0, format!("0/3  {}  4 s", titles[0])), "a guess has no share");

        let stats =
            StepStats { took_ms: Some(10_000), after: operation.steps[0].0.after, ..StepStats::default() };
        operation.apply(OperationEvent::StepEnded { step: 0, end: StepOutcome::Done, stats }, test_time());
        operation.apply(OperationEvent::StepStarted { step: 1, at: test_time() }, test_time());
        assert_eq!(bar(&operation, 0).0, BAR_WIDTH / 3);
        assert_eq!(bar(&operation, 5), (BAR_WIDTH / 2, format!("1/3  {}  5 s of ~10 s", titles[1])));
    }

    #[test]
    fn bar_of_a_running_step_ends_at_90_percent() {
        let mut operation = running_defrag();
        operation.steps.truncate(1);
        operation.apply(OperationEvent::StepStarted { step: 0, at: test_time() }, test_time());
        for (done, cells) in [(50, 10), (100, 18)] {
            operation.progress = Progress::Keys { done, of: 100 };
            assert_eq!(format_bar(&operation, Duration::ZERO, true).0.matches('#').count(), cells);
        }
    }
}
