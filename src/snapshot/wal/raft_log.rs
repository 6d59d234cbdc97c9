//! The Raft log that the records of a WAL add up to, in a fixed amount of memory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::records::{HardState, WalMetadata, WalRecord, WalSnapshot};
use super::request::describe_entry;
use crate::model::{ClusterId, MemberId, MemberStatus, RaftIndex, Term, UntrustedText};
use crate::protobuf::find_bytes;

/// With more requests, the log drops those that are not near a place where two logs can differ.
const MAX_REQUESTS: usize = 4_096;
const NEAR: u64 = 24;
/// The log forgets older terms and snapshots.
const MAX_RANGES: usize = 48;
/// The log keeps this many of the entries that one leader overwrites, and twice as many in total.
const MAX_OVERWRITTEN: usize = 12;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftEntry {
    pub term: Term,
    /// A few words, such as `put color=red`. `None` if the log has dropped them.
    pub request: Option<UntrustedText>,
}

impl RaftEntry {
    /// Compares two entries at one index. In Raft the term is enough, but a restored cluster uses it again.
    pub fn is_same(&self, other: &Self) -> bool {
        self.term == other.term
            && (self.request == other.request || self.request.is_none() || other.request.is_none())
    }
}

/// Entries of one term, without a gap. Both ends are included.
#[derive(Debug)]
struct TermRange {
    term: Term,
    first: u64,
    last: u64,
}

#[derive(Debug, Default)]
pub struct RaftLog {
    metadata: Option<WalMetadata>,
    state: HardState,
    committed: u64,
    last_index: u64,
    last_snapshot: u64,
    terms: Vec<TermRange>,
    requests: BTreeMap<u64, UntrustedText>,
    /// Entries that another entry or a snapshot has overwritten.
    /// The snapshot may contain the same entry: only another log can tell.
    pub overwritten: BTreeMap<RaftIndex, RaftEntry>,
    /// The member got a snapshot instead of the entries of each range. Both ends are included.
    pub skipped: Vec<(RaftIndex, RaftIndex)>,
}

impl RaftLog {
    /// Returns `None` if there is no WAL.
    pub fn member_id(&self) -> Option<MemberId> {
        Some(MemberId(self.metadata?.member_id))
    }

    pub fn cluster_id(&self) -> Option<ClusterId> {
        Some(ClusterId(self.metadata?.cluster_id))
    }

    /// Returns the term of the member, which can be higher than that of its last entry.
    pub const fn term(&self) -> Term {
        Term(self.state.term)
    }

    /// Returns the member that got the vote in the current term.
    pub fn vote(&self) -> Option<MemberId> {
        (self.state.vote != 0).then_some(MemberId(self.state.vote))
    }

    pub const fn last_index(&self) -> RaftIndex {
        RaftIndex(self.last_index)
    }

    pub const fn last_snapshot(&self) -> RaftIndex {
        RaftIndex(self.last_snapshot)
    }

    /// The entries up to this index are committed. Later ones may be.
    pub const fn committed(&self) -> RaftIndex {
        RaftIndex(self.committed)
    }

    /// Returns the first entry of the newest term, or the first one after a snapshot from the leader.
    pub fn term_start(&self) -> Option<RaftIndex> {
        Some(RaftIndex(self.terms.last()?.first))
    }

    pub fn entry(&self, index: RaftIndex) -> Option<RaftEntry> {
        let range = self.terms.iter().rfind(|range| (range.first..=range.last).contains(&index.0))?;
        Some(RaftEntry { term: range.term, request: self.requests.get(&index.0).cloned() })
    }

    /// etcd writes a new commit index to the file only with the next entry or vote (`MustSync`).
    /// So the status completes it. It must be older than the last read of the file.
    pub fn add_status(&mut self, status: &MemberStatus) {
        // The commit index of a status can count entries of a new leader while the file still has the old
        // ones. The applied index comes with its term.
        let has_term = self.terms.last().is_some_and(|range| range.term >= status.raft_term);
        if has_term && self.member_id() == Some(status.member_id) {
            self.commit(status.raft_applied_index.0);
        }
    }

    fn commit(&mut self, index: u64) {
        self.committed = self.committed.max(index.min(self.last_index));
    }

    pub(super) fn add(&mut self, record: &WalRecord<'_>, wanted: &[RaftIndex]) {
        match *record {
            WalRecord::Metadata(metadata) => self.metadata = Some(metadata),
            WalRecord::Entry(header, bytes) => {
                let request = describe_entry(header.kind, find_bytes(bytes, 4).unwrap_or_default());
                self.add_entry(header.index, Term(header.term), request.into());
            }
            WalRecord::HardState(state) => {
                self.state = state;
                self.commit(state.commit);
            }
            WalRecord::Snapshot(snapshot) => self.add_snapshot(snapshot),
            WalRecord::Checksum => {}
        }
        self.limit_memory(wanted);
    }

    fn add_entry(&mut self, index: u64, term: Term, request: UntrustedText) {
        if index <= self.last_index {
            self.truncate(index.saturating_sub(1));
        }
        match self.terms.last_mut() {
            Some(range) if range.term == term && range.last + 1 == index => range.last = index,
            _ => self.terms.push(TermRange { term, first: index, last: index }),
        }
        self.requests.insert(index, request);
        self.last_index = index;
    }

    /// A member's own snapshot changes no entry. A snapshot from the leader replaces the whole log.
    fn add_snapshot(&mut self, snapshot: WalSnapshot) {
        let WalSnapshot { index, term } = snapshot;
        let is_own = match self.entry(RaftIndex(index)) {
            Some(entry) => entry.term == Term(term),
            None => index <= self.last_index,
        };
        if !is_own {
            if index > self.last_index {
                self.skipped.push((RaftIndex(self.last_index + 1), RaftIndex(index)));
            }
            // Entries of the same term came from the same leader, so the snapshot contains them.
            if self.terms.last().is_some_and(|range| range.term != Term(term) || range.last > index) {
                self.truncate(self.committed.min(index));
            }
            self.last_index = index;
        }
        self.last_snapshot = self.last_snapshot.max(index);
        self.commit(index);
    }

    /// Removes the entries after `last`.
    fn truncate(&mut self, last: u64) {
        for index in (last..=self.last_index).skip(1).take(MAX_OVERWRITTEN).map(RaftIndex) {
            if let Some(entry) = self.entry(index) {
                self.overwritten.insert(index, entry);
            }
        }
        self.requests.retain(|index, _| *index <= last);
        self.terms.retain(|range| range.first <= last);
        if let Some(range) = self.terms.last_mut() {
            range.last = range.last.min(last);
        }
        // `--force-new-cluster` drops entries that only a status has shown as committed.
        self.committed = self.committed.min(last);
    }

    fn limit_memory(&mut self, wanted: &[RaftIndex]) {
        if self.terms.len() > MAX_RANGES {
            self.terms.remove(0);
        }
        if self.skipped.len() > MAX_RANGES {
            self.skipped.remove(0);
        }
        while self.overwritten.len() > 2 * MAX_OVERWRITTEN {
            self.overwritten.pop_first();
        }
        if self.requests.len() > MAX_REQUESTS {
            let mut places = vec![self.committed];
            places.extend(wanted.iter().map(|index| index.0));
            places.extend(self.terms.iter().flat_map(|range| [range.first, range.last]));
            // Another member may have just stopped, and the caller does not know yet at which entry.
            let recent = self.last_index.saturating_sub(MAX_REQUESTS as u64 / 8);
            self.requests
                .retain(|index, _| *index > recent || places.iter().any(|at| at.abs_diff(*index) <= NEAR));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    /// Returns the log of a leader of term 2 that was cut off before entry 3.
    fn cut_off_log() -> RaftLog {
        let mut log = RaftLog::default();
        for index in 1..=3 {
            log.add_entry(index, Term(2), "old".into());
        }
        log.commit(2);
        log
    }

    #[test]
    fn snapshot_commits_an_entry_only_if_it_surely_contains_it() {
        for (index, term, is_kept) in [(3, 2, true), (900, 2, true), (3, 3, false), (900, 3, false)] {
            let mut log = cut_off_log();
            log.add_snapshot(WalSnapshot { index, term });
            assert_eq!(log.committed(), RaftIndex(index));
            assert_eq!(log.entry(RaftIndex(3)).is_some(), is_kept);
            assert_eq!(log.overwritten.is_empty(), is_kept);
        }
    }

    #[test]
    fn status_of_a_new_term_does_not_commit_an_old_entry() {
        let mut status = healthy(1).members[0].status.clone().unwrap();
        status.raft_term = Term(3);
        status.raft_applied_index = RaftIndex(3);
        let mut log = cut_off_log();
        log.metadata = Some(WalMetadata { member_id: status.member_id.0, cluster_id: 1 });
        log.add_status(&status);
        assert_eq!(log.committed(), RaftIndex(2));
        log.add_entry(3, Term(3), "new".into());
        log.add_status(&status);
        assert_eq!(log.committed(), RaftIndex(3));
    }

    #[test]
    fn memory_is_bounded_under_load_and_elections() {
        let mut log = cut_off_log();
        for index in 3..20_000 {
            log.add_entry(index, Term(3 + index / 100), "new".into());
            log.limit_memory(&[RaftIndex(550)]);
        }
        assert!(log.requests.len() <= MAX_REQUESTS && log.terms.len() <= MAX_RANGES);
        assert!(log.requests.contains_key(&550));
        assert_eq!(log.overwritten[&RaftIndex(3)].request, Some("old".into()));
    }
}
