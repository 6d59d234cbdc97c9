//! A row for each step, with its sizes and its effect on clients.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::panes::members::lag;
use crate::dashboard::ui::style::{Mark, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns};
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, join_fitting, marked, muted, spans, styled, wrap_to,
};
use crate::dashboard::ui::text::names::{name_of, render_stored};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::history::series::after;
use crate::diagnose::signals::names;
use crate::model::cluster::upgrade::release_of;
use crate::model::units::{age, latency, short_duration, thousands};
use crate::model::{MemberView, Severity};
use crate::ops::EngineTimeouts;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::conditions::MAX_LAG;
use crate::ops::progress::StepProgress;

const fn is_current(state: &StepState) -> bool {
    matches!(state, StepState::Running(_) | StepState::Settling(..))
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface, operation: &Operation) {
    let steps = state.shown.progress_of(operation).steps;
    let member =
        |step: &StepProgress| -> Option<&MemberView> { state.shown.evidence().member(step.action.member()?) };
    let name = |step: &StepProgress| match (member(step), step.action.member_change()) {
        (m, Some(change)) if !m.is_some_and(|m| m.listed) => {
            spans![if change.member().is_some() { "old" } else { "new" }]
        }
        (m, _) => m.and_then(|m| m.id).map_or_else(|| spans!["all"], |id| name_of(state, id)),
    };
    let mut columns = vec![
        Column::left("STEP", Priority::Essential, describe),
        Column::left("MEMBER", Priority::Essential, name).cut_middle(6),
    ];
    if steps.iter().any(|step| step.action.member_change().is_some()) {
        columns.extend([
            Column::left("ROLE", Priority::High, |step| value(member(step).and_then(|m| m.role.label()))),
            Column::left("STATE", Priority::VeryHigh, |step| value(member(step).map(|m| m.state.label()))),
            Column::left("VERSION", Priority::Medium, |step| value(member(step).and_then(release_of))),
        ]);
    } else {
        let after = |step: &StepProgress| {
            value(step.after.map(|size| format!("{}{size}", if step.is_ended() { "" } else { "~" })))
        };
        columns.extend([
            Column::right("BEFORE", Priority::VeryHigh, |step: &StepProgress| value(step.before)),
            Column::right("AFTER", Priority::VeryHigh, after),
            Column::right("STALL", Priority::VeryHigh, stall),
            Column::right("LATENCY OF THE OTHERS", Priority::VeryLow, |step: &StepProgress| {
                value(slowest_other(state, step).map(latency))
            }),
        ]);
    }
    columns.push(Column::right("LAG", Priority::Low, |step| {
        lag(member(step).filter(|m| m.state.is_responding()).and_then(|m| m.lag))
    }));
    let mut table = TablePane::new(bold("Steps"), columns, &steps);
    let current = steps.iter().position(|step| is_current(&step.state));
    let next = steps.iter().position(|step| step.state == StepState::Pending);
    table.list.position = current.or(next).unwrap_or(steps.len().saturating_sub(1));
    table.footnotes = wrap_to(condition(state, operation, text_columns(area)), text_columns(area), 2);
    table.draw(state, area, surface);
}

pub fn mark(outcome: &StepOutcome) -> Mark {
    if outcome.severity() == Severity::Note { Mark::Done } else { outcome.severity().into() }
}

fn describe(step: &StepProgress) -> StyledLine {
    let label = step.action.label();
    match &step.state {
        StepState::Pending => marked(Mark::Waiting, label),
        StepState::Running(_) => marked(Mark::Running, label),
        StepState::Settling(..) => marked(Mark::Running, "catching up"),
        StepState::Ended(outcome, _) if mark(outcome) == Mark::Done => marked(Mark::Done, label),
        StepState::Ended(outcome, _) => marked(mark(outcome), format!("{label}: {}", outcome.describe().0)),
    }
}

/// Returns a text such as `1.9 s of ~2 s`, `~2 s` before the step and `2.1 s` after it.
fn stall(step: &StepProgress) -> StyledLine {
    // Nothing shows when the stall of a non-blocking defragmentation starts.
    if let Some(forecast) = step.forecast.filter(|forecast| forecast.stall_percent.is_some())
        && !step.is_ended()
    {
        return format!("~{}", short_duration(forecast.longest())).into();
    }
    let estimate =
        step.action.defragmented_member().and(step.estimate).map(|e| format!("~{}", short_duration(e)));
    value(match (&step.state, step.silence().map(latency), estimate) {
        (StepState::Running(_), Some(stall), Some(estimate)) => Some(format!("{stall} of {estimate}")),
        (StepState::Pending, _, estimate) => estimate,
        (_, stall, _) => stall,
    })
}

/// Returns the longest response time of the other members during the step.
fn slowest_other(state: &State, step: &StepProgress) -> Option<Duration> {
    let (member, [from, to]) = step.action.member().zip(step.span)?;
    let others = state.shown.evidence().members.iter().filter_map(|m| m.id).filter(|id| *id != member);
    let periods = others.flat_map(|id| after(state.shown.history().periods(id, names::RESPONSE_TIME), from));
    let own = periods.filter(|period| period.from >= from && period.to <= to);
    Duration::try_from_secs_f64(own.map(|period| period.max).reduce(f64::max)?).ok()
}

/// Returns what must be true before the next step.
fn condition(state: &State, operation: &Operation, columns: u16) -> Option<StyledLine> {
    if !operation.is_running() {
        return None;
    }
    if let Some(reason) = &operation.waiting {
        return Some(styled(spans!["waiting: ", render_stored(state, reason)], WARNING));
    }
    let (current, _) = operation.steps.iter().find(|(_, state)| is_current(state))?;
    let conditions = [
        spans!["then wait until ", name_of(state, current.action.defragmented_member()?), " responds"],
        "one leader".into(),
        format!("lag below {}", thousands(MAX_LAG)).into(),
        format!("at most {} without progress", age(EngineTimeouts::default().condition_timeout)).into(),
    ];
    Some(muted(join_fitting(conditions, ", ", columns)))
}
