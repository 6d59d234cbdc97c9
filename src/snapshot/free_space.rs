//! The free space for snapshots, and how much of it etcdtop must not use.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::model::Bytes;
use crate::os::PathRule;

const MIN_SPARE_SPACE: u64 = 128 << 20;
const MAX_SPARE_SPACE: u64 = 256 << 20;
/// A file up to this size in bytes makes no difference to an etcd on the same disk.
const SMALL_FILE_SIZE: u64 = 1 << 20;
/// A restore needs this space besides the database, because etcdutl and etcd each create a WAL segment of
/// 64 MB.
pub const RESTORE_WAL_SIZE: Bytes = Bytes(128 << 20);

/// Returns the space that must stay free after `size` bytes were written. An etcd on the same disk needs it
/// for its next WAL segment (64 MB) and for its database, and exits when it cannot write. It grows with the
/// size, because a large cluster writes more.
pub fn spare_space(size: Bytes) -> Bytes {
    if size.0 <= SMALL_FILE_SIZE { size } else { Bytes(size.0.clamp(MIN_SPARE_SPACE, MAX_SPARE_SPACE)) }
}

/// An entry of `/etc/fstab`. Its source and its options are left out, because they can have a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FstabEntry {
    pub point: PathBuf,
    /// Starts at 1.
    pub line: usize,
}

/// Why a file cannot be saved in a directory. Recordings store only its text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryError {
    #[error("{0} is not a directory")]
    NotADirectory(PathBuf),
    #[error("{0} is not writable: {1}")]
    NotWritable(PathBuf, Errno),
    #[error("{0}: {1}")]
    UnknownSpace(PathBuf, Errno),
    #[error("{0} is in memory")]
    InMemory(PathBuf),
    #[error("{} is in /etc/fstab, and is not mounted", entry.point.display())]
    NotMounted {
        entry: FstabEntry,
        /// The space on the disk below the mount point. `None` if no file can be saved there.
        space: Option<DirectorySpace>,
    },
    #[error("{0} does not respond")]
    Timeout(PathBuf),
    #[error("{directory} has {free} free, {what} needs {size}, and {spare} must stay free")]
    Full { directory: PathBuf, free: Bytes, what: &'static str, size: Bytes, spare: Bytes },
    /// The text of a recorded error, or of an `io::Error`, which cannot be cloned.
    #[error("{0}")]
    Other(String),
}

impl Serialize for DirectoryError {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for DirectoryError {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::Other)
    }
}

/// Space that a user other than root can still fill on the file system of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorySpace {
    pub free: Bytes,
    /// No etcd needs spare space there.
    #[serde(skip)]
    pub can_be_filled: bool,
}

impl DirectorySpace {
    /// Checks that `size` and its [`spare_space`] fit. `what` names the file in the message: `the snapshot`.
    pub fn check(self, directory: &Path, size: Bytes, what: &'static str) -> Result<(), DirectoryError> {
        let spare = if self.can_be_filled { Bytes(0) } else { spare_space(size) };
        if size.0.saturating_add(spare.0) <= self.free.0 {
            return Ok(());
        }
        Err(DirectoryError::Full { directory: directory.to_owned(), free: self.free, what, size, spare })
    }

    /// Returns the free space of the file system of an open file.
    pub fn from_file(file: &fs::File) -> io::Result<Self> {
        Ok(rustix::fs::fstatvfs(file)?.into())
    }
}

impl From<rustix::fs::StatVfs> for DirectorySpace {
    fn from(stat: rustix::fs::StatVfs) -> Self {
        Self { free: Bytes(stat.f_bavail.saturating_mul(stat.f_frsize)), can_be_filled: false }
    }
}

/// Like [`writable_space`], but also refuses a path that another user has chosen.
pub fn check_directory(directory: &Path) -> Result<DirectorySpace, DirectoryError> {
    let space = writable_space(directory)?;
    PathRule::Named.check(directory).map_err(|e| DirectoryError::Other(e.to_string()))?;
    Ok(space)
}

/// Returns the free space if this user can write to the directory. It does not need to exist yet.
pub fn writable_space(directory: &Path) -> Result<DirectorySpace, DirectoryError> {
    // A new directory will be on the same disk as its nearest existing parent.
    let existing = directory.ancestors().find(|p| p.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(DirectoryError::NotADirectory(existing.to_owned()));
    }
    rustix::fs::access(existing, rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK)
        .map_err(|e| DirectoryError::NotWritable(existing.to_owned(), e))?;
    rustix::fs::statvfs(existing)
        .map(DirectorySpace::from)
        .map_err(|e| DirectoryError::UnknownSpace(existing.to_owned(), e))
}

/// Creates a file without a name, with space for `size`.
/// Never uses memory, which an etcd on this host may need.
pub fn create_file_on_disk(
    directory: &Path,
    size: Bytes,
    what: &'static str,
) -> Result<fs::File, DirectoryError> {
    if is_in_memory(directory) {
        return Err(DirectoryError::InMemory(directory.to_owned()));
    }
    check_directory(directory)?.check(directory, size, what)?;
    tempfile::tempfile_in(directory)
        .map_err(|e| DirectoryError::Other(format!("{}: {e}", directory.display())))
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
            DirectorySpace { free: Bytes(free_mib << 20), can_be_filled: false }
                .check(Path::new("/x"), Bytes(size), "it")
                .is_ok()
        };
        assert!(fits(20 << 10, 10), "a save");
        assert!(fits((20 << 10) + RESTORE_WAL_SIZE.0, 303), "a restore or a drill");
        assert!(fits(50 << 20, 178) && !fits(50 << 20, 177));
        assert!(fits(1 << 30, 1_280) && !fits(1 << 30, 1_279));
    }
}
