//! Explains the findings of this cluster, and the values of the open screen from the glossary.

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::plan_details;
use super::window::{draw_lines, indented, text_columns};
use crate::advice::copy_table::format_copies;
use crate::advice::next_step::Reader;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{Screen, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, width, wrap, wrap_styled};
use crate::dashboard::ui::panes::findings::{connection, current_steps, describe_end, is_counted_only};
use crate::dashboard::ui::panes::operation::instructions;
use crate::dashboard::ui::screens;
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::labels::scroll_keys;
use crate::diagnose::Finding;
use crate::glossary::{GLOSSARY, GlossaryEntry};

fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<StyledText> {
    let mut lines = Vec::new();
    let instructions = instructions::paragraphs(state, columns).concat();
    if !instructions.is_empty() {
        lines.push((instructions::HEADING.into(), theme.strong));
        lines.extend(instructions.into_iter().chain([String::new()]).map(|line| (line, theme.text)));
    }
    let opened = state.charts.evidence.as_ref().map(|shown| &shown.finding.key);
    let findings = state
        .shown
        .findings
        .iter()
        .filter(|f| state.screen != Screen::Keys || f.is_about_keys() || Some(&f.key) == opened);
    for f in findings.sorted_by_key(|f| (Some(&f.key) != opened, is_counted_only(state, f))) {
        lines.extend(wrap_styled(&f.line(), columns, theme.severity(f.severity)));
        for row in &format_copies(f.next.copies(), true) {
            if width(row) <= columns {
                lines.push((row.clone(), theme.text));
            } else {
                lines.extend(wrap_styled(&row.split_whitespace().join(" "), columns, theme.text));
            }
        }
        add_steps(&mut lines, state, f, theme, columns);
        labelled(&mut lines, "found", &f.observations, columns, theme.text);
        labelled(&mut lines, "evidence", &f.evidence, columns, theme.text);
        if state.shown.findings.first() == Some(f) || Some(&f.key) == opened {
            labelled(&mut lines, "why", &[f.meaning.to_owned()], columns, theme.muted);
        }
        lines.push((String::new(), theme.text));
    }
    for f in state.shown.ended_findings.iter().filter(|_| state.screen != Screen::Keys) {
        lines.extend(wrap_styled(&f.full_line(), columns, theme.muted));
        indented(&mut lines, &describe_end(state, f).unwrap_or_default(), columns, theme.muted);
        labelled(&mut lines, "evidence", &f.evidence, columns, theme.muted);
        lines.push((String::new(), theme.text));
    }
    lines.push(("VALUES ON THIS SCREEN".to_owned(), theme.strong));
    for entry in GLOSSARY.values.iter().filter(|e| e.topics.contains(&screens::info(state.screen).topic)) {
        explain(&mut lines, entry, theme, columns);
    }
    lines.pop();
    lines
}

fn add_steps(lines: &mut Vec<StyledText>, state: &State, finding: &Finding, theme: &Theme, columns: u16) {
    let (next, key) = current_steps(state, finding);
    let flags = connection(state);
    for (number, step) in (1..).zip(next.steps()) {
        let (text, command) = match step.action() {
            Some(action) if next.action() == Some(action) => {
                (step.print(Reader::Dashboard { key: key.as_deref() }, &flags), None)
            }
            _ => (step.sentence(), step.command(&flags)),
        };
        let mut label = format!("{number}.");
        for row in wrap(&text, columns.saturating_sub(5)) {
            lines.push((format!("{:>4} {row}", std::mem::take(&mut label)), theme.accent));
        }
        if let Some(command) = command {
            lines.extend(
                plan_details::wrap_command(&command, columns).into_iter().map(|row| (row, theme.key)),
            );
        }
    }
}

/// Adds texts in a column, with the label before the first one.
fn labelled(lines: &mut Vec<StyledText>, label: &str, texts: &[String], columns: u16, style: Style) {
    const INDENT: u16 = 12;
    let rows = texts.iter().flat_map(|text| wrap(text, columns.saturating_sub(INDENT)));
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
    let columns = text_columns(area);
    let (title, lines) = match under {
        Some(Overlay::Plan(dialog)) => {
            ("Details of the plan", plan_details::lines(dialog, canvas.theme, canvas.glyphs, columns))
        }
        _ => ("Findings, and values on this screen", lines(state, canvas.theme, columns)),
    };
    draw_lines(canvas, area, &format!("{title} ({}, esc closes)", scroll_keys(state)), &lines, scroll);
}
