//! The charts of the screens: of all members, of one member, or of the whole cluster.

mod members;
mod texts;

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;

use self::members::{MemberLine, MemberLines, member_ids};
use self::texts::{captions, chart_title};
use crate::dashboard::state::State;
use crate::dashboard::ui::style::{MUTED, Mark, PLAIN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::lines::{StyledLine, spans, styled};
use crate::dashboard::ui::text::names::member_style;
use crate::dashboard::ui::text::values::{
    find_signal, highest, limit_name, limits_of, per_second, severity_color, value, with_severity,
};
use crate::dashboard::ui::widgets::chart::{Limit, TimeChart, axis_of, has_braille};
use crate::dashboard::ui::widgets::plot::{Series, Shape};
use crate::dashboard::ui::widgets::time_axis::{TimeAxis, peak, peaks};
use crate::diagnose::history::series::{average, within};
use crate::diagnose::history::{Period, WHOLE_CLUSTER};
use crate::diagnose::readings::Aggregate;
use crate::diagnose::signals::thresholds::to_share;
use crate::diagnose::signals::{Signal, names};
use crate::diagnose::{SizeThreshold, Unit};
use crate::model::cluster::quota_severity;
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
    let lines = member_ids(state, &axis).into_iter().map(|id| {
        let reading = state.shown.evidence().member(id).and_then(|m| state.shown.reading(m, signal.name));
        let now =
            reading.and_then(|r| Some((r.value(Aggregate::Now)?.0.number, highest([r], Aggregate::Now))));
        MemberLine { id, values: axis.values(id, signal.name, max_age(id)), now }
    });
    let lines = lines.collect_vec();
    let is_new =
        lines.iter().all(|line| peak(&line.values).is_none()) && lines.iter().any(|line| line.now.is_some());
    let color_of = &|number| severity_color(signal, number);
    let lines = MemberLines {
        axis,
        name: &name,
        unit: signal.unit,
        lines,
        followed: state.followed_member(),
        color_of,
    };
    let mut chart = TimeChart { limits: limits(signal), ..lines.chart(state, area) };
    if is_new {
        chart.notes.push("no values yet".into());
    }
    chart.draw(state, area, surface);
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
    let chart =
        TimeChart::new(axis, unit, vec![Series { values, shape: Shape::Area }], member_style(state, m.id));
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
        ..TimeChart::new(axis, signal.unit, vec![Series { values, shape: Shape::Line }], PLAIN)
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

/// Draws the size in use and the reclaimable size of `followed`, and the db size of the others.
/// Without a threshold, the quota is the limit.
pub fn draw_db_size(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    followed: Option<MemberId>,
    threshold: SizeThreshold,
) {
    let axis = axis_of(state, area);
    let max_age = max_poll_age(state);
    let evidence = state.shown.evidence();
    let largest = evidence.members.iter().max_by_key(|m| (m.state.is_responding(), m.db_size()));
    let shown = followed.and_then(|id| evidence.member(id)).or(largest);
    let quota = shown.and_then(|m| m.quota().bytes());
    let color_of = &|size| Some(Mark::from(quota_severity(size / quota?.as_f64())?).color());
    let lines = member_ids(state, &axis).into_iter().map(|id| {
        let size = evidence.responding().find(|m| m.id == Some(id)).and_then(MemberView::db_size);
        let now = size
            .map(|size| (size.as_f64(), styled(size.to_string(), color_of(size.as_f64()).unwrap_or(PLAIN))));
        MemberLine { id, values: axis.values(id, names::DB_SIZE, max_age), now }
    });
    let lines =
        MemberLines { axis, name: "DB size", unit: Unit::Bytes, lines: lines.collect(), followed, color_of };
    let own = lines.own_line(state).map(|line| line.id);
    let ids = own.map_or_else(|| member_ids(state, &axis), |id| vec![id]);
    let mut chart = lines.chart(state, area);
    let in_use = peaks(ids.iter().map(|id| axis.values(*id, names::IN_USE, max_age)));
    // If the size in use is unknown, nothing may look reclaimable.
    if peak(&in_use).is_some() {
        chart.series[0].shape = Shape::ThinArea;
        chart.series.push(Series { values: in_use, shape: Shape::Area });
        let [thick, thin] =
            [Shape::Area, Shape::ThinArea].map(|shape| styled(shape.symbol(has_braille(state)), chart.style));
        let members = evidence.responding().filter(|m| m.id.is_some_and(|id| ids.contains(&id)));
        let size = members.filter_map(MemberView::in_use).max().map_or_default(|size| format!(" {size}"));
        let reclaimable = spans!["  ", thin, " reclaimable"];
        chart.notes = vec![
            spans![thick.clone(), &size, " in use", reclaimable.clone()],
            spans![thick.clone(), " in use", reclaimable],
            spans![thick.clone(), &size, " in use"],
            spans![thick, " in use"],
        ];
    }
    chart.limits.extend(size_limit(shown, threshold));
    chart.capacity = quota.map(Bytes::as_f64);
    chart.draw(state, area, surface);
}

fn size_limit(m: Option<&MemberView>, threshold: SizeThreshold) -> Option<Limit> {
    let quota = m?.quota().bytes();
    let (whole, percent, name) = match threshold {
        SizeThreshold::PercentOfQuota(percent @ ..100) => (quota, percent, format!("{percent}% of quota")),
        SizeThreshold::PercentOfDbSize(percent) => (m?.db_size(), percent, format!("{percent}% of db")),
        _ => (quota, 100, "quota".into()),
    };
    Some(Limit { value: whole?.as_f64() * to_share(percent), name, style: WARNING })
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
    let lines = member_ids(state, &axis).into_iter().map(|id| {
        let stall = progress.stall_of(id);
        let is_stalled = |period: &Period| {
            stall.is_some_and(|[from, to]| from <= period.to && time_between(to, period.from) <= POLL_DELAY)
        };
        // An earlier defragmentation would look like an effect of this operation.
        let periods = axis.history.periods(id, signal.name).iter();
        let periods = periods.filter(|period| period.from >= progress.started_at && !is_stalled(period));
        let values = axis.sample_values(periods, state.shown.interval * 2);
        let now =
            axis.on_screen(&values).map(|now| (now, with_severity(signal, now, signal.unit.format(now))));
        MemberLine { id, values, now }
    });
    let lines = lines.collect_vec();
    // The member that stalls has no value now.
    let followed =
        state.followed_member().filter(|id| lines.iter().any(|line| line.id == *id && line.now.is_some()));
    let name = if area.width < 50 { "Latency of the others" } else { "Latency of the other members" };
    let color_of = &|number| severity_color(signal, number);
    let lines = MemberLines { axis, name, unit: signal.unit, lines, followed, color_of };
    TimeChart { limits: limits(signal), ..lines.chart(state, area) }.draw(state, area, surface);
}
