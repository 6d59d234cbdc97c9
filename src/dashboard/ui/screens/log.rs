//! Screen 4: etcd's log, our events and our operations. The newest row is at the bottom.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::dashboard_state::DetailsPage;
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::panes::log::{LogRow, LogSubject};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::panes::{members, operation};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, fields, fit_middle, fit_with_cause, is_empty, join, marked, muted, spans, width, wrap,
    wrap_to,
};
use crate::dashboard::ui::text::names::{by_label, names_width, render, render_stored};
use crate::dashboard::ui::widgets::grid::stack;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::{UnreadSource, list_not_read};
use crate::model::log::entry::LogEntry;
use crate::model::sentence;
use crate::ops::journal::StepOutcome;
use crate::ops::journal::history::PastOperation;
use crate::ops::plan::rows::PlanRow;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if let Some(DetailsPage::LogRow(opened)) = &state.details {
        return draw_details(state, area, surface, opened);
    }
    let columns = vec![members::name_with_role(state), members::strip_column(state, 8)];
    let mut strips = members::table(state, bold("Members"), columns);
    strips.list.has_selection = false;
    strips.key = None;
    let strip_rows = if state.charts.evidence.is_some() && area.height >= 16 { strips.height() } else { 0 };
    let [strip_area, list, below] =
        stack(state, area, [strip_rows.min(area.height / 4), 1, (area.height / 6).clamp(2, 5)], 1);
    strips.draw(state, strip_area, surface);

    let name_width = names_width(state).clamp(7, (area.width / 4).max(7));
    let text = |row: &LogRow, columns: u16| {
        let line = spans![marked(Mark::from(row.severity), ""), render(state, &row.text)];
        let LogSubject::Line(entry) = &row.subject else { return line };
        let counts = muted(entry.describe_counts());
        let room = if is_empty(&counts) { columns } else { columns.saturating_sub(width(&counts) + 2) };
        join([fit_with_cause(line, room), counts], "  ")
    };
    let columns = vec![
        Column::left("", Priority::Essential, |row: &LogRow| muted(state.format_event_time(row.at))),
        Column::sized("", Priority::Essential, name_width..=name_width, |row: &LogRow, columns| {
            fit_middle(source(state, row), columns)
        }),
        Column::sized("", Priority::Essential, 10..=10, text).grow_to(u16::MAX),
    ];
    let position = if state.lists.selected.contains_key(&ListId::Log) {
        hint(state.keymap.first(ActionId::Last), "follow")
    } else {
        muted("following")
    };
    let name = title("Log", spans![state.log.scope.to_string(), "  ", position]);
    let mut table = TablePane::from_list(name, columns, state.log_rows());
    table.if_empty = "no lines yet".into();
    let unread = describe_unread_logs(state).into_iter();
    table.footnotes = unread.flat_map(|text| wrap_to(muted(text), text_columns(area), 2)).collect();
    let selected = table.list.selected();
    table.draw(state, list, surface);

    let inner = surface.pane(below, title("Message", selected.map(|row| source(state, row))), "");
    let Some(row) = selected else { return };
    let mut lines = wrap(render(state, &row.text), inner.width);
    if let LogSubject::Line(entry) = &row.subject
        && entry.cause.is_some()
    {
        lines.extend(wrap(muted(entry.meaning()), inner.width));
    }
    surface.lines(inner, lines);
}

fn source(state: &State, row: &LogRow) -> StyledLine {
    muted(by_label(state, &row.source))
}

fn describe_unread_logs(state: &State) -> Vec<String> {
    if state.mode.is_replay() {
        return vec!["etcd's log is not recorded".into()];
    }
    let unread =
        list_not_read(state.view_with_logs()).into_iter().filter(|unread| unread.source == UnreadSource::Log);
    unread.map(|unread| format!("no log of {}: {}", unread.members.join(", "), unread.reason)).collect()
}

fn draw_details(state: &State, area: Rect, surface: &mut Surface, opened: &LogRow) {
    let operations = &state.shown.operations;
    let (name, values) = match &opened.subject {
        LogSubject::Line(entry) => (title("Log", source(state, opened)), line_values(state, opened, entry)),
        LogSubject::Operation(id) | LogSubject::Step(id) => {
            if let Some(own) = operations.operation.as_ref().filter(|own| own.plan.id == *id) {
                return operation::draw_page(state, area, surface, own);
            }
            let Some(past) = operations.history.operations.iter().find(|past| past.plan == *id) else {
                return;
            };
            (bold(render_stored(state, &past.title)), operation_values(state, past))
        }
        LogSubject::Event(_) => return,
    };
    let inner = surface.pane(area, name, "");
    let values = values.into_iter().filter(|(_, value)| !is_empty(value));
    surface.page(inner, fields(values, inner.width), state.scroll);
}

fn line_values(state: &State, opened: &LogRow, entry: &LogEntry) -> Vec<(&'static str, StyledLine)> {
    let view = state.view_with_logs();
    let log = view.members.iter().find(|m| m.label() == opened.source).and_then(|m| view.newest_log_of(m));
    let times = [entry.first_at, entry.last_at].map(|at| state.format_time(at, "%F %T%.3f"));
    vec![
        ("message", render(state, &opened.text)),
        ("meaning", entry.meaning().into()),
        ("time", times.iter().dedup().join(" to ").into()),
        (if entry.count > 1 { "logged" } else { "took" }, entry.describe_counts().into()),
        ("source", spans![log.map(|log| log.source.to_string())]),
        ("raw line", entry.raw.to_string().into()),
    ]
}

fn operation_values(state: &State, past: &PastOperation) -> Vec<(&'static str, StyledLine)> {
    let end = render_stored(state, state.shown.operations.describe_outcome(past));
    let mut values = vec![("outcome", end), ("by", past.by.clone().into())];
    for PlanRow { number, step, .. } in past.rows() {
        let outcome = match step.end.as_ref().map(StepOutcome::describe) {
            Some((word, Some(reason))) => sentence!("{word}: {}", reason),
            Some((word, None)) => word.into(),
            None if step.is_started => "started".into(),
            None => "not started".into(),
        };
        values.push((
            if number == 1 { "steps" } else { "" },
            render_stored(state, sentence!("{number}. {}: {}", &step.title, outcome)),
        ));
    }
    values
}
