//! Makes retention keep the snapshots from before a restore or a recovery.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::MemberRestore;
use crate::ops::operations::snapshot::list::find_restore_candidates;
use crate::snapshot::{RiskyOperation, RollbackPoint, SnapshotMetadata, Verification, read_wal_ids};

impl MemberRestore {
    /// Marks the restored file, and the last snapshot of the cluster whose data is replaced.
    /// `journals` is the directory of the journals. Returns the marked files.
    pub fn keep_earlier_snapshots(
        &self,
        journals: &Path,
        snapshot_directory: &Path,
        warn: impl Fn(&str),
    ) -> (RollbackPoint, Vec<PathBuf>) {
        let operation =
            if self.request.is_recovery() { RiskyOperation::Recovery } else { RiskyOperation::Restore };
        let point = RollbackPoint::new(operation);
        let mut files = vec![self.file.clone()];
        let of_wal = read_wal_ids(&self.wal()).map(|(cluster, _)| cluster);
        let of_file = self.metadata.as_ref().and_then(|metadata| metadata.cluster_id);
        let context = self.request.peer_check.context.as_deref();
        for cluster in of_wal.into_iter().chain(of_file).dedup() {
            let candidates =
                find_restore_candidates(Some(journals), snapshot_directory, cluster, context, None);
            files.extend(candidates.into_iter().filter(|copy| !copy.is_held).map(|copy| copy.path));
        }
        let mut marked = Vec::new();
        for file in files.into_iter().unique() {
            match mark(&file, point) {
                Ok(true) => marked.push(file),
                Ok(false) => {}
                // This user cannot prune there either.
                Err(e) if matches!(e.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => {
                }
                Err(e) => warn(&format!("retention can remove {}, so copy it: {e}", file.display())),
            }
        }
        (point, marked)
    }
}

/// Returns false for a file without metadata, which retention never removes.
fn mark(file: &Path, point: RollbackPoint) -> io::Result<bool> {
    let Some(metadata) = SnapshotMetadata::read_valid(file) else { return Ok(false) };
    // The name that a newer release has written would be lost.
    if metadata.verified == Verification::Unknown {
        return Ok(false);
    }
    SnapshotMetadata { rollback: Some(point), ..metadata }.store(file)?;
    Ok(true)
}
