//! Screen 0: one row for each cluster, worst first. The selected one is explained below.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::panes::fleet::{Fleet, PrometheusStatus};
use crate::dashboard::state::{DashboardMode, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width, wrap_to};
use crate::dashboard::ui::panes::header;
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::rate;
use crate::dashboard::ui::widgets::table::{Column, Table, TableRow, sortable};
use crate::model::cluster::fleet::{
    ClusterSummary, ContextRow, ContextStatus, NOT_IN_METRICS, describe_count,
};
use crate::model::units::age;
use crate::model::{Sentence, VerdictKind, sentence};

const MAX_NAME_WIDTH: u16 = 40;
/// The name of the selected cluster, its reason and its next step need this many rows.
const DETAIL_ROWS: u16 = 6;

type FleetRow<'a> = TableRow<'a, ContextRow>;

/// The last column is shown only with Prometheus.
const COLUMNS: &[Column<ContextRow>] = &[
    Column::fitted("VERDICT", |s| widest(s, |r| width(r.headline()) + 2, 9, 21), 0, verdict),
    sortable(
        SortColumn::Name,
        Column::fitted("CLUSTER", name_width, 0, |r| {
            (r.glyphs.fit_middle(&r.row.context, max_name_width(r.state)), r.theme.strong)
        }),
    ),
    // The cell shows how many of the members are healthy.
    Column::right("OK", 3, 1, |r| {
        let is_whole = r.summary().is_some_and(|t| t.members.is_none_or(|n| t.healthy_count == n));
        let healthy = r.summary().and_then(|t| Some(format!("{}/{}", t.healthy_count, t.members?)));
        r.value_or_warning(healthy, !is_whole)
    }),
    Column::drawn("REASON", [26, 80], 2, |r, canvas, area| {
        canvas.text(area, 0, &r.glyphs.fit_sentence(&reason(r.state, r.row), area.width), r.style());
    }),
    sortable(
        SortColumn::Quota,
        Column::right("QUOTA", 5, 3, |r| {
            r.quota_share(r.summary().and_then(|t| Some(t.db?.share_of(t.quota?))))
        }),
    ),
    Column::fitted(
        "LEADER",
        |s| widest(s, |r| width(leader(r)), 6, labels::MAX_NAME_WIDTH),
        5,
        |r| {
            r.value(
                r.summary()
                    .and_then(|t| Some(r.glyphs.fit_middle(t.leader.as_deref()?, labels::MAX_NAME_WIDTH))),
            )
        },
    ),
    sortable(SortColumn::Size, Column::right("DB SIZE", 8, 4, |r| r.value(r.summary().and_then(|t| t.db)))),
    Column::fitted(
        "ETCD",
        |s| widest(s, |r| r.summary.as_ref().map_or(0, |t| width(&t.versions)), 6, 14),
        6,
        |r| r.value(r.summary().map(|t| &t.versions).filter(|v| !v.is_empty())),
    ),
    Column::right("WRITES/S", 8, 7, rate),
    Column::right("AGE", 6, 1, data_age),
];

/// The line about Prometheus can need further rows.
pub fn header_height(fleet: &Fleet, columns: u16) -> u16 {
    3 + to_u16(prometheus_lines(fleet, columns).len())
}

fn prometheus_lines(fleet: &Fleet, columns: u16) -> Vec<String> {
    let text = match &fleet.prometheus {
        None | Some(PrometheusStatus::Answered(None)) => return Vec::new(),
        Some(PrometheusStatus::Waiting(address)) => &format!("waiting for Prometheus at {address}"),
        Some(PrometheusStatus::Answered(Some(line)) | PrometheusStatus::Failed(line)) => line,
    };
    wrap_to(text, columns.saturating_sub(2), 3)
}

pub fn header(state: &State, fleet: &Fleet, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let first = row(area, 0);
    let room = header::right_end(state, canvas, first);
    let summary = fleet.summary();
    let mut x = canvas.text(room, 0, " etcdtop ", theme.muted);
    x = canvas.text(room, x, &summary.describe_total(), theme.strong);
    let mut line = room;
    for (i, (status, n)) in summary.counts.iter().enumerate() {
        let words = describe_count(*status, *n);
        x = canvas.text(line, x, if i == 0 { ": " } else { "," }, theme.muted);
        // The counts matter more than the name of the config file, so they may use the next row.
        if line == room && x + width(&words) + 2 > room.width {
            line = row(area, 1);
            x = 0;
        }
        x = canvas.text(line, if i == 0 { x } else { x + 1 }, &words, style(canvas.theme, *status));
    }
    let has_failed = matches!(fleet.prometheus, Some(PrometheusStatus::Failed(_)));
    let style = if has_failed { theme.warning } else { theme.muted };
    canvas.lines(below(area, 2), 1, &prometheus_lines(fleet, area.width), style);
    if line != room {
        return;
    }
    let every = state.shown.format_interval();
    let dot = canvas.glyphs.dot;
    let order = state.sort_column().map_or_else(|| "worst first".to_owned(), |column| format!("by {column}"));
    let contexts = fleet.rows().iter().filter(|r| r.selector().is_none()).count();
    let facts = match (&fleet.prometheus, contexts) {
        (None, _) => format!("{order} {dot} every {every}"),
        (Some(_), 0) => format!("{order} {dot} from Prometheus {dot} alarms are estimated"),
        (Some(_), n) => format!("{order} {dot} {n} live, {} from Prometheus", fleet.rows().len() - n),
    };
    let x = canvas.text(row(area, 1), 1, &facts, theme.muted);
    let file = format!(" {dot} contexts of {}", fleet.file);
    if contexts > 0 && width(&file) <= area.width.saturating_sub(x) {
        canvas.text(row(area, 1), x, &file, theme.muted);
    }
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let details = if area.height >= 12 { DETAIL_ROWS } else { 0 };
    let mut table = match &state.mode {
        DashboardMode::Fleet(fleet) if fleet.prometheus.is_some() => {
            Table::from_list(COLUMNS, state.contexts(), "no cluster yet")
        }
        _ => Table::from_list(&COLUMNS[..COLUMNS.len() - 1], state.contexts(), "no context yet"),
    };
    table.is_old =
        |state, r| r.status() == ContextStatus::Polled(VerdictKind::Unreachable) || is_out_of_date(state, r);
    table.draw(state, canvas, Rect { height: area.height - details, ..area });
    if details > 0
        && let Some(r) = table.list.selected()
    {
        explain(state, canvas, below(area, area.height - details), r);
    }
}

/// Draws the whole reason and the next step of the selected cluster.
fn explain(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, r: &ContextRow) {
    let mut rest = canvas.section(area, &r.context);
    let reason = reason(state, r).to_string();
    let text = if reason.is_empty() { "no problem" } else { &reason };
    let mut texts = vec![(text.to_owned(), style(canvas.theme, r.status()))];
    if let Some((finding, next)) = r.summary.as_ref().ok().and_then(|summary| summary.advice.as_ref()) {
        texts.extend(finding.as_ref().map(|line| (line.to_string(), canvas.theme.text)));
        texts.push((format!("next  {next}"), canvas.theme.accent));
    }
    if r.selector().is_some() {
        texts.push((format!("not checked: {NOT_IN_METRICS}"), canvas.theme.muted));
    }
    for (text, style) in texts {
        let lines = wrap_to(&text, area.width.saturating_sub(2), usize::from(rest.height.max(1)));
        rest = canvas.lines(rest, 1, &lines, style);
    }
}

/// Returns why the cluster is not healthy, and how old its values are if the next response is late.
fn reason(state: &State, r: &ContextRow) -> Sentence {
    let late = r.summary.as_ref().ok().and_then(|t| t.late(state.shown.display_time));
    match late {
        Some(late) if r.selector().is_some() => {
            sentence!(
                "{} ago: {}",
                age(late),
                if r.reason().is_empty() { "healthy".into() } else { r.reason() }
            )
        }
        Some(late) if r.reason().is_empty() => sentence!("no response for {}", age(late)),
        Some(late) => r.reason().with_detail("; ", format!("no response for {}", age(late))),
        None => r.reason(),
    }
}

fn name_width(state: &State) -> u16 {
    widest(state, |r| width(&r.context), 7, max_name_width(state))
}

const fn max_name_width(state: &State) -> u16 {
    if state.display.size.0 < 100 { 17 } else { MAX_NAME_WIDTH }
}

fn widest(state: &State, text: fn(&ContextRow) -> u16, min: u16, max: u16) -> u16 {
    state.all_contexts().iter().map(text).max().unwrap_or(min).clamp(min, max)
}

fn leader(r: &ContextRow) -> &str {
    r.summary.as_ref().ok().and_then(|t| t.leader.as_deref()).unwrap_or_default()
}

const fn style(theme: &Theme, status: ContextStatus) -> Style {
    match status {
        ContextStatus::Polled(kind) => theme.verdict(kind),
        ContextStatus::ConfigError | ContextStatus::NoData => theme.warning,
    }
}

impl FleetRow<'_> {
    fn summary(&self) -> Option<&ClusterSummary> {
        self.row.summary.as_ref().ok()
    }
}

fn verdict(r: &FleetRow<'_>) -> StyledText {
    let glyph = match r.row.status() {
        ContextStatus::Polled(kind) => r.glyphs.verdict(kind),
        ContextStatus::ConfigError | ContextStatus::NoData => r.glyphs.warning,
    };
    let style = if is_out_of_date(r.state, r.row) { r.theme.muted } else { style(r.theme, r.row.status()) };
    (format!("{glyph} {}", r.row.headline()), style)
}

/// Returns whether the row is from Prometheus, and much older than a scrape interval.
fn is_out_of_date(state: &State, r: &ContextRow) -> bool {
    r.summary.as_ref().is_ok_and(|t| t.selector.is_some() && t.late(state.shown.display_time).is_some())
}

fn data_age(r: &FleetRow<'_>) -> StyledText {
    if r.row.selector().is_none() {
        return ("live".into(), r.style());
    }
    let old = r.summary().and_then(|t| Some(r.state.shown.time_since(t.answered?)));
    // The first unit is enough.
    let short = old.map(|old| {
        let unit = [86_400, 3_600].into_iter().find(|unit| old.as_secs() >= *unit).unwrap_or(1);
        age(Duration::from_secs(old.as_secs() / unit * unit))
    });
    r.value_or_warning(short, is_out_of_date(r.state, r.row))
}

fn rate(r: &FleetRow<'_>) -> StyledText {
    // Without writes, the last rate means nothing.
    let rate = r.summary().filter(|t| t.verdict.kind.is_writable()).and_then(|t| t.rate);
    r.value(rate.map(rate::per_second))
}
