//! Finds members that have applied the same entries and have different revisions (etcd#13654). Pure.
//!
//! An entry raises the revision by one at most. `Status` reads the revision first, and the indices after it.
//! So the revision of one member cannot be further ahead of another than its commit index is ahead of the
//! other's applied index.

use std::collections::BTreeMap;

use itertools::Itertools;
use jiff::Timestamp;

use crate::model::{ClusterView, Conflict, MemberId, MemberStatus, MemberView};

/// A busy member can apply entries while it answers `Status`.
/// So a difference counts only after this many polls in a row.
const MIN_POLLS: u8 = 3;

type ResponseTimes = [Option<Timestamp>; 2];

#[derive(Debug, Default)]
pub(crate) struct DivergenceDetector {
    /// For two members that contradict each other, this has the number of polls in a row, and the times of
    /// their last responses.
    pairs: BTreeMap<(MemberId, MemberId), (u8, ResponseTimes)>,
}

fn is_too_far_ahead(a: &MemberStatus, b: &MemberStatus) -> bool {
    a.revision > b.revision && a.revision.0.abs_diff(b.revision.0) > b.raft_applied_index.behind(a.raft_index)
}

impl DivergenceDetector {
    /// Adds a conflict for each member that contradicts a majority, or one without a member if no majority
    /// agrees.
    pub(crate) fn add_conflicts(&mut self, view: &mut ClusterView) {
        self.pairs.retain(|(a, b), (polls, _)| {
            let (Some(a), Some(b)) = (view.member(*a), view.member(*b)) else { return false };
            let both_respond = a.state.is_responding() && b.state.is_responding();
            a.listed && b.listed && (*polls >= MIN_POLLS || both_respond)
        });
        let responding = view.responding().filter(|m| m.listed).sorted_by_key(|m| m.id).collect_vec();
        for (a, b) in responding.into_iter().tuple_combinations() {
            self.compare(a, b);
        }
        let pairs = self.pairs.iter().filter(|(_, (polls, _))| *polls >= MIN_POLLS).map(|(pair, _)| *pair);
        let counts = pairs.flat_map(<[MemberId; 2]>::from).counts();
        let majority = view.member_count() / 2 + 1;
        let members =
            counts.iter().filter(|(_, count)| **count >= majority).map(|(id, _)| *id).sorted().collect_vec();
        if members.is_empty() || members.len() >= majority {
            view.conflicts.extend((!counts.is_empty()).then_some(Conflict::RevisionsDiffer { member: None }));
        } else {
            view.conflicts
                .extend(members.into_iter().map(|id| Conflict::RevisionsDiffer { member: Some(id) }));
        }
    }

    fn compare(&mut self, a: &MemberView, b: &MemberView) {
        let (Some(pair), Some((x, y))) = (a.id.zip(b.id), a.status.as_ref().zip(b.status.as_ref())) else {
            return;
        };
        let times = [a.status_at, b.status_at];
        let (polls, counted) = self.pairs.get(&pair).copied().unwrap_or_default();
        if is_too_far_ahead(x, y) || is_too_far_ahead(y, x) {
            if polls == 0 || counted.iter().zip(times).all(|(old, new)| *old != new) {
                self.pairs.insert(pair, (polls.saturating_add(1), times));
            }
        } else if polls < MIN_POLLS
            || (x.revision, x.raft_applied_index) == (y.revision, y.raft_applied_index)
        {
            // Writes can hide a small difference, so a confirmed one ends only with equal values.
            self.pairs.remove(&pair);
        }
    }

    /// Returns whether two members contradict each other, but not for long enough to be sure.
    pub(crate) fn is_undecided(&self) -> bool {
        self.pairs.values().any(|(polls, _)| *polls < MIN_POLLS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{RaftIndex, Revision};
    use crate::testing::{healthy, test_time};

    /// Each member has its revision, applied index and commit index.
    type Values = [(i64, u64, u64)];

    /// Returns the conflicts after the last poll, with the position of each member.
    fn conflicts(polls: &[&Values]) -> Vec<Option<usize>> {
        let (mut detector, mut view) = (DivergenceDetector::default(), healthy(1));
        for (second, values) in (0..).zip(polls) {
            view = if values.len() == 2 { healthy(2) } else { healthy(3) };
            for (m, (revision, applied, committed)) in view.members.iter_mut().zip(*values) {
                m.status_at = Some(test_time() + std::time::Duration::from_secs(second));
                let status = m.status.as_mut().unwrap();
                status.revision = Revision(*revision);
                status.raft_applied_index = RaftIndex(*applied);
                status.raft_index = RaftIndex(*committed);
            }
            detector.add_conflicts(&mut view);
        }
        let position = |conflict: &Conflict| match conflict {
            Conflict::RevisionsDiffer { member } => view.members.iter().position(|m| m.id == *member),
            other => panic!("{other:?}"),
        };
        view.conflicts.iter().map(position).collect()
    }

    const BEHIND: &Values = &[(511, 520, 520), (511, 520, 520), (11, 520, 520)];
    const EQUAL: &Values = &[(511, 520, 520); 3];

    #[test]
    fn member_that_contradicts_the_majority_is_named_after_three_polls() {
        assert_eq!(conflicts(&[BEHIND; 3]), [Some(2)]);
        assert_eq!(conflicts(&[&[(511, 520, 520), (512, 520, 520), (511, 520, 520)][..]; 3]), [Some(1)]);
        assert_eq!(conflicts(&[&BEHIND[1..]; 3]), [None], "two members have no majority");
        assert_eq!(conflicts(&[BEHIND, BEHIND, EQUAL, BEHIND, BEHIND]), []);
    }

    #[test]
    fn lag_and_an_entry_that_is_being_applied_are_no_difference() {
        assert_eq!(conflicts(&[&[(511, 520, 520), (511, 520, 520), (11, 20, 520)][..]; 3]), []);
        assert_eq!(conflicts(&[&[(512, 520, 521), (511, 520, 520), (511, 520, 520)][..]; 3]), []);
    }

    #[test]
    fn confirmed_difference_stays_while_writes_hide_it() {
        let busy: &Values = &[(911, 920, 920), (911, 920, 920), (11, 20, 920)];
        assert_eq!(conflicts(&[BEHIND, BEHIND, BEHIND, busy]), [Some(2)]);
        assert_eq!(conflicts(&[BEHIND, BEHIND, BEHIND, EQUAL]), []);
    }
}
