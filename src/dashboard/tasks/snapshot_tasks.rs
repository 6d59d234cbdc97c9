//! Lists, verifies, inspects and removes snapshots on threads of their own: a directory may hang, and a file
//! may have gigabytes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::runtime::Handle as Runtime;
use tokio::task::{Id, JoinSet};

use crate::dashboard::state::Message;
use crate::dashboard::state::message::SnapshotTask;
use crate::ops::SnapshotLister;
use crate::ops::operations::snapshot::space::snapshot_space;
use crate::os::mounts;
use crate::recording::RecordingEntry;
use crate::snapshot::{
    Snapshot, SnapshotError, check_trailer_and_metadata, inspect, list, mark_shared_ids, prune,
    verify_and_store,
};

pub(crate) struct SnapshotTasks {
    directory: PathBuf,
    /// The lister knows the cluster on screen. It is `None` until that is polled.
    pub(crate) cluster: Option<Arc<SnapshotLister>>,
    tasks: JoinSet<Message>,
    verify_task: Option<Id>,
    listing: bool,
    /// The snapshots must be listed again: that was requested during a listing, which may have been too
    /// early.
    again: bool,
}

impl SnapshotTasks {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            cluster: None,
            tasks: JoinSet::new(),
            verify_task: None,
            listing: false,
            again: false,
        }
    }

    /// Starts a task; [`Self::next`] returns its result.
    pub(crate) fn start(&mut self, work: SnapshotTask) {
        if work == SnapshotTask::List && std::mem::replace(&mut self.listing, true) {
            self.again = true;
            return;
        }
        let directory = self.directory.clone();
        let cluster = self.cluster.clone();
        let is_verification = matches!(work, SnapshotTask::Verify(_));
        let task = self.tasks.spawn_blocking(move || run_task(&directory, cluster.as_deref(), work));
        if is_verification {
            self.verify_task = Some(task.id());
        }
    }

    /// Returns the next result. Never returns while no task runs.
    pub(crate) async fn next(&mut self) -> Message {
        match self.tasks.join_next().await {
            Some(Ok(message)) => {
                if matches!(message, Message::Recorded(RecordingEntry::Listed(..))) {
                    self.listing = false;
                    if std::mem::take(&mut self.again) {
                        self.start(SnapshotTask::List);
                    }
                }
                message
            }
            // One task has panicked. The others continue.
            Some(Err(e)) => {
                tracing::error!("work on snapshots ended: {e}");
                if self.verify_task == Some(e.id()) {
                    return Message::NotVerified(format!("internal error: {e}"));
                }
                self.listing = false;
                Message::Recorded(RecordingEntry::Refused(format!("internal error: {e}")))
            }
            None => std::future::pending().await,
        }
    }
}

fn run_task(directory: &Path, cluster: Option<&SnapshotLister>, work: SnapshotTask) -> Message {
    match work {
        SnapshotTask::List => {
            if let Err(hung) = mounts::check(directory) {
                let space = Err(crate::snapshot::DirectoryError::Timeout(directory.to_owned()));
                return Message::Recorded(RecordingEntry::Listed(Err(hung.to_string()), space));
            }
            let listed = match cluster {
                Some(cluster) => Runtime::current().block_on(cluster.list_known(directory.to_owned())),
                None => list(directory),
            };
            let listing = match listed {
                // Nothing was ever saved.
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                    Ok(crate::snapshot::DirectoryListing::default())
                }
                other => other.map_err(|e| format!("{}: {e}", directory.display())),
            };
            Message::Recorded(RecordingEntry::Listed(listing, snapshot_space(directory)))
        }
        SnapshotTask::Inspect(path) => {
            let found = Snapshot::open(&path).and_then(|snapshot| {
                inspect(&snapshot).map_err(|damage| SnapshotError::Damaged { path: path.clone(), damage })
            });
            Message::Inspected(path, found.map(Box::new).map_err(Arc::new))
        }
        SnapshotTask::Verify(path) => {
            let raw = path.file_name().is_some_and(|name| name == "db");
            let damages = match verify_and_store(&path) {
                // The screen shows the name of the file.
                Err(SnapshotError::Damaged { damage, .. }) => vec![damage.to_string()],
                Err(e) => return Message::NotVerified(e.to_string()),
                Ok((snapshot, report)) => {
                    let damages = check_trailer_and_metadata(&snapshot, raw);
                    damages.iter().chain(&report.damages).map(ToString::to_string).collect()
                }
            };
            Message::Recorded(RecordingEntry::Verified(path, damages))
        }
        SnapshotTask::Remove(decisions) => {
            let mut saved: Vec<_> = decisions.iter().map(|(s, _)| s.clone()).collect();
            mark_shared_ids(&mut saved);
            let mut decided = Vec::new();
            let mut kept = Vec::new();
            for (snapshot, (_, reason)) in saved.iter().zip(decisions) {
                if reason.is_none() && snapshot.has_shared_id {
                    kept.push(format!(
                        "{} was not removed: two clusters have its id",
                        snapshot.path.display()
                    ));
                } else {
                    decided.push((snapshot, reason));
                }
            }
            let done = prune(directory, &decided, &[]);
            kept.extend(done.kept);
            Message::Removed(done.removed.len(), kept)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `P` removes damaged snapshots.
    #[test]
    fn snapshot_that_cannot_be_read_is_not_reported_as_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let message =
            run_task(directory.path(), None, SnapshotTask::Verify(directory.path().join("unmounted.db")));
        assert!(matches!(message, Message::NotVerified(_)), "{message:?}");
    }

    #[tokio::test]
    async fn panic_ends_the_verification() {
        let mut snapshots = SnapshotTasks::new(PathBuf::new());
        snapshots.verify_task = Some(snapshots.tasks.spawn_blocking(|| panic!("in a test")).id());
        let message = snapshots.next().await;
        assert!(matches!(message, Message::NotVerified(_)), "{message:?}");
    }
}
