//! Chooses the directory for a temporary snapshot.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use crate::config::{Settings, snapshot_dir};
use crate::host::{HostFiles, etcd_devices};
use crate::model::text::{printable, shell_quoted};
use crate::model::{Bytes, Order};
use crate::os::mounts;
use crate::snapshot::{DirectoryError, create_file_on_disk};

/// A snapshot up to this size may go to the disk of etcd if there is no other.
/// A disk that is fit for etcd writes it in about a second.
const MAX_SIZE_ON_ETCD_DISK: Bytes = Bytes(128 << 20);

/// Directories where the snapshot may be written.
/// It never goes into memory, which etcd on this host may need.
#[derive(Clone, Debug)]
pub enum TempDirectories {
    /// The user chose this directory, or it is that of a lab. It may be on the disk of etcd.
    Named(PathBuf),
    /// The first suitable directory is used. Those on the disk of etcd come last.
    Candidates(Vec<PathBuf>),
}

impl TempDirectories {
    /// Returns `--temp-dir`, or else the candidates `$TMPDIR`, `/var/tmp` and the snapshot directory.
    pub(crate) fn from_settings(settings: &Settings) -> Self {
        match &settings.temp_dir {
            Some(directory) => Self::Named(directory.value.clone()),
            None => Self::Candidates(vec![std::env::temp_dir(), "/var/tmp".into(), snapshot_dir(settings)]),
        }
    }

    /// Creates a file without a name, so no other user can open it and it cannot remain.
    /// Fails if no directory is suitable.
    pub fn create_file(&self, size: Bytes) -> Result<(PathBuf, File), NoDirectoryError> {
        let (mut directories, etcd_devices) = match self {
            Self::Named(directory) => (vec![directory], Vec::new()),
            Self::Candidates(directories) => (
                directories
                    .iter()
                    .filter(|path| mounts::is_responding(path) && path.is_dir())
                    .unique()
                    .collect(),
                etcd_devices(&HostFiles::this()),
            ),
        };
        directories.order_by_key(|directory| is_on_device(directory, &etcd_devices));
        let mut problems = Vec::new();
        for directory in directories {
            match create_file_on_disk(directory, size, "the snapshot") {
                Ok(_) if size > MAX_SIZE_ON_ETCD_DISK && is_on_device(directory, &etcd_devices) => {
                    let quoted_path = shell_quoted(&directory.display().to_string());
                    problems.push(UnsuitableDirectory::OnEtcdDisk { quoted_path });
                }
                Ok(file) => return Ok((directory.clone(), file)),
                Err(error) => problems.push(UnsuitableDirectory::Unusable(error)),
            }
        }
        Err(NoDirectoryError { size, problems })
    }
}

#[derive(Clone, Debug, thiserror::Error)]
enum UnsuitableDirectory {
    #[error(transparent)]
    Unusable(DirectoryError),
    #[error("{quoted_path} is on the disk of etcd")]
    OnEtcdDisk { quoted_path: String },
}

/// No directory is suitable for the snapshot. The message has the reason for each one.
#[derive(Clone, Debug, thiserror::Error)]
pub struct NoDirectoryError {
    size: Bytes,
    problems: Vec<UnsuitableDirectory>,
}

impl std::fmt::Display for NoDirectoryError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { size, problems } = self;
        let mut advice = "with another directory".to_owned();
        for problem in problems {
            if let UnsuitableDirectory::OnEtcdDisk { quoted_path } = problem {
                advice = format!("{quoted_path} if writing {size} there may slow down etcd for a moment");
            }
        }
        f.write_str(&printable(&format!("{}. Use --temp-dir {advice}", problems.iter().join("; "))))
    }
}

fn is_on_device(directory: &Path, devices: &[u64]) -> bool {
    directory.metadata().is_ok_and(|stat| devices.contains(&stat.dev()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_has_no_name_and_needs_free_space() {
        let directories = TempDirectories::Named("/var/tmp".into());
        assert_eq!(directories.create_file(Bytes(1)).unwrap().1.metadata().unwrap().nlink(), 0);
        assert!(
            directories
                .create_file(Bytes(1 << 60))
                .unwrap_err()
                .to_string()
                .contains(&Bytes(1 << 60).to_string())
        );
    }
}
