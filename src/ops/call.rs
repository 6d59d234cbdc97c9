//! The call of a step: what it needs, and its outcome if the response is lost. No I/O.
//!
//! etcd may have carried a lost call out, may still do so, or may even start later: a suspended process reads
//! it from its socket when it continues, and TCP sends it again after a partition.
//! So "done" can be said at once, and "failed" only when it cannot happen any more.
//!
//! A call expires when its members have responded again for as long as the outage took, but for at least
//! 10 s and at most 125 s. A call that goes through Raft also needs the same leader for that time.
//!
//! Example: the member of a lost call hangs for 40 s. The call expires 40 s after the member is back.

use std::time::Duration;

use tokio::sync::watch;

use super::event::{Progress, StopRequest};
use super::operations::snapshot::partial_file::SaveHandle;
use super::outcome::StepOutcome;
use super::plan::StepAction;
use super::table::properties::LostResponse;
use crate::etcd::{Connection, Dialer, EtcdError, Permit};
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberId, MemberView, MetricsSample, Sentence, sentence,
};
use crate::poll::PollHandle;

/// etcd gives up a move of the leader after an election timeout, and a proposal after 7 s (with the default
/// `--election-timeout`).
/// What has not happened this long after the members respond again does not happen any more.
const MIN_WAIT: Duration = Duration::from_secs(10);
/// The longest time between two attempts of Linux to send the same bytes (`TCP_RTO_MAX`).
const MAX_TCP_RETRY: Duration = Duration::from_secs(125);

/// What a step needs to send its call.
pub struct CallContext<'a> {
    /// Connection to the member that the step's route names, and to the right cluster.
    pub connection: Connection,
    pub permit: &'a Permit,
    pub cluster: ClusterId,
    pub dialer: &'a Dialer,
    pub poll: &'a PollHandle,
    /// Calls that can take minutes use it. The others have a fixed timeout.
    pub timeout: Duration,
    pub progress: &'a watch::Sender<Progress>,
    pub stop: &'a watch::Receiver<Option<StopRequest>>,
    pub save: &'a SaveHandle,
}

#[derive(Clone, Debug)]
pub struct PendingCall {
    /// The member that it was sent to, if it is known.
    pub via: Option<MemberId>,
    pub error: EtcdError,
    /// All times here are by [`crate::ops::engine::api::ClusterApi::clock`].
    sent_at: Duration,
    /// Members that may still carry it out. For a move of the leader that is also the new leader: the old one
    /// may already have told it to stand for election.
    members: Vec<MemberId>,
    /// Whether it goes through Raft: then it can be committed as long as there is no leader.
    needs_leader: bool,
    /// `None` until these members respond again, and during each further outage.
    stable: Option<StablePeriod>,
    observed_at: Duration,
    /// The total time without these members since the call was sent.
    outage: Duration,
}

/// A time in which all members of a call respond. A call through Raft also has one leader in this time.
#[derive(Clone, Copy, Debug)]
struct StablePeriod {
    since: Duration,
    leader: Option<MemberId>,
}

impl PendingCall {
    pub fn new(action: &StepAction, via: Option<MemberId>, error: EtcdError, sent_at: Duration) -> Self {
        let properties = action.properties();
        let mut members = Vec::new();
        if properties.lost_response != LostResponse::CheckAndResend {
            members.extend(via);
        }
        if let StepAction::MoveLeader { to, .. } = action {
            members.push(*to);
        }
        Self {
            via,
            error,
            sent_at,
            members,
            needs_leader: properties.route.can_retry_elsewhere(),
            stable: None,
            observed_at: sent_at,
            outage: Duration::ZERO,
        }
    }

    pub fn observe(&mut self, view: &ClusterView, at: Duration) {
        let elapsed = at.saturating_sub(self.observed_at);
        self.observed_at = at;
        if !self.can_be_carried_out(view) {
            self.outage += elapsed;
            self.stable = None;
            return;
        }
        let new_period = StablePeriod { since: at, leader: view.leader };
        let Some(period) = self.stable else {
            // The outage may have lasted until this poll.
            self.outage += elapsed;
            self.stable = Some(new_period);
            return;
        };
        if self.needs_leader && period.leader != view.leader {
            self.stable = Some(new_period);
        }
    }

    fn can_be_carried_out(&self, view: &ClusterView) -> bool {
        if self.needs_leader && view.leader.is_none() {
            return false;
        }
        // A removed member carries nothing out any more. A hidden one runs, but never responds to this host.
        self.members
            .iter()
            .filter_map(|id| view.member(*id))
            .all(|m| m.state.is_responding() || m.is_hidden())
    }

    /// Returns whether it cannot be carried out any more. The time between two attempts of TCP grows with the
    /// time that it tries: the next one comes within about the time of the outage.
    pub fn has_expired(&self, at: Duration) -> bool {
        let wait = self.outage.clamp(MIN_WAIT, MAX_TCP_RETRY);
        self.stable.is_some_and(|period| at.saturating_sub(period.since) >= wait)
    }

    pub const fn outage(&self) -> Duration {
        self.outage
    }

    /// Returns whether a request to stop may end the wait for the outcome.
    pub fn is_min_wait_over(&self, at: Duration) -> bool {
        at.saturating_sub(self.sent_at) >= MIN_WAIT
    }
}

/// A pending call, and what the members show now.
pub struct LostCall<'a> {
    pub call: &'a PendingCall,
    pub before: &'a ClusterEvidence,
    /// View from a poll with `/metrics`, see [`new_metrics`].
    pub now: &'a ClusterEvidence,
    pub at: Duration,
}

impl LostCall<'_> {
    pub fn fail(&self, reason: impl Into<Sentence>) -> StepOutcome {
        StepOutcome::Failed(sentence!("{}; {}", self.call.error.to_string(), reason))
    }

    /// Returns `None` while etcd may still carry the call out.
    pub fn fail_if_expired(&self, reason: impl Into<Sentence>) -> Option<StepOutcome> {
        if self.call.has_expired(self.at) { Some(self.fail(reason)) } else { None }
    }
}

/// Returns the `/metrics` of a member, if it returned them in this poll.
pub fn new_metrics(m: &MemberView) -> Option<&MetricsSample> {
    if m.metrics_requested_at.is_some() { m.metrics.as_deref() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Alarm, AlarmKind, Bytes, MemberState};
    use crate::testing::{healthy, test_time};

    const DEADLINE: EtcdError = EtcdError::Timeout { after: Duration::from_secs(600) };
    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn resolve(
        call: &PendingCall,
        action: &StepAction,
        before: &ClusterEvidence,
        now: &ClusterEvidence,
        at: Duration,
    ) -> Option<StepOutcome> {
        crate::ops::dispatch::resolve(action, &LostCall { call, before, now, at })
    }

    fn with_counters(inflight: bool, finished: u64) -> ClusterEvidence {
        let mut view = healthy(3);
        for m in &mut view.members {
            let sample = m.metrics_mut();
            sample.defragmentations = Some(finished);
            sample.defrag_inflight = Some(inflight);
            m.metrics_requested_at = Some(test_time());
        }
        view
    }

    #[test]
    fn deletion_is_sent_again_while_its_member_stays_down() {
        let view = crate::testing::with_state(healthy(3), 1, MemberState::Refused, "");
        let request = crate::testing::delete_request(b"jobs/");
        let action = StepAction::Delete { target: request.target, size: request.size.unwrap() };
        let mut pending = PendingCall::new(&action, view.members[1].id, DEADLINE, s(0));
        pending.observe(&view, s(1));
        assert!(pending.has_expired(s(11)));
    }

    #[test]
    fn corrupt_alarm_ends_the_wait_for_a_deletion() {
        let mut view = healthy(3);
        let request = crate::testing::delete_request(b"jobs/");
        let action = StepAction::Delete { target: request.target, size: request.size.unwrap() };
        let mut pending = PendingCall::new(&action, view.leader, DEADLINE, s(0));
        pending.observe(&view, s(0));
        assert_eq!(resolve(&pending, &action, &view, &view, s(10)), None);
        let member = view.leader.unwrap();
        view.alarms.push(Alarm { member, kind: AlarmKind::Corrupt });
        assert_eq!(resolve(&pending, &action, &view, &view, s(9)), None);
        let outcome = resolve(&pending, &action, &view, &view, s(10));
        assert!(
            matches!(&outcome, Some(StepOutcome::Unknown(reason)) if reason.contains("CORRUPT")),
            "{outcome:?}"
        );
    }

    #[test]
    fn short_outages_do_not_double_the_wait() {
        let view = healthy(3);
        let hung = crate::testing::with_state(healthy(3), 1, MemberState::Hung, "");
        let (from, to) = (view.members[0].id.unwrap(), view.members[1].id.unwrap());
        let mut pending = PendingCall::new(&StepAction::MoveLeader { from, to }, Some(from), DEADLINE, s(0));
        for second in 10..=30 {
            pending.observe(if second % 10 == 9 { &hung } else { &view }, s(second));
        }
        assert!(!pending.has_expired(s(43)));
        assert!(pending.has_expired(s(44)));
    }

    #[test]
    fn defragmentation_that_starts_late_is_waited_for() {
        let before = with_counters(false, 0);
        let member = before.members[1].id.unwrap();
        let action = StepAction::Defragment { member };
        let mut pending = PendingCall::new(&action, Some(member), DEADLINE, s(0));
        // The member is suspended for 40 s. Then it may read the call from its socket at any moment.
        let mut hung = with_counters(false, 0);
        hung.members[1].state = MemberState::Hung;
        pending.observe(&hung, s(5));
        assert_eq!(resolve(&pending, &action, &before, &hung, s(5)), None);
        let back = with_counters(false, 0);
        pending.observe(&back, s(40));
        assert_eq!(resolve(&pending, &action, &before, &back, s(40)), None);
        assert_eq!(
            resolve(&pending, &action, &before, &back, s(79)),
            None,
            "TCP may send it again until now"
        );
        let running = with_counters(true, 0);
        assert_eq!(resolve(&pending, &action, &before, &running, s(90)), None, "it is running");
        assert!(matches!(resolve(&pending, &action, &before, &back, s(81)), Some(StepOutcome::Failed(_))));
        assert_eq!(
            resolve(&pending, &action, &before, &with_counters(false, 1), s(41)),
            Some(StepOutcome::Done)
        );
    }

    #[test]
    fn restart_without_smaller_file_is_a_failure() {
        let mut before = with_counters(false, 3);
        before.members[1].metrics_mut().started_at = Some(test_time());
        let member = before.members[1].id.unwrap();
        let action = StepAction::Defragment { member };
        let mut pending = PendingCall::new(&action, Some(member), DEADLINE, s(0));
        let mut after = with_counters(false, 0);
        after.members[1].metrics_mut().started_at = test_time().checked_add(s(9)).ok();
        pending.observe(&after, s(1));
        assert_eq!(
            resolve(&pending, &action, &before, &after, s(2)),
            None,
            "the new process may still read the call"
        );
        assert!(
            matches!(resolve(&pending, &action, &before, &after, s(11)), Some(StepOutcome::Failed(reason)) if reason.contains("restarted"))
        );
        let status = after.members[1].status.as_mut().unwrap();
        status.db_size = Some(Bytes(1));
        assert_eq!(resolve(&pending, &action, &before, &after, s(2)), Some(StepOutcome::Done));
    }

    #[test]
    fn member_that_stays_down_ends_the_wait_on_a_release_that_crashes() {
        for (version, has_peers, is_over) in
            [("3.5.16", false, true), ("3.5.16", true, false), ("3.5.17", false, false)]
        {
            let mut before = with_counters(false, 0);
            before.members[1].status.as_mut().unwrap().version = version.into();
            let member = before.members[1].id.unwrap();
            let mut now = crate::testing::with_state(before.clone(), 1, MemberState::Refused, "");
            now.members[0].metrics_mut().active_peers = vec![(member, has_peers)];
            let action = StepAction::Defragment { member };
            let mut pending = PendingCall::new(&action, Some(member), DEADLINE, s(0));
            for (at, expected) in [(s(5), false), (s(20), is_over)] {
                pending.observe(&now, at);
                assert_eq!(resolve(&pending, &action, &before, &now, at).is_some(), expected, "{version}");
            }
        }
    }

    #[test]
    fn wait_for_a_defragmentation_ends_whichever_counter_is_missing() {
        let counted = with_counters(false, 1);
        let (mut no_metrics, mut no_counter) = (counted.clone(), counted.clone());
        no_metrics.members[1].metrics = None;
        no_counter.members[1].metrics_mut().defragmentations = None;
        let member = counted.members[1].id.unwrap();
        let action = StepAction::Defragment { member };
        let mut pending = PendingCall::new(&action, Some(member), DEADLINE, s(0));
        pending.observe(&counted, s(0));
        for missing in [&no_metrics, &no_counter] {
            for (before, now, ends_at) in
                [(missing, missing, 10), (missing, &counted, 10), (&counted, missing, 70)]
            {
                assert_eq!(resolve(&pending, &action, before, now, s(ends_at - 1)), None);
                let outcome = resolve(&pending, &action, before, now, s(ends_at));
                assert!(matches!(outcome, Some(StepOutcome::Unknown(_))), "{outcome:?}");
            }
            let hung = crate::testing::with_state(missing.clone(), 1, MemberState::Hung, "");
            assert_eq!(resolve(&pending, &action, missing, &with_counters(true, 1), s(900)), None);
            let mut after_hang = pending.clone();
            after_hang.observe(&hung, s(899));
            after_hang.observe(missing, s(900));
            assert_eq!(resolve(&after_hang, &action, missing, missing, s(900)), None);
        }
    }

    #[test]
    fn old_metrics_do_not_prove_a_failure() {
        let before = with_counters(false, 0);
        let member = before.members[1].id.unwrap();
        let action = StepAction::Defragment { member };
        let mut pending = PendingCall::new(&action, Some(member), DEADLINE, s(0));
        let mut after = with_counters(false, 0);
        after.members[1].metrics_requested_at = None;
        pending.observe(&after, s(0));
        let outcome = resolve(&pending, &action, &before, &after, s(900));
        assert!(matches!(outcome, Some(StepOutcome::Unknown(_))), "{outcome:?}");
        let compact = StepAction::Compact { revision: crate::model::Revision(9) };
        for m in &mut after.members {
            m.metrics_requested_at = None;
            m.metrics_mut().compact_revision = Some(crate::model::Revision(5));
        }
        assert_eq!(resolve(&pending, &compact, &before, &after, s(900)), None);
    }

    #[test]
    fn move_leader_is_pending_while_old_or_new_leader_is_hung() {
        let before = healthy(3);
        let (old, to) = (before.members[0].id.unwrap(), before.members[1].id.unwrap());
        let action = StepAction::MoveLeader { from: old, to };
        let mut pending = PendingCall::new(&action, Some(old), DEADLINE, s(0));
        let mut now = healthy(3);
        now.members[0].state = MemberState::Hung;
        now.leader = now.members[2].id;
        pending.observe(&now, s(60));
        assert_eq!(resolve(&pending, &action, &before, &now, s(60)), None);
        now.members[0].state = MemberState::Ok;
        // The new leader was suspended: the request to stand for election is in its socket.
        now.members[1].state = MemberState::Hung;
        pending.observe(&now, s(61));
        assert_eq!(resolve(&pending, &action, &before, &now, s(300)), None);
        now.members[1].state = MemberState::Ok;
        pending.observe(&now, s(100));
        assert_eq!(resolve(&pending, &action, &before, &now, s(199)), None);
        assert!(matches!(resolve(&pending, &action, &before, &now, s(226)), Some(StepOutcome::Failed(_))));
        now.leader = Some(to);
        assert_eq!(resolve(&pending, &action, &before, &now, s(61)), Some(StepOutcome::Done));
    }
}
