//! Groups of labels and values. They stand side by side in columns of about 40, and else below each other.

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::labels::scroll_keys;
use super::space::share_by_need;
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, fit_columns, to_u16, width, wrap};
use crate::dashboard::ui::theme::Theme;

pub struct Field {
    pub label: String,
    pub value: String,
    pub style: Style,
}

impl Field {
    pub fn new(label: impl Into<String>, value: impl Into<String>, style: Style) -> Self {
        Self { label: label.into(), value: value.into(), style }
    }
}

pub struct FieldGroup {
    pub title: String,
    pub fields: Vec<Field>,
}

/// From this width on, there is room for a third column.
const WIDE: u16 = 118;
/// With less, there is only one column.
const NARROW: u16 = 70;

/// Returns the columns of a page. There is no third column if it would split a word, such as a name.
fn columns(area: Rect, groups: &[FieldGroup]) -> Vec<Rect> {
    if area.width >= WIDE {
        let three = columns_with_side(area, area.width / 3);
        if groups.iter().zip(three.iter().cycle()).all(|(group, column)| group.min_width() <= column.width) {
            return three;
        }
    }
    columns_with_side(area, 0)
}

/// `side` is the width of the third column, or 0.
fn columns_with_side(area: Rect, side: u16) -> Vec<Rect> {
    let main = area.width - side;
    if area.width < NARROW {
        return vec![area];
    }
    let half = main / 2;
    let mut columns = vec![
        Rect { width: half - 1, ..area },
        Rect { x: area.x + half, width: main - half - u16::from(side > 0), ..area },
    ];
    if side > 0 {
        columns.push(Rect { x: area.x + main, width: side, ..area });
    }
    columns
}

impl FieldGroup {
    pub fn new(title: impl Into<String>, fields: Vec<Field>) -> Self {
        Self { title: title.into(), fields }
    }

    /// Makes a group of labels and values without colours.
    pub fn plain<'a>(title: &str, theme: &Theme, rows: impl IntoIterator<Item = (&'a str, String)>) -> Self {
        let fields = rows.into_iter().map(|(label, value)| Field::new(label, value, theme.text));
        Self::new(title, fields.collect())
    }

    /// Draws the group as a page that scrolls.
    pub fn draw_page(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        canvas.page(area, self.height(area.width), state.scroll, &scroll_keys(state), |canvas, area| {
            self.draw(canvas, area);
        });
    }

    fn value_column(&self) -> u16 {
        self.fields.iter().map(|f| width(&f.label)).max().unwrap_or(0) + 3
    }

    /// With less width, a word is split.
    fn min_width(&self) -> u16 {
        let words = self.fields.iter().flat_map(|field| field.value.split_whitespace());
        self.value_column().saturating_add(words.map(width).max().unwrap_or(0))
    }

    pub fn height(&self, columns: u16) -> u16 {
        let room = columns.saturating_sub(self.value_column());
        to_u16(1 + self.fields.iter().map(|f| wrap_all(&f.value, room).len()).sum::<usize>())
    }

    /// Shares `area` with a list that needs `list_rows`. Returns the area of the list.
    pub fn draw_at_bottom(&self, canvas: &mut ThemedBuffer<'_>, area: Rect, list_rows: u16) -> Rect {
        let height = area.height - share_by_need(area.height, &[list_rows, self.height(area.width)])[1];
        self.draw(canvas, below(area, height));
        Rect { height, ..area }
    }

    pub fn draw(&self, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let mut rest = canvas.section(area, &self.title);
        let x = self.value_column();
        for field in &self.fields {
            canvas.text(rest, 1, &field.label, canvas.theme.muted);
            let lines = wrap_all(&field.value, area.width.saturating_sub(x));
            rest = canvas.lines(rest, x, &lines, field.style);
        }
    }
}

/// Wraps a text, and splits words that are longer than a line. Returns at least one line.
pub fn wrap_all(text: &str, columns: u16) -> Vec<String> {
    let mut lines = Vec::new();
    for line in wrap(text, columns) {
        let mut rest = line.as_str();
        while width(rest) > columns {
            let part = fit_columns(rest.chars(), columns.into());
            if part.is_empty() {
                break;
            }
            rest = &rest[part.len()..];
            lines.push(part);
        }
        lines.push(rest.to_owned());
    }
    if lines.is_empty() { vec![String::new()] } else { lines }
}

/// Returns the rows that the groups need in the columns of `area`.
pub fn height(area: Rect, groups: &[FieldGroup]) -> u16 {
    let columns = columns(area, groups);
    let heights = groups.chunks(columns.len()).map(|groups| row_height(&columns, groups));
    heights.reduce(|a, b| a.saturating_add(b).saturating_add(1)).unwrap_or(0)
}

fn row_height(columns: &[Rect], groups: &[FieldGroup]) -> u16 {
    groups.iter().zip(columns).map(|(group, column)| group.height(column.width)).max().unwrap_or(0)
}

pub fn draw(canvas: &mut ThemedBuffer<'_>, area: Rect, groups: &[FieldGroup]) {
    let mut rest = area;
    let count = columns(area, groups).len();
    for row in groups.chunks(count) {
        let columns = columns(rest, groups);
        for (group, column) in row.iter().zip(&columns) {
            group.draw(canvas, *column);
        }
        rest = below(rest, row_height(&columns, row) + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_words_are_split_and_complete() {
        assert_eq!(wrap_all("https://10.0.0.1:2379 x", 10), ["https://10", ".0.0.1:237", "9", "x"]);
        assert_eq!(wrap_all("日本", 1), ["日本"]);
        assert_eq!(wrap_all("", 9), [""]);
    }

    #[test]
    fn columns_do_not_overlap() {
        for width in 0..300 {
            let area = Rect::new(3, 0, width, 9);
            let columns = columns(area, &[]);
            assert!(columns.iter().all(|c| c.right() <= area.right()), "{width}");
            assert!(columns.windows(2).all(|c| c[0].right() < c[1].x), "{width}");
        }
    }
}
