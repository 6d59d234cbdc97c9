//! Replaces the data of one member. These files are the only state, so that a restore can be killed at any time.
//!
//! ```text
//! member/               the data that etcd uses; if it was restored, its file `etcdtop-restore` has the id and the member name
//! restore-ID/partial-1/ the output of etcdutl; each attempt has its own number
//! restore-ID/new/       the same, complete and on the disk; empty when its `member` has been moved into place
//! restore-ID/old-1/     the former `member`
//! restore-ID/journal    each run with its user, and each step before it starts
//! restore-ID/finished   the user has seen the result
//! ```

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags, fcntl_lock, flock};
use rustix::io::Errno;

use super::files::{entries, is_same_file, read_end};
use super::process::HostProcess;

const MARKER: &str = "member/etcdtop-restore";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreStage {
    NotPrepared,
    /// The new data is complete, and not yet in place.
    Prepared,
    Replaced,
    Finished,
}

/// The `--data-dir` of a member, as an absolute path. It does not need to exist.
#[derive(Clone, Debug)]
pub struct DataDir {
    pub path: PathBuf,
}

impl DataDir {
    pub fn member(&self) -> PathBuf {
        self.path.join("member")
    }

    pub fn database(&self) -> PathBuf {
        self.path.join("member/snap/db")
    }

    /// Returns the directory of the WAL for an etcd without `--wal-dir`.
    pub fn wal(&self) -> PathBuf {
        self.path.join("member/wal")
    }

    /// Returns the id of the restore that has made the data, and the name of its member.
    pub fn last_restore(&self) -> Option<(String, String)> {
        let text = read_marker(&self.path)?;
        let (id, name) = text.split_once(' ')?;
        // The user of etcd can write this file, and the id is printed in advice.
        id.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-').then(|| (id.into(), name.into()))
    }

    pub fn restored_at(&self) -> Option<jiff::Timestamp> {
        self.path.join(MARKER).metadata().ok()?.modified().ok()?.try_into().ok()
    }

    pub fn restore_directory(&self, id: &str) -> PathBuf {
        self.path.join(format!("restore-{id}"))
    }

    pub fn restore_ids(&self) -> impl Iterator<Item = String> {
        entries(&self.path)
            .filter_map(|p| Some(p.file_name()?.to_str()?.strip_prefix("restore-")?.to_owned()))
    }

    pub fn stage(&self, id: &str) -> RestoreStage {
        let has = |name| self.restore_directory(id).join(name).exists();
        match (has("new"), has("new/member"), has("finished")) {
            // The user has deleted the old data.
            (false, ..) if marked_name(&self.path, id).is_some() => RestoreStage::Finished,
            (false, ..) => RestoreStage::NotPrepared,
            (true, true, _) => RestoreStage::Prepared,
            (true, false, false) => RestoreStage::Replaced,
            (true, false, true) => RestoreStage::Finished,
        }
    }

    /// Returns the member that the data of this restore was made for, or `None` if the data is not where its stage says.
    pub fn restored_name(&self, id: &str) -> Option<String> {
        marked_name(&self.restore_directory(id).join("new"), id).or_else(|| marked_name(&self.path, id))
    }

    /// The new data gets the owner of the old data, or of the nearest directory that exists.
    pub fn owner(&self) -> io::Result<Metadata> {
        self.member().ancestors().find_map(|p| p.metadata().ok()).ok_or(ErrorKind::NotFound.into())
    }

    /// bbolt locks the database while it is open. The lock is also visible outside a container.
    pub fn is_database_open(&self) -> io::Result<bool> {
        is_locked(&self.database(), flock)
    }

    pub(super) fn is_being_restored(&self) -> bool {
        is_locked(&self.path, flock).unwrap_or(false)
    }

    pub fn is_in_use(&self) -> io::Result<bool> {
        Ok(has_locks(&self.member())? || self.has_etcd_with_deleted_database())
    }

    /// Such an etcd has no visible lock, and would write its next files into the restored data.
    fn has_etcd_with_deleted_database(&self) -> bool {
        let own = self.path.metadata().ok();
        HostProcess::find(|name| name == "etcd").iter().any(|process| {
            process.open_files().any(|file| {
                let directory = file.target.strip_suffix("/member/snap/db (deleted)");
                directory.is_some_and(|directory| {
                    match process.path(&format!("root{directory}")).metadata() {
                        Ok(theirs) if theirs.nlink() > 0 => {
                            own.as_ref().is_some_and(|o| is_same_file(o, &theirs))
                        }
                        _ => Path::new(directory) == self.path,
                    }
                })
            })
        })
    }

    /// Creates the directories, and locks them against a second restore.
    pub fn start_restore(&self, id: &str) -> io::Result<RestoreDirectory<'_>> {
        let create = |path: &Path| DirBuilder::new().recursive(true).mode(0o700).create(path);
        let (owner, is_new) = (self.owner()?, !self.path.exists());
        create(&self.path)?;
        let lock = open_directory(&self.path)?;
        if is_new {
            lchown(&self.path, Some(owner.uid()), Some(owner.gid()))?;
            sync_parent(&self.path)?;
        }
        flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
        create(&self.restore_directory(id))?;
        let directory = self.open_restore_directory(id)?;
        lock.sync_all()?;
        Ok(RestoreDirectory { data: self, directory, _lock: lock })
    }

    /// Fails if another user could have written its files.
    pub(super) fn open_restore_directory(&self, id: &str) -> io::Result<File> {
        let directory = open_directory(&self.restore_directory(id))?;
        let stat = directory.metadata()?;
        if stat.uid() != rustix::process::geteuid().as_raw() || stat.mode() & 0o077 != 0 {
            return Err(io::Error::other(format!("restore-{id} must belong to you and have the mode 700")));
        }
        Ok(directory)
    }
}

fn open_directory(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

pub(super) fn path_of(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}

#[derive(Debug)]
pub struct RestoreDirectory<'a> {
    data: &'a DataDir,
    directory: File,
    _lock: File,
}

impl RestoreDirectory<'_> {
    /// The user of etcd owns the data directory. With an ordinary path, it could replace this directory by a link while root works in it.
    pub fn path(&self) -> PathBuf {
        path_of(&self.directory)
    }

    pub fn unused_name(&self, prefix: &str) -> String {
        let mut names = (1..u32::MAX).map(|number| format!("{prefix}-{number}"));
        names.find(|name| !self.path().join(name).exists()).unwrap_or_default()
    }

    /// Gives the output of etcdutl the owner and mode of the old data, and marks it as complete.
    pub fn mark_prepared(&self, partial: &str, id: &str, name: &str) -> io::Result<()> {
        let partial = self.path().join(partial);
        fs::write(partial.join(MARKER), format!("{id} {name}"))?;
        if let Ok(old) = self.data.member().metadata() {
            fs::set_permissions(partial.join("member"), Permissions::from_mode(old.mode()))?;
        }
        set_owner_and_sync(&partial, &self.data.owner()?)?;
        move_durably(&partial, &self.path().join("new"))
    }

    pub fn replace_data(&self) -> io::Result<()> {
        let (member, new) = (self.data.member(), self.path().join("new/member"));
        let in_use = || io::Error::other("etcd has started on this data directory: stop it");
        // Without the new data, the old data must stay.
        new.metadata()?;
        if self.data.is_in_use()? {
            return Err(in_use());
        }
        if member.exists() {
            let old = self.path().join(self.unused_name("old"));
            // There is no sync between the two renames, because an etcd that starts in this gap creates an empty database.
            fs::rename(&member, &old)?;
            if has_locks(&old).unwrap_or(true) {
                move_durably(&old, &member)?;
                return Err(in_use());
            }
        }
        move_durably(&new, &member)?;
        self.directory.sync_all()
    }

    pub fn finish(&self) -> io::Result<()> {
        fs::write(self.path().join("finished"), "")?;
        self.directory.sync_all()
    }
}

fn read_marker(directory: &Path) -> Option<String> {
    read_end(&directory.join(MARKER), 4_096, None).ok()
}

fn marked_name(directory: &Path, id: &str) -> Option<String> {
    let text = read_marker(directory).filter(|_| directory.join("member/snap/db").exists())?;
    Some(text.strip_prefix(id)?.strip_prefix(' ')?.to_owned())
}

/// Fails if `to` exists.
pub(super) fn move_durably(from: &Path, to: &Path) -> io::Result<()> {
    if to.symlink_metadata().is_ok() {
        return Err(io::Error::other(format!("{} already exists", to.display())));
    }
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

fn set_owner_and_sync(path: &Path, owner: &Metadata) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| set_owner_and_sync(&entry?.path(), owner))?;
    }
    lchown(path, Some(owner.uid()), Some(owner.gid()))?;
    File::open(path)?.sync_all()
}

/// A defragmentation closes the database for a moment. The WAL stays locked.
fn has_locks(member: &Path) -> io::Result<bool> {
    let is_open = is_locked(&member.join("snap/db"), flock)?;
    entries(&member.join("wal")).try_fold(is_open, |found, file| Ok(found || is_locked(&file, fcntl_lock)?))
}

fn is_locked(path: &Path, lock: fn(File, FlockOperation) -> rustix::io::Result<()>) -> io::Result<bool> {
    let file = rustix::fs::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    match file.and_then(|file| lock(file.into(), FlockOperation::NonBlockingLockShared)) {
        Ok(()) | Err(Errno::NOENT) => Ok(false),
        Err(Errno::WOULDBLOCK) => Ok(true),
        Err(e) => Err(e.into()),
    }
}
