//! Lists the snapshots in a directory, and says how far each one can be trusted. It reads no pages.
//!
//! A file is a snapshot if its name ends with `.db`, if it has a metadata file, or if it starts like one.
//! `NAME.db.part` is a partial file. Each snapshot is in one of three states:
//!
//! - Damaged: its size or checksum differs from its metadata file, or it has failed a verification or a
//!   drill.
//! - Not verified, but maybe good: it has no metadata file, a file cannot be read, another tool has
//!   compressed it, or its time is in the future.
//! - Verified: all others.
//!
//! Example: a full disk has cut `a.db` short, so it is damaged. A job has compressed `b.db` in place. Its
//! size differs too, but it only counts as not verified.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::hold::{HeldSnapshot, Hold};
use super::metadata::{SnapshotMetadata, Verification, is_in_future};
use super::placement::OldFile;
use super::rollback::RollbackPoint;
use crate::model::{Bytes, ClusterId, Order, Revision};
use crate::os::Directory;
use crate::os::files::directory_of;
use crate::snapshot::bbolt::compression::{Compression, has_snapshot_header};
use crate::snapshot::bbolt::file::TRAILER_SIZE;

/// Ends the name of a new snapshot that has not passed its restore drill.
pub const DRILL_FAILED_SUFFIX: &str = ".drill-failed";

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
        match &self.problem {
            Some(problem) => Some(problem),
            None if self.is_modified => Some("changed after it was verified: verify it again"),
            None => None,
        }
    }

    /// Returns whether the snapshot was verified when it was saved or later. A copy has a new time, so
    /// retention goes by this.
    pub(crate) const fn is_verified(&self) -> bool {
        self.metadata.is_some() && self.problem.is_none()
    }

    /// Like [`Self::is_verified`], and the file is not newer than that result.
    pub(crate) const fn is_still_verified(&self) -> bool {
        self.is_verified() && !self.is_modified
    }

    /// Returns the context with which the snapshot was saved, if there was one.
    pub(crate) fn context(&self) -> Option<&str> {
        let metadata = self.metadata.as_ref()?;
        if metadata.cluster_name == metadata.cluster_id?.short_name() {
            return None;
        }
        Some(&metadata.cluster_name)
    }

    /// Returns whether the snapshot was saved with another context than `context`. Both can have one cluster id.
    pub(crate) fn is_of_other_context(&self, context: Option<&str>) -> bool {
        context.is_some() && self.context().is_some() && self.context() != context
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

    pub(crate) fn is_of(&self, cluster: ClusterId) -> bool {
        let id = self.metadata.as_ref().map_or(self.cluster_id, |metadata| metadata.cluster_id);
        id == Some(cluster) && !self.is_of_other_cluster
    }

    pub(crate) fn is_after_change(&self) -> bool {
        self.metadata.as_ref().is_some_and(|m| m.is_after_change)
    }

    /// Returns whether its member had no leader.
    pub(crate) fn has_no_leader(&self) -> bool {
        self.metadata.as_ref().is_some_and(|m| m.has_no_leader)
    }

    /// Returns whether it may lack writes, or may not be restorable. It must not displace other snapshots.
    pub(crate) fn is_fallback(&self) -> bool {
        self.has_no_leader() || self.has_failed_drill()
    }

    /// Returns whether the drill of its save has not passed, and no later one has.
    pub(crate) fn has_failed_drill(&self) -> bool {
        self.path.to_string_lossy().ends_with(DRILL_FAILED_SUFFIX)
            && self.metadata.as_ref().is_none_or(|m| m.verified != Verification::Drill)
    }

    /// Returns `None` once retention no longer keeps the snapshot for it.
    pub(crate) fn rollback_point(&self) -> Option<RollbackPoint> {
        self.metadata.as_ref()?.rollback.filter(|point| !point.has_expired())
    }
}

/// The result of [`list`]. Files that another user may have planted are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryListing {
    /// The newest snapshot comes first.
    pub snapshots: Vec<SavedSnapshot>,
    /// Unfinished snapshots: another process is writing them, or was killed.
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

/// Returns the directories in `directory` that have a snapshot, or the name `etcd`. It follows no link.
/// Others are left out, because the backups of other programs could be taken for a newer copy.
pub fn snapshot_subdirectories(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Directory::open(directory).and_then(|opened| opened.entries()).unwrap_or_default();
    paths.retain(|path| {
        path.symlink_metadata().is_ok_and(|stat| stat.is_dir())
            && (path.ends_with("etcd") || has_snapshot(path))
    });
    paths.sort();
    paths
}

fn has_snapshot(path: &Path) -> bool {
    let Ok(directory) = Directory::open(path) else { return false };
    let Ok(files) = regular_files(&directory) else { return false };
    let mut opened = files.iter().filter_map(|(file, _)| directory.open_file(file).ok());
    opened.any(|file| has_snapshot_header(&file))
}

pub(super) fn list_in(directory: &Directory) -> io::Result<DirectoryListing> {
    let mut listing = DirectoryListing::default();
    for (path, stat) in regular_files(directory)? {
        if is_partial_file(&path) {
            listing.partial_files.push(path);
        } else if is_snapshot(directory, &path) {
            listing.snapshots.push(read_saved(directory, path, &stat));
        }
    }
    listing.snapshots.order_by(|a, b| (b.taken_at, &b.path).cmp(&(a.taken_at, &a.path)));
    listing.partial_files.sort();
    Ok(listing)
}

/// Browsers and other programs also write `.part` files, so only `.db.part` counts.
fn is_partial_file(path: &Path) -> bool {
    has_extension(path, "part") && has_extension(&path.with_extension(""), "db")
}

fn is_snapshot(directory: &Directory, path: &Path) -> bool {
    if has_extension(path, "db") || matches!(SnapshotMetadata::read_in(directory, path), Ok(Some(_))) {
        return true;
    }
    !has_extension(path, "part") && directory.open_file(path).is_ok_and(|file| has_snapshot_header(&file))
}

fn is_metadata_file(path: &Path) -> bool {
    has_extension(path, "json")
        && path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Returns each regular file once, except metadata files, and those that another user may have planted.
/// Such a file could push real snapshots out of the retention, or be advised for a restore.
pub fn regular_files(directory: &Directory) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let mut files = Vec::new();
    let mut links = Vec::new();
    for path in directory.entries()?.into_iter().filter(|path| !is_metadata_file(path)) {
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
    let metadata = SnapshotMetadata::read_in(directory, &path);
    let mut trust = match &metadata {
        Ok(Some(metadata)) => match compare_with_metadata(directory, &path, stat.len(), metadata) {
            Ok(trust) => trust,
            Err(e) => Trust::Unverified(format!("it cannot be read: {e}")),
        },
        Ok(None) => Trust::Unverified("not verified: it has no metadata file".to_owned()),
        Err(reason) => {
            let file = SnapshotMetadata::path_of(&path);
            Trust::Unverified(format!("its metadata file {}: {reason}", file.display()))
        }
    };
    let hold = Hold::read(directory, &path);
    if let Err(e) = &hold {
        // The file may be held, so retention must keep it, even if it is damaged.
        trust = Trust::Unverified(format!("its hold cannot be read: {e}"));
    }
    let metadata = metadata.unwrap_or_default();
    let modified_at = stat.modified().ok().and_then(|t| Timestamp::try_from(t).ok());
    SavedSnapshot {
        size: Bytes(stat.len()),
        taken_at: choose_time(metadata.as_ref(), modified_at),
        metadata,
        is_damaged: matches!(trust, Trust::Damaged(_)),
        is_modified: matches!(trust, Trust::Verified) && SnapshotMetadata::is_older_than(directory, &path),
        problem: trust.into_problem(),
        stamp: (stat.dev(), stat.ino(), modified_at.map_or(0, Timestamp::as_nanosecond)),
        has_unreadable_hold: hold.is_err(),
        hold: hold.unwrap_or_default(),
        path,
        ..SavedSnapshot::default()
    }
}

/// Ignores a time in the future. Otherwise a clock that was wrong once would make a snapshot the newest one
/// for a long time.
fn choose_time(metadata: Option<&SnapshotMetadata>, modified_at: Option<Timestamp>) -> Timestamp {
    if let Some(metadata) = metadata
        && !is_in_future(metadata.taken_at)
    {
        return metadata.taken_at;
    }
    match modified_at {
        Some(at) if !is_in_future(at) => at,
        _ => Timestamp::UNIX_EPOCH,
    }
}

/// The three states of a snapshot. Each text is the reason for the user.
enum Trust {
    Verified,
    /// The file may be good.
    Unverified(String),
    Damaged(String),
}

impl Trust {
    fn into_problem(self) -> Option<String> {
        match self {
            Self::Verified => None,
            Self::Unverified(reason) | Self::Damaged(reason) => Some(reason),
        }
    }
}

fn compare_with_metadata(
    directory: &Directory,
    path: &Path,
    size: u64,
    metadata: &SnapshotMetadata,
) -> io::Result<Trust> {
    use Trust::{Damaged, Unverified, Verified};
    let file = directory.open_file(path)?;
    let expected = metadata.size.0.saturating_add(TRAILER_SIZE as u64);
    if size != expected {
        if Compression::detect(&file)?.is_none() {
            return Ok(Damaged(format!("it has {size} bytes, and had {expected} when it was verified")));
        }
        if matches!(metadata.verified, Verification::Damaged | Verification::DrillFailed) {
            return Ok(Damaged("it failed a verification before another tool compressed it".into()));
        }
        return Ok(Unverified("not verified: another tool has compressed it".into()));
    }
    if !metadata.matches_trailer(&file)? {
        return Ok(Damaged("its checksum has changed since it was verified".into()));
    }
    if metadata.verified == Verification::DrillFailed {
        return Ok(Damaged("its restore drill failed: the restored etcd had different contents".into()));
    }
    if metadata.verified == Verification::Damaged {
        return Ok(Damaged("a full verification found damage".into()));
    }
    let at = metadata.taken_at;
    if is_in_future(at) {
        return Ok(Unverified(format!(
            "its metadata file says that it was taken at {at}, which is in the future"
        )));
    }
    Ok(Verified)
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

/// Returns whether the member of a snapshot had no leader, and another snapshot has later writes.
pub fn is_outdated(snapshot: &SavedSnapshot, saved: &[SavedSnapshot]) -> bool {
    let Some(metadata) = snapshot.metadata.as_ref().filter(|m| m.has_no_leader) else { return false };
    let mut later = saved.iter().filter(|s| s.is_verified() && s.position() > snapshot.position());
    later.any(|s| s.metadata.as_ref().is_some_and(|m| m.cluster() == metadata.cluster()))
}

/// Returns the newest snapshot of a cluster that is not known to be damaged or outdated.
/// `saved` must start with the newest.
pub fn newest(saved: &[SavedSnapshot], cluster: ClusterId) -> Option<&SavedSnapshot> {
    saved.iter().find(|s| s.is_of(cluster) && !s.is_damaged && !is_outdated(s, saved))
}

/// Returns when a snapshot of the cluster last passed a restore drill.
pub fn last_drill(saved: &[SavedSnapshot], cluster: ClusterId) -> Option<Timestamp> {
    let metadata = saved.iter().filter(|s| !s.is_of_other_cluster).filter_map(|s| s.metadata.as_ref());
    metadata.filter(|m| m.cluster_id == Some(cluster)).filter_map(SnapshotMetadata::drill_time).max()
}
