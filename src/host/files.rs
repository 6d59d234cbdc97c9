//! The file system of this host.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The root of the file system, or a directory that a test has filled.
#[derive(Clone, Debug)]
pub struct HostFiles {
    root: PathBuf,
    pub(super) host_name: String,
}

impl HostFiles {
    pub fn this() -> Self {
        Self::tree("/", host_name())
    }

    /// Treats `root` as the root directory of a host.
    pub fn tree(root: impl Into<PathBuf>, host_name: impl Into<String>) -> Self {
        Self { root: root.into(), host_name: host_name.into() }
    }

    /// Returns the path at which etcdtop can open a file of the host.
    pub(super) fn path(&self, file: impl AsRef<Path>) -> PathBuf {
        let file = file.as_ref();
        self.root.join(file.strip_prefix("/").unwrap_or(file))
    }

    pub(super) fn read(&self, file: impl AsRef<Path>) -> std::io::Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.path(file))?).into_owned())
    }
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns an empty text if the file cannot be read.
pub(super) fn read_text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns no entries if the directory cannot be read.
pub(super) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

pub fn is_same_file(a: &Metadata, b: &Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}
