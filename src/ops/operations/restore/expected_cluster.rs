//! Tells the new cluster from the old one, and checks its data. A leader alone proves nothing: the old
//! cluster can still run, and a member without data starts an empty one.
//!
//! The cluster that responds is the new one if one of these is true:
//! 1. It has another cluster id than the old one.
//! 2. Its raft index is lower than that of the old cluster. If that is unknown, the index in the snapshot
//!    counts. If both are unknown, it is enough that at most one old voter is left.
//! 3. Its revision is lower than that of the old cluster.
//! 4. The old cluster was below the revision of the chosen data, and this one has reached it.
//!    This counts only if the old cluster had a quorum, or a single voter.
//!
//! The new cluster must have at least the revision of the chosen data, and no other writes.
//!
//! Example: the old cluster had raft index 9,000, and the snapshot has revision 500. With the same id, index
//! 15 and revision 500, the restore has worked. With index 15 and revision 1, etcd has started without its
//! data, which is an error.

use std::time::Duration;

use crate::etcd::Connection;
use crate::model::keys::revisions::format_revision;
use crate::model::{ClusterId, ClusterView, MemberId, MemberStatus, RaftIndex, Revision, WriteSample};

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the cluster that runs is not the one of the plan.
#[derive(Debug, thiserror::Error)]
pub enum WrongResult {
    #[error("the new cluster has revision {}, and must have at least {}. Let no member join it", format_revision(*.found), format_revision(*.expected))]
    LowRevision { found: Revision, expected: Revision },
    #[error("the new cluster has other writes than the chosen data. Let no member join it")]
    OtherWrites,
}

/// What is known about the old cluster, and about the data of the new one.
#[derive(Debug, Default)]
pub struct ExpectedCluster {
    pub(super) revision: Revision,
    pub(super) writes: Vec<WriteSample>,
    /// The last raft entry in the snapshot of a restore.
    pub(super) snapshot_index: Option<RaftIndex>,
    old_id: Option<ClusterId>,
    old_voters: Vec<MemberId>,
    old_index: Option<RaftIndex>,
    old_revision: Option<Revision>,
    had_quorum: bool,
}

impl ExpectedCluster {
    pub(super) fn new(view: &ClusterView) -> Self {
        Self {
            old_id: view.cluster_id,
            old_voters: view.voters().filter_map(|m| m.id).collect(),
            old_index: view.responding().filter_map(|m| Some(m.status.as_ref()?.raft_applied_index)).max(),
            old_revision: view.revision,
            had_quorum: view.healthy_voter_count() > 0,
            ..Self::default()
        }
    }

    /// Applies the four rules of this file.
    fn is_new(&self, view: &ClusterView, status: &MemberStatus) -> bool {
        let has_other_id = self.old_id.is_some_and(|old| old != status.cluster_id);
        let has_lower_revision = self.old_revision.is_some_and(|old| status.revision < old);
        has_other_id
            || self.has_new_raft_log(view, status)
            || has_lower_revision
            || self.has_regained_data(status)
    }

    /// A restore can keep all ids, but starts the raft index again.
    fn has_new_raft_log(&self, view: &ClusterView, status: &MemberStatus) -> bool {
        if let Some(old_index) = self.old_index.or(self.snapshot_index) {
            return status.raft_index < old_index;
        }
        let old_voters_left = view.voters().filter_map(|m| m.id).filter(|id| self.old_voters.contains(id));
        old_voters_left.count() <= 1
    }

    /// An old cluster that had started empty has a low raft index too, so only its revision shows the change.
    fn has_regained_data(&self, status: &MemberStatus) -> bool {
        let (Some(_), Some(old_revision)) = (self.old_id, self.old_revision) else { return false };
        // Without a quorum, the member that has responded may only have had a lag.
        if !self.had_quorum && self.old_voters.len() > 1 {
            return false;
        }
        old_revision < self.revision && status.revision >= self.revision
    }

    /// Returns the status of a member of the new cluster, or `None` if that cluster does not run yet.
    pub async fn check(
        &self,
        view: &ClusterView,
        connection: &Connection,
    ) -> Result<Option<MemberStatus>, WrongResult> {
        // After a linearizable read, the member has all writes of its cluster.
        let Ok(status) = connection.status_after_read(READ_TIMEOUT).await else { return Ok(None) };
        if !self.is_new(view, &status) {
            // The steps may not have begun.
            return Ok(None);
        }
        if status.revision < self.revision {
            return Err(WrongResult::LowRevision { found: status.revision, expected: self.revision });
        }
        for write in &self.writes {
            match connection.contradicts_write(write, READ_TIMEOUT).await {
                Ok(Some(false) | None) => {}
                Ok(Some(true)) => return Err(WrongResult::OtherWrites),
                Err(_) => return Ok(None),
            }
        }
        Ok(Some(status))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn old_data_is_no_restore() {
        let view = healthy(1);
        let status = view.members[0].status.clone().unwrap();
        let old = MemberStatus { revision: Revision(20), raft_index: RaftIndex(200), ..status };
        // A reset without the snapshot, and a plain start of a member whose revision was unknown.
        for (members, old_revision) in [(3, Some(old.revision)), (1, None)] {
            let expected = ExpectedCluster {
                revision: Revision(10),
                snapshot_index: Some(RaftIndex(100)),
                old_index: None,
                old_revision,
                ..ExpectedCluster::new(&healthy(members))
            };
            assert!(!expected.is_new(&view, &old), "{members}");
            assert!(expected.is_new(&view, &MemberStatus { raft_index: RaftIndex(15), ..old.clone() }));
        }
    }
}
