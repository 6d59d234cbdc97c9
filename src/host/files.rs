//! The file system of this host.

use std::borrow::Cow;
use std::fs::{self, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustix::fs::statvfs;

use super::lab::current_lab;
use crate::model::Bytes;
use crate::os::{Accounts, files, mounts};
use crate::snapshot::DirectorySpace;

/// The root of the file system, or a directory that a test has filled.
#[derive(Clone, Debug)]
pub struct HostFiles {
    root: PathBuf,
    pub(super) host_name: String,
    /// The unit that stands for etcd. Without one, it is the first unit that runs a member.
    pub(super) chosen_unit: Option<String>,
}

impl HostFiles {
    /// Returns the real host, with `/` as its root.
    pub fn this() -> Self {
        Self::tree("/", host_name())
    }

    /// Treats `root` as the root directory of a host.
    pub fn tree(root: impl Into<PathBuf>, host_name: impl Into<String>) -> Self {
        Self { root: root.into(), host_name: host_name.into(), chosen_unit: None }
    }

    pub(super) fn with_unit(&self, chosen_unit: Option<String>) -> Self {
        Self { chosen_unit, ..self.clone() }
    }

    /// Returns the path at which etcdtop can open a file of the host.
    /// In the shell of a lab, the host has only the files of the kernel and of that lab.
    pub(super) fn path(&self, file: impl AsRef<Path>) -> PathBuf {
        let file = file.as_ref();
        let below = file.strip_prefix("/").unwrap_or(file);
        if let Some(lab) = current_lab()
            && !["proc", "sys", "dev"].iter().any(|kernel| below.starts_with(kernel))
            && !resolve_unless_hung(file).starts_with(resolve(lab))
        {
            return lab.join("host").join(below);
        }
        self.root.join(below)
    }

    /// Like [`Self::path`], but fails with `TimedOut` if a mount on that path hangs.
    pub(super) fn checked_path(&self, file: impl AsRef<Path>) -> io::Result<PathBuf> {
        let path = self.path(file);
        mounts::check(&path)?;
        Ok(path)
    }

    pub(super) fn read(&self, file: impl AsRef<Path>) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&files::read(self.checked_path(file)?)?).into_owned())
    }

    pub(super) fn accounts(&self) -> Accounts {
        self.checked_path(Accounts::DIRECTORY).map_or_default(|etc| Accounts::read(&etc))
    }

    /// Returns false if the mount hangs.
    pub(super) fn exists(&self, file: impl AsRef<Path>) -> bool {
        mounts::exists(&self.path(file))
    }
}

/// Returns the name that `uname -n` prints.
pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns an empty text if the file cannot be read.
pub(super) fn read_text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&files::read(path).unwrap_or_default()).into_owned()
}

/// Like [`read_text`], with half of its system calls, for a file in `/proc` or `/sys`.
pub(super) fn read_kernel_file(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&files::read_from_kernel(path.as_ref()).unwrap_or_default()).into_owned()
}

/// Reads a file in the directory of a process or a thread.
pub(super) fn read_process_file(directory: &Path, name: &str) -> String {
    read_kernel_file(directory.join(name))
}

/// Reads the last `max_size` bytes of a file that another user can choose or replace.
///
/// # Errors
/// Fails if it is not a regular file, or if `owner` is set and the file belongs to another user.
pub(super) fn read_end(path: &Path, max_size: u64, owner: Option<u32>) -> io::Result<String> {
    let mut file = files::open(path)?;
    let stat = file.metadata()?;
    if owner.is_some_and(|owner| owner != stat.uid()) {
        return Err(io::Error::other("it belongs to another user"));
    }
    file.seek(SeekFrom::Start(stat.len().saturating_sub(max_size)))?;
    let mut bytes = Vec::new();
    file.take(stat.len().min(max_size)).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns no entries if the directory cannot be read.
pub(super) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Like [`entries`], for a search. It skips mounts that hang.
pub(super) fn responding_entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let all = mounts::is_responding(directory).then(|| entries(directory));
    all.into_iter().flatten().filter(|entry| mounts::is_responding(entry))
}

pub(super) fn has_extension(path: impl AsRef<Path>, extension: &str) -> bool {
    path.as_ref().extension().is_some_and(|own| own == extension)
}

/// Returns an empty text for a path without a name.
pub(super) fn file_name(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

/// Returns false if this user cannot find that out.
pub(super) fn is_absent(path: &Path) -> bool {
    mounts::is_responding(path) && path.try_exists().is_ok_and(|exists| !exists)
}

pub(super) fn modified_at(path: &Path) -> Option<Timestamp> {
    mounts::check(path).ok()?;
    path.metadata().ok()?.modified().ok()?.try_into().ok()
}

/// Compares device and inode, so two hard links are the same file.
pub fn is_same_file(a: &Metadata, b: &Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}

/// Returns the absolute path, without links, of a directory that may not exist.
pub fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|start| {
        let below = path.strip_prefix(start).ok()?;
        Some(start.canonicalize().ok()?.components().chain(below.components()).collect())
    });
    resolved.unwrap_or(path)
}

/// Like [`resolve`], for a search. If a mount hangs, the path keeps its links.
pub(super) fn resolve_unless_hung(path: &Path) -> PathBuf {
    if mounts::is_responding(path) { resolve(path) } else { path.to_owned() }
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

pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    files::sync_directory(files::directory_of(path))
}

pub(super) fn free_space(path: &Path) -> Option<Bytes> {
    Some(DirectorySpace::from(statvfs(path).ok()?).free)
}

pub(super) fn lacks_inodes(path: &Path) -> bool {
    statvfs(path).is_ok_and(|space| space.f_files > 0 && space.f_favail == 0)
}
