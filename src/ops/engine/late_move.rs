//! Moves the leader during its own defragmentation, before the leases of clients expire.
//!
//! The member answers no `Status` then. So the move is prepared before the call, on the same connection.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::etcd::{Connection, EtcdError, LeaseId, Permit};
use crate::model::cluster::defragmentation::LONG_STALL;
use crate::model::units::latency;
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberState, MemberView, Sentence, sentence};
use crate::ops::operations::defrag::leader::{
    LateMoveObstacle, can_expire, choose_late_target, has_release_for_late_move, late_move_delay,
};
use crate::ops::plan::Plan;
use crate::poll::PollHandle;

const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// For a cluster whose leases cannot be listed, for example because there are too many.
const ASSUMED_LEASE: Duration = Duration::from_secs(5);
/// The journal can be on the disk that the defragmentation keeps busy.
const JOURNAL_TIMEOUT: Duration = Duration::from_millis(100);
/// The time that a target gets beyond its last round trip. Leases expire while the move waits.
const STATUS_TIMEOUT: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A move that is sent at most once, if the defragmentation takes too long.
#[derive(Debug)]
pub struct LateMove {
    connection: Connection,
    poll: PollHandle,
    from: MemberId,
    pub(super) shortest_lease: Duration,
    /// The move was due, and no voter was ready to take over.
    pub(super) has_lacked_target: bool,
}

/// The late move of the current step.
#[derive(Debug, Default)]
pub(super) enum LateMoveState {
    /// The step needs none, or its call has returned first.
    #[default]
    Unused,
    Impossible(LateMoveObstacle),
    Ready(Box<LateMove>),
    /// See [`LateMove::has_lacked_target`].
    NoTarget {
        lease: Duration,
    },
    Sent {
        lease: Duration,
        after: Duration,
        error: Option<EtcdError>,
    },
}

impl LateMove {
    /// Reads the users, and the leases of the leader `from`. `own_lease` is that of the cluster lock.
    /// The leases come first, so any other obstacle means that a client may have one.
    pub(super) async fn prepare(
        connection: Connection,
        poll: PollHandle,
        from: MemberId,
        follower: Option<MemberId>,
        own_lease: Option<LeaseId>,
    ) -> Result<Self, LateMoveObstacle> {
        let shortest_lease = match connection.shortest_lease(own_lease, READ_TIMEOUT).await {
            Ok(shortest) => shortest.ok_or(LateMoveObstacle::NoLease)?,
            Err(_) => ASSUMED_LEASE,
        };
        let follower = follower.ok_or(LateMoveObstacle::TooFewVoters)?;
        if !has_release_for_late_move(&poll.view(), from) {
            return Err(LateMoveObstacle::OldRelease);
        }
        // The response waits until the member has applied the call, and the leader may be slow.
        let endpoint = poll.view().member(follower).and_then(|m| m.endpoint.clone());
        let follower = endpoint.and_then(|endpoint| poll.connection(&endpoint));
        match follower.as_ref().unwrap_or(&connection).may_have_authentication(READ_TIMEOUT).await {
            Ok(false) => Ok(Self { connection, poll, from, shortest_lease, has_lacked_target: false }),
            Ok(true) => Err(LateMoveObstacle::Authentication),
            Err(_) => Err(LateMoveObstacle::NoResponse),
        }
    }

    /// Waits until the move is due and safe. Returns its target, and the time of that wait.
    pub(super) async fn wait(&mut self, plan: &Plan, avoided: &[MemberId]) -> (MemberId, Duration) {
        let started_at = self.wait_for_stall(late_move_delay(self.shortest_lease)).await;
        loop {
            if let Some(to) = self.find_target(plan, avoided).await {
                return (to, started_at.elapsed());
            }
            self.has_lacked_target = true;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until the leader has stalled for `delay`, and returns the start of that stall.
    async fn wait_for_stall(&self, delay: Duration) -> Instant {
        let is_non_blocking =
            self.poll.view().member(self.from).is_some_and(MemberView::has_non_blocking_defrag);
        let mut started_at = Instant::now();
        while is_non_blocking && self.connection.status(delay).await.is_ok() {
            sleep(CHECK_INTERVAL).await;
            started_at = Instant::now();
        }
        sleep_until(started_at + delay).await;
        started_at
    }

    /// A move to a member that has failed would block all writes for an election timeout.
    /// The last poll may not show the failure yet, so the target must respond once more.
    async fn find_target(&self, plan: &Plan, avoided: &[MemberId]) -> Option<MemberId> {
        let mut view = ClusterEvidence::clone(&self.poll.view());
        while self.poll.view().leader == Some(self.from) {
            let to = choose_late_target(plan, &view, self.from, avoided).ok()?;
            let target = view.members.iter_mut().find(|m| m.id == Some(to))?;
            let limit = STATUS_TIMEOUT + target.latency.unwrap_or_default();
            if let Some(connection) = target.endpoint.as_ref().and_then(|url| self.poll.connection(url))
                && connection.status(limit).await.is_ok()
            {
                return Some(to);
            }
            target.state = MemberState::Hung;
        }
        None
    }

    /// Returns the line for the log of the operation.
    pub(super) fn title(&self, to: MemberId, after: Duration) -> Sentence {
        let view = self.poll.view();
        let [from, to] = [self.from, to].map(|id| view.named(id));
        sentence!("move leader to {}: {} has stalled for {}", to, from, latency(after))
    }

    /// Sends the move after `journaling`, or during it if the disk is slow. Returns the results of both.
    pub(super) async fn send<T>(
        self,
        permit: &Permit,
        to: MemberId,
        journaling: impl Future<Output = T>,
    ) -> (T, Result<(), EtcdError>) {
        let mut journaling = pin!(journaling);
        let call = Box::pin(self.connection.move_leader(permit, to));
        if let Ok(written) = timeout(JOURNAL_TIMEOUT, &mut journaling).await {
            return (written, call.await);
        }
        tokio::join!(journaling, call)
    }
}

impl LateMoveState {
    /// See [`LateMoveObstacle::reason_to_move_first`].
    pub(super) const fn reason_to_move_first(&self) -> Option<&'static str> {
        match self {
            Self::Impossible(obstacle) => obstacle.reason_to_move_first(),
            _ => None,
        }
    }

    /// Returns whether the leases were asked for, and a client may have one.
    pub(super) const fn may_have_lease(&self) -> bool {
        !matches!(self, Self::Unused | Self::Impossible(LateMoveObstacle::NoLease))
    }

    /// Returns the problem if the move was due, and `member` has stayed the leader: for its whole stall, or
    /// for so long that a lease can expire.
    pub(super) fn find_failure(
        &self,
        member: MemberId,
        stall: Duration,
        view: &ClusterView,
    ) -> Option<Sentence> {
        let has_new_leader = view.leader.is_some_and(|id| id != member);
        let (lease, stall_as_leader) = match *self {
            Self::Sent { lease, after, .. } if has_new_leader => (lease, after),
            Self::Sent { lease, .. } | Self::NoTarget { lease } => (lease, stall),
            Self::Unused | Self::Impossible(_) | Self::Ready(_) => return None,
        };
        let stalled =
            sentence!("{} has stalled for {} as the leader", view.named(member), latency(stall_as_leader));
        let note = self.describe(member, stall, view);
        if can_expire(lease, stall_as_leader) {
            return Some(sentence!(
                "{}, so leases may have expired: {}. Check the clients that hold locks or other leases",
                stalled,
                note
            ));
        }
        if has_new_leader {
            return None;
        }
        Some(sentence!(
            "{}: {}. That was too short for a lease to expire. To move the leader first, add \
             --move-leader=true",
            stalled,
            note
        ))
    }

    /// Returns the prepared move only once.
    pub(super) fn take_ready(&mut self) -> Option<Box<LateMove>> {
        match std::mem::take(self) {
            Self::Ready(late_move) => Some(late_move),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Returns the note of the step that has defragmented the leader `member`.
    /// A move can work although its call has timed out, so `view` says which member leads now.
    pub(super) fn describe(&self, member: MemberId, stall: Duration, view: &ClusterView) -> Sentence {
        let new_leader = view.leader.filter(|id| *id != member).map(|id| view.named(id));
        match (self, new_leader) {
            (Self::Sent { after, .. }, Some(name)) => {
                sentence!("leader moved to {} after {}", name, latency(*after))
            }
            (Self::Sent { error: Some(error), .. }, None) => {
                sentence!("leader not moved (the move failed: {error})")
            }
            (Self::Sent { error: None, .. }, None) => "the move of the leader did not last".into(),
            (_, Some(name)) => sentence!("{} became the leader meanwhile", name),
            (Self::NoTarget { .. }, None) => "leader not moved (the other voters were not ready)".into(),
            (Self::Impossible(obstacle), None) if stall > LONG_STALL => {
                sentence!("leader not moved ({obstacle})")
            }
            (Self::Impossible(_) | Self::Unused | Self::Ready(_), None) => {
                "leader not moved (its stall was short)".into()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(5);

    #[test]
    fn members_decide_whether_a_move_without_a_response_has_worked() {
        let mut view = crate::testing::healthy(3);
        let member = view.leader.unwrap();
        let after = Duration::from_secs(3);
        let sent = LateMoveState::Sent { lease: LEASE, after, error: Some(EtcdError::Timeout { after }) };
        assert!(sent.describe(member, after, &view).contains(&EtcdError::Timeout { after }.to_string()));
        assert!(sent.find_failure(member, after, &view).is_some());
        view.leader = view.members[2].id;
        assert_eq!(sent.find_failure(member, after, &view), None);
        let note = sent.describe(member, after, &view);
        assert!(note.contains("m3") && note.contains("3.0 s"), "{note}");
    }

    #[test]
    fn move_fails_if_it_is_too_late_for_the_shortest_lease() {
        let mut view = crate::testing::healthy(3);
        let member = view.leader.unwrap();
        view.leader = view.members[2].id;
        let after = Duration::from_secs(8);
        for (state, has_failed) in [
            (LateMoveState::Sent { lease: LEASE, after, error: None }, true),
            (LateMoveState::Sent { lease: LEASE * 3, after, error: None }, false),
            (LateMoveState::NoTarget { lease: LEASE }, true),
            (LateMoveState::NoTarget { lease: LEASE * 100 }, false),
        ] {
            assert_eq!(state.find_failure(member, after * 5, &view).is_some(), has_failed, "{state:?}");
        }
    }

    #[test]
    fn only_a_move_that_was_due_can_fail() {
        let view = crate::testing::healthy(3);
        for (state, has_failed) in [
            (LateMoveState::NoTarget { lease: LEASE }, true),
            (LateMoveState::NoTarget { lease: LEASE * 100 }, true),
            (LateMoveState::Sent { lease: LEASE, after: LONG_STALL, error: None }, true),
            (LateMoveState::Unused, false),
            (LateMoveState::Impossible(LateMoveObstacle::NoLease), false),
        ] {
            let failure = state.find_failure(view.leader.unwrap(), LONG_STALL * 2, &view);
            assert_eq!(failure.is_some(), has_failed, "{state:?}");
        }
    }
}
