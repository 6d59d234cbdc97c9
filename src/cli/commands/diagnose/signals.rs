//! The signals as text: a row for each unusual one, and the table of all for `--explain`.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use crate::cli::output::{TextReport, Tone, or_dash, table_lines};
use crate::diagnose::readings::Reading;
use crate::diagnose::signals::{Signal, Subject};
use crate::diagnose::{Finding, MemberKey, Unit};
use crate::model::text::wrap;
use crate::model::{ClusterView, Ordered, Severity};

/// A narrower column of titles is hard to read.
const MIN_TITLE_WIDTH: usize = 16;
const GAP: usize = 2;

/// Adds a row for each signal that is or was unusual, unless one of `findings` explains it.
pub(super) fn add_unusual(
    out: &mut TextReport,
    view: &ClusterView,
    signals: &[Reading],
    findings: &[&Finding],
) {
    for readings in by_row(view, signals) {
        let mut values = Vec::new();
        for reading in readings.iter().filter(|r| !findings.iter().any(|f| r.is_explained_by(f))) {
            let value = match reading.past_peak() {
                _ if reading.severity().is_some() => reading.format_stated(Signal::describe_value),
                Some(peak) => Some(format!("earlier {}", reading.signal.describe_value(peak))),
                None => None,
            };
            values.extend(value.zip(reading.member.find(view)));
        }
        if values.is_empty() {
            continue;
        }
        let clauses = values.iter().map(|(value, _)| value).unique().map(|value| {
            let mut names = values.iter().filter(|(other, _)| other == value).map(|(_, m)| m.label());
            format!("{value} on {}", names.join(", "))
        });
        let severity = readings.iter().filter_map(|r| r.severity()).max();
        let limit = limit(readings[0], severity).map_or_default(|limit| format!(" (limit {limit})"));
        out.row(
            Tone::Note,
            "unusual",
            format!("{}: {}{limit}", title(view, &readings, ""), clauses.format("; ")),
        );
    }
}

/// Returns a text such as `limit 1.0 s; other members about 3.8 ms`, for the finding of a latency.
pub(super) fn compare_with_others(signals: &[Reading], f: &Finding) -> Option<String> {
    let (name, _) = f.signal.as_ref()?;
    if !f.life.is_lasting() {
        return None;
    }
    let measurement = f.measurement?;
    let mut text = format!("limit {}", measurement.unit.format(measurement.limit?));
    let readings = signals.iter().filter(|r| r.signal.name == *name).collect_vec();
    let signal = readings.first()?.signal;
    if !signal.is_latency() {
        return None;
    }
    let others = readings.iter().filter(|r| r.subject == Subject::None && !f.members.contains(&r.member));
    let highest = others.filter_map(|r| r.current()).max_by(|a, b| a.number.total_cmp(&b.number));
    if let Some(value) = highest {
        text += &format!("; other members {}", signal.describe_value(value));
    }
    Some(text)
}

/// Returns the readings of all members for each signal and subject.
fn by_row<'a>(view: &ClusterView, signals: &'a [Reading]) -> Vec<Vec<&'a Reading>> {
    let mut rows = Vec::new();
    for of_signal in signals.chunk_by(|a, b| a.signal.name == b.signal.name) {
        let by_subject = of_signal.iter().ordered_by_cached_key(|r| r.subject_label(view)).collect_vec();
        rows.extend(by_subject.chunk_by(|a, b| a.subject == b.subject).map(<[_]>::to_vec));
    }
    rows
}

fn title(view: &ClusterView, readings: &[&Reading], suffix: &str) -> String {
    let reading = readings[0];
    let is_since_start = readings.iter().all(|r| r.is_since_start);
    let name = reading.signal.title();
    let subject = reading.subject_label(view).unwrap_or_default();
    let span = if reading.signal.unit == Unit::Events && !is_since_start { ", 1 h" } else { "" };
    match reading.subject {
        Subject::None => format!("{name}{suffix}{span}"),
        Subject::Peer(_) => format!("{name} to {subject}{suffix}{span}"),
        Subject::Method(_) | Subject::Error(..) => format!("{name} {subject}{suffix}{span}"),
    }
}

/// Returns the limit that a value of this severity has passed, or else the first one.
fn limit(reading: &Reading, severity: Option<Severity>) -> Option<String> {
    let (_, limit) = reading.signal.limits.levels().find(|(level, _)| Some(*level) >= severity)?;
    Some(reading.signal.unit.format(limit))
}

/// Returns the members side by side, with a row for each signal.
pub(super) fn table(view: &ClusterView, signals: &[Reading], width: Option<u16>) -> Vec<String> {
    let members =
        view.members.iter().filter(|m| signals.iter().any(|r| r.member == MemberKey::of(m))).collect_vec();
    let mut rows = Vec::new();
    for readings in by_row(view, signals) {
        let row = |suffix, severity, cell: fn(&Reading) -> Option<String>| {
            let of_members = members.iter().map(|m| readings.iter().find(|r| r.member == MemberKey::of(m)));
            let mut cells = vec![title(view, &readings, suffix)];
            cells.extend(of_members.map(|reading| or_dash(reading.copied().and_then(cell))));
            cells.push(limit(readings[0], severity).unwrap_or_default());
            cells
        };
        rows.push(row("", readings.iter().filter_map(|r| r.severity()).max(), format_now));
        if readings.iter().any(|r| r.past_peak().is_some()) {
            rows.push(row(", worst", Some(Severity::Critical), format_worst));
        }
    }
    let names = members.iter().map(|m| m.label()).collect_vec();
    let head = ["signal"].into_iter().chain(names.iter().map(String::as_str)).chain(["limit"]).collect_vec();
    fit_members(&head, &rows, width.map_or(usize::MAX, usize::from))
}

fn format_now(reading: &Reading) -> Option<String> {
    let value = reading.format_stated(|signal, value| signal.unit.format_quantity(value))?;
    Some(value + if reading.severity().is_some() { " !" } else { "" })
}

fn format_worst(reading: &Reading) -> Option<String> {
    let watched = reading.worst.map(|(value, _)| value);
    let value = reading.past_peak().or(watched).or(reading.total)?;
    let time = if watched == Some(value) { "" } else { " since start" };
    let mark = if reading.past_peak().is_some() { " !" } else { "" };
    Some(format!("{}{time}{mark}", reading.signal.unit.format_quantity(value)))
}

/// Long titles wrap, and the members that do not fit continue in another table.
fn fit_members(head: &[&str], rows: &[Vec<String>], width: usize) -> Vec<String> {
    let last = head.len() - 1;
    let widths = (0..=last)
        .map(|i| rows.iter().map(|row| row[i].width()).fold(head[i].width(), usize::max) + GAP)
        .collect_vec();
    let mut members = (1..last).peekable();
    let mut out = Vec::new();
    while let Some(first) = members.next() {
        let mut columns = vec![0, first];
        let mut room = width.saturating_sub(TextReport::TABLE_INDENT + widths[first] + widths[last]);
        while let Some(next) = members.next_if(|i| widths[*i] + MIN_TITLE_WIDTH <= room) {
            columns.push(next);
            room -= widths[next];
        }
        columns.push(last);
        let mut lines = Vec::new();
        for row in rows {
            let mut title = wrap(&row[0], room).into_iter();
            lines.push(
                title.next().into_iter().chain(columns[1..].iter().map(|i| row[*i].clone())).collect_vec(),
            );
            lines.extend(title.map(|rest| vec![rest]));
        }
        out.push(String::new());
        out.extend(table_lines(&columns.iter().map(|i| head[*i]).collect_vec(), lines, &[]));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_of_any_number_of_members_fits_and_loses_no_value() {
        for count in 1..=9 {
            let names = (0..count).map(|i| format!("ip-10-0-143-21{i}")).collect_vec();
            let values = (0..count).map(|i| format!("21{i} ms !")).collect_vec();
            let head =
                ["signal"].into_iter().chain(names.iter().map(String::as_str)).chain(["limit"]).collect_vec();
            let rows =
                [[vec!["round trip p99 to ip-10-0-161-48".into()], values.clone(), vec!["150 ms".into()]]
                    .concat()];
            let text = fit_members(&head, &rows, 80).join("\n");
            assert!(text.lines().all(|line| TextReport::TABLE_INDENT + line.width() <= 80), "{text}");
            assert!(names.iter().chain(&values).all(|cell| text.contains(cell)), "{text}");
            assert_eq!(text.matches("signal").count(), usize::div_ceil(count, 3), "{text}");
            assert_eq!(fit_members(&head, &rows, usize::MAX).len(), 3);
        }
    }
}
