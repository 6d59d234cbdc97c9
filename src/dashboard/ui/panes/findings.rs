//! The table of the findings that the header does not show. Each has one row.

use ratatui::layout::Rect;

use super::worst_finding::{explained_finding, is_being_repaired};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16, width};
use crate::dashboard::ui::widgets::labels::count;
use crate::diagnose::{Finding, LifeStage, Pane};
use crate::model::units::age;
use crate::model::{Sentence, Severity};

const INDENT: u16 = 3;
const GAP: u16 = 2;
/// The width of `ended 14:00`, and a margin.
const WHEN_WIDTH: u16 = 12;
/// The columns at the right stay near the text on a wide terminal.
const MIN_TABLE_WIDTH: u16 = 120;

/// Returns the findings that can get a row, in their order: lasting ones first.
fn listed(state: &State) -> Vec<&Finding> {
    let in_header = explained_finding(state);
    let mut findings = Vec::from_iter(&state.shown.findings);
    findings.retain(|f| !in_header.is_some_and(|worst| std::ptr::eq(worst, *f)));
    findings
        .retain(|f| !f.can_wait && (f.is_problem() || !f.is_alternative()) && !is_being_repaired(state, f));
    if state.shown.view.outage().is_some() {
        // No space can be reclaimed now. Other problems may be a cause of the outage.
        findings.retain(|f| {
            f.severity == Severity::Critical || f.is_problem() && !matches!(f.pane, Pane::Sizes(_))
        });
        return findings;
    }
    let is_incident = state.shown.verdict.kind.is_incident();
    findings.extend(state.shown.ended_findings.iter().filter(|f| f.is_problem() || !is_incident));
    findings.sort_by_key(|f| !f.is_problem() && !f.life.is_lasting());
    findings
}

fn advice_count(state: &State) -> usize {
    state.shown.findings.iter().filter(|f| f.can_wait).count()
}

/// The table has at most two findings at 24 lines, and five at 40.
fn height_of(state: &State, findings: usize) -> u16 {
    let max_rows = (state.display.size.1.saturating_sub(14) / 5).clamp(1, 5);
    if findings == 0 { 0 } else { 1 + to_u16(findings).min(max_rows) }
}

/// Returns the rows of the whole pane. It is 0 without findings and advice.
pub fn preferred_height(state: &State) -> u16 {
    height_of(state, listed(state).len()).max(u16::from(advice_count(state) > 0))
}

/// Returns the rows that matter more than a chart: those of problems that have not ended.
pub fn min_height(state: &State) -> u16 {
    let problems = listed(state).into_iter().filter(|f| f.is_problem() && f.life.stage != LifeStage::Ended);
    height_of(state, problems.count())
}

/// Returns a text such as `for 2 min` or `ended 14:00`. It is empty if the start is unknown.
fn when(state: &State, finding: &Finding) -> String {
    if let Some(at) = finding.life.ended_at() {
        return state.format_time(at, "ended %H:%M");
    }
    match (finding.life.stage, finding.life.extent()) {
        (LifeStage::Unknown, _) => "unknown now".into(),
        (LifeStage::Recurring, _) => format!("{} times", finding.life.current_episodes().len()),
        (_, None) => String::new(),
        (_, Some(extent)) => {
            let since = finding.since.unwrap_or(extent.from);
            // A state that the first view has shown can be much older.
            let is_bound = finding.since.is_none() && state.shown.history().is_at_start(since);
            let time = state.shown.time_since(since);
            if time.as_secs() == 0 {
                return "now".into();
            }
            format!("for {}{}", if is_bound { ">" } else { "" }, age(time))
        }
    }
}

/// Returns the text of a finding, and its members unless the text names them.
fn cells(finding: &Finding, columns: u16) -> (Sentence, String) {
    let (text, place) = finding.table_cells();
    let Some(place) = place else { return (text, String::new()) };
    let names = place.to_string();
    if place.members.len() > 1 && width(&names) > columns * 3 / 10 {
        return (text, count(place.members.len(), "member"));
    }
    (text, names)
}

/// Draws the findings that fit into `area`, or only the number of notes that can wait.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let key = state.keymap.first(ActionId::Explain);
    let mut findings = listed(state);
    if findings.is_empty() {
        canvas.text(area, 1, &format!("{} (press {key})", count(advice_count(state), "note")), theme.muted);
        return;
    }
    let inside = canvas.section(area, "FINDINGS");
    let hint = match state.shown.findings.len() + state.shown.ended_findings.len() {
        1 => " shows the details".into(),
        all => format!(" shows all {all}"),
    };
    let title_end = canvas.spans(area, 12, &[(&key, theme.key), (&hint, theme.muted)]);
    findings.truncate(inside.height.into());
    let rows: Vec<_> = findings.iter().map(|f| cells(f, area.width)).collect();
    let Some(text_width) = rows.iter().map(|(text, _)| width(&text.to_string())).max() else { return };
    let on_width = rows.iter().map(|(_, on)| width(on) + GAP).max().unwrap_or(0);
    let needed = text_width.saturating_add(INDENT + GAP + on_width + WHEN_WIDTH);
    let when_x = needed.max(MIN_TABLE_WIDTH).min(area.width).saturating_sub(WHEN_WIDTH);
    let on_x = when_x.saturating_sub(on_width);
    if on_x > title_end {
        canvas.text(area, on_x, if on_width > GAP { "ON" } else { "" }, theme.muted);
        canvas.text(area, when_x, "WHEN", theme.muted);
    }
    for (y, (finding, (text, on))) in (0..).zip(findings.iter().zip(&rows)) {
        let line = row(inside, y);
        let style = if finding.life.stage == LifeStage::Ended {
            canvas.text(line, 1, glyphs.done, theme.ok);
            theme.muted
        } else {
            canvas.text(line, 1, glyphs.severity(finding.severity), theme.severity(finding.severity));
            theme.text
        };
        let when = when(state, finding);
        // A text continues in the empty cells of its row.
        let end = match (on.is_empty(), when.is_empty()) {
            (false, _) => on_x,
            (true, false) => when_x,
            (true, true) => area.width + 1,
        };
        canvas.text(line, INDENT, &glyphs.fit_sentence(text, end.saturating_sub(INDENT + GAP)), style);
        canvas.text(line, on_x, on, style);
        canvas.text(line, when_x, &when, theme.muted);
    }
}
