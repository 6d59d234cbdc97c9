//! Finds the copies of a member's data on this host, and decides which have the history of its cluster.
//! It only reads.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;

use super::reader::{DataReader, FileContents};
use crate::host::files::{entries, modified_at, resolve_unless_hung, responding_entries};
use crate::model::cluster::change::ClusterRecord;
use crate::model::host::repair::{CopyKind, DataCopy, OwnMember, PRIVATE_COPY, RepairEvidence, UnreadCopy};
use crate::model::text::printable;
use crate::model::{Bytes, ClusterId, Revision, UntrustedText};
use crate::os::files::with_suffix;
use crate::os::{Directory, mounts};
use crate::snapshot::{
    HistoryComparison, SavedSnapshot, Snapshot, check_directory, compare_history, is_compressed,
    is_in_memory, list, newest_revision, read_wal_ids, regular_files, stored_members, unpacked_size,
};

/// Unpacking this many bytes takes a few seconds.
pub(super) const MAX_UNPACKED_SIZE: u64 = 512 << 20;

/// The cluster to which a copy is compared.
pub(super) struct ClusterIdentity<'a> {
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) db: Option<&'a Snapshot>,
    pub(crate) own: &'a OwnMember,
    pub(super) remembered: Option<&'a ClusterRecord>,
    pub(crate) changed_at: Option<Timestamp>,
    /// Compressed snapshots are read up to this sum of bytes.
    pub(super) max_unpacked_size: u64,
}

/// The files that [`ClusterIdentity::find_copies`] has found. The newest of each list is first.
#[derive(Default)]
pub(super) struct FoundCopies {
    /// Snapshots from after a change that was not accepted are last.
    pub(super) usable: Vec<DataCopy>,
    pub(super) damaged: Vec<DataCopy>,
    pub(super) unread: Vec<UnreadCopy>,
}

impl ClusterIdentity<'_> {
    /// `replaced` are the db files that restores have moved aside, and `unused` are other db files.
    pub(super) fn find_copies(
        &self,
        snapshot_directories: &[PathBuf],
        replaced: &[PathBuf],
        unused: &[PathBuf],
        reader: &mut DataReader,
    ) -> FoundCopies {
        let mut found = FoundCopies::default();
        let (mut saved, mut unread) = (Vec::new(), Vec::new());
        for directory in snapshot_directories.iter().unique_by(|path| resolve_unless_hung(path)) {
            if let Err(hung) = mounts::check(directory) {
                found.unread.push(UnreadCopy {
                    path: directory.clone(),
                    written_at: None,
                    reason: printable(&hung.to_string()).into_owned(),
                    unpack_command: None,
                    is_unpacked: false,
                });
                continue;
            }
            let files = Directory::open(directory).and_then(|opened| regular_files(&opened));
            let (Ok(listing), Ok(files)) = (list(directory), files) else {
                unread.push(directory.clone());
                continue;
            };
            for (path, _) in files {
                if listing.snapshots.iter().all(|s| s.path != path) && reader.read_archive(&path).is_some() {
                    unread.push(path);
                }
            }
            saved.extend(listing.snapshots);
        }
        saved.sort_by_key(|snapshot| Reverse(snapshot.taken_at));
        let mut unpacked = 0_u64;
        for snapshot in &saved {
            let mut contents = None;
            if snapshot.metadata.is_none() {
                let size = unpacked_size(&snapshot.path).unwrap_or_default().0;
                if size <= self.max_unpacked_size - unpacked {
                    unpacked += size;
                    contents = reader.read_contents(&snapshot.path);
                }
                if contents.is_none() {
                    unread.push(snapshot.path.clone());
                }
            }
            let list = if snapshot.is_damaged { &mut found.damaged } else { &mut found.usable };
            list.extend(self.snapshot_copy(snapshot, contents));
        }
        found.usable.extend(replaced.iter().filter_map(|db| read_old_data(db)));
        found.usable.extend(unused.iter().filter_map(|db| self.database_copy(db)));
        found.usable.retain(|copy| copy.revision.0 > 1);
        let doubtful = saved.iter().filter(|s| !self.is_accepted(s)).map(|s| &s.path).collect_vec();
        found.usable.sort_by_key(|copy| (doubtful.contains(&&copy.path), Reverse(copy.written_at)));
        found.unread.extend(unread.into_iter().map(|path| unread_copy(path, reader)));
        found.unread.sort_by_key(|copy| Reverse(copy.written_at));
        found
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
        Some(DataCopy { is_current, has_same_id: has_id, ..copy })
    }

    /// Two clusters can have the same ids.
    fn has_same_history(&self, file: Option<&Snapshot>, revision: Revision, written_at: Timestamp) -> bool {
        let comparison = self.db.zip(file).and_then(|(db, file)| compare_history(db, file).ok());
        let is_of_earlier_history =
            self.remembered.is_some_and(|r| written_at < r.at && revision > r.revision);
        !is_of_earlier_history && !matches!(comparison, Some(HistoryComparison::DiffersAt(_)))
    }

    /// Returns `None` for a snapshot whose cluster never had this host.
    /// A file without metadata needs `contents`.
    fn snapshot_copy(&self, saved: &SavedSnapshot, contents: Option<FileContents>) -> Option<DataCopy> {
        // Unpacking takes as long as reading the whole file.
        let file = if is_compressed(&saved.path) { None } else { Snapshot::open(&saved.path).ok() };
        let own_urls = self.own.peer_urls.iter().map(UntrustedText::raw).collect_vec();
        let (revision, has_same_id, has_url, kind) = if let Some(metadata) = &saved.metadata {
            let own = metadata
                .members
                .iter()
                .find(|m| m.peer_urls.iter().any(|url| own_urls.contains(&url.as_str())));
            let is_only = metadata.members.len() == 1 && own.is_some_and(|m| m.name == self.own.name.raw());
            let kind = if is_only { CopyKind::SnapshotOfOwnMember } else { CopyKind::Snapshot };
            let has_id = self.cluster_id.is_some() && metadata.cluster_id == self.cluster_id;
            (metadata.revision, has_id, own.is_some(), kind)
        } else {
            let FileContents { revision, members, has_trailer } = contents?;
            let remembered = self.remembered.iter().flat_map(|cluster| &cluster.members);
            let ids = remembered.map(|(id, _)| *id).chain(self.own.id).collect_vec();
            let has_id = members.iter().any(|m| ids.contains(&m.id));
            let has_url = members.iter().any(|m| m.has_peer_url(&self.own.peer_urls));
            let kind = if has_trailer { CopyKind::Snapshot } else { CopyKind::OldData };
            (revision, has_id, has_url, kind)
        };
        // The job of another tool also saves the cluster that has started empty, which has the same ids.
        let is_after_loss = saved.metadata.is_none()
            && self.changed_at.is_some_and(|at| at < saved.taken_at)
            && Some(revision) <= self.own.data.revision();
        let is_current = has_same_id
            && !is_after_loss
            && self.is_accepted(saved)
            && self.has_same_history(file.as_ref(), revision, saved.taken_at);
        (is_current || has_url).then(|| DataCopy {
            path: saved.path.clone(),
            written_at: saved.taken_at,
            revision,
            kind,
            is_current,
            has_same_id,
            has_metadata: saved.metadata.is_some(),
            is_verified: saved.warning().is_none(),
            is_held: saved.is_held(),
            keys_without_lease: saved.keys_without_lease(),
        })
    }
}

fn unread_copy(path: PathBuf, reader: &mut DataReader) -> UnreadCopy {
    let written_at = modified_at(&path);
    let is_unpacked = written_at.is_some() && modified_at(&with_suffix(&path, ".db")) == written_at;
    let (reason, unpack_command) = match reader.read_archive(&path) {
        _ if is_unpacked => ("its first snapshot is unpacked".into(), None),
        Some(archive) => (archive.description, archive.unpack_command),
        None if written_at.is_some() => ("not readable".into(), None),
        None => ("missing, or not mounted".into(), None),
    };
    UnreadCopy { path, written_at, reason, unpack_command, is_unpacked }
}

/// Returns the first of `candidates` that is on a disk with space for the files in `sources`.
pub(super) fn directory_with_space(sources: &[&Path], candidates: &[PathBuf]) -> Option<PathBuf> {
    let files = sources.iter().flat_map(|path| entries(path)).filter_map(|file| file.metadata().ok());
    let size = Bytes(files.map(|stat| stat.len()).fold(0, u64::saturating_add));
    let found = candidates.iter().filter(|path| mounts::is_responding(path)).find(|path| {
        let space = check_directory(path).and_then(|space| space.check(path, size, "the copy"));
        path.is_dir() && space.is_ok() && !is_in_memory(path)
    });
    found.cloned()
}

/// Returns the db of each copy that this user has made before a start.
pub(super) fn private_copies(places: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let copies = places.iter().flat_map(|place| responding_entries(place)).filter(move |path| {
        path.file_stem().is_some_and(|name| name == PRIVATE_COPY)
            && path.symlink_metadata().is_ok_and(|stat| stat.is_dir() && stat.uid() == user)
    });
    copies.map(|path| path.join("member/snap/db"))
}

fn read_old_data(db: &Path) -> Option<DataCopy> {
    Some(DataCopy {
        path: db.to_owned(),
        revision: newest_revision(&Snapshot::open(db).ok()?).ok()?,
        written_at: modified_at(db)?,
        kind: CopyKind::OldData,
        is_current: false,
        has_same_id: false,
        has_metadata: false,
        is_verified: false,
        is_held: false,
        keys_without_lease: None,
    })
}

/// Verifies the files that a repair can offer, and counts their keys. A restore would refuse a damaged one.
pub(super) fn remove_damaged_copies(
    evidence: &mut RepairEvidence,
    own_revision: Option<Revision>,
    reader: &mut DataReader,
) {
    let mut read = Vec::new();
    while let Some(at) = next_copy_to_verify(evidence, own_revision, &read) {
        let copy = &mut evidence.copies[at];
        read.push(copy.path.clone());
        match reader.read_db(&copy.path) {
            Err(Some(_)) => evidence.damaged_copies.push(evidence.copies.remove(at)),
            Err(None) => copy.is_verified = false,
            Ok(db) => {
                copy.is_verified = true;
                copy.keys_without_lease = Some(db.keys_without_lease);
            }
        }
    }
}

/// Returns a position in `evidence.copies`. `read` are the files that were tried already.
fn next_copy_to_verify(
    evidence: &RepairEvidence,
    own_revision: Option<Revision>,
    read: &[PathBuf],
) -> Option<usize> {
    let mut offered = evidence.restore_candidates();
    let has_newer_file = evidence.best_current_copy().map(|copy| copy.revision) > own_revision;
    if own_revision.is_some() && !has_newer_file {
        offered = evidence.alternatives_to_own_db();
    }
    for copy in offered {
        // There can be many held files, and each hold has counted the keys.
        let is_counted = copy.is_held && Some(copy) != evidence.best_copy();
        // Unpacking can take minutes.
        let is_too_large = unpacked_size(&copy.path).is_some_and(|size| size.0 > MAX_UNPACKED_SIZE);
        if !is_counted && !is_too_large && !read.contains(&copy.path) {
            return evidence.copies.iter().position(|other| other == copy);
        }
    }
    None
}
