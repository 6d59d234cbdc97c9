//! Draws text into a buffer and never outside its area.
//! Widths are in columns, and long text ends with an ellipsis.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::Style;
use ratatui::widgets::{Block, Clear, Widget};
use tui_input::Input;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::theme::{Glyphs, Theme};
use crate::dashboard::state::frame::{ClickTarget, FrameLayout};
use crate::model::Sentence;
pub use crate::model::text::wrap;

pub type StyledText = (String, Style);

/// A frame that is being drawn. It collects the click targets and the scroll limit in `layout`.
pub struct ThemedBuffer<'a> {
    buffer: &'a mut Buffer,
    pub theme: &'a Theme,
    pub glyphs: &'a Glyphs,
    pub layout: FrameLayout,
}

pub fn to_u16(n: usize) -> u16 {
    u16::try_from(n).unwrap_or(u16::MAX)
}

pub fn width(text: &str) -> u16 {
    to_u16(text.width())
}

impl<'a> ThemedBuffer<'a> {
    pub fn new(buffer: &'a mut Buffer, theme: &'a Theme, glyphs: &'a Glyphs) -> Self {
        Self { buffer, theme, glyphs, layout: FrameLayout::default() }
    }

    pub fn add_click_target(&mut self, area: Rect, target: ClickTarget) {
        self.layout.targets.push((area, target));
    }

    /// Limits a scroll position, so that the last of `lines` is in the last of `rows`.
    /// Returns the first visible line.
    pub fn scroll(&mut self, position: u16, lines: usize, rows: u16) -> usize {
        self.layout.max_scroll = to_u16(lines).saturating_sub(rows);
        position.min(self.layout.max_scroll).into()
    }

    /// Draws a page of `rows` rows.
    /// If `area` has fewer, it shows a part, and its last row says how to scroll.
    pub fn page(
        &mut self,
        area: Rect,
        rows: u16,
        position: u16,
        keys: &str,
        draw: impl FnOnce(&mut ThemedBuffer<'_>, Rect),
    ) {
        if rows <= area.height {
            return draw(self, area);
        }
        let mut page = Buffer::empty(Rect { y: 0, height: rows, ..area });
        let whole = page.area;
        let mut canvas = ThemedBuffer::new(&mut page, self.theme, self.glyphs);
        draw(&mut canvas, whole);
        let layout = canvas.layout;
        let visible = area.height.saturating_sub(1);
        let first = to_u16(self.scroll(position, rows.into(), visible));
        for cell in top(area, visible).positions() {
            self.buffer[cell].clone_from(&page[(cell.x, first + (cell.y - area.y))]);
        }
        self.layout.first_row = layout.first_row;
        for (on_page, target) in layout.targets {
            let shown = on_page.intersection(Rect { y: first, height: visible, ..area });
            self.add_click_target(Rect { y: area.y + (shown.y - first), ..shown }, target);
        }
        self.right(row(area, visible), &format!("{keys} "), self.theme.muted);
    }

    /// Draws at column `x` in the first row. Returns the column after the text.
    pub fn text(&mut self, area: Rect, x: u16, text: &str, style: Style) -> u16 {
        if area.height == 0 || x >= area.width {
            return x;
        }
        let shown = self.glyphs.fit(text, area.width - x);
        let columns = width(&shown);
        if shown.bytes().all(|b| matches!(b, b' '..=b'~')) {
            // Most texts are ASCII.
            // This is much faster than `set_stringn`, which looks for grapheme clusters.
            let cells = Rect { x: area.x + x, y: area.y, width: columns, height: 1 };
            for (cell, c) in cells.intersection(self.buffer.area).positions().zip(shown.chars()) {
                self.buffer[cell].set_char(c).set_style(style);
            }
        } else if area.y < self.buffer.area.bottom() {
            self.buffer.set_stringn(area.x + x, area.y, &shown, usize::from(columns), style);
        }
        x + columns
    }

    /// Draws several pieces in a row. Returns the column after them.
    pub fn spans(&mut self, area: Rect, x: u16, spans: &[(&str, Style)]) -> u16 {
        spans.iter().fold(x, |x, (text, style)| self.text(area, x, text, *style))
    }

    pub fn styled(&mut self, area: Rect, x: u16, texts: &[StyledText]) -> u16 {
        texts.iter().fold(x, |x, (text, style)| self.text(area, x, text, *style))
    }

    /// Draws one line in each row, at column `x`. Returns the area below them.
    pub fn lines(&mut self, area: Rect, x: u16, lines: &[String], style: Style) -> Rect {
        for (y, line) in (0..area.height).zip(lines) {
            self.text(row(area, y), x, line, style);
        }
        below(area, to_u16(lines.len()))
    }

    /// Draws one line in each row, each in its own style.
    pub fn styled_lines(&mut self, area: Rect, x: u16, lines: &[StyledText]) {
        for (y, (line, style)) in (0..area.height).zip(lines) {
            self.text(row(area, y), x, line, *style);
        }
    }

    /// Draws the first text, and beside it those of the others that fit completely.
    pub fn side_by_side(&mut self, area: Rect, texts: &[String], style: Style) {
        let mut x = 1;
        for text in texts {
            if x == 1 || x + width(text) <= area.width {
                x = self.text(area, x, text, style) + 3;
            }
        }
    }

    /// Draws at the right end of the first row. Returns the column where the text starts.
    pub fn right(&mut self, area: Rect, text: &str, style: Style) -> u16 {
        let x = area.width.saturating_sub(width(text));
        self.text(area, x, text, style);
        x
    }

    /// Draws a single character that is one column wide.
    pub fn symbol(&mut self, area: Rect, x: u16, symbol: char, style: Style) {
        let cell = Position { x: area.x + x, y: area.y };
        if x < area.width && area.height > 0 && self.buffer.area.contains(cell) {
            self.buffer[cell].set_char(symbol).set_style(style);
        }
    }

    /// Draws a line of a chart behind its values: a cell with a value only gets the style.
    pub fn underlay(&mut self, area: Rect, symbol: &str, style: Style) {
        for position in area.intersection(self.buffer.area).positions() {
            let cell = self.buffer[position].set_style(style);
            if [" ", self.glyphs.rule].contains(&cell.symbol()) {
                cell.set_symbol(symbol);
            }
        }
    }

    /// Draws a heading on a tinted row, and returns the area below.
    pub fn section(&mut self, area: Rect, title: &str) -> Rect {
        self.text(area, 1, title, self.theme.strong);
        self.shade(row(area, 0), self.theme.band);
        below(area, 1)
    }

    /// Draws a time, a mark and a text, which is shortened if `area` has too few rows. Returns the area
    /// below.
    pub fn timed_text(
        &mut self,
        area: Rect,
        time: &str,
        mark: (&str, Style),
        text: impl Into<Sentence>,
    ) -> Rect {
        let x = self.text(area, 1, time, self.theme.muted);
        let x = self.text(area, x + 1, mark.0, mark.1) + 1;
        let columns = area.width.saturating_sub(x + 1);
        let rows = area.height.max(1);
        let lines = wrap_to(&text.into().shorten(columns.saturating_mul(rows).into()), columns, rows.into());
        let lines: Vec<_> = lines.iter().map(|line| self.glyphs.fit_words(line, columns)).collect();
        self.lines(area, x, &lines, self.theme.text)
    }

    /// Draws the cursor and the background of a selected row.
    pub fn mark_selected(&mut self, line: Rect) {
        self.text(line, 0, self.glyphs.cursor, self.theme.key);
        self.shade(line, self.theme.selected);
    }

    /// Returns the number of empty cells at the right end of the first row.
    pub fn free_columns(&self, area: Rect) -> u16 {
        let cells = (area.left()..area.right()).rev().filter_map(|x| self.buffer.cell((x, area.y)));
        to_u16(cells.take_while(|cell| cell.symbol() == " ").count())
    }

    /// Changes the background and keeps the text.
    pub fn shade(&mut self, area: Rect, style: Style) {
        self.buffer.set_style(area.intersection(self.buffer.area), style);
    }

    /// Draws an input line with its cursor. Returns the column after it.
    pub fn input(&mut self, area: Rect, x: u16, input: &Input, style: Style) -> u16 {
        self.styled(area, x, &self.input_texts(input, style))
    }

    /// Returns the text of an input line before, under and after its cursor.
    pub fn input_texts(&self, input: &Input, style: Style) -> [StyledText; 3] {
        let mut chars = input.value().chars();
        let before = chars.by_ref().take(input.cursor()).collect();
        let under = chars.next().map_or_else(|| " ".to_owned(), String::from);
        [(before, style), (under, self.theme.badge), (chars.collect(), style)]
    }

    /// Draws an empty box with a title in the middle of `area`, and returns its inside.
    pub fn popup(&mut self, area: Rect, columns: u16, rows: u16, title: &str) -> Rect {
        let (columns, rows) = (columns.min(area.width), rows.min(area.height));
        let frame = Rect {
            x: area.x + (area.width - columns) / 2,
            y: area.y + (area.height - rows) / 2,
            width: columns,
            height: rows,
        };
        // A column of space at each side separates the box from the screen below it.
        let x = frame.x.saturating_sub(1).max(area.x);
        let cleared = Rect { x, width: (frame.right() + 1).min(area.right()) - x, ..frame };
        Clear.render(cleared.intersection(self.buffer.area), self.buffer);
        if frame.height < 2 || frame.width < 6 {
            return Rect { height: 0, ..frame };
        }
        Block::bordered()
            .border_set(self.glyphs.border)
            .border_style(self.theme.muted)
            .render(frame, self.buffer);
        let title = format!(" {title} ");
        self.text(Rect { width: frame.width - 2, ..frame }, 2, &title, self.theme.strong);
        Rect { x: frame.x + 2, y: frame.y + 1, width: frame.width - 4, height: frame.height - 2 }
    }
}

/// Returns the first rows of `area`, as far as they exist.
pub fn top(area: Rect, rows: u16) -> Rect {
    Rect { height: rows.min(area.height), ..area }
}

/// Returns `area` without its first rows.
pub fn below(area: Rect, rows: u16) -> Rect {
    let rows = rows.min(area.height);
    Rect { y: area.y + rows, height: area.height - rows, ..area }
}

/// Returns some columns of `area`, as far as they exist.
pub fn columns_of(area: Rect, x: u16, width: u16) -> Rect {
    Rect { x: area.x + x, width, ..area }.intersection(area)
}

/// Returns a row of `area`. Its height is 0 if the row does not exist.
pub fn row(area: Rect, index: u16) -> Rect {
    if index < area.height {
        Rect { y: area.y + index, height: 1, ..area }
    } else {
        Rect { height: 0, ..area }
    }
}

impl Glyphs {
    pub fn fit(&self, text: &str, columns: u16) -> String {
        if width(text) <= columns {
            text.to_owned()
        } else if columns == 0 {
            String::new()
        } else {
            fit_columns(text.chars(), usize::from(columns) - 1) + self.ellipsis
        }
    }

    /// Leaves out the details that do not fit. It cuts only a headline that is too long.
    pub fn fit_sentence(&self, sentence: &Sentence, columns: u16) -> String {
        self.fit_words(&sentence.shorten(columns.into()), columns)
    }

    /// Like [`Self::fit`], but cuts between words, so that no number loses digits or its unit.
    pub fn fit_words(&self, text: &str, columns: u16) -> String {
        match wrap(text, columns.saturating_sub(1)).first() {
            Some(start) if width(text) > columns => self.fit(&format!("{start}{}", self.ellipsis), columns),
            _ => text.to_owned(),
        }
    }

    /// Cuts the middle of a text. Long names often differ only at their ends.
    pub fn fit_middle(&self, text: &str, columns: u16) -> String {
        if width(text) <= columns {
            return text.to_owned();
        }
        let room = usize::from(columns).saturating_sub(self.ellipsis.width());
        let head = fit_columns(text.chars(), room / 2);
        let tail: String = fit_columns(text.chars().rev(), room - room / 2).chars().rev().collect();
        head + self.ellipsis + &tail
    }

    /// Cuts a text to `columns`, or appends spaces.
    pub fn pad(&self, text: &str, columns: u16) -> String {
        let shown = self.fit(text, columns);
        format!("{shown}{}", " ".repeat(columns.saturating_sub(width(&shown)).into()))
    }

    /// Cuts a text to `columns`, or puts spaces before it.
    pub fn align_right(&self, text: &str, columns: u16) -> String {
        let shown = self.fit(text, columns);
        " ".repeat(columns.saturating_sub(width(&shown)).into()) + &shown
    }
}

/// Joins the first part by commas with as many of the next ones as fit into `columns`.
pub fn join_fitting(parts: &[String], columns: u16) -> String {
    let mut count = parts.len();
    while count > 1 && width(&parts[..count].join(", ")) > columns {
        count -= 1;
    }
    parts[..count].join(", ")
}

/// Returns the first characters that fit into `columns` of a terminal, without an ellipsis.
pub(crate) fn fit_columns(chars: impl Iterator<Item = char>, columns: usize) -> String {
    let mut used = 0;
    let mut text = String::new();
    for c in chars {
        used += c.width().unwrap_or(0);
        if used > columns {
            break;
        }
        text.push(c);
    }
    text
}

/// Wraps to at most `max_lines`. The last one contains the rest of the text and may be cut.
pub fn wrap_to(text: &str, columns: u16, max_lines: usize) -> Vec<String> {
    let mut lines = wrap(text, columns);
    if lines.len() > max_lines {
        let rest = lines.split_off(max_lines - 1).join(" ");
        lines.push(rest);
    }
    lines
}

/// Wraps a text, and gives each line the style.
pub fn wrap_styled(text: &str, columns: u16, style: Style) -> Vec<StyledText> {
    wrap(text, columns).into_iter().map(|line| (line, style)).collect()
}
