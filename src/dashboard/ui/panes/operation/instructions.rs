//! How the user starts the new member that the running operation waits for.

use crate::advice::guide::GuideLine;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{StyledLine, bold, hang, wrap};
use crate::dashboard::ui::text::names::render;
use crate::ops::operations::member::checks::has_started;

pub const TITLE: &str = "Start the new member";

/// Returns nothing once the learner has started, because it must keep its data then.
pub fn pending(state: &State) -> &[GuideLine] {
    let is_started = state.shown.evidence().members.iter().any(|m| m.listed && m.learner && has_started(m));
    let waiting =
        state.shown.operations.running().filter(|operation| operation.has_new_learner() && !is_started);
    waiting.map_or(&[], |operation| &operation.plan.instructions)
}

/// A flag or a variable is indented.
pub fn wrap_guide(state: &State, guide: &[GuideLine], columns: u16) -> Vec<StyledLine> {
    let rows = guide.iter().flat_map(|line| match line {
        GuideLine::Text(text) => wrap(render(state, text), columns),
        GuideLine::Code(code) => hang("  ", bold(code.to_string()), columns),
    });
    rows.collect()
}

/// Returns the instructions that fit completely, each with its flags or variables.
pub fn fitting(state: &State, columns: u16, rows: u16) -> Vec<StyledLine> {
    let all = wrap_guide(state, pending(state), columns);
    if all.len() <= rows.into() {
        return all;
    }
    let mut lines = Vec::new();
    for instruction in pending(state).chunk_by(|_, next| matches!(next, GuideLine::Code(_))) {
        let more = wrap_guide(state, instruction, columns);
        if lines.len() + more.len() >= rows.into() {
            break;
        }
        lines.extend(more);
    }
    lines.push(hint(state.keymap.first(ActionId::Explain), "shows all instructions"));
    lines
}
