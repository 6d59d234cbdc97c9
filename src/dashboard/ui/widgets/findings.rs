//! Findings with their next steps.

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::state::dashboard_state::is_outage;
use crate::dashboard::state::keymap::ACTIONS;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, width, wrap};
use crate::model::{Finding, Severity, VerdictKind};

/// The column after the glyph.
const INDENT: u16 = 3;
/// From this width on, all next steps stand in one column beside the findings.
const WIDE: u16 = 100;

/// The finding that the header explains with its next step: the worst one, if it is more than a note.
///
/// During an operation it is only an outage, and also until the next poll: the operation may have removed the cause.
pub fn explained_finding(state: &State) -> Option<&Finding> {
    let worst = state.findings.first().filter(|f| f.severity > Severity::Note);
    let Some(operation) = state.operations.on_screen(state.screen) else { return worst };
    let is_polled = operation.end.as_ref().is_some_and(|(_, at)| state.view.at > *at);
    let outage = state.findings.iter().find(|f| f.severity == Severity::Critical && is_outage(&f.key));
    outage.or(worst.filter(|_| is_polled && needs_reason(state.verdict.kind)))
}

/// The other verdicts name their cause.
pub const fn needs_reason(verdict: VerdictKind) -> bool {
    matches!(verdict, VerdictKind::Warning | VerdictKind::Degraded)
}

/// The findings that the header does not explain.
fn others(state: &State) -> Vec<&Finding> {
    let explained = explained_finding(state);
    state.findings.iter().filter(|f| !explained.is_some_and(|e| std::ptr::eq(e, *f))).collect()
}

/// Includes the heading. 0 without findings.
pub fn preferred_height(state: &State, columns: u16) -> u16 {
    let beside = beside_columns(state, columns);
    let height = |f: &Finding| FindingRows::new(state, f, columns, beside).preferred_height();
    let rows: usize = others(state).into_iter().map(height).sum();
    to_u16(if rows == 0 { 0 } else { rows + 1 })
}

/// With the key, if the action is possible now. Such as `press s: save a snapshot`.
pub fn next_step(state: &State, finding: &Finding) -> String {
    let action = ACTIONS.iter().find(|a| Some(a.name) == finding.action);
    let possible = action.filter(|a| a.disabled_reason(state).is_none());
    match possible.and_then(|a| state.keymap.keys(a.id).first()) {
        Some(key) => format!("press {key}: {}", finding.next),
        None => finding.next.clone(),
    }
}

/// The width of the next steps: as much as the longest one needs, up to half.
fn beside_columns(state: &State, columns: u16) -> u16 {
    let longest = others(state).iter().map(|f| width(&next_step(state, f))).max().unwrap_or(0);
    (longest + 1).clamp(columns / 4, columns / 2)
}

/// A finding and its next step, both wrapped.
struct FindingRows<'a> {
    finding: &'a Finding,
    lines: Vec<String>,
    next: Vec<String>,
    /// The next step stands beside the finding. `None`: below it.
    next_column: Option<u16>,
}

impl<'a> FindingRows<'a> {
    fn new(state: &State, finding: &'a Finding, columns: u16, beside_columns: u16) -> Self {
        let next = next_step(state, finding);
        let fits = width(&finding.line).saturating_add(width(&next)).saturating_add(INDENT + 3) < columns;
        let next_column = if columns >= WIDE {
            Some(columns - beside_columns)
        } else {
            fits.then(|| columns - width(&next) - 1)
        };
        let line_room = next_column.unwrap_or(columns).saturating_sub(INDENT + 1);
        let next_room = columns.saturating_sub(next_column.unwrap_or(INDENT + 2) + 1);
        Self { finding, lines: wrap(&finding.line, line_room), next: wrap(&next, next_room), next_column }
    }

    fn preferred_height(&self) -> usize {
        let (lines, next) = (self.lines.len(), self.next.len());
        if self.next_column.is_some() { lines.max(next) } else { lines + next }
    }

    /// How many rows the finding and its next step get.
    fn split(&self, rows: usize) -> (usize, usize) {
        let lines = rows.min(self.lines.len());
        (lines, if self.next_column.is_some() { rows } else { rows - lines }.min(self.next.len()))
    }
}

/// The rows for each finding, worst first.
///
/// The first finding is shown completely, because it needs an action first. Then each finding gets one row before any
/// gets a second one. If some do not fit, the last row says so.
fn share(wanted: &[usize], height: usize) -> Vec<usize> {
    let Some(first) = wanted.first() else { return Vec::new() };
    let mut rows = vec![*first.min(&height)];
    let left = height - rows[0];
    let others = wanted.len() - 1;
    let fit = if others <= left { others } else { left.saturating_sub(1) };
    rows.extend(std::iter::repeat_n(1, fit));
    let mut spare = if fit < others { 0 } else { left - fit };
    for (rows, wanted) in rows.iter_mut().zip(wanted).skip(1) {
        let more = wanted.saturating_sub(*rows).min(spare);
        *rows += more;
        spare -= more;
    }
    rows
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let found = others(state);
    if found.is_empty() {
        return;
    }
    let title = if found.len() < state.findings.len() { "OTHER FINDINGS" } else { "FINDINGS" };
    let inner = canvas.section(area, title);
    let beside = beside_columns(state, inner.width);
    let blocks: Vec<_> = found.iter().map(|f| FindingRows::new(state, f, inner.width, beside)).collect();
    let wanted: Vec<_> = blocks.iter().map(FindingRows::preferred_height).collect();
    let rows = share(&wanted, usize::from(inner.height));
    let mut rest = inner;
    for (block, rows) in blocks.iter().zip(&rows) {
        let style = theme.severity(block.finding.severity);
        let glyph = canvas.glyphs.severity(block.finding.severity);
        canvas.text(rest, 1, glyph, style);
        let (lines, next) = block.split(*rows);
        if let Some(column) = block.next_column {
            draw_lines(canvas, Rect { width: column - 1, ..rest }, INDENT, &block.lines, lines, theme.text);
            draw_lines(canvas, rest, column, &block.next, next, theme.accent);
        } else {
            draw_lines(canvas, rest, INDENT, &block.lines, lines, theme.text);
            if next > 0 {
                let at = below(rest, to_u16(lines));
                canvas.text(at, INDENT, canvas.glyphs.branch, theme.muted);
                draw_lines(canvas, at, INDENT + 2, &block.next, next, theme.accent);
            }
        }
        rest = below(rest, to_u16(*rows));
    }
    if rows.len() < blocks.len() {
        canvas.text(rest, INDENT, &format!("and {} more", blocks.len() - rows.len()), theme.muted);
    }
}

/// The last row contains the rest of the text and may be cut.
fn draw_lines(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    x: u16,
    lines: &[String],
    rows: usize,
    style: Style,
) {
    for (y, i) in (0_u16..).zip(0..rows) {
        let line = if i + 1 == rows { lines[i..].join(" ") } else { lines[i].clone() };
        canvas.text(row(area, y), x, &line, style);
    }
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn worst_finding_is_complete_and_each_other_one_has_a_row() {
        for (wanted, height, rows) in [
            (&[][..], 5, &[][..]),
            (&[2, 2, 2], 6, &[2, 2, 2]),
            (&[2, 2, 2], 5, &[2, 2, 1]),
            (&[2, 2, 2], 4, &[2, 1, 1]),
            (&[2, 2, 2], 3, &[2]), // and "2 more"
            (&[3, 1, 1, 1], 5, &[3, 1]),
            (&[3, 1], 2, &[2]),
            (&[3, 1], 0, &[0]),
        ] {
            assert_eq!(share(wanted, height), rows, "{wanted:?} in {height}");
        }
    }
}
