//! Screen 3: the db of each member against its quota, what helps, and how the db of the selected member grows.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top};
use crate::dashboard::ui::widgets::fields::{self, Field, FieldGroup};
use crate::dashboard::ui::widgets::rate::per_second;
use crate::dashboard::ui::widgets::rows::{self, possible_key, scroll_keys};
use crate::dashboard::ui::widgets::table::Column;
use crate::dashboard::ui::widgets::{bar, evidence, members, size_chart, sizes, space_events};
use crate::diagnose::SizeThreshold;
use crate::diagnose::forecast::{Confidence, ForecastResult, forecast};
use crate::diagnose::kept_revisions;
use crate::model::revisions::format_revision;
use crate::model::units::{age, bytes, thousands};
use crate::model::{Bytes, MemberView, Quota, Revision};
use crate::poll::history::{FINE_SPAN, MemberHistory, Sample};

const COLUMNS: &[Column<MemberView>] =
    &[members::NAME, sizes::IN_USE, sizes::DB_SIZE, sizes::RECLAIMABLE, BAR, sizes::QUOTA];
/// The legend has a row of its own here.
const BAR: Column<MemberView> = sizes::BAR.with_title(|state, _, _| bar::scale_title(state));

const MIN_CHART_ROWS: u16 = 6;
const MAX_CHART_ROWS: u16 = 15;
/// The events always get this many rows, with their heading.
const MIN_EVENT_ROWS: u16 = 3;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let member = state.members().selected();
    let groups = [revisions(state, canvas, member), growth(state, canvas, member), what_helps(state, canvas)];
    // On a narrow terminal, the last group follows below the events.
    let (groups, rest) = groups.split_at(fields::columns(area).len().max(2));
    let table = members::preferred_height(state).min(area.height.saturating_sub(1)).max(2);
    // The legend and an empty row follow the table.
    let groups_row = table + 2;
    let chart_row = groups_row + fields::height(area, groups) + 1;
    let rest_height = rest.first().map_or(0, |group| group.height(area.width) + 1);
    let events = space_events::newest_first(state);
    let fixed = chart_row + 1 + rest_height;
    let spare = area.height.saturating_sub(fixed + MIN_EVENT_ROWS);
    let chart =
        if evidence::on_screen(state).is_some() { 0 } else { spare.clamp(MIN_CHART_ROWS, MAX_CHART_ROWS) };
    let event_rows =
        area.height.saturating_sub(fixed + chart).clamp(MIN_EVENT_ROWS, to_u16(events.len()).max(2) + 1);

    let page = fixed + chart + event_rows;
    canvas.page(area, page, state.scroll, &scroll_keys(state), |canvas, area| {
        members::draw_columns(state, canvas, top(area, table), COLUMNS);
        draw_legend(state, canvas, row(area, table));
        fields::draw(canvas, below(area, groups_row), groups);
        let at = below(area, chart_row);
        if let Some(member) = member {
            size_chart::draw(state, canvas, top(at, chart), member, SizeThreshold::None);
        }
        let at = below(at, chart + 1);
        space_events::draw(state, canvas, top(at, event_rows), &events);
        if let Some(group) = rest.first() {
            group.draw(canvas, below(at, event_rows + 1));
        }
    });
}

/// Draws the parts of the bars, and the age of the oldest values.
fn draw_legend(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let members = &state.shown.view.members;
    let mut parts = vec![bar::legend(canvas.glyphs)];
    let silent = members.iter().filter(|m| !m.state.is_responding());
    let ages: Vec<_> = silent.filter_map(|m| Some((m.status_age(state.shown.display_time)?, m))).collect();
    if let Some(oldest) = ages.iter().map(|(old, _)| *old).max() {
        parts.push(match ages[..] {
            [(_, m)] => format!(" {}: values {} old", rows::name(state, m, 18, canvas.glyphs), age(oldest)),
            _ => format!(" {} members: values up to {} old", ages.len(), age(oldest)),
        });
    } else if members.iter().all(|m| m.quota() == Quota::Unknown) {
        parts.push(" quota unknown: no /metrics".into());
    }
    canvas.text(line, 1, &parts.join("  "), canvas.theme.muted);
}

fn field(canvas: &ThemedBuffer<'_>, label: &str, value: Option<impl ToString>) -> Field {
    let value = value.map_or_else(|| canvas.glyphs.dash.to_owned(), |value| value.to_string());
    Field::new(label, value, canvas.theme.text)
}

fn kept(state: &State) -> Option<(u64, Revision)> {
    kept_revisions(&state.shown.view, state.shown.history())
}

/// Returns the operations that free space, with their keys, and what they remove.
fn what_helps(state: &State, canvas: &ThemedBuffer<'_>) -> FieldGroup {
    let reclaimable = state.shown.view.members.iter().filter_map(|m| m.status.as_ref()?.reclaimable());
    let reclaimable = reclaimable.map(|b| b.0).reduce(u64::saturating_add).map(Bytes);
    let helps = |id: ActionId, text: String| {
        let key = possible_key(state, id);
        let style = if key.is_some() { canvas.theme.text } else { canvas.theme.muted };
        Field { label: key.unwrap_or_else(|| canvas.glyphs.dash.to_owned()), value: text, style }
    };
    let all = if state.shown.view.members.len() > 1 { " all" } else { "" };
    let size = reclaimable.map_or_else(String::new, |size| format!(": reclaims {size}"));
    let revisions = match kept(state) {
        Some((kept, _)) if kept > 1 => format!(": {} revisions are kept", thousands(kept)),
        _ => String::new(),
    };
    let fields = vec![
        helps(ActionId::RollingDefrag, format!("defragment{all}{size}")),
        helps(ActionId::Compact, format!("compact{revisions}")),
        helps(ActionId::Show(Screen::Snapshots), "open a snapshot: what fills the db".into()),
    ];
    FieldGroup::new("WHAT HELPS", canvas.theme.key, fields)
}

fn revisions(state: &State, canvas: &ThemedBuffer<'_>, member: Option<&MemberView>) -> FieldGroup {
    let compact = state.shown.revisions().and_then(|r| r.compact_revision).map(|compact| {
        let members = state.shown.view.members.iter();
        let known = members.filter_map(|m| state.shown.history().scrapes(m.id?)?.compact_revision());
        let moved =
            known.filter(|known| known.moved && known.revision == compact).map(|known| known.since).min();
        let when = moved.map_or_else(String::new, |at| format!(", {} ago", age(state.shown.time_since(at))));
        if compact.0 <= 0 { "none".to_owned() } else { format_revision(compact) + &when }
    });
    let kept = kept(state).map(|(kept, floor)| {
        let oldest = state.shown.history().age_of(Revision(floor.0.saturating_add(1))).filter(|_| kept > 0);
        let oldest = oldest.map_or_else(String::new, |(old, is_exact)| {
            format!(", oldest {}{}", age(old), if is_exact { "" } else { " or more" })
        });
        thousands(kept) + &oldest
    });
    let member = member.filter(|m| m.state.is_responding());
    let keys = member.and_then(|m| m.metrics.as_ref()?.keys).map(thousands);
    let fields = vec![
        field(canvas, "current", state.shown.view.revision.map(format_revision)),
        field(canvas, "compact", compact),
        field(canvas, "kept", kept),
        field(canvas, "keys", keys),
    ];
    FieldGroup::new("REVISIONS", canvas.theme.muted, fields)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // rates for people
fn growth(state: &State, canvas: &ThemedBuffer<'_>, member: Option<&MemberView>) -> FieldGroup {
    let history = member.and_then(|m| state.shown.history().ring(m.id?));
    let received = state.shown.view.members.iter().filter_map(|m| {
        state.shown.history().window(m.id?, Duration::from_secs(60))?.rate(|s| s.client_received)
    });
    let received = received.reduce(|a, b| a + b);
    let received = received.map_or_else(String::new, |r| format!(", {}/s", bytes(r.round() as u64)));
    let writes = state.shown.history().revision_rate();
    let writes = writes.map(|rate| format!("{}/s{received}", per_second(rate)));
    let fields = vec![
        field(canvas, "writes", writes),
        field(canvas, "db size", history.and_then(|history| hourly_growth(history, |s| s.db_size))),
        field(canvas, "in use", history.and_then(|history| hourly_growth(history, |s| s.in_use))),
        field(canvas, "quota full", history.and(member).and_then(|m| time_to_quota(state, m))),
    ];
    FieldGroup::new("GROWTH", canvas.theme.muted, fields)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // rates for people
fn hourly_growth(history: &MemberHistory, size: fn(&Sample) -> Option<Bytes>) -> Option<String> {
    let rate = history.rate(FINE_SPAN, |s| size(s).map(|b| i128::from(b.0)))?;
    let sign = if rate < 0.0 { "-" } else { "+" };
    Some(format!("{sign}{}/h", bytes((rate.abs() * 3_600.0).round() as u64)))
}

/// Returns the forecast in a few words. The finding has the details.
fn time_to_quota(state: &State, m: &MemberView) -> Option<String> {
    Some(match forecast(m, state.shown.history()) {
        ForecastResult::Unknown => return None,
        ForecastResult::TooShort(_) => "unknown: too little data".into(),
        ForecastResult::Steady(known) => format!("no growth in {}", age(known)),
        ForecastResult::Regrows(before) => format!("smaller than before ({before})"),
        ForecastResult::Grows(f) if f.full_in > Duration::from_secs(365 * 86_400) => {
            "in more than a year".into()
        }
        ForecastResult::Grows(f) => {
            let doubt = if f.confidence == Confidence::Low { ", uncertain" } else { "" };
            format!("in about {}{doubt}", age(f.full_in))
        }
    })
}
