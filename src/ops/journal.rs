//! The journal of a cluster: a file with a JSON line for each confirmed plan, each step and each outcome.
//! A step is on the disk before it starts, so that the next start knows what was interrupted.
//!
//! This file writes the lines of `format`. [`history`] reads them, and [`resume`] finds what is left to do.
//! [`operation`] turns events into the state of an operation. `other_operation` follows another process.

pub(crate) mod evidence;
pub(super) mod format;
pub mod history;
mod host;
mod index;
pub mod operation;
pub(crate) mod other_operation;
pub mod resume;

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use thiserror::Error;

use self::format::JournalHeader;
use self::host::{lock_holder, lock_of, path_of, snapshot_lock_of, try_lock};
use super::plan::StepAction;
use super::table::StepKind;
use crate::host::host_name;
use crate::model::ClusterId;
use crate::model::text::{printable_json, without_credentials};
use crate::os::task::spawn_blocking;
use crate::os::{PathRule, files};
use crate::poll::memory::remember_snapshot_directory;

pub use self::format::JournalLine;
pub(crate) use self::host::current_user;

pub use super::outcome::{OperationOutcome, StepOutcome, StepStats, step_line};

/// Why the journal cannot be opened or written.
#[derive(Debug, Error)]
pub enum JournalError {
    #[error("the journal {} cannot be written: {reason}. If this run is interrupted, it cannot be resumed", path.display())]
    Io { path: PathBuf, reason: io::Error },
    #[error("another etcdtop on this host is changing this cluster ({holder}); wait until it has finished")]
    Locked {
        /// Process and host.
        holder: String,
    },
}

/// The open journal of one cluster. It holds a lock, so that only one process of a host changes the cluster.
/// The default value stores nothing.
#[derive(Debug, Default)]
pub struct Journal {
    path: PathBuf,
    file: Option<Arc<File>>,
    lock: Option<File>,
}

impl Journal {
    /// Opens the journal for a plan that changes the cluster.
    pub fn open(directory: &Path, cluster: ClusterId) -> Result<Self, JournalError> {
        Self::open_with(directory, cluster, &lock_of(directory, cluster))
    }

    /// Opens the journal for a plan that only saves a snapshot: one at a time, but also beside an operation.
    pub fn open_for_snapshot(directory: &Path, cluster: ClusterId) -> Result<Self, JournalError> {
        Self::open_with(directory, cluster, &snapshot_lock_of(directory, cluster))
    }

    fn open_with(directory: &Path, cluster: ClusterId, lock_path: &Path) -> Result<Self, JournalError> {
        let path = path_of(directory, cluster);
        let failed = |reason| JournalError::Io { path: path.clone(), reason };
        files::create_directory(directory, PathRule::Own).map_err(failed)?;
        let mut lock = files::append_own(lock_path).map_err(failed)?;
        if !try_lock(&lock).map_err(failed)? {
            return Err(JournalError::Locked { holder: lock_holder(lock_path).unwrap_or_default() });
        }
        // The text only tells other processes who holds the lock: on a full disk it may be missing.
        let host = host_name();
        let _ = lock.set_len(0).and_then(|()| writeln!(lock, "process {} on {host}", std::process::id()));
        let file = files::append_own(&path).map_err(failed)?;
        files::sync_directory(directory).map_err(failed)?;
        Ok(Self { path, file: Some(Arc::new(file)), lock: Some(lock) })
    }
}

/// Where the engine writes what it does. Tests have a simulated one.
pub trait JournalWriter: Send + Sync {
    /// Waits until the line is on the disk.
    fn append<'a>(&'a self, line: JournalLine<'a>) -> BoxFuture<'a, Result<(), JournalError>>;
}

impl JournalWriter for Journal {
    fn append<'a>(&'a self, line: JournalLine<'a>) -> BoxFuture<'a, Result<(), JournalError>> {
        Box::pin(async move {
            let Some(file) = self.file.clone() else { return Ok(()) };
            if let Some(JournalHeader { body: plan, .. }) = line.header
                && let Some(StepAction::Snapshot { file: snapshot, .. }) =
                    plan.steps.iter().map(|s| &s.action).find(|action| action.kind() == StepKind::Snapshot)
            {
                let state = files::directory_of(&self.path).to_owned();
                let directory = snapshot.with_file_name("");
                // The result only helps a later repair, so a failure does not stop the plan.
                _ = spawn_blocking(move || remember_snapshot_directory(&state, &directory)).await;
            }
            write_line(file, line)
                .await
                .map_err(|reason| JournalError::Io { path: self.path.clone(), reason })
        })
    }
}

async fn write_line(file: Arc<File>, line: JournalLine<'_>) -> io::Result<()> {
    let line = format!("{}\n", printable_json(&without_credentials(&serde_json::to_string(&line)?)));
    // On a thread of its own: while the disk hangs, the members are still polled.
    let written = spawn_blocking(move || {
        // An incomplete line stays in the file: another process may have written after it.
        end_last_line(&file)?;
        (&*file).write_all(line.as_bytes())?;
        file.sync_data()
    });
    written.await.map_err(io::Error::other)?
}

/// Closing the file is not enough: a child that was just forked has it open too.
impl Drop for Journal {
    fn drop(&mut self) {
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

/// Ends a line that a crash or a full disk has cut, so that the next one can be read.
fn end_last_line(mut file: &File) -> io::Result<()> {
    let Some(end) = file.metadata()?.len().checked_sub(1) else { return Ok(()) };
    let mut last = [0];
    file.read_exact_at(&mut last, end)?;
    if last == *b"\n" { Ok(()) } else { file.write_all(b"\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_while_a_child_has_its_file_open() {
        let directory = tempfile::tempdir().unwrap();
        let journal = Journal::open(directory.path(), ClusterId(1)).unwrap();
        let _inherited = journal.lock.as_ref().unwrap().try_clone().unwrap();
        drop(journal);
        Journal::open(directory.path(), ClusterId(1)).unwrap();
    }
}
