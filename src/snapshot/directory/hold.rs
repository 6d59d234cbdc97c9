//! The hold file, which protects the last snapshot before a data loss.
//!
//! A hold is not in the metadata file, because a snapshot of another tool can be held too, and because
//! each verification writes the metadata file again.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::data_loss::DataLoss;
use super::metadata::hidden_path;
use crate::model::text::hex;
use crate::model::{Bytes, ClusterId, Revision};
use crate::os::{Directory, stored};
use crate::snapshot::bbolt::compression::Compression;
use crate::snapshot::bbolt::file::TRAILER_SIZE;

/// The contents of a hold file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The checksum at the end of the snapshot, in hex.
    pub sha256: String,
    /// Size of the file, which identifies a compressed one.
    pub size: Bytes,
    /// `None` if neither snapshot had a metadata file.
    pub cluster_id: Option<ClusterId>,
    pub cluster_name: String,
    /// Starts at 1 with the first data loss of the cluster in this directory.
    pub loss_number: u32,
    pub loss: DataLoss,
    pub revision: Revision,
    pub keys_without_lease: Option<u64>,
}

impl Hold {
    /// `a.db` has `.a.db.hold`.
    pub fn path_of(snapshot: &Path) -> PathBuf {
        hidden_path(snapshot, ".hold")
    }

    /// Returns `None` if the snapshot is not held, or if another tool has replaced the held one.
    pub(super) fn read(directory: &Directory, snapshot: &Path) -> io::Result<Option<Self>> {
        let path = Self::path_of(snapshot);
        if directory.lacks(&path) {
            return Ok(None);
        }
        let hold: Self = stored::parse_file(directory.open_file(&path)?)?;
        let file = directory.open_file(snapshot)?;
        // The checksum of a compressed file cannot be read without unpacking it.
        let is_same = if Compression::detect(&file)?.is_some() {
            file.metadata()?.len() == hold.size.0
        } else {
            hold.matches_trailer(&file)?
        };
        Ok(is_same.then_some(hold))
    }

    fn matches_trailer(&self, file: &File) -> io::Result<bool> {
        let Some(start) = file.metadata()?.len().checked_sub(TRAILER_SIZE as u64) else { return Ok(false) };
        let mut trailer = [0; TRAILER_SIZE];
        file.read_exact_at(&mut trailer, start)?;
        Ok(hex(&trailer) == self.sha256)
    }

    pub(super) fn store(&self, directory: &Directory, snapshot: &Path) -> io::Result<()> {
        let path = Self::path_of(snapshot);
        stored::keep_if_unreadable::<Self>(directory, &path)?;
        directory.write_public(&path, self.to_json()?.as_bytes())
    }

    /// Returns the text of the hold file.
    pub fn to_json(&self) -> io::Result<String> {
        Ok(serde_json::to_string_pretty(&stored::with_version(self)?)?)
    }
}

/// A held file, and the data loss after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldSnapshot {
    pub file: PathBuf,
    pub loss: DataLoss,
}

/// A data loss for which `--no-hold` has made no hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnheldLoss(pub DataLoss);

impl std::fmt::Display for UnheldLoss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; not held (--no-hold)", self.0)
    }
}

impl std::fmt::Display for HeldSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}. The last snapshot before that is held: {}", self.loss, self.file.display())
    }
}
