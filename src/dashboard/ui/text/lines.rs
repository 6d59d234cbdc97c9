//! Joins, cuts and wraps styled lines. Widths are in columns.
//!
//! ratatui clips a line without a sign, and its wrapping separates a number from its unit.

use std::ops::Range;

use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::dashboard::ui::style::{BOLD, ELLIPSIS, MUTED, Mark};
use crate::model::text;

pub type StyledLine = Line<'static>;

/// A cut goes back to the end of a word if it loses at most this many bytes.
const MAX_WORD_LOSS: usize = 12;

/// Like `Into<Line>`, but the line owns its text.
pub trait IntoLine {
    fn into_line(self) -> StyledLine;
}

impl IntoLine for StyledLine {
    fn into_line(self) -> StyledLine {
        self
    }
}

impl IntoLine for String {
    fn into_line(self) -> StyledLine {
        Span::raw(self).into()
    }
}

impl<T: AsRef<str> + ?Sized> IntoLine for &T {
    fn into_line(self) -> StyledLine {
        self.as_ref().to_owned().into_line()
    }
}

impl<T: IntoLine> IntoLine for Option<T> {
    fn into_line(self) -> StyledLine {
        self.map_or_default(T::into_line)
    }
}

/// Joins texts and lines to one line. `None` adds nothing.
macro_rules! spans {
    ($($part:expr),* $(,)?) => {
        $crate::dashboard::ui::text::lines::join(
            [$($crate::dashboard::ui::text::lines::IntoLine::into_line($part)),*],
            "",
        )
    };
}
pub(crate) use spans;

/// Joins the lines that are not empty.
pub fn join(parts: impl IntoIterator<Item: IntoLine>, separator: &'static str) -> StyledLine {
    let mut line = Line::default();
    for part in parts.into_iter().map(IntoLine::into_line).filter(|part| !is_empty(part)) {
        if !line.spans.is_empty() && !separator.is_empty() {
            line.push_span(separator);
        }
        line.spans.extend(part.spans);
    }
    line
}

/// Puts `style` below the styles that the text already has.
pub fn styled(text: impl IntoLine, style: Style) -> StyledLine {
    let mut line = text.into_line();
    for span in &mut line.spans {
        span.style = style.patch(span.style);
    }
    line
}

pub fn muted(text: impl IntoLine) -> StyledLine {
    styled(text, MUTED)
}

pub fn bold(text: impl IntoLine) -> StyledLine {
    styled(text, BOLD)
}

/// Returns the symbol of a mark and the text, both in its colour.
pub fn marked(mark: impl Into<Mark>, text: impl IntoLine) -> StyledLine {
    let mark = mark.into();
    styled(spans![mark.symbol(), " ", text], mark.style())
}

/// A value without a mark ends with two spaces.
pub fn trim_end(mut line: StyledLine) -> StyledLine {
    if let Some(last) = line.spans.last_mut() {
        last.content = last.content.trim_end().to_owned().into();
    }
    line
}

pub fn to_u16(n: usize) -> u16 {
    u16::try_from(n).unwrap_or(u16::MAX)
}

pub fn width(line: &Line) -> u16 {
    to_u16(line.width())
}

pub fn is_empty(line: &Line) -> bool {
    line.spans.iter().all(|span| span.content.is_empty())
}

/// Returns the first characters that fit into `columns` of a terminal, without an ellipsis.
pub(crate) fn fit_columns(chars: impl Iterator<Item = char>, columns: usize) -> String {
    let mut used = 0;
    let fitting = chars.take_while(|c| {
        used += c.width().unwrap_or(0);
        used <= columns
    });
    fitting.collect()
}

/// Returns these bytes of the text of a line, with their styles.
fn slice(line: &Line, bytes: Range<usize>) -> StyledLine {
    let mut end = 0;
    let spans = line.spans.iter().filter_map(|span| {
        let start = end;
        end += span.content.len();
        let own = bytes.start.max(start) - start..bytes.end.clamp(start, end) - start;
        Some(Span::styled(span.content.get(own).filter(|text| !text.is_empty())?.to_owned(), span.style))
    });
    spans.collect()
}

/// Ends a long line with an ellipsis. It cuts between words, so that no number loses digits or its unit.
pub fn fit(line: impl IntoLine, columns: u16) -> StyledLine {
    let line = line.into_line();
    if width(&line) <= columns {
        return line;
    }
    let Some(room) = usize::from(columns).checked_sub(1) else { return Line::default() };
    let text = fit_columns(line.to_string().chars(), room + MAX_WORD_LOSS);
    let end = fit_columns(text.chars(), room).len();
    let indent = text.len() - text.trim_start().len();
    let word_end = word_rows(&text, room.saturating_sub(indent)).first().map(|row| row.end);
    let end = word_end.filter(|at| (*at..at + MAX_WORD_LOSS).contains(&end)).unwrap_or(end);
    spans![slice(&line, 0..end), muted(ELLIPSIS)]
}

/// Cuts the middle of a line. Long names often differ only at their ends.
pub fn fit_middle(line: impl IntoLine, columns: u16) -> StyledLine {
    let line = line.into_line();
    if width(&line) <= columns {
        return line;
    }
    let (text, room) = (line.to_string(), usize::from(columns.saturating_sub(1)));
    let head = fit_columns(text.chars(), room / 2).len();
    let tail = text.len() - fit_columns(text.chars().rev(), room - room / 2).len();
    spans![slice(&line, 0..head), muted(ELLIPSIS), slice(&line, tail..text.len())]
}

/// Cuts a message of a Go program between words. Its cause follows the last colon, and stays if it is short.
pub fn fit_with_cause(line: impl IntoLine, columns: u16) -> StyledLine {
    let line = line.into_line();
    if width(&line) <= columns {
        return line;
    }
    let text = line.to_string();
    let cause = text.rfind(": ").map(|colon| slice(&line, colon + 1..text.len()));
    let cause = cause.filter(|cause| width(cause) <= columns / 2).unwrap_or_default();
    let start = wrap(line, columns.saturating_sub(width(&cause) + 1)).into_iter().next();
    spans![start, muted(ELLIPSIS), cause]
}

/// Returns the first line that fits, or an empty one.
pub fn first_fitting(lines: impl IntoIterator<Item: IntoLine>, columns: u16) -> StyledLine {
    lines.into_iter().map(IntoLine::into_line).find(|line| width(line) <= columns).unwrap_or_default()
}

/// Joins the first part with those of the others that fit completely.
pub fn join_fitting(parts: impl IntoIterator<Item: IntoLine>, gap: &'static str, columns: u16) -> StyledLine {
    parts.into_iter().fold(Line::default(), |line, part| {
        let longer = join([line.clone(), part.into_line()], gap);
        if is_empty(&line) || width(&longer) <= columns { longer } else { line }
    })
}

/// Cuts a line to `columns`, or appends spaces.
pub fn pad(line: impl IntoLine, columns: u16) -> StyledLine {
    let line = fit(line, columns);
    let spaces = " ".repeat(usize::from(columns.saturating_sub(width(&line))));
    spans![line, spaces]
}

fn word_rows(text: &str, columns: usize) -> Vec<Range<usize>> {
    let mut rows = Vec::new();
    let mut end = 0;
    for row in text::wrap(text, columns) {
        let Some(skipped) = text[end..].find(&row) else {
            rows.push(end..text.len());
            break;
        };
        end += skipped + row.len();
        rows.push(end - row.len()..end);
    }
    rows
}

/// Returns the bytes of each row. A word that is longer than a row is broken, if possible after a separator.
pub fn wrapped_rows(text: &str, columns: u16) -> Vec<Range<usize>> {
    let mut rows = Vec::new();
    for mut row in word_rows(text, columns.into()) {
        loop {
            let start = fit_columns(text[row.clone()].chars(), columns.into());
            if start.is_empty() || start.len() == row.len() {
                break;
            }
            let mut separators = [',', '=', '-'].into_iter().filter_map(|c| Some(start.rfind(c)? + 1));
            let length = separators.find(|at| at * 2 > start.len()).unwrap_or(start.len());
            rows.push(row.start..row.start + length);
            row.start += length;
        }
        rows.push(row);
    }
    rows
}

pub fn wrap(line: impl IntoLine, columns: u16) -> Vec<StyledLine> {
    let line = line.into_line();
    wrapped_rows(&line.to_string(), columns).into_iter().map(|row| slice(&line, row)).collect()
}

/// Wraps to at most `max_rows`. The last row ends with an ellipsis if text is left.
pub fn wrap_to(line: impl IntoLine, columns: u16, max_rows: u16) -> Vec<StyledLine> {
    let mut rows = wrap(line, columns);
    if rows.len() > max_rows.max(1).into() {
        let rest = join(rows.split_off(usize::from(max_rows.max(1)) - 1), " ");
        rows.push(fit(rest, columns));
    }
    rows
}

/// Wraps a text behind a label, and indents the other rows. Returns at least one row.
pub fn hang(label: impl IntoLine, text: impl IntoLine, columns: u16) -> Vec<StyledLine> {
    hang_to(label, text, columns, u16::MAX)
}

/// Like [`hang`], with at most `max_rows`.
pub fn hang_to(label: impl IntoLine, text: impl IntoLine, columns: u16, max_rows: u16) -> Vec<StyledLine> {
    let label = label.into_line();
    let indent = " ".repeat(label.width());
    let mut rows = wrap_to(text, columns.saturating_sub(width(&label)), max_rows).into_iter();
    let first = spans![label, rows.next()];
    std::iter::once(first).chain(rows.map(|row| spans![&indent, row])).collect()
}

/// Returns muted labels with their wrapped values.
pub fn fields(
    fields: impl IntoIterator<Item = (impl ToString, impl IntoLine)>,
    columns: u16,
) -> Vec<StyledLine> {
    let fields: Vec<_> = fields.into_iter().map(|(label, value)| (label.to_string(), value)).collect();
    let indent = to_u16(fields.iter().map(|(label, _)| label.width() + 2).max().unwrap_or(0));
    fields.into_iter().flat_map(|(label, value)| hang(muted(pad(label, indent)), value, columns)).collect()
}

/// Aligns cells in columns, for a small table inside a text.
pub fn align<const N: usize>(rows: impl IntoIterator<Item = [StyledLine; N]>) -> Vec<StyledLine> {
    let rows: Vec<_> = rows.into_iter().collect();
    let widths: [u16; N] = std::array::from_fn(|i| rows.iter().map(|row| width(&row[i])).max().unwrap_or(0));
    let padded = |(i, cell)| if i + 1 < N { pad(cell, widths[i]) } else { cell };
    rows.into_iter().map(|row| join(row.into_iter().enumerate().map(padded), "  ")).collect()
}

/// Joins parts with headings, with an empty line between them. A part without lines has no heading.
pub fn sections(parts: impl IntoIterator<Item = (impl IntoLine, Vec<StyledLine>)>) -> Vec<StyledLine> {
    let mut all = Vec::new();
    for (heading, lines) in parts.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        all.extend((!all.is_empty()).then(Line::default));
        all.push(bold(heading));
        all.extend(lines);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(lines: &[StyledLine]) -> Vec<String> {
        lines.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn long_words_are_split_and_complete() {
        assert_eq!(texts(&wrap("https://10.0.0.1:2379 x", 10)), ["https://10", ".0.0.1:237", "9", "x"]);
        assert_eq!(texts(&wrap("a=m1:2380,b=m2:2380", 13)), ["a=m1:2380,", "b=m2:2380"]);
        assert_eq!(texts(&wrap("日本", 1)), ["日本"]);
    }

    #[test]
    fn cut_keeps_numbers_whole_and_with_their_units() {
        let cuts = [16, 15, 14, 7].map(|columns| fit("free 251.97 GiB.", columns));
        assert_eq!(texts(&cuts), ["free 251.97 GiB.", "free…", "free…", "free…"]);
        assert_eq!(fit("/registry/pods/default/web", 20).to_string(), "/registry/pods/defa…");
    }

    #[test]
    fn message_is_cut_between_words_and_keeps_a_short_cause() {
        let message = "failed to reach the peer URL: dial tcp 10.0.0.2:2380: connection refused";
        let cuts = [72, 44, 30].map(|columns| fit_with_cause(message, columns));
        let expected =
            [message, "failed to reach the peer… connection refused", "failed to reach the peer URL:…"];
        assert_eq!(texts(&cuts), expected);
        assert_eq!(fit_with_cause("slow; key /registry/leases/node-1", 30).to_string(), "slow; key…");
    }

    #[test]
    fn wrapped_rows_keep_their_styles() {
        let rows = wrap(spans!["on ", bold("one member"), " only"], 7);
        assert_eq!(rows, [spans!["on ", bold("one")], bold("member"), spans!["only"]]);
    }
}
