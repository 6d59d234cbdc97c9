//! Keeps readings from one poll to the next. Most signals come from scrapes, and most polls have none.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use super::meter::{read_between_scrapes, read_signals};
use super::reading::Reading;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::timeline::entries::Timeline;
use crate::model::{ClusterEvidence, MemberId, MemberState};

/// The windows of the signals move with time, also without a new scrape.
const MAX_CACHE_AGE: SignedDuration = SignedDuration::from_secs(5);

/// After a change of one of these values, all signals are measured again.
#[derive(Clone, Debug, Default, PartialEq)]
struct CacheKey {
    /// Each member with its state, and the time of its last scrape.
    members: Vec<(Option<MemberId>, MemberState, Option<Timestamp>)>,
    alarm_count: usize,
    is_in_maintenance: bool,
    has_stored_totals: bool,
}

/// The last complete measurement of a cluster.
#[derive(Clone, Debug, Default)]
pub struct ReadingCache {
    key: CacheKey,
    measured_at: Timestamp,
    readings: Arc<[Reading]>,
}

impl ReadingCache {
    /// Like [`read_signals`], but the readings of scrapes can be up to [`MAX_CACHE_AGE`] old.
    pub fn read(
        &mut self,
        evidence: &ClusterEvidence,
        history: &ClusterHistory,
        timeline: &Timeline,
    ) -> Vec<Reading> {
        let key = CacheKey {
            members: evidence.members.iter().map(|m| (m.id, m.state, m.metrics_at)).collect(),
            alarm_count: evidence.alarms.len(),
            is_in_maintenance: history.is_in_maintenance(),
            has_stored_totals: evidence.stored_totals.is_some(),
        };
        let age = evidence.at.duration_since(self.measured_at);
        if key == self.key && age.is_positive() && age < MAX_CACHE_AGE {
            return read_between_scrapes(evidence, history, timeline, &self.readings);
        }
        *self = Self {
            key,
            measured_at: evidence.at,
            readings: read_signals(evidence, history, timeline).into(),
        };
        self.readings.to_vec()
    }
}
