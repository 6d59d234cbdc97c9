//! Screen 2: the signals of all members side by side, and the chart of the selected signal.

mod details;

use itertools::Itertools;
use ratatui::layout::Constraint::Fill;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::panes::charts;
use crate::dashboard::ui::panes::signal_columns::member_columns;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, join_fitting, muted, wrap_to};
use crate::dashboard::ui::text::values::{limit_name, limits_of, member_value};
use crate::dashboard::ui::widgets::grid::{WIDE, beside, stack};
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::Unit;
use crate::diagnose::readings::{Aggregate, explain_values};
use crate::diagnose::signals::{Signal, names};
use crate::model::Severity;

/// The names of the signals need this many columns.
const LABEL_WIDTH: u16 = 20;
const MEANING_ROWS: u16 = 2;
const MIN_ROWS_FOR_CHART: u16 = 14;
const LIMIT_COLUMNS: [(Severity, Priority); 3] = [
    (Severity::Note, Priority::High),
    (Severity::Warning, Priority::VeryHigh),
    (Severity::Critical, Priority::Medium),
];

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if state.details.is_some() {
        return details::draw(state, area, surface);
    }
    let [list, chart] = split(state, area);
    let aggregate = state.signals.aggregate;
    let rows = state.signal_rows();
    let selected = rows.selected();
    let group = |signal: &Signal| state.signals.group_title(signal);
    let firsts =
        rows.rows.iter().dedup_by(|a, b| group(a) == group(b)).map(|signal| signal.name).collect_vec();
    let (members, hidden) =
        member_columns(state, text_columns(list).saturating_sub(LABEL_WIDTH), move |signal: &Signal, m| {
            member_value(state.shown.diagnosis.signals(), m, signal.name, aggregate)
        });
    let mut columns = vec![
        Column::left("", Priority::High, move |signal: &Signal| {
            if firsts.contains(&signal.name) { muted(group(signal)) } else { StyledLine::default() }
        }),
        Column::left("SIGNAL", Priority::Essential, move |signal| row_title(signal, aggregate))
            .cut_end(LABEL_WIDTH),
    ];
    columns.extend(members);
    columns.extend(LIMIT_COLUMNS.map(|(severity, priority)| {
        let title = limit_name(severity).to_uppercase();
        Column::right(title, priority, move |signal: &Signal| muted(limit(signal, severity, aggregate)))
    }));
    columns
        .push(Column::left("SOURCE", Priority::Medium, |signal: &Signal| muted(signal.source)).cut_end(36));

    let period = match aggregate {
        Aggregate::Now => "now",
        Aggregate::Worst => "worst in 1 h",
        Aggregate::SinceStart => "since start",
    };
    let unusual = state
        .shown
        .diagnosis
        .signals()
        .iter()
        .filter(|r| r.is_unusual())
        .map(|r| r.signal.name)
        .dedup()
        .count();
    let now = join_fitting([Some(format!("{period}, {unusual} unusual").into()), hidden], ", ", list.width);
    let mut table = TablePane::from_list(title("Signals", now), columns, rows);
    if let Some(signal) = selected {
        table.footnotes = meaning(state, signal, text_columns(list));
    }
    table.draw(state, list, surface);
    if let Some(signal) = selected {
        charts::draw_signal(state, chart, surface, signal);
    }
}

/// Returns the areas of the table and of the chart.
fn split(state: &State, area: Rect) -> [Rect; 2] {
    if area.width >= WIDE {
        return beside(state, area, [Fill(3), Fill(2)]);
    }
    if area.height < MIN_ROWS_FOR_CHART {
        return [area, Rect::ZERO];
    }
    stack(state, area, [1, (area.height / 3 - 2).max(3)], 0)
}

/// Returns a limit of a signal. Totals since the start have none.
fn limit(signal: &Signal, severity: Severity, aggregate: Aggregate) -> Option<String> {
    if aggregate == Aggregate::SinceStart {
        return None;
    }
    let (_, limit) = limits_of(signal).find(|(other, _)| *other == severity)?;
    Some(signal.unit.format(limit))
}

/// Always returns the same number of rows, so that the table does not move.
fn meaning(state: &State, signal: &Signal, columns: u16) -> Vec<StyledLine> {
    let mut sentences = explain_values(signal, state.shown.diagnosis.signals(), state.shown.evidence());
    // A narrow table has no column for the limits.
    let limits = LIMIT_COLUMNS.iter().filter_map(|&(severity, _)| {
        Some(format!("{} {}", limit_name(severity), limit(signal, severity, state.signals.aggregate)?))
    });
    let limits = limits.collect_vec();
    if !limits.is_empty() {
        sentences.insert(sentences.len().min(1), format!("Limits: {}.", limits.join(", ")));
    }
    let text = join_fitting(sentences, " ", columns * MEANING_ROWS - 12);
    let mut rows = wrap_to(muted(text), columns, MEANING_ROWS);
    rows.resize(MEANING_ROWS.into(), "".into());
    rows
}

fn row_title(signal: &Signal, aggregate: Aggregate) -> String {
    if matches!(signal.unit, Unit::Events) && aggregate == Aggregate::Now {
        return format!("{}, 1 h", signal.label());
    }
    if signal.name == names::CALLS {
        return "calls of top method".into();
    }
    signal.title()
}
