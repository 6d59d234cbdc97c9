//! The history of a cluster that came from Prometheus.
//! Charts, worst values and the forecast use it, and it never changes.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::phases::{MemberPhase, PhaseHistory};
use super::store::{Detail, SignalStore};
use crate::model::{ClusterEvidence, ClusterView, MemberId};

/// The dashboard reads this much from Prometheus. It is the longest time axis.
pub const PAST_SPAN: Duration = Duration::from_hours(7 * 24);

/// The series and phases of all members, removed ones included.
#[derive(Debug, Default)]
pub struct PastHistory {
    pub(super) store: SignalStore,
    names: BTreeMap<MemberId, String>,
    pub phases: PhaseHistory,
    /// From each time on, a sample is valid for this long.
    max_ages: Vec<(Timestamp, Duration)>,
    gaps: Vec<[Timestamp; 2]>,
    gap_start: Option<Timestamp>,
    /// Members that were in the last view.
    pub(crate) last_members: Vec<MemberId>,
}

impl PastHistory {
    /// Adds the next view. Its samples are valid for `max_age`.
    pub fn push(&mut self, evidence: &ClusterEvidence, max_age: Duration) {
        self.phases.record(evidence, MemberPhase::from_member);
        if evidence.is_gap() {
            self.gap_start.get_or_insert(evidence.at);
            self.store.interrupt();
            return;
        }
        self.end_gap(evidence.at);
        if self.max_ages.last().is_none_or(|(_, last)| *last != max_age) {
            self.max_ages.push((evidence.at, max_age));
        }
        self.last_members = evidence.members.iter().filter_map(|m| m.id).collect();
        self.names.extend(evidence.members.iter().filter_map(|m| Some((m.id?, m.full_label()))));
        self.store.detail = Detail::Archive;
        self.store.push(evidence, &[]);
    }

    /// Nothing is known after this time.
    pub fn finish(&mut self, at: Timestamp) {
        self.phases.record(&ClusterView::empty(at), |_| None);
        self.end_gap(at);
        self.max_ages.push((at, Duration::ZERO));
    }

    fn end_gap(&mut self, at: Timestamp) {
        if let Some(start) = self.gap_start.take() {
            self.gaps.push([start, at]);
        }
    }

    /// Returns the time of the first sample.
    pub fn start(&self) -> Option<Timestamp> {
        self.max_ages.first().map(|(at, _)| *at)
    }

    /// Returns the start and the end of each time without samples.
    pub fn gaps(&self) -> &[[Timestamp; 2]] {
        &self.gaps
    }

    /// Returns for how long a sample of this time is valid. The result is zero after the end.
    pub fn max_age(&self, at: Timestamp) -> Duration {
        // A sample is a little older than its view, so the next entry may be its own.
        let next = self.max_ages.partition_point(|(from, _)| *from <= at);
        let current = self.max_ages[..next].last().map_or(Duration::ZERO, |(_, max_age)| *max_age);
        match self.max_ages.get(next) {
            Some(&(from, age)) if at.checked_add(age).is_ok_and(|end| end >= from) => current.max(age),
            _ => current,
        }
    }

    /// Returns the last label of a member, even if it was removed.
    pub fn name_of(&self, id: MemberId) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }
}
