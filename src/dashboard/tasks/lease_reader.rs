//! Reads the leases from the leader while the Internals screen is open.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::dashboard::state::observation::{LeaseError, LeaseResult};
use crate::etcd::EtcdError;
use crate::keys::{KeyReader, KeysError, MemberReader};
use crate::model::{ClusterView, MemberState};
use crate::os::task::TaskGroup;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a read is so many times as long as the read, because the leader sorts all leases for each
/// one.
const PAUSE_FACTOR: u32 = 20;
/// Pause after an error that will come again.
/// etcd logs each refused call, and a huge list is expensive for it.
const LONG_PAUSE: Duration = Duration::from_secs(300);

/// Reads until the returned task is dropped.
pub(crate) fn follow_leases(reader: KeyReader) -> (watch::Receiver<LeaseResult>, TaskGroup) {
    let (results, changes) = watch::channel(Err(LeaseError::NoLeader));
    (changes, TaskGroup::of(read_leases(reader, results)))
}

async fn read_leases(reader: KeyReader, results: watch::Sender<LeaseResult>) {
    // The user may only pass through this screen.
    let mut pause = Duration::from_millis(150);
    let mut open = None;
    loop {
        sleep(std::mem::replace(&mut pause, MIN_INTERVAL)).await;
        let view = reader.poll.view();
        let Some(leader) = view.leader_view().filter(|m| m.state.is_responding()) else {
            let reason = explain_missing_leader(&view);
            results.send_modify(|result| *result = Err(reason));
            continue;
        };
        let list = async {
            let member = match open.take().filter(|open: &MemberReader| Some(open.id) == leader.id) {
                Some(member) => member,
                None => reader.connect_to(leader).await?,
            };
            let started_at = Instant::now();
            let list = member.connection.lease_list(member.timeout).await.map_err(|e| member.error(e));
            pause = pause.max(started_at.elapsed().min(Duration::from_secs(1)) * PAUSE_FACTOR);
            // After an error, the next read uses a new connection.
            if list.is_ok() {
                open = Some(member);
            }
            list
        };
        let result = list.await.map_err(|error| match error {
            KeysError::Member(_, EtcdError::PermissionDenied) => LeaseError::PermissionDenied,
            KeysError::Member(_, error) if error.is_too_large() => LeaseError::TooMany,
            _ => LeaseError::Call(error.to_string()),
        });
        if matches!(result, Err(LeaseError::PermissionDenied | LeaseError::TooMany)) {
            pause = LONG_PAUSE;
        }
        results.send_modify(|old| *old = result);
    }
}

fn explain_missing_leader(view: &ClusterView) -> LeaseError {
    if let Some(leader) = view.leader_view()
        && leader.state == MemberState::OutOfReach
    {
        return LeaseError::LeaderOutOfReach(leader.label());
    }
    if view.members.iter().any(|m| m.state == MemberState::Auth) {
        return LeaseError::Authentication;
    }
    LeaseError::NoLeader
}
