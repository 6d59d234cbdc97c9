//! Resolves a path one name at a time, and refuses the names that another user controls.
//!
//! The result is an open directory.
//! So another user cannot replace a part of the path between the check and its use.

#![allow(clippy::disallowed_methods)] // the checked replacements are built here

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, mkdirat, openat, statat, unlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::accounts::Accounts;
use super::mounts::{self, MAX_LINKS};
use super::system::{PIN_FLAGS, is_on_remote_file_system, is_private_group, read_link};

/// Only root can give this directory away: to the user of the image, or by a volume that changes owners.
const STATE_DIRECTORY: &str = "/var/lib/etcdtop";
/// By default, `root_squash` and `all_squash` of NFS give files to this user (`exports(5)`).
const NOBODY: u32 = 65_534;
const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// The owners that the parts of a path may have. Only `Named` accepts some links of other users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathRule {
    /// Any owner, except in a shared directory such as `/tmp`, where another user can take the name first.
    /// For paths that the user names: a snapshot directory can belong to a backup user.
    Named,
    /// Like `Named`, but the user of etcd can also own a name in a shared directory.
    Data { etcd_user: u32 },
    /// Only root and this user. For files that etcdtop reads back and believes.
    Own,
    /// Like `Own`, but the volume may have changed the owner, unless the new one is a user of this host.
    /// For `TMPDIR`, which the user names.
    Temporary,
    /// Only root and this user, and no other user may have the right to write. For programs.
    Program,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UntrustedPath {
    #[error("{0} is a link of another user (uid {1})")]
    Link(PathBuf, u32),
    #[error("{0} belongs to another user (uid {1})")]
    Owner(PathBuf, u32),
    #[error("other users can write to {0}")]
    Writable(PathBuf),
}

impl From<UntrustedPath> for io::Error {
    fn from(error: UntrustedPath) -> Self {
        Self::other(error)
    }
}

/// Returns whether `uid` is root or this user.
/// In a user namespace root has another id, which the owner of `/` shows.
pub fn is_own_user(uid: u32) -> bool {
    uid == 0 || uid == geteuid().as_raw() || Path::new("/").metadata().is_ok_and(|root| root.uid() == uid)
}

/// Like [`is_own_user`], but also accepts the user that has run sudo.
pub fn is_caller(uid: u32) -> bool {
    is_own_user(uid) || std::env::var("SUDO_UID").is_ok_and(|caller| caller == uid.to_string())
}

/// This account has all data of etcd anyway.
fn is_etcd_account(uid: u32) -> bool {
    Accounts::of_this_host().uid_of("etcd") == Some(uid)
}

/// Returns whether an account of this host, other than `nobody`, has this id.
fn has_account(uid: u32) -> bool {
    uid != NOBODY && Accounts::of_this_host().name_of(uid).is_some()
}

fn is_owner_of_state(uid: u32) -> bool {
    Path::new(STATE_DIRECTORY).metadata().is_ok_and(|state| state.uid() == uid)
}

pub(super) fn is_shared(directory: &Metadata) -> bool {
    directory.mode() & STICKY != 0 && directory.mode() & OTHERS_WRITE != 0
}

/// Returns whether the file system of `file`, which is in `directory`, gives the files of this user to `owner`.
///
/// `anonuid` of NFS and `uid` of CIFS can name any owner, and only a new file shows which one.
pub fn is_squashed(owner: u32, file: &File, directory: &File) -> bool {
    if !is_on_remote_file_system(file) {
        return false;
    }
    if owner == NOBODY {
        return true;
    }
    // `directory` comes first, because `file` may be of another user. It does not count for a mount point.
    let device = |file: &File| file.metadata().ok().map(|stat| stat.dev());
    let mut places = [directory, file].into_iter().filter(|place| device(place) == device(file));
    places.find_map(|place| owner_of_new_file(place).ok()) == Some(owner)
}

/// Creates an empty file, and removes it.
fn owner_of_new_file(directory: &File) -> io::Result<u32> {
    let name = random_name();
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let stat = File::from(openat(directory, &name, flags, Mode::RUSR | Mode::WUSR)?).metadata();
    unlinkat(directory, &name, AtFlags::empty())?;
    Ok(stat?.uid())
}

pub(super) fn random_name() -> PathBuf {
    format!(".etcdtop-{:x}", RandomState::new().hash_one(())).into()
}

/// Returns whether another user has put an entry into a shared directory such as `/tmp`.
/// `file` is any file on the file system of that entry.
pub(super) fn is_planted(owner: u32, file: &File, directory: &File) -> io::Result<bool> {
    let stat = directory.metadata()?;
    if !is_shared(&stat) || owner == stat.uid() {
        return Ok(false);
    }
    Ok(!is_caller(owner) && !is_etcd_account(owner) && !is_squashed(owner, file, directory))
}

impl PathRule {
    /// Checks the parts of `path` that exist, and creates nothing.
    pub fn check(self, path: &Path) -> io::Result<()> {
        match self.resolve(path, None) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }

    /// Like [`Self::check`], but fails with `NotFound` for a missing path, which another user could create a
    /// moment later.
    pub fn check_existing(self, path: &Path) -> io::Result<()> {
        self.resolve(path, None).map(drop)
    }

    /// Returns a handle for `openat` and for the metadata.
    /// With `new_mode`, missing directories are created with that mode.
    pub(super) fn resolve(self, path: &Path, new_mode: Option<Mode>) -> io::Result<File> {
        // A path that the user has named is worth any wait.
        if matches!(self, Self::Own | Self::Program) {
            mounts::check(path)?;
        }
        // The user has chosen the current directory, and may have no access to its parents.
        let path = if self == Self::Named { path.to_owned() } else { std::path::absolute(path)? };
        let start = rustix::fs::open(if path.is_absolute() { "/" } else { "." }, PIN_FLAGS, Mode::empty())?;
        let mut walk = PathWalk {
            rule: self,
            current: start.into(),
            path: PathBuf::new(),
            link_count: 0,
            has_foreign_link: false,
        };
        for name in &path {
            if let Some(mode) = new_mode {
                walk.create_directory(name, mode)?;
            }
            walk.enter(name)?;
        }
        Ok(walk.current)
    }

    fn is_trusted_user(self, uid: u32) -> bool {
        if self == Self::Program { is_own_user(uid) } else { is_caller(uid) }
    }

    fn accepts_owner(self, owner: u32, path: &Path, file: &File, directory: &File) -> io::Result<bool> {
        Ok(match self {
            Self::Named => !is_planted(owner, file, directory)?,
            Self::Data { etcd_user } => owner == etcd_user || !is_planted(owner, file, directory)?,
            Self::Own | Self::Temporary if path.starts_with(STATE_DIRECTORY) => {
                self.is_trusted_user(owner) || is_owner_of_state(owner) || is_squashed(owner, file, directory)
            }
            Self::Temporary => {
                self.is_trusted_user(owner) || (!has_account(owner) && is_squashed(owner, file, directory))
            }
            Self::Own | Self::Program => self.is_trusted_user(owner),
        })
    }

    pub(super) fn check_entry(self, path: &Path, file: &File, directory: &File) -> io::Result<()> {
        let entry = &file.metadata()?;
        let owner = entry.uid();
        if !self.accepts_owner(owner, path, file, directory)? {
            return Err(UntrustedPath::Owner(path.into(), owner).into());
        }
        if self != Self::Program {
            return Ok(());
        }
        // In a shared directory, another user can add a hard link to a program, but cannot replace a
        // directory.
        if !entry.is_dir() && can_others_write(&directory.metadata()?) {
            return Err(UntrustedPath::Writable(path.parent().unwrap_or(path).into()).into());
        }
        let is_sticky_directory = entry.is_dir() && entry.mode() & STICKY != 0;
        if can_others_write(entry) && !is_sticky_directory {
            return Err(UntrustedPath::Writable(path.into()).into());
        }
        Ok(())
    }
}

fn can_others_write(stat: &Metadata) -> bool {
    stat.mode() & OTHERS_WRITE != 0 || (stat.mode() & GROUP_WRITE != 0 && !is_private_group(stat.gid()))
}

struct PathWalk {
    rule: PathRule,
    current: File,
    /// The path of `current`, for messages.
    path: PathBuf,
    link_count: u32,
    /// Another user has chosen a part of the path.
    has_foreign_link: bool,
}

impl PathWalk {
    fn create_directory(&self, name: &OsStr, mode: Mode) -> io::Result<()> {
        // For a directory that exists, a read-only disk can return another error than `EEXIST`.
        if statat(&self.current, name, AtFlags::SYMLINK_NOFOLLOW).is_ok() {
            return Ok(());
        }
        match mkdirat(&self.current, name, mode) {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    fn enter(&mut self, name: &OsStr) -> io::Result<()> {
        let stat = statat(&self.current, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let flags = match FileType::from_raw_mode(stat.st_mode) {
            // Only the kernel can follow a link such as `/proc/self/fd/3`.
            FileType::Symlink
                if rustix::fs::stat("/proc/self").is_ok_and(|proc| proc.st_dev == stat.st_dev) =>
            {
                // `/proc/PID/root` leads into a mount namespace, where that user can mount any directory.
                if self.has_foreign_link {
                    return Err(Errno::XDEV.into());
                }
                OFlags::empty()
            }
            FileType::Symlink => return self.follow_link(name),
            // `DIRECTORY` makes the automounter mount it.
            FileType::Directory => OFlags::NOFOLLOW | OFlags::DIRECTORY,
            _ => OFlags::NOFOLLOW,
        };
        let next = File::from(openat(&self.current, name, PIN_FLAGS | flags, Mode::empty())?);
        self.path.push(name);
        self.rule.check_entry(&self.path, &next, &self.current)?;
        self.current = next;
        Ok(())
    }

    fn follow_link(&mut self, name: &OsStr) -> io::Result<()> {
        let (target, owner) = read_link(&self.current, name)?;
        // `chown -R` gives a link away, but only a user that can write to its directory can change it.
        let directory = self.current.metadata()?;
        let is_fixed = is_own_user(directory.uid()) && !can_others_write(&directory);
        let is_trusted = is_fixed || self.rule.is_trusted_user(owner);
        let refusal = UntrustedPath::Link(self.path.join(name), owner);
        // These users could own a directory here, so a link to their own directory gives them no more.
        let can_own = self.rule == PathRule::Named && (owner == directory.uid() || is_etcd_account(owner));
        if !is_trusted && !can_own {
            return Err(refusal.into());
        }
        self.link_count += 1;
        if self.link_count > MAX_LINKS {
            return Err(Errno::LOOP.into());
        }
        self.has_foreign_link |= !is_trusted;
        let target = Path::new(OsStr::from_bytes(target.as_bytes()));
        let entered = target.iter().try_for_each(|name| self.enter(name));
        let end = self.current.metadata()?;
        let leads_to_directory_of_owner = entered.is_ok() && end.is_dir() && end.uid() == owner;
        if !is_trusted && !leads_to_directory_of_owner {
            return Err(refusal.into());
        }
        entered
    }
}
