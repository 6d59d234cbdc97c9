//! Reads the sizes of all keys from a temporary snapshot.
//! etcd has no call for them, and only a snapshot has the old revisions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;
use tokio::sync::watch;

use super::kept_writes::kept_writes;
use super::reader::{KeysError, MemberReader};
use super::temp_directories::TempDirectories;
use crate::model::Bytes;
use crate::model::keys::{KeyGroup, KeySizes, WriteReport};
use crate::model::text::printable;
use crate::ops::Progress;
use crate::ops::operations::snapshot::stream::download;
use crate::os::task::spawn_blocking;
use crate::snapshot::{Damage, Snapshot, inspect_groups};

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
    let at = Timestamp::now();
    let MemberReader { id, is_full, .. } = *member;
    read_temporary_snapshot(member, directories, progress, move |snapshot| {
        let kept_writes = if is_full { Some(kept_writes(snapshot, id, &prefix)?) } else { None };
        let found = inspect_groups(snapshot, &prefix)?;
        let largest = found.largest.into_sorted().map(|(key, size)| (KeyGroup::key(key), Bytes(size)));
        let most_revised = found.most_revised.into_sorted().map(|(key, count)| (KeyGroup::key(key), count));
        Ok::<_, Damage>(KeySizes {
            at,
            member: id,
            revision: found.revision,
            total: found.sums.total,
            is_exact: found.sums.has_all_prefixes(),
            groups: found.sums.into_groups(),
            largest: largest.collect(),
            most_revised: most_revised.collect(),
            leases_without_keys: found.leases_without_keys,
            kept_writes,
        })
    })
    .await
}

/// Returns the writes to keys with this prefix that no compaction has removed.
/// The member always sends its whole db.
pub async fn read_kept_writes(
    member: &MemberReader,
    directories: TempDirectories,
    prefix: Vec<u8>,
) -> Result<WriteReport, KeysError> {
    let id = member.id;
    let progress = watch::Sender::default();
    read_temporary_snapshot(member, directories, &progress, move |file| kept_writes(file, id, &prefix)).await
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
    let reading = spawn_blocking(move || {
        let snapshot = Snapshot::from_file(file, &directory, is_cancelled).map_err(unreadable)?;
        read(&snapshot).map_err(unreadable)
    });
    reading.await.map_err(unreadable)?
}

fn unreadable(error: impl std::fmt::Display) -> KeysError {
    KeysError::Snapshot(printable(&error.to_string()).into_owned())
}
