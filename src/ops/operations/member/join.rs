//! Waits until a distribution has added a member and made it a voter. etcdtop sends nothing.

use super::checks::{LearnerState, has_started, member_at};
use super::learner::POLL_INTERVAL;
use super::{MemberChange, MemberRequest};
use crate::model::{ClusterId, ClusterView, MemberId, MemberState, MemberView};
use crate::ops::engine::api::{ClusterApi, PollScope};
use crate::ops::engine::outcome::{StepOutcome, StepStats};
use crate::ops::engine::state::{Engine, WaitError};
use crate::ops::plan::conditions::{Condition, Refusal, all, check_member, has_leader};
use crate::ops::plan::{Plan, PlanRequest};

impl Plan {
    /// Returns the peer URLs of the member that the distribution is to add. They are empty for other plans.
    pub(crate) fn joining_urls(&self) -> &[String] {
        match self.steps.last().and_then(|step| step.action.member_change()) {
            Some(MemberChange::WaitForJoin { peer_urls }) => peer_urls,
            _ => &[],
        }
    }
}

/// Returns `false` for a member that has run, and is down now.
pub(super) fn may_be_joining(m: &MemberView) -> bool {
    !has_started(m) || m.state.is_healthy() || m.may_be_healthy() || m.state == MemberState::Starting
}

enum JoinState {
    Waiting(String),
    Joined(String),
}

fn join_state(cluster: ClusterId, view: &ClusterView, urls: &[String], old: Option<MemberId>) -> JoinState {
    let owner = view.installation().row().name;
    let place = urls.join(",");
    // The first server gets its old ids again if it starts alone.
    let Some(m) = member_at(view, urls).filter(|m| m.id != old && view.member_count() > 1) else {
        return JoinState::Waiting(if view.separate_peer_urls.is_empty() {
            format!("{owner} has not added a member at {place} yet")
        } else {
            format!(
                "{place} runs a separate cluster, and has not joined. Stop it now, and repeat all printed steps"
            )
        });
    };
    let name = m.label();
    if m.learner {
        return JoinState::Waiting(match LearnerState::new(view, m) {
            LearnerState::Lagging(_) => format!("the learner {name} is catching up"),
            LearnerState::Ready => format!("{owner} has not promoted the learner {name} yet"),
            state => format!("the learner {name}: {state}"),
        });
    }
    // A member publishes its name through raft, so it has reached the leader.
    if m.state == MemberState::OutOfReach
        && !m.is_in_pod()
        && has_started(m)
        && has_leader(view, cluster) == Condition::Met
    {
        return JoinState::Joined(format!(
            "{name} has joined as a voter. Check it with etcdtop health on its host"
        ));
    }
    match all([has_leader(view, cluster), check_member(view, m)]) {
        Condition::Met => JoinState::Joined(format!("{name} has joined, and is a healthy voter")),
        Condition::NotYet(Refusal { reason, .. }) | Condition::Failed(Refusal { reason, .. }) => {
            JoinState::Waiting(reason)
        }
    }
}

impl<C: ClusterApi> Engine<'_, C> {
    /// Returns `None` unless the current step is [`MemberChange::WaitForJoin`]. It has no timeout.
    pub(in crate::ops) async fn wait_for_join(&mut self) -> Result<Option<StepOutcome>, WaitError> {
        let Some(MemberChange::WaitForJoin { peer_urls }) = self.step().action.member_change().cloned()
        else {
            return Ok(None);
        };
        let old = match self.plan.request {
            PlanRequest::Member(MemberRequest::Replace { member, .. }) => Some(member),
            _ => None,
        };
        let note = loop {
            let view = self.poll_view(PollScope::Status).await.map_err(WaitError::Stopped)?;
            match join_state(self.plan.cluster, &view, &peer_urls, old) {
                JoinState::Joined(note) => break note,
                JoinState::Waiting(reason) => self.report_waiting(reason),
            }
            self.check_stop()?;
            self.cluster.sleep(POLL_INTERVAL).await;
        };
        self.start_step().await;
        Ok(Some(self.end_step(StepOutcome::Done, StepStats::with_note(note)).await))
    }
}
