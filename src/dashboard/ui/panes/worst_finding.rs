//! Draws the finding in rows 2 and 3, and the first step of a finding.

use crate::advice::next_step::{NextStep, Reader};
use crate::dashboard::state::queries::header_finding::has_unpolled_operation;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::text::keys::{key, possible_key};
use crate::dashboard::ui::text::lines::{
    StyledLine, first_fitting, hang_to, is_empty, marked, muted, spans, styled, to_u16, width,
};
use crate::dashboard::ui::text::names::{fit_sentence, render};
use crate::diagnose::Finding;
use crate::model::ConnectionFlags;

const NEXT: &str = "  next  ";

/// Returns two rows with a finding and its first step.
pub fn lines(state: &State, finding: &Finding, columns: u16) -> Vec<StyledLine> {
    let mark = Mark::from(finding.severity);
    let line = finding.full_line();
    let mut rows = hang_to(marked(mark, ""), styled(render(state, &line), mark.style()), columns, 2);
    // The operation may have done this step.
    let is_done = finding.next.action().is_some() && has_unpolled_operation(state);
    let Some(step) =
        first_step(state, finding, columns.saturating_sub(to_u16(NEXT.len()))).filter(|_| !is_done)
    else {
        return rows;
    };
    let step = spans![muted(NEXT), step];
    match &mut rows[..] {
        [_, end] if width(end) + width(&step) <= columns => end.spans.extend(step.spans),
        _ => {
            let short = fit_sentence(state, &line, columns.saturating_sub(2));
            // The start of a long reason says more than an almost empty row.
            let text = if width(&short) < columns / 3 { render(state, &line) } else { short };
            rows = vec![marked(mark, text), step];
        }
    }
    rows
}

/// Returns the steps of a finding, and the key of their action if that is possible now.
pub fn current_steps(state: &State, finding: &Finding) -> (NextStep, Option<String>) {
    let next = state.shown_steps(finding);
    let key = state.action_of_finding(finding).and_then(|id| possible_key(state, id));
    (next, key)
}

/// Returns the first step, and says where the rest is.
/// A part of a command can do harm, so a command that does not fit is left to the explanation.
pub fn first_step(state: &State, finding: &Finding, columns: u16) -> Option<StyledLine> {
    let (next, action_key) = current_steps(state, finding);
    let (first, others) = next.steps().split_first()?;
    let more = spans!["   ", key(state.keymap.first(ActionId::Explain)), muted(": details")];
    let reader = Reader::Dashboard { key: action_key.as_deref() };
    let whole = first.print(reader, &connection(state));
    let line = render(state, &whole);
    let fitting = first_fitting([spans![line.clone(), others.first().map(|_| more.clone())], line], columns);
    if !is_empty(&fitting) {
        return Some(fitting);
    }
    let text = if first.action().is_some() { whole } else { first.sentence() };
    let sentence = render(state, &text);
    if width(&sentence) <= columns {
        return Some(first_fitting([spans![sentence.clone(), more], sentence], columns));
    }
    Some(spans![fit_sentence(state, &text, columns.saturating_sub(width(&more))), more])
}

/// Returns the flags for a command on screen. A recording does not say how to reach its cluster.
pub fn connection(state: &State) -> ConnectionFlags {
    if state.mode.is_replay() {
        ConnectionFlags::unknown()
    } else {
        state.newest().evidence().connection.clone()
    }
}
