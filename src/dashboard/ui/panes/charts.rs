//! The charts of the screens: a line for each member, or an area for the whole cluster.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{MUTED, Mark, NEUTRAL, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, styled, width};
use crate::dashboard::ui::text::names::{member_style, name_of};
use crate::dashboard::ui::text::values::{
    find_signal, highest, limit_name, limits_of, per_second, value, with_severity,
};
use crate::dashboard::ui::widgets::chart::{Limit, TimeChart, axis_of};
use crate::dashboard::ui::widgets::plot::{Series, Shape};
use crate::dashboard::ui::widgets::time_axis::{PER_CELL, TimeAxis, Values, peak, peaks};
use crate::diagnose::history::series::{average, within};
use crate::diagnose::history::{Period, WHOLE_CLUSTER};
use crate::diagnose::readings::Aggregate;
use crate::diagnose::signals::thresholds::to_share;
use crate::diagnose::signals::{Signal, names};
use crate::diagnose::{SizeThreshold, Unit};
use crate::model::units::time_between;
use crate::model::{Bytes, MemberId, MemberView, Severity};
use crate::ops::progress::OperationProgress;

const SCRAPE_INTERVAL: Duration = Duration::from_secs(5);
/// etcd measures round trips twice a minute, and the next scrape contains them.
const ROUND_TRIP_MAX_AGE: Duration = Duration::from_secs(40);
/// The rate before an operation is the average of this time.
const TIME_BEFORE: Duration = Duration::from_secs(60);
/// The poll that has waited for a defragmentation gets its response up to this long after the engine.
const POLL_DELAY: Duration = Duration::from_secs(1);
/// A member stands out if its peak is this many times higher than the others at that time.
const STANDS_OUT: f64 = 2.0;

fn member_ids(state: &State, axis: &TimeAxis) -> Vec<MemberId> {
    let ids = state.shown.evidence().members.iter().filter_map(|m| m.id).collect_vec();
    // If no member has responded, Prometheus may know them.
    if ids.is_empty() { axis.history.member_ids() } else { ids }
}

/// Returns a chart with a line for each member.
fn of_members<'a>(
    state: &State,
    axis: TimeAxis<'a>,
    unit: Unit,
    values: impl Fn(MemberId) -> Values,
) -> TimeChart<'a> {
    let lines = member_ids(state, &axis).into_iter().map(|id| (id, values(id)));
    let lines = lines.filter(|(_, values)| peak(values).is_some()).collect_vec();
    let name = |id| match axis.history.past.as_ref().and_then(|past| past.name_of(id)) {
        Some(name) if state.shown.evidence().member(id).is_none() => {
            state.shown.evidence().label_of_name(name).into()
        }
        _ => name_of(state, id),
    };
    let max = lines.iter().filter_map(|(_, values)| peak(values)).reduce(f64::max);
    let captions = captions(max.map(|max| unit.format(max)), standing_out(&lines).map(name));
    let series =
        lines.into_iter().map(|(id, values)| Series { values, member: Some(member_style(state, Some(id))) });
    TimeChart { captions, ..TimeChart::new(axis, unit, series.collect(), Shape::Line) }
}

/// Returns the member with the highest peak, if no other member was near it at that time.
fn standing_out(lines: &[(MemberId, Values)]) -> Option<MemberId> {
    let max = lines.iter().filter_map(|(_, values)| peak(values)).reduce(f64::max)?;
    let times = lines.iter().flat_map(|(_, values)| values.iter().positions(|value| *value >= Some(max)));
    let times = times.collect_vec();
    // The members are scraped one after the other, so the same event can be a cell apart.
    let cell = usize::from(PER_CELL);
    let is_near = |values: &Values| {
        let mut around =
            times.iter().flat_map(|x| values.iter().take(x + cell + 1).skip(x.saturating_sub(cell)));
        around.any(|value| *value >= Some(max / STANDS_OUT))
    };
    let (id, _) = lines.iter().filter(|(_, values)| is_near(values)).exactly_one().ok()?;
    if lines.len() > 1 { Some(*id) } else { None }
}

/// Returns texts about the highest value of a chart, the longest first.
fn captions(max: Option<String>, member: Option<StyledLine>) -> Vec<StyledLine> {
    let Some(max) = max else { return vec![spans!["no values"]] };
    let with_member =
        member.map(|name| [spans!["max ", &max, " on ", name.clone()], spans![&max, " on ", name]]);
    with_member.into_iter().flatten().chain([spans!["max ", &max], spans![&max]]).collect()
}

fn chart_title(axis: &TimeAxis, area: Rect, name: &str, mut now: StyledLine) -> StyledLine {
    // A value without a mark ends with two spaces.
    if let Some(last) = now.spans.last_mut() {
        last.content = last.content.trim_end().to_owned().into();
    }
    let short = title(name, now);
    let long = spans![short.clone(), axis.cursor_column().map(|_| muted(" at the cursor"))];
    if width(&long) <= text_columns(area) { long } else { short }
}

/// A name such as `gRPC` stays as it is.
fn capitalized(mut text: String) -> String {
    let is_word = text.chars().nth(1).is_some_and(char::is_lowercase);
    if let Some(first) = text.get_mut(..1).filter(|_| is_word) {
        first.make_ascii_uppercase();
    }
    text
}

fn limits(signal: &Signal) -> Vec<Limit> {
    let limits = limits_of(signal).filter(|(_, value)| *value > 0.0).map(|(severity, value)| {
        let style = if severity == Severity::Note { MUTED } else { Mark::from(severity).color() };
        Limit { value, name: limit_name(severity).into(), style }
    });
    limits.collect()
}

pub fn draw_signal(state: &State, area: Rect, surface: &mut Surface, signal: &Signal) {
    let name = match signal.name {
        names::WRITES => return draw_writes(state, area, surface, None),
        names::FSYNC => "WAL fsync p99".into(),
        _ => capitalized(signal.title()),
    };
    let axis = axis_of(state, area);
    let step = if signal.name == names::ROUND_TRIP { ROUND_TRIP_MAX_AGE } else { SCRAPE_INTERVAL };
    // A scrape that comes one poll later than usual leaves no gap.
    let max_age = |id| step.max(axis.history.scrape_interval(id)) + state.shown.interval * 2;
    let mut chart = of_members(state, axis, signal.unit, |id| axis.values(id, signal.name, max_age(id)));
    let readings = state.shown.diagnosis.signals().iter().filter(|r| r.signal.name == signal.name);
    if chart.series.is_empty() && readings.clone().any(|r| r.value(Aggregate::Now).is_some()) {
        chart.notes.push("no values yet".into());
    }
    let title = chart_title(&axis, area, &name, highest(readings, Aggregate::Now));
    TimeChart { title, limits: limits(signal), ..chart }.draw(state, area, surface);
}

/// A chart of one signal of one member.
pub struct MemberChart {
    pub title: StyledLine,
    pub signal: &'static str,
    pub unit: Unit,
    /// The scale ends at this capacity, unless it is 0.
    pub min_top: f64,
    /// A value is valid for this long.
    pub max_age: Duration,
}

pub fn draw_member(state: &State, area: Rect, surface: &mut Surface, m: &MemberView, chart: MemberChart) {
    let MemberChart { title, signal, unit, min_top, max_age } = chart;
    let axis = axis_of(state, area);
    let values = m.id.map_or_default(|id| axis.values(id, signal, max_age));
    let captions = captions(peak(&values).map(|max| unit.format(max)), None);
    let chart = TimeChart::new(
        axis,
        unit,
        vec![Series { values, member: Some(member_style(state, m.id)) }],
        Shape::Area,
    );
    let limits = find_signal(signal).map_or_default(limits);
    TimeChart { title, min_top, capacity: Some(min_top), limits, captions, ..chart }
        .draw(state, area, surface);
}

/// With the start of an operation, the chart has the rate of each poll, so that a stall of seconds is visible.
/// The caption then has the rate before the start.
pub fn draw_writes(state: &State, area: Rect, surface: &mut Surface, start: Option<Timestamp>) {
    let Some(signal) = find_signal(names::WRITES) else { return };
    let axis = axis_of(state, area);
    let (values, now);
    if start.is_some() {
        let periods = axis.history.periods(WHOLE_CLUSTER, names::WRITES);
        values = axis.sample_values(periods.iter(), max_poll_age(state));
        now = axis.on_screen(&values);
    } else {
        values = axis.values(WHOLE_CLUSTER, names::WRITES, Duration::ZERO);
        now = state.shown.history().write_rate();
    }
    let now = now.filter(|_| state.shown.verdict().kind.is_writable());
    let now = now.map(|rate| with_severity(signal, rate, per_second(rate) + "/s"));
    let before = start.and_then(|start| rate_before(&axis, start));
    let chart = TimeChart {
        title: chart_title(&axis, area, "Writes", now.unwrap_or_else(|| value(None::<&str>))),
        captions: captions(peak(&values).map(|rate| per_second(rate) + "/s"), None),
        notes: Vec::from_iter(before.map(|rate| format!("{}/s before", per_second(rate)).into())),
        ..TimeChart::new(axis, signal.unit, vec![Series { values, member: None }], Shape::Area)
    };
    chart.draw(state, area, surface);
}

/// A poll that comes late leaves no gap.
fn max_poll_age(state: &State) -> Duration {
    state.shown.interval.max(Duration::from_secs(1)) * 3
}

fn rate_before(axis: &TimeAxis, start: Timestamp) -> Option<f64> {
    let periods = within(axis.history.periods(WHOLE_CLUSTER, names::WRITES), TIME_BEFORE, start);
    if time_between(periods.first()?.from, start) < SCRAPE_INTERVAL {
        return None;
    }
    average(periods.iter().take_while(|period| period.to <= start))
}

/// Draws the db size of each member, and the size in use of `selected`, or else the highest one.
/// Without a threshold, the quota is the limit.
pub fn draw_db_size(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    selected: Option<&MemberView>,
    threshold: SizeThreshold,
) {
    let axis = axis_of(state, area);
    let max_age = max_poll_age(state);
    let mut chart = of_members(state, axis, Unit::Bytes, |id| axis.values(id, names::DB_SIZE, max_age));
    let mut ids = member_ids(state, &axis);
    if let Some(id) = selected.and_then(|m| m.id) {
        chart.notes = vec![spans!["now on ", name_of(state, id)], name_of(state, id)];
        ids = vec![id];
    }
    let values = peaks(ids.iter().map(|id| axis.values(*id, names::IN_USE, max_age)));
    chart.series.push(Series { values, member: None });

    let members = &state.shown.evidence().members;
    let shown = selected.or_else(|| members.iter().max_by_key(|m| (m.state.is_responding(), m.db_size())));
    let quota = shown.and_then(|m| m.quota().bytes());
    let (whole, percent, name) = match threshold {
        SizeThreshold::PercentOfQuota(percent @ ..100) => (quota, percent, format!("{percent}% of quota")),
        SizeThreshold::PercentOfDbSize(percent) => {
            (shown.and_then(MemberView::db_size), percent, format!("{percent}% of db"))
        }
        _ => (quota, 100, "quota".into()),
    };
    chart.limits.extend(whole.map(|whole| Limit {
        value: whole.as_f64() * to_share(percent),
        name,
        style: WARNING,
    }));
    chart.capacity = quota.map(Bytes::as_f64);

    let current = state
        .shown
        .evidence()
        .responding()
        .filter(|m| selected.is_none_or(|only| only.id == m.id))
        .collect_vec();
    let [size, in_use] =
        [MemberView::db_size, MemberView::in_use].map(|of| current.iter().copied().filter_map(of).max());
    let in_use = in_use.filter(|_| area.width >= 50).map(|size| styled(format!(", {size} in use"), NEUTRAL));
    chart.title = chart_title(&axis, area, "DB size", spans![value(size), in_use]);
    chart.draw(state, area, surface);
}

/// Draws the response times of the members while they were not being defragmented.
pub fn draw_latency_of_others(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    progress: &OperationProgress,
) {
    let Some(signal) = find_signal(names::RESPONSE_TIME) else { return };
    let axis = axis_of(state, area);
    let chart = of_members(state, axis, signal.unit, |id| {
        let stall = progress.stall_of(id);
        let is_stalled = |period: &Period| {
            stall.is_some_and(|[from, to]| from <= period.to && time_between(to, period.from) <= POLL_DELAY)
        };
        // An earlier defragmentation would look like an effect of this operation.
        let periods = axis.history.periods(id, signal.name).iter();
        let periods = periods.filter(|period| period.from >= progress.started_at && !is_stalled(period));
        axis.sample_values(periods, state.shown.interval * 2)
    });
    let now = chart.series.iter().filter_map(|series| axis.on_screen(&series.values)).reduce(f64::max);
    let now =
        now.map_or_else(|| value(None::<&str>), |now| with_severity(signal, now, signal.unit.format(now)));
    let name = if area.width < 50 { "Latency of the others" } else { "Latency of the other members" };
    let title = chart_title(&axis, area, name, now);
    TimeChart { title, limits: limits(signal), ..chart }.draw(state, area, surface);
}
