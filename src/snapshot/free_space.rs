//! The free space for snapshots, and how much of it etcdtop must not use.

use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::model::Bytes;
use crate::os::PathRule;

/// The spare space is between these two sizes, in bytes.
const SPARE_SPACE: (u64, u64) = (128 << 20, 256 << 20);
/// A file up to this size in bytes makes no difference to an etcd on the same disk.
const SMALL_FILE_SIZE: u64 = 1 << 20;
/// A restore needs this space besides the database, because etcdutl and etcd each create a WAL segment of 64 MB.
pub const RESTORE_WAL_SIZE: Bytes = Bytes(128 << 20);

/// Returns the space that must stay free after `size` bytes were written. An etcd on the same disk needs it for its next WAL segment
/// (64 MB) and for its database, and exits when it cannot write. It grows with the size, because a large cluster writes more.
pub fn spare_space(size: Bytes) -> Bytes {
    if size.0 <= SMALL_FILE_SIZE { size } else { Bytes(size.0.clamp(SPARE_SPACE.0, SPARE_SPACE.1)) }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorySpace {
    pub free: Bytes,
}

impl DirectorySpace {
    /// `what` names the file in the message: `the snapshot`.
    pub fn check(self, directory: &Path, size: Bytes, what: &str) -> Result<(), String> {
        let spare = spare_space(size);
        if size.0.saturating_add(spare.0) <= self.free.0 {
            return Ok(());
        }
        let (directory, free) = (directory.display(), self.free);
        Err(format!("{directory} has {free} free, {what} needs {size}, and {spare} must stay free"))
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

/// Like [`writable_space`], but also refuses a path that another user has chosen.
pub fn check_directory(directory: &Path) -> Result<DirectorySpace, String> {
    let space = writable_space(directory)?;
    PathRule::Named.check(directory).map(|()| space).map_err(|e| e.to_string())
}

/// Returns the free space if this user can write to the directory. It does not need to exist yet.
pub fn writable_space(directory: &Path) -> Result<DirectorySpace, String> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_snapshot_needs_little_space() {
        let fits = |size: u64, free_mib: u64| {
            DirectorySpace { free: Bytes(free_mib << 20) }.check(Path::new("/x"), Bytes(size), "it").is_ok()
        };
        assert!(fits(20 << 10, 10), "a save");
        assert!(fits((20 << 10) + RESTORE_WAL_SIZE.0, 303), "a restore or a drill");
        assert!(fits(50 << 20, 178) && !fits(50 << 20, 177));
        assert!(fits(1 << 30, 1_280) && !fits(1 << 30, 1_279));
    }
}
