//! Reads the scrapes of a cluster between two times.
//!
//! A short range is read raw, so that each change has the time of its scrape. A long range would be too much data. It is read in
//! steps, and raw only in the steps in which something happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::client::PrometheusClient;
use super::cluster::{HAS_LEADER, ScrapedCluster, WRITE_CALLS, select};
use super::error::PrometheusError;
use super::response::Series;
use super::targets::{TargetSeries, Targets, all_series};

/// A chart has fewer columns than this.
const STEPS: i64 = 300;
const MIN_STEP: i64 = 60;
/// A step has the newest values of this many seconds, as in Prometheus itself.
const LOOKBACK: i64 = 300;
/// Of each target, at most this many scrapes are read raw: 6 hours at one scrape in 15 s.
const MAX_RAW_SCRAPES: u64 = 1_500;
/// One request reads the series of about this many scrapes, which are 2 MB for three members.
const SCRAPES_PER_REQUEST: u64 = 240;

/// Each step is named after its end, in seconds since 1970.
struct StepRange<'a> {
    client: &'a PrometheusClient,
    cluster: &'a ScrapedCluster,
    limits: [Timestamp; 2],
    first: i64,
    last: i64,
    step: i64,
}

/// Adds the scrapes to `targets`. Returns the length of a step if there were too many changes to read all of them raw.
pub(super) async fn read_range(
    client: &PrometheusClient,
    cluster: &ScrapedCluster,
    [from, to]: [Timestamp; 2],
    targets: &mut Targets,
) -> Result<Option<Duration>, PrometheusError> {
    let step = ((to.as_second() - from.as_second()) / STEPS / MIN_STEP + 1) * MIN_STEP;
    // Caches of Thanos, Mimir and VictoriaMetrics move other times to multiples of the step.
    let end_of = |at: Timestamp| (at.as_second().div_euclid(step) + 1) * step;
    let range =
        StepRange { client, cluster, limits: [from, to], first: end_of(from), last: end_of(to), step };
    let (up, has_leader) = (range.series("up", ""), range.series(HAS_LEADER, ""));
    let mut counts =
        range.values(&format!("max(count_over_time({up}) or count_over_time({has_leader}))")).await?;
    // The newest samples may be missing in a range query: VictoriaMetrics hides the last 30 s.
    let ends = [range.last, range.last - step];
    ends.iter().filter(|end| **end >= range.first).for_each(|end| _ = counts.entry(*end).or_default());
    let mut raw: BTreeSet<i64> = counts.keys().copied().collect();
    let mut is_complete = true;
    if counts.values().fold(0, |sum: u64, n| sum.saturating_add(*n)) > MAX_RAW_SCRAPES {
        let mut budget = MAX_RAW_SCRAPES;
        raw.clear();
        for end in ends.into_iter().chain(range.read_steps(&counts, targets).await?).unique() {
            let Some(&count) = counts.get(&end) else { continue };
            if count <= budget {
                budget -= count;
                raw.insert(end);
            } else {
                is_complete = false;
            }
        }
    }
    range.read_raw(&raw, &counts, targets).await?;
    Ok((!is_complete).then(|| range.duration()))
}

fn time(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap_or_default()
}

impl StepRange<'_> {
    const fn duration(&self) -> Duration {
        Duration::from_secs(self.step.unsigned_abs())
    }

    fn series(&self, metric: &str, matchers: &str) -> String {
        format!("{}[{}s]", select(metric, &[matchers, &self.cluster.selector]), self.step)
    }

    /// Returns the value of a query with one series at each step that has one.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
    async fn values(&self, query: &str) -> Result<BTreeMap<i64, u64>, PrometheusError> {
        let mut values = BTreeMap::new();
        let add = |series: Series| {
            let points = series.points.into_iter().map(|(at, value)| (at.as_second(), value as u64));
            values.extend(
                points.filter(|(end, _)| (self.first..=self.last).contains(end) && end % self.step == 0),
            );
            Ok(())
        };
        self.client.query_range(query, [self.first, self.last, self.step], add).await?;
        values.retain(|_, value| *value > 0);
        Ok(values)
    }

    /// Adds the values at each step. Returns the steps in which something happened: first those with a lasting change, and of
    /// them the newest first.
    async fn read_steps(
        &self,
        counts: &BTreeMap<i64, u64>,
        targets: &mut Targets,
    ) -> Result<Vec<i64>, PrometheusError> {
        let query = format!("last_over_time({}[{}s])", all_series(self.cluster), self.step.min(LOOKBACK));
        // Half of the steps at a time keep the response of a large cluster below the limit.
        let middle = self.first + (self.last - self.first) / self.step / 2 * self.step;
        for [start, end] in [[self.first, middle], [middle + self.step, self.last]] {
            let mut response = TargetSeries::default();
            self.client
                .query_range(&query, [start.min(end), end, self.step], |series| response.add(series))
                .await?;
            targets.add(response, self.cluster, Some(self.duration()), self.limits)?;
        }
        let full = counts.values().copied().sorted().nth(counts.len() / 2).unwrap_or_default();
        let has_gap = |end: i64| counts.get(&end).is_none_or(|count| count.saturating_add(1) < full);
        let has_changed = |&end: &i64| {
            let differs =
                end > self.first && targets.states_at(time(end)).ne(targets.states_at(time(end - self.step)));
            differs || has_gap(end) || !counts.contains_key(&(end + self.step))
        };
        let lasting = counts.keys().rev().copied().filter(has_changed).collect_vec();
        let changing =
            ["up", HAS_LEADER, "etcd_server_leader_changes_seen_total", "process_start_time_seconds"];
        let failed = format!(r#"{WRITE_CALLS},grpc_code=~"ResourceExhausted|DataLoss""#);
        let series = changing.map(|metric| self.series(metric, "")).into_iter();
        let series = series.chain([self.series("grpc_server_handled_total", &failed)]);
        let changes = series.map(|series| format!("changes({series}) > 0")).join(" or ");
        let query =
            format!("count(({changes}) and on (instance) count_over_time({}))", self.series(HAS_LEADER, ""));
        Ok(lasting.into_iter().chain(self.values(&query).await?.into_keys().rev()).collect())
    }

    /// Reads neighbouring steps together, and a step with many scrapes in parts.
    async fn read_raw(
        &self,
        ends: &BTreeSet<i64>,
        counts: &BTreeMap<i64, u64>,
        targets: &mut Targets,
    ) -> Result<(), PrometheusError> {
        let most = counts.values().copied().max().unwrap_or_default().clamp(1, MAX_RAW_SCRAPES);
        let longest = (self.step * SCRAPES_PER_REQUEST.cast_signed() / most.cast_signed()).max(1);
        let runs = ends.iter().map(|end| (end - self.step, *end));
        for (start, end) in runs.coalesce(|a, b| if a.1 == b.0 { Ok((a.0, b.1)) } else { Err((a, b)) }) {
            let (start, end) =
                (start.max(self.limits[0].as_second()), end.min(self.limits[1].as_second() + 1));
            // Parts of the same length all have enough samples to show the scrape interval.
            let parts = (end - start + longest - 1) / longest;
            for (from, to) in
                (0..=parts).map(|part| start + (end - start) * part / parts.max(1)).tuple_windows()
            {
                let mut response = TargetSeries::default();
                let query = format!("{}[{}s]", all_series(self.cluster), (to - from).max(1));
                self.client.query(&query, Some(time(to)), |series| response.add(series)).await?;
                ends.range(from + 1..=to).for_each(|end| targets.remove(time(*end)));
                targets.add(response, self.cluster, None, self.limits)?;
            }
        }
        Ok(())
    }
}
