//! The panes for findings and for events.

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;

use crate::dashboard::state::queries::header_finding::explained_finding;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{MUTED, Mark, PLAIN};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, hang_to, marked, muted, spans, styled, to_u16, width,
};
use crate::dashboard::ui::text::names::{fit_sentence, render};
use crate::dashboard::ui::text::values::count;
use crate::dashboard::ui::widgets::grid::share_by_need;
use crate::diagnose::{Finding, LifeStage, Pane};
use crate::model::units::age;
use crate::model::{EventKind, Order};
use crate::model::{Part, Sentence, Severity};

/// Returns the findings that can get a row, in their order: lasting ones first.
/// A problem that comes back has one row. Advice that can wait fills only an empty pane of several `rows`.
fn listed(state: &State, rows: u16) -> Vec<&Finding> {
    let mut findings = Vec::from_iter(state.shown.findings());
    findings.retain(|f| !f.can_wait && (f.is_problem() || !f.is_alternative()));
    if state.shown.evidence().outage().is_some() {
        // No space can be reclaimed now. Other problems may be a cause of the outage.
        findings.retain(|f| {
            f.severity == Severity::Critical || f.is_problem() && !matches!(f.shown_pane(), Pane::Sizes(_))
        });
        return findings;
    }
    let is_incident = state.shown.verdict().kind.is_incident();
    for ended in state.shown.diagnosis.just_ended().iter().filter(|f| f.is_problem() || !is_incident) {
        if !findings.iter().any(|newer| newer.is_same_problem(ended)) {
            findings.push(ended);
        }
    }
    if findings.is_empty() && rows > 1 {
        return state.shown.findings().iter().filter(|f| f.can_wait).collect();
    }
    findings.order_by_key(|f| !f.is_problem() && !f.life.is_lasting());
    findings
}

/// Returns a text such as `for 2 min` or `ended 14:00`, or `None` if the start is unknown.
fn when(state: &State, finding: &Finding) -> Option<String> {
    if let Some(at) = finding.life.ended_at() {
        return Some(state.format_time(at, "ended %H:%M"));
    }
    Some(match finding.life.stage {
        LifeStage::Quiet => render(state, &finding.describe_quiet()).to_string().trim_start().into(),
        LifeStage::Unknown => "unknown now".into(),
        LifeStage::Recurring => format!("{} times", finding.life.current_episodes().len()),
        _ => {
            let since = finding.since.unwrap_or(finding.life.extent()?.from);
            // A state that the first view has shown can be much older.
            let is_lower_bound = finding.since.is_none() && state.shown.history().is_at_start(since);
            match state.shown.time_since(since) {
                time if time.as_secs() == 0 => "now".into(),
                time => format!("for {}{}", if is_lower_bound { ">" } else { "" }, age(time)),
            }
        }
    })
}

/// Returns a finding in at most `rows`. Its details and its time are shown if they fit.
fn finding_lines(state: &State, finding: &Finding, columns: u16, rows: u16) -> Vec<StyledLine> {
    let (mark, style) = match finding.life.stage {
        LifeStage::Ended => (Mark::Done, MUTED),
        _ => (finding.severity.into(), PLAIN),
    };
    let text = finding.line_without_times().map_parts(|part| match &part {
        Part::Place(group) if group.members.len() > 1 && to_u16(part.to_string().len()) > columns / 2 => {
            Part::Words(format!(" on {}", count(group.members.len(), "member")))
        }
        _ => part,
    });
    let wrapped = |text, rows| hang_to(marked(mark, ""), styled(text, style), columns, rows);
    let mut lines = wrapped(render(state, &text), u16::MAX);
    if lines.len() > rows.into() {
        let room = columns.saturating_sub(2).saturating_mul(rows);
        let short = render(state, &text.shorten(room.into()));
        // The start of a long reason says more than an empty row.
        let is_row_free = width(&short) + columns <= room + 2;
        lines = wrapped(if is_row_free { render(state, &text) } else { short }, rows);
    }
    let time = muted(when(state, finding).map(|time| format!("  {time}")));
    match lines.last_mut().filter(|last| width(last) + width(&time) <= columns) {
        Some(last) => last.spans.extend(time.spans),
        None => lines.push(time),
    }
    lines.truncate(rows.into());
    lines
}

pub fn draw_findings(state: &State, area: Rect, surface: &mut Surface) {
    let key = state.keymap.first(ActionId::Explain);
    let note = match state.shown.findings().len() + state.shown.diagnosis.just_ended().len() {
        0 => None,
        1 => Some(hint(&key, "details")),
        all => Some(hint(&key, format!("all {all}"))),
    };
    let inner = surface.pane(area, bold("Findings"), note);
    let mut findings = listed(state, inner.height);
    if findings.is_empty() {
        let notes = state.shown.findings().len();
        let text = if notes == 0 { "none".into() } else { format!("no problem, {}", count(notes, "note")) };
        return surface.line(inner, muted(text));
    }
    // The finding of the header is not repeated in place of another current problem.
    let hidden = findings.get(usize::from(inner.height));
    let hides_problem = hidden.is_some_and(|f| f.is_problem() && f.life.ended_at().is_none());
    if hides_problem && Some(findings[0]) == explained_finding(state) {
        findings.remove(0);
    }
    findings.truncate(inner.height.into());
    let needs =
        findings.iter().map(|f| to_u16(finding_lines(state, f, inner.width, u16::MAX).len())).collect_vec();
    let rows = findings.iter().zip(share_by_need(inner.height, &needs));
    surface.lines(inner, rows.flat_map(|(f, rows)| finding_lines(state, f, inner.width, rows)));
}

/// Returns the events that fit into `area`, each with its time.
pub fn timed_lines(
    state: &State,
    events: impl Iterator<Item = (Timestamp, Mark, Sentence)>,
    area: Rect,
) -> Vec<StyledLine> {
    let mut lines = Vec::new();
    for (at, mark, text) in events.take(area.height.into()) {
        let label = spans![muted(state.format_event_time(at)), " ", marked(mark, "")];
        let rows = area.height.saturating_sub(to_u16(lines.len())).min(2);
        let room = area.width.saturating_sub(width(&label)).saturating_mul(rows);
        lines.extend(hang_to(label, fit_sentence(state, &text, room), area.width, rows));
    }
    lines
}

pub fn draw_events(state: &State, area: Rect, surface: &mut Surface) {
    let inner = surface.pane(area, bold("Events"), "");
    if state.shown.events.is_empty() {
        return surface.line(inner, muted("no events yet"));
    }
    let mut events: Vec<_> = state.shown.events.iter().collect();
    // A start is noticed some seconds late. The times before a change of the clock are not comparable.
    let since_clock = events.iter().rposition(|event| matches!(event.kind, EventKind::Clock(_))).unwrap_or(0);
    events[since_clock..].order_by_key(|event| event.time.latest);
    let events =
        events.iter().rev().map(|event| (event.time.latest, event.severity.into(), event.line.clone()));
    surface.lines(inner, timed_lines(state, events, inner));
}
