//! Replaces the data of one member.
//!
//! 1. The old data is moved aside, and never deleted. That happens only when the new data is complete on the
//!    disk.
//! 2. The data is not replaced while an etcd uses it, or while another restore runs.
//! 3. The files below are the only state, so a restore can be killed at any time.
//!    They give its [`RestoreStage`].
//!
//! Example: a restore is killed after it has moved `member` to `old-1`.
//! `new/member` still exists, so the stage is `Prepared`.
//! The next run moves it into place, and the stage is `Replaced`.
//!
//! ```text
//! member/                 the data that etcd uses; after a restore, `etcdtop-restore` in it has id and name
//! restore-ID/partial-1/   the output of etcdutl; each attempt has its own number
//! restore-ID/new/         the same, complete and on the disk; empty when its `member` is in place
//! restore-ID/old-1/       the former `member`
//! restore-ID/journal      each run with its user, and each step before it starts
//! restore-ID/finished     the user has seen the result
//! ```
//!
//! With `--wal-dir`, the new WAL waits in `restore-ID/new/wal`.
//! That directory can be on another disk, so it has a `restore-ID` of its own:
//!
//! ```text
//! restore-ID/new/       a copy of the new WAL; empty when its files have been moved into place
//! restore-ID/old-1/     the former `*.wal` files
//! ```

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};

use itertools::Itertools;
use rustix::fs::{FlockOperation, XattrFlags, flock, getxattr, lsetxattr};

use super::directory::{DataDir, has_locks, is_locked, is_wal_in_use, wal_files};
use crate::host::files::{
    HostFiles, entries, file_name, is_same_file, modified_at, move_durably, read_end, sync_parent,
};
use crate::host::process::procfs::{HostProcess, OpenFile};
use crate::host::process::trust::HostTrust;
use crate::model::Bytes;
use crate::os::PathRule;
use crate::os::files::{self, open_directory};

pub use crate::host::files::resolve;

const MARKER: &str = "member/etcdtop-restore";
const IN_USE: &str = "etcd has started on this data directory: stop it";
const SELINUX_LABEL: &str = "security.selinux";

/// How far a restore has come, in the order of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreStage {
    NotPrepared,
    /// The new data is complete, and not yet in place.
    Prepared,
    Replaced,
    Finished,
}

impl DataDir {
    /// Returns the id of the restore that has made the data, and the name of its member.
    pub fn last_restore(&self) -> Option<(String, String)> {
        let text = read_marker(&self.path)?;
        let (id, name) = text.split_once(' ')?;
        // The user of etcd can write this file, and the id is printed in advice.
        if !id.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-') {
            return None;
        }
        Some((id.into(), name.into()))
    }

    pub(crate) fn restored_at(&self) -> Option<jiff::Timestamp> {
        modified_at(&self.path.join(MARKER))
    }

    /// Returns when a restore has made the data, also one without etcdtop.
    /// Only etcdutl writes a raft snapshot of term 1. etcd removes it after five of its own.
    pub(crate) fn etcdutl_ran_at(&self) -> Option<jiff::Timestamp> {
        let mut files = entries(&self.member().join("snap"));
        let first = files.find(|file| file_name(file).starts_with("0000000000000001-"))?;
        modified_at(&first)
    }

    /// Returns `restore-ID/`, which may not exist.
    pub fn restore_directory(&self, id: &str) -> PathBuf {
        self.path.join(format!("restore-{id}"))
    }

    /// Returns the id of each `restore-ID`, whichever user owns it, in no order.
    pub fn restore_ids(&self) -> impl Iterator<Item = String> {
        entries(&self.path)
            .filter_map(|p| Some(p.file_name()?.to_str()?.strip_prefix("restore-")?.to_owned()))
    }

    /// Returns the db files that restores have moved aside. The data from before the last restore is first.
    pub(super) fn old_databases(&self) -> Vec<PathBuf> {
        // The user of etcd must not choose the data that root is advised to restore.
        let ids = self.private_restore_ids().sorted().rev();
        let directories = ids.flat_map(|id| entries(&self.restore_directory(&id)).sorted());
        directories.map(|old| old.join("snap/db")).filter(|db| db.is_file()).collect()
    }

    /// Returns each `restore-ID` with the space that it takes on the disk.
    pub fn restore_directories(&self) -> Vec<(PathBuf, Bytes)> {
        let mut directories = Vec::new();
        for id in self.private_restore_ids() {
            let path = self.restore_directory(&id);
            let size = Bytes(disk_usage(&path));
            directories.push((path, size));
        }
        directories
    }

    /// Returns the id of each `restore-ID` that only this user can write.
    fn private_restore_ids(&self) -> impl Iterator<Item = String> {
        self.restore_ids().filter(|id| self.open_restore_directory(id).is_ok())
    }

    /// Reads the stage of a restore from the files that exist.
    pub fn stage(&self, id: &str) -> RestoreStage {
        let directory = self.restore_directory(id);
        if !directory.join("new").exists() {
            // The user may have deleted `restore-ID` after the restore. Then only the marker is left.
            let is_in_place = marked_name(&self.path, id).is_some();
            return if is_in_place { RestoreStage::Finished } else { RestoreStage::NotPrepared };
        }
        if directory.join("new/member").exists() {
            return RestoreStage::Prepared;
        }
        if directory.join("finished").exists() {
            return RestoreStage::Finished;
        }
        RestoreStage::Replaced
    }

    /// Returns the member that the data of this restore was made for, or `None` if the data is not where its
    /// stage says.
    pub fn restored_name(&self, id: &str) -> Option<String> {
        marked_name(&self.restored_data(id)?.path, id)
    }

    /// Returns the directory that has the `member` of this restore now.
    pub fn restored_data(&self, id: &str) -> Option<Self> {
        let places = [self.restore_directory(id).join("new"), self.path.clone()];
        let path = places.into_iter().find(|path| marked_name(path, id).is_some())?;
        Some(Self { path })
    }

    /// The new data gets the owner of the old data, or of the nearest directory that exists.
    pub fn owner(&self) -> io::Result<FileOwner> {
        self.member()
            .ancestors()
            .filter(|p| p.is_dir())
            .find_map(|p| FileOwner::read(p).ok())
            .ok_or(ErrorKind::NotFound.into())
    }

    /// Returns the rule for this path and for `--wal-dir`.
    /// The owner of a directory that any user could have made proves nothing.
    pub(crate) fn path_rule(&self) -> PathRule {
        if let Ok(owner) = self.owner()
            && HostTrust::read(&HostFiles::this()).has_user(owner.uid)
        {
            return PathRule::Data { etcd_user: owner.uid };
        }
        PathRule::Named
    }

    /// Returns whether an earlier run of this restore has started to replace a separate WAL directory.
    pub fn has_separate_wal(&self, id: &str) -> bool {
        self.restore_directory(id).join("new/wal").exists()
    }

    pub(super) fn is_being_restored(&self) -> bool {
        self.running_restores().next().is_some()
    }

    /// Returns the ids of the restores that run.
    /// Each restore locks its own directory, because any user may be able to lock the data directory.
    fn running_restores(&self) -> impl Iterator<Item = String> {
        self.restore_ids()
            .filter(|id| is_locked(open_directory(&self.restore_directory(id)), flock).unwrap_or(false))
    }

    /// Returns whether a process has locked the db or the WAL in `member`, or an etcd runs with the deleted
    /// db.
    pub fn is_in_use(&self) -> io::Result<bool> {
        Ok(has_locks(&self.member())? || self.has_etcd_with_deleted_database())
    }

    /// Such an etcd has no visible lock, and would write its next files into the restored data.
    pub(crate) fn has_etcd_with_deleted_database(&self) -> bool {
        self.find_process(|process, file| self.is_deleted_database(process, file)).is_some()
    }

    /// Returns the id of the etcd that has the database open. `None` if this user may not see its files.
    pub fn process_id(&self) -> Option<u32> {
        let database = self.database().metadata().ok();
        self.find_process(|process, file| {
            if let Some(database) = &database
                && file.link.metadata().is_ok_and(|open| is_same_file(database, &open))
            {
                return true;
            }
            self.is_deleted_database(process, file)
        })
    }

    fn find_process(&self, has_file: impl Fn(&HostProcess, &OpenFile) -> bool) -> Option<u32> {
        let trust = HostTrust::with_data_directory(&HostFiles::this(), &self.path);
        let process = trust
            .trusted_servers()
            .find(|process| process.open_files().any(|file| has_file(process, &file)))?;
        Some(process.pid)
    }

    fn is_deleted_database(&self, process: &HostProcess, file: &OpenFile) -> bool {
        let Some(directory) = file.target.strip_suffix("/member/snap/db (deleted)") else { return false };
        // In a container, the same directory has another path.
        if let Ok(theirs) = process.path(&format!("root{directory}")).metadata()
            && theirs.nlink() > 0
        {
            return self.path.metadata().is_ok_and(|own| is_same_file(&own, &theirs));
        }
        // The directory is deleted too, or hidden from this user. Only its path is left to compare.
        Path::new(directory) == self.path
    }

    /// Changes nothing, and fails where [`Self::start_restore`] would refuse.
    /// The error of a second restore is `WouldBlock`.
    pub fn check_start(&self, id: &str) -> io::Result<()> {
        if self.is_being_restored() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let path = self.restore_directory(id);
        let Ok(stat) = path.symlink_metadata() else { return Ok(()) };
        check_private(&path, &stat)
    }

    /// Creates the directories, and locks them against a second restore.
    pub fn start_restore(&self, id: &str) -> io::Result<RestoreDirectory<'_>> {
        let data_directory = open_or_create(&self.path, &self.owner()?, self.path_rule())?;
        let directory = open_private(&path_of(&data_directory).join(format!("restore-{id}")))?;
        flock(&directory, FlockOperation::NonBlockingLockExclusive)?;
        if self.running_restores().any(|running| running != id) {
            return Err(ErrorKind::WouldBlock.into());
        }
        data_directory.sync_all()?;
        Ok(RestoreDirectory { data: self, id: id.into(), data_directory, directory })
    }

    /// Fails if another user could have written its files.
    pub(super) fn open_restore_directory(&self, id: &str) -> io::Result<File> {
        let path = self.restore_directory(id);
        let directory = open_directory(&path)?;
        check_private(&path, &directory.metadata()?)?;
        Ok(directory)
    }
}

fn disk_usage(path: &Path) -> u64 {
    match path.symlink_metadata() {
        Ok(stat) if stat.is_dir() => entries(path).map(|entry| disk_usage(&entry)).sum(),
        Ok(stat) => stat.blocks() * 512,
        Err(_) => 0,
    }
}

pub(crate) fn path_of(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}

/// The open `restore-ID`. No second restore can start until it is dropped.
#[derive(Debug)]
pub struct RestoreDirectory<'a> {
    data: &'a DataDir,
    id: String,
    data_directory: File,
    /// Locked against a second restore.
    directory: File,
}

impl RestoreDirectory<'_> {
    /// The user of etcd owns the data directory.
    /// With an ordinary path, it could replace this directory by a link while root works in it.
    pub fn path(&self) -> PathBuf {
        path_of(&self.directory)
    }

    /// Like [`Self::path`], for the data directory. The user of etcd can own its parent too.
    pub fn data_path(&self) -> PathBuf {
        path_of(&self.data_directory)
    }

    /// Returns the first of `PREFIX-1`, `PREFIX-2`, ... that does not exist in this directory.
    pub fn unused_name(&self, prefix: &str) -> String {
        unused_name(&self.path(), prefix)
    }

    /// Gives the output of etcdutl the owner and mode of the old data, and marks it as complete.
    pub fn mark_prepared(&self, partial: &str, id: &str, name: &str) -> io::Result<()> {
        let partial = self.path().join(partial);
        files::write(partial.join(MARKER), format!("{id} {name}"))?;
        if let Ok(old) = self.data.member().metadata() {
            open_directory(&partial.join("member"))?.set_permissions(Permissions::from_mode(old.mode()))?;
        }
        self.data.owner()?.apply_and_sync(&partial)?;
        move_durably(&partial, &self.path().join("new"))
    }

    /// `wal_dir` is etcd's `--wal-dir`.
    /// Its files are replaced while no `member` is in place, so that a WAL never meets the wrong db.
    pub fn replace_data(&self, wal_dir: Option<&Path>) -> io::Result<()> {
        let member = self.data_path().join("member");
        let new = self.path().join("new/member");
        // Without the new data, the old data must stay.
        new.metadata()?;
        let wal = match wal_dir {
            Some(path) => Some(self.copy_wal(path)?),
            None => None,
        };
        self.check_not_in_use(wal_dir)?;
        if member.is_dir() {
            self.move_aside(&member)?;
        }
        if let Some(wal) = wal {
            // With a file in the place of `member`, an etcd that starts after a reboot exits, and does not
            // create an empty database.
            if !member.is_file() {
                files::create_new(&member)?;
            }
            sync_parent(&member)?;
            wal.replace()?;
            fs::remove_file(&member)?;
        }
        move_durably(&new, &member)?;
        self.directory.sync_all()
    }

    fn check_not_in_use(&self, wal_dir: Option<&Path>) -> io::Result<()> {
        if self.data.is_in_use()? {
            return Err(io::Error::other(IN_USE));
        }
        if let Some(wal_dir) = wal_dir
            && is_wal_in_use(wal_dir)?
        {
            return Err(io::Error::other(IN_USE));
        }
        Ok(())
    }

    /// Renames `member` to `old-N`. If etcd has started on it since the last check, moves it back and fails.
    fn move_aside(&self, member: &Path) -> io::Result<()> {
        let old = self.path().join(self.unused_name("old"));
        // No sync follows, because an etcd that starts before the new data is in place creates an empty
        // database.
        fs::rename(member, &old)?;
        if has_locks(&old).unwrap_or(true) {
            move_durably(&old, member)?;
            return Err(io::Error::other(IN_USE));
        }
        Ok(())
    }

    /// Copies the new WAL to the disk of `wal_dir`.
    /// The original stays, so that an interrupted run can copy it again.
    fn copy_wal(&self, wal_dir: &Path) -> io::Result<WalDirectory> {
        let member = self.path().join("new/member");
        let source = self.path().join("new/wal");
        if !source.exists() {
            move_durably(&member.join("wal"), &source)?;
        }
        let owner = FileOwner::read(&member)?;
        let directory = open_or_create(wal_dir, &owner, self.data.path_rule())?;
        let restore = open_private(&path_of(&directory).join(format!("restore-{}", self.id)))?;
        let copy = path_of(&restore).join("new");
        create_directory(&copy)?;
        let owner = FileOwner { label: read_label(&path_of(&directory)), ..owner };
        for file in wal_files(&source)? {
            let to = copy.join(file.file_name());
            files::write_with(&to, |new| io::copy(&mut files::open(file.path())?, new).map(drop))?;
            owner.apply_and_sync(&to)?;
        }
        Ok(WalDirectory { directory, restore })
    }

    /// Sets the stage to [`RestoreStage::Finished`], on the disk.
    pub fn finish(&self) -> io::Result<()> {
        files::write(self.path().join("finished"), "")?;
        self.directory.sync_all()
    }
}

fn read_marker(directory: &Path) -> Option<String> {
    read_end(&directory.join(MARKER), 4_096, None).ok()
}

/// etcd's `--wal-dir`, and the `restore-ID` in it. etcd reads only the `*.wal` files.
struct WalDirectory {
    directory: File,
    restore: File,
}

impl WalDirectory {
    fn replace(&self) -> io::Result<()> {
        let directory = path_of(&self.directory);
        let restore = path_of(&self.restore);
        let old = restore.join(unused_name(&restore, "old"));
        let old_directory = create_directory(&old)?;
        move_wal_files(&directory, &old)?;
        move_wal_files(&restore.join("new"), &directory)?;
        old_directory.sync_all()?;
        self.restore.sync_all()?;
        self.directory.sync_all()
    }
}

fn move_wal_files(from: &Path, to: &Path) -> io::Result<()> {
    for file in wal_files(from)? {
        fs::rename(file.path(), to.join(file.file_name()))?;
    }
    Ok(())
}

/// The user, the group and the SELinux label that etcd needs to use a file.
pub struct FileOwner {
    pub uid: u32,
    pub gid: u32,
    label: Option<Vec<u8>>,
}

impl FileOwner {
    fn read(path: &Path) -> io::Result<Self> {
        let stat = path.metadata()?;
        Ok(Self { uid: stat.uid(), gid: stat.gid(), label: read_label(path) })
    }

    /// Changes a file, or a directory with all that it contains.
    fn apply_and_sync(&self, path: &Path) -> io::Result<()> {
        let is_directory = path.symlink_metadata()?.is_dir();
        if is_directory {
            for entry in fs::read_dir(path)? {
                self.apply_and_sync(&entry?.path())?;
            }
        }
        lchown(path, Some(self.uid), Some(self.gid))?;
        // A file system that is mounted with one label refuses each change.
        if let Some(label) = &self.label
            && read_label(path) != self.label
        {
            lsetxattr(path, SELINUX_LABEL, label, XattrFlags::empty()).map_err(|e| {
                io::Error::other(format!(
                    "cannot give the new data the SELinux label of the old data ({e}): run as root"
                ))
            })?;
        }
        if is_directory { files::sync_directory(path) } else { files::open(path)?.sync_all() }
    }
}

fn read_label(path: &Path) -> Option<Vec<u8>> {
    let mut label = [0; 4096];
    let length = getxattr(path, SELINUX_LABEL, &mut label[..]).ok()?;
    Some(label[..length].to_vec())
}

fn unused_name(directory: &Path, prefix: &str) -> String {
    let mut names = (1..u32::MAX).map(|number| format!("{prefix}-{number}"));
    names.find(|name| !directory.join(name).exists()).unwrap_or_default()
}

fn create_directory(path: &Path) -> io::Result<File> {
    files::create_private_directory(path, PathRule::Named)
}

fn open_or_create(path: &Path, owner: &FileOwner, rule: PathRule) -> io::Result<File> {
    let is_new = !path.exists();
    let directory = files::create_private_directory(path, rule)?;
    if is_new {
        fchown(&directory, Some(owner.uid), Some(owner.gid))?;
        sync_parent(path)?;
    }
    Ok(directory)
}

fn open_private(path: &Path) -> io::Result<File> {
    let directory = create_directory(path)?;
    check_private(path, &directory.metadata()?)?;
    Ok(directory)
}

fn check_private(path: &Path, stat: &fs::Metadata) -> io::Result<()> {
    let is_own = stat.uid() == rustix::process::geteuid().as_raw();
    // The lowest six bits are the permissions of the group and of other users.
    let is_closed_to_others = stat.mode().trailing_zeros() >= 6;
    if stat.is_dir() && is_own && is_closed_to_others {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} must belong to you and have the mode 700: run as the user that has started this restore, or \
         rename that directory",
        path.file_name().unwrap_or_default().display()
    )))
}

/// Returns the name in the marker, if the restore `id` has made the data in `directory`.
fn marked_name(directory: &Path, id: &str) -> Option<String> {
    let text = read_marker(directory)?;
    if !directory.join("member/snap/db").exists() {
        return None;
    }
    Some(text.strip_prefix(id)?.strip_prefix(' ')?.to_owned())
}
