//! A row for each step, with its sizes and its effect on clients.

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::state::queries::operation_progress::{OperationProgress, StepProgress};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, join_fitting, to_u16, width, wrap_to};
use crate::dashboard::ui::panes::members;
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::table::{Column, Table, TableRow};
use crate::model::cluster::upgrade::release_of;
use crate::model::units::{age, latency, short_duration, thousands};
use crate::model::{MemberView, Role, Severity};
use crate::ops::EngineTimeouts;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::StepAction;
use crate::ops::plan::conditions::MAX_LAG;

struct StepRow {
    step: StepProgress,
    is_rolling: bool,
    is_next: bool,
}

type Cell<'a> = TableRow<'a, StepRow>;

const MEMBER: Column<StepRow> = Column::fitted("MEMBER", members::name_width, 0, member);
const ROLE: Column<StepRow> =
    Column::fitted("ROLE NOW", members::role_width, 3, |r| match r.member().map(|m| m.role) {
        Some(Role::Leader) => (format!("{} leader", r.glyphs.leader), r.theme.accent),
        Some(other) => (format!("  {}", other.label().unwrap_or(r.glyphs.dash)), r.theme.text),
        None => (format!("  {}", r.glyphs.dash), r.theme.muted),
    });
const STEP: Column<StepRow> = Column::left("STEP", 15, 0, step);
const LAG: Column<StepRow> = Column::fitted("LAG", members::lag_width, 4, |r: &Cell<'_>| {
    let lag = r.member().filter(|m| m.state.is_responding()).and_then(|m| m.lag);
    r.value_or_warning(lag.map(thousands), lag.is_some_and(|lag| lag > MAX_LAG))
})
.align_right();

/// Changes of the member list use these columns, because they change no size.
const MEMBER_COLUMNS: &[Column<StepRow>] = &[
    MEMBER,
    ROLE,
    STEP,
    Column::left("STATE", 13, 1, |r| r.value(r.member().map(|m| m.state.label()))),
    Column::left("VERSION", 8, 3, |r| r.value(r.member().and_then(release_of))),
    LAG,
];

const BEFORE: Column<StepRow> = Column::right("BEFORE", 9, 1, |r| r.value(r.row.step.before));
const AFTER: Column<StepRow> = Column::right("AFTER", 9, 1, |r| {
    let sign = if r.row.step.is_ended() { "" } else { "~" };
    r.value(r.row.step.after.map(|size| format!("{sign}{size}")))
});
const SILENCE: Column<StepRow> = Column::right("NO RESPONSE", 17, 1, silence);
const OTHERS: Column<StepRow> =
    Column::right("PING OF OTHERS", 14, 5, |r| r.value(r.row.step.slowest_other.map(latency)));

const COLUMNS: &[Column<StepRow>] = &[MEMBER, ROLE, STEP, BEFORE, AFTER, SILENCE, OTHERS, LAG];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, progress: &OperationProgress) {
    // A heading needs at least one step below it.
    if area.height < 2 {
        return;
    }
    let steps = &progress.steps;
    let is_rolling = steps.iter().all(|s| s.action.defragmented_member().is_some());
    let current =
        steps.iter().position(|s| matches!(s.state, StepState::Running(_) | StepState::Settling(..)));
    let next = steps.iter().position(|s| s.state == StepState::Pending);
    let at = current.or(next).unwrap_or(steps.len().saturating_sub(1));
    let rows: Vec<_> = (0..steps.len())
        .map(|i| StepRow { step: steps[i].clone(), is_rolling, is_next: next == Some(i) })
        .collect();
    let is_of_members = steps.iter().any(|s| matches!(s.action, StepAction::Member { .. }));
    let columns = if is_of_members { MEMBER_COLUMNS } else { COLUMNS };
    let mut table = Table::new(columns, &rows, "");
    table.list.position = at;
    table.list.has_selection = current.is_some();
    table.draw(state, canvas, area);
}

impl Cell<'_> {
    fn member(&self) -> Option<&MemberView> {
        self.state.shown.view.member(self.row.step.action.member()?)
    }
}

fn member(r: &Cell<'_>) -> StyledText {
    if let Some(change) = r.row.step.action.member_change()
        && !r.member().is_some_and(|m| m.listed)
    {
        return (if change.member().is_some() { "old" } else { "new" }.into(), r.theme.text);
    }
    match r.member() {
        Some(m) => (labels::name(r.state, m, members::name_width(r.state), r.glyphs), r.theme.strong),
        None => ("all".into(), r.theme.text),
    }
}

pub const fn mark(outcome: &StepOutcome, theme: &Theme, glyphs: &Glyphs) -> (&'static str, Style) {
    match outcome.severity() {
        Severity::Note => (glyphs.done, theme.ok),
        severity => (glyphs.severity(severity), theme.severity(severity)),
    }
}

fn step(r: &Cell<'_>) -> StyledText {
    let theme = r.theme;
    let glyphs = r.glyphs;
    let step = &r.row.step;
    let (mark, progress, style) = match &step.state {
        StepState::Pending if r.row.is_next => (" ", "next", theme.text),
        StepState::Pending => (" ", "planned", theme.muted),
        StepState::Running(_) => (glyphs.cursor, "defragmenting", theme.accent),
        StepState::Settling(..) => (glyphs.cursor, "catching up", theme.accent),
        StepState::Ended(outcome, _) => {
            let (mark, style) = mark(outcome, theme, glyphs);
            (mark, outcome.describe().0, style)
        }
    };
    let has_problem = matches!(&step.state, StepState::Ended(end, _) if end.severity() > Severity::Note);
    // The steps of a rolling defragmentation all have the same label.
    let word = if r.row.is_rolling || has_problem { progress } else { step.action.label() };
    (format!("{mark} {word}"), style)
}

/// Returns a text such as `1.9 s of ~2 s`, `~2 s` before the step and `2.1 s` after it.
fn silence(r: &Cell<'_>) -> StyledText {
    let step = &r.row.step;
    let estimate =
        step.action.defragmented_member().and(step.estimate).map(|e| format!("~{}", short_duration(e)));
    let silence = step.silence().map(latency);
    let text = match &step.state {
        StepState::Running(_) => match (silence, estimate) {
            (Some(silence), Some(estimate)) => Some(format!("{silence} of {estimate}")),
            (silence, _) => silence,
        },
        StepState::Pending => estimate,
        _ => silence,
    };
    r.value(text)
}

/// Draws what must be true before the next step. Returns the number of used rows.
pub fn draw_condition(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    operation: &Operation,
) -> u16 {
    if !operation.is_running() {
        return 0;
    }
    if let Some(reason) = &operation.waiting {
        let text = format!("waiting: {}", state.shown.plain_text(reason));
        let lines = wrap_to(&text, area.width.saturating_sub(2), area.height.max(1).into());
        canvas.lines(area, 1, &lines, canvas.theme.warning);
        return to_u16(lines.len());
    }
    let mut pending = operation.steps.iter().filter(|(_, s)| *s == StepState::Pending);
    let current =
        operation.steps.iter().find(|(_, s)| matches!(s, StepState::Running(_) | StepState::Settling(..)));
    let current = current.filter(|(step, _)| step.action.defragmented_member().is_some());
    let Some(now) = current.and_then(|(step, _)| member_name(state, &step.action)) else { return 0 };
    let before = match pending.next() {
        Some((next, _)) if next.action.defragmented_member().is_some() => {
            format!("before {}", member_name(state, &next.action).unwrap_or_default())
        }
        Some((next, _)) => format!("before \"{}\"", state.shown.plain_text(&next.title)),
        None => "at the end".into(),
    };
    let lag = format!("lag below {}", thousands(MAX_LAG));
    let conditions = [format!("{before}: wait until {now} responds"), "one leader".into(), lag];
    let x = canvas.text(area, 1, &join_fitting(&conditions, area.width - 1), canvas.theme.muted);
    let limit = format!("stops after {} without progress", age(EngineTimeouts::default().condition_timeout));
    if x + width(&limit) + 3 < area.width {
        canvas.right(Rect { width: area.width - 1, ..area }, &limit, canvas.theme.muted);
    }
    1
}

fn member_name(state: &State, action: &StepAction) -> Option<String> {
    action.member().map(|id| state.shown.view.name_of(id))
}
