//! Finds the copies of a member's data on this host, and decides which have the history of its cluster. It only reads.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;

use super::data_files::DataReader;
use super::files::modified_at;
use crate::model::cluster_change::ClusterRecord;
use crate::model::repair::{CopyKind, DataCopy, OwnMember, RepairEvidence};
use crate::model::{ClusterId, Revision};
use crate::snapshot::{
    HistoryComparison, SavedSnapshot, Snapshot, compare_history, is_compressed, list, newest_revision,
    read_wal_ids, stored_members,
};

/// The cluster to which a copy is compared.
pub(super) struct ClusterIdentity<'a> {
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) db: Option<&'a Snapshot>,
    pub(super) own: &'a OwnMember,
    pub(super) remembered: Option<&'a ClusterRecord>,
}

impl ClusterIdentity<'_> {
    /// Returns the newest file first, and snapshots from after a change that was not accepted last.
    /// `replaced` are the db files that restores have moved aside, and `unused` are other db files.
    pub(super) fn find_copies(
        &self,
        snapshot_directories: &[PathBuf],
        replaced: &[PathBuf],
        unused: &[PathBuf],
    ) -> Vec<DataCopy> {
        let directories = snapshot_directories.iter().unique_by(|path| path.canonicalize().ok());
        let saved = directories.filter_map(|path| list(path).ok()).flat_map(|l| l.snapshots).collect_vec();
        let mut copies = saved.iter().filter_map(|saved| self.snapshot_copy(saved)).collect_vec();
        copies.extend(replaced.iter().filter_map(|db| read_old_data(db)));
        copies.extend(unused.iter().filter_map(|db| self.database_copy(db)));
        copies.retain(|copy| copy.revision.0 > 1);
        let doubtful = saved.iter().filter(|s| !self.is_accepted(s)).map(|s| &s.path).collect_vec();
        copies.sort_by_key(|copy| (doubtful.contains(&&copy.path), Reverse(copy.written_at)));
        copies
    }

    /// The remembered time stands still until the user accepts a change.
    fn is_accepted(&self, saved: &SavedSnapshot) -> bool {
        !saved.is_after_change() || self.remembered.is_some_and(|r| r.at > saved.taken_at)
    }

    /// Returns `None` for a db whose cluster never had this host.
    fn database_copy(&self, file: &Path) -> Option<DataCopy> {
        let copy = read_old_data(file)?;
        let member = file.parent()?.parent()?;
        let db = Snapshot::open(&copy.path).ok()?;
        let members = stored_members(&db).ok()?;
        let own = members.iter().find(|m| m.has_peer_url(&self.own.peer_urls))?;
        // With `--wal-dir`, the directory has no cluster id.
        let has_id = match (read_wal_ids(&member.join("wal")), self.remembered) {
            (Some((id, _)), _) => Some(id) == self.cluster_id,
            (None, Some(cluster)) => cluster.members.iter().any(|(id, _)| *id == own.id),
            (None, None) => Some(own.id) == self.own.id,
        };
        let is_current = has_id && self.has_same_history(Some(&db), copy.revision, copy.written_at);
        Some(DataCopy { is_current, ..copy })
    }

    /// Two clusters can have the same ids.
    fn has_same_history(&self, file: Option<&Snapshot>, revision: Revision, written_at: Timestamp) -> bool {
        let comparison = self.db.zip(file).and_then(|(db, file)| compare_history(db, file).ok());
        let is_of_earlier_history =
            self.remembered.is_some_and(|r| written_at < r.at && revision > r.revision);
        !is_of_earlier_history && !matches!(comparison, Some(HistoryComparison::DiffersAt(_)))
    }

    /// Returns `None` for a snapshot that is damaged, or whose cluster never had this host.
    fn snapshot_copy(&self, saved: &SavedSnapshot) -> Option<DataCopy> {
        if saved.is_damaged {
            return None;
        }
        // Unpacking takes as long as reading the whole file.
        let file = if is_compressed(&saved.path) { None } else { Snapshot::open(&saved.path).ok() };
        let is_own_url = |url: &str| self.own.peer_urls.iter().any(|own| own.raw() == url);
        let (revision, has_ids, has_url, kind) = if let Some(metadata) = &saved.metadata {
            let own = metadata.members.iter().find(|m| m.peer_urls.iter().any(|url| is_own_url(url)));
            let is_only = metadata.members.len() == 1 && own.is_some_and(|m| m.name == self.own.name.raw());
            let kind = if is_only { CopyKind::SnapshotOfOwnMember } else { CopyKind::Snapshot };
            let has_id = self.cluster_id.map(|id| metadata.cluster_id == Some(id));
            (metadata.revision, has_id, own.is_some(), kind)
        } else {
            let file = file.as_ref().filter(|file| file.trailer().is_some())?;
            let members = stored_members(file).ok()?;
            let has_id = self.own.id.map(|id| members.iter().any(|m| m.id == id));
            let has_url = members.iter().any(|m| m.has_peer_url(&self.own.peer_urls));
            (newest_revision(file).ok()?, has_id, has_url, CopyKind::Snapshot)
        };
        let is_current = self.is_accepted(saved)
            && has_ids == Some(true)
            && self.has_same_history(file.as_ref(), revision, saved.taken_at);
        (is_current || has_url).then(|| DataCopy {
            path: saved.path.clone(),
            written_at: saved.taken_at,
            revision,
            kind,
            is_current,
        })
    }
}

fn read_old_data(db: &Path) -> Option<DataCopy> {
    Some(DataCopy {
        path: db.to_owned(),
        revision: newest_revision(&Snapshot::open(db).ok()?).ok()?,
        written_at: modified_at(db)?,
        kind: CopyKind::OldData,
        is_current: false,
    })
}

/// Verifies the copies in the order in which a repair chooses them, up to the first valid one. A restore would refuse the others.
pub(super) fn remove_damaged_copies(
    evidence: &mut RepairEvidence,
    own_revision: Option<Revision>,
    reader: &mut DataReader,
) {
    while let Some(best) = evidence.best_copy() {
        let is_needed = own_revision.is_none_or(|own| best.is_current && best.revision > own);
        // Unpacking can take minutes.
        if !is_needed || is_compressed(&best.path) || !reader.is_damaged(&best.path) {
            return;
        }
        let damaged = best.clone();
        evidence.copies.retain(|copy| *copy != damaged);
        evidence.damaged_copies.push(damaged);
    }
}
