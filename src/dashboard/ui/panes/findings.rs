//! Findings with their next steps.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::advice::next_step::{Action, NextStep, Reader};
use crate::dashboard::state::observation::operations::is_outage;
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::state::{ActionId, State, action_of};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, width, wrap, wrap_to};
use crate::dashboard::ui::widgets::labels::{count, possible_key};
use crate::diagnose::{Finding, MemberKey, RuleId};
use crate::model::units::{age, time_between};
use crate::model::{ConnectionFlags, Severity, VerdictKind};

/// The explanation lists the other findings that have ended.
const MAX_ENDED: usize = 2;
const INDENT: u16 = 3;
pub const NEXT: &str = "next  ";
/// From this width on, all next steps stand in one column beside the findings.
const WIDE: u16 = 100;

/// Returns the finding that the header explains with its next step: the worst one, if it is more than a note.
///
/// During an operation it is only an outage, and also until the next poll: the operation may have removed the
/// cause.
pub fn explained_finding(state: &State) -> Option<&Finding> {
    let worst = state.shown.findings.iter().find(|f| !is_being_repaired(state, f));
    let worst = worst.filter(|f| f.severity > Severity::Note);
    let Some(operation) = state.shown.operations.on_screen(state.screen) else { return worst };
    let is_polled = operation.end.as_ref().is_some_and(|(_, at)| state.shown.view.at > *at);
    let outage = state.shown.findings.iter().find(|f| f.parts().iter().any(is_critical_outage));
    if is_polled && needs_reason(state.shown.verdict.kind) { outage.or(worst) } else { outage }
}

fn is_critical_outage(f: &Finding) -> bool {
    f.severity == Severity::Critical && is_outage(&f.key)
}

/// Returns whether a running defragmentation is the next step of this finding. Its progress then says more.
pub fn is_being_repaired(state: &State, finding: &Finding) -> bool {
    (finding.key.rule == RuleId::Fragmented || finding.next.action() == Some(&Action::Defragment))
        && shown_defragmentations(state).is_some_and(|progress| progress.is_running)
}

/// The other verdicts name their cause.
pub const fn needs_reason(verdict: VerdictKind) -> bool {
    matches!(verdict, VerdictKind::Warning | VerdictKind::Degraded | VerdictKind::Critical)
}

/// Returns whether the pane only counts a finding. In an incident, an old snapshot can wait too.
pub fn is_counted_only(state: &State, finding: &Finding) -> bool {
    finding.can_wait || finding.key.rule == RuleId::NoBackup && state.shown.verdict.kind.is_incident()
}

fn note_count(state: &State) -> usize {
    state.shown.findings.iter().filter(|f| is_counted_only(state, f)).count()
}

/// Returns the line and the next step of a finding, which share three rows. The last row of the line can be
/// too long.
pub fn header_rows(state: &State, finding: &Finding, columns: u16) -> (Vec<String>, Vec<String>) {
    let (line, room) = (finding.full_line(), columns.saturating_sub(INDENT + 1));
    let next =
        first_step(state, finding, room.saturating_sub(width(NEXT)), if width(&line) > room { 1 } else { 2 });
    (wrap_to(&line, room, if next.len() > 1 { 1 } else { 2 }), next)
}

/// Returns the findings that the pane lists. They include that of the header if its line is cut there.
fn others(state: &State) -> Vec<&Finding> {
    let columns = state.display.size.0;
    let explained = explained_finding(state).filter(|f| {
        header_rows(state, f, columns).0.iter().all(|row| width(row) <= columns.saturating_sub(INDENT))
    });
    let others = state.shown.findings.iter().filter(|f| !explained.is_some_and(|e| std::ptr::eq(e, *f)));
    others.filter(|f| !is_counted_only(state, f)).collect()
}

fn wrapped(state: &State, columns: u16) -> Vec<FindingRows<'_>> {
    let beside = beside_columns(state, columns);
    let mut shown = others(state);
    // After a repair, its success matters more than notes.
    let ended = state.shown.ended_findings.iter().take(MAX_ENDED);
    shown.extend(ended);
    shown.sort_by_key(|f| !f.is_problem());
    shown.into_iter().map(|f| FindingRows::new(state, f, columns, beside)).collect()
}

/// Returns the rows of the heading and of all findings with their next steps. It is 0 without findings.
pub fn preferred_height(state: &State, columns: u16) -> u16 {
    let rows: usize = wrapped(state, columns).iter().map(FindingRows::preferred_height).sum();
    to_u16(rows + usize::from(rows + note_count(state) > 0))
}

/// Returns the rows that matter more than the charts: the heading, and all findings except notes.
pub fn min_height(state: &State, columns: u16) -> u16 {
    let problems = wrapped(state, columns)
        .into_iter()
        .filter(|rows| rows.finding.is_problem() && rows.finding.life.ended_at().is_none());
    to_u16(1 + problems.map(|rows| rows.preferred_height()).sum::<usize>())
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
    let action_index = next.steps().iter().position(|step| step.action().is_some());
    let hint = match (next.steps().len(), action_index, &key) {
        (1, ..) => None,
        (_, Some(1..), Some(key)) if next.action() == Some(&Action::ShowLog) => {
            Some(format!("(press {key} for the log, {explain} for all steps)"))
        }
        (count, Some(index @ 1..), Some(key)) => {
            Some(format!("({explain}: {count} steps, press {key} for step {})", index + 1))
        }
        (2, ..) => Some(format!("({explain}: both steps)")),
        (count, ..) => Some(format!("({explain}: all {count} steps)")),
    };
    let flags = connection(state);
    let (None, Some(command)) = (first.action(), first.command(&flags)) else {
        return wrap_with(&first.print(Reader::Dashboard { key: key.as_deref() }, &flags), &hint, columns);
    };
    let rows = wrap_with(&format!("{}:", first.sentence()), [&command].into_iter().chain(&hint), columns);
    if width(&command) <= columns && rows.len() <= max_rows {
        return rows;
    }
    wrap_with(&first.sentence(), [&hint.unwrap_or_else(|| format!("({explain}: the command)"))], columns)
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
    if state.is_showing_recording() {
        ConnectionFlags::unknown()
    } else {
        state.newest().view.connection.clone()
    }
}

/// Returns a text such as `ended 14:00:41, after 35 s`, or `None` if the finding has not ended.
pub fn describe_end(state: &State, finding: &Finding) -> Option<String> {
    let (from, to) = finding.since.zip(finding.life.ended_at())?;
    let length = time_between(from, to).max(Duration::from_secs(1));
    Some(format!("ended {}, after {}", state.format_time(to, "%H:%M:%S"), age(length)))
}

fn step_in_pane(state: &State, finding: &Finding, columns: u16) -> Vec<String> {
    if let Some(times) = describe_end(state, finding) {
        return vec![times];
    }
    let room = if columns >= WIDE { columns / 2 - 1 } else { columns.saturating_sub(INDENT + 3) };
    first_step(state, finding, room, 2)
}

/// Returns the width of the next steps: as much as the longest one needs, up to half.
fn beside_columns(state: &State, columns: u16) -> u16 {
    let rows = others(state)
        .into_iter()
        .chain(&state.shown.ended_findings)
        .flat_map(|f| step_in_pane(state, f, columns));
    let longest = rows.map(|row| width(&row)).max().unwrap_or(0);
    (longest + 1).clamp(columns / 4, columns / 2)
}

struct FindingRows<'a> {
    finding: &'a Finding,
    lines: Vec<String>,
    next: Vec<String>,
    /// The next step starts in this column beside the finding. With `None`, it stands below the finding.
    next_column: Option<u16>,
}

impl<'a> FindingRows<'a> {
    fn new(state: &State, finding: &'a Finding, columns: u16, beside_columns: u16) -> Self {
        let next = step_in_pane(state, finding, columns);
        let next_width = width(&next.join(" "));
        let fits =
            width(&finding.full_line()).saturating_add(next_width).saturating_add(INDENT + 3) < columns;
        let next_column = if columns >= WIDE {
            Some(columns - beside_columns)
        } else {
            fits.then(|| columns - next_width - 1)
        };
        let line_room = next_column.unwrap_or(columns + 1).saturating_sub(INDENT + 2);
        Self { finding, lines: wrap(&finding.full_line(), line_room), next, next_column }
    }

    fn preferred_height(&self) -> usize {
        let lines = self.lines.len();
        let next = self.next.len();
        if self.next_column.is_some() { lines.max(next) } else { lines + next }
    }
}

/// Divides `height` among the findings, worst first.
/// Each has its rows without and with the next step in `wanted`.
///
/// No text is cut. The first finding gets its next step, because it needs an action first.
/// The others get theirs only after each finding that fits has a place.
fn share(wanted: &[[usize; 2]], height: usize) -> Vec<usize> {
    let mut rows = Vec::new();
    let mut spare = height;
    for &[short, full] in wanted {
        let needed = if rows.is_empty() && full <= spare { full } else { short };
        let Some(left) = spare.checked_sub(needed) else { break };
        rows.push(needed);
        spare = left;
    }
    for (rows, &[_, full]) in rows.iter_mut().zip(wanted) {
        if let Some(left) = spare.checked_sub(full - *rows) {
            (*rows, spare) = (full, left);
        }
    }
    rows
}

/// Draws the findings that fit, and returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> u16 {
    let theme = canvas.theme;
    let blocks = wrapped(state, area.width);
    let key = state.keymap.first(ActionId::Explain);
    let note_count = note_count(state);
    let notes = format!("{} (press {key}) ", count(note_count, "note"));
    if blocks.is_empty() {
        if note_count == 0 || area.is_empty() {
            return 0;
        }
        canvas.text(area, 1, &notes, theme.muted);
        return 1;
    }
    let title = if explained_finding(state).is_some_and(|f| f != blocks[0].finding) {
        "OTHER FINDINGS"
    } else {
        "FINDINGS"
    };
    let mut rest = canvas.section(area, title);
    canvas.spans(
        area,
        width(title) + 4,
        &[(&state.keymap.first(ActionId::ShowEvidence), theme.key), (" shows the evidence", theme.muted)],
    );
    let wanted: Vec<_> = blocks.iter().map(|block| [block.lines.len(), block.preferred_height()]).collect();
    let rows = share(&wanted, rest.height.into());
    if !rows.iter().eq(wanted.iter().map(|[_, full]| full)) {
        let note = match blocks.len() - rows.len() + note_count {
            0 => format!("{key} shows all next steps "),
            hidden if rows.is_empty() => format!("{} (press {key}) ", count(hidden, "finding")),
            hidden => format!("{key} shows {hidden} more "),
        };
        canvas.right(area, &note, theme.accent);
    } else if note_count > 0 {
        canvas.right(area, &notes, theme.accent);
    }
    for (block, rows) in blocks.iter().zip(rows) {
        let severity = block.finding.severity;
        let [text, accent] = if block.finding.life.ended_at().is_some() {
            canvas.text(rest, 1, canvas.glyphs.done, theme.ok);
            [theme.muted; 2]
        } else {
            canvas.text(rest, 1, canvas.glyphs.severity(severity), theme.severity(severity));
            [theme.text, theme.accent]
        };
        let at = canvas.lines(rest, INDENT, &block.lines, text);
        match block.next_column {
            _ if rows < block.preferred_height() => {}
            Some(column) => _ = canvas.lines(rest, column, &block.next, accent),
            None => {
                canvas.text(at, INDENT, canvas.glyphs.branch, theme.muted);
                canvas.lines(at, INDENT + 2, &block.next, accent);
            }
        }
        rest = below(rest, to_u16(rows));
    }
    area.height - rest.height
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn worst_finding_is_complete_and_no_text_is_cut() {
        for (wanted, height, rows) in [
            (&[][..], 5, &[][..]),
            (&[[1, 2]; 3], 6, &[2, 2, 2]),
            (&[[1, 2]; 3], 5, &[2, 2, 1]),
            (&[[1, 2]; 3], 4, &[2, 1, 1]),
            (&[[1, 2]; 3], 3, &[2, 1]),
            (&[[1, 3], [1, 3]], 5, &[3, 1]),
            (&[[1, 3], [1, 1]], 2, &[1, 1]),
            (&[[2, 3], [1, 1]], 1, &[]),
        ] {
            assert_eq!(share(wanted, height), rows, "{wanted:?} in {height}");
        }
    }
}
