//! Lists all findings with their steps.

use std::time::Duration;

use ratatui::layout::Rect;

use super::plan_details;
use super::window::{draw_page, page_columns, page_keys};
use crate::advice::copy_table::format_copies;
use crate::advice::next_step::Reader;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::panes::operation::instructions::{self, wrap_guide};
use crate::dashboard::ui::panes::worst_finding::{connection, current_steps};
use crate::dashboard::ui::style::{CURSOR, Mark, SELECTED};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hint, key};
use crate::dashboard::ui::text::lines::{
    StyledLine, hang, join, marked, muted, pad, sections, styled, to_u16, width, wrap,
};
use crate::dashboard::ui::text::names::render;
use crate::diagnose::{Finding, Pane};
use crate::model::units::{age, time_between};

/// A part of the list. The cursor scrolls through a long section before it goes to the next section.
#[derive(Default)]
struct ListSection<'a> {
    finding: Option<&'a Finding>,
    lines: Vec<StyledLine>,
    /// Only the selected section shows these.
    details: Vec<StyledLine>,
}

fn list_sections(state: &State, columns: u16) -> Vec<ListSection<'_>> {
    let guide = sections([(instructions::TITLE, wrap_guide(state, instructions::pending(state), columns))]);
    let mut all = vec![ListSection { lines: guide, ..ListSection::default() }];
    for f in state.listed_findings() {
        let mut details =
            labelled("evidence", f.all_evidence().iter().map(|line| render(state, line)), columns);
        details.extend(labelled("why", [muted(f.meaning)].into_iter(), columns));
        all.push(ListSection { finding: Some(f), lines: finding_lines(state, f, columns), details });
    }
    all.retain(|section| !section.lines.is_empty());
    if all.is_empty() {
        all.push(ListSection { lines: vec![muted("no findings")], ..ListSection::default() });
    }
    all
}

fn finding_lines(state: &State, finding: &Finding, columns: u16) -> Vec<StyledLine> {
    let mark = Mark::from(finding.severity);
    let mut lines = match describe_end(state, finding) {
        Some(end) => {
            let text = muted(render(state, &finding.full_line()));
            [hang(marked(Mark::Done, ""), text, columns), hang("  ", muted(end), columns)].concat()
        }
        None => hang(marked(mark, ""), styled(render(state, &finding.line()), mark.style()), columns),
    };
    lines.extend(labelled(
        "found",
        finding.all_observations().iter().map(|line| render(state, line)),
        columns,
    ));
    for row in format_copies(finding.next.copies(), true).into_iter().map(StyledLine::from) {
        // Wrapping would remove the spaces before a column.
        lines.extend(if width(&row) <= columns { vec![row] } else { wrap(row, columns) });
    }
    let (next, key) = current_steps(state, finding);
    let flags = connection(state);
    for (number, step) in (1..).zip(next.steps()) {
        let (text, command) = match step.action() {
            Some(action) if next.action() == Some(action) => {
                (step.print(Reader::Dashboard { key: key.as_deref() }, &flags), None)
            }
            _ => (step.sentence(), step.command_row(&flags)),
        };
        lines.extend(hang(muted(format!("{number:>3}. ")), render(state, &text), columns));
        lines.extend(command.iter().flat_map(|command| plan_details::wrap_step(command, columns)));
    }
    lines
}

/// Returns a text such as `ended 14:00:41, after 35 s`, or `None` if the finding has not ended.
fn describe_end(state: &State, finding: &Finding) -> Option<String> {
    let (from, to) = finding.since.zip(finding.life.ended_at())?;
    let length = time_between(from, to).max(Duration::from_secs(1));
    Some(format!("ended {}, after {}", state.format_time(to, "%H:%M:%S"), age(length)))
}

/// Returns texts in a column, with the label before the first one.
fn labelled(mut label: &str, texts: impl Iterator<Item = StyledLine>, columns: u16) -> Vec<StyledLine> {
    texts
        .flat_map(|text| hang(muted(pad(format!("  {}", std::mem::take(&mut label)), 12)), text, columns))
        .collect()
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface, scroll: u16, under: Option<&Overlay>) {
    let Some(Overlay::Plan(dialog)) = under else { return draw_list(state, area, surface, scroll.into()) };
    draw_page(
        state,
        area,
        surface,
        "Details of the plan",
        plan_details::lines(state, dialog, page_columns(area)),
        scroll,
    );
}

fn draw_list(state: &State, area: Rect, surface: &mut Surface, position: usize) {
    let columns = page_columns(area);
    let rows = usize::from(area.height.saturating_sub(2));
    let sections = list_sections(state, columns);
    // Each stop of the cursor is a section, and the number of its lines above the window.
    let mut stops = Vec::new();
    for (index, section) in sections.iter().enumerate() {
        let overflow = (section.lines.len() + section.details.len()).saturating_sub(rows);
        stops.extend((0..=overflow).map(|offset| (index, offset)));
    }
    let (selected, offset) = stops[position.min(stops.len() - 1)];
    let finding = sections[selected].finding;
    let mut lines = Vec::new();
    let mut selection = 0..0;
    for (index, section) in sections.into_iter().enumerate() {
        lines.extend((index > 0).then(StyledLine::default));
        let start = lines.len();
        lines.extend(section.lines);
        if index == selected {
            lines.extend(section.details);
            selection = start..lines.len();
        }
    }
    let first = selection.start.min(selection.end.saturating_sub(rows)) + offset;
    surface.layout.selected_finding =
        finding.filter(|f| f.shown_pane() != Pane::Explanation).map(|f| f.key.clone());
    let open = surface
        .layout
        .selected_finding
        .as_ref()
        .map(|_| hint(state.keymap.first(ActionId::Open), "evidence"));
    let inner = surface.window(
        area,
        [columns + 4, to_u16(lines.len())],
        "Findings",
        page_keys(
            state,
            Some(join([open, Some(hint(state.keymap.first(ActionId::Switch), "glossary"))], "  ")),
        ),
    );
    surface.page(inner, lines, to_u16(first));
    surface.layout.max_scroll = to_u16(stops.len() - 1);
    if let Some(line) =
        inner.rows().nth(selection.start.saturating_sub(first)).filter(|_| offset == 0 && finding.is_some())
    {
        let line = Rect { x: line.x - 1, width: line.width + 2, ..line };
        surface.render(key(CURSOR).style(SELECTED), line);
    }
}
