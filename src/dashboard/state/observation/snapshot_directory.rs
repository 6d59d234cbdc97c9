//! The snapshot directory on the dashboard: files, contents and results of verification.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::model::{Bytes, ClusterId};
use crate::snapshot::{DirectoryError, DirectoryListing, DirectorySpace, FileStamp, SavedSnapshot};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyResult {
    pub at: Timestamp,
    pub size: Bytes,
    pub stamp: FileStamp,
    pub damages: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct SnapshotDirectory {
    /// The listing is `None` until it was read.
    pub listing: Option<Result<DirectoryListing, String>>,
    /// The error says why nothing can be saved.
    pub free_space: Option<Result<DirectorySpace, DirectoryError>>,
    /// Snapshot that is being verified, and the start time of the verification.
    pub verifying: Option<(PathBuf, Timestamp)>,
    pub verify_results: BTreeMap<PathBuf, VerifyResult>,
}

impl SnapshotDirectory {
    /// Returns all snapshots of the directory, the newest first.
    pub fn saved(&self) -> &[SavedSnapshot] {
        match &self.listing {
            Some(Ok(listing)) => &listing.snapshots,
            _ => &[],
        }
    }

    pub fn parts(&self) -> &[PathBuf] {
        match &self.listing {
            Some(Ok(listing)) => &listing.partial_files,
            _ => &[],
        }
    }

    /// Returns the result of the verification, if the file has not changed since.
    pub(crate) fn verify_result(&self, saved: &SavedSnapshot) -> Option<&VerifyResult> {
        self.verify_results
            .get(&saved.path)
            .filter(|result| (result.size, result.stamp) == (saved.size, saved.stamp))
    }

    /// Returns whether [`Self::verify_result`] is without a damage.
    pub(crate) fn is_valid(&self, saved: &SavedSnapshot) -> Option<bool> {
        Some(self.verify_result(saved)?.damages.is_empty())
    }

    /// Returns whether the snapshot was verified, when it was saved or later, without a damage.
    pub(crate) fn is_verified(&self, saved: &SavedSnapshot) -> bool {
        self.is_valid(saved).unwrap_or_else(|| saved.is_still_verified())
    }

    pub(crate) fn has_file(&self, path: &Path) -> bool {
        self.saved().iter().any(|saved| saved.path == path)
    }

    pub(crate) fn of_cluster(&self, id: Option<ClusterId>) -> impl Iterator<Item = &SavedSnapshot> {
        self.saved()
            .iter()
            .filter(move |s| id.is_some() && s.metadata.as_ref().is_some_and(|m| m.cluster_id == id))
    }
}

/// Returns the file name without its directory, safe to print.
pub fn name_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
    crate::model::text::printable(&name).into_owned()
}
