//! All texts of the coach, and the menu of lab actions.

use std::slice;

use itertools::Itertools;
use ratatui::layout::Rect;

use super::window::{draw_keys, draw_lines, indented, text_columns};
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::lab_menu::{LabMenu, LabMenuEntry};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, top, wrap_styled, wrap_to};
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

/// An empty row, the command and the keys need this many rows.
const MENU_FOOTER_ROWS: u16 = 4;
/// The status of each group starts in this column.
const STATUS_COLUMN: u16 = 16;

/// Each entry has one row. The equivalent command of the selected one is below the list.
pub fn draw_menu(canvas: &mut ThemedBuffer<'_>, area: Rect, menu: &LabMenu) {
    let theme = canvas.theme;
    let title = match menu.group() {
        Some(group) => format!("Actions on the lab: {}", group.title),
        None => "Actions on the lab".to_owned(),
    };
    let frame = canvas.popup(area, 78, to_u16(menu.entries.len()) + 2 + MENU_FOOTER_ROWS, &title);
    let list = top(frame, frame.height.saturating_sub(MENU_FOOTER_ROWS).max(1));
    let fit = usize::from(list.height);
    let first = (menu.chosen + 1).saturating_sub(fit);
    for (y, (i, entry)) in (0..list.height).zip(menu.entries.iter().enumerate().skip(first)) {
        let line = row(list, y);
        if i < 9 {
            canvas.text(line, 2, &(i + 1).to_string(), theme.key);
        }
        match entry {
            LabMenuEntry::Group(group) => {
                canvas.text(line, 5, &group.title, theme.strong);
                let style = if group.has_fault { theme.warning } else { theme.text };
                canvas.text(line, STATUS_COLUMN, &group.status, style);
            }
            LabMenuEntry::Action(choice) | LabMenuEntry::Restart(choice) => {
                canvas.text(line, 5, &choice.title, theme.strong);
            }
        }
        if i == menu.chosen {
            canvas.mark_selected(line);
        }
    }
    let footer = below(frame, list.height);
    let hidden = menu.entries.len().saturating_sub(first + fit);
    if hidden > 0 {
        canvas.text(row(footer, 0), 5, &format!("{hidden} more: press down"), theme.accent);
    }
    let detail = match menu.selected() {
        Some(LabMenuEntry::Group(group)) => group.choices.iter().map(|choice| &choice.title).join("; "),
        Some(LabMenuEntry::Action(choice) | LabMenuEntry::Restart(choice)) => choice.command.clone(),
        None => String::new(),
    };
    canvas.lines(below(footer, 1), 2, &wrap_to(&detail, footer.width.saturating_sub(2), 2), theme.muted);
    let digits = format!("1 to {}", menu.entries.len().min(9));
    let is_group = matches!(menu.selected(), Some(LabMenuEntry::Group(_)));
    let enter = if is_group { "open the selected one" } else { "run the selected one" };
    let escape = if menu.parent.is_some() { "back" } else { "close" };
    let keys = [(digits.as_str(), "select"), ("enter", enter), ("esc", escape)];
    draw_keys(canvas, row(footer, MENU_FOOTER_ROWS - 1), &keys);
}
