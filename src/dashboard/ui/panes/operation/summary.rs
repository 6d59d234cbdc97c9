//! An operation in two rows: its progress while it runs, and then its result.

use std::time::Duration;

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::widgets::LineGauge;

use super::instructions;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::queries::header_finding::{has_deleted_keys, offers_full_compaction};
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{CRITICAL, FRAME, OK, PLAIN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, fit_middle, join, join_fitting, muted, spans, styled, width, wrap, wrap_to,
};
use crate::dashboard::ui::text::names::render_stored;
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::text::printable;
use crate::model::units::{age, latency, short_duration};
use crate::model::{Part, Sentence, Severity, V2Store, sentence};
use crate::ops::Progress;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::other_operation::OtherOperation;
use crate::ops::plan::PlanRequest;
use crate::ops::progress::{OperationProgress, StepProgress};
use crate::ops::table::StepKind;

const MAX_GAUGE_WIDTH: u16 = 48;
/// The gauge leaves this many columns for the position, so that its length never changes.
const POSITION_WIDTH: u16 = 28;

pub fn draw_own(state: &State, area: Rect, surface: &mut Surface, operation: &Operation) {
    if !operation.is_running() {
        return surface.lines(area, wrap_to(split_result(state, operation).0, area.width, area.height));
    }
    let progress = state.shown.progress_of(operation);
    let detail = if operation.is_stopping {
        styled(spans!["stops ", render_stored(state, stop_point(operation))], WARNING)
    } else {
        render_stored(state, detail(state, operation, &progress))
    };
    draw_progress(area, surface, short_title(state, operation), &progress, position(&progress), detail);
}

/// Draws the operation of another etcdtop.
pub fn draw_other(state: &State, area: Rect, surface: &mut Surface, other: &OtherOperation) {
    let cluster = state.session.cluster_name(state.shown.evidence().cluster_id);
    let title = bold(render_stored(state, other.title.clone().without_cluster(&cluster)));
    let step = other.step.as_ref().map(|step| render_stored(state, step));
    let Some(progress) = OperationProgress::of_other(other, state.shown.evidence(), state.shown.data_time)
    else {
        let first = join([Some(spans![title, " runs in another etcdtop"]), step], ": ");
        let since = other.since.map(|at| state.format_time(at, "since %H:%M:%S, "));
        return surface.lines(area, [first, spans![since, format!("by {}", other.by)]]);
    };
    let mut details = vec![spans![format!("runs in another etcdtop, by {}", other.by)]];
    if other.announcement.defragmentations.iter().any(|step| step.before.is_some()) {
        details.push(reclaimed(&progress).into());
    }
    let is_between_steps = !progress.steps.iter().any(|s| matches!(s.state, StepState::Running(_)));
    if is_between_steps {
        details.extend(step);
    }
    // Only the defragmentations are known, and a recovery has more steps.
    let position = if other.announcement.has_compaction || state.shown.evidence().has_no_space() {
        let done = progress.defragmentations().filter(|step| step.is_done()).count();
        vec![format!("{done} of {} defragmented", progress.steps.len())]
    } else {
        position(&progress)
    };
    draw_progress(area, surface, title, &progress, position, join_fitting(details, "; ", area.width));
}

fn draw_progress(
    area: Rect,
    surface: &mut Surface,
    title: StyledLine,
    progress: &OperationProgress,
    position: Vec<String>,
    detail: StyledLine,
) {
    let [first, second] = area.layout(&Layout::vertical([Length(1), Fill(1)]));
    let label = spans![fit_middle(title, area.width / 2), " "];
    let length = area.width.saturating_sub(POSITION_WIDTH).min(width(&label) + MAX_GAUGE_WIDTH);
    let [bar, rest] = first.layout(&Layout::horizontal([Length(length), Fill(1)]).spacing(2));
    let share = if progress.share().is_nan() { 0.0 } else { progress.share().clamp(0.0, 1.0) };
    let gauge = LineGauge::default().label(label).ratio(share).filled_symbol("━").unfilled_style(FRAME);
    surface.render(gauge, bar);
    surface.line(rest, join_fitting(position, ", ", rest.width));
    surface.line(second, detail);
}

/// Returns the progress or the result of another tool.
pub fn watched_lines(state: &State, run: &WatchedRun) -> [StyledLine; 2] {
    let progress = run.progress(&state.shown);
    let client = match run.client() {
        Some(address) => address.to_string(),
        None => "another client".into(),
    };
    let done = progress.defragmentations().filter(|step| step.is_done()).count();
    let members = format!("{done} of {} done", state.shown.evidence().voter_count().max(done));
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
    let first = spans![bold(format!("Defragmentation by {client}")), "  ", position];
    if done == 0 {
        return [first, StyledLine::default()];
    }
    let longest = longest_stall(state, &progress).map(|text| render_stored(state, text));
    [first, spans![format!("{} reclaimed, ", progress.reclaimed()), longest]]
}

fn close_key(state: &State) -> StyledLine {
    hint(state.keymap.first(ActionId::Back), "close")
}

/// Returns the title and the result of an operation. It is empty while the operation runs.
pub fn result_line(state: &State, operation: &Operation) -> StyledLine {
    let Some([outcome, details]) = outcome_and_details(state, operation) else { return spans![""] };
    with_title(state, operation, join([outcome, details], ", "))
}

/// Returns the part of the result for the two rows of the header, and the part that needs a pane.
pub fn split_result(state: &State, operation: &Operation) -> (StyledLine, Option<StyledLine>) {
    let fits = |line: &StyledLine| wrap(line.clone(), state.display.size.0.saturating_sub(2)).len() <= 2;
    let whole = result_line(state, operation);
    let Some([outcome, details]) = outcome_and_details(state, operation).filter(|_| !fits(&whole)) else {
        return (whole, None);
    };
    let start = with_title(state, operation, outcome);
    // The reason of a failure can be longer than the header.
    if fits(&start) { (start, Some(details)) } else { (start, Some(whole)) }
}

fn outcome_and_details(state: &State, operation: &Operation) -> Option<[StyledLine; 2]> {
    let (end, _) = operation.end.as_ref()?;
    let style = match end.severity() {
        Severity::Note if operation.held_snapshot().is_none() && v2_warning(state, operation).is_none() => OK,
        Severity::Note | Severity::Warning => WARNING,
        Severity::Critical => CRITICAL,
    };
    let mut parts = result(state, end, operation).into_iter().map(|part| render_stored(state, part));
    let outcome = styled(parts.next(), style);
    Some([outcome, styled(join(parts, ", "), if style == WARNING { WARNING } else { PLAIN })])
}

fn with_title(state: &State, operation: &Operation, result: StyledLine) -> StyledLine {
    let time = muted(operation.end.as_ref().map(|(_, at)| state.format_time(*at, "at %H:%M:%S")));
    join([short_title(state, operation), result, time, close_key(state)], "  ")
}

/// Returns the title without the cluster, which row 1 shows.
fn short_title(state: &State, operation: &Operation) -> StyledLine {
    bold(render_stored(state, operation.plan.title.clone().without_cluster(&operation.plan.cluster_name)))
}

/// Returns a text such as `after m2`. A defragmentation is named by its member alone.
pub fn stop_point(operation: &Operation) -> Sentence {
    operation.safe_point_with(|step| match step.defragmented_name() {
        Some(member) => member.into(),
        None => step.title.clone(),
    })
}

/// A rolling defragmentation counts its members, and any other operation its steps.
fn position(progress: &OperationProgress) -> Vec<String> {
    let is_rolling = progress.defragmentations().next().is_some()
        && progress.steps.iter().all(|s| s.action.is_rolling() || s.action.kind() == StepKind::Snapshot);
    let counted = progress.steps.iter().filter(|s| !is_rolling || s.action.defragmented_member().is_some());
    let all = counted.clone().count();
    let ended = counted.filter(|s| s.is_ended()).count();
    let is_saving = progress.steps.iter().any(|s| s.action.kind() == StepKind::Snapshot && !s.is_ended());
    let mut texts = Vec::new();
    if is_rolling && is_saving {
        texts.push("snapshot first".into());
    } else if all > 1 {
        texts.push(format!("{} of {all}", (ended + 1).min(all)));
    }
    if let Some(left) = progress.left() {
        texts.push(format!("about {} left", age(round_up(left))));
    }
    texts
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
    if let Some((step, StepState::Running(_))) = current
        && operation.waiting.is_none()
        && !step.action.is_rolling()
    {
        return sentence!("{}: {}", &step.title, step_progress(state, operation));
    }
    if !instructions::pending(state).is_empty() {
        return sentence!("start the new member now: {} shows how", key_of(state, ActionId::Explain));
    }
    match &operation.waiting {
        Some(reason) => sentence!("waiting: {}", reason),
        None => reclaimed(progress).into(),
    }
}

/// Returns the progress that the running step reports, or else its time so far.
fn step_progress(state: &State, operation: &Operation) -> String {
    if operation.progress != Progress::Unknown {
        return operation.progress.to_string();
    }
    age(operation.current().map_or(Duration::ZERO, |(_, _, at)| state.shown.time_since(at)))
}

fn key_of(state: &State, id: ActionId) -> Part {
    Part::Key(state.keymap.first(id))
}

/// Returns a text such as `347 MiB of 1.03 GiB reclaimed`. It is empty without a defragmentation.
fn reclaimed(progress: &OperationProgress) -> String {
    if progress.defragmentations().next().is_none() {
        return String::new();
    }
    let reclaimed = progress.reclaimed();
    match progress.reclaimable() {
        Some(all) => format!("{reclaimed} of {all} reclaimed"),
        None => format!("{reclaimed} reclaimed"),
    }
}

/// Returns a text such as `done in 7 s`, `1.52 GiB reclaimed`, `longest stall 2.1 s (m3)`.
fn result(state: &State, end: &OperationOutcome, operation: &Operation) -> Vec<Sentence> {
    let progress = state.shown.progress_of(operation);
    let mut parts = vec![match end {
        OperationOutcome::Done => format!("done in {}", short_duration(progress.elapsed)).into(),
        other => other.describe(),
    }];
    if state.shown.operations.history.operation_to_resume().is_some_and(|past| past.plan == operation.plan.id)
        && matches!(end, OperationOutcome::StoppedByUser(_))
    {
        parts.push(sentence!("{} resumes it", key_of(state, ActionId::Resume)));
    }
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
    if has_deleted_keys(state, operation) {
        parts.push(how_to_free_space(state));
    }
    // After a recovery this matters more than the notes, which the log has.
    if let Some(cause) = operation.nospace_cause() {
        let has_written = *end == OperationOutcome::Done && operation.plan.has_step(StepKind::TestWrite);
        parts.push(sentence!("{}{}", if has_written { "writes work; " } else { "" }, &*printable(cause)));
        return parts;
    }
    parts.extend(operation.result_notes().map(Sentence::from));
    parts.extend(saved_snapshot(operation));
    if operation.has_snapshot_without_leader() {
        parts.push("it may lack the newest writes: its member had no leader".into());
    }
    parts.extend(v2_warning(state, operation).map(Sentence::from));
    parts.extend(longest_stall(state, &progress));
    parts
}

/// The other plans change no v2 key, so their snapshot needs none.
fn v2_warning(state: &State, operation: &Operation) -> Option<&'static str> {
    if state.session.skips_v2_keys || !matches!(operation.plan.request, PlanRequest::Snapshot { .. }) {
        return None;
    }
    match operation.v2_store()? {
        V2Store::HasKeys => Some("it lacks the v2 keys"),
        V2Store::AccessDenied => Some("it may lack v2 keys"),
        V2Store::ApiOff | V2Store::Empty | V2Store::OnlyDirectories => None,
    }
}

fn how_to_free_space(state: &State) -> Sentence {
    if state.shown.evidence().has_no_space() {
        return sentence!("to free the space: {} recover", key_of(state, ActionId::Recover));
    }
    if !offers_full_compaction(state) {
        return "to free the space: compact with keep 0, then defragment".into();
    }
    sentence!(
        "to free the space: {} compact (keep 0), {} defragment",
        key_of(state, ActionId::Compact),
        key_of(state, ActionId::RollingDefrag)
    )
}

/// Returns the name and the directory of the file that the first step has saved.
fn saved_snapshot(operation: &Operation) -> Vec<Sentence> {
    // Other plans need the rows, and have the file in their log.
    if matches!(operation.plan.request, PlanRequest::Snapshot { .. } | PlanRequest::Compact(_))
        && let Some((_, StepState::Ended(_, stats))) = operation.steps.first()
        && let Some(file) = stats.file.as_deref()
        && let Some(name) = file.file_name()
        && let Some(directory) = file.parent()
    {
        let saved = format!("snapshot saved and verified: {}", name.display());
        let place = format!("in {}", directory.join("").display());
        return vec![Sentence::from(&*printable(&saved)), Sentence::from(&*printable(&place))];
    }
    Vec::new()
}

fn longest_stall(state: &State, progress: &OperationProgress) -> Option<Sentence> {
    let (silence, member) = progress.longest_silence()?;
    Some(sentence!("longest stall {} ({})", latency(silence), state.shown.evidence().named(member)))
}
