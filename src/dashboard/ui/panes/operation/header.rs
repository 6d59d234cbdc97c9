//! Rows 2 and 3 of every screen while an operation runs, and on the Overview until its result was read.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::instructions;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::queries::operation_progress::{OperationProgress, StepProgress};
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, join_fitting, row, to_u16, width, wrap, wrap_to};
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::bar;
use crate::model::Sentence;
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::text::printable;
use crate::model::units::{age, latency, short_duration};
use crate::ops::Progress;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::plan::{PlanRequest, StepAction};
use crate::ops::table::StepKind;

/// The rows do not change with the text, so that nothing below moves.
const ROWS: u16 = 2;
/// The reason of a failure must be readable completely.
const MAX_ROWS: usize = 4;
const MAX_BAR_WIDTH: u16 = 28;
/// The bar leaves this many columns for the position, so that its length never changes.
const POSITION_WIDTH: u16 = 26;

/// Returns 0 without an operation.
pub fn height(state: &State, columns: u16) -> u16 {
    let operation = state.shown.operations.on_screen(state.screen);
    operation.map_or(0, |operation| to_u16(result_lines(state, operation, columns).len()).max(ROWS))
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
    let name = short_title(state, operation);
    let style = match &operation.end {
        None => {
            let progress = OperationProgress::new(&state.shown, operation);
            draw_position(canvas, area, &name, &progress);
            let (text, style) = if operation.is_stopping {
                (format!("stops {}", state.shown.plain_text(stop_point(operation))), theme.warning)
            } else {
                (detail(state, operation, &progress), theme.text)
            };
            canvas.text(row(area, 1), 1, &text, style);
            return ROWS;
        }
        Some((end, _)) => result_style(theme, end, operation),
    };
    let x = canvas.text(area, 1, &name, theme.strong) + 2;
    let lines = result_lines(state, operation, area.width);
    for (y, line) in (0..).zip(&lines) {
        canvas.text(row(area, y), if y == 0 { x } else { 1 }, line, style);
    }
    canvas.right(
        Rect { width: area.width.saturating_sub(1), ..area },
        &end_time(state, operation),
        theme.muted,
    );
    to_u16(lines.len()).max(ROWS)
}

/// Draws the progress or the result of another tool. Returns the number of used rows.
pub fn draw_watched(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, run: &WatchedRun) -> u16 {
    let theme = canvas.theme;
    let progress = OperationProgress::of_watched(&state.shown, run);
    let client = run.client().map_or_else(|| "another client".into(), |client| client.to_string());
    let x = canvas.text(area, 1, &format!("Defragmentation by {client}"), theme.strong) + 2;
    let done = progress.defragmentations().filter(|step| step.is_done()).count();
    let members = format!("{done} of {} done", state.shown.view.voter_count().max(done));
    let time = short_duration(progress.elapsed);
    if run.steps.iter().any(Defragmentation::is_running) {
        canvas.text(area, x, &format!("running for {time}, {members}"), theme.accent);
    } else if progress.is_running {
        // The tool may have exited, or may continue with the next member.
        canvas.text(area, x, &members, theme.accent);
    } else {
        let style = if done == progress.steps.len() { theme.ok } else { theme.warning };
        canvas.text(area, x, &format!("{members} in {time}"), style);
        canvas.right(Rect { width: area.width.saturating_sub(1), ..area }, &close_key(state), theme.accent);
    }
    if done > 0 {
        let longest = longest_silence(state, &progress).unwrap_or_default();
        canvas.text(row(area, 1), 1, &format!("{} reclaimed, {longest}", progress.reclaimed()), theme.text);
    }
    ROWS
}

fn result_style(theme: &Theme, end: &OperationOutcome, operation: &Operation) -> Style {
    match end {
        OperationOutcome::Done if operation.held_snapshot().is_none() => theme.ok,
        OperationOutcome::Done | OperationOutcome::StoppedByUser(_) => theme.warning,
        _ => theme.critical,
    }
}

/// Draws the start of a result in one row, below the critical finding that has replaced it.
pub fn draw_result_line(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, operation: &Operation) {
    let Some((end, _)) = &operation.end else { return };
    let x = canvas.text(line, 1, &short_title(state, operation), canvas.theme.strong) + 2;
    let text = join_fitting(&result(state, end, operation), line.width.saturating_sub(x));
    canvas.text(line, x, &text, result_style(canvas.theme, end, operation));
}

/// Draws the name of a running operation, its progress bar, and a text such as `2 of 3, about 20 s left`.
pub fn draw_position(canvas: &mut ThemedBuffer<'_>, line: Rect, name: &str, progress: &OperationProgress) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let name = glyphs.fit_middle(name, line.width / 2);
    let x = canvas.text(line, 1, &name, theme.strong) + 2;
    let length = line.width.saturating_sub(x + POSITION_WIDTH).min(MAX_BAR_WIDTH);
    let done = bar::cells(progress.share(), length);
    let filled = glyphs.block.repeat(done.into());
    let rest = glyphs.shades[0].repeat((length - done).into());
    let x = canvas.spans(line, x, &[(&filled, theme.accent), (&rest, theme.muted), ("  ", theme.text)]);
    canvas.text(line, x, &join_fitting(&position(progress), line.width.saturating_sub(x)), theme.text);
}

fn close_key(state: &State) -> String {
    format!("{} close", state.keymap.first(ActionId::Back))
}

fn end_time(state: &State, operation: &Operation) -> String {
    operation.end.as_ref().map_or_else(String::new, |(_, at)| state.format_time(*at, "at %H:%M:%S"))
}

/// Returns the result of an operation that has ended. The first row stands beside its name.
fn result_lines(state: &State, operation: &Operation, columns: u16) -> Vec<String> {
    let Some((end, _)) = &operation.end else { return Vec::new() };
    let first = columns
        .saturating_sub(width(&short_title(state, operation)) + width(&end_time(state, operation)) + 6);
    let below = columns.saturating_sub(width(&close_key(state)) + 4);
    wrap_result(&result(state, end, operation), first, below)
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
        beside = joined;
        rest = others;
    }
    if !beside.is_empty() && rest.len() < MAX_ROWS && width(&rest.join(", ")) > room {
        let below = rest.iter().flat_map(|part| wrap(part, room));
        return std::iter::once(beside).chain(below).take(MAX_ROWS).collect();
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
fn short_title(state: &State, operation: &Operation) -> String {
    let plan = &operation.plan;
    state.shown.plain_text(plan.title.clone().without_cluster(&plan.cluster_name))
}

/// Returns a text such as `after m2`. A defragmentation is named by its member alone.
pub fn stop_point(operation: &Operation) -> Sentence {
    operation
        .safe_point_with(|step| step.defragmented_name().map_or_else(|| step.title.clone(), Sentence::from))
}

/// A rolling defragmentation counts its members, and any other operation its steps.
fn position(progress: &OperationProgress) -> Vec<String> {
    let is_rolling = progress.defragmentations().next().is_some()
        && progress.steps.iter().all(|s| s.action.is_rolling() || s.action.kind() == StepKind::Snapshot);
    let counted = progress.steps.iter().filter(|s| !is_rolling || s.action.defragmented_member().is_some());
    let all = counted.clone().count();
    let ended = counted.filter(|s| s.is_ended()).count();
    let is_saving = progress.steps.iter().any(|s| s.action.kind() == StepKind::Snapshot && !s.is_ended());
    let number = if is_rolling && is_saving {
        Some("snapshot first".into())
    } else {
        (all > 1).then(|| format!("{} of {all}", (ended + 1).min(all)))
    };
    let left = progress.left().map(|left| format!("about {} left", age(round_up(left))));
    number.into_iter().chain(left).collect()
}

fn round_up(left: Duration) -> Duration {
    Duration::from_secs(left.as_secs().saturating_add(u64::from(left.subsec_nanos() > 0)))
}

/// Returns the progress of the running step, what the operation waits for, or the size that it has reclaimed.
fn detail(state: &State, operation: &Operation, progress: &OperationProgress) -> String {
    if state.shown.operations.is_starting {
        return "starting: checking for other operations".into();
    }
    let current =
        operation.steps.iter().find(|(_, s)| matches!(s, StepState::Running(_) | StepState::Settling(..)));
    match (current, &operation.waiting) {
        (Some((step, StepState::Running(_))), None) if !step.action.is_rolling() => {
            let since = operation.current().map_or(Duration::ZERO, |(_, _, at)| state.shown.time_since(at));
            let known = if operation.progress == Progress::Unknown {
                age(since)
            } else {
                operation.progress.to_string()
            };
            return format!("{}: {known}", state.shown.plain_text(&step.title));
        }
        _ if !instructions::pending(state).is_empty() => {
            return format!("start the new member now: {} shows how", state.keymap.first(ActionId::Explain));
        }
        (_, Some(reason)) => return format!("waiting: {}", state.shown.plain_text(reason)),
        _ => {}
    }
    reclaimed(progress)
}

/// Returns a text such as `347 MiB of 1.03 GiB reclaimed`. It is empty without a defragmentation.
pub fn reclaimed(progress: &OperationProgress) -> String {
    let reclaimed = progress.reclaimed();
    match progress.reclaimable() {
        _ if progress.defragmentations().next().is_none() => String::new(),
        Some(all) => format!("{reclaimed} of {all} reclaimed"),
        None => format!("{reclaimed} reclaimed"),
    }
}

/// Returns a text such as `done in 7 s`, `1.52 GiB reclaimed`, `longest time without response 2.1 s (m3)`.
fn result(state: &State, end: &OperationOutcome, operation: &Operation) -> Vec<String> {
    let progress = OperationProgress::new(&state.shown, operation);
    let mut parts = vec![match end {
        OperationOutcome::Done => format!("done in {}", short_duration(progress.elapsed)),
        other => state.shown.plain_text(other.describe()),
    }];
    if let Some(held) = operation.held_snapshot() {
        parts.push(format!("but {}", held.drop));
        parts.push(format!("the previous snapshot is held: {}", name_of(&held.file)));
    }
    if let Some(error) = &operation.journal_error {
        parts.push(format!("warning: {}", printable(error)));
    }
    if operation.held_snapshot().is_some() && matches!(operation.plan.request, PlanRequest::Snapshot { .. }) {
        return parts;
    }
    if progress.defragmentations().any(StepProgress::is_done) {
        parts.push(format!("{} reclaimed", progress.reclaimed()));
    }
    if progress.steps.iter().any(|s| s.is_done() && matches!(s.action, StepAction::Delete { .. })) {
        parts.push(if state.shown.view.has_no_space() {
            format!("to free the space: {} recover", state.keymap.first(ActionId::Recover))
        } else {
            format!(
                "to free the space: {} compact (keep 0), {} defragment",
                state.keymap.first(ActionId::Compact),
                state.keymap.first(ActionId::RollingDefrag)
            )
        });
    }
    // After a recovery this matters more than the notes, which the log has.
    if let Some(cause) = operation.nospace_cause() {
        let has_written = *end == OperationOutcome::Done && operation.plan.has_step(StepKind::TestWrite);
        parts.push(format!("{}{}", if has_written { "writes work; " } else { "" }, printable(cause)));
        return parts;
    }
    parts.extend(operation.result_notes().map(|note| printable(&state.shown.plain_text(note)).into_owned()));
    // Other plans need the rows, and have the file in their log.
    if matches!(operation.plan.request, PlanRequest::Snapshot { .. } | PlanRequest::Compact(_))
        && let Some((_, StepState::Ended(_, stats))) = operation.steps.first()
        && let Some((name, directory)) =
            stats.file.as_deref().and_then(|file| file.file_name().zip(file.parent()))
    {
        let texts = [
            format!("saved and verified: {}", name.display()),
            format!("in {}", directory.join("").display()),
        ];
        parts.extend(texts.map(|text| printable(&text).into_owned()));
    }
    parts.extend(longest_silence(state, &progress));
    parts
}

fn longest_silence(state: &State, progress: &OperationProgress) -> Option<String> {
    let (silence, member) = progress.longest_silence()?;
    Some(format!("longest time without response {} ({})", latency(silence), state.shown.view.name_of(member)))
}
