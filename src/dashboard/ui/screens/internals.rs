//! Screen 9: revisions, pages of the db file, and the log of each member. It shows only what members report.

mod log;
mod pages;
mod revisions;

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below};
use crate::dashboard::ui::widgets::rows;
use crate::dashboard::ui::widgets::table::{visible_note, visible_rows};
use crate::model::{MemberView, Role};

/// The heading, the numbers, the line, the marks and the result of a watch need this many rows.
const MIN_REVISION_ROWS: u16 = 5;
const LOG_HEAD: u16 = 1;
const PAGES_HEAD: u16 = 1;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let shown = state.members();
    // Both tables show the same members around the selected one.
    let least = |members: usize| MIN_REVISION_ROWS + PAGES_HEAD + LOG_HEAD + 2 * height(members);
    let fitting = (2..=shown.rows.len()).rev().find(|members| least(*members) <= area.height).unwrap_or(1);
    let visible = visible_rows(state, canvas, &shown, height(fitting));
    let note = visible_note(&visible, &shown);
    let part = &shown.rows[visible];
    let spare = area.height.saturating_sub(least(part.len()));
    // Extra height goes to blank rows, then to sentences, then to events of the pages.
    let gap = u16::from(spare >= 2);
    let spare = spare - 2 * gap;
    let more = revisions::preferred_height(state, area.width).saturating_sub(MIN_REVISION_ROWS).min(spare);
    let each = ((spare - more) / height(part.len()).max(1)).min(pages::max_event_rows(state, part));

    let revisions = MIN_REVISION_ROWS + more;
    revisions::draw(state, canvas, Rect { height: revisions.min(area.height), ..area });
    let rest = below(area, revisions + gap);
    let pages = PAGES_HEAD + height(part.len()) * (1 + each);
    pages::draw(state, canvas, Rect { height: pages.min(rest.height), ..rest }, part, each, &note);
    log::draw(state, canvas, below(rest, pages + gap), part);
}

fn height(members: usize) -> u16 {
    u16::try_from(members).unwrap_or(u16::MAX / 8)
}

fn lead(state: &State) -> u16 {
    names(state) + 4 + role_width(state)
}

fn names(state: &State) -> u16 {
    rows::names_width(state, 4, 20)
}

/// A leader has a star, and a learner has a word.
fn role_width(state: &State) -> u16 {
    if state.shown.view.members.iter().any(|m| m.role == Role::Learner) { 8 } else { 2 }
}

/// Draws selection mark, name and role.
fn member(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, m: &MemberView) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let names = names(state);
    if state.members().selected().is_some_and(|selected| std::ptr::eq(selected, m)) {
        canvas.text(line, 1, glyphs.cursor, theme.key);
    }
    canvas.text(line, 3, &rows::name(state, m, names, glyphs), theme.strong);
    let room = Rect { width: line.width.min(lead(state)), ..line };
    match m.role {
        Role::Leader => canvas.text(room, names + 4, glyphs.leader, theme.accent),
        Role::Learner => canvas.text(room, names + 4, "learner", theme.muted),
        _ => 0,
    };
}

/// Returns why the values of a member are old, such as `hung, as of 08:00:03`.
fn old(state: &State, m: &MemberView) -> Option<String> {
    if m.state.is_responding() {
        return None;
    }
    let at = m.status_at.map(|t| state.format_time(t, "%H:%M:%S"));
    Some(at.map_or_else(
        || state.shown.state_label(m).to_owned(),
        |at| format!("{}, as of {at}", m.state.label()),
    ))
}
