//! Follows the cluster lock, which shows the operations of other processes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::etcd::EtcdError;
use crate::model::ClusterEvidence;
use crate::ops::journal::other_operation::{LockStatus, read_lock};
use crate::os::task::TaskGroup;
use crate::poll::{ClusterPoller, PollHandle};

/// Two reads are at least this far apart. It is below the default poll interval, so that no poll is skipped.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The last status stays for this time while the lock cannot be read, for example during an election.
const MAX_LOCK_STATUS_AGE: Duration = Duration::from_secs(10);
/// etcd logs and counts each refused call, so the reader pauses after one.
const ERROR_PAUSE: Duration = Duration::from_secs(3);
const DENIED_PAUSE: Duration = Duration::from_secs(300);

/// Reads the lock after each poll until the returned task is dropped. The receiver gets each change.
pub(crate) fn follow_lock(poller: &ClusterPoller) -> (watch::Receiver<LockStatus>, TaskGroup) {
    let (status, changes) = watch::channel(LockStatus::Unknown);
    (changes, TaskGroup::of(read_after_each_poll(poller.handle(), poller.views(), status)))
}

async fn read_after_each_poll(
    poll: PollHandle,
    mut views: watch::Receiver<Arc<ClusterEvidence>>,
    status: watch::Sender<LockStatus>,
) {
    let mut read_at = Instant::now();
    let mut free_at_revision = None;
    while views.changed().await.is_ok() {
        let (revision, has_leader) = {
            let view = views.borrow_and_update();
            (view.revision, view.leader.is_some())
        };
        // Taking the lock raises the revision, so an idle cluster needs no call.
        if has_leader && revision.is_some() && revision == free_at_revision {
            read_at = Instant::now();
            // The first read can come before the member list, and then no voter was asked.
            poll.find_kubernetes().await;
            continue;
        }
        let result = read_lock(&poll).await;
        free_at_revision = if result == Ok(LockStatus::Free) { revision } else { None };
        let pause = match &result {
            Ok(_) | Err(EtcdError::NoLeader) => MIN_INTERVAL,
            Err(EtcdError::PermissionDenied) => DENIED_PAUSE,
            Err(_) => ERROR_PAUSE,
        };
        if result.is_ok() {
            read_at = Instant::now();
            // Plans need this too, and the lock has shown that the user may read keys.
            poll.find_kubernetes().await;
        }
        if result.is_ok() || read_at.elapsed() > MAX_LOCK_STATUS_AGE {
            let new = result.unwrap_or(LockStatus::Unknown);
            status.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
        }
        sleep(pause).await;
    }
}
