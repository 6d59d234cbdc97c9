//! The free space for snapshots, and how much of it etcdtop must not use.

use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::model::Bytes;

/// Snapshots and restore drills leave so much space free. An etcd on the same disk needs it for its next WAL segment (64 MB) and for
/// its database, and exits when it cannot write.
pub const MIN_FREE_SPACE: Bytes = Bytes(256 << 20);
/// A restore needs this space besides the database, because etcdutl and etcd each create a WAL segment of 64 MB.
pub const RESTORE_WAL_SIZE: Bytes = Bytes(128 << 20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorySpace {
    pub free: Bytes,
}

impl DirectorySpace {
    /// `what` names the file in the message: `the snapshot`.
    pub fn check(self, directory: &Path, size: Bytes, what: &str) -> Result<(), String> {
        if size.0.saturating_add(MIN_FREE_SPACE.0) <= self.free.0 {
            return Ok(());
        }
        let (directory, free) = (directory.display(), self.free);
        Err(format!("{directory} has {free} free, {what} needs {size}, and {MIN_FREE_SPACE} must stay free"))
    }

    /// Returns the free space of the file system of an open file.
    pub fn from_file(file: &fs::File) -> io::Result<Self> {
        Ok(rustix::fs::fstatvfs(file)?.into())
    }
}

impl From<rustix::fs::StatVfs> for DirectorySpace {
    fn from(stat: rustix::fs::StatVfs) -> Self {
        Self { free: Bytes(stat.f_bavail.saturating_mul(stat.f_frsize)) }
    }
}

/// The directory does not need to exist yet.
pub fn check_directory(directory: &Path) -> Result<DirectorySpace, String> {
    // A new directory will be on the same disk as its nearest existing parent.
    let existing = directory.ancestors().find(|p| p.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(format!("{} is not a directory", existing.display()));
    }
    rustix::fs::access(existing, rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK)
        .map_err(|e| format!("{} is not writable: {e}", existing.display()))?;
    rustix::fs::statvfs(existing)
        .map(DirectorySpace::from)
        .map_err(|e| format!("{}: {e}", existing.display()))
}

/// Returns whether the files of a directory are in the memory of the host.
pub fn is_in_memory(directory: &Path) -> bool {
    const TMPFS_MAGIC: u64 = 0x0102_1994;
    rustix::fs::statfs(directory).is_ok_and(|metadata| u64::try_from(metadata.f_type) == Ok(TMPFS_MAGIC))
}
