//! A directory that is opened and checked once.

#![allow(clippy::disallowed_methods)] // the checked replacements are built here

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

use super::mounts;
use super::paths::{PathRule, is_planted, is_shared, random_name};
use super::system::{PIN_FLAGS, open_pinned};

/// With these flags, a named pipe does not block, and a terminal does not become that of the process.
const OPEN_FLAGS: OFlags = OFlags::NONBLOCK.union(OFlags::NOCTTY).union(OFlags::CLOEXEC);
const PRIVATE_FILE: Mode = Mode::RUSR.union(Mode::WUSR);
const PUBLIC_FILE: Mode = PRIVATE_FILE.union(Mode::RGRP).union(Mode::ROTH);

/// An open directory. It stays the same directory if another user renames it, or puts a link in its place.
///
/// The methods use only the last name of a `file`. The rest of that path is for messages.
#[derive(Debug)]
pub struct Directory {
    handle: File,
    path: PathBuf,
    rule: PathRule,
}

impl Directory {
    /// Opens a directory that the user has named.
    ///
    /// # Errors
    /// The directory is missing, or [`PathRule::Named`] refuses its path.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::with_rule(path, PathRule::Named)
    }

    /// Like [`Self::open`], for the directory of a file.
    pub fn from_file(file: &Path) -> io::Result<Self> {
        Self::open(directory_of(file))
    }

    pub fn with_rule(path: &Path, rule: PathRule) -> io::Result<Self> {
        Ok(Self { handle: rule.resolve(path, None)?, path: path.to_owned(), rule })
    }

    /// Returns the path under which the directory was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of each entry, in no order.
    /// Skips the entries that another user has put into a shared directory such as `/tmp`, and those
    /// that lead to another mount that hangs.
    pub fn entries(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths_by_owner = BTreeMap::<u32, Vec<PathBuf>>::new();
        for entry in Dir::new(self.reopen()?)? {
            let entry = entry?;
            let name = Path::new(OsStr::from_bytes(entry.file_name().to_bytes()));
            if !entry.file_type().is_file() && self.leads_to_hung_mount(name) {
                continue;
            }
            // This fails for `.` and `..`, and for a file that was just removed.
            let Ok(stat) = self.link_stat(name) else { continue };
            paths_by_owner.entry(stat.st_uid).or_default().push(self.path.join(name));
        }
        let mut paths = Vec::new();
        for (owner, owned) in paths_by_owner {
            if !is_planted(owner, &self.handle, &self.handle)? {
                paths.extend(owned);
            }
        }
        Ok(paths)
    }

    /// A slow mount of the directory itself must not hide an entry.
    fn leads_to_hung_mount(&self, name: &Path) -> bool {
        !mounts::is_responding(&self.path.join(name)) && mounts::is_responding(&self.path)
    }

    /// Follows a link.
    pub fn metadata(&self, file: &Path) -> io::Result<Metadata> {
        File::from(openat(&self.handle, file_name(file)?, PIN_FLAGS, Mode::empty())?).metadata()
    }

    /// Does not follow a link.
    pub fn link_stat(&self, file: &Path) -> io::Result<Stat> {
        Ok(statat(&self.handle, file_name(file)?, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Returns whether the name is taken, also by a broken link.
    pub fn contains(&self, file: &Path) -> bool {
        self.link_stat(file).is_ok()
    }

    /// Returns whether the name is known to be free. After an error of the disk, both this and
    /// [`Self::contains`] return false.
    pub fn lacks(&self, file: &Path) -> bool {
        self.link_stat(file).is_err_and(|e| means_missing(&e))
    }

    /// Returns false for a link.
    pub fn has_regular_file(&self, file: &Path) -> bool {
        self.link_stat(file).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file())
    }

    /// Opens a regular file for reading. Follows a link.
    pub fn open_file(&self, file: &Path) -> io::Result<File> {
        open_regular(self.handle.as_fd(), file_name(file)?.as_ref())
    }

    /// Opens a regular file for reading, if the rule of the directory accepts its owner. Does not follow a link.
    pub fn open_own(&self, file: &Path) -> io::Result<File> {
        self.open_with(file, OFlags::RDONLY)
    }

    /// Opens an existing regular file for reading and writing. Does not follow a link.
    pub fn open_writable(&self, file: &Path) -> io::Result<File> {
        self.open_with(file, OFlags::RDWR)
    }

    /// Creates a file with the mode 600. The error is `AlreadyExists` if the name is taken, also by a link.
    pub fn create_new(&self, file: &Path) -> io::Result<File> {
        // A mounted bucket may refuse to open one file for both reading and writing.
        self.open_with(file, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)
    }

    /// Creates a file for reading and writing, and removes its name.
    pub fn create_unnamed(&self) -> io::Result<File> {
        let name = random_name();
        let file = self.open_with(&name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)?;
        self.remove(&name)?;
        Ok(file)
    }

    pub(super) fn open_with(&self, file: &Path, flags: OFlags) -> io::Result<File> {
        let all_flags = flags | OPEN_FLAGS | OFlags::NOFOLLOW;
        let opened = match openat(&self.handle, file_name(file)?, all_flags, PRIVATE_FILE) {
            Err(Errno::LOOP) => return Err(io::Error::other(format!("{} is a link", file.display()))),
            opened => require_regular(opened?.into())?,
        };
        // NFS can give a new file another owner.
        if !flags.contains(OFlags::EXCL) {
            self.rule.check_entry(file, &opened, &self.handle)?;
        }
        Ok(opened)
    }

    /// Creates or replaces a file in one step, with the mode 600. After an error, the old file is unchanged.
    pub fn write(&self, file: &Path, write_new: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        self.write_with_mode(file, PRIVATE_FILE, write_new)
    }

    /// Like [`Self::write`], for a file that all users may read.
    pub fn write_public(&self, file: &Path, contents: &[u8]) -> io::Result<()> {
        self.write_with_mode(file, PUBLIC_FILE, |new| {
            new.write_all(contents)?;
            // This undoes the umask. It can fail where NFS gives the file another owner.
            let _ = rustix::fs::fchmod(&new, PUBLIC_FILE);
            new.sync_all()
        })
    }

    fn write_with_mode(
        &self,
        file: &Path,
        mode: Mode,
        write_new: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        let partial = random_name();
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut new = File::from(openat(&self.handle, &partial, flags, mode)?);
        let result = write_new(&mut new).and_then(|()| self.rename(&partial, file));
        if result.is_err() {
            let _ = self.remove(&partial);
        }
        result
    }

    /// Replaces a file with the name `to`.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match renameat(&self.handle, file_name(from)?, &self.handle, file_name(to)?) {
            Err(Errno::PERM) if is_shared(&self.handle.metadata()?) => {
                let reason =
                    "the directory is sticky, and the file belongs to another user: use a subdirectory";
                Err(io::Error::new(ErrorKind::PermissionDenied, reason))
            }
            renamed => Ok(renamed?),
        }
    }

    pub fn remove(&self, file: &Path) -> io::Result<()> {
        Ok(unlinkat(&self.handle, file_name(file)?, AtFlags::empty())?)
    }

    /// Waits until the names in the directory are on the disk.
    pub fn sync(&self) -> io::Result<()> {
        self.reopen()?.sync_all()
    }

    /// The handle itself cannot be read.
    fn reopen(&self) -> io::Result<File> {
        Ok(openat(&self.handle, ".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into())
    }
}

/// Returns the directory of a file. A name without a directory is in the current one.
pub fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns whether the error proves that no file has this path.
pub(super) fn means_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::InvalidFilename)
}

pub(super) fn open_regular(directory: BorrowedFd<'_>, path: &Path) -> io::Result<File> {
    let pinned = require_regular(openat(directory, path, PIN_FLAGS, Mode::empty())?.into())?;
    match open_pinned(&pinned) {
        // A rescue system may have no `/proc`.
        Err(e) if e.kind() == ErrorKind::NotFound => {
            require_regular(openat(directory, path, OPEN_FLAGS, Mode::empty())?.into())
        }
        file => file,
    }
}

fn require_regular(file: File) -> io::Result<File> {
    match file.metadata()?.file_type() {
        kind if kind.is_file() => Ok(file),
        kind if kind.is_dir() => Err(Errno::ISDIR.into()),
        _ => Err(io::Error::new(ErrorKind::InvalidInput, "it is not a regular file")),
    }
}

fn file_name(path: &Path) -> io::Result<&OsStr> {
    let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    match path.file_name() {
        Some(name) if !is_directory => Ok(name),
        _ => Err(Errno::ISDIR.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn link_in_the_place_of_an_open_directory_redirects_nothing() {
        let root = tempfile::tempdir().unwrap();
        let [named, moved, victim] = ["named", "moved", "victim"].map(|name| root.path().join(name));
        for path in [&named, &victim] {
            fs::create_dir(path).unwrap();
            fs::write(path.join("a"), "old").unwrap();
        }
        let directory = Directory::open(&named).unwrap();
        fs::rename(&named, &moved).unwrap();
        std::os::unix::fs::symlink(&victim, &named).unwrap();
        directory.rename(&named.join("a"), &named.join("b")).unwrap();
        directory.write_public(&named.join("a"), b"new").unwrap();
        directory.remove(&named.join("a")).unwrap();
        assert_eq!(directory.entries().unwrap(), [named.join("b")]);
        assert_eq!(fs::read(victim.join("a")).unwrap(), b"old");
    }
}
