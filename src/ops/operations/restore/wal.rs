//! Finds etcd's `--wal-dir`. With the old WAL and the restored db, etcd 3.5 starts as the old cluster,
//! without the keys of the snapshot.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::host::data::restore::resolve;
use crate::host::{EtcdSettings, EtcdSetup, HostFiles, PodManifest, stored_setups};

/// The directory of the WAL, according to the settings of etcd on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WalSetting {
    /// No settings on this host name the data directory.
    Unknown,
    /// The WAL is in `member/wal`.
    Default,
    Directory(PathBuf),
    /// A value of `--wal-dir` that is a relative path, a variable, a path that only the container has, or one
    /// with a link of another user.
    Unresolved(String),
}

impl WalSetting {
    /// Reads the settings that have this data directory.
    pub fn find(data: &Path) -> Self {
        let own = stored_setups(&HostFiles::this()).find(|setup| has_data_dir(setup, &resolve(data)));
        own.map_or(Self::Unknown, |setup| Self::new(&setup.settings, |_| setup.path("wal-dir")))
    }

    pub(super) fn from_pod(manifest: &PodManifest, settings: &EtcdSettings) -> Self {
        Self::new(settings, |inside| manifest.host_path(inside))
    }

    fn new(settings: &EtcdSettings, on_host: impl FnOnce(&Path) -> Option<PathBuf>) -> Self {
        let Some(value) = settings.get("wal-dir") else { return Self::Default };
        match on_host(Path::new(value)) {
            Some(path) if !has_foreign_link(&path) => Self::Directory(resolve(&path)),
            _ => Self::Unresolved(value.into()),
        }
    }

    /// Returns the path of `--wal-dir` on this host, if it is set and known.
    pub fn directory(&self) -> Option<&Path> {
        if let Self::Directory(path) = self { Some(path) } else { None }
    }
}

/// With a link, the user of etcd could make root create a file for it in any directory.
pub(super) fn has_foreign_link(path: &Path) -> bool {
    let trusted = [0, rustix::process::geteuid().as_raw()];
    path.ancestors()
        .filter_map(|part| part.symlink_metadata().ok())
        .any(|stat| stat.is_symlink() && !trusted.contains(&stat.uid()))
}

/// `data` is a resolved path.
pub(super) fn has_data_dir(setup: &EtcdSetup, data: &Path) -> bool {
    setup.path("data-dir").is_some_and(|path| resolve(&path) == data)
}
