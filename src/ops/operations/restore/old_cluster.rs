//! Warns if the snapshot may be of another cluster than the one that it replaces. It never blocks.
//!
//! The old cluster is known from the old data directory, and from what etcdtop remembers of this host.
//! The first row that applies decides:
//!
//! | the snapshot and the old cluster | result |
//! |---|---|
//! | have different writes at one revision | warning |
//! | share no peer URL, and the old db has some | warning |
//! | have the same writes at their common revisions | pass |
//! | have different ids | warning |
//! | have no revision in common, and the old db has keys | warning |
//! | cannot be compared, because the old db is missing, damaged or empty | no message |
//!
//! Example: the user restores the same snapshot a second time. The first restore has changed the cluster id,
//! but the writes are the same, so the check passes.

use itertools::Itertools;

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use crate::host::data::restore::resolve;
use crate::host::{HostFiles, stored_setups};
use crate::model::cluster::change::ClusterRecord;
use crate::model::keys::revisions::format_revision;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, MemberId, Revision};
use crate::poll::memory::state_of_this_host;
use crate::snapshot::{
    HistoryComparison, Snapshot, compare_history, newest_revision, read_wal_ids, stored_members,
};

/// A part that is missing or damaged is empty.
struct OldCluster {
    members: Vec<MemberRecord>,
    wal_ids: Option<(ClusterId, MemberId)>,
    history: Option<OldHistory>,
    remembered: Option<ClusterRecord>,
}

/// The writes in the old db.
#[derive(Clone, Copy)]
struct OldHistory {
    newest_revision: Revision,
    /// How they compare with the writes in the snapshot.
    comparison: HistoryComparison,
}

impl OldCluster {
    fn read(restore: &MemberRestore) -> Self {
        let (data, wal) = restore.old_files();
        let db = Snapshot::open(&data.database()).ok();
        // The memory is about the first etcd of a host.
        let first = stored_setups(&HostFiles::this()).next().and_then(|setup| setup.path("data-dir"));
        let is_first = first.is_none_or(|path| resolve(&path) == data.path);
        Self {
            members: db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default(),
            wal_ids: read_wal_ids(&wal),
            history: db.as_ref().and_then(|db| compare(restore, db)),
            remembered: if is_first { state_of_this_host().cluster } else { None },
        }
    }

    /// Returns the id of the old cluster if the snapshot has another one. The memory comes first: the data
    /// directory can hold an empty cluster that etcd has started after a loss.
    fn other_id(&self, restore: &MemberRestore) -> Option<ClusterId> {
        let (id, members) = if let Some(record) = &self.remembered {
            (record.cluster_id, record.members.iter().map(|(id, _)| *id).collect_vec())
        } else {
            let (cluster, member) = self.wal_ids?;
            (cluster, self.members.iter().map(|m| m.id).chain([member]).collect())
        };
        let is_same = match restore.metadata.as_ref().and_then(|metadata| metadata.cluster_id) {
            Some(saved) => saved == id,
            None => restore.former_members.iter().any(|m| members.contains(&m.id)),
        };
        if is_same { None } else { Some(id) }
    }

    /// Returns false if the old peer URLs are unknown.
    fn has_only_other_urls(&self, restore: &MemberRestore) -> bool {
        let old_urls = self.members.iter().flat_map(|m| &m.peer_urls).collect_vec();
        let mut saved_urls = restore.former_members.iter().flat_map(|m| &m.peer_urls);
        !old_urls.is_empty() && !saved_urls.any(|url| old_urls.contains(&url))
    }
}

/// Returns `None` for an old db that is empty or damaged.
fn compare(restore: &MemberRestore, db: &Snapshot) -> Option<OldHistory> {
    let newest_revision = newest_revision(db).ok().filter(|revision| revision.0 > 0)?;
    let comparison = compare_history(&restore.snapshot, db).ok()?;
    Some(OldHistory { newest_revision, comparison })
}

impl RestoreChecks {
    /// Only the data is a proof: each restore changes the ids, and two clusters can have the same ids and
    /// peer URLs.
    pub(super) fn check_same_cluster(&mut self, restore: &MemberRestore) {
        let old = OldCluster::read(restore);
        if let Some(history) = old.history
            && let HistoryComparison::DiffersAt(revision) = history.comparison
        {
            return self.warn_of_other_cluster(&format!(
                "it differs from the old data at revision {}. An earlier restore or a loss of data has the \
                 same effect",
                format_revision(revision)
            ));
        }
        if old.has_only_other_urls(restore) {
            return self.warn_of_other_cluster("it shares no peer URL with the old data");
        }
        if let Some(history) = old.history
            && history.comparison == HistoryComparison::Same
        {
            let revision = format_revision(history.newest_revision);
            return self.pass(format!(
                "the old data has the same history as the snapshot, and ends at revision {revision}"
            ));
        }
        if let Some(id) = old.other_id(restore) {
            return self.warn_of_other_cluster(&format!(
                "this host belonged to the cluster {id}, and the snapshot has another id. An earlier \
                 restore has the same effect"
            ));
        }
        if old.history.is_some() {
            self.warn_of_other_cluster(
                "it has no revision in common with the old data, so they cannot be compared",
            );
        }
    }

    fn warn_of_other_cluster(&mut self, reason: &str) {
        self.warn(format!(
            "the snapshot may be of another cluster: {reason}. Check that this is the right file"
        ));
    }
}
