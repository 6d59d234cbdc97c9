//! Lists all findings with their steps, and explains the values of the open screen from the glossary.

use std::time::Duration;

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::plan_details;
use super::window::{draw_lines, indented, text_columns};
use crate::advice::copy_table::format_copies;
use crate::advice::next_step::Reader;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, row, to_u16, width, wrap, wrap_styled};
use crate::dashboard::ui::panes::operation::instructions;
use crate::dashboard::ui::panes::worst_finding::{connection, current_steps};
use crate::dashboard::ui::screens;
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::dashboard::ui::widgets::labels::scroll_keys;
use crate::diagnose::{Finding, Pane};
use crate::glossary::{GLOSSARY, GlossaryEntry};
use crate::model::units::{age, time_between};

/// A part of the list. The cursor scrolls through a long section before it goes to the next section.
enum ListSection<'a> {
    Text(Vec<StyledText>),
    Finding(&'a Finding),
}

fn sections<'a>(state: &'a State, theme: &Theme, columns: u16) -> Vec<ListSection<'a>> {
    let mut sections = Vec::new();
    let instructions = instructions::paragraphs(state, columns).concat();
    if !instructions.is_empty() {
        let mut lines = vec![(instructions::HEADING.into(), theme.strong)];
        lines.extend(instructions.into_iter().map(|line| (line, theme.text)));
        sections.push(ListSection::Text(lines));
    }
    let opened = state.charts.evidence.as_ref().map(|shown| &shown.finding.key);
    let mut findings = state.shown.findings.iter().chain(&state.shown.ended_findings).collect_vec();
    findings.retain(|f| state.screen != Screen::Keys || f.is_about_keys() || Some(&f.key) == opened);
    findings.sort_by_key(|f| (Some(&f.key) != opened, f.can_wait));
    sections.extend(findings.into_iter().map(ListSection::Finding));
    let mut lines = vec![("VALUES ON THIS SCREEN".to_owned(), theme.strong)];
    for entry in GLOSSARY.values.iter().filter(|e| e.topics.contains(&screens::info(state.screen).topic)) {
        explain(&mut lines, entry, theme, columns);
    }
    lines.pop();
    sections.push(ListSection::Text(lines));
    sections
}

impl ListSection<'_> {
    fn lines(&self, state: &State, canvas: &ThemedBuffer<'_>, columns: u16) -> Vec<StyledText> {
        match self {
            Self::Text(lines) => lines.clone(),
            Self::Finding(finding) => finding_lines(state, canvas, finding, columns),
        }
    }

    /// Only the selected finding has its evidence and its meaning.
    fn selected_lines(&self, state: &State, canvas: &ThemedBuffer<'_>, columns: u16) -> Vec<StyledText> {
        let mut lines = self.lines(state, canvas, columns);
        if let Self::Finding(finding) = self {
            labelled(&mut lines, "evidence", &finding.evidence, columns, canvas.theme.text);
            labelled(&mut lines, "why", &[finding.meaning.to_owned()], columns, canvas.theme.muted);
        }
        lines
    }
}

fn finding_lines(
    state: &State,
    canvas: &ThemedBuffer<'_>,
    finding: &Finding,
    columns: u16,
) -> Vec<StyledText> {
    let theme = canvas.theme;
    let end = describe_end(state, finding);
    let (mut mark, style, text) = match end {
        Some(_) => (canvas.glyphs.done, theme.muted, finding.full_line().to_string()),
        None => (
            canvas.glyphs.severity(finding.severity),
            theme.severity(finding.severity),
            finding.line().to_string(),
        ),
    };
    let mut lines = Vec::new();
    for row in wrap(&text, columns.saturating_sub(2)).into_iter().chain(end) {
        lines.push((format!("{:1} {row}", std::mem::take(&mut mark)), style));
    }
    labelled(&mut lines, "found", &finding.observations, columns, theme.text);
    for row in &format_copies(finding.next.copies(), true) {
        if width(row) <= columns {
            lines.push((row.clone(), theme.text));
        } else {
            lines.extend(wrap_styled(row, columns, theme.text));
        }
    }
    add_steps(&mut lines, state, finding, theme, columns);
    lines
}

/// Returns a text such as `ended 14:00:41, after 35 s`, or `None` if the finding has not ended.
fn describe_end(state: &State, finding: &Finding) -> Option<String> {
    let (from, to) = finding.since.zip(finding.life.ended_at())?;
    let length = time_between(from, to).max(Duration::from_secs(1));
    Some(format!("ended {}, after {}", state.format_time(to, "%H:%M:%S"), age(length)))
}

fn add_steps(lines: &mut Vec<StyledText>, state: &State, finding: &Finding, theme: &Theme, columns: u16) {
    let (next, key) = current_steps(state, finding);
    let flags = connection(state);
    for (number, step) in (1..).zip(next.steps()) {
        let (text, command) = match step.action() {
            Some(action) if next.action() == Some(action) => {
                (step.print(Reader::Dashboard { key: key.as_deref() }, &flags).to_string(), None)
            }
            _ => (step.sentence().to_string(), step.command_row(&flags)),
        };
        let mut label = format!("{number}.");
        for row in wrap(&text, columns.saturating_sub(5)) {
            lines.push((format!("{:>4} {row}", std::mem::take(&mut label)), theme.accent));
        }
        if let Some(command) = command {
            lines.extend(plan_details::wrap_step(&command, theme, columns));
        }
    }
}

/// Adds texts in a column, with the label before the first one.
fn labelled(lines: &mut Vec<StyledText>, label: &str, texts: &[impl ToString], columns: u16, style: Style) {
    const INDENT: u16 = 12;
    let rows = texts.iter().flat_map(|text| wrap_all(&text.to_string(), columns.saturating_sub(INDENT)));
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    lines.extend(labels.zip(rows).map(|(label, row)| (format!("  {label:10}{row}"), style)));
}

fn explain(lines: &mut Vec<StyledText>, entry: &GlossaryEntry, theme: &Theme, columns: u16) {
    lines.push((entry.term.clone(), theme.accent));
    indented(lines, &entry.meaning, columns, theme.text);
    indented(lines, &format!("from {}", entry.source), columns, theme.muted);
    indented(lines, &entry.threshold, columns, theme.muted);
    lines.push((format!("  $ {}", entry.etcdctl), theme.key));
    lines.push((String::new(), theme.text));
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, scroll: u16, under: Option<&Overlay>) {
    let Some(Overlay::Plan(dialog)) = under else { return draw_list(state, canvas, area, scroll.into()) };
    let lines = plan_details::lines(dialog, canvas.theme, canvas.glyphs, text_columns(area));
    draw_lines(
        canvas,
        area,
        &format!("Details of the plan ({}, esc closes)", scroll_keys(state)),
        &lines,
        scroll,
    );
}

fn draw_list(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, position: usize) {
    let columns = text_columns(area);
    let rows = usize::from(area.height.saturating_sub(2));
    let sections = sections(state, canvas.theme, columns);
    // Each stop of the cursor is a section, and the number of its lines above the window.
    let mut stops = Vec::new();
    for (index, section) in sections.iter().enumerate() {
        let overflow = section.selected_lines(state, canvas, columns).len().saturating_sub(rows);
        stops.extend((0..=overflow).map(|offset| (index, offset)));
    }
    let (selected, offset) = stops[position.min(stops.len() - 1)];
    let mut lines = Vec::new();
    let mut selection = 0..0;
    for (index, section) in sections.iter().enumerate() {
        if index == selected {
            selection.start = lines.len();
            lines.extend(section.selected_lines(state, canvas, columns));
            selection.end = lines.len();
        } else {
            lines.extend(section.lines(state, canvas, columns));
        }
        lines.push(StyledText::default());
    }
    lines.pop();
    let first = selection.start.min(selection.end.saturating_sub(rows)) + offset;
    let mut keys = scroll_keys(state);
    if let ListSection::Finding(finding) = sections[selected]
        && finding.pane != Pane::Explanation
    {
        keys += &format!(", {} opens the evidence", state.keymap.first(ActionId::Open));
        canvas.layout.selected_finding = Some(finding.key.clone());
    }
    let inside =
        draw_lines(canvas, area, &format!("Findings and values ({keys}, esc closes)"), &lines, to_u16(first));
    canvas.layout.max_scroll = to_u16(stops.len() - 1);
    if offset == 0 && matches!(sections[selected], ListSection::Finding(_)) && !inside.is_empty() {
        let line = row(inside, to_u16(selection.start - first));
        canvas.mark_selected(Rect { x: line.x - 1, width: line.width + 2, ..line });
    }
}
