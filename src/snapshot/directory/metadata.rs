//! The metadata file next to a snapshot: what a restore needs to know, and how the snapshot was verified.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::rollback::RollbackPoint;
use crate::model::text::{hex, printable, printable_json};
use crate::model::{Bytes, ClusterId, MemberId, Revision};
use crate::os::{Directory, files, stored};
use crate::snapshot::bbolt::compression::Compression;
use crate::snapshot::bbolt::damage::{Damage, IntegrityCheck, SnapshotError};
use crate::snapshot::bbolt::file::{Snapshot, TRAILER_SIZE};
use crate::snapshot::verify::checks::{SnapshotStatus, VerifyDepth, VerifyReport, verify_file};

/// The clocks of two hosts can differ by so much.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The result of the last verification of a snapshot. Metadata files store these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display, strum::IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Verification {
    Fast,
    Full,
    Drill,
    #[serde(rename = "drill failed")]
    #[strum(serialize = "drill failed")]
    DrillFailed,
    /// A full verification has found damage.
    Damaged,
    /// A newer release of etcdtop has written a name that this one does not know.
    #[serde(other)]
    Unknown,
}

/// Why a metadata file that exists cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it belongs to {}", printable(file))]
    OtherSnapshot { file: String },
}

pub(super) fn is_in_future(at: Timestamp) -> bool {
    Timestamp::now().checked_add(MAX_CLOCK_SKEW).is_ok_and(|latest| at > latest)
}

/// The contents of the metadata file. docs/reference/json.md describes its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotMetadata {
    /// File name of the snapshot, without its directory.
    pub file: String,
    /// SHA-256 of the database in hex. The trailer of the snapshot has the same one.
    pub sha256: String,
    /// SHA-256 of the whole file, as `sha256sum` prints it.
    pub file_sha256: String,
    /// The size does not include the trailer.
    pub size: Bytes,
    pub cluster_id: Option<ClusterId>,
    /// Context that selected the cluster, or else its short name.
    pub cluster_name: String,
    pub taken_from: MemberId,
    /// The member had sent the last byte at this time.
    pub taken_at: Timestamp,
    /// The member that sent the snapshot had this version.
    pub etcd_version: Option<String>,
    pub members: Vec<MetadataMember>,
    pub revision: Revision,
    /// `None` after a fast verification, which does not read the whole file.
    pub status: Option<SnapshotStatus>,
    /// `None` after a fast verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_without_lease: Option<u64>,
    /// The number of data losses that the cluster has had in this directory.
    /// Revisions show the order of two snapshots only if this number is equal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub loss_count: u32,
    pub verified: Verification,
    /// The snapshot passed a restore drill at this time.
    /// Retention also moves the time of a removed snapshot to the newest one of its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_drill_at: Option<Timestamp>,
    /// The cluster had a new id or had lost data, and the user had not accepted that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_after_change: bool,
    /// The member had no leader, so the cluster may have had newer writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_leader: bool,
    /// The cluster had keys of the v2 API. It is also false if that was unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_v2_keys: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackPoint>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An entry of the member list at the time of the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataMember {
    pub id: Option<MemberId>,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub learner: bool,
}

/// Verifies every byte of a file, and stores in its metadata file whether it is damaged.
pub fn verify_and_store(file: &Path) -> Result<(Snapshot, VerifyReport), SnapshotError> {
    // A user without write access to the directory still sees the result.
    let directory = Directory::from_file(file).ok();
    let snapshot = Snapshot::open(file);
    if let (Err(SnapshotError::Damaged { damage, .. }), Some(directory)) = (&snapshot, &directory) {
        SnapshotMetadata::store_verify_result(directory, file, std::slice::from_ref(damage));
    }
    let snapshot = snapshot?;
    let report = verify_file(&snapshot, VerifyDepth::Full)?;
    if let Some(directory) = &directory {
        SnapshotMetadata::store_verify_result(directory, file, &report.damages);
    }
    Ok((snapshot, report))
}

/// Checks that the snapshot has a checksum, unless it is a `raw` db file, and that its metadata file can
/// be read.
pub fn check_trailer_and_metadata(snapshot: &Snapshot, raw: bool) -> Vec<Damage> {
    let mut damages = Vec::new();
    if snapshot.trailer().is_none() && !raw {
        let what = "no checksum at its end: the file has lost its last 32 bytes, or it is a member's own \
            db file (then use --raw)";
        damages.push(Damage::new(IntegrityCheck::Trailer, what));
    }
    if let Err(reason) = SnapshotMetadata::read(snapshot.path()) {
        damages.push(Damage::new(
            IntegrityCheck::Metadata,
            format!("its metadata file cannot be read: {reason}"),
        ));
    }
    damages
}

/// Returns the name of the cluster in a file name that etcdtop has made, such as
/// `prod-20261121T080000Z-rev7.db`.
pub fn cluster_in_name(file: &str) -> Option<&str> {
    let (at, _) = file.rmatch_indices('-').find(|(at, _)| starts_with_time(&file.as_bytes()[at + 1..]))?;
    Some(&file[..at])
}

fn starts_with_time(text: &[u8]) -> bool {
    let Some(time) = text.get(..16) else { return false };
    time[8] == b'T' && time[15] == b'Z' && time[..8].iter().chain(&time[9..15]).all(u8::is_ascii_digit)
}

fn modified_at(directory: &Directory, file: &Path) -> Option<SystemTime> {
    directory.metadata(file).ok()?.modified().ok()
}

/// Returns `.FILE` with a suffix. The pattern of a script, such as `db-*`, does not match that name.
pub(super) fn hidden_path(snapshot: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(snapshot.file_name().unwrap_or_default());
    name.push(suffix);
    snapshot.with_file_name(name)
}

impl SnapshotMetadata {
    /// Returns the id and the name of the cluster. Two clusters can have the same id, so snapshots are of one
    /// cluster only if both are equal, or if their data proves it.
    pub(crate) fn cluster(&self) -> (Option<ClusterId>, String) {
        (self.cluster_id, self.cluster_name.clone())
    }

    /// Returns whether the snapshot can be of the cluster with this id and name.
    /// Two contexts are two clusters, but a save without a context can be of either.
    pub(crate) fn is_of_cluster(&self, id: Option<ClusterId>, name: &str) -> bool {
        let own_name = self.cluster_name.as_str();
        let without_context = id.map_or_default(ClusterId::short_name);
        self.cluster_id == id && (own_name == name || own_name == without_context || name == without_context)
    }

    /// Returns whether a file has the checksum of the snapshot at the right position.
    pub(super) fn matches_trailer(&self, snapshot: &File) -> io::Result<bool> {
        let mut trailer = [0; TRAILER_SIZE];
        snapshot.read_exact_at(&mut trailer, self.size.0)?;
        Ok(hex(&trailer) == self.sha256)
    }

    /// Returns false if another tool has saved this snapshot over that of the metadata file.
    pub fn describes(&self, snapshot: &Snapshot) -> bool {
        snapshot.trailer().is_some_and(|trailer| hex(trailer) == self.sha256)
    }

    /// `a.db` has `.a.db.json`.
    pub fn path_of(snapshot: &Path) -> PathBuf {
        hidden_path(snapshot, ".json")
    }

    /// Ignores a time in the future: a wrong clock would hide missing drills for years.
    pub(super) fn drill_time(&self) -> Option<Timestamp> {
        self.last_drill_at.filter(|at| !is_in_future(*at))
    }

    /// Creates or replaces the metadata file in one step.
    pub fn store(&self, snapshot: &Path) -> io::Result<()> {
        self.store_in(&Directory::from_file(snapshot)?, snapshot)
    }

    pub(super) fn store_in(&self, directory: &Directory, snapshot: &Path) -> io::Result<()> {
        let path = Self::path_of(snapshot);
        stored::keep_if_unreadable::<Self>(directory, &path)?;
        directory.write(&path, |new| {
            new.write_all(self.to_json()?.as_bytes())?;
            if let Ok(old) = directory.link_stat(&path)
                && old.st_uid != geteuid().as_raw()
            {
                // After a run of root, the user of the backup job must still be able to read the file.
                let _ = fchown(&new, Some(old.st_uid), Some(old.st_gid));
            }
            new.sync_all()
        })
    }

    /// Returns the text of the metadata file.
    pub fn to_json(&self) -> io::Result<String> {
        Ok(printable_json(&serde_json::to_string_pretty(self)?).to_string())
    }

    /// Stores the result of a full verification, so that lists and retention use it.
    pub(super) fn store_verify_result(directory: &Directory, snapshot: &Path, damages: &[Damage]) {
        let Ok(Some(metadata)) = Self::read_in(directory, snapshot) else { return };
        let is_damaged = !damages.is_empty();
        let was_damaged = metadata.verified == Verification::Damaged;
        let how = if is_damaged && !was_damaged {
            Verification::Damaged
        } else if was_damaged && !is_damaged {
            Verification::Full
        } else if metadata.verified != Verification::Unknown && Self::is_older_than(directory, snapshot) {
            // Writes the same again, so that the metadata file is newer than the snapshot.
            // An unknown name would be lost.
            metadata.verified
        } else {
            return;
        };
        let _ = Self { verified: how, ..metadata }.store_in(directory, snapshot);
    }

    /// Returns whether the snapshot was modified after its metadata file, which each verification writes.
    /// This does not prove a change of the contents: a copy can have another time than its original.
    pub(super) fn is_older_than(directory: &Directory, snapshot: &Path) -> bool {
        modified_at(directory, snapshot)
            .zip(modified_at(directory, &Self::path_of(snapshot)))
            .is_some_and(|(snapshot, metadata)| snapshot > metadata)
    }

    /// Returns `None` if there is no metadata file, or if another tool has replaced the snapshot.
    /// Both files may have been renamed.
    pub fn read(snapshot: &Path) -> Result<Option<Self>, MetadataError> {
        Self::read_with(snapshot, |path| files::open(path))
    }

    pub(super) fn read_in(directory: &Directory, snapshot: &Path) -> Result<Option<Self>, MetadataError> {
        Self::read_with(snapshot, |path| directory.open_file(path))
    }

    fn read_with(
        snapshot: &Path,
        open: impl Fn(&Path) -> io::Result<File>,
    ) -> Result<Option<Self>, MetadataError> {
        let metadata: Self = match open(&Self::path_of(snapshot)) {
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
            file => stored::parse_file(file?)?,
        };
        let name = snapshot.file_name().unwrap_or_default().to_string_lossy();
        let mut is_own = metadata.file == name;
        if let Ok(file) = open(snapshot) {
            // The checksum of a compressed snapshot is compared when it is unpacked.
            if metadata.matches_trailer(&file).unwrap_or(false)
                || matches!(Compression::detect(&file), Ok(Some(_)))
            {
                is_own = true;
            } else if Snapshot::from_file(file, snapshot, Arc::default()).is_ok() {
                return Ok(None);
            }
        }
        if !is_own {
            return Err(MetadataError::OtherSnapshot { file: metadata.file });
        }
        Ok(Some(Self { file: name.into_owned(), ..metadata }))
    }

    /// Returns the metadata of an open snapshot, which can be a compressed one.
    pub fn from_snapshot(snapshot: &Snapshot) -> Option<Self> {
        Self::read_valid(snapshot.path()).filter(|metadata| metadata.describes(snapshot))
    }

    /// Works like [`Self::read`], but also returns `None` if the file cannot be read.
    pub fn read_valid(snapshot: &Path) -> Option<Self> {
        Self::read(snapshot).ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn generated_name_has_the_cluster() {
        assert_eq!(cluster_in_name("prod-eu-20261121T080000Z-2-rev7.db"), Some("prod-eu"));
        assert_eq!(cluster_in_name("prod-20261121T080000Z.db.part"), Some("prod"));
        for name in ["prod.db", "prod-20261121T0800Z.db", "prod-é.db", "-", ""] {
            assert_eq!(cluster_in_name(name), None, "{name}");
        }
    }

    #[test]
    fn verification_keeps_the_name_that_a_newer_release_has_written() {
        let directory = tempfile::tempdir().unwrap();
        let metadata = crate::testing::listing().snapshots.remove(0).metadata.unwrap();
        let mut json = serde_json::to_value(metadata).unwrap();
        json["file"] = "a.db".into();
        json["verified"] = "newer".into();
        let (snapshot, path) = (directory.path().join("a.db"), directory.path().join(".a.db.json"));
        fs::write(&snapshot, "").unwrap();
        fs::write(&path, json.to_string()).unwrap();
        fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(SnapshotMetadata::read_valid(&snapshot).is_some());
        SnapshotMetadata::store_verify_result(&Directory::from_file(&snapshot).unwrap(), &snapshot, &[]);
        assert_eq!(fs::read_to_string(path).unwrap(), json.to_string());
    }
}
