//! The coach below the open screen. On a wide terminal, the changes in the lab stand beside it.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{Mark, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::keys::action_hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, hang, join_fitting, marked, muted, spans, styled, to_u16, wrap, wrap_to,
};
use crate::dashboard::ui::text::values::count;
use crate::dashboard::ui::widgets::grid::{beside, is_compact, spacing};
use crate::lab::view::{CoachEvent, CoachView, ScenarioState};
use crate::model::Ordered;

/// From this width on, the changes have a pane of their own.
const MIN_WIDTH_WITH_CHANGES: u16 = 120;

/// The texts of the coach get their rows in this order. The pane grows for those up to [`Self::Guidance`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TextRank {
    /// The task, or the state of the scenario.
    Task,
    /// The conclusion of the last step, and what is left to do.
    Feedback,
    /// No other action can start meanwhile.
    RunningAction,
    /// The symptom, where to look, and the newest hint.
    Guidance,
    LastChange,
    Mistake,
    SymptomAfterHint,
    EarlierHint,
}

/// Returns the area of the screen and the area of the coach.
pub fn split(state: &State, body: Rect) -> [Rect; 2] {
    let Some(coach) = state.shown.lesson() else { return [body, Rect::ZERO] };
    let columns = text_columns(panes(state, body)[0]);
    let essential = texts(coach)
        .into_iter()
        .filter(|(rank, _)| *rank <= TextRank::Guidance && *rank != TextRank::RunningAction);
    let needed = to_u16(essential.map(|(_, text)| wrap(text, columns).len()).sum::<usize>() + 2);
    let rows = needed.max(if is_compact(state) { 8 } else { 10 }).min(body.height * 2 / 3);
    body.layout(&Layout::vertical([Fill(1), Length(rows)]).spacing(spacing(state)))
}

fn panes(state: &State, area: Rect) -> [Rect; 2] {
    if area.width < MIN_WIDTH_WITH_CHANGES {
        [area, Rect::ZERO]
    } else {
        beside(state, area, [Fill(2), Fill(1)])
    }
}

/// The title of a mystery must not reveal its scenario.
pub fn coach_title(coach: &CoachView) -> StyledLine {
    let name = if coach.scenario == "mystery" { "a mystery" } else { &coach.title };
    title(format!("Coach: {name}"), muted(format!("step {} of {}", coach.step, coach.step_count)))
}

/// Returns a line for every state but "running".
pub fn describe_state(coach: &CoachView) -> Option<StyledLine> {
    match &coach.state {
        ScenarioState::Preparing(what) => Some(bold(format!("preparing: {what}"))),
        ScenarioState::Running | ScenarioState::Sandbox => None,
        ScenarioState::Solved => Some(marked(Mark::Done, "SOLVED")),
        ScenarioState::Lost(reason) => Some(marked(Mark::Critical, format!("LOST: {reason}"))),
    }
}

const fn is_over(coach: &CoachView) -> bool {
    matches!(coach.state, ScenarioState::Solved | ScenarioState::Lost(_))
}

pub fn change_lines(state: &State, change: &CoachEvent, columns: u16) -> Vec<StyledLine> {
    hang(muted(state.format_time(change.at, "%H:%M:%S ")), &change.line, columns)
}

/// Returns the texts in their order on screen.
fn texts(coach: &CoachView) -> Vec<(TextRank, StyledLine)> {
    let mut texts = Vec::from_iter(describe_state(coach).map(|text| (TextRank::Task, text)));
    texts.extend(coach.conclusion.iter().map(|text| (TextRank::Feedback, bold(marked(Mark::Done, text)))));
    if coach.state == ScenarioState::Running {
        texts.push((TextRank::Task, marked(Mark::Running, &coach.task)));
        if !coach.where_to_look.is_empty() {
            texts.push((TextRank::Guidance, muted(format!("look at {}", coach.where_to_look))));
        }
        texts.extend(
            coach
                .missing
                .iter()
                .map(|text| (TextRank::Feedback, styled(format!("not solved yet: {text}"), WARNING))),
        );
        for (number, hint) in (1..).zip(&coach.hints) {
            // The newest hint was just requested.
            let rank = if number == coach.hints.len() { TextRank::Guidance } else { TextRank::EarlierHint };
            texts.push((rank, spans![bold("hint: "), hint]));
        }
    }
    texts.extend(
        coach.running_action.iter().map(|text| (TextRank::RunningAction, bold(format!("running: {text}")))),
    );
    if !is_over(coach) && coach.step <= 1 {
        let rank = if coach.hints.is_empty() { TextRank::Guidance } else { TextRank::SymptomAfterHint };
        texts.push((rank, spans![&coach.symptom]));
    }
    texts.extend(coach.mistakes.iter().map(|text| (TextRank::Mistake, marked(Mark::Warning, text))));
    texts
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let Some(coach) = state.shown.lesson() else { return };
    let [area, changes] = panes(state, area);
    let inner = surface.pane(area, coach_title(coach), "");
    let mut texts = texts(coach);
    // Below the result, an earlier change would look like a part of it.
    let last = coach.changed.last().filter(|last| changes.is_empty() && (last.is_action || !is_over(coach)));
    texts.extend(last.map(|last| (TextRank::LastChange, muted(change_lines(state, last, u16::MAX).pop()))));
    let mut rows = vec![Vec::new(); texts.len()];
    let mut free = inner.height;
    for (i, (_, text)) in texts.into_iter().enumerate().ordered_by_key(|(_, (rank, _))| *rank) {
        if free > 0 {
            rows[i] = wrap_to(text, inner.width, free);
            free -= to_u16(rows[i].len());
        }
    }
    surface.lines(inner, rows.concat());
    let actions = match coach.state {
        ScenarioState::Solved => "try more",
        ScenarioState::Lost(_) => "try again",
        _ => "actions",
    };
    let keys = [
        action_hint(state, ActionId::Hint, format!("{} left", count(coach.hints_left, "hint"))),
        action_hint(state, ActionId::LabMenu, actions),
        action_hint(state, ActionId::Coach, if is_over(coach) { "what etcd did" } else { "details" }),
        action_hint(state, ActionId::LabShell, "shell"),
    ];
    surface.caption(area, join_fitting(keys, "  ", inner.width));

    let inner = surface.pane(changes, bold("Changes"), "");
    let newest = coach.changed.iter().rev().take(inner.height.into());
    surface.lines(inner, newest.flat_map(|change| change_lines(state, change, inner.width)));
}
