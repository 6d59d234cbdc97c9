//! Screen 2: the signals of all members side by side, and the chart of the selected signal.

mod details;

use itertools::Itertools;
use ratatui::layout::Constraint::Fill;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::panes::charts;
use crate::dashboard::ui::panes::signal_columns::member_columns;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{join_fitting, muted, wrap_to};
use crate::dashboard::ui::text::values::member_value;
use crate::dashboard::ui::widgets::grid::{WIDE, beside, stack};
use crate::dashboard::ui::widgets::table::{Column, TablePane};
use crate::diagnose::Unit;
use crate::diagnose::readings::{Aggregate, explain_values};
use crate::diagnose::signals::{Signal, names};

/// The names of the signals need this many columns.
const LABEL_WIDTH: u16 = 20;
const MEANING_ROWS: u16 = 2;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if state.details.is_some() {
        return details::draw(state, area, surface);
    }
    let [list, chart] = match area.height {
        _ if area.width >= WIDE => beside(state, area, [Fill(3), Fill(2)]),
        ..14 => [area, Rect::ZERO],
        height => stack(state, area, [1, (height / 3 - 2).max(3)], 0),
    };
    let aggregate = state.signals.aggregate;
    let rows = state.signal_rows();
    let selected = rows.selected();
    let group = |signal: &Signal| state.signals.group_title(signal);
    let firsts =
        rows.rows.iter().dedup_by(|a, b| group(a) == group(b)).map(|signal| signal.name).collect_vec();
    let (members, hidden) =
        member_columns(state, text_columns(list).saturating_sub(LABEL_WIDTH), move |signal: &Signal, m| {
            member_value(&state.shown.readings, m, signal.name, aggregate)
        });
    let limit = move |signal: &Signal| {
        let (_, limit) = signal.limits.levels().next().filter(|_| aggregate != Aggregate::SinceStart)?;
        Some(signal.unit.format(limit))
    };
    let mut columns = vec![
        Column::left("", 2, move |signal: &Signal| {
            firsts.contains(&signal.name).then(|| muted(group(signal)))
        }),
        Column::left("SIGNAL", 0, move |signal| row_title(signal, aggregate)).cut_end(LABEL_WIDTH),
    ];
    columns.extend(members);
    columns.push(Column::right("LIMIT", 1, move |signal| muted(limit(signal))));
    columns.push(Column::left("SOURCE", 3, |signal: &Signal| muted(signal.source)).cut_end(36));

    let period = match aggregate {
        Aggregate::Now => "now",
        Aggregate::Worst => "worst in 1 h",
        Aggregate::SinceStart => "since start",
    };
    let unusual =
        state.shown.readings.iter().filter(|r| r.is_unusual()).map(|r| r.signal.name).dedup().count();
    let now = join_fitting([Some(format!("{period}, {unusual} unusual").into()), hidden], ", ", list.width);
    let mut table = TablePane::from_list(title("Signals", now), columns, rows);
    if let Some(signal) = selected {
        let mut sentences = explain_values(signal, &state.shown.readings, &state.shown.view);
        // A narrow table has no column for the limits.
        sentences.insert(
            sentences.len().min(1),
            limit(signal).map_or_else(String::new, |limit| format!("Limit: {limit}.")),
        );
        let text = join_fitting(sentences, " ", text_columns(list) * MEANING_ROWS - 12);
        table.footnotes = wrap_to(muted(text), text_columns(list), MEANING_ROWS);
        table.footnotes.resize(MEANING_ROWS.into(), "".into());
    }
    table.draw(state, list, surface);
    if let Some(signal) = selected {
        charts::draw_signal(state, chart, surface, signal);
    }
}

fn row_title(signal: &Signal, aggregate: Aggregate) -> String {
    match (signal.unit, aggregate) {
        (Unit::Events, Aggregate::Now) => format!("{}, 1 h", signal.label()),
        _ if signal.name == names::CALLS => "calls of top method".into(),
        _ => signal.title(),
    }
}
