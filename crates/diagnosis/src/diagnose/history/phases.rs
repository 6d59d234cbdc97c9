//! What each member was over time: the leader, healthy, or with a problem.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::units::{shift_time, time_between};
use crate::model::{ClusterView, MemberId, MemberState, MemberView, Role, Severity};

/// Values for charts are kept this long.
pub const COARSE_SPAN: Duration = Duration::from_hours(24);

/// The phases are ordered by importance, and a problem is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberPhase {
    Healthy,
    Leader,
    /// The member has a finding of this severity, or it is starting or removed.
    Warning,
    Critical,
    Defragmenting,
    Problem,
}

impl MemberPhase {
    /// Returns `None` until the member has responded or failed.
    pub(super) fn from_member(m: &MemberView) -> Option<Self> {
        if matches!(m.state, MemberState::Connecting | MemberState::OutOfReach | MemberState::Unstarted) {
            return None;
        }
        if !m.state.is_healthy() && m.state != MemberState::Defragmenting {
            return Some(if m.state.severity() == Severity::Critical {
                Self::Problem
            } else {
                Self::Warning
            });
        }
        Some(if m.role == Role::Leader { Self::Leader } else { Self::Healthy })
    }
}

/// Changes of each member's phase, oldest first.
#[derive(Clone, Debug, Default)]
pub struct PhaseHistory(BTreeMap<MemberId, VecDeque<(Timestamp, Option<MemberPhase>)>>);

impl PhaseHistory {
    /// Adds a view, and forgets removed members and changes that are older than a day.
    pub fn push(&mut self, view: &ClusterView, phase_of: impl Fn(&MemberView) -> Option<MemberPhase>) {
        self.record(view, phase_of);
        self.0.retain(|id, _| view.member(*id).is_some());
        for changes in self.0.values_mut() {
            // The last change before the span says what the member was at its start.
            while changes.get(1).is_some_and(|(at, _)| time_between(*at, view.at) > COARSE_SPAN) {
                changes.pop_front();
            }
        }
    }

    /// Adds a view, and forgets nothing.
    pub fn record(&mut self, view: &ClusterView, phase_of: impl Fn(&MemberView) -> Option<MemberPhase>) {
        for id in view.members.iter().filter_map(|m| m.id) {
            self.0.entry(id).or_default();
        }
        for (id, changes) in &mut self.0 {
            let now = view.member(*id).and_then(&phase_of);
            // The clock was set back, so the existing changes lie in the future.
            if changes.back().is_some_and(|(at, _)| *at > view.at) {
                changes.clear();
            }
            if changes.back().map(|(_, phase)| *phase) != Some(now) {
                changes.push_back((view.at, now));
            }
        }
    }

    pub(super) fn forget_from(&mut self, at: Timestamp) {
        self.0.values_mut().for_each(|changes| changes.retain(|(changed_at, _)| *changed_at < at));
    }

    pub fn set_clock(&mut self, by: SignedDuration) {
        for (at, _) in self.0.values_mut().flatten() {
            *at = shift_time(*at, by);
        }
    }

    /// Returns the most important phase between two times. The result is `None` if nothing is known.
    pub fn worst(&self, id: MemberId, from: Timestamp, to: Timestamp) -> Option<MemberPhase> {
        let changes = self.0.get(&id)?;
        let next = changes.iter().skip(1).map(|(at, _)| Some(*at)).chain([None]);
        changes
            .iter()
            .zip(next)
            .filter(|((start, _), end)| *start < to && end.is_none_or(|end| end > from))
            .filter_map(|((_, phase), _)| *phase)
            .max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{healthy, test_time, with_state, with_time};

    #[test]
    fn phase_of_a_member_that_does_not_serve_has_the_severity_of_its_state() {
        for (state, phase) in
            [(MemberState::Starting, MemberPhase::Warning), (MemberState::Restarting, MemberPhase::Problem)]
        {
            let view = with_state(healthy(3), 1, state, "accepts TCP");
            assert_eq!(MemberPhase::from_member(&view.members[1]), Some(phase));
        }
    }

    #[test]
    fn worst_phase_of_a_time_span_is_returned() {
        let at = |s| shift_time(test_time(), SignedDuration::from_secs(s));
        let mut phases = PhaseHistory::default();
        let hung = with_state(healthy(3), 1, MemberState::Hung, "accepts TCP");
        for (second, view) in [(0, healthy(3)), (10, hung), (20, healthy(3)), (21, healthy(3))] {
            phases.push(&with_time(view, at(second)), MemberPhase::from_member);
        }
        let m2 = healthy(3).members[1].id.unwrap();
        for (from, to, phase) in [
            (-9, 0, None),
            (-9, 1, Some(MemberPhase::Healthy)),
            (5, 11, Some(MemberPhase::Problem)),
            (11, 12, Some(MemberPhase::Problem)),
            (20, 99, Some(MemberPhase::Healthy)),
        ] {
            assert_eq!(phases.worst(m2, at(from), at(to)), phase, "{from} to {to}");
        }
        let m1 = healthy(3).members[0].id.unwrap();
        assert_eq!(phases.worst(m1, at(0), at(1)), Some(MemberPhase::Leader));
        // A removed member is forgotten.
        phases.push(&with_time(healthy(1), at(30)), MemberPhase::from_member);
        assert_eq!(phases.worst(m2, at(0), at(40)), None);
    }
}
