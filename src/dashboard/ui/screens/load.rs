//! Screen 3: clients, writes by prefix, calls and slow requests, each with the busiest first.

mod client;

use std::cmp::Reverse;

use itertools::Itertools;
use ratatui::layout::Constraint::Fill;
use ratatui::layout::Rect;

use crate::dashboard::state::dashboard_state::DetailsPage;
use crate::dashboard::state::list::LoadList;
use crate::dashboard::state::list::SortColumn::Client;
use crate::dashboard::state::observation::keys::KeyQuery;
use crate::dashboard::state::{ActionId, DashboardMode, State};
use crate::dashboard::ui::panes::charts;
use crate::dashboard::ui::panes::signal_columns::member_columns;
use crate::dashboard::ui::style::WARNING;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{StyledLine, bold, muted, spans, styled, wrap};
use crate::dashboard::ui::text::names::{by_label, name_of};
use crate::dashboard::ui::text::values::{find_signal, highest, value};
use crate::dashboard::ui::widgets::bar::bar;
use crate::dashboard::ui::widgets::grid::{WIDE, beside, share_by_need, spare_rows, stack};
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::diagnose::describe_unread_clients;
use crate::diagnose::readings::{Aggregate, Reading, StreamedReads, calls_by_method};
use crate::diagnose::signals::names;
use crate::model::host::clients::ClientOrder::{Connections, Reads, Total, Traffic, Unsent, Writes};
use crate::model::host::clients::{ClientLoad, ClientName};
use crate::model::keys::{KeyGroup, KeyLevel, WriteCounts, WriteReport, share};
use crate::model::log::entry::SlowRequests;
use crate::model::units::{age, latency, percent, thousands};
use crate::model::{Bytes, Ordered};

const NOT_RECORDED: &str = "not recorded at this time";
const METHOD_WIDTH: u16 = 14;
const BAR_WIDTHS: std::ops::RangeInclusive<u16> = 8..=12;

type PrefixRow<'a> = &'a (KeyGroup, WriteCounts);
/// The name of a row, and its readings on all members.
type CallRow<'a> = (&'a str, Vec<&'a Reading>);

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    if let Some(DetailsPage::Client(opened)) = &state.details {
        return client::draw(state, area, surface, opened);
    }
    let evidence = state.shown.evidence();
    let is_wide = area.width >= WIDE && state.lists.enlarged.is_none();
    let [left, right] = if is_wide { beside(state, area, [Fill(1); 2]) } else { [area; 2] };
    let clients = clients(state, text_columns(left));

    let report = state.shown.keys.current_writes(state.shown.display_time);
    let prefixes = report.iter().flat_map(|r| KeyLevel::from_sums(b"", &r.groups, &r.total).rows(&r.groups));
    let prefixes = prefixes.ordered_by_key(|(_, counts)| Reverse(counts.writes())).collect_vec();
    let writes = writes(state, report, &prefixes);

    let methods = calls_by_method(state.shown.diagnosis.signals(), evidence, state.shown.history());
    let bytes = [("bytes read", names::CLIENT_READS), ("bytes written", names::CLIENT_WRITES)];
    let bytes = bytes.map(|(row, name)| {
        (row, state.shown.diagnosis.signals().iter().filter(|r| r.signal.name == name).collect())
    });
    let call_rows = methods.iter().map(|call| (call.name, call.readings.clone()));
    let call_rows = call_rows.ordered_by(|a, b| call_rate(b).total_cmp(&call_rate(a)));
    let call_rows = bytes.into_iter().chain(call_rows).collect_vec();
    let mut calls = calls(state, &call_rows, text_columns(left));
    let errors = methods.iter().filter_map(|call| Some((call.name, call.error?)));
    calls.footnotes.extend(
        errors.map(|(name, (code, of))| styled(format!("{name} failed: {} {code}", percent(of)), WARNING)),
    );

    let logs = evidence.members.iter().filter_map(|m| evidence.newest_log_of(m)).collect_vec();
    let requests = SlowRequests::sum_recent(logs.iter().flat_map(|log| &log.slow_requests), evidence.at);
    let mut slow = slow_requests(&requests);
    slow.if_empty =
        if logs.is_empty() { "unknown without the log of a member" } else { "none logged" }.into();
    let streams = StreamedReads::find(state.shown.diagnosis.signals().iter());
    slow.footnotes = wrap(muted(streams.map(|streams| streams.describe())), text_columns(right));

    let needs = [clients.height(), writes.height(), calls.height(), slow.height()];
    let chart_rows = |needs: &[u16]| u16::from(spare_rows(state, area, needs) >= 4);
    let (client_area, write_area, call_area, slow_area, charts);
    if left == right {
        let least = [clients.min_height(), writes.min_height(), calls.min_height(), slow.min_height()];
        let [a, b, c, d] = share_rows(state, area, least, needs);
        let chart_row;
        [client_area, write_area, call_area, slow_area, chart_row] =
            stack(state, area, [a, b, c, d, chart_rows(&[a, b, c, d])], 4);
        charts = beside(state, chart_row, [Fill(1); 2]);
    } else {
        let [top, middle] = [needs[0].max(needs[1]), needs[2].max(needs[3])];
        let rows = stack(state, area, [top, middle, chart_rows(&[top, middle])], 2);
        [[client_area, write_area], [call_area, slow_area], charts] =
            rows.map(|row| beside(state, row, [Fill(1); 2]));
    }
    clients.draw(state, client_area, surface);
    writes.draw(state, write_area, surface);
    calls.draw(state, call_area, surface);
    slow.draw(state, slow_area, surface);
    for (area, signal) in
        charts.into_iter().zip([names::CLIENT_READS, names::WRITES].into_iter().filter_map(find_signal))
    {
        charts::draw_signal(state, area, surface, signal);
    }
    let lists = LoadList::ALL.into_iter().zip([write_area, call_area, slow_area]);
    let hidden = lists.filter(|(_, area)| area.is_empty()).map(|(list, _)| list).join(", ");
    if !hidden.is_empty() && charts[0].is_empty() {
        surface.caption(area, hint(state.keymap.first(ActionId::Switch), hidden));
    }
}

/// Returns the rows of clients, writes, calls and slow requests, which stand below each other.
/// A pane gets at least its rows in `least`, or none.
fn share_rows(state: &State, area: Rect, least: [u16; 4], needs: [u16; 4]) -> [u16; 4] {
    let mut rows = [least[0], 0, 0, 0];
    // The calls name no cause, so they give way first.
    for list in [LoadList::Writes, LoadList::SlowRequests, LoadList::Calls] {
        let i = list as usize + 1;
        let fits = spare_rows(state, area, &rows) >= least[i];
        if state.lists.enlarged.map_or(fits, |enlarged| enlarged == list) {
            rows[i] = least[i];
        }
    }
    let free = spare_rows(state, area, &rows[1..]).saturating_sub(rows[0]);
    let missing = [0, 1, 2, 3].map(|i| if rows[i] > 0 { needs[i] - rows[i] } else { 0 });
    for (rows, more) in rows.iter_mut().zip(share_by_need(free, &missing)) {
        *rows += more;
    }
    rows
}

fn clients(state: &State, text_columns: u16) -> TablePane<'_, ClientLoad> {
    let list = state.clients();
    let (order, bar_title) = match state.sort_column() {
        Some(Client(order)) => (order, ""),
        _ => (Traffic, "TRAFFIC▼"),
    };
    let most = list.rows.iter().map(|client| client.value(order)).max().unwrap_or(0);
    let name = |client: &ClientLoad| match &client.name {
        // The clients of a lab run in this process.
        ClientName::Etcdtop if state.session.lab => "this lab".into(),
        name => name.to_string(),
    };
    let rate = |bytes: Option<Bytes>| value(bytes.map(|bytes| format!("{bytes}/s")));
    let columns = vec![
        Column::left("CLIENT", Priority::Essential, name).cut_end(20),
        Column::left("ON", Priority::VeryHigh, |c: &ClientLoad| by_label(state, &c.member)).cut_middle(22),
        Column::sized(bar_title, Priority::High, BAR_WIDTHS, move |c: &ClientLoad, width| {
            bar(share(c.value(order), most), width)
        }),
        Column::right("BYTES READ", Priority::Essential, move |c: &ClientLoad| rate(c.reads))
            .sort_by(Client(Reads)),
        Column::right("BYTES WRITTEN", Priority::Essential, move |c: &ClientLoad| rate(c.writes))
            .sort_by(Client(Writes)),
        Column::right("CONNECTIONS", Priority::Medium, |c: &ClientLoad| thousands(c.connections))
            .sort_by(Client(Connections)),
        Column::right("TOTAL", Priority::VeryLow, |c: &ClientLoad| value(c.known_total()))
            .sort_by(Client(Total)),
        Column::right("UNSENT", Priority::Low, |c: &ClientLoad| c.unsent.to_string()).sort_by(Client(Unsent)),
    ];
    let is_earlier = match state.mode {
        DashboardMode::Paused { .. } => list.total == 0,
        _ => state.mode.has_recorded_data(),
    };
    let unread =
        if is_earlier { Some(NOT_RECORDED.into()) } else { describe_unread_clients(state.shown.evidence()) };
    let name = title("Clients", muted(state.sort_column().is_none().then_some("most bytes first")));
    let mut table = TablePane::from_list(name, columns, list);
    table.if_empty = spans![unread.is_none().then_some("reading")];
    table.footnotes = wrap(muted(unread), text_columns);
    table
}

fn writes<'a>(
    state: &State,
    report: Option<&'a WriteReport>,
    rows: &'a [PrefixRow<'a>],
) -> TablePane<'a, PrefixRow<'a>> {
    let mut table = TablePane::new(bold("Writes by prefix"), Vec::new(), rows);
    table.if_empty = match (report, state.shown.keys.errors.get(&KeyQuery::Writes)) {
        (Some(report), _) if report.missed > 0 => "unknown: the watch has missed the writes".into(),
        (Some(report), _) => format!("no writes in the last {}", age(report.span)).into(),
        (None, Some(error)) => format!("unknown: {error}").into(),
        (None, None) => if state.mode.is_current_time() { "reading" } else { NOT_RECORDED }.into(),
    };
    let Some(report) = report else { return table };
    let part = if report.is_sample || report.missed > 0 { "sample of" } else { "last" };
    table.note = spans![format!("{part} {} on ", age(report.span)), name_of(state, report.member)];
    let most = rows.first().map_or(0, |(_, counts)| counts.writes());
    let top_key = |(prefix, _): &PrefixRow| {
        let keys = report
            .groups
            .iter()
            .filter(|(key, _)| prefix.is_prefix && !key.is_prefix && key.path.starts_with(&prefix.path));
        keys.min_by_key(|(_, counts)| Reverse(counts.writes())).map(|(key, _)| key.label_below(&prefix.path))
    };
    table.columns = vec![
        Column::left("PREFIX", Priority::Essential, |(prefix, _): &PrefixRow| prefix.label()).cut_middle(16),
        Column::sized("", Priority::High, BAR_WIDTHS, move |(_, counts): &PrefixRow, width| {
            bar(share(counts.writes(), most), width)
        }),
        Column::right("WRITES/S▼", Priority::Essential, |(_, counts): &PrefixRow| {
            report.format_rate(counts.writes())
        }),
        Column::right("BYTES/S", Priority::VeryHigh, |(_, counts): &PrefixRow| {
            report.byte_rate(counts).to_string()
        }),
        Column::left("WRITER", Priority::Essential, |(_, counts): &PrefixRow| counts.describe_writers())
            .cut_end(14),
        Column::left("TOP KEY", Priority::Medium, top_key).cut_middle(16),
    ];
    table
}

fn call_rate((_, readings): &CallRow) -> f64 {
    readings.iter().filter(|r| r.signal.name == names::CALLS).map(|r| r.number()).fold(0.0, f64::max)
}

fn calls<'a>(state: &'a State, rows: &'a [CallRow<'a>], text_columns: u16) -> TablePane<'a, CallRow<'a>> {
    let (members, hidden) =
        member_columns(state, text_columns.saturating_sub(METHOD_WIDTH), |(_, readings): &CallRow, m| {
            highest(readings.iter().copied().filter(|r| r.is_shown_at(m)), Aggregate::Now)
        });
    let most = rows.iter().map(call_rate).fold(f64::EPSILON, f64::max);
    let mut columns = vec![
        Column::left("METHOD", Priority::Essential, |(name, _): &CallRow| StyledLine::from(name.to_string()))
            .cut_end(METHOD_WIDTH),
        Column::sized("CALLS/S▼", Priority::VeryHigh, BAR_WIDTHS, move |row, width| {
            bar(call_rate(row) / most, width)
        }),
    ];
    columns.extend(members);
    TablePane::new(title("Calls", hidden), columns, rows)
}

fn slow_requests(rows: &[SlowRequests]) -> TablePane<'_, SlowRequests> {
    let most = rows.iter().map(SlowRequests::count).max().unwrap_or(0);
    let columns = vec![
        Column::left("REQUEST", Priority::Essential, SlowRequests::label).cut_end(24),
        Column::sized("", Priority::Medium, BAR_WIDTHS, move |row: &SlowRequests, width| {
            bar(share(row.count(), most), width)
        }),
        Column::right("COUNT", Priority::Essential, |row: &SlowRequests| thousands(row.count())),
        Column::right("SLOWEST", Priority::Essential, |row: &SlowRequests| latency(row.slowest)),
        Column::right("RESPONSE", Priority::High, |row: &SlowRequests| value(row.largest_response)),
        Column::left("FROM", Priority::VeryHigh, |row: &SlowRequests| row.clients.iter().join(", "))
            .cut_end(15),
    ];
    TablePane::new(title("Slow requests", muted("last 5 min, likeliest cause first")), columns, rows)
}
