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
use super::targets::{TargetSeries, TargetState, Targets, all_series};

/// Each pair is a step in seconds, and the shorter step into which it is divided.
/// All steps start at a multiple of their length, because the caches of Thanos, Mimir and
/// `VictoriaMetrics` move other times there.
const STEPS: [(i64, Option<i64>); 6] = [
    (60, None),
    (300, Some(60)),
    (900, Some(60)),
    (3_600, Some(300)),
    (14_400, Some(900)),
    (86_400, Some(14_400)),
];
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
    /// Returns the shorter step into which a step is divided, or `None` for the shortest one.
    fn shorter_step(self) -> Option<i64> {
        let (_, shorter) = STEPS.into_iter().find(|(step, _)| *step == self.step)?;
        shorter
    }

    /// Returns the last two steps, the newest first, if the samples may end there.
    fn final_steps(self) -> Vec<i64> {
        if !self.is_at_end {
            return Vec::new();
        }
        let mut ends = vec![self.last, self.last - self.step];
        ends.retain(|end| *end >= self.first);
        ends
    }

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
    from: Timestamp,
    to: Timestamp,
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
    let mut reader =
        RangeReader { client, cluster, targets, from, to, raw_scrapes: 0, divisions: 0, unread_step: None };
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

/// Returns whether the range has few enough scrapes to read all of them raw.
fn can_read_raw(range: StepRange, counts: &ScrapeCounts, max_raw: u64) -> bool {
    // The scrapes may all lie in a small part of a step, and would then be too many for one request.
    let has_large_step = counts.values().any(|count| *count > SCRAPES_PER_REQUEST);
    if has_large_step && range.shorter_step().is_some() {
        return false;
    }
    counts.values().copied().fold(0, u64::saturating_add) <= max_raw
}

/// Returns the start and the end of each run of neighbouring steps.
fn join_steps(ends: &BTreeSet<i64>, step: i64) -> Vec<(i64, i64)> {
    let mut runs: Vec<(i64, i64)> = Vec::new();
    for &end in ends {
        let start = end - step;
        match runs.last_mut() {
            Some((_, run_end)) if *run_end == start => *run_end = end,
            _ => runs.push((start, end)),
        }
    }
    runs
}

impl RangeReader<'_> {
    /// Reads everything raw if a target has at most `max_raw` scrapes.
    async fn read(&mut self, range: StepRange, max_raw: u64) -> Result<(), PrometheusError> {
        let up = self.series(range, "up", "");
        let has_leader = self.series(range, HAS_LEADER, "");
        let query = format!("max(count_over_time({up}) or count_over_time({has_leader}))");
        let mut counts = self.values(range, &query).await?;
        // The newest samples may be missing in a range query: VictoriaMetrics hides the last 30 s.
        let final_steps = range.final_steps();
        for &end in &final_steps {
            counts.entry(end).or_default();
        }
        if can_read_raw(range, &counts, max_raw) {
            return self.read_raw(range, &counts.keys().copied().collect(), &counts).await;
        }

        self.read_steps(range).await?;
        let changed = self.changed_steps(range, &counts).await?;
        let mut raw = BTreeSet::new();
        for end in final_steps.into_iter().chain(changed).unique() {
            let Some(&count) = counts.get(&end) else { continue };
            let shorter_step = if count > MAX_RAW_STEP { range.shorter_step() } else { None };
            let lacks_divisions = shorter_step.is_some() && self.divisions >= MAX_DIVISIONS;
            if self.raw_scrapes >= MAX_RAW_SCRAPES || lacks_divisions {
                self.unread_step = self.unread_step.max(Some(range.step));
            } else if let Some(shorter) = shorter_step {
                self.divisions += 1;
                let part = self.divide_step(range, end, shorter, &counts);
                Box::pin(self.read(part, MAX_RAW_STEP)).await?;
            } else {
                self.raw_scrapes = self.raw_scrapes.saturating_add(count);
                raw.insert(end);
            }
        }
        self.read_raw(range, &raw, &counts).await
    }

    /// Returns the step that ends at `end`, as a range of shorter steps.
    fn divide_step(&self, range: StepRange, end: i64, shorter: i64, counts: &ScrapeCounts) -> StepRange {
        let has_next_step = counts.contains_key(&(end + range.step));
        let is_at_end = if end == range.last { range.is_at_end } else { !has_next_step };
        let start = end - range.step;
        let last = end.min((self.to.as_second() / shorter + 1) * shorter);
        StepRange { first: start + shorter, last, step: shorter, is_at_end }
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
            self.targets.add(response, self.cluster, Some(duration(range.step)), [self.from, self.to])?;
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
        let mut lasting = Vec::new();
        let mut incomplete = Vec::new();
        for (&end, &count) in counts.iter().rev() {
            if self.has_lasting_change(range, end) {
                lasting.push(end);
            }
            let before = counts.get(&(end - range.step)).copied().unwrap_or_default();
            let after = counts.get(&(end + range.step)).copied().unwrap_or_default();
            if count.saturating_add(1) < before.max(after) {
                incomplete.push(end);
            }
        }
        let short = self.values(range, &self.changes_query(range)).await?.into_keys().rev();
        Ok(lasting.into_iter().chain(short).chain(incomplete).collect())
    }

    /// Returns a query that has a value at each step in which one of these series of a member has changed.
    fn changes_query(&self, range: StepRange) -> String {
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
        let has_leader = self.series(range, HAS_LEADER, "");
        format!("count(({changes}) and on (instance) count_over_time({has_leader}))")
    }

    fn has_lasting_change(&self, range: StepRange, end: i64) -> bool {
        let before = self.targets.states_at(time(end - range.step));
        let now = self.targets.states_at(time(end));
        let next = self.targets.states_at(time(end + range.step));
        // The values of a target that disappears just before the end of a step are still in that step.
        let loses_target = now
            .iter()
            .zip(next)
            .any(|(now, next)| *now != TargetState::NoScrape && next == TargetState::NoScrape);
        now != before || (end < range.last && loses_target)
    }

    /// Reads neighbouring steps together, and many scrapes in parts.
    async fn read_raw(
        &mut self,
        range: StepRange,
        ends: &BTreeSet<i64>,
        counts: &ScrapeCounts,
    ) -> Result<(), PrometheusError> {
        let scrapes_per_step = counts.values().copied().max().unwrap_or_default().clamp(1, MAX_RAW_RANGE);
        let max_seconds =
            (range.step * SCRAPES_PER_REQUEST.cast_signed() / scrapes_per_step.cast_signed()).max(1);
        for (start, end) in join_steps(ends, range.step) {
            let start = start.max(self.from.as_second());
            let end = end.min(self.to.as_second() + 1);
            let seconds = end - start;
            // Parts of the same length all have enough samples to show the scrape interval.
            let parts = (seconds + max_seconds - 1) / max_seconds;
            for part in 0..parts {
                let from = start + seconds * part / parts;
                let to = start + seconds * (part + 1) / parts;
                let mut response = TargetSeries::default();
                let query = format!("{}[{}s]", all_series(self.cluster), (to - from).max(1));
                self.client.query(&query, Some(time(to)), |series| response.add(series)).await?;
                ends.range(from + 1..=to).for_each(|end| self.targets.remove(time(*end)));
                self.targets.add(response, self.cluster, None, [self.from, self.to])?;
            }
        }
        Ok(())
    }
}
