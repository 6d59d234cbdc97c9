//! All texts of the coach, and the menu of lab actions.

use std::slice;

use itertools::Itertools;
use ratatui::layout::Rect;

use super::window::{Menu, dialog_columns, draw_page, page_columns};
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::lab_menu::{LabMenu, LabMenuEntry};
use crate::dashboard::ui::panes::coach::{change_lines, coach_title, describe_state};
use crate::dashboard::ui::style::{BOLD, MUTED, PLAIN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hints, key};
use crate::dashboard::ui::text::lines::{bold, hang, muted, pad, sections, spans, styled, wrap, wrap_to};
use crate::dashboard::ui::text::values::warn_if;
use crate::lab::view::ScenarioState;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, scroll: u16) {
    let Some(coach) = state.shown.coach.as_deref() else {
        return draw_page(state, area, surface, "Coach", vec![muted("the lab scenario has ended")], 0);
    };
    let columns = page_columns(area);
    let part = |heading: &'static str, texts: &[String], style| {
        let texts = texts.iter().filter(|text| !text.is_empty());
        (heading, texts.flat_map(|text| hang("  ", styled(text, style), columns)).collect_vec())
    };
    // After the end, this is the interesting part.
    let mut parts = vec![
        part("OBSERVED IN THIS RUN", coach.observed.as_slice(), PLAIN),
        part("WHAT ETCD DID", coach.debrief.as_slice(), PLAIN),
    ];
    if coach.state == ScenarioState::Running {
        parts.extend([
            part("TASK", slice::from_ref(&coach.task), BOLD),
            part("NOT SOLVED YET", coach.missing.as_slice(), WARNING),
            part("WHERE TO LOOK", slice::from_ref(&coach.where_to_look), PLAIN),
            part("HINTS", &coach.hints, PLAIN),
            part("RUNNING", coach.running_action.as_slice(), PLAIN),
        ]);
    }
    parts.extend([
        part("SITUATION AT THE START", slice::from_ref(&coach.symptom), PLAIN),
        part("MISTAKES", &coach.mistakes, WARNING),
        ("CHANGES", coach.changed.iter().flat_map(|change| change_lines(state, change, columns)).collect()),
        part("SOURCES", &coach.sources, MUTED),
    ]);
    let lines = [wrap(describe_state(coach), columns), sections(parts)].concat();
    draw_page(state, area, surface, coach_title(coach), lines, scroll);
}

/// Each entry has one row. The equivalent command of the selected one is below the list.
pub fn draw_menu(area: Rect, surface: &mut Surface, menu: &LabMenu) {
    let entries = (1..).zip(&menu.entries).map(|(number, entry)| {
        let text = match entry {
            LabMenuEntry::Group(group) => {
                spans![bold(pad(&group.title, 11)), warn_if(group.has_fault, spans![&group.status])]
            }
            LabMenuEntry::Action(choice) | LabMenuEntry::Restart(choice) => bold(&choice.title),
        };
        spans![key(pad((number <= 9).then(|| format!("{number}")), 3)), text]
    });
    let (detail, enter) = match menu.selected() {
        Some(LabMenuEntry::Group(group)) => {
            (group.choices.iter().map(|choice| &choice.title).join("; "), "open the selected one")
        }
        Some(LabMenuEntry::Action(choice) | LabMenuEntry::Restart(choice)) => {
            (choice.command.clone(), "run the selected one")
        }
        None => (String::new(), "run the selected one"),
    };
    let mut below = [vec!["".into()], wrap_to(muted(detail), dialog_columns(area), 2)].concat();
    below.resize(3, "".into());
    let digits = format!("1 to {}", menu.entries.len().min(9));
    let escape = if menu.parent.is_some() { "back" } else { "close" };
    below.push(hints([(digits.as_str(), "select"), ("enter", enter), ("esc", escape)]));
    let title = spans!["Actions on the lab", menu.group().map(|group| format!(": {}", group.title))];
    Menu { above: Vec::new(), entries: entries.collect(), chosen: menu.chosen, below }.draw(
        area,
        surface,
        title,
        u16::MAX,
    );
}
