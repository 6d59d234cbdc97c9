//! What all windows share: text that scrolls, menus, and the row for the name that confirms.

use ratatui::layout::Rect;
use ratatui::widgets::{HighlightSpacing, List, ListState, StatefulWidget};

use crate::dashboard::state::State;
use crate::dashboard::state::overlay::confirmation::Confirmation;
use crate::dashboard::ui::style::{CURSOR, SELECTED};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hint, input_line, key, scroll_hint};
use crate::dashboard::ui::text::lines::{IntoLine, StyledLine, fit, fit_middle, join, spans, to_u16, width};

const DIALOG_WIDTH: u16 = 78;

/// Returns the width of the text in a dialog.
pub fn dialog_columns(area: Rect) -> u16 {
    area.width.min(DIALOG_WIDTH).saturating_sub(4)
}

/// Returns the width of the text in a window that scrolls.
pub fn page_columns(area: Rect) -> u16 {
    area.width.min(102).saturating_sub(6)
}

/// Draws a window as high as its lines. Returns the area for text.
pub fn draw_dialog(area: Rect, surface: &mut Surface, title: impl IntoLine, lines: Vec<StyledLine>) -> Rect {
    let inner = surface.window(area, [DIALOG_WIDTH, to_u16(lines.len())], title, "".into());
    surface.lines(inner, lines);
    inner
}

/// Returns the keys of a window that scrolls, with one more.
pub fn page_keys(state: &State, other: Option<StyledLine>) -> StyledLine {
    join([Some(scroll_hint(state, "scroll")), other, Some(hint("esc", "close"))], "  ")
}

pub fn draw_page(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    title: impl IntoLine,
    lines: Vec<StyledLine>,
    scroll: u16,
) {
    let inner =
        surface.window(area, [page_columns(area) + 4, to_u16(lines.len())], title, page_keys(state, None));
    surface.page(inner, lines, scroll);
}

/// A dialog with a list between some lines. The list scrolls if the dialog is too high.
pub struct Menu {
    pub above: Vec<StyledLine>,
    pub entries: Vec<StyledLine>,
    pub chosen: usize,
    pub below: Vec<StyledLine>,
}

impl Menu {
    pub fn draw(self, area: Rect, surface: &mut Surface, title: impl IntoLine, max_rows: u16) {
        let (first, count) = (to_u16(self.above.len()), self.entries.len());
        let free = area.height.saturating_sub(2 + first + to_u16(self.below.len())).max(1);
        let rows = to_u16(count).min(max_rows).min(free);
        let lines = [self.above, vec!["".into(); rows.into()], self.below].concat();
        let inner = draw_dialog(area, surface, title, lines);
        let area = Rect { y: inner.y + first, height: rows, ..inner }.intersection(inner);
        let list = List::new(self.entries.into_iter().map(|line| fit(line, area.width)))
            .highlight_symbol(key(CURSOR))
            .highlight_spacing(HighlightSpacing::Always)
            .highlight_style(SELECTED.underlined());
        let mut position = ListState::default().with_selected(Some(self.chosen));
        list.render(Rect { x: area.x - 1, width: area.width + 2, ..area }, surface.buffer, &mut position);
        surface.scroll_bar(area, position.offset(), count);
    }
}

pub fn field_mark(is_selected: bool) -> StyledLine {
    spans![key(if is_selected { CURSOR } else { " " }), " "]
}

pub fn name_prompt(confirmation: &Confirmation, is_selected: bool, columns: u16) -> StyledLine {
    let name = key(&confirmation.name);
    // The name must fit twice.
    let end = if 2 * width(&name) + 26 <= columns { " and press enter: " } else { ": " };
    let typed = input_line(&confirmation.typed, is_selected);
    fit_middle(spans![field_mark(is_selected), "Type ", name, end, typed], columns)
}
