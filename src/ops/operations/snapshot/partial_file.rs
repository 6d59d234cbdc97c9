//! The partial file of a snapshot, and its removal when the save fails or is cancelled.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::timeout;

use super::stream::STREAM_TIMEOUT;
use crate::host::is_same_file;
use crate::ops::outcome::StepStats;
use crate::os::Directory;
use crate::os::task::spawn_blocking;

/// Time limit for the removal of the partial file after an error, because the disk may hang.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The partial file. It is removed on drop, unless it was renamed or replaced by another file.
#[derive(Debug)]
pub(super) struct PartFile {
    pub(super) directory: Directory,
    pub(super) path: PathBuf,
    pub(super) metadata: fs::Metadata,
}

impl PartFile {
    pub(super) fn exists(&self) -> bool {
        self.directory.has_regular_file(&self.path)
            && self.directory.metadata(&self.path).is_ok_and(|found| is_same_file(&found, &self.metadata))
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        // In a sticky directory of NFS, a user can create files that it cannot remove.
        if self.exists() && self.directory.remove(&self.path).is_err() {
            let _ = self.directory.open_writable(&self.path).and_then(|file| file.set_len(0));
        }
    }
}

/// Cancels a save.
/// Verifying and renaming the file run on a thread, which goes on when the future of the save was dropped.
#[derive(Clone, Debug, Default)]
pub struct SaveHandle {
    pub(super) is_cancelled: Arc<AtomicBool>,
    /// Is locked until the thread has ended. Holds the output of a completed save.
    pub(super) output: Arc<tokio::sync::Mutex<Option<StepStats>>>,
    /// Holds the file while it is written, so that a dropped future does not wait for the disk.
    /// Is locked while the file is created, so that a cancellation finds it.
    pub(super) part: Arc<tokio::sync::Mutex<Option<PartFile>>>,
}

impl SaveHandle {
    /// Cancels the save and waits until its thread has ended, for 30 s at most.
    /// Returns the output if the snapshot was already complete.
    pub async fn cancel(&self) -> Option<StepStats> {
        self.is_cancelled.store(true, Ordering::Relaxed);
        self.remove_part().await;
        timeout(STREAM_TIMEOUT, self.output.lock()).await.ok()?.take()
    }

    /// Removing gigabytes takes time.
    pub(super) async fn remove_part(&self) {
        let remove = async {
            let part = self.part.lock().await.take();
            spawn_blocking(move || drop(part)).await
        };
        let _ = timeout(REMOVAL_TIMEOUT, remove).await;
    }
}
