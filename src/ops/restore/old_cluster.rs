//! Compares the snapshot with the cluster that it replaces: the old data directory, and what etcdtop remembers of this host.

use futures_util::future::join_all;
use itertools::Itertools;

use super::checks::RestoreChecks;
use super::target::MemberRestore;
use crate::etcd::probe::probe_peer_port;
use crate::host::HostFiles;
use crate::host::data_dir::resolve;
use crate::model::cluster_change::ClusterRecord;
use crate::model::local_etcd::{PortState, WalPosition};
use crate::model::revisions::format_revision;
use crate::model::upgrade::MemberRecord;
use crate::model::{ClusterId, MemberId, Revision, UntrustedText};
use crate::poll::memory::cluster_of_this_host;
use crate::snapshot::{
    HistoryComparison, Snapshot, compare_history, newest_revision, read_wal, stored_members,
};

/// A part that is missing or damaged is empty.
struct OldCluster {
    members: Vec<MemberRecord>,
    wal: Option<WalPosition>,
    /// This is the newest revision of the old db, and how its history compares with that of the snapshot.
    history: Option<(Revision, HistoryComparison)>,
    remembered: Option<ClusterRecord>,
}

impl OldCluster {
    fn read(restore: &MemberRestore) -> Self {
        let db = Snapshot::open(&restore.data.database()).ok();
        let compare = |db: &Snapshot| {
            let revision = newest_revision(db).ok().filter(|revision| revision.0 > 0)?;
            Some((revision, compare_history(&restore.snapshot, db).ok()?))
        };
        // The memory is about the first etcd of a host.
        let first = HostFiles::this().stored_setups().next().and_then(|setup| setup.path("data-dir"));
        let is_first = first.is_none_or(|path| resolve(&path) == restore.data.path);
        Self {
            members: db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default(),
            wal: read_wal(&restore.wal_dir.clone().unwrap_or_else(|| restore.data.wal())).ok().flatten(),
            history: db.as_ref().and_then(compare),
            remembered: cluster_of_this_host().filter(|_| is_first),
        }
    }

    /// Returns whether this was the member of this host, which can have another name in the new cluster.
    fn is_own(&self, id: MemberId) -> bool {
        self.wal.is_some_and(|wal| wal.member_id == id)
            || matches!(&self.members[..], [only] if only.id == id)
    }

    /// Returns the id of the old cluster if the snapshot has another one. The memory comes first: the data directory can hold an empty
    /// cluster that etcd has started after a loss.
    fn other_id(&self, restore: &MemberRestore) -> Option<ClusterId> {
        let (id, members) = match &self.remembered {
            Some(record) => (record.cluster_id, record.members.iter().map(|(id, _)| *id).collect_vec()),
            None => (
                self.wal?.cluster_id,
                self.members.iter().map(|m| m.id).chain([self.wal?.member_id]).collect(),
            ),
        };
        let saved = restore.metadata.as_ref().and_then(|metadata| metadata.cluster_id);
        let has_member = || restore.former_members.iter().any(|m| members.contains(&m.id));
        (!saved.map_or_else(has_member, |saved| saved == id)).then_some(id)
    }
}

impl RestoreChecks {
    pub(super) async fn check_old_cluster(&mut self, restore: &MemberRestore) {
        let old = OldCluster::read(restore);
        self.check_same_cluster(restore, &old);
        self.check_missing_members(restore, &old).await;
    }

    /// Only the data is a proof: each restore changes the ids, and two clusters can have the same ids and peer URLs.
    fn check_same_cluster(&mut self, restore: &MemberRestore, old: &OldCluster) {
        let urls = old.members.iter().flat_map(|member| &member.peer_urls).collect_vec();
        let has_url = restore.former_members.iter().flat_map(|m| &m.peer_urls).any(|url| urls.contains(&url));
        let reason = match (old.history, old.other_id(restore)) {
            (Some((_, HistoryComparison::DiffersAt(revision))), _) => format!(
                "it differs from the old data at revision {}. An earlier restore or a loss of data has the same effect",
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
                    "this host belonged to the cluster {id}, and the snapshot has another id. An earlier restore has the same effect"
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

    /// Old members that are not restored stay a cluster of their own.
    async fn check_missing_members(&mut self, restore: &MemberRestore, old: &OldCluster) {
        let new_urls = restore.members.iter().flat_map(|(_, urls)| urls).map(String::as_str).collect_vec();
        let is_kept = |m: &MemberRecord| {
            old.is_own(m.id)
                || restore.has_member(m.name.raw())
                || m.peer_urls.iter().any(|url| new_urls.contains(&url.raw()))
        };
        let (kept, missing): (Vec<_>, Vec<_>) = old.members.iter().partition(|m| is_kept(m));
        let voters = missing.iter().filter(|m| !m.is_learner && !m.name.is_empty()).collect_vec();
        let probes = join_all(voters.iter().map(|m| probe_peer_port(&m.peer_urls))).await;
        let running = voters.iter().zip(probes).filter(|(_, probe)| *probe == PortState::Open);
        let running = running.map(|(m, _)| &m.name).sorted_by_key(|name| name.raw()).join(", ");
        if !running.is_empty() {
            let member = restore.data.member();
            return self.block(format!("the old cluster still runs on {running}, which this restore does not include, so two clusters could accept writes"), format!("Stop etcd there, or list all members with --initial-cluster. If only this member is broken, run etcdtop member replace on a healthy host instead. If this host has left that cluster, move {} away", member.display()));
        }
        let saved = restore.former_members.iter().filter(|m| !is_kept(m));
        let remembered = old.remembered.iter().filter(|r| r.members.len() > 1).flat_map(|r| &r.members);
        let remembered = remembered.filter(|(id, name)| {
            !restore.has_member(name.raw()) && !kept.iter().any(|m| m.id == *id) && !old.is_own(*id)
        });
        let names = missing.into_iter().chain(saved).map(|m| &m.name).chain(remembered.map(|(_, name)| name));
        let names = names.map(UntrustedText::raw).filter(|name| !name.is_empty()).sorted().dedup().join(", ");
        if !names.is_empty() {
            self.warn(format!(
                "not in the new cluster: {names}. Keep etcd stopped there, or two clusters can accept writes"
            ));
        }
    }
}
