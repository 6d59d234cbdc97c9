//! Rows 2 and 3 of every screen while an operation runs, and on the Overview until its result was read.

use std::path::Path;
use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::instructions;
use crate::dashboard::state::operation_progress::{OperationProgress, StepProgress};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16, width, wrap, wrap_to};
use crate::dashboard::ui::theme::Theme;
use crate::model::AlarmKind;
use crate::model::text::printable;
use crate::model::units::{age, latency, short_duration};
use crate::ops::Progress;
use crate::ops::journal::OperationOutcome;
use crate::ops::operation::{Operation, StepState};
use crate::ops::plan::StepAction;

/// The rows do not change with the text, so that nothing below moves.
const ROWS: usize = 2;
/// The reason of a failure must be readable completely.
const MAX_ROWS: usize = 4;

/// Returns 0 without an operation.
pub fn height(state: &State, columns: u16) -> u16 {
    let operation = state.shown.operations.on_screen(state.screen);
    operation.map_or(0, |o| to_u16(OperationText::new(state, o, columns).lines.len()))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> u16 {
    let Some(operation) = state.shown.operations.on_screen(state.screen) else { return 0 };
    let used = draw_summary(state, canvas, area, operation);
    if !operation.is_running() {
        let keys = Rect { width: area.width.saturating_sub(1), ..row(area, 1) };
        canvas.right(keys, &close_key(state), canvas.theme.accent);
    }
    used
}

/// Returns the number of used rows.
pub fn draw_summary(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, operation: &Operation) -> u16 {
    let theme = canvas.theme;
    let text = OperationText::new(state, operation, area.width);
    let style = text_style(operation, theme);
    let detail_style = instructions::current(state).map_or(theme.text, |i| instructions::style(i, theme));
    let x = canvas.text(area, 1, &text.name, theme.strong) + 2;
    for (y, line) in (0..).zip(&text.lines) {
        canvas.text(
            row(area, y),
            x,
            line,
            if y == 0 || operation.end.is_some() { style } else { detail_style },
        );
    }
    let right = Rect { width: area.width.saturating_sub(1), ..area };
    canvas.right(right, &text.right, if operation.is_running() { theme.accent } else { theme.muted });
    to_u16(text.lines.len())
}

fn close_key(state: &State) -> String {
    format!("{} close", state.keymap.first(ActionId::Back))
}

fn text_style(operation: &Operation, theme: &Theme) -> Style {
    match &operation.end {
        None if operation.is_stopping => theme.warning,
        None => theme.text,
        Some((OperationOutcome::Done, _)) => theme.ok,
        Some((OperationOutcome::StoppedByUser(_), _)) => theme.warning,
        Some(_) => theme.critical,
    }
}

struct OperationText {
    name: String,
    lines: Vec<String>,
    /// This text says how to stop the operation, or when it finished.
    right: String,
}

impl OperationText {
    fn new(state: &State, operation: &Operation, columns: u16) -> Self {
        let name = short_title(operation);
        let progress = OperationProgress::new(&state.shown, operation);
        let right = match &operation.end {
            Some((_, at)) => format!("finished {}", state.format_time(*at, "%H:%M:%S")),
            // A recording cannot be stopped.
            None if state.replay.is_some() && !operation.is_stopping => String::new(),
            None if operation.is_stopping => format!("stops {}", stop_point(operation)),
            None => format!("{} stop {}", state.keymap.first(ActionId::Stop), stop_point(operation)),
        };
        let room = columns.saturating_sub(width(&name) + 4);
        let first = room.saturating_sub(width(&right) + 2);
        let mut lines = match &operation.end {
            None => vec![position(state, operation, &progress), detail(state, operation, &progress)],
            Some((end, _)) => {
                let below = room.saturating_sub(width(&close_key(state)) + 2);
                wrap_result(&result(state, end, &progress), first, below)
            }
        };
        lines.resize(lines.len().max(ROWS), String::new());
        Self { name, lines, right }
    }
}

/// The first row has less space. Breaks after a comma if possible.
fn wrap_result(parts: &[String], first: u16, room: u16) -> Vec<String> {
    let mut beside = String::new();
    let mut rest = parts;
    while let Some((part, others)) = rest.split_first() {
        let joined = if beside.is_empty() { part.clone() } else { format!("{beside}, {part}") };
        if width(&joined) > first {
            break;
        }
        (beside, rest) = (joined, others);
    }
    let mut rest = rest.join(", ");
    if beside.is_empty() {
        let mut words = wrap(&rest, first).into_iter();
        beside = words.next().unwrap_or_default();
        rest = words.collect::<Vec<_>>().join(" ");
    }
    let below = wrap_to(&rest, room, MAX_ROWS - 1).into_iter().filter(|line| !line.is_empty());
    std::iter::once(beside).chain(below).collect()
}

/// Returns the title without the cluster, which row 1 shows.
pub fn short_title(operation: &Operation) -> String {
    let plan = &operation.plan;
    without_cluster(&plan.title, &plan.cluster_name)
}

pub fn without_cluster(title: &str, cluster: &str) -> String {
    if cluster.is_empty() { title.to_owned() } else { title.replacen(&format!(" of {cluster}"), "", 1) }
}

/// Returns a text such as `after m2`. A defragmentation is named by its member alone.
fn stop_point(operation: &Operation) -> String {
    let point = operation.safe_point_with(|step| {
        step.action.defragmented_member().and(step.subject.only_member()).unwrap_or(&step.title)
    });
    point.split(';').next().unwrap_or_default().to_owned()
}

/// Returns a text such as `member 2 of 3, about 3 s left`.
fn position(state: &State, operation: &Operation, progress: &OperationProgress) -> String {
    if state.shown.operations.is_starting {
        return "starting: checking for other operations".into();
    }
    let is_rolling = operation.steps.iter().all(|(s, _)| s.action.is_rolling());
    let counted =
        || progress.steps.iter().filter(|s| !is_rolling || s.action.defragmented_member().is_some());
    let (all, ended) = (counted().count(), counted().filter(|s| s.is_ended()).count());
    let left = progress.left().map(|left| format!("about {} left", short_duration(round_up(left))));
    let word = if is_rolling && all > 0 { "member" } else { "step" };
    let number = (all > 1).then(|| format!("{word} {} of {all}", (ended + 1).min(all)));
    let parts: Vec<_> = number.into_iter().chain(left).collect();
    if parts.is_empty() { "running".into() } else { parts.join(", ") }
}

fn round_up(left: Duration) -> Duration {
    Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0))
}

/// Returns the progress of the running step, what the operation waits for, or the size that it has reclaimed.
fn detail(state: &State, operation: &Operation, progress: &OperationProgress) -> String {
    if let Some(instruction) = instructions::current(state) {
        return instruction.line.clone();
    }
    let current =
        operation.steps.iter().find(|(_, s)| matches!(s, StepState::Running(_) | StepState::Settling(..)));
    match (current, &operation.waiting) {
        (Some((step, _)), _) if step.action.restarted_member().is_some() => {
            return "checking the quorum".into();
        }
        (Some((step, StepState::Running(_))), _) if !step.action.is_rolling() => {
            let since = operation.current().map_or(Duration::ZERO, |(_, _, at)| state.shown.time_since(at));
            let known = if operation.progress == Progress::Unknown {
                age(since)
            } else {
                operation.progress.to_string()
            };
            return format!("{}: {known}", step.title);
        }
        _ if !instructions::pending(state).is_empty() => {
            return format!("start the new member now: {} shows how", state.keymap.first(ActionId::Explain));
        }
        (None, Some(reason)) => return format!("waiting: {reason}"),
        _ => {}
    }
    let reclaimed = progress.reclaimed();
    match progress.reclaimable() {
        _ if progress.defragmentations().next().is_none() => String::new(),
        Some(all) => format!("{reclaimed} of {all} reclaimed"),
        None => format!("{reclaimed} reclaimed"),
    }
}

/// Returns a text such as `done in 7 s`, `1.52 GiB reclaimed`, `longest time without response 2.1 s (m3)`.
fn result(state: &State, end: &OperationOutcome, progress: &OperationProgress) -> Vec<String> {
    let mut parts = vec![match end {
        OperationOutcome::Done => format!("done in {}", short_duration(progress.elapsed)),
        other => other.to_string(),
    }];
    if progress.defragmentations().any(StepProgress::is_done) {
        parts.push(format!("{} reclaimed", progress.reclaimed()));
    }
    if progress.steps.iter().any(|s| s.is_done() && matches!(s.action, StepAction::Delete { .. })) {
        let key = |id| state.keymap.first(id);
        parts.push(if state.shown.view.alarm_member_ids(AlarmKind::NoSpace).next().is_some() {
            format!("to free the space: {} recover", key(ActionId::Recover))
        } else {
            format!(
                "to free the space: {} compact (keep 0), {} defragment",
                key(ActionId::Compact),
                key(ActionId::RollingDefrag)
            )
        });
    }
    if let [StepProgress { state: StepState::Ended(_, measured), .. }] = &progress.steps[..]
        && let Some(name) = measured.file.as_deref().and_then(Path::file_name)
    {
        parts.push(format!("saved and verified: {}", printable(&name.to_string_lossy())));
    }
    // After a recovery it matters more that writes work.
    let tests_writes = progress.steps.iter().any(|s| matches!(s.action, StepAction::TestWrite { .. }));
    if tests_writes && *end == OperationOutcome::Done {
        parts.push("writes work".into());
    } else if let Some((silence, member)) = progress.longest_silence() {
        let name = state.shown.view.name_of(member);
        parts.push(format!("longest time without response {} ({name})", latency(silence)));
    }
    parts
}
