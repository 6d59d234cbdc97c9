//! Screen 3: clients, calls, slow requests and writers, each with the busiest first.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::list::SortColumn::Client;
use crate::dashboard::state::observation::keys::KeyQuery;
use crate::dashboard::state::{DashboardMode, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top, wrap, wrap_to};
use crate::dashboard::ui::panes::top_lists::TopLists;
use crate::dashboard::ui::theme::Glyphs;
use crate::dashboard::ui::widgets::signal_grid::{MIN_MEMBERS, SignalGrid, readings_of};
use crate::dashboard::ui::widgets::space::stack_panes;
use crate::dashboard::ui::widgets::table::{Column, Table, sortable};
use crate::diagnose::describe_unread_clients;
use crate::diagnose::readings::{Aggregate, MethodCalls, calls_by_method};
use crate::model::Bytes;
use crate::model::host::clients::ClientOrder::{Connections, Reads, Total, Unsent, Writes};
use crate::model::host::clients::{ClientLoad, ClientName};
use crate::model::keys::KeyGroup;
use crate::model::log::entry::SlowRequests;
use crate::model::units::{age, latency, percent, thousands};

const NOT_RECORDED: &str = "not recorded at this time";
const METHOD_WIDTH: u16 = 17;
const FAILED_WIDTH: u16 = 23;
/// With fewer rows, as beside the coach, the calls give way to the other panes.
const MIN_ROWS_WITH_CALLS: u16 = 14;

const CLIENTS: &[Column<ClientLoad>] = &[
    Column::flexible("", 24, 2, Glyphs::fit, |r| match &r.row.name {
        // The clients of a lab run in this process.
        ClientName::Etcdtop if r.state.session.lab => ("this lab".into(), r.theme.strong),
        name => (name.to_string(), r.theme.strong),
    }),
    Column::flexible("ON", 22, 2, Glyphs::fit_middle, |r| r.value(Some(&r.row.member))),
    sortable(
        Client(Connections),
        Column::right("CONNECTIONS", 11, 3, |r| r.value(Some(thousands(r.row.connections)))),
    ),
    sortable(Client(Reads), Column::right("READS", 10, 1, |r| r.value(r.row.reads.map(byte_rate)))),
    sortable(Client(Writes), Column::right("WRITES", 10, 1, |r| r.value(r.row.writes.map(byte_rate)))),
    sortable(Client(Total), Column::right("TOTAL", 10, 5, |r| r.value(r.row.known_total()))),
    sortable(Client(Unsent), Column::right("UNSENT", 8, 4, |r| r.value(Some(r.row.unsent)))),
];

const SLOW_REQUESTS: &[Column<SlowRequests>] = &[
    Column::flexible("SLOW REQUESTS, 5 MIN", 24, 2, Glyphs::fit, |r| r.value(Some(r.row.label()))),
    Column::right("COUNT", 7, 1, |r| r.value(Some(thousands(r.row.count())))),
    Column::right("SLOWEST", 7, 1, |r| r.value(Some(latency(r.row.slowest)))),
    Column::right("RESPONSE", 8, 3, |r| r.value(r.row.largest_response)),
    Column::flexible("FROM", 15, 3, Glyphs::fit, |r| r.value(Some(r.row.clients.iter().join(", ")))),
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let view = &state.shown.view;
    let clients = state.clients();
    let logs = view.members.iter().filter_map(|m| view.newest_log_of(m)).collect_vec();
    let mut slow = SlowRequests::sum_recent(logs.iter().flat_map(|log| &log.slow_requests), view.at);
    let is_earlier = match state.mode {
        DashboardMode::LookingBack { .. } | DashboardMode::Replay(_) => true,
        DashboardMode::Paused { .. } => clients.total == 0,
        DashboardMode::Live | DashboardMode::Fleet(_) => false,
    };
    let unread = if is_earlier { Some(NOT_RECORDED.into()) } else { describe_unread_clients(view) };

    let note = wrap(unread.as_deref().unwrap_or_default(), area.width - 2);
    // Without clients, the note takes the place of the first row.
    let client_rows = if clients.total == 0 && !note.is_empty() { 0 } else { clients.rows.len().max(1) };
    let if_empty = if logs.is_empty() { "unknown without the log of a member" } else { "none" };
    let calls = CallsPane::new(state, area.width);
    let writers = TopLists::new(state, &KeyGroup::prefix(""));
    let needs = [
        to_u16(1 + client_rows + note.len()),
        if area.height < MIN_ROWS_WITH_CALLS { 0 } else { calls.height() },
        to_u16(1 + slow.len().max(1)),
        writers.height(area.width).max(2),
    ];
    let [client_area, call_area, slow_area, writer_area] = stack_panes(area, &needs)[..] else { return };

    calls.draw(state, canvas, call_area);
    slow.truncate(slow_area.height.saturating_sub(1).into());
    Table::new(SLOW_REQUESTS, &slow, if_empty).draw(state, canvas, slow_area);
    draw_writers(state, canvas, writer_area, &writers);

    // This table is drawn last, because the frame keeps the scroll position of the last table.
    let height = client_area.height.saturating_sub(to_u16(note.len())).max(to_u16(1 + client_rows.min(3)));
    let table = Table { title: Some("CLIENTS"), ..Table::from_list(CLIENTS, clients, "reading") };
    table.draw(state, canvas, top(client_area, height));
    let rest = below(client_area, height);
    let note = wrap_to(&note.join(" "), area.width - 2, rest.height.max(1).into());
    canvas.lines(rest, 1, &note, canvas.theme.muted);
}

fn byte_rate(bytes: Bytes) -> String {
    format!("{bytes}/s")
}

struct CallsPane<'a> {
    grid: SignalGrid<'a>,
    calls: Vec<MethodCalls<'a>>,
    /// If the names of the members leave no room for it, each error has a row.
    has_error_column: bool,
}

impl<'a> CallsPane<'a> {
    fn new(state: &'a State, columns: u16) -> Self {
        let has_error_column =
            METHOD_WIDTH + SignalGrid::needed_width(state, MIN_MEMBERS) + FAILED_WIDTH <= columns;
        let end = if has_error_column { columns - FAILED_WIDTH } else { columns };
        let calls = calls_by_method(&state.shown.readings, &state.shown.view, state.shown.history());
        Self { grid: SignalGrid::new(state, METHOD_WIDTH, end), calls, has_error_column }
    }

    fn height(&self) -> u16 {
        let errors = if self.has_error_column {
            0
        } else {
            self.calls.iter().filter(|call| call.error.is_some()).count()
        };
        to_u16(usize::from(self.grid.heading_rows) + 2 + self.calls.len() + errors)
    }

    fn draw(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let theme = canvas.theme;
        let grid = &self.grid;
        let width = (grid.cell(area, grid.members.len()).x - area.x + FAILED_WIDTH).min(area.width);
        grid.draw_heading(state, canvas, area, "CALLS");
        if self.has_error_column {
            canvas.right(Rect { width, ..area }, "FAILED ", theme.muted);
        }
        let mut rest = below(Rect { width, ..area }, grid.heading_rows);
        for (name, signal) in [("bytes read", "client_reads"), ("bytes written", "client_writes")] {
            canvas.text(rest, 1, name, theme.text);
            grid.draw_values(canvas, row(rest, 0), &readings_of(state, signal), Aggregate::Now);
            rest = below(rest, 1);
        }
        for call in &self.calls {
            canvas.text(rest, 1, &canvas.glyphs.fit(call.name, METHOD_WIDTH - 1), theme.text);
            grid.draw_values(canvas, row(rest, 0), &call.readings, Aggregate::Now);
            if let Some((code, share)) = call.error {
                if self.has_error_column {
                    let text = format!("{} {code} ", percent(share));
                    canvas.right(rest, &canvas.glyphs.fit(&text, FAILED_WIDTH), theme.warning);
                } else {
                    rest = below(rest, 1);
                    canvas.text(rest, 3, &format!("failed: {} {code}", percent(share)), theme.warning);
                }
            }
            rest = below(rest, 1);
        }
    }
}

fn draw_writers(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, writers: &TopLists) {
    let keys = &state.shown.keys;
    let reason = match (keys.current_writes(state.shown.display_time), keys.errors.get(&KeyQuery::Writes)) {
        (Some(report), _) if report.total.writes() > 0 => {
            return writers.draw(canvas, area);
        }
        (Some(report), _) if report.missed > 0 => "unknown: the watch has missed the writes".into(),
        // The rate in the header covers a longer time.
        (Some(report), _) => format!("no writes in the last {}", age(report.span)),
        (None, Some(error)) => format!("unknown: {error}"),
        (None, None) if !state.mode.is_current_time() => NOT_RECORDED.into(),
        (None, None) => "reading".into(),
    };
    let rest = canvas.section(area, "WRITERS");
    canvas.text(rest, 1, &reason, canvas.theme.muted);
}
