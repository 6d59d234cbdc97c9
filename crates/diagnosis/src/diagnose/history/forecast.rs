//! Predicts when a member's db reaches its quota, with a confidence.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::cluster_history::ClusterHistory;
use super::past::PAST_SPAN;
use super::series::{Period, within};
use crate::diagnose::signals::{Subject, names};
use crate::model::metrics::NOW;
use crate::model::metrics::linear_fit::LinearFit;
use crate::model::units::{age, bytes, time_between};
use crate::model::{Bytes, ClusterView, MemberView};

/// With less history there is no forecast.
const MIN_SPAN: Duration = Duration::from_mins(10);
/// The forecast uses this much history, as the etcd mixin does.
const WINDOW: Duration = Duration::from_hours(4);
/// The window is divided into at most this many points, which is more than one for each minute of [`WINDOW`].
const MAX_POINTS: u32 = 300;
/// The mixin predicts four hours.
pub(crate) const AHEAD: f64 = 4.0 * 3600.0;
/// The last minute is no basis for a longer forecast. Kubernetes compacts every 5 min.
pub(crate) const MAX_FAST_FULL_IN: Duration = Duration::from_mins(10);

/// How well the history supports a forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Confidence {
    /// Known for minutes only, growing in bursts, or predicted much further than it was observed.
    Low,
    /// Known for 20 min, roughly linear.
    Medium,
    /// Known for an hour, linear.
    High,
}

/// A size that grows towards the quota.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Forecast {
    /// Growth in bytes per second.
    pub rate: f64,
    /// How long it was observed.
    pub known: Duration,
    /// Zero if it has reached the quota already.
    pub full_in: Duration,
    /// Estimate from the steepest slope that the samples allow (two standard errors).
    pub earliest: Duration,
    /// Whether it reaches the quota in four hours, as `predict_linear` of the mixin computes it.
    pub is_full_soon: bool,
    pub confidence: Confidence,
}

/// A forecast, or the reason why there is none.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ForecastResult {
    /// Quota or size is unknown.
    Unknown,
    /// The size was observed for too short a time.
    TooShort(Duration),
    /// The size does not grow. The duration is how long it was observed.
    Steady(Duration),
    Grows(Forecast),
}

/// When the first member reaches its quota.
/// `None` if it has reached it, if the confidence is low, or if the time is too far away to plan for.
pub fn time_to_quota(view: &ClusterView, history: &ClusterHistory) -> Option<Duration> {
    let forecasts = view.members.iter().filter_map(|m| forecast(m, history).growth());
    let credible = forecasts.filter(|f| f.confidence > Confidence::Low);
    credible.map(|f| f.full_in).min().filter(|left| (1..90 * 86_400).contains(&left.as_secs()))
}

/// Predicts the db size, which etcd compares with the quota.
pub fn forecast(m: &MemberView, history: &ClusterHistory) -> ForecastResult {
    use ForecastResult::{Grows, Steady};
    let Some(id) = m.id else { return ForecastResult::Unknown };
    let own = history.periods(id, names::DB_SIZE);
    let Some((newest, quota)) = own.last().zip(m.quota().bytes()) else { return ForecastResult::Unknown };
    let now = newest.to;
    let size = Bytes::from_f64(newest.last);
    if let Some(fast) = fast_growth(own, now, quota) {
        return Grows(fast);
    }
    let past = history.past_periods(id, names::DB_SIZE, &Subject::None);
    let samples = past.iter().chain(own).map(|period| (period.from, Bytes::from_f64(period.min)));
    let mut near = fit(points_within(samples.clone(), now, WINDOW), size, quota);
    // A burst that has ended tilts the line for hours.
    if let Grows(growth) = &mut near
        && growth.confidence == Confidence::Low
    {
        let earlier = past.iter().chain(own).rfind(|period| time_between(period.to, now) >= NOW);
        growth.is_full_soon &= earlier.is_some_and(|period| period.last < newest.last);
    }
    let is_clear = matches!(near, Grows(f) if f.is_full_soon || f.confidence > Confidence::Low);
    if is_clear || past.first().is_none_or(|first| time_between(first.from, now) <= WINDOW) {
        return near;
    }
    // Slow growth shows only over days.
    match (near, fit(points_within(samples, now, PAST_SPAN), size, quota)) {
        (_, Grows(far)) if far.confidence > Confidence::Low => Grows(Forecast { is_full_soon: false, ..far }),
        (Steady(_), far @ Steady(_)) => far,
        _ => near,
    }
}

fn points_within(
    samples: impl Iterator<Item = (Timestamp, Bytes)>,
    now: Timestamp,
    window: Duration,
) -> Vec<(f64, f64)> {
    let aged = samples.filter(|(at, _)| *at < now).map(|(at, size)| (time_between(at, now), size));
    let mut points: Vec<_> = aged.filter(|(ago, _)| *ago <= window).collect();
    // Prometheus supplies more samples around an incident. They must not decide the slope.
    points.dedup_by(|later, earlier| earlier.0.saturating_sub(later.0) < window / MAX_POINTS);
    points.into_iter().map(|(ago, size)| (-ago.as_secs_f64(), size.as_f64())).collect()
}

/// Each point has its seconds before now, as a negative number, and a size.
fn fit(mut points: Vec<(f64, f64)>, size: Bytes, quota: Bytes) -> ForecastResult {
    points.push((0.0, size.as_f64()));
    // A trend starts again after a defragmentation.
    if let Some(drop) = points.windows(2).rposition(|p| p[1].1 < p[0].1 * 0.9) {
        points.drain(..=drop);
    }
    let known = points.first().and_then(|p| Duration::try_from_secs_f64(-p.0).ok()).unwrap_or_default();
    if known < MIN_SPAN || points.len() < 5 {
        return ForecastResult::TooShort(known);
    }
    let Some(line) = LinearFit::through(&points) else { return ForecastResult::Steady(known) };
    // A page or two are not growth.
    if line.slope * known.as_secs_f64() < 64.0 * 1024.0 {
        return ForecastResult::Steady(known);
    }
    let (quota, left) = (quota.as_f64(), quota.saturating_sub(size).as_f64());
    let full_in = time_to_fill(left, line.slope);
    ForecastResult::Grows(Forecast {
        rate: line.slope,
        known,
        full_in,
        earliest: time_to_fill(left, line.slope + 2.0 * line.error),
        is_full_soon: line.at_zero + line.slope * AHEAD > quota,
        confidence: confidence(known, full_in, line.fit),
    })
}

fn time_to_fill(left: f64, slope: f64) -> Duration {
    Duration::try_from_secs_f64(left / slope).unwrap_or(Duration::MAX)
}

/// A line through hours of history is too flat for a client that has just started to write. So the last
/// minute counts too, from the start of the growth after the last defragmentation. The size must have grown
/// in each third of that time, and for 20 s or by 5% of the quota.
fn fast_growth(sizes: &[Period], now: Timestamp, quota: Bytes) -> Option<Forecast> {
    const SPAN: Duration = Duration::from_secs(60);
    const MIN_FAST_SPAN: Duration = Duration::from_secs(20);
    const MIN_SHARE: f64 = 0.05;
    // The newest sample is first.
    let mut samples: Vec<_> = within(sizes, SPAN, now)
        .iter()
        .rev()
        .map(|period| (period.to, Bytes::from_f64(period.last)))
        .collect();
    if let Some(drop) = samples.array_windows().position(|[newer, older]| newer.1 < older.1) {
        samples.truncate(drop + 1);
    }
    let last = samples.iter().position_min_by_key(|(_, size)| *size)?;
    let [new, later, earlier, old] = [0, 1, 2, 3].map(|third| samples[last * third / 3]);
    let known = time_between(old.0, new.0);
    let growth = new.1.saturating_sub(old.1);
    let is_steady = old.1 < earlier.1 && earlier.1 < later.1 && later.1 < new.1;
    if !is_steady || known < MIN_FAST_SPAN && growth.share_of(quota) < MIN_SHARE {
        return None;
    }
    let rate = growth.as_f64() / known.as_secs_f64();
    let full_in = time_to_fill(quota.saturating_sub(new.1).as_f64(), rate);
    if full_in >= MAX_FAST_FULL_IN {
        return None;
    }
    Some(Forecast {
        rate,
        known,
        full_in,
        earliest: full_in,
        is_full_soon: true,
        confidence: Confidence::Low,
    })
}

fn confidence(known: Duration, ahead: Duration, fit: f64) -> Confidence {
    match known.as_secs() {
        3_600.. if fit >= 0.9 && ahead <= known.saturating_mul(24) => Confidence::High,
        1_200.. if fit >= 0.6 && ahead <= known.saturating_mul(100) => Confidence::Medium,
        _ => Confidence::Low,
    }
}

impl Forecast {
    /// Returns a text such as `3.2 MiB a minute`. Below 10 KiB a minute, the rate is for an hour.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // positive, for people
    pub fn describe_rate(&self) -> String {
        match (self.rate * 60.0).round() as u64 {
            0..10_240 => format!("{} an hour", bytes((self.rate * 3_600.0).round() as u64)),
            minute => format!("{} a minute", bytes(minute)),
        }
    }

    /// Returns a text such as
    /// `in about 3 h 20 min at 3.2 MiB a minute, not before 3 h; medium confidence: known for 25 min`.
    pub fn describe(&self) -> String {
        // A time that is more than a year away is not credible.
        let when = if self.full_in > Duration::from_hours(365 * 24) {
            format!("in more than a year at {}", self.describe_rate())
        } else {
            format!(
                "in about {} at {}, not before {}",
                age(self.full_in),
                self.describe_rate(),
                age(self.earliest)
            )
        };
        format!("{when}; {} confidence: known for {}", self.confidence, age(self.known))
    }
}

impl ForecastResult {
    pub(crate) const fn growth(self) -> Option<Forecast> {
        if let Self::Grows(forecast) = self { Some(forecast) } else { None }
    }

    /// Returns a few words, such as `quota full in about 3 d`.
    pub fn summary(&self) -> String {
        match self {
            Self::Unknown => "no forecast".into(),
            Self::TooShort(_) => "too early for a forecast".into(),
            Self::Steady(known) => format!("no growth in {}", age(*known)),
            Self::Grows(f) if f.full_in.as_secs() == 0 => "the quota is full".into(),
            Self::Grows(f) if f.full_in.as_secs() > 365 * 86_400 => "quota full in over a year".into(),
            Self::Grows(f) if f.confidence == Confidence::Low => {
                format!("quota may be full in {}", age(f.full_in))
            }
            Self::Grows(f) => format!("quota full in about {}", age(f.full_in)),
        }
    }
}
