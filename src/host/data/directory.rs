//! The files in the data directory of a member, and their locks.

use crate::host::files::{HostFiles, entries, file_name, has_extension};
use crate::host::settings::setup::EtcdSetup;
use crate::os::files::{self};
use crate::os::mounts;
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The `--data-dir` of a member, as an absolute path. It does not need to exist.
#[derive(Clone, Debug)]
pub struct DataDir {
    pub path: PathBuf,
}

impl DataDir {
    /// Returns `None` if the settings name no directory, or if the mount of the db or of the WAL hangs.
    pub(crate) fn from_setup(host: &HostFiles, setup: &EtcdSetup) -> Option<Self> {
        let data = Self { path: host.path(setup.path("data-dir")?) };
        mounts::check(&data.database()).ok()?;
        mounts::check(&wal_directory(host, setup, &data)).ok()?;
        Some(data)
    }

    /// Returns `member/`, which etcd creates at its first start.
    pub fn member(&self) -> PathBuf {
        self.path.join("member")
    }

    /// Returns the path of the bbolt file.
    pub fn database(&self) -> PathBuf {
        self.path.join("member/snap/db")
    }

    /// Returns the directory of the WAL for an etcd without `--wal-dir`.
    pub fn wal(&self) -> PathBuf {
        self.path.join("member/wal")
    }

    /// Returns whether a process has locked the db. A missing db has no lock.
    pub fn is_database_open(&self) -> io::Result<bool> {
        is_database_open(&self.database())
    }
}

pub(crate) fn wal_directory(host: &HostFiles, setup: &EtcdSetup, data: &DataDir) -> PathBuf {
    match setup.path("wal-dir") {
        Some(path) => host.path(path),
        None => data.wal(),
    }
}

/// Returns whether the name is `INDEX.snap.db`.
pub(super) fn is_received_snapshot(file: &Path) -> bool {
    file_name(file).ends_with(".snap.db")
}

/// bbolt locks the database while it is open. The lock is also visible outside a container.
pub(crate) fn is_database_open(file: &Path) -> io::Result<bool> {
    is_locked(files::open(file), flock)
}

/// Returns the `*.wal` files, in no order.
pub fn wal_files(directory: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let mut files = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| has_extension(file.path(), "wal"));
    Ok(files)
}

/// Returns whether a process has locked a file in the directory, as a running etcd does.
pub fn is_wal_in_use(directory: &Path) -> io::Result<bool> {
    let mut files = entries(directory).filter(|path| !path.is_dir());
    files.try_fold(false, |found, file| Ok(found || is_locked(files::open(file), fcntl_lock)?))
}

/// A defragmentation closes the database for a moment. The WAL stays locked.
pub(super) fn has_locks(member: &Path) -> io::Result<bool> {
    Ok(is_database_open(&member.join("snap/db"))? || is_wal_in_use(&member.join("wal"))?)
}

/// A file that is missing, or of the wrong kind, has no lock.
pub(super) fn is_locked(
    file: io::Result<File>,
    lock: fn(File, FlockOperation) -> rustix::io::Result<()>,
) -> io::Result<bool> {
    let Err(error) = file.and_then(|file| Ok(lock(file, FlockOperation::NonBlockingLockShared)?)) else {
        return Ok(false);
    };
    match error.kind() {
        ErrorKind::WouldBlock => Ok(true),
        ErrorKind::NotFound
        | ErrorKind::NotADirectory
        | ErrorKind::IsADirectory
        | ErrorKind::InvalidInput => Ok(false),
        _ => Err(error),
    }
}
