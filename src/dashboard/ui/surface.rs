//! The frame that is being drawn, with the panes and windows that all screens use.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::Length;
use ratatui::layout::{Margin, Rect};
use ratatui::style::Style;
use ratatui::symbols::merge::MergeStrategy;
use ratatui::text::Line;
use ratatui::widgets::{
    Block, BorderType, Clear, Padding, Paragraph, Scrollbar, ScrollbarOrientation, ScrollbarState,
    StatefulWidget, Widget,
};

use super::style::{FRAME, KEY, MUTED};
use super::text::lines::{IntoLine, StyledLine, bold, fit, is_empty, join, muted, spans, to_u16, width};
use crate::dashboard::state::frame::{ClickTarget, FrameLayout};

/// The frame and the padding of a pane take this many columns.
const FRAME_COLUMNS: u16 = 4;

/// Like the `Frame` of ratatui. It also collects the click targets and the scroll limit.
pub struct Surface<'a> {
    pub buffer: &'a mut Buffer,
    pub layout: FrameLayout,
}

/// Returns the width of the text in a pane.
pub const fn text_columns(pane: Rect) -> u16 {
    pane.width.saturating_sub(FRAME_COLUMNS)
}

/// Returns the title of a pane: its name, and its current value.
pub fn title(name: impl IntoLine, now: impl IntoLine) -> StyledLine {
    join([bold(name), now.into_line()], "  ")
}

/// Puts spaces around a text on a frame line.
fn spaced(text: StyledLine) -> StyledLine {
    if is_empty(&text) { text } else { spans![" ", text, " "] }
}

impl Surface<'_> {
    pub fn render(&mut self, widget: impl Widget, area: Rect) {
        widget.render(area, self.buffer);
    }

    pub fn add_target(&mut self, area: Rect, target: ClickTarget) {
        self.layout.targets.push((area, target));
    }

    pub fn line(&mut self, area: Rect, line: impl IntoLine) {
        self.render(fit(line, area.width), area);
    }

    pub fn lines(&mut self, area: Rect, lines: impl IntoIterator<Item = StyledLine>) {
        let lines = lines.into_iter().take(area.height.into()).map(|line| fit(line, area.width));
        self.render(Paragraph::new(lines.collect::<Vec<_>>()), area);
    }

    /// Draws a frame with a title, and a note at its right end if that fits. Returns the area for text.
    pub fn pane(&mut self, area: Rect, title: StyledLine, note: impl IntoLine) -> Rect {
        // The top line can be the bottom line of another pane, with its caption.
        for position in area.rows().next().unwrap_or_default().inner(Margin::new(1, 0)).positions() {
            if !["┴", "┬"].contains(&self.buffer[position].symbol()) {
                self.buffer[position].reset();
            }
        }
        self.frame(area, title, note.into_line(), FRAME)
    }

    fn frame(&mut self, area: Rect, title: StyledLine, note: StyledLine, style: Style) -> Rect {
        let title = spaced(fit(title, text_columns(area)));
        let mut block = Block::bordered()
            .border_type(BorderType::Rounded)
            .border_style(style)
            .merge_borders(MergeStrategy::Fuzzy)
            .title_style(KEY.not_bold())
            .padding(Padding::horizontal(1));
        if width(&title).saturating_add(width(&note)) < text_columns(area) {
            block = block.title(spaced(muted(note)).right_aligned());
        }
        let inner = block.inner(area);
        self.render(block.title(title), area);
        inner
    }

    /// Draws a text at the right end of the bottom line of a pane.
    pub fn caption(&mut self, pane: Rect, text: StyledLine) {
        let line = pane.rows().next_back().unwrap_or_default().inner(Margin::new(1, 0));
        self.render(spaced(muted(fit(text, text_columns(pane)))).right_aligned(), line);
    }

    /// Gives the frame of a pane a colour. Its neighbours share the lines, so they must be drawn first.
    pub fn highlight(&mut self, pane: Rect, style: Style) {
        let inner = pane.inner(Margin::new(1, 1));
        for position in pane.positions().filter(|position| !inner.contains(*position)) {
            if Some(self.buffer[position].fg) == FRAME.fg {
                self.buffer[position].set_style(style);
            }
        }
    }

    /// Draws an empty window in the middle of `area`. Returns the area for text.
    pub fn window(
        &mut self,
        area: Rect,
        [columns, rows]: [u16; 2],
        title: impl IntoLine,
        keys: StyledLine,
    ) -> Rect {
        let window = area.centered(Length(columns), Length(rows.saturating_add(2)));
        // A column of space at each side separates the window from the screen below it.
        self.render(Clear, window.outer(Margin::new(1, 0)).intersection(area));
        self.frame(window, bold(title), keys, MUTED)
    }

    /// Draws the lines from `position` on, with a scroll bar. `area` is the area for text of a frame.
    pub fn page(&mut self, area: Rect, lines: Vec<Line<'static>>, position: u16) {
        let max_scroll = to_u16(lines.len()).saturating_sub(area.height);
        let first = usize::from(position.min(max_scroll));
        self.layout.max_scroll = self.layout.max_scroll.max(max_scroll);
        self.scroll_bar(area, first, lines.len());
        self.lines(area, lines.into_iter().skip(first));
    }

    /// Draws a scroll bar on the frame beside `area`, if not all of `count` rows fit.
    pub fn scroll_bar(&mut self, area: Rect, first: usize, count: usize) {
        if area.is_empty() || count <= area.height.into() {
            return;
        }
        let mut position = ScrollbarState::new(count + 1 - usize::from(area.height)).position(first);
        let bar = Scrollbar::new(ScrollbarOrientation::VerticalRight).thumb_symbol("┃").thumb_style(KEY);
        let bar = bar.begin_symbol(None).end_symbol(None).track_symbol(None);
        bar.render(Rect { width: area.width + 2, ..area }, self.buffer, &mut position);
    }
}
