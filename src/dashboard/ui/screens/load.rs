//! Screen 3: clients, calls, slow requests and writers, each with the busiest first.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn::Client;
use crate::dashboard::state::observation::keys::KeyQuery;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, top};
use crate::dashboard::ui::panes::{members, top_lists};
use crate::dashboard::ui::widgets::signal_grid::{SignalGrid, readings_of};
use crate::dashboard::ui::widgets::table::{Column, Table, sortable};
use crate::dashboard::ui::widgets::{fields, labels};
use crate::diagnose::describe_unread_clients;
use crate::diagnose::readings::{Aggregate, calls_by_method};
use crate::model::host::clients::ClientOrder::{Connections, Reads, Total, Unsent, Writes};
use crate::model::host::clients::{ClientLoad, ClientName};
use crate::model::keys::KeyGroup;
use crate::model::log::entry::SlowRequests;
use crate::model::units::{latency, percent, thousands};

const NOT_RECORDED: &str = "not recorded at this time";

const CLIENTS: &[Column<ClientLoad>] = &[
    Column::fitted(
        "",
        |state| if members::available_width(state) < 110 { 26 } else { 39 },
        0,
        |r| match &r.row.name {
            // The clients of a lab run in this process.
            ClientName::Etcdtop if r.state.session.lab => ("this lab".into(), r.theme.strong),
            name => (name.to_string(), r.theme.strong),
        },
    ),
    Column::fitted(
        "ON",
        |state| labels::names_width(state, 2, 16),
        4,
        |r| r.value(Some(r.glyphs.fit_middle(&r.row.member, 16))),
    ),
    sortable(
        Client(Connections),
        Column::right("CONNECTIONS", 11, 2, |r| r.value(Some(thousands(r.row.connections)))),
    ),
    sortable(Client(Reads), Column::right("READS/S", 8, 1, |r| r.value(r.row.reads))),
    sortable(Client(Writes), Column::right("WRITES/S", 8, 1, |r| r.value(r.row.writes))),
    sortable(Client(Total), Column::right("TOTAL", 10, 5, |r| r.value(Some(r.row.total)))),
    sortable(Client(Unsent), Column::right("UNSENT", 8, 3, |r| r.value(Some(r.row.unsent)))),
];

const SLOW_REQUESTS: &[Column<SlowRequests>] = &[
    Column::drawn("SLOW REQUESTS, 5 MIN", [24, 50], 0, |r, canvas, area| {
        canvas.text(area, 0, &r.row.label(), r.theme.text);
    }),
    Column::right("COUNT", 7, 1, |r| r.value(Some(thousands(r.row.count())))),
    Column::right("SLOWEST", 7, 1, |r| r.value(Some(latency(r.row.slowest)))),
    Column::right("RESPONSE", 8, 2, |r| r.value(r.row.largest_response)),
    Column::drawn("FROM", [15, 50], 3, |r, canvas, area| {
        canvas.text(area, 0, &r.row.clients.iter().join(", "), r.theme.text);
    }),
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let view = &state.shown.view;
    let clients = state.clients();
    let logs = view.members.iter().filter_map(|m| view.newest_log_of(m)).collect_vec();
    let slow = SlowRequests::sum_recent(logs.iter().flat_map(|log| &log.slow_requests), view.at);
    let is_earlier = state.replay.is_some() || state.is_paused() && clients.total == 0;
    let unread = if is_earlier { Some(NOT_RECORDED.into()) } else { describe_unread_clients(view) };

    // The panes keep their places while their rows come and go. Beside the coach, the calls may not fit.
    let client_rows = if clients.total == 0 { 2 } else { (area.height / 3).max(4) };
    let rest = below(area, client_rows);
    let slow_rows = if logs.is_empty() { 2 } else { (rest.height / 4).max(2) };
    let call_rows = if rest.height < 8 { 0 } else { ((rest.height - slow_rows) * 2).div_ceil(3).min(12) };
    draw_calls(state, canvas, top(rest, call_rows));
    let rest = below(rest, call_rows);
    let if_empty = if logs.is_empty() { "unknown without the log of a member" } else { "none" };
    Table::new(SLOW_REQUESTS, &slow[..slow.len().min(slow_rows.saturating_sub(1).into())], if_empty).draw(
        state,
        canvas,
        top(rest, slow_rows),
    );
    draw_writers(state, canvas, below(rest, slow_rows));

    // This table is drawn last, because the frame keeps the scroll position of the last table.
    let note = if clients.total > 0 { unread.as_deref() } else { None };
    let table = Table {
        title: Some("CLIENTS"),
        ..Table::from_list(CLIENTS, clients, unread.as_deref().unwrap_or("reading"))
    };
    table.draw(state, canvas, top(area, client_rows - u16::from(note.is_some())));
    canvas.text(row(area, client_rows - 1), 1, note.unwrap_or_default(), canvas.theme.muted);
}

fn draw_calls(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let grid = SignalGrid::new(state, 17, area.width - 23);
    grid.draw_heading(state, canvas, area, "CALLS");
    let errors = Rect { x: grid.cell(area, grid.members.len()).x, width: 23, ..area }.intersection(area);
    canvas.right(errors, "FAILED ", canvas.theme.muted);
    for (y, name, signal) in [(1, "bytes read", "client_reads"), (2, "bytes written", "client_writes")] {
        canvas.text(row(area, y), 1, name, canvas.theme.text);
        grid.draw_values(canvas, row(area, y), &readings_of(state, signal), Aggregate::Now);
    }
    for (y, call) in
        (3..area.height).zip(calls_by_method(&state.shown.readings, &state.shown.view, state.shown.history()))
    {
        let line = row(area, y);
        canvas.text(line, 1, &canvas.glyphs.fit(call.name, 16), canvas.theme.text);
        grid.draw_values(canvas, line, &call.readings, Aggregate::Now);
        if let Some((code, share)) = call.error {
            canvas.right(row(errors, y), &format!("{} {code} ", percent(share)), canvas.theme.warning);
        }
    }
}

fn draw_writers(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let keys = &state.shown.keys;
    let reason = match (keys.current_writes(state.shown.display_time), keys.errors.get(&KeyQuery::Writes)) {
        (Some(report), _) if report.total.writes() > 0 => {
            return top_lists::draw(state, canvas, &fields::columns(area), &KeyGroup::prefix(""));
        }
        (Some(_), _) => "no writes".into(),
        (None, Some(error)) => format!("unknown: {error}"),
        (None, None) if state.replay.is_some() || state.is_paused() => NOT_RECORDED.into(),
        (None, None) => "reading".into(),
    };
    let rest = canvas.section(area, "WRITERS");
    canvas.text(rest, 1, &reason, canvas.theme.muted);
}
