//! Fits the text of `diagnose` to a terminal. A pipe gets whole lines.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use crate::advice::commands::has_connection_flags;
use crate::advice::next_step::COMMAND_INDENT;
use crate::cli::output::{table, terminal_width};
use crate::model::text::wrap;

/// A narrower column of text is hard to read.
const MIN_TEXT_WIDTH: usize = 16;
const GAP: &str = "  ";

/// Returns `None` unless standard output is a terminal.
pub(super) fn output_width() -> Option<u16> {
    terminal_width(std::io::stdout())
}

/// Breaks long lines between their words if the output is a terminal.
pub(super) fn fit_to_terminal(text: &str) -> String {
    match output_width() {
        Some(width) => wrap_lines(text, width),
        None => text.to_owned(),
    }
}

fn wrap_lines(text: &str, width: u16) -> String {
    text.split('\n').map(|line| wrap_line(line, width.into())).join("\n")
}

/// A row of a table continues in its last column. A command stays in one line, so that it can be copied.
fn wrap_line(line: &str, width: usize) -> String {
    let last_gap = line.rfind(GAP).map(|at| at + GAP.len());
    if line.width() <= width
        || last_gap == Some(COMMAND_INDENT.len()) && line.starts_with(COMMAND_INDENT)
        || has_connection_flags(line)
    {
        return line.to_owned();
    }
    let (start, rest) = line.split_at(last_gap.unwrap_or(0));
    if start.width() + MIN_TEXT_WIDTH > width {
        return format!(
            "{}\n{}",
            start.trim_end(),
            wrap(rest, width.saturating_sub(GAP.len())).iter().map(|row| format!("{GAP}{row}")).join("\n")
        );
    }
    // A sentence has no column, so its next lines start further right.
    let indent = start.width() + if start.trim().is_empty() { 3 } else { 0 };
    let first = wrap(rest, width - start.width()).into_iter().next().unwrap_or_default();
    let others = wrap(rest.strip_prefix(&first).unwrap_or_default(), width - indent);
    [format!("{start}{first}")].into_iter().chain(others).join(&format!("\n{:indent$}", ""))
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
    fn lines_continue_in_their_last_column_and_commands_stay_whole() {
        for (line, expected) in [
            (
                "critical  m3 is hung: no response at all",
                "critical  m3 is hung: no\n          response at all",
            ),
            (
                "  1. Start etcd there if its data is good.",
                "  1. Start etcd there if its\n     data is good.",
            ),
            ("14:01:12  m1  became the leader again", "14:01:12  m1  became the\n              leader again"),
            ("       tail --lines 100 /var/log/etcd.log", "       tail --lines 100 /var/log/etcd.log"),
        ] {
            assert_eq!(wrap_lines(line, 30), expected);
        }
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
