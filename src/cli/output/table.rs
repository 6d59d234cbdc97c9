//! Tables on standard output.

use std::fmt::Display;

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use super::lines::{fits_width, prefixed};
use crate::model::text::{printable, shortened};

/// The limit is in characters. A key can have a megabyte, and each row of its table would be as wide.
pub const MAX_NAME: usize = 100;

/// The cell of a value that may be unknown.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A table with two spaces between columns. `right` lists the columns that are aligned to the right.
/// Cells are escaped, so a line feed in a name does not start a new row.
pub fn table(head: &[&str], rows: impl IntoIterator<Item: AsRef<[String]>>, right: &[usize]) -> String {
    prefixed("", table_lines(head, rows, right))
}

/// Returns the head of a [`table`], and one line for each row.
pub fn table_lines(
    head: &[&str],
    rows: impl IntoIterator<Item: AsRef<[String]>>,
    right: &[usize],
) -> Vec<String> {
    let mut lines = vec![head.iter().map(ToString::to_string).collect_vec()];
    for row in rows {
        lines.push(row.as_ref().iter().map(|cell| printable(cell).into_owned()).collect());
    }
    let mut widths = vec![0; head.len()];
    for line in &lines {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = cell.width().max(*width);
        }
    }
    let mut out = Vec::new();
    for line in &lines {
        let mut cells = line.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            let pad = " ".repeat(width - cell.width());
            if right.contains(&column) { format!("{pad}{cell}") } else { format!("{cell}{pad}") }
        });
        out.push(cells.join("  ").trim_end().to_owned());
    }
    out
}

/// Works like [`table`], but drops the columns with the `optional` titles, in that order, until the table
/// fits a terminal of `width`. A pipe has no width, and gets all columns.
pub fn fitted_table(
    head: &[&str],
    rows: &[Vec<String>],
    right: &[usize],
    optional: &[&str],
    width: Option<u16>,
) -> String {
    let mut out = table(head, rows, right);
    let mut shown = (0..head.len()).collect_vec();
    for title in optional {
        if fits_width(&out, width) {
            break;
        }
        shown.retain(|i| head[*i] != *title);
        let titles = shown.iter().map(|i| head[*i]).collect_vec();
        let cells = rows.iter().map(|row| shown.iter().map(|i| row[*i].clone()).collect_vec());
        out = table(&titles, cells, &shown.iter().positions(|i| right.contains(i)).collect_vec());
    }
    out
}

/// An empty line and a table with numbers after its first column, which is shortened.
/// Empty if there are no rows.
pub fn section<const N: usize>(head: [&str; N], rows: impl ExactSizeIterator<Item = [String; N]>) -> String {
    let rows = rows.map(|mut row| {
        row[0] = shortened(&row[0], MAX_NAME);
        row
    });
    if rows.len() == 0 { String::new() } else { format!("\n{}", table(&head, rows, &[1, 2, 3, 4])) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_narrow_terminal_loses_columns() {
        let rows = [vec!["m1".into(), "ab".into(), "7".into()]];
        let whole = "NAME  ID  LAG\nm1    ab    7\n";
        for (width, expected) in [(None, whole), (Some(13), whole), (Some(12), "NAME  LAG\nm1      7\n")] {
            assert_eq!(fitted_table(&["NAME", "ID", "LAG"], &rows, &[2], &["ID", "LAG"], width), expected);
        }
    }

    #[test]
    fn columns_line_up_for_wide_names() {
        let rows = vec![vec!["日本".into(), "7".into()], vec!["m1".into(), "1,000".into()]];
        assert_eq!(table(&["NAME", "LAG"], &rows, &[1]), "NAME    LAG\n日本      7\nm1    1,000\n");
    }

    #[test]
    fn cell_with_line_feed_is_one_row() {
        assert_eq!(table(&["NAME"], &[vec!["a\n\u{1b}[2J".into()]], &[]), "NAME\na\\n\\x1b[2J\n");
    }
}
