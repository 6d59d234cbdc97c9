//! The charts of the screens: a line for each member, or an area for the whole cluster.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;
use ratatui::widgets::GraphType;

use crate::dashboard::state::State;
use crate::dashboard::state::queries::operation_progress::OperationProgress;
use crate::dashboard::ui::style::NEUTRAL;
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, styled, width};
use crate::dashboard::ui::text::names::{member_style, name_of};
use crate::dashboard::ui::text::values::{find_signal, highest, per_second, value, with_severity};
use crate::dashboard::ui::theme::can_tell_lines_apart;
use crate::dashboard::ui::widgets::chart::{Series, TimeChart, axis_of, tick_label};
use crate::dashboard::ui::widgets::time_axis::{TimeAxis, Values, newest, peak};
use crate::diagnose::history::series::{average, within};
use crate::diagnose::history::{Period, WHOLE_CLUSTER};
use crate::diagnose::readings::Aggregate;
use crate::diagnose::signals::thresholds::to_share;
use crate::diagnose::signals::{Signal, names};
use crate::diagnose::{SizeThreshold, Unit};
use crate::model::units::time_between;
use crate::model::{MemberId, MemberView};

const SCRAPE_INTERVAL: Duration = Duration::from_secs(5);
/// etcd measures round trips twice a minute, and the next scrape contains them.
const ROUND_TRIP_MAX_AGE: Duration = Duration::from_secs(40);
/// The rate before an operation is the average of this time.
const TIME_BEFORE: Duration = Duration::from_secs(60);
/// The poll that has waited for a defragmentation gets its response up to this long after the engine.
const POLL_DELAY: Duration = Duration::from_secs(1);

/// Returns a chart with a line for each member. The worst one is on top, and the caption names it.
fn of_members<'a>(
    state: &State,
    axis: TimeAxis<'a>,
    unit: Unit,
    values: impl Fn(MemberId) -> Values,
) -> TimeChart<'a> {
    let mut ids = state.shown.view.members.iter().filter_map(|m| m.id).collect_vec();
    // If no member has responded, Prometheus may know them.
    if ids.is_empty() {
        ids = axis.history.member_ids();
    }
    let mut lines =
        ids.into_iter().map(|id| (id, values(id))).filter(|(_, v)| peak(v).is_some()).collect_vec();
    // An old peak must not hide a current problem.
    let rank = |values: &Values| peak(axis.current(values)).unwrap_or_default();
    lines.sort_by(|a, b| rank(&a.1).total_cmp(&rank(&b.1)));
    if !can_tell_lines_apart(state.display.style) {
        lines.drain(..lines.len().saturating_sub(1));
    }
    let name = |id| match axis.history.past.as_ref().and_then(|past| past.name_of(id)) {
        Some(name) if state.shown.view.member(id).is_none() => state.shown.view.label_of_name(name).into(),
        _ => name_of(state, id),
    };
    let peaks = lines.iter().filter_map(|(id, values)| Some((*id, peak(values)?)));
    let captions = match peaks.max_by(|a, b| a.1.total_cmp(&b.1)).zip(lines.last()) {
        Some(((id, max), (worst, _))) => {
            vec![spans![format!("max {} on ", unit.format(max)), name(id)], name(*worst)]
        }
        None => vec![spans!["no values"]],
    };
    let series = lines.into_iter().map(|(id, values)| Series {
        values,
        style: member_style(state, Some(id)),
        graph: GraphType::Line,
    });
    TimeChart { axis, title: spans![""], unit, series: series.collect(), min_top: 0.0, limit: None, captions }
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

/// Returns the warning limit, or else etcd's recommendation. Its name has the mark of a value above it.
fn limit_of(signal: &Signal) -> Option<(f64, String)> {
    let limits = [(signal.limits.warning, "▲"), (signal.limits.note, "•")];
    let (limit, mark) = limits.into_iter().find(|(limit, _)| limit.is_finite())?;
    let per = if matches!(signal.unit, Unit::PerSecond | Unit::BytesPerSecond) { "/s" } else { "" };
    (limit > 0.0).then(|| (limit, format!("{}{per} {mark}", tick_label(limit, signal.unit))))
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
    let readings = state.shown.readings.iter().filter(|r| r.signal.name == signal.name);
    if chart.series.is_empty() && readings.clone().any(|r| r.value(Aggregate::Now).is_some()) {
        chart.captions.insert(0, "no values yet".into());
    }
    let title = chart_title(&axis, area, &name, highest(readings, Aggregate::Now));
    TimeChart { title, limit: limit_of(signal), ..chart }.draw(state, area, surface);
}

/// A chart of one signal of one member.
pub struct MemberChart {
    pub title: StyledLine,
    pub signal: &'static str,
    pub unit: Unit,
    /// The scale reaches this value or more.
    pub min_top: f64,
    /// A value is valid for this long.
    pub max_age: Duration,
}

pub fn draw_member(state: &State, area: Rect, surface: &mut Surface, m: &MemberView, chart: MemberChart) {
    let MemberChart { title, signal, unit, min_top, max_age } = chart;
    let axis = axis_of(state, area);
    let values = m.id.map(|id| axis.values(id, signal, max_age)).unwrap_or_default();
    let captions = Vec::from_iter(peak(&values).map(|max| format!("max {}", unit.format(max)).into()));
    let series = vec![Series { values, style: member_style(state, m.id), graph: GraphType::Bar }];
    let limit = find_signal(signal).and_then(limit_of);
    TimeChart { axis, title, unit, series, min_top, limit, captions }.draw(state, area, surface);
}

/// With the start of an operation, the title has the newest rate, and the caption has that before the start.
pub fn draw_writes(state: &State, area: Rect, surface: &mut Surface, start: Option<Timestamp>) {
    let axis = axis_of(state, area);
    let values = axis.values(WHOLE_CLUSTER, names::WRITES, Duration::ZERO);
    let now = match start {
        _ if !state.shown.verdict.kind.is_writable() => None,
        Some(_) => newest(axis.current(&values)),
        None => state.shown.history().write_rate(),
    };
    let now = now
        .zip(find_signal(names::WRITES))
        .map(|(rate, of)| with_severity(of, rate, per_second(rate) + "/s"));
    let caption = match start.and_then(|start| rate_before(&axis, start)) {
        Some(rate) => Some(format!("{}/s before", per_second(rate))),
        None => peak(&values).map(|rate| format!("max {}/s", per_second(rate))),
    };
    let chart = TimeChart {
        axis,
        title: chart_title(&axis, area, "Writes", now.unwrap_or_else(|| value(None::<&str>))),
        unit: Unit::PerSecond,
        series: vec![Series { values, style: NEUTRAL, graph: GraphType::Bar }],
        min_top: 0.0,
        limit: None,
        captions: caption.into_iter().map(Into::into).collect(),
    };
    chart.draw(state, area, surface);
}

fn rate_before(axis: &TimeAxis, start: Timestamp) -> Option<f64> {
    let periods = within(axis.history.periods(WHOLE_CLUSTER, names::WRITES), TIME_BEFORE, start);
    if time_between(periods.first()?.from, start) < SCRAPE_INTERVAL {
        return None;
    }
    average(periods.iter().take_while(|period| period.to <= start))
}

/// Draws the db size of each member, and the size in use of `shown`. Without a threshold, the quota is the limit.
pub fn draw_db_size(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    shown: Option<&MemberView>,
    threshold: SizeThreshold,
) {
    let axis = axis_of(state, area);
    let max_age = state.shown.interval.max(Duration::from_secs(1)) * 3;
    let only = shown.and_then(|m| m.id).filter(|_| !can_tell_lines_apart(state.display.style));
    let mut chart = of_members(state, axis, Unit::Bytes, |id| match only {
        Some(only) if only != id => Values::new(),
        _ => axis.values(id, names::DB_SIZE, max_age),
    });
    if let Some(id) = shown.and_then(|m| m.id) {
        chart.captions = vec![spans!["now on ", name_of(state, id)], name_of(state, id)];
        let values = axis.values(id, names::IN_USE, max_age);
        chart.series.insert(0, Series { values, style: NEUTRAL, graph: GraphType::Line });
    }
    let quota = shown.and_then(|m| m.quota().bytes());
    let (whole, percent, name) = match threshold {
        SizeThreshold::PercentOfQuota(percent @ ..100) => (quota, percent, format!("{percent}% of quota")),
        SizeThreshold::PercentOfDbSize(percent) => {
            (shown.and_then(MemberView::db_size), percent, format!("{percent}% of db"))
        }
        _ => (quota, 100, "quota".into()),
    };
    let limit = whole.map(|whole| (whole.as_f64() * to_share(percent), name));
    let current = shown.filter(|m| m.state.is_responding());
    let in_use = current.and_then(MemberView::in_use).map(|size| styled(format!(", {size} in use"), NEUTRAL));
    let now = spans![value(current.and_then(MemberView::db_size)), in_use.filter(|_| area.width >= 50)];
    TimeChart { title: chart_title(&axis, area, "DB size", now), limit, ..chart }.draw(state, area, surface);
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
        axis.highest(periods, state.shown.interval * 2)
    });
    let now = chart.series.iter().filter_map(|series| newest(axis.current(&series.values))).reduce(f64::max);
    let now =
        now.map_or_else(|| value(None::<&str>), |now| with_severity(signal, now, signal.unit.format(now)));
    let name = if area.width < 50 { "Latency of the others" } else { "Latency of the other members" };
    let title = chart_title(&axis, area, name, now);
    TimeChart { title, limit: limit_of(signal), ..chart }.draw(state, area, surface);
}
