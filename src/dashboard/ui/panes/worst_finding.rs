//! The finding in rows 2 and 3, and the steps of a finding as the dashboard shows them.

use ratatui::layout::Rect;

use crate::advice::next_step::{Action, NextStep, Reader};
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::{ActionId, State, action_of};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, top, width, wrap, wrap_to};
use crate::dashboard::ui::widgets::labels::possible_key;
use crate::diagnose::{Finding, FindingKind, MemberKey};
use crate::model::{ConnectionFlags, Severity};

pub const INDENT: u16 = 3;
const NEXT: &str = "next  ";

/// Returns `None` if all findings are notes.
pub fn worst_problem(state: &State) -> Option<&Finding> {
    state.shown.findings.iter().find(|f| f.is_problem() && !is_being_repaired(state, f))
}

/// Returns the finding of the header: the worst one, unless an operation has its rows.
pub fn explained_finding(state: &State) -> Option<&Finding> {
    let worst = worst_problem(state)?;
    let operations = &state.shown.operations;
    // The operation of another process cannot go on in an outage, and may have ended unseen.
    if operations.running().is_some()
        || WatchedRun::on_screen(state).is_some()
        || operations.elsewhere().is_some() && state.shown.view.outage().is_none()
    {
        return None;
    }
    if operations.on_screen(state.screen).is_some() && !replaces_result(state, worst) {
        return None;
    }
    Some(worst)
}

/// The operation may have removed the cause. Only the next poll shows that, and a signal needs even longer.
fn replaces_result(state: &State, finding: &Finding) -> bool {
    let is_current = finding.parts().iter().any(Finding::is_failure)
        || !has_unpolled_operation(state) && !finding.has_own_times();
    finding.severity == Severity::Critical && is_current
}

/// Returns whether the findings do not know the result of the operation on screen.
fn has_unpolled_operation(state: &State) -> bool {
    let operation = state.shown.operations.on_screen(state.screen);
    operation.is_some_and(|operation| operation.end.as_ref().is_none_or(|(_, at)| state.shown.view.at <= *at))
}

/// Returns whether a running defragmentation is this finding or its next step. Its progress then says more.
pub fn is_being_repaired(state: &State, finding: &Finding) -> bool {
    if finding.is_single_defragmentation() {
        return WatchedRun::on_screen(state).is_some();
    }
    (finding.kind == FindingKind::Fragmentation || finding.next.action() == Some(&Action::Defragment))
        && shown_defragmentations(state)
            .is_some_and(|progress| progress.is_running || has_unpolled_operation(state))
}

/// Draws a finding and its first step. Returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, finding: &Finding) -> u16 {
    let room = area.width.saturating_sub(INDENT + 1);
    let line_rows = if width(&finding.line().to_string()) > room { 2 } else { 1 };
    let step_rows = area.height.saturating_sub(line_rows).max(1);
    let mut next = first_step(state, finding, room.saturating_sub(width(NEXT)), step_rows.into());
    // The operation may have done this step.
    if finding.next.action().is_some() && has_unpolled_operation(state) {
        next.clear();
    }
    let used = draw_line(canvas, top(area, area.height.saturating_sub(to_u16(next.len())).max(1)), finding);
    if !next.is_empty() {
        let rest = below(area, used);
        let x = canvas.text(rest, INDENT, NEXT, canvas.theme.muted);
        canvas.lines(rest, x, &next, canvas.theme.accent);
    }
    used + to_u16(next.len())
}

/// Draws the sentence of a finding. Returns the number of used rows.
pub fn draw_line(canvas: &mut ThemedBuffer<'_>, area: Rect, finding: &Finding) -> u16 {
    let style = canvas.theme.severity(finding.severity);
    let rows = wrap_to(
        &finding.full_line().to_string(),
        area.width.saturating_sub(INDENT + 1),
        area.height.max(1).into(),
    );
    canvas.text(area, 1, canvas.glyphs.severity(finding.severity), style);
    canvas.lines(area, INDENT, &rows, style);
    to_u16(rows.len())
}

/// Returns the steps of a finding, and the key of their action if that is possible now.
pub fn current_steps(state: &State, finding: &Finding) -> (NextStep, Option<String>) {
    let frees_space =
        matches!(finding.next.action(), Some(Action::Compact(_) | Action::Defragment | Action::Recover));
    let operations = &state.shown.operations;
    if frees_space
        && (operations.running().is_some()
            || operations.elsewhere().is_some_and(|other| other.since.is_some()))
    {
        return ("wait until the operation has finished".into(), None);
    }
    let view = &state.shown.view;
    let mut members = view
        .members
        .iter()
        .filter(|m| finding.members.is_empty() || finding.members.contains(&MemberKey::of(m)));
    let has_log = members.any(|m| view.log_of(m).is_some());
    let next = if has_log { finding.next.clone().with_log_screen() } else { finding.next.clone() };
    let key = action_of(&next)
        .filter(|id| *id != ActionId::Show(state.screen))
        .and_then(|id| possible_key(state, id));
    (next, key)
}

/// Returns the rows of the first step, and says where the rest is.
///
/// A part of a command can do harm. So a command that needs more than one row, or more than `max_rows` with
/// its text, is left to the explanation.
pub fn first_step(state: &State, finding: &Finding, columns: u16, max_rows: usize) -> Vec<String> {
    let (next, key) = current_steps(state, finding);
    let Some(first) = next.steps().first() else { return Vec::new() };
    let explain = state.keymap.first(ActionId::Explain);
    let count = next.steps().len();
    let hint = (count > 1).then(|| format!("({explain} shows {count} steps)"));
    let flags = connection(state);
    let (None, Some(command)) = (first.action(), first.command(&flags)) else {
        let text = first.print(Reader::Dashboard { key: key.as_deref() }, &flags).to_string();
        let rows = wrap_with(&text, &hint, columns);
        // The footer has the key too.
        return if rows.len() > max_rows.max(1) { wrap(&text, columns) } else { rows };
    };
    let rows = wrap_with(&format!("{}:", first.sentence()), [&command].into_iter().chain(&hint), columns);
    if width(&command) <= columns && rows.len() <= max_rows {
        return rows;
    }
    wrap_with(
        &first.sentence().to_string(),
        [&hint.unwrap_or_else(|| format!("({explain} shows the command)"))],
        columns,
    )
}

/// Wraps a text, and adds parts that must each stay in one row.
fn wrap_with<'a>(text: &str, parts: impl IntoIterator<Item = &'a String>, columns: u16) -> Vec<String> {
    let mut rows = wrap(text, columns);
    for part in parts {
        match rows.last_mut() {
            Some(row) if width(row).saturating_add(width(part)) < columns => *row += &format!(" {part}"),
            _ => rows.push(part.clone()),
        }
    }
    rows
}

/// Returns the flags for a command on screen. A recording does not say how to reach its cluster.
pub fn connection(state: &State) -> ConnectionFlags {
    if state.mode.is_replay() { ConnectionFlags::unknown() } else { state.newest().view.connection.clone() }
}
