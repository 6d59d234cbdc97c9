//! Compares a new snapshot with the files at its target. The result is the input of `placement.rs`.
//! It only reads.

use std::path::{Path, PathBuf};

use jiff::Timestamp;

use super::data_loss::{DataLoss, has_other_history};
use super::hold::Hold;
use super::identity::is_of_cluster;
use super::listing::SavedSnapshot;
use super::metadata::SnapshotMetadata;
use super::placement::{ExistingData, ExistingFile, HoldPolicy, Placement, TargetFacts, decide};
use crate::model::text::hex;
use crate::model::{MemberId, Revision};
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::contents::history::{HistoryComparison, compare_history, current_revision};
use crate::snapshot::contents::members::stored_members;
use crate::snapshot::verify::checks::{VerifyDepth, verify_file};

/// The search among the snapshots of other tools opens at most so many. Some must be unpacked.
const MAX_OTHER_FILES: usize = 5;

/// Opens a file at the target. Returns `None` if it cannot be read as a snapshot.
type OpenFile<'a> = &'a dyn Fn(&Path) -> Option<Snapshot>;

/// A verified snapshot that is about to get its name at a target.
pub struct NewSnapshot<'a> {
    pub file: &'a Snapshot,
    /// The name at the target.
    pub path: &'a Path,
    /// `None` for a copy of another tool's snapshot.
    pub metadata: Option<SnapshotMetadata>,
    /// `None` after a fast verification.
    pub keys_without_lease: Option<u64>,
    pub origin: SnapshotOrigin<'a>,
    pub hold_policy: HoldPolicy,
}

/// Where a new snapshot comes from. That decides how a lag is told from a data loss.
#[derive(Clone, Copy)]
pub enum SnapshotOrigin<'a> {
    /// A member has just sent it. The function asks the leader for its revision.
    Member(&'a (dyn Fn() -> Option<Revision> + Sync)),
    /// A copy of a file, which can be older than the files at the target.
    File { taken_at: Timestamp },
}

impl NewSnapshot<'_> {
    /// Decides what happens to the files at the target.
    ///
    /// `saved` are the snapshots there, the newest first, and any file with the name of the new one.
    pub fn place(&self, saved: &[SavedSnapshot], open: OpenFile<'_>) -> Placement {
        let earlier_losses = self.count_earlier_losses(saved);
        let facts = TargetFacts {
            earlier_losses,
            last_before_loss: self.find_last_before_loss(saved, open, earlier_losses.saturating_add(1)),
            path: self.path.to_owned(),
            existing: self.compare_existing_file(saved, open),
        };
        decide(&facts, self.hold_policy)
    }

    /// Returns the metadata to store at the target.
    pub fn metadata_at_target(&self, placement: &Placement) -> Option<SnapshotMetadata> {
        let mut metadata = self.metadata.clone()?;
        metadata.loss_count = metadata.loss_count.max(placement.loss_count);
        metadata.keys_without_lease = self.keys_without_lease;
        Some(metadata)
    }

    /// Returns the last snapshot of the cluster that has a metadata file.
    pub fn previous<'s>(&self, saved: &'s [SavedSnapshot]) -> Option<&'s SavedSnapshot> {
        saved.iter().filter(|s| self.is_successor_of(s)).max_by_key(|s| (s.position(), s.taken_at))
    }

    /// Returns whether the metadata files suggest a data loss, which only the data of `old` can prove.
    pub fn needs_data_of(&self, old: &SavedSnapshot) -> bool {
        self.has_counted_loss_after(old) || current_revision(self.file) < old.revision()
    }

    /// The operator may have removed the snapshots after a held one, so the holds count too.
    fn count_earlier_losses(&self, saved: &[SavedSnapshot]) -> u32 {
        let mut count = self.previous(saved).map_or(0, SavedSnapshot::loss_count);
        let Some(metadata) = &self.metadata else { return count };
        for old in saved.iter().filter(|s| self.is_earlier(s)) {
            if let Some(hold) = old.hold_in_cluster_of(metadata) {
                count = count.max(hold.loss_number);
            }
        }
        count
    }

    /// Compares the new snapshot with the previous one of etcdtop, and with later ones of other tools.
    /// Both count, because another tool may have saved the cluster before or after its data loss.
    fn find_last_before_loss(
        &self,
        saved: &[SavedSnapshot],
        open: OpenFile<'_>,
        loss_number: u32,
    ) -> Vec<(PathBuf, Hold)> {
        let mut found = Vec::new();
        let previous = self.previous(saved);
        if let Some(previous) = previous {
            found.extend(self.hold_for_loss(previous, open(&previous.path).as_ref(), loss_number));
        }

        // A file from another directory has the loss count of that directory, so the time counts too.
        let latest = saved.iter().filter(|s| self.is_successor_of(s)).max_by_key(|s| s.taken_at);
        if let (Some(latest), Some(previous)) = (latest, previous)
            && latest.loss_count() != previous.loss_count()
        {
            found.extend(self.hold_for_loss(latest, open(&latest.path).as_ref(), loss_number));
        }

        // Only a known data loss is a reason to look further back than the newest file of another tool.
        let depth = if found.is_empty() { 1 } else { MAX_OTHER_FILES };
        for (old, file) in self.open_files_of_other_tools(saved, open, latest).take(depth) {
            if let Some(hold) = self.hold_for_loss(old, Some(&file), loss_number) {
                found.push(hold);
                break;
            }
        }
        found
    }

    /// Opens the snapshots of the cluster that other tools have saved since `latest`, the newest first.
    fn open_files_of_other_tools<'s>(
        &'s self,
        saved: &'s [SavedSnapshot],
        open: OpenFile<'s>,
        latest: Option<&'s SavedSnapshot>,
    ) -> impl Iterator<Item = (&'s SavedSnapshot, Snapshot)> {
        saved
            .iter()
            .filter(|s| s.metadata.is_none() && self.is_earlier(s))
            .filter(move |s| latest.is_none_or(|latest| latest.taken_at <= s.taken_at))
            .take(MAX_OTHER_FILES)
            .filter_map(move |s| Some((s, open(&s.path)?)))
            .filter(|(_, file)| file.trailer().is_some() && is_of_cluster(file, &self.members(), None))
    }

    /// Returns `None` if the new snapshot has lost no data of `old`, or if `old` is held already.
    fn hold_for_loss(
        &self,
        old: &SavedSnapshot,
        file: Option<&Snapshot>,
        loss_number: u32,
    ) -> Option<(PathBuf, Hold)> {
        if old.hold.is_some() {
            return None;
        }
        let loss = self.find_loss(old, file)?;
        let sha256 = match &old.metadata {
            Some(metadata) => metadata.sha256.clone(),
            None => hex(file?.trailer()?),
        };
        let cluster = old.metadata.as_ref().or(self.metadata.as_ref()).map(SnapshotMetadata::cluster);
        let (cluster_id, cluster_name) = cluster.unwrap_or_default();
        let hold = Hold {
            sha256,
            size: old.size,
            cluster_id,
            cluster_name,
            loss_number,
            loss,
            revision: revision_of(old, file),
            keys_without_lease: count_keys(old, file),
        };
        Some((old.path.clone(), hold))
    }

    fn find_loss(&self, old: &SavedSnapshot, file: Option<&Snapshot>) -> Option<DataLoss> {
        let before = revision_of(old, file);
        let after = current_revision(self.file);
        let is_other_history = file.is_some_and(|file| has_other_history(file, self.file));
        if after < before {
            let is_lag = !is_other_history && self.has_lag(old, file, before);
            return if is_lag { None } else { Some(DataLoss::Revision { before, after }) };
        }
        if is_other_history {
            return Some(DataLoss::History { before, after });
        }
        // A fast verification must not read the old file either.
        let keys = self.keys_without_lease?;
        DataLoss::from_keys(count_keys(old, file)?, keys)
    }

    /// Returns whether the cluster may still have the revision of `old`, which the new snapshot lacks.
    fn has_lag(&self, old: &SavedSnapshot, file: Option<&Snapshot>, revision: Revision) -> bool {
        // The others may have compacted every revision that this member has.
        if self.metadata.as_ref().is_some_and(|metadata| metadata.has_no_leader) {
            return true;
        }
        match self.origin {
            SnapshotOrigin::Member(leader_revision) => {
                if let Some(of_leader) = leader_revision() {
                    return of_leader >= revision;
                }
            }
            SnapshotOrigin::File { .. } => {
                if self.has_counted_loss_after(old) {
                    return false;
                }
            }
        }
        file.is_some_and(|file| compare_history(file, self.file) == Ok(HistoryComparison::Same))
    }

    /// Returns whether the directory of the original has had a data loss since `old`.
    fn has_counted_loss_after(&self, old: &SavedSnapshot) -> bool {
        self.metadata.as_ref().is_some_and(|metadata| metadata.loss_count > old.loss_count())
    }

    fn compare_existing_file(&self, saved: &[SavedSnapshot], open: OpenFile<'_>) -> ExistingFile {
        let Some(old) = saved.iter().find(|s| s.path == self.path) else { return ExistingFile::Missing };
        if old.is_held() {
            return ExistingFile::Held;
        }
        let Some(file) = open(&old.path) else { return ExistingFile::Unreadable };
        if file.trailer().is_none() {
            return ExistingFile::DbFile;
        }
        if !self.is_of_cluster_of_file(old, &file) {
            return ExistingFile::OtherCluster;
        }
        let data = if current_revision(&file) > current_revision(self.file) {
            ExistingData::Newer
        } else if let Some(loss) = self.find_loss(old, Some(&file)) {
            ExistingData::Lost(loss)
        } else {
            ExistingData::Continued
        };
        let has_trusted_count = self.is_successor_of(old) && old.is_verified();
        let loss_count = if has_trusted_count { Some(old.loss_count()) } else { None };
        ExistingFile::SameCluster { data, loss_count }
    }

    fn is_of_cluster_of_file(&self, old: &SavedSnapshot, file: &Snapshot) -> bool {
        let Some(metadata) = &old.metadata else { return is_of_cluster(file, &self.members(), None) };
        if self.is_of_same_cluster(metadata) {
            return true;
        }
        // A context can get a new name.
        self.metadata.as_ref().is_some_and(|new| new.cluster_id == metadata.cluster_id)
            && compare_history(file, self.file) == Ok(HistoryComparison::Same)
    }

    /// Returns whether `old` is a usable, earlier snapshot of the cluster, according to its metadata file.
    fn is_successor_of(&self, old: &SavedSnapshot) -> bool {
        !old.is_damaged
            && self.is_earlier(old)
            && old.metadata.as_ref().is_some_and(|m| self.is_of_same_cluster(m))
    }

    fn is_earlier(&self, old: &SavedSnapshot) -> bool {
        match self.origin {
            SnapshotOrigin::Member(_) => true,
            SnapshotOrigin::File { taken_at } => old.taken_at < taken_at,
        }
    }

    fn is_of_same_cluster(&self, old: &SnapshotMetadata) -> bool {
        let (id, name) = old.cluster();
        match &self.metadata {
            Some(new) => new.is_of_cluster(id, &name),
            None => self.members().iter().any(|id| old.members.iter().any(|m| m.id == Some(*id))),
        }
    }

    fn members(&self) -> Vec<MemberId> {
        stored_members(self.file).unwrap_or_default().iter().map(|m| m.id).collect()
    }
}

/// Uses the metadata if the file is not open, as on a remote.
fn revision_of(saved: &SavedSnapshot, file: Option<&Snapshot>) -> Revision {
    file.map_or(saved.revision(), current_revision)
}

/// Returns the number of keys without a lease. Reads the whole file if its metadata does not have it.
fn count_keys(saved: &SavedSnapshot, file: Option<&Snapshot>) -> Option<u64> {
    if let Some(keys) = saved.keys_without_lease() {
        return Some(keys);
    }
    let report = verify_file(file?, VerifyDepth::Status).ok()?;
    if report.damages.is_empty() { Some(report.keys_without_lease) } else { None }
}
