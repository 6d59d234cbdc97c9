//! Finds voters that follow a former leader. Pure.
//!
//! When the disk of a leader hangs, its Raft loop stops with it. The other voters elect a new leader, but the
//! old one still answers `Status` and names itself as the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberState, MemberView, UntrustedText};

/// After a normal election, every voter knows the new leader within this time.
const MAX_ELECTION: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct FormerLeaderDetector {
    /// Each of these voters has followed a former leader since the given time.
    since: BTreeMap<MemberId, Timestamp>,
}

impl FormerLeaderDetector {
    /// A voter that follows a former leader for longer than an election takes cannot commit writes, so it
    /// gets the state `NoLeader`.
    pub(crate) fn correct(&mut self, mut evidence: ClusterEvidence) -> ClusterEvidence {
        let now = evidence.at;
        let following =
            evidence.members.iter().filter(|m| follows_former_leader(&evidence, m)).filter_map(|m| m.id);
        self.since = following.map(|id| (id, self.since.get(&id).copied().unwrap_or(now))).collect();
        for m in &mut evidence.members {
            let since = m.id.and_then(|id| self.since.get(&id));
            if let Some(since) = since.filter(|since| outlasts_election(**since, now)) {
                m.state = MemberState::NoLeader;
                m.since = *since;
                m.detail = Some(UntrustedText::from("follows a former leader"));
            }
        }
        evidence
    }

    /// Returns whether a voter follows a former leader, but not for long enough to be sure.
    pub(crate) fn is_undecided(&self, now: Timestamp) -> bool {
        self.since.values().any(|since| !outlasts_election(*since, now))
    }
}

pub(super) fn outlasts_election(since: Timestamp, now: Timestamp) -> bool {
    now.duration_since(since).unsigned_abs() >= MAX_ELECTION
}

/// The leader of the view was elected by a majority in the newest term.
fn follows_former_leader(view: &ClusterView, m: &MemberView) -> bool {
    let Some(status) = &m.status else { return false };
    let (Some(own), Some(elected)) = (status.leader, view.leader) else { return false };
    m.is_voter() && m.state.is_healthy() && own != elected && Some(status.raft_term) < view.term
}
