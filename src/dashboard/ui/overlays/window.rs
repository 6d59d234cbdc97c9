//! What all windows share: text that scrolls, input lines, and the row of keys.

use ratatui::layout::Rect;
use ratatui::style::Style;
use tui_input::Input;

use crate::dashboard::state::overlay::confirmation::Confirmation;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, to_u16, width, wrap};
use crate::dashboard::ui::theme::Theme;

pub fn text_columns(area: Rect) -> u16 {
    area.width.saturating_sub(2).min(100).saturating_sub(4)
}

pub fn indented(lines: &mut Vec<StyledText>, text: &str, columns: u16, style: Style) {
    lines.extend(wrap(text, columns.saturating_sub(2)).into_iter().map(|l| (format!("  {l}"), style)));
}

/// Joins parts with headings, with an empty line between them. A part without lines has no heading.
pub fn sections<const N: usize>(parts: [(&str, Vec<StyledText>); N], theme: &Theme) -> Vec<StyledText> {
    let mut all = Vec::new();
    for (heading, lines) in parts.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        if !all.is_empty() {
            all.push((String::new(), theme.text));
        }
        all.push((heading.to_owned(), theme.accent));
        all.extend(lines);
    }
    all
}

/// Returns the inside of the window.
pub fn draw_lines(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    title: &str,
    lines: &[StyledText],
    scroll: u16,
) -> Rect {
    let inner = canvas.popup(area, text_columns(area) + 4, to_u16(lines.len() + 2), title);
    let first = canvas.scroll(scroll, lines.len(), inner.height);
    canvas.styled_lines(inner, 0, &lines[first..]);
    if !inner.is_empty() && lines.len() - first > usize::from(inner.height) {
        let border = Rect { y: inner.bottom(), height: 1, ..inner };
        canvas.text(border, 0, " more below ", canvas.theme.key);
    }
    inner
}

pub type Row = Vec<StyledText>;

/// Returns an input line. Only the selected one has a cursor.
pub fn input_line(canvas: &ThemedBuffer<'_>, input: &Input, is_selected: bool) -> Row {
    let theme = canvas.theme;
    if is_selected {
        canvas.input_texts(input, theme.key).into()
    } else {
        vec![(input.value().to_owned(), theme.text)]
    }
}

pub fn field_mark(canvas: &ThemedBuffer<'_>, is_selected: bool) -> StyledText {
    (format!("{} ", if is_selected { canvas.glyphs.cursor } else { " " }), canvas.theme.key)
}

pub fn name_prompt(canvas: &ThemedBuffer<'_>, confirmation: &Confirmation, is_selected: bool) -> Row {
    let theme = canvas.theme;
    let name = confirmation.name.clone();
    // The row has space for the longest name twice, but not for all words.
    let end = if width(&name) <= 24 { " and press enter: " } else { ": " };
    let mut row = vec![
        field_mark(canvas, is_selected),
        ("Type ".into(), theme.text),
        (name, theme.key),
        (end.into(), theme.text),
    ];
    row.extend(input_line(canvas, &confirmation.typed, is_selected));
    row
}

pub fn key_row(theme: &Theme, keys: &[(&str, &str)]) -> Row {
    let texts = keys
        .iter()
        .flat_map(|(key, word)| [((*key).to_owned(), theme.key), (format!(" {word}   "), theme.muted)]);
    texts.collect()
}

/// Draws the keys of a window with what they do.
pub fn draw_keys(canvas: &mut ThemedBuffer<'_>, line: Rect, keys: &[(&str, &str)]) {
    canvas.styled(line, 0, &key_row(canvas.theme, keys));
}
