//! A few scrapes of each etcd process over a week: enough to say what has happened since yesterday, and what
//! grows.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize};

use crate::model::units::time_between;
use crate::model::{MemberId, MetricsSample};

const MAX_TOTALS_AGE: Duration = Duration::from_hours(7 * 24);
const MIN_INTERVAL: Duration = Duration::from_secs(15);
const HOUR: Duration = Duration::from_secs(3_600);
/// A longer time between two scrapes does not show when its events have happened.
pub(crate) const MAX_DATED_SPAN: Duration = Duration::from_mins(15);

/// The metrics of a member at one time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Scrape {
    pub at: Timestamp,
    #[serde(deserialize_with = "without_own_reads")]
    pub sample: Arc<MetricsSample>,
}

/// A stored scrape can be from another etcdtop, which has counted its own reads.
fn without_own_reads<'de, D: Deserializer<'de>>(stored: D) -> Result<Arc<MetricsSample>, D::Error> {
    Ok(Arc::new(MetricsSample { own_reads: None, ..MetricsSample::deserialize(stored)? }))
}

/// The scrapes of the newest process of each member, the oldest first.
/// Their distance grows with their age, so a week has at most about 40.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterTotals(Vec<(MemberId, Vec<Scrape>)>);

impl ClusterTotals {
    /// The result is empty if no scrape of the member had its start time.
    pub fn of(&self, id: MemberId) -> &[Scrape] {
        self.0.iter().find(|(member, _)| *member == id).map_or(&[], |(_, scrapes)| scrapes)
    }

    /// Forgets the members that `is_member` rejects.
    pub fn retain(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.0.retain(|(id, _)| is_member(*id));
    }

    /// Adds a scrape if it is new, and forgets the earlier processes of that member.
    pub fn add(&mut self, id: MemberId, at: Timestamp, sample: &Arc<MetricsSample>) {
        if sample.started_at.is_none() || self.of(id).last().is_some_and(|last| last.at == at) {
            return;
        }
        let known = self.0.iter().position(|(member, _)| *member == id);
        let mut scrapes = known.map_or_default(|i| self.0.remove(i).1);
        // The clock may have been set back.
        scrapes.retain(|scrape| scrape.at < at && scrape.sample.same_process(sample));
        scrapes.push(Scrape { at, sample: Arc::clone(sample) });
        thin_out(&mut scrapes, at);
        self.0.push((id, scrapes));
    }
}

fn thin_out(scrapes: &mut Vec<Scrape>, now: Timestamp) {
    let expired = scrapes.partition_point(|scrape| time_between(scrape.at, now) > MAX_TOTALS_AGE);
    scrapes.drain(..expired.saturating_sub(1));
    for i in (1..scrapes.len() - 1).rev() {
        let (before, after) = (scrapes[i - 1].at, scrapes[i + 1].at);
        let age = time_between(after, now);
        let max_span = if age < HOUR { (age / 3).clamp(MIN_INTERVAL, MAX_DATED_SPAN) } else { age };
        if time_between(before, after) <= max_span {
            scrapes.remove(i);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_scrape_has_no_reads_of_another_process() {
        let sample = MetricsSample { own_reads: Some(7), keys: Some(3), ..MetricsSample::default() };
        let json =
            serde_json::to_string(&Scrape { at: Timestamp::UNIX_EPOCH, sample: sample.into() }).unwrap();
        let stored: Scrape = serde_json::from_str(&json).unwrap();
        assert_eq!((stored.sample.own_reads, stored.sample.keys), (None, Some(3)));
    }
}
