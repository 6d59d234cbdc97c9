//! The calls of clients to one member, by method.

use std::time::Duration;

use ratatui::layout::Rect;

use super::rate::rounded;
use super::table::{Column, Table};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::ThemedBuffer;
use crate::model::MemberView;
use crate::model::units::latency;
use crate::poll::scrapes::MIXIN_WINDOW;

const MAX_METHODS: usize = 8;
/// Threshold of the etcd mixin.
const SLOW: Duration = Duration::from_millis(150);

pub struct RequestStats {
    name: String,
    per_second: f64,
    /// etcd reports this only with `--metrics=extensive`.
    p99: Option<Duration>,
}

const COLUMNS: &[Column<RequestStats>] = &[
    Column::left("REQUESTS", 20, 0, |r| r.value(Some(&r.row.name))),
    Column::right("/S", 7, 1, |r| {
        r.value(Some(if r.row.per_second < 0.95 {
            format!("{:.1}", r.row.per_second)
        } else {
            rounded(r.row.per_second)
        }))
    }),
    Column::right("P99", 7, 2, |r| {
        r.value_or_warning(r.row.p99.map(latency), r.row.p99.is_some_and(|p99| p99 > SLOW))
    }),
];

/// Returns the methods with calls in the last five minutes, the busiest first.
///
/// etcd counts a stream when it ends, and its duration says nothing. So streams are left out.
pub fn of_member(state: &State, m: &MemberView) -> Vec<RequestStats> {
    let window = m.id.and_then(|id| state.shown.history().window(id, MIXIN_WINDOW));
    let Some((window, newest)) = window.and_then(|w| Some((w, w.newest()?))) else { return Vec::new() };
    let unary = newest.methods.iter().filter(|(_, calls)| !calls.stream);
    let mut requests: Vec<_> = unary
        .filter_map(|(method, _)| {
            let per_second = window.rate(|s| s.calls(method).map(|calls| calls.handled))?;
            let p99 = window.spread(|s| s.calls(method)?.handling.as_ref()).map(|s| s.p99);
            let name = method.0.rsplit('/').next().unwrap_or_default().to_owned();
            Some(RequestStats { name, per_second, p99 })
        })
        .filter(|request| request.per_second >= 0.05)
        .collect();
    requests.sort_by(|a, b| b.per_second.total_cmp(&a.per_second));
    requests.truncate(MAX_METHODS);
    requests
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, requests: &[RequestStats]) {
    Table::new(COLUMNS, requests, "no requests in /metrics yet").draw(state, canvas, area);
}
