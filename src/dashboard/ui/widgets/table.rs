//! Tables with as many columns as fit.

use std::ops::Range;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::space::share_by_need;
use crate::dashboard::state::State;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::list::{RowKey, SortColumn};
use crate::dashboard::state::queries::list_rows::{ListRow, ShownRows};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, columns_of, row, to_u16, width};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::model::units::percent;

const LEAD: u16 = 1;
/// With one space between two columns, their titles would read as one.
const GAP: u16 = 2;
/// A longer text takes no more room from other columns. A key can have a megabyte.
const MAX_CLAIM: u16 = 60;
pub const NO_MATCH: &str = "nothing matches the filter: esc clears it";

pub struct TableRow<'a, R> {
    pub state: &'a State,
    pub theme: &'a Theme,
    pub glyphs: &'a Glyphs,
    pub row: &'a R,
    /// Old values are muted.
    pub is_old: bool,
}

impl<R> TableRow<'_, R> {
    pub const fn style(&self) -> Style {
        if self.is_old { self.theme.muted } else { self.theme.text }
    }

    pub fn value(&self, value: Option<impl ToString>) -> StyledText {
        match value {
            Some(value) => (value.to_string(), self.style()),
            None => (self.glyphs.dash.to_owned(), self.theme.muted),
        }
    }

    pub fn value_or_warning(&self, value: Option<String>, is_warning: bool) -> StyledText {
        let (text, style) = self.value(value);
        (text, if is_warning { self.theme.warning } else { style })
    }

    /// The share of the quota that a db uses.
    pub fn quota_share(&self, share: Option<f64>) -> StyledText {
        let (text, style) = self.value(share.map(percent));
        (text, share.and_then(|share| self.theme.quota_share(share)).unwrap_or(style))
    }
}

type CellText<R> = fn(&TableRow<'_, R>) -> StyledText;
type DrawCell<R> = fn(&TableRow<'_, R>, &mut ThemedBuffer<'_>, Rect);
type CutText = fn(&Glyphs, &str, u16) -> String;

enum Content<R> {
    Text(CellText<R>),
    /// The column is as wide as its longest text, if there is room.
    Flexible(CellText<R>, CutText),
    /// The cell is a bar or a chart. It gets the remaining space, up to a maximum.
    Drawn(DrawCell<R>, u16),
}

pub struct Column<R> {
    title: &'static str,
    /// Computes a title that depends on the cluster, for a column of the given width.
    make_title: Option<fn(&State, &Glyphs, u16) -> String>,
    width: u16,
    /// Computes the width from the contents.
    measure: Option<fn(&State) -> u16>,
    is_right: bool,
    /// On a narrow terminal, columns with a higher rank disappear first.
    rank: u8,
    content: Content<R>,
    sort: Option<SortColumn>,
}

impl<R> Column<R> {
    const fn new(title: &'static str, width: u16, rank: u8, content: Content<R>) -> Self {
        Self { title, make_title: None, width, measure: None, is_right: false, rank, sort: None, content }
    }

    pub const fn left(title: &'static str, width: u16, rank: u8, cell: CellText<R>) -> Self {
        Self::new(title, width, rank, Content::Text(cell))
    }

    pub const fn right(title: &'static str, width: u16, rank: u8, cell: CellText<R>) -> Self {
        Self { is_right: true, ..Self::left(title, width, rank, cell) }
    }

    /// Creates a column on the left with the width that its contents need.
    pub const fn fitted(
        title: &'static str,
        measure: fn(&State) -> u16,
        rank: u8,
        cell: CellText<R>,
    ) -> Self {
        Self { measure: Some(measure), ..Self::left(title, 0, rank, cell) }
    }

    /// Creates a column for texts of any length. It takes free room, and then that of columns with a higher
    /// rank. Only then `cut` shortens a text, but not below `min` columns.
    pub const fn flexible(title: &'static str, min: u16, rank: u8, cut: CutText, cell: CellText<R>) -> Self {
        Self::new(title, min, rank, Content::Flexible(cell, cut))
    }

    pub const fn drawn(title: &'static str, [min, max]: [u16; 2], rank: u8, draw: DrawCell<R>) -> Self {
        Self::new(title, min, rank, Content::Drawn(draw, max))
    }

    pub const fn align_right(self) -> Self {
        Self { is_right: true, ..self }
    }

    /// Computes the width from the contents.
    pub const fn with_width(self, measure: fn(&State) -> u16) -> Self {
        Self { measure: Some(measure), ..self }
    }

    pub const fn with_rank(self, rank: u8) -> Self {
        Self { rank, ..self }
    }

    pub const fn with_title(self, make_title: fn(&State, &Glyphs, u16) -> String) -> Self {
        Self { make_title: Some(make_title), ..self }
    }

    fn is_sorted(&self, state: &State) -> bool {
        self.sort.is_some() && self.sort == state.sort_column()
    }
}

pub const fn sortable<R>(by: SortColumn, column: Column<R>) -> Column<R> {
    Column { sort: Some(by), ..column }
}

pub struct Table<'a, R: 'static> {
    pub columns: &'a [Column<R>],
    /// Replaces the title of the first column.
    /// The numbers of the visible rows then follow it, and cover no other title.
    pub title: Option<&'a str>,
    pub list: ShownRows<'a, R>,
    pub if_empty: &'a str,
    pub is_old: fn(&State, &R) -> bool,
    pub key: fn(&R) -> Option<RowKey>,
}

impl<'a, R> Table<'a, R> {
    pub fn new(columns: &'a [Column<R>], rows: &'a [R], if_empty: &'a str) -> Self {
        let list =
            ShownRows { rows: rows.iter().collect(), position: 0, has_selection: false, total: rows.len() };
        Self { columns, title: None, list, if_empty, is_old: |_, _| false, key: |_| None }
    }

    pub fn from_list(columns: &'a [Column<R>], list: ShownRows<'a, R>, if_empty: &'a str) -> Self
    where
        R: ListRow,
    {
        Self { list, key: R::key, ..Self::new(columns, &[], if_empty) }
    }

    /// Returns the rows that the whole table needs.
    pub fn height(&self) -> u16 {
        to_u16(self.list.rows.len().max(1) + 1)
    }

    /// Draws the heading and the rows that fit. Returns the area below them.
    pub fn draw(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
        let theme = canvas.theme;
        let glyphs = canvas.glyphs;
        let list = &self.list;
        let columns = self.fitting_columns(state, canvas, area.width);
        let visible = visible_rows(state, canvas, list, area.height.saturating_sub(1));
        let note = visible_note(&visible, list);
        draw_heading(state, canvas, row(area, 0), &columns, if self.title.is_some() { "" } else { &note });
        if let Some((title, (_, room))) = self.title.zip(columns.first()) {
            let title = glyphs.fit(title, room.saturating_sub(width(&note)).max(9));
            canvas.spans(area, LEAD, &[(&title, theme.strong), (" ", theme.text), (&note, theme.accent)]);
        }
        let mut rest = below(area, 1);
        if list.rows.is_empty() {
            canvas.text(rest, LEAD, if list.total == 0 { self.if_empty } else { NO_MATCH }, theme.muted);
            return below(rest, 1);
        }
        for i in visible {
            let line = row(rest, 0);
            let item = list.rows[i];
            let cells = TableRow { state, theme, glyphs, row: item, is_old: (self.is_old)(state, item) };
            if list.has_selection && i == list.position {
                canvas.mark_selected(line);
            }
            draw_row(canvas, line, &columns, &cells);
            if let Some(key) = (self.key)(item) {
                canvas.add_click_target(line, ClickTarget::Row(key));
            }
            rest = below(rest, 1);
        }
        rest
    }

    /// Measures all rows, so that the columns stay in place while the list scrolls.
    fn measure_columns(&self, state: &State, canvas: &ThemedBuffer<'_>) -> Vec<MeasuredColumn<'a, R>> {
        let mut measured = Vec::new();
        for column in self.columns {
            let min = column.measure.map_or(column.width, |measure| measure(state));
            let mut whole = min;
            if let Content::Flexible(cell, _) = column.content {
                // The first column keeps room for the title of the table.
                if !measured.is_empty() {
                    whole = width(column.title);
                }
                for &row in &self.list.rows {
                    let cells =
                        TableRow { state, theme: canvas.theme, glyphs: canvas.glyphs, row, is_old: false };
                    whole = whole.max(width(&cell(&cells).0));
                }
            }
            measured.push(MeasuredColumn { column, min: min.min(whole), whole });
        }
        measured
    }

    fn fitting_columns(&self, state: &State, canvas: &ThemedBuffer<'_>, room: u16) -> Vec<(&Column<R>, u16)> {
        let mut measured = self.measure_columns(state, canvas);
        while measured.len() > 2
            && let Some((index, least)) = measured
                .iter()
                .enumerate()
                .skip(1)
                .filter(|(_, m)| !m.column.is_sorted(state))
                .max_by_key(|(_, m)| m.column.rank)
        {
            if total_width(measured.iter().map(|m| m.claim(least.column.rank))) <= room {
                break;
            }
            measured.remove(index);
        }
        let free = room.saturating_sub(total_width(measured.iter().map(|m| m.min)));
        // The texts of the least important columns get only what the others leave.
        let last_rank = measured.iter().map(|m| m.column.rank).max().unwrap_or_default();
        let claims: Vec<_> = measured.iter().map(|m| m.claim(last_rank) - m.min).collect();
        let shares = share_by_need(free, &claims);
        let mut chosen: Vec<_> =
            measured.iter().zip(&shares).map(|(m, more)| (m.column, m.min + more)).collect();
        let needs: Vec<_> = measured.iter().zip(&chosen).map(|(m, (_, width))| m.whole - width).collect();
        for ((_, width), more) in
            chosen.iter_mut().zip(share_by_need(free - shares.iter().sum::<u16>(), &needs))
        {
            *width += more;
        }
        let mut left = room.saturating_sub(total_width(chosen.iter().map(|(_, width)| *width)) + 1);
        for (column, width) in &mut chosen {
            if let Content::Drawn(_, max) = column.content {
                let more = max.saturating_sub(*width).min(left);
                *width += more;
                left -= more;
            }
        }
        chosen
    }
}

struct MeasuredColumn<'a, R> {
    column: &'a Column<R>,
    min: u16,
    /// With this width, no text is cut.
    whole: u16,
}

impl<R> MeasuredColumn<'_, R> {
    /// Returns the width that it must have before a column of `rank` is shown.
    fn claim(&self, rank: u8) -> u16 {
        if self.column.rank < rank { self.whole.min(MAX_CLAIM).max(self.min) } else { self.min }
    }
}

fn total_width(widths: impl Iterator<Item = u16>) -> u16 {
    LEAD + widths.map(|width| width + GAP).sum::<u16>() - GAP
}

fn draw_heading<R>(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    line: Rect,
    columns: &[(&Column<R>, u16)],
    note: &str,
) {
    let mut x = LEAD;
    let note_start =
        if note.is_empty() { u16::MAX } else { line.width.saturating_sub(width(note) + 1 + GAP) };
    for (column, room) in columns {
        let is_sorted = column.is_sorted(state);
        let style = if x == LEAD || is_sorted { canvas.theme.strong } else { canvas.theme.muted };
        let space = if column.make_title.is_some() { note_start.saturating_sub(x).min(*room) } else { *room };
        let title =
            column.make_title.map_or_else(|| column.title.into(), |make| make(state, canvas.glyphs, space));
        let indent = if column.is_right { space.saturating_sub(width(&title)) } else { 0 };
        if x + indent + width(&title) > note_start {
            break;
        }
        let end = canvas.text(line, x + indent, &canvas.glyphs.fit(&title, *room), style);
        if is_sorted {
            let at = if end < line.width { end } else { x + indent - 1 };
            canvas.text(line, at, canvas.glyphs.sorted, canvas.theme.key);
        }
        if let Some(sort) = column.sort {
            canvas.add_click_target(columns_of(line, x, *room), ClickTarget::Heading(sort));
        }
        x += room + GAP;
    }
    if !note.is_empty() {
        canvas.right(line, &format!(" {note} "), canvas.theme.accent);
    }
    canvas.shade(line, canvas.theme.band);
}

fn draw_row<R>(
    canvas: &mut ThemedBuffer<'_>,
    line: Rect,
    columns: &[(&Column<R>, u16)],
    row: &TableRow<'_, R>,
) {
    let mut x = LEAD;
    for (column, width) in columns {
        match column.content {
            Content::Text(cell) => {
                let (text, style) = cell(row);
                let align = if column.is_right { Glyphs::align_right } else { Glyphs::pad };
                canvas.text(line, x, &align(row.glyphs, &text, *width), style);
            }
            Content::Flexible(cell, cut) => {
                let (text, style) = cell(row);
                canvas.text(line, x, &cut(row.glyphs, &text, *width), style);
            }
            Content::Drawn(draw, _) => draw(row, canvas, columns_of(line, x, *width)),
        }
        x += width + GAP;
    }
}

/// Returns the rows that fit into `height`.
/// They include the selected one, and move as little as possible since the last frame.
pub fn visible_rows<R>(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    list: &ShownRows<'_, R>,
    height: u16,
) -> Range<usize> {
    let height = usize::from(height);
    let count = list.rows.len();
    let first = state.display.frame.first_row.min(count.saturating_sub(height));
    let first = first.max((list.position + 1).saturating_sub(height)).min(list.position);
    canvas.layout.first_row = first;
    first..(first + height).min(count)
}

/// Returns a text such as `2 to 5 of 9`. The result is empty if all rows are visible.
pub fn visible_note<R>(visible: &Range<usize>, list: &ShownRows<'_, R>) -> String {
    let matching = list.rows.len();
    let all = list.total;
    if visible.len() < matching {
        let hidden = if matching < all { format!(", {} hidden", all - matching) } else { String::new() };
        format!("{} to {} of {matching}{hidden}", visible.start + 1, visible.end)
    } else if matching < all {
        format!("{matching} of {all}")
    } else {
        String::new()
    }
}

/// Says that the filter hides everything, or else the text of the screen.
pub fn nothing_shown<'a>(state: &State, otherwise: &'a str) -> &'a str {
    if state.filter().is_empty() { otherwise } else { NO_MATCH }
}
