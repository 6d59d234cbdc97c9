//! Explains the values of the open screen, from the glossary.

use ratatui::layout::Rect;

use super::{draw_lines, indented, plan_details, text_columns};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{Screen, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, wrap};
use crate::dashboard::ui::screens;
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::findings::next_step;
use crate::dashboard::ui::widgets::operation::instructions;
use crate::dashboard::ui::widgets::rows::scroll_keys;
use crate::diagnose;
use crate::glossary::{GLOSSARY, GlossaryEntry};

fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<StyledText> {
    let mut lines = Vec::new();
    let instructions = instructions::paragraphs(state, columns).concat();
    if !instructions.is_empty() {
        lines.push((instructions::heading(state), theme.strong));
        lines.extend(instructions.into_iter().chain([String::new()]).map(|line| (line, theme.text)));
    }
    let findings: Vec<_> = state
        .shown
        .findings
        .iter()
        .filter(|f| state.screen != Screen::Keys || diagnose::is_about_keys(f))
        .collect();
    if !findings.is_empty() {
        lines.push(("FINDINGS".to_owned(), theme.strong));
    }
    for f in findings {
        lines.extend(wrap(&f.line, columns).into_iter().map(|l| (l, theme.severity(f.severity))));
        indented(&mut lines, f.meaning, columns, theme.text);
        for evidence in &f.evidence {
            indented(&mut lines, evidence, columns, theme.muted);
        }
        if let Some(rule) = f.key.rule.rule() {
            let source = if rule.source.is_empty() { String::new() } else { format!(" ({})", rule.source) };
            indented(&mut lines, &format!("found when {}{source}", rule.when), columns, theme.muted);
            indented(&mut lines, &format!("from {}", rule.from), columns, theme.muted);
        }
        indented(&mut lines, &format!("next: {}", next_step(state, f)), columns, theme.accent);
        lines.push((String::new(), theme.text));
    }
    lines.push(("VALUES ON THIS SCREEN".to_owned(), theme.strong));
    for entry in GLOSSARY.iter().filter(|e| e.topics.contains(&screens::info(state.screen).topic)) {
        explain(&mut lines, entry, theme, columns);
    }
    lines.pop();
    lines
}

fn explain(lines: &mut Vec<StyledText>, entry: &GlossaryEntry, theme: &Theme, columns: u16) {
    lines.push((entry.term.to_owned(), theme.accent));
    indented(lines, entry.meaning, columns, theme.text);
    indented(lines, &format!("from {}", entry.source), columns, theme.muted);
    indented(lines, entry.threshold, columns, theme.muted);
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
