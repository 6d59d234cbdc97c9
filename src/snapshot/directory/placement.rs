//! Decides what a new snapshot means for the files at its target: which one is held, and which one is
//! replaced. It changes nothing, so that a directory and a remote of rclone follow the same rule.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;

use super::data_drop::{DataDrop, has_other_history};
use super::hold::Hold;
use super::identity::{find_alternating, is_of_cluster};
use super::listing::SavedSnapshot;
use super::metadata::SnapshotMetadata;
use crate::model::text::hex;
use crate::model::{MemberId, Revision};
use crate::os::files::with_suffix;
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::contents::history::{HistoryComparison, compare_history, current_revision};
use crate::snapshot::contents::members::stored_members;
use crate::snapshot::verify::checks::{VerifyDepth, verify_file};

/// Besides the held file with the most keys, a cluster keeps so many of the latest ones.
const LATEST_HOLDS: usize = 2;
/// The search among the snapshots of other tools opens at most so many. Some must be unpacked.
const MAX_OTHER_FILES: usize = 5;

/// A verified snapshot that is about to get its name at a target.
pub struct NewSnapshot<'a> {
    pub file: &'a Snapshot,
    /// The name at the target.
    pub path: &'a Path,
    /// `None` for a copy of another tool's snapshot.
    pub metadata: Option<SnapshotMetadata>,
    pub keys_without_lease: Option<u64>,
    pub origin: SnapshotOrigin<'a>,
}

/// Where a new snapshot comes from. That decides how a lag is told from a drop.
#[derive(Clone, Copy)]
pub enum SnapshotOrigin<'a> {
    /// A member has just sent it. The function asks the leader for its revision.
    Member(&'a (dyn Fn() -> Option<Revision> + Sync)),
    /// A copy of a file, which can be older than the files at the target.
    File { taken_at: Timestamp },
}

/// The result of [`NewSnapshot::place`].
#[derive(Debug, Default)]
pub struct Placement {
    /// The metadata to store with the new snapshot.
    pub metadata: Option<SnapshotMetadata>,
    /// The files to hold, by their present names. It is empty without a drop.
    pub new_holds: Vec<(PathBuf, Hold)>,
    /// The files whose hold ends, because a later held file has about as many keys, or more.
    pub ended_holds: Vec<PathBuf>,
    pub old_file: OldFile,
    /// Whether the target has no earlier snapshot of the cluster.
    pub is_first: bool,
}

/// What happens to a file that has the name of the new snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OldFile {
    #[default]
    Replace,
    /// Rename it to `FILE.held-N`.
    Hold,
    /// Rename it to `FILE.kept-N`, for this reason.
    Keep(&'static str),
}

impl OldFile {
    /// Returns the first free name to which the old file can be renamed.
    pub fn free_name(self, file: &Path, is_taken: impl Fn(&Path) -> bool) -> PathBuf {
        let word = if self == Self::Hold { "held" } else { "kept" };
        let mut names = (1..u32::MAX).map(|n| with_suffix(file, &format!(".{word}-{n}")));
        names.find(|name| !is_taken(name)).unwrap_or_default()
    }

    /// Returns whether a save would have replaced this file without its hold. It is removed with the hold.
    pub fn is_renamed_for_hold(file: &Path) -> bool {
        file.extension().is_some_and(|extension| extension.as_encoded_bytes().starts_with(b"held-"))
    }
}

impl NewSnapshot<'_> {
    /// `saved` are the snapshots at the target, the newest first, and any file with the name of the new one.
    /// `open` returns `None` for a file that cannot be read.
    pub fn place(&self, saved: &[SavedSnapshot], open: &dyn Fn(&Path) -> Option<Snapshot>) -> Placement {
        let earlier_drops = self.count_drops(saved);
        let drop_number = earlier_drops.saturating_add(1);
        let new_holds = self.find_holds(saved, open, drop_number);
        let drop_count = if new_holds.is_empty() { earlier_drops } else { drop_number };
        let mut ended_holds = Vec::new();
        if !new_holds.is_empty() {
            // A damaged file cannot stand in for another one.
            let usable = saved.iter().filter(|s| !s.is_damaged);
            let old_holds = usable.filter_map(|s| Some((&s.path, self.own_hold(s)?)));
            let latest_first = new_holds.iter().rev().map(|(path, hold)| (path, hold));
            ended_holds = surplus_holds(latest_first.chain(old_holds));
            let alternating = find_alternating(saved, open);
            ended_holds.retain(|path| !alternating.contains(path));
        }
        let mut metadata = self.metadata.clone();
        if let Some(metadata) = &mut metadata {
            metadata.drop_count = metadata.drop_count.max(drop_count);
            metadata.keys_without_lease = self.keys_without_lease;
        }
        let old_file = match saved.iter().find(|s| s.path == self.path) {
            None => OldFile::Replace,
            Some(old) if old.hold.is_some() && !ended_holds.contains(&old.path) => OldFile::Hold,
            Some(old) if new_holds.iter().any(|(path, _)| *path == old.path) => OldFile::Hold,
            Some(old) => self.reason_to_keep(old, open, drop_count).map_or(OldFile::Replace, OldFile::Keep),
        };
        ended_holds.retain(|path| path != self.path);
        Placement { metadata, new_holds, ended_holds, old_file, is_first: self.previous(saved).is_none() }
    }

    /// Returns how many drops the cluster has had at the target, before the new snapshot.
    fn count_drops(&self, saved: &[SavedSnapshot]) -> u32 {
        let holds = saved.iter().filter(|s| self.is_earlier(s)).filter_map(|s| self.own_hold(s));
        let of_previous = self.previous(saved).map_or(0, SavedSnapshot::drop_count);
        holds.map(|hold| hold.drop_number).fold(of_previous, u32::max)
    }

    fn own_hold<'s>(&self, old: &'s SavedSnapshot) -> Option<&'s Hold> {
        old.hold_in_cluster_of(self.metadata.as_ref()?)
    }

    /// Returns the last snapshot of the cluster that has a metadata file.
    pub fn previous<'s>(&self, saved: &'s [SavedSnapshot]) -> Option<&'s SavedSnapshot> {
        saved.iter().filter(|s| self.is_successor_of(s)).max_by_key(|s| (s.position(), s.taken_at))
    }

    /// Returns whether `old` is a usable, earlier snapshot of the cluster, according to its metadata file.
    fn is_successor_of(&self, old: &SavedSnapshot) -> bool {
        !old.is_damaged
            && self.is_earlier(old)
            && old.metadata.as_ref().is_some_and(|m| self.is_of_same_cluster(m))
    }

    /// Another tool may have saved the cluster after its drop.
    /// So the previous snapshot of etcdtop is always compared, and later ones of other tools too.
    fn find_holds(
        &self,
        saved: &[SavedSnapshot],
        open: &dyn Fn(&Path) -> Option<Snapshot>,
        drop_number: u32,
    ) -> Vec<(PathBuf, Hold)> {
        // A file from another directory has the drop count of that directory, so the time counts too.
        let latest = saved.iter().filter(|s| self.is_successor_of(s)).max_by_key(|s| s.taken_at);
        let mut holds = Vec::new();
        for old in self.previous(saved).into_iter().chain(latest).unique_by(|s| s.drop_count()) {
            holds.extend(self.hold_if_dropped(old, open(&old.path).as_ref(), drop_number));
        }
        let of_other_tools = saved.iter().filter(|s| s.metadata.is_none() && self.is_earlier(s));
        let later = of_other_tools.filter(|s| latest.is_none_or(|latest| latest.taken_at <= s.taken_at));
        for old in later.take(MAX_OTHER_FILES) {
            let Some(file) = open(&old.path) else { continue };
            if file.trailer().is_none() || !is_of_cluster(&file, &self.members(), None) {
                continue;
            }
            if let Some(hold) = self.hold_if_dropped(old, Some(&file), drop_number) {
                holds.push(hold);
                break;
            }
            // Only a known drop is a reason to look further back.
            if holds.is_empty() {
                break;
            }
        }
        holds
    }

    fn hold_if_dropped(
        &self,
        old: &SavedSnapshot,
        file: Option<&Snapshot>,
        drop_number: u32,
    ) -> Option<(PathBuf, Hold)> {
        if old.hold.is_some() {
            return None;
        }
        let drop = self.find_drop(old, file)?;
        let sha256 = match &old.metadata {
            Some(metadata) => metadata.sha256.clone(),
            None => hex(file?.trailer()?),
        };
        let cluster = old.metadata.as_ref().or(self.metadata.as_ref()).map(SnapshotMetadata::cluster);
        let (cluster_id, cluster_name) = cluster.unwrap_or_default();
        let keys_without_lease = count_keys(old, file);
        let hold =
            Hold { sha256, size: old.size, cluster_id, cluster_name, drop_number, drop, keys_without_lease };
        Some((old.path.clone(), hold))
    }

    fn find_drop(&self, old: &SavedSnapshot, file: Option<&Snapshot>) -> Option<DataDrop> {
        let before = file.map_or(old.revision(), current_revision);
        let after = current_revision(self.file);
        let is_other_history = file.is_some_and(|file| has_other_history(file, self.file));
        if after < before {
            let is_lag = !is_other_history && self.has_lag(old, file, before);
            return if is_lag { None } else { Some(DataDrop::Revision { before, after }) };
        }
        if is_other_history {
            return Some(DataDrop::History { before, after });
        }
        // A fast verification must not read the old file either.
        let keys = self.keys_without_lease?;
        DataDrop::from_keys(count_keys(old, file), Some(keys))
    }

    /// Returns whether the cluster may still have the revision of `old`, which the new snapshot lacks.
    fn has_lag(&self, old: &SavedSnapshot, file: Option<&Snapshot>, revision: Revision) -> bool {
        match self.origin {
            SnapshotOrigin::Member(leader_revision) => {
                if let Some(of_leader) = leader_revision() {
                    return of_leader >= revision;
                }
            }
            SnapshotOrigin::File { .. } if self.has_seen_drop_after(old) => return false,
            SnapshotOrigin::File { .. } => {}
        }
        file.is_some_and(|file| compare_history(file, self.file) == Ok(HistoryComparison::Same))
    }

    /// Returns whether the directory of the original has had a drop since `old`.
    fn has_seen_drop_after(&self, old: &SavedSnapshot) -> bool {
        self.metadata.as_ref().is_some_and(|metadata| metadata.drop_count > old.drop_count())
    }

    /// Returns whether the metadata files suggest a drop, which only the data of `old` can prove.
    pub fn needs_data_of(&self, old: &SavedSnapshot) -> bool {
        self.has_seen_drop_after(old) || current_revision(self.file) < old.revision()
    }

    /// Says why the new snapshot must not replace a file that is not held.
    fn reason_to_keep(
        &self,
        old: &SavedSnapshot,
        open: &dyn Fn(&Path) -> Option<Snapshot>,
        drop_count: u32,
    ) -> Option<&'static str> {
        let Some(file) = open(&old.path) else { return Some("it cannot be read as a snapshot") };
        if file.trailer().is_none() {
            return Some("it is a db file, not a snapshot");
        }
        // Names such as `monday.db` come back after a drop. The last file before it is held.
        if self.is_successor_of(old) && old.is_verified() && old.drop_count() < drop_count {
            return None;
        }
        let is_same_cluster = match &old.metadata {
            Some(metadata) if self.is_of_same_cluster(metadata) => true,
            // A context can get a new name.
            Some(metadata) => {
                self.metadata.as_ref().is_some_and(|new| new.cluster_id == metadata.cluster_id)
                    && compare_history(&file, self.file) == Ok(HistoryComparison::Same)
            }
            None => is_of_cluster(&file, &self.members(), None),
        };
        if !is_same_cluster {
            Some("it is of another cluster")
        } else if current_revision(&file) > current_revision(self.file) {
            Some("it has a higher revision")
        } else if self.find_drop(old, Some(&file)).is_some() {
            Some("it has data that the new snapshot lacks")
        } else {
            None
        }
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

/// Returns the number of keys without a lease. Reads the whole file if its metadata does not have it.
fn count_keys(saved: &SavedSnapshot, file: Option<&Snapshot>) -> Option<u64> {
    if let Some(keys) = saved.metadata.as_ref().and_then(|metadata| metadata.keys_without_lease) {
        return Some(keys);
    }
    let report = verify_file(file?, VerifyDepth::Status).ok()?;
    report.damages.is_empty().then_some(report.keys_without_lease)
}

/// Returns the held files of a cluster that a later one can stand in for, because it has at least nine tenths
/// as many keys. The file with the most keys and the latest others always stay.
fn surplus_holds<'a>(holds: impl Iterator<Item = (&'a PathBuf, &'a Hold)>) -> Vec<PathBuf> {
    // A file whose keys could not be counted may be the fullest.
    let counted = holds.filter_map(|(path, hold)| Some((path, hold.drop_number, hold.keys_without_lease?)));
    let latest_first = counted.sorted_by_key(|(_, number, _)| Reverse(*number)).collect_vec();
    let fullest = latest_first.iter().position_max_by_key(|(_, _, keys)| *keys);
    let latest = (0..latest_first.len()).filter(|at| Some(*at) != fullest).take(LATEST_HOLDS).collect_vec();
    let mut surplus = Vec::new();
    let mut most_later_keys = 0;
    for (at, (path, _, keys)) in latest_first.into_iter().enumerate() {
        if Some(at) == fullest || latest.contains(&at) || most_later_keys < keys - keys / 10 {
            most_later_keys = most_later_keys.max(keys);
        } else {
            surplus.push(path.clone());
        }
    }
    surplus
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Bytes;

    #[test]
    fn hold_ends_only_for_a_later_one_with_nine_tenths_of_its_keys() {
        // The keys of each held file, the oldest first, and the numbers of the holds that end.
        for (keys, ended) in [
            (&[2_000, 800, 1, 1][..], &[][..]),
            (&[2_000, 800, 1, 1, 1], &[2]),
            (&[2_000, 800, 719, 1], &[]),
            (&[2_000, 800, 720, 1], &[1]),
            (&[2_000, 800, 720, 650, 1], &[2]),
            (&[5, 6, 7, 8], &[0]),
            (&[0, 0, 0, 0], &[1]),
        ] {
            let hold = |(drop_number, keys): (u32, &u64)| {
                let hold = Hold {
                    sha256: String::new(),
                    size: Bytes(0),
                    cluster_id: None,
                    cluster_name: String::new(),
                    drop_number,
                    drop: DataDrop::Keys { before: *keys, after: 0 },
                    keys_without_lease: Some(*keys),
                };
                (PathBuf::from(drop_number.to_string()), hold)
            };
            let holds = (0..).zip(keys).map(hold).collect_vec();
            let expected = ended.iter().map(|at: &usize| holds[*at].0.clone()).collect_vec();
            assert_eq!(surplus_holds(holds.iter().map(|(path, hold)| (path, hold))), expected, "{keys:?}");
        }
    }
}
