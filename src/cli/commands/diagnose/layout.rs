//! Lays out the paragraphs, rows and tables of `diagnose` for a terminal. A pipe gets whole lines.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use crate::cli::output::{prefixed, table, terminal_width, wrap_note};
use crate::model::Sentence;
use crate::model::text::{printable, wrap, wrap_hanging};

/// A narrower column of text is hard to read.
const MIN_TEXT_WIDTH: usize = 16;
const GAP: &str = "  ";

/// Returns `None` unless standard output is a terminal.
pub(super) fn output_width() -> Option<u16> {
    terminal_width(std::io::stdout())
}

/// Returns `text` after `start`. Its next lines begin further right, so that they do not look like a new text.
pub(super) fn paragraph(start: &str, text: impl Into<Sentence>) -> String {
    wrap_after(start, text.into(), "   ", output_width())
}

pub(super) fn paragraphs(start: &str, texts: impl IntoIterator<Item: Into<Sentence>>) -> String {
    texts.into_iter().map(|text| paragraph(start, text)).collect()
}

/// Returns a row of a table. `cells` are already padded, and `text` continues in the last column.
pub(super) fn row(cells: &[&str], text: impl Into<Sentence>) -> String {
    let start = cells.join(GAP) + GAP;
    wrap_after(&start, text.into(), "", output_width())
}

fn wrap_after(start: &str, text: Sentence, indent: &str, width: Option<u16>) -> String {
    let room_after = |used: usize| width.map(|width| width.saturating_sub(used.try_into().unwrap_or(width)));
    let lines = wrap_note(&text, room_after(start.width()));
    if lines.len() < 2 {
        return format!("{start}{}\n", lines.concat());
    }
    if room_after(start.width() + MIN_TEXT_WIDTH) == Some(0) {
        return format!("{}\n{}", start.trim_end(), prefixed(GAP, wrap_note(text, room_after(GAP.len()))));
    }
    let room = usize::from(room_after(start.width()).unwrap_or(u16::MAX));
    let lines = wrap_hanging(&printable(&text.to_string()), room, indent);
    format!("{start}{}\n", lines.join(&format!("\n{}", " ".repeat(start.width()))))
}

/// Returns a table with a label, a column for each member, and a last column.
/// On a terminal, long labels wrap, and the members that do not fit continue in another table.
pub(super) fn member_tables(head: &[&str], rows: &[Vec<String>], width: Option<u16>) -> String {
    let Some(width) = width.map(usize::from) else { return table(head, rows, &[]) };
    let last = head.len() - 1;
    let widths = (0..=last)
        .map(|i| rows.iter().map(|row| row[i].width()).fold(head[i].width(), usize::max) + GAP.len())
        .collect_vec();
    let mut members = (1..last).peekable();
    let mut tables = Vec::new();
    while let Some(first) = members.next() {
        let mut columns = vec![0, first];
        let mut room = width.saturating_sub(widths[first] + widths[last]);
        while let Some(next) = members.next_if(|i| widths[*i] + MIN_TEXT_WIDTH <= room) {
            columns.push(next);
            room -= widths[next];
        }
        columns.push(last);
        let mut lines = Vec::new();
        for row in rows {
            let mut label = wrap(&row[0], room).into_iter();
            lines.push(
                label.next().into_iter().chain(columns[1..].iter().map(|i| row[*i].clone())).collect_vec(),
            );
            lines.extend(label.map(|rest| vec![rest]));
        }
        tables.push(table(&columns.iter().map(|i| head[*i]).collect_vec(), lines, &[]));
    }
    tables.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_continues_at_its_indent() {
        for (start, text, indent, expected) in [
            ("critical  ", "m3 is hung: no response at all", "", "m3 is hung: no\n          response at all"),
            (
                "  ",
                "1. Start etcd there if its data is good.",
                "   ",
                "1. Start etcd there if its\n     data is good.",
            ),
        ] {
            assert_eq!(wrap_after(start, text.into(), indent, Some(30)), format!("{start}{expected}\n"));
        }
    }

    #[test]
    fn text_starts_below_a_start_that_leaves_it_no_room() {
        let text = wrap_after("14:01:12  control-1  ", "became the leader".into(), "", Some(30));
        assert_eq!(text, "14:01:12  control-1\n  became the leader\n");
    }

    #[test]
    fn command_stays_whole() {
        let command = "tail --lines 100 /var/log/etcd.log";
        let text = crate::model::Part::Command(command.into()).into();
        assert_eq!(wrap_after("  ", text, "   ", Some(30)), format!("  {command}\n"));
    }

    #[test]
    fn table_of_any_number_of_members_fits_and_loses_no_value() {
        for count in 1..=9 {
            let names = (0..count).map(|i| format!("ip-10-0-143-21{i}")).collect_vec();
            let values = (0..count).map(|i| format!("21{i} ms !")).collect_vec();
            let head = ["UNUSUAL"]
                .into_iter()
                .chain(names.iter().map(String::as_str))
                .chain(["limit"])
                .collect_vec();
            let rows =
                [[vec!["round trip p99 to ip-10-0-161-48".into()], values.clone(), vec!["150 ms".into()]]
                    .concat()];
            let text = member_tables(&head, &rows, Some(80));
            assert!(text.lines().all(|line| line.width() <= 80), "{text}");
            assert!(names.iter().chain(&values).all(|cell| text.contains(cell)), "{text}");
            assert_eq!(text.matches("UNUSUAL").count(), usize::div_ceil(count, 3), "{text}");
            assert_eq!(member_tables(&head, &rows, None).lines().count(), 2);
        }
    }
}
