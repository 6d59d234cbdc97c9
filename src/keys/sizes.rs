//! Reads the sizes of all keys from a temporary snapshot. etcd has no call for them, and only a snapshot has the old revisions.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use itertools::Itertools;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::kept_writes::kept_writes;
use super::reader::{KeysError, MemberReader};
use crate::config::{Settings, snapshot_dir};
use crate::host::HostFiles;
use crate::model::Bytes;
use crate::model::keys::{KeyGroup, KeySizes, WriteReport};
use crate::model::text::{printable, shell_quoted};
use crate::ops::Progress;
use crate::ops::snapshot::stream::download;
use crate::snapshot::{Snapshot, check_directory, inspect_groups, is_in_memory};

/// A snapshot up to this size may go to the disk of etcd if there is no other. A disk that is fit for etcd writes it in about a second.
const MAX_SIZE_ON_ETCD_DISK: Bytes = Bytes(128 << 20);

/// Directories where the snapshot may be written. It never goes into memory, which etcd on this host may need.
#[derive(Clone, Debug)]
pub enum TempDirectories {
    /// The user chose this directory, or it is that of a lab. It may be on the disk of etcd.
    Named(PathBuf),
    /// The first suitable directory is used. Those on the disk of etcd come last.
    Candidates(Vec<PathBuf>),
}

impl TempDirectories {
    pub(crate) fn from_settings(settings: &Settings) -> Self {
        match &settings.temp_dir {
            Some(directory) => Self::Named(directory.value.clone()),
            None => Self::Candidates(vec![std::env::temp_dir(), "/var/tmp".into(), snapshot_dir(settings)]),
        }
    }

    /// Creates a file without a name, so no other user can open it and it cannot remain. Fails if no directory is suitable.
    pub fn create_file(&self, size: Bytes) -> Result<(PathBuf, File), String> {
        let (mut directories, etcd_devices) = match self {
            Self::Named(directory) => (vec![directory], Vec::new()),
            Self::Candidates(directories) => (
                directories.iter().filter(|directory| directory.is_dir()).unique().collect(),
                HostFiles::this().etcd_devices(),
            ),
        };
        let is_shared =
            |directory: &Path| directory.metadata().is_ok_and(|m| etcd_devices.contains(&m.dev()));
        directories.sort_by_key(|directory| is_shared(directory));
        let mut advice = "Use --temp-dir with another directory".to_owned();
        let mut reasons = Vec::new();
        for directory in directories {
            match create_in(directory, size) {
                Ok(_) if size > MAX_SIZE_ON_ETCD_DISK && is_shared(directory) => {
                    let name = shell_quoted(&directory.display().to_string());
                    reasons.push(format!("{name} is on the disk of etcd"));
                    advice = format!(
                        "Use --temp-dir {name} if writing {size} there may slow down etcd for a moment"
                    );
                }
                Ok(file) => return Ok((directory.clone(), file)),
                Err(reason) => reasons.push(reason),
            }
        }
        Err(printable(&format!("{}. {advice}", reasons.join("; "))).into_owned())
    }
}

fn create_in(directory: &Path, size: Bytes) -> Result<File, String> {
    let name = directory.display();
    if is_in_memory(directory) {
        return Err(format!("{name} is in memory"));
    }
    check_directory(directory)?.check(directory, size, "the snapshot")?;
    tempfile::tempfile_in(directory).map_err(|e| format!("{name}: {e}"))
}

/// Stops the threads that read the snapshot.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns the sizes of the keys with this prefix. The member always sends its whole db.
pub async fn read_sizes(
    member: &MemberReader,
    directories: TempDirectories,
    prefix: Vec<u8>,
    progress: &watch::Sender<Progress>,
) -> Result<KeySizes, KeysError> {
    let (at, id, is_full) = (Timestamp::now(), member.id, member.is_full);
    let read = move |snapshot: &Snapshot| {
        let kept_writes = is_full.then(|| kept_writes(snapshot, id, &prefix)).transpose()?;
        inspect_groups(snapshot, &prefix).map(|found| KeySizes {
            at,
            member: id,
            revision: found.revision,
            total: found.sums.total,
            is_exact: found.sums.has_all_prefixes(),
            groups: found.sums.into_groups(),
            largest: found
                .largest
                .into_sorted()
                .map(|(key, size)| (KeyGroup::key(key), Bytes(size)))
                .collect(),
            most_revised: found
                .most_revised
                .into_sorted()
                .map(|(key, count)| (KeyGroup::key(key), count))
                .collect(),
            leases_without_keys: found.leases_without_keys,
            kept_writes,
        })
    };
    read_temporary_snapshot(member, directories, progress, read).await
}

/// Returns the writes to keys with this prefix that no compaction has removed. The member always sends its whole db.
pub async fn read_kept_writes(
    member: &MemberReader,
    directories: TempDirectories,
    prefix: Vec<u8>,
) -> Result<WriteReport, KeysError> {
    let id = member.id;
    let read = move |snapshot: &Snapshot| kept_writes(snapshot, id, &prefix);
    read_temporary_snapshot(member, directories, &watch::Sender::default(), read).await
}

/// Downloads a snapshot, and runs `read` on a thread. The file is gone afterwards.
pub async fn read_temporary_snapshot<T: Send + 'static, E: std::fmt::Display>(
    member: &MemberReader,
    directories: TempDirectories,
    progress: &watch::Sender<Progress>,
    read: impl FnOnce(&Snapshot) -> Result<T, E> + Send + 'static,
) -> Result<T, KeysError> {
    let size = member.db_size.unwrap_or_default();
    let created = spawn_blocking(move || directories.create_file(size)).await.map_err(unreadable)?;
    let (directory, file) = created.map_err(KeysError::NoDirectory)?;
    let file = download(&member.connection, file, directory.clone(), member.db_size, progress)
        .await
        .map_err(|e| member.error(e))?;
    progress.send_replace(Progress::Verifying);
    let cancel = CancelOnDrop::default();
    let is_cancelled = Arc::clone(&cancel.0);
    let read = move || {
        let snapshot = Snapshot::from_file(file, &directory, is_cancelled).map_err(unreadable)?;
        read(&snapshot).map_err(unreadable)
    };
    spawn_blocking(read).await.map_err(unreadable)?
}

fn unreadable(error: impl std::fmt::Display) -> KeysError {
    KeysError::Snapshot(printable(&error.to_string()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_has_no_name_and_needs_free_space() {
        let directories = TempDirectories::Named("/var/tmp".into());
        assert_eq!(directories.create_file(Bytes(1)).unwrap().1.metadata().unwrap().nlink(), 0);
        assert!(directories.create_file(Bytes(1 << 60)).unwrap_err().contains("must stay free"));
    }
}
