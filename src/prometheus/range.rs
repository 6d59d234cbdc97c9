//! Reads the scrapes of a cluster between two times.
//!
//! A short range is read raw, so that each change has the time of its scrape.
//! A long range would be too much data, so it is read in steps.
//! A step in which something happened is read again in shorter steps, and at last raw.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::client::PrometheusClient;
use super::cluster::{FAILED_WRITES, HAS_LEADER, ScrapedCluster, select};
use super::error::PrometheusError;
use super::response::Series;
use super::targets::{TargetSeries, Targets, all_series};

/// Each pair is a step in seconds, and the shorter step into which it is divided. 0 means that it is not
/// divided. All steps start at a multiple of their length, because the caches of Thanos, Mimir and
/// `VictoriaMetrics` move other times there.
const STEPS: [(i64, i64); 6] = [(60, 0), (300, 60), (900, 60), (3_600, 300), (14_400, 900), (86_400, 14_400)];
/// The longest step is a day, so this is also the longest range in days.
const MAX_STEP_COUNT: i64 = 400;
/// The value of a step is the newest sample of its last seconds. This is more than any usual scrape interval.
const MAX_SAMPLE_AGE: i64 = 150;
/// A range with at most this many scrapes of a target is read raw: 6 hours at one scrape in 15 s.
const MAX_RAW_RANGE: u64 = 1_500;
/// A step with at most this many scrapes is not divided.
const MAX_RAW_STEP: u64 = 60;
/// For the changes in one range, at most this many scrapes are read raw, and this many steps are divided.
const MAX_RAW_SCRAPES: u64 = 3_000;
const MAX_DIVISIONS: usize = 60;
/// One request reads the series of about this many scrapes, which are 2 MB for three members.
const SCRAPES_PER_REQUEST: u64 = 240;

/// A step is identified by its end, in seconds since 1970.
#[derive(Clone, Copy)]
struct StepRange {
    first: i64,
    last: i64,
    step: i64,
    /// The samples may end in the last step, so it is read raw.
    is_at_end: bool,
}

impl StepRange {
    fn has_step(self, end: i64) -> bool {
        (self.first..=self.last).contains(&end) && end % self.step == 0
    }
}

/// Highest number of scrapes that a target has in a step, by the end of the step.
type ScrapeCounts = BTreeMap<i64, u64>;

struct RangeReader<'a> {
    client: &'a PrometheusClient,
    cluster: &'a ScrapedCluster,
    targets: &'a mut Targets,
    limits: [Timestamp; 2],
    raw_scrapes: u64,
    divisions: usize,
    /// Longest step with a change that was not read raw.
    unread_step: Option<i64>,
}

/// Adds the scrapes to `targets`.
/// Returns the length of a step if there were too many changes to read all of them raw.
pub(super) async fn read_range(
    client: &PrometheusClient,
    cluster: &ScrapedCluster,
    [from, to]: [Timestamp; 2],
    targets: &mut Targets,
) -> Result<Option<Duration>, PrometheusError> {
    let seconds = to.as_second() - from.as_second();
    let step = STEPS.map(|(step, _)| step).into_iter().find(|step| seconds / step <= MAX_STEP_COUNT);
    let step = step.ok_or(PrometheusError::LongRange { max_days: MAX_STEP_COUNT })?;
    let range =
        StepRange { first: end_of_step(from, step), last: end_of_step(to, step), step, is_at_end: true };
    let mut reader = RangeReader {
        client,
        cluster,
        targets,
        limits: [from, to],
        raw_scrapes: 0,
        divisions: 0,
        unread_step: None,
    };
    reader.read(range, MAX_RAW_RANGE).await?;
    Ok(reader.unread_step.map(duration))
}

fn end_of_step(at: Timestamp, step: i64) -> i64 {
    (at.as_second().div_euclid(step) + 1) * step
}

fn time(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap_or_default()
}

const fn duration(seconds: i64) -> Duration {
    Duration::from_secs(seconds.unsigned_abs())
}

impl RangeReader<'_> {
    /// Reads everything raw if a target has at most `max_raw` scrapes.
    async fn read(&mut self, range: StepRange, max_raw: u64) -> Result<(), PrometheusError> {
        let up = self.series(range, "up", "");
        let has_leader = self.series(range, HAS_LEADER, "");
        let query = format!("max(count_over_time({up}) or count_over_time({has_leader}))");
        let mut counts = self.values(range, &query).await?;
        // The newest samples may be missing in a range query: VictoriaMetrics hides the last 30 s.
        let ends = [range.last, range.last - range.step]
            .into_iter()
            .filter(|end| range.is_at_end && *end >= range.first);
        for end in ends.clone() {
            counts.entry(end).or_default();
        }
        let shorter = STEPS.iter().find(|(step, _)| *step == range.step).map_or(0, |(_, shorter)| *shorter);
        // The scrapes may all lie in a small part of a step, and would then be too many for one request.
        let fits_requests = shorter == 0 || counts.values().all(|count| *count <= SCRAPES_PER_REQUEST);
        if fits_requests && counts.values().fold(0, |sum: u64, count| sum.saturating_add(*count)) <= max_raw {
            return self.read_raw(range, &counts.keys().copied().collect(), &counts).await;
        }
        self.read_steps(range).await?;
        let changed = self.changed_steps(range, &counts).await?;
        let mut raw = BTreeSet::new();
        for end in ends.chain(changed).unique() {
            let Some(&count) = counts.get(&end) else { continue };
            let is_raw = count <= MAX_RAW_STEP || shorter == 0;
            if self.raw_scrapes >= MAX_RAW_SCRAPES || !is_raw && self.divisions >= MAX_DIVISIONS {
                self.unread_step = self.unread_step.max(Some(range.step));
            } else if is_raw {
                self.raw_scrapes = self.raw_scrapes.saturating_add(count);
                raw.insert(end);
            } else {
                self.divisions += 1;
                let is_at_end = if end == range.last {
                    range.is_at_end
                } else {
                    !counts.contains_key(&(end + range.step))
                };
                let last = end.min((self.limits[1].as_second() / shorter + 1) * shorter);
                let part = StepRange { first: end - range.step + shorter, last, step: shorter, is_at_end };
                Box::pin(self.read(part, MAX_RAW_STEP)).await?;
            }
        }
        self.read_raw(range, &raw, &counts).await
    }

    fn series(&self, range: StepRange, metric: &str, matchers: &str) -> String {
        format!("{}[{}s]", select(metric, &[matchers, &self.cluster.selector]), range.step)
    }

    /// Returns the value of a query with one series, at each step at which it is above 0.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
    async fn values(&self, range: StepRange, query: &str) -> Result<BTreeMap<i64, u64>, PrometheusError> {
        let mut values = BTreeMap::new();
        let add = |series: Series| {
            let points = series.points.into_iter().map(|(at, value)| (at.as_second(), value as u64));
            values.extend(points.filter(|(end, value)| range.has_step(*end) && *value > 0));
            Ok(())
        };
        self.client.query_range(query, [range.first, range.last, range.step], add).await?;
        Ok(values)
    }

    /// Adds the values at the end of each step.
    async fn read_steps(&mut self, range: StepRange) -> Result<(), PrometheusError> {
        let query =
            format!("last_over_time({}[{}s])", all_series(self.cluster), range.step.min(MAX_SAMPLE_AGE));
        let length = range.step * SCRAPES_PER_REQUEST.cast_signed();
        for start in std::iter::successors(Some(range.first), |start| Some(start + length))
            .take_while(|s| *s <= range.last)
        {
            let mut response = TargetSeries::default();
            let end = range.last.min(start + length - range.step);
            self.client.query_range(&query, [start, end, range.step], |series| response.add(series)).await?;
            self.targets.add(response, self.cluster, Some(duration(range.step)), self.limits)?;
        }
        Ok(())
    }

    /// Returns the steps in which something happened: those with a lasting change, with a short one, and with
    /// missing samples. In each group, the newest step comes first.
    async fn changed_steps(
        &self,
        range: StepRange,
        counts: &ScrapeCounts,
    ) -> Result<Vec<i64>, PrometheusError> {
        let ends = counts.keys().rev().copied();
        let step = range.step;
        let lasting = ends.clone().filter(|end| self.has_lasting_change(range, *end));
        let changing = [
            "up",
            HAS_LEADER,
            "etcd_server_leader_changes_seen_total",
            "process_start_time_seconds",
            "etcd_network_active_peers",
        ];
        let series = changing.map(|metric| self.series(range, metric, "")).into_iter();
        let series = series.chain([self.series(range, "grpc_server_handled_total", FAILED_WRITES)]);
        let changes = series.map(|series| format!("changes({series}) > 0")).join(" or ");
        let query = format!(
            "count(({changes}) and on (instance) count_over_time({}))",
            self.series(range, HAS_LEADER, "")
        );
        let short = self.values(range, &query).await?.into_keys().rev();
        let count = |end: i64| counts.get(&end).copied().unwrap_or_default();
        let incomplete =
            ends.filter(|end| count(*end).saturating_add(1) < count(end - step).max(count(end + step)));
        Ok(lasting.chain(short).chain(incomplete).collect())
    }

    fn has_lasting_change(&self, range: StepRange, end: i64) -> bool {
        let [before, now, next] = [end - range.step, end, end + range.step]
            .map(|end| self.targets.states_at(time(end)).collect_vec());
        // The values of a target that disappears just before the end of a step are still in that step.
        let loses_target = now.iter().zip(next).any(|(now, next)| now.is_some() && next.is_none());
        now != before || end < range.last && loses_target
    }

    /// Reads neighbouring steps together, and many scrapes in parts.
    async fn read_raw(
        &mut self,
        range: StepRange,
        ends: &BTreeSet<i64>,
        counts: &ScrapeCounts,
    ) -> Result<(), PrometheusError> {
        let most = counts.values().copied().max().unwrap_or_default().clamp(1, MAX_RAW_RANGE);
        let longest = (range.step * SCRAPES_PER_REQUEST.cast_signed() / most.cast_signed()).max(1);
        let runs = ends.iter().map(|end| (end - range.step, *end));
        for (start, end) in runs.coalesce(|a, b| if a.1 == b.0 { Ok((a.0, b.1)) } else { Err((a, b)) }) {
            let start = start.max(self.limits[0].as_second());
            let end = end.min(self.limits[1].as_second() + 1);
            // Parts of the same length all have enough samples to show the scrape interval.
            let parts = (end - start + longest - 1) / longest;
            for (from, to) in
                (0..=parts).map(|part| start + (end - start) * part / parts.max(1)).tuple_windows()
            {
                let mut response = TargetSeries::default();
                let query = format!("{}[{}s]", all_series(self.cluster), (to - from).max(1));
                self.client.query(&query, Some(time(to)), |series| response.add(series)).await?;
                ends.range(from + 1..=to).for_each(|end| self.targets.remove(time(*end)));
                self.targets.add(response, self.cluster, None, self.limits)?;
            }
        }
        Ok(())
    }
}
