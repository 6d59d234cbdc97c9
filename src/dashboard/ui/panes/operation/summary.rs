//! An operation in two rows: its progress while it runs, and then its result.

use std::time::Duration;

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::widgets::LineGauge;

use super::instructions;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::queries::operation_progress::{OperationProgress, StepProgress};
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{CRITICAL, FRAME, OK, PLAIN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, fit_middle, join, join_fitting, muted, spans, styled, width, wrap_to,
};
use crate::dashboard::ui::text::names::render_stored;
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::text::printable;
use crate::model::units::{age, latency, short_duration};
use crate::model::{Part, Sentence, sentence};
use crate::ops::Progress;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::other_operation::OtherOperation;
use crate::ops::plan::{PlanRequest, StepAction};
use crate::ops::table::StepKind;

const MAX_GAUGE_WIDTH: u16 = 48;
/// The gauge leaves this many columns for the position, so that its length never changes.
const POSITION_WIDTH: u16 = 28;

pub fn draw_own(state: &State, area: Rect, surface: &mut Surface, operation: &Operation) {
    if !operation.is_running() {
        return surface.lines(area, wrap_to(result_line(state, operation), area.width, area.height));
    }
    let progress = OperationProgress::new(&state.shown, operation);
    let detail = if operation.is_stopping {
        styled(spans!["stops ", render_stored(state, stop_point(operation))], WARNING)
    } else {
        render_stored(state, detail(state, operation, &progress))
    };
    draw_progress(area, surface, short_title(state, operation), &progress, detail);
}

/// Draws the operation of another etcdtop.
pub fn draw_other(state: &State, area: Rect, surface: &mut Surface, other: &OtherOperation) {
    let cluster = state.session.cluster_name(state.shown.view.cluster_id);
    let title = bold(render_stored(state, other.title.clone().without_cluster(&cluster)));
    let step = other.step.as_ref().map(|step| render_stored(state, step));
    let Some(progress) = OperationProgress::of_other(&state.shown, other) else {
        let first = join([Some(spans![title, " runs in another etcdtop"]), step], ": ");
        let since = other.since.map(|at| state.format_time(at, "since %H:%M:%S, "));
        return surface.lines(area, [first, spans![since, format!("by {}", other.by)]]);
    };
    let has_sizes = other.announcement.defragmentations.iter().any(|step| step.before.is_some());
    let is_between_steps = !progress.steps.iter().any(|s| matches!(s.state, StepState::Running(_)));
    let details = [
        Some(format!("runs in another etcdtop, by {}", other.by).into()),
        has_sizes.then(|| reclaimed(&progress).into()),
        step.filter(|_| is_between_steps),
    ];
    draw_progress(area, surface, title, &progress, join_fitting(details, "; ", area.width));
}

fn draw_progress(
    area: Rect,
    surface: &mut Surface,
    title: StyledLine,
    progress: &OperationProgress,
    detail: StyledLine,
) {
    let [first, second] = area.layout(&Layout::vertical([Length(1), Fill(1)]));
    let label = spans![fit_middle(title, area.width / 2), " "];
    let length = area.width.saturating_sub(POSITION_WIDTH).min(width(&label) + MAX_GAUGE_WIDTH);
    let [bar, rest] = first.layout(&Layout::horizontal([Length(length), Fill(1)]).spacing(2));
    let share = if progress.share().is_nan() { 0.0 } else { progress.share().clamp(0.0, 1.0) };
    let gauge = LineGauge::default().label(label).ratio(share).filled_symbol("━").unfilled_style(FRAME);
    surface.render(gauge, bar);
    surface.line(rest, join_fitting(position(progress), ", ", rest.width));
    surface.line(second, detail);
}

/// Returns the progress or the result of another tool.
pub fn watched_lines(state: &State, run: &WatchedRun) -> [StyledLine; 2] {
    let progress = OperationProgress::of_watched(&state.shown, run);
    let client = run.client().map_or_else(|| "another client".into(), |client| client.to_string());
    let done = progress.defragmentations().filter(|step| step.is_done()).count();
    let members = format!("{done} of {} done", state.shown.view.voter_count().max(done));
    let time = short_duration(progress.elapsed);
    let position = if run.steps.iter().any(Defragmentation::is_running) {
        format!("running for {time}, {members}").into()
    } else if progress.is_running {
        // The tool may have exited, or may continue with the next member.
        members.into()
    } else {
        let style = if done == progress.steps.len() { OK } else { WARNING };
        spans![styled(format!("{members} in {time}"), style), "   ", close_key(state)]
    };
    let longest = longest_stall(state, &progress).map(|text| render_stored(state, text));
    let result = (done > 0).then(|| spans![format!("{} reclaimed, ", progress.reclaimed()), longest]);
    [spans![bold(format!("Defragmentation by {client}")), "  ", position], spans![result]]
}

fn close_key(state: &State) -> StyledLine {
    hint(state.keymap.first(ActionId::Back), "close")
}

/// Returns the title and the result of an operation. It is empty while the operation runs.
pub fn result_line(state: &State, operation: &Operation) -> StyledLine {
    let Some((end, at)) = &operation.end else { return spans![""] };
    let style = match end {
        OperationOutcome::Done if operation.held_snapshot().is_none() => OK,
        OperationOutcome::Done | OperationOutcome::StoppedByUser(_) => WARNING,
        _ => CRITICAL,
    };
    let mut parts = result(state, end, operation).into_iter().map(|part| render_stored(state, part));
    let outcome = styled(parts.next(), style);
    let details = styled(join(parts, ", "), if style == WARNING { WARNING } else { PLAIN });
    let time = muted(state.format_time(*at, "at %H:%M:%S"));
    join([short_title(state, operation), join([outcome, details], ", "), time, close_key(state)], "  ")
}

/// Returns the title without the cluster, which row 1 shows.
fn short_title(state: &State, operation: &Operation) -> StyledLine {
    bold(render_stored(state, operation.plan.title.clone().without_cluster(&operation.plan.cluster_name)))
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
fn detail(state: &State, operation: &Operation, progress: &OperationProgress) -> Sentence {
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
            sentence!("{}: {known}", &step.title)
        }
        _ if !instructions::pending(state).is_empty() => {
            sentence!(
                "start the new member now: {} shows how",
                Part::Key(state.keymap.first(ActionId::Explain))
            )
        }
        (_, Some(reason)) => sentence!("waiting: {}", reason),
        _ => reclaimed(progress).into(),
    }
}

/// Returns a text such as `347 MiB of 1.03 GiB reclaimed`. It is empty without a defragmentation.
fn reclaimed(progress: &OperationProgress) -> String {
    let reclaimed = progress.reclaimed();
    match progress.reclaimable() {
        _ if progress.defragmentations().next().is_none() => String::new(),
        Some(all) => format!("{reclaimed} of {all} reclaimed"),
        None => format!("{reclaimed} reclaimed"),
    }
}

/// Returns a text such as `done in 7 s`, `1.52 GiB reclaimed`, `longest stall 2.1 s (m3)`.
fn result(state: &State, end: &OperationOutcome, operation: &Operation) -> Vec<Sentence> {
    let progress = OperationProgress::new(&state.shown, operation);
    let mut parts = vec![match end {
        OperationOutcome::Done => format!("done in {}", short_duration(progress.elapsed)).into(),
        other => other.describe(),
    }];
    if let Some(held) = operation.held_snapshot() {
        parts.push(sentence!("but {}", held.loss.to_string()));
        parts.push(sentence!("the previous snapshot is held: {}", name_of(&held.file)));
    }
    if let Some(error) = &operation.journal_error {
        parts.push(sentence!("warning: {}", &*printable(error)));
    }
    if operation.held_snapshot().is_some() && matches!(operation.plan.request, PlanRequest::Snapshot { .. }) {
        return parts;
    }
    if progress.defragmentations().any(StepProgress::is_done) {
        parts.push(sentence!("{} reclaimed", progress.reclaimed().to_string()));
    }
    if progress.steps.iter().any(|s| s.is_done() && matches!(s.action, StepAction::Delete { .. })) {
        let key = |id| Part::Key(state.keymap.first(id));
        parts.push(if state.shown.view.has_no_space() {
            sentence!("to free the space: {} recover", key(ActionId::Recover))
        } else {
            let [compact, defragment] = [ActionId::Compact, ActionId::RollingDefrag].map(key);
            sentence!("to free the space: {} compact (keep 0), {} defragment", compact, defragment)
        });
    }
    // After a recovery this matters more than the notes, which the log has.
    if let Some(cause) = operation.nospace_cause() {
        let has_written = *end == OperationOutcome::Done && operation.plan.has_step(StepKind::TestWrite);
        parts.push(sentence!("{}{}", if has_written { "writes work; " } else { "" }, &*printable(cause)));
        return parts;
    }
    parts.extend(operation.result_notes().map(Sentence::from));
    // Other plans need the rows, and have the file in their log.
    if matches!(operation.plan.request, PlanRequest::Snapshot { .. } | PlanRequest::Compact(_))
        && let Some((_, StepState::Ended(_, stats))) = operation.steps.first()
        && let Some((name, directory)) =
            stats.file.as_deref().and_then(|file| file.file_name().zip(file.parent()))
    {
        let texts = [
            format!("snapshot saved and verified: {}", name.display()),
            format!("in {}", directory.join("").display()),
        ];
        parts.extend(texts.map(|text| Sentence::from(&*printable(&text))));
    }
    parts.extend(longest_stall(state, &progress));
    parts
}

fn longest_stall(state: &State, progress: &OperationProgress) -> Option<Sentence> {
    let (silence, member) = progress.longest_silence()?;
    Some(sentence!("longest stall {} ({})", latency(silence), state.shown.view.named(member)))
}
