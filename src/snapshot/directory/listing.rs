//! Lists the snapshots in a directory.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::hold::{HeldSnapshot, Hold};
use super::metadata::{SnapshotMetadata, Verification, is_in_future};
use super::placement::OldFile;
use crate::model::{Bytes, ClusterId, Revision};
use crate::os::Directory;
use crate::os::files::directory_of;
use crate::snapshot::bbolt::compression::{Compression, has_snapshot_header};
use crate::snapshot::bbolt::file::TRAILER_SIZE;

/// What is known about a snapshot file without reading its pages.
#[allow(clippy::struct_excessive_bools)] // independent facts, which recordings store by name
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSnapshot {
    pub path: PathBuf,
    pub size: Bytes,
    /// The time comes from the metadata file.
    /// It is the modification time if there is none, or if its time is in the future.
    pub taken_at: Timestamp,
    pub metadata: Option<SnapshotMetadata>,
    /// Reason why the snapshot does not count as verified.
    pub problem: Option<String>,
    /// `problem` proves that the file is damaged. Other files may be good, so they are not removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// A verified file is newer than its metadata file. It may still be good, so retention verifies it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_modified: bool,
    /// Shows later whether the file is still the same.
    pub stamp: FileStamp,
    /// Another cluster has the same cluster id, and this snapshot is of that one: see `identity.rs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_other_cluster: bool,
    /// Another tool has saved the snapshot, so it has no metadata file. It was found to be of this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// Two clusters with one id have saved in turn at the time of this snapshot: see `identity.rs`.
    #[serde(skip)]
    pub has_shared_id: bool,
    /// Set if the snapshot is the last one before a data loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// Its hold file exists, but cannot be read.
    #[serde(skip)]
    pub has_unreadable_hold: bool,
}

/// A stamp has the device, the inode, and the modification time in nanoseconds.
pub type FileStamp = (u64, u64, i128);

impl SavedSnapshot {
    /// Says why the user should not rely on the snapshot now.
    pub fn warning(&self) -> Option<&str> {
        self.problem
            .as_deref()
            .or(self.is_modified.then_some("changed after it was verified: verify it again"))
    }

    /// Returns whether the snapshot was verified when it was saved or later, and has not changed since.
    pub(crate) const fn is_verified(&self) -> bool {
        self.metadata.is_some() && self.problem.is_none()
    }

    /// Returns whether only the operator may remove the file.
    pub(crate) fn is_held(&self) -> bool {
        // A full disk or a crash can leave a renamed file without its hold file.
        self.hold.is_some() || self.has_unreadable_hold || OldFile::is_renamed_for_hold(&self.path)
    }

    /// Returns the number of earlier data losses and the revision. Unlike a clock, this pair never goes back.
    pub(super) fn position(&self) -> (u32, Revision) {
        (self.loss_count(), self.revision())
    }

    /// Returns 0 without a metadata file.
    pub(super) fn loss_count(&self) -> u32 {
        self.metadata.as_ref().map_or(0, |m| m.loss_count)
    }

    /// Returns 0 without a metadata file.
    pub(super) fn revision(&self) -> Revision {
        self.metadata.as_ref().map_or(Revision(0), |m| m.revision)
    }

    /// Returns the hold, if this snapshot is of the same cluster as `other`.
    pub(crate) fn hold_in_cluster_of(&self, other: &SnapshotMetadata) -> Option<&Hold> {
        self.hold.as_ref().filter(|hold| other.is_of_cluster(hold.cluster_id, &hold.cluster_name))
    }

    /// Returns `None` if neither a verification nor a hold has counted them.
    pub(crate) fn keys_without_lease(&self) -> Option<u64> {
        let of_hold = self.hold.as_ref().and_then(|hold| hold.keys_without_lease);
        of_hold.or(self.metadata.as_ref().and_then(|metadata| metadata.keys_without_lease))
    }

    fn known_cluster_id(&self) -> Option<ClusterId> {
        self.metadata.as_ref().map_or(self.cluster_id, |m| m.cluster_id)
    }

    pub(crate) fn is_after_change(&self) -> bool {
        self.metadata.as_ref().is_some_and(|m| m.is_after_change)
    }
}

/// The result of [`list`]. Files that another user may have planted are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryListing {
    /// The newest snapshot comes first.
    #[serde(default)]
    pub snapshots: Vec<SavedSnapshot>,
    /// Unfinished snapshots: another process is writing them, or was killed.
    #[serde(default)]
    pub partial_files: Vec<PathBuf>,
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|e| e == extension)
}

/// Finds snapshots by their names and by their first bytes. Of those with a metadata file it reads only the
/// last bytes: as long as the size and the checksum have not changed, the metadata file is trusted.
pub fn list(directory: &Path) -> io::Result<DirectoryListing> {
    list_in(&Directory::open(directory)?)
}

pub(super) fn list_in(directory: &Directory) -> io::Result<DirectoryListing> {
    let mut listing = DirectoryListing::default();
    for (path, stat) in regular_files(directory)? {
        // Browsers and other programs also write `.part` files.
        if has_extension(&path, "part") && has_extension(&path.with_extension(""), "db") {
            listing.partial_files.push(path);
        } else if has_extension(&path, "db")
            || matches!(SnapshotMetadata::read_in(directory, &path), Ok(Some(_)))
            || !has_extension(&path, "part")
                && directory.open_file(&path).is_ok_and(|file| has_snapshot_header(&file))
        {
            listing.snapshots.push(read_saved(directory, path, &stat));
        }
    }
    listing.snapshots.sort_by(|a, b| (b.taken_at, &b.path).cmp(&(a.taken_at, &a.path)));
    listing.partial_files.sort();
    Ok(listing)
}

/// Returns each regular file once, except those that another user may have planted.
/// Such a file could push real snapshots out of the retention, or be advised for a restore.
pub fn regular_files(directory: &Directory) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let mut files = Vec::new();
    let mut links = Vec::new();
    for path in directory.entries()? {
        let Some(stat) = directory.metadata(&path).ok().filter(fs::Metadata::is_file) else { continue };
        if directory.has_regular_file(&path) {
            files.push((path, stat));
        } else {
            links.push((path, stat));
        }
    }
    for (path, target) in links {
        // Retention would count a link such as `latest.db` as a second snapshot, and could remove its target.
        if !files.iter().any(|(_, stat)| stat.dev() == target.dev() && stat.ino() == target.ino()) {
            files.push((path, target));
        }
    }
    Ok(files)
}

/// Reads the state of a single snapshot, as [`list`] does for all of a directory.
pub fn read_snapshot(path: PathBuf) -> io::Result<SavedSnapshot> {
    read_snapshot_in(&Directory::from_file(&path)?, path)
}

pub(super) fn read_snapshot_in(directory: &Directory, path: PathBuf) -> io::Result<SavedSnapshot> {
    let stat = directory.metadata(&path)?;
    Ok(read_saved(directory, path, &stat))
}

fn read_saved(directory: &Directory, path: PathBuf, stat: &fs::Metadata) -> SavedSnapshot {
    let modified_at = stat.modified().ok().and_then(|t| Timestamp::try_from(t).ok());
    let stamp = (stat.dev(), stat.ino(), modified_at.map_or(0, Timestamp::as_nanosecond));
    let (metadata, mut problem) = match SnapshotMetadata::read_in(directory, &path) {
        Ok(Some(metadata)) => {
            let problem =
                directory.open_file(&path).and_then(|file| find_problem(&file, stat.len(), &metadata));
            let problem =
                problem.unwrap_or_else(|e| Some(FileProblem::Unverified(format!("it cannot be read: {e}"))));
            (Some(metadata), problem)
        }
        Ok(None) => (None, Some(FileProblem::Unverified("not verified: it has no metadata file".to_owned()))),
        Err(reason) => {
            let file = SnapshotMetadata::path_of(&path);
            (None, Some(FileProblem::Unverified(format!("its metadata file {}: {reason}", file.display()))))
        }
    };
    let hold = Hold::read(directory, &path);
    if let Err(e) = &hold {
        problem = Some(FileProblem::Unverified(format!("its hold cannot be read: {e}")));
    }
    let is_damaged = matches!(problem, Some(FileProblem::Damaged(_)));
    let problem = problem.map(|(FileProblem::Damaged(text) | FileProblem::Unverified(text))| text);
    // Otherwise a clock that was wrong once would make it the newest snapshot for a long time.
    let taken_at = metadata.as_ref().map(|m| m.taken_at).filter(|at| !is_in_future(*at));
    let taken_at = taken_at.or(modified_at.filter(|at| !is_in_future(*at))).unwrap_or(Timestamp::UNIX_EPOCH);
    let size = Bytes(stat.len());
    let is_modified = problem.is_none() && SnapshotMetadata::is_older_than(directory, &path);
    SavedSnapshot {
        path,
        size,
        taken_at,
        metadata,
        problem,
        is_damaged,
        is_modified,
        stamp,
        has_unreadable_hold: hold.is_err(),
        hold: hold.unwrap_or_default(),
        ..SavedSnapshot::default()
    }
}

/// Why a snapshot does not count as verified.
enum FileProblem {
    Damaged(String),
    /// The file may be good.
    Unverified(String),
}

fn find_problem(file: &fs::File, size: u64, metadata: &SnapshotMetadata) -> io::Result<Option<FileProblem>> {
    use FileProblem::{Damaged, Unverified};
    let expected = metadata.size.0.saturating_add(TRAILER_SIZE as u64);
    let is_compressed = size != expected && Compression::detect(file)?.is_some();
    Ok(Some(match metadata.verified {
        Verification::Damaged | Verification::DrillFailed if is_compressed => {
            Damaged("it failed a verification before another tool compressed it".into())
        }
        _ if is_compressed => Unverified("not verified: another tool has compressed it".into()),
        _ if size != expected => {
            Damaged(format!("it has {size} bytes, and had {expected} when it was verified"))
        }
        _ if !metadata.matches_trailer(file)? => {
            Damaged("its checksum has changed since it was verified".into())
        }
        Verification::DrillFailed => {
            Damaged("its restore drill failed: the restored etcd had different contents".into())
        }
        Verification::Damaged => Damaged("a full verification found damage".into()),
        _ if is_in_future(metadata.taken_at) => {
            let at = metadata.taken_at;
            Unverified(format!("its metadata file says that it was taken at {at}, which is in the future"))
        }
        _ => return Ok(None),
    }))
}

/// Returns the held snapshots in the directory of `file` that have data from before it, the newest first.
pub fn held_before(file: &Path, metadata: &SnapshotMetadata) -> Vec<HeldSnapshot> {
    let mut held = Vec::new();
    for saved in list(directory_of(file)).unwrap_or_default().snapshots {
        if let Some(hold) = saved.hold_in_cluster_of(metadata)
            && hold.loss_number <= metadata.loss_count
        {
            held.push(HeldSnapshot { loss: hold.loss, file: saved.path });
        }
    }
    held
}

/// Returns the newest snapshot of a cluster that is not known to be damaged.
/// `saved` must start with the newest.
pub fn newest(saved: &[SavedSnapshot], cluster: ClusterId) -> Option<&SavedSnapshot> {
    saved.iter().find(|s| s.known_cluster_id() == Some(cluster) && !s.is_of_other_cluster && !s.is_damaged)
}

/// Returns when a snapshot of the cluster last passed a restore drill.
pub fn last_drill(saved: &[SavedSnapshot], cluster: ClusterId) -> Option<Timestamp> {
    let metadata = saved.iter().filter(|s| !s.is_of_other_cluster).filter_map(|s| s.metadata.as_ref());
    metadata.filter(|m| m.cluster_id == Some(cluster)).filter_map(SnapshotMetadata::drill_time).max()
}
