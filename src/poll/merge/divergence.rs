//! Finds members that have applied the same entries and have different revisions (etcd#13654). Pure.
//!
//! An entry raises the revision by one at most. `Status` reads the revision first, and the indices after it.
//! So the revision of one member cannot be further ahead of another than its commit index is ahead of the
//! other's applied index. Two members that break this rule in three polls in a row contradict each other.
//!
//! Example: all three members have applied entry 100. m1 and m2 have revision 90, and m3 has 88. m3
//! contradicts a majority, so the conflict names it.
//! With three different revisions, the conflict names no member.

use std::collections::BTreeMap;

use itertools::Itertools;
use jiff::Timestamp;

use crate::model::{ClusterView, Conflict, MemberId, MemberStatus, MemberView, Ordered};

/// A busy member can apply entries while it answers `Status`.
/// So a difference counts only after this many polls in a row.
const MIN_POLLS: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct DivergenceDetector {
    /// The lower id is first.
    pairs: BTreeMap<(MemberId, MemberId), Contradiction>,
}

/// Two members whose revisions do not fit their indices.
#[derive(Debug)]
struct Contradiction {
    polls_in_a_row: u8,
    /// The times of the two responses that were counted last.
    counted_at: [Option<Timestamp>; 2],
}

impl Contradiction {
    const fn is_confirmed(&self) -> bool {
        self.polls_in_a_row >= MIN_POLLS
    }

    /// A poll counts only if both responses are new.
    fn count_poll(&mut self, times: [Option<Timestamp>; 2]) {
        if self.counted_at[0] != times[0] && self.counted_at[1] != times[1] {
            self.polls_in_a_row = self.polls_in_a_row.saturating_add(1);
            self.counted_at = times;
        }
    }
}

fn is_too_far_ahead(a: &MemberStatus, b: &MemberStatus) -> bool {
    a.revision > b.revision && a.revision.0.abs_diff(b.revision.0) > b.raft_applied_index.behind(a.raft_index)
}

impl DivergenceDetector {
    /// Adds a conflict for each member that contradicts a majority, or one without a member if no majority
    /// agrees.
    pub(crate) fn add_conflicts(&mut self, view: &mut ClusterView) {
        self.forget_absent_members(view);
        let responding = view.responding().filter(|m| m.listed).ordered_by_key(|m| m.id).collect_vec();
        for [a, b] in responding.into_iter().array_combinations() {
            self.compare(a, b);
        }
        let opponent_counts = self.count_opponents();
        if opponent_counts.is_empty() {
            return;
        }
        let majority = view.member_count() / 2 + 1;
        let outvoted = opponent_counts.into_iter().filter(|(_, count)| *count >= majority).collect_vec();
        if outvoted.is_empty() || outvoted.len() >= majority {
            view.conflicts.push(Conflict::RevisionsDiffer { member: None });
            return;
        }
        for (id, _) in outvoted {
            view.conflicts.push(Conflict::RevisionsDiffer { member: Some(id) });
        }
    }

    /// A confirmed contradiction stays while a member does not respond, and ends when it is removed.
    fn forget_absent_members(&mut self, view: &ClusterView) {
        self.pairs.retain(|(a, b), contradiction| {
            let Some(a) = view.member(*a) else { return false };
            let Some(b) = view.member(*b) else { return false };
            let both_respond = a.state.is_responding() && b.state.is_responding();
            a.listed && b.listed && (contradiction.is_confirmed() || both_respond)
        });
    }

    /// Returns how many other members each member is confirmed to contradict.
    fn count_opponents(&self) -> BTreeMap<MemberId, usize> {
        let mut counts = BTreeMap::new();
        for (&(a, b), contradiction) in &self.pairs {
            if contradiction.is_confirmed() {
                *counts.entry(a).or_default() += 1;
                *counts.entry(b).or_default() += 1;
            }
        }
        counts
    }

    fn compare(&mut self, a: &MemberView, b: &MemberView) {
        let Some(pair) = a.id.zip(b.id) else { return };
        let Some(first) = &a.status else { return };
        let Some(second) = &b.status else { return };
        if is_too_far_ahead(first, second) || is_too_far_ahead(second, first) {
            let times = [a.status_at, b.status_at];
            if let Some(known) = self.pairs.get_mut(&pair) {
                known.count_poll(times);
            } else {
                self.pairs.insert(pair, Contradiction { polls_in_a_row: 1, counted_at: times });
            }
            return;
        }
        // Writes can hide a small difference, so a confirmed one ends only with equal values.
        let is_confirmed = self.pairs.get(&pair).is_some_and(Contradiction::is_confirmed);
        let are_equal =
            first.revision == second.revision && first.raft_applied_index == second.raft_applied_index;
        if !is_confirmed || are_equal {
            self.pairs.remove(&pair);
        }
    }

    /// Returns whether two members contradict each other, but not for long enough to be sure.
    pub(crate) fn is_undecided(&self) -> bool {
        self.pairs.values().any(|contradiction| !contradiction.is_confirmed())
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
