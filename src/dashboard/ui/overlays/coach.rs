//! All texts of the coach, and the menu of lab actions.

use std::slice;

use ratatui::layout::Rect;

use super::window::{draw_keys, draw_lines, indented, text_columns};
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::LabMenu;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, row, to_u16, wrap_styled};
use crate::dashboard::ui::panes::coach::{change, describe_progress, describe_state, title};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::labels::scroll_keys;
use crate::lab::view::{CoachView, ScenarioState};

fn lines(state: &State, coach: &CoachView, theme: &Theme, glyphs: &Glyphs, columns: u16) -> Vec<StyledText> {
    let mut lines = Vec::new();
    if let Some((text, style)) = describe_state(coach, theme, glyphs) {
        lines.extend(wrap_styled(&text, columns, style));
    }
    lines.extend(wrap_styled(&describe_progress(coach), columns, theme.muted));
    // After the end, this is the interesting part.
    let mut paragraphs = vec![
        ("OBSERVED IN THIS RUN", coach.observed.as_slice(), theme.text),
        ("WHAT ETCD DID", coach.debrief.as_slice(), theme.text),
    ];
    if matches!(coach.state, ScenarioState::Running) {
        paragraphs.push(("TASK", slice::from_ref(&coach.task), theme.strong));
        paragraphs.push(("NOT SOLVED YET", coach.missing.as_slice(), theme.warning));
        paragraphs.push(("WHERE TO LOOK", slice::from_ref(&coach.where_to_look), theme.text));
        paragraphs.push(("HINTS", &coach.hints, theme.accent));
        paragraphs.push(("RUNNING", coach.running_action.as_slice(), theme.accent));
    }
    paragraphs.push(("SITUATION AT THE START", slice::from_ref(&coach.symptom), theme.text));
    paragraphs.push(("MISTAKES", &coach.mistakes, theme.warning));
    let changes: Vec<_> = coach.changed.iter().map(|c| change(state, c)).collect();
    paragraphs.push(("CHANGES", &changes, theme.text));
    for (heading, texts, style) in paragraphs {
        if texts.iter().any(|text| !text.is_empty()) {
            lines.extend([(String::new(), theme.text), (heading.to_owned(), theme.accent)]);
            for text in texts {
                indented(&mut lines, text, columns, style);
            }
        }
    }
    if !coach.sources.is_empty() {
        lines.extend([(String::new(), theme.text), ("SOURCES".to_owned(), theme.accent)]);
    }
    // `wrap` would shorten a link, because it has no spaces.
    for source in &coach.sources {
        let chars: Vec<char> = source.chars().collect();
        lines.extend(
            chars.chunks(usize::from(columns.max(1))).map(|part| (part.iter().collect(), theme.muted)),
        );
    }
    lines
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, scroll: u16) {
    let Some(coach) = state.shown.coach.as_deref() else {
        let line = ("the lab scenario has ended".to_owned(), canvas.theme.muted);
        draw_lines(canvas, area, "Coach (esc closes)", &[line], 0);
        return;
    };
    let lines = lines(state, coach, canvas.theme, canvas.glyphs, text_columns(area));
    let keys = if to_u16(lines.len() + 2) > area.height { scroll_keys(state) + ", " } else { String::new() };
    draw_lines(canvas, area, &format!("{} ({keys}esc closes)", title(coach)), &lines, scroll);
}

/// Each entry has its equivalent command below it.
pub fn draw_menu(canvas: &mut ThemedBuffer<'_>, area: Rect, menu: &LabMenu) {
    let entries = menu.entries();
    let rows = to_u16(entries.len() * 2 + 4);
    let frame = canvas.popup(area, 78, rows, "Actions on the lab");
    let inner = Rect { height: frame.height.saturating_sub(2), ..frame };
    let theme = canvas.theme;
    let fit = usize::from(inner.height / 2).max(1);
    let first = (menu.chosen + 1).saturating_sub(fit);
    for (y, (i, (title, command))) in
        (0_u16..).step_by(2).zip(entries.iter().enumerate().skip(first).take(fit))
    {
        let line = row(inner, y);
        let number = if i < 9 { (i + 1).to_string() } else { " ".to_owned() };

        canvas.spans(line, 2, &[(&number, theme.key), ("  ", theme.text), (title, theme.strong)]);
        canvas.text(row(inner, y + 1), 5, &format!("$ {command}"), theme.muted);
        if i == menu.chosen {
            canvas.mark_selected(line);
        }
    }
    if frame.height > 3 {
        let hidden = entries.len().saturating_sub(first + fit);
        if hidden > 0 {
            canvas.text(row(frame, frame.height - 2), 5, &format!("{hidden} more: press down"), theme.accent);
        }
        let digits = format!("1 to {}", entries.len().min(9));
        let keys = [(digits.as_str(), "select"), ("enter", "run the selected one"), ("esc", "close")];
        draw_keys(canvas, row(frame, frame.height - 1), &keys);
    }
}
