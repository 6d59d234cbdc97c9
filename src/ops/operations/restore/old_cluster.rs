//! Compares the snapshot with the cluster that it replaces: the old data directory, and what etcdtop
//! remembers of this host.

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
    /// Newest revision of the old db, and how its history compares with that of the snapshot.
    history: Option<(Revision, HistoryComparison)>,
    remembered: Option<ClusterRecord>,
}

impl OldCluster {
    fn read(restore: &MemberRestore) -> Self {
        let db = Snapshot::open(&restore.data.database()).ok();
        // The memory is about the first etcd of a host.
        let first = stored_setups(&HostFiles::this()).next().and_then(|setup| setup.path("data-dir"));
        let is_first = first.is_none_or(|path| resolve(&path) == restore.data.path);
        Self {
            members: db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default(),
            wal_ids: read_wal_ids(&restore.wal()),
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
}

fn compare(restore: &MemberRestore, db: &Snapshot) -> Option<(Revision, HistoryComparison)> {
    let revision = newest_revision(db).ok().filter(|revision| revision.0 > 0)?;
    Some((revision, compare_history(&restore.snapshot, db).ok()?))
}

impl RestoreChecks {
    /// Only the data is a proof: each restore changes the ids, and two clusters can have the same ids and
    /// peer URLs.
    pub(super) fn check_same_cluster(&mut self, restore: &MemberRestore) {
        let old = OldCluster::read(restore);
        let urls = old.members.iter().flat_map(|member| &member.peer_urls).collect_vec();
        let has_url = restore.former_members.iter().flat_map(|m| &m.peer_urls).any(|url| urls.contains(&url));
        let reason = match (old.history, old.other_id(restore)) {
            (Some((_, HistoryComparison::DiffersAt(revision))), _) => format!(
                "it differs from the old data at revision {}. An earlier restore or a loss of data has the \
                 same effect",
                format_revision(revision)
            ),
            _ if !urls.is_empty() && !has_url => "it shares no peer URL with the old data".into(),
            (Some((revision, HistoryComparison::Same)), _) => {
                let revision = format_revision(revision);
                return self.pass(format!(
                    "the old data has the same history as the snapshot, and ends at revision {revision}"
                ));
            }
            (_, Some(id)) => {
                format!(
                    "this host belonged to the cluster {id}, and the snapshot has another id. An earlier \
                     restore has the same effect"
                )
            }
            (Some(_), None) => {
                "it has no revision in common with the old data, so they cannot be compared".into()
            }
            (None, None) => return,
        };
        self.warn(format!(
            "the snapshot may be of another cluster: {reason}. Check that this is the right file"
        ));
    }
}
