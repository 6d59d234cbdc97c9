//! Polls the members after a call: until its outcome is known, and until the condition after it is met.

use std::sync::Arc;
use std::time::Duration;

use super::api::{ClusterApi, PollScope};
use super::state::{Engine, WaitError};
use crate::etcd::EtcdError;
use crate::model::units::age;
use crate::model::{ClusterEvidence, ClusterView, MemberView, Sentence, sentence};
use crate::ops::call::{LostCall, PendingCall};
use crate::ops::dispatch;
use crate::ops::operations::compact::{COMMITS_UNTIL_UPDATED, check_compacted, is_in_use_updated};
use crate::ops::operations::defrag::crash::{crashing_release, describe_crash};
use crate::ops::outcome::{StepOutcome, StepStats};
use crate::ops::plan::conditions::Condition;
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{Plan, PlanRequest, StepAction};
use crate::ops::table::properties::LostResponse;

/// A slow disk puts several writes into one commit.
const MAX_WRITES: u64 = 15;
const CRASH_TIMEOUT: Duration = Duration::from_secs(5);

impl<C: ClusterApi> Engine<'_, C> {
    /// Waits for the condition after a step that was done.
    pub(super) async fn settle(&mut self, before: &ClusterView) -> Result<Arc<StepInput>, WaitError> {
        let action = self.step().action.clone();
        if matches!(action, StepAction::Compact { .. }) {
            return self.wait_for_compaction(before).await;
        }
        let good_polls = if action.changes_cluster() { self.timeouts.good_polls } else { 1 };
        let timeout = self.timeouts.condition_timeout;
        self.wait_for(PollScope::Status, timeout, good_polls, |plan, view| check_after(plan, &action, view))
            .await
    }

    /// Returns what has become of the member of a failed defragmentation, if its release crashes then.
    pub(super) async fn wait_for_crash(&mut self, before: &ClusterView) -> Option<Sentence> {
        let member = self.step().action.defragmented_member()?;
        let release = crashing_release(before.member(member)?)?;
        // The member crashes at the next write. Without clients, that would be the release of the lock.
        self.cluster.cause_commit().await;
        let deadline = self.cluster.clock() + CRASH_TIMEOUT;
        loop {
            let view = self.cluster.refresh_view(PollScope::Status).await;
            let m = view.member(member)?;
            if !m.state.is_responding() || self.cluster.clock() >= deadline {
                return Some(describe_crash(&view, m, release));
            }
            self.pause(PollScope::Status).await;
        }
    }

    async fn can_resend(&mut self, action: &StepAction, view: &StepInput) -> bool {
        match action.properties().lost_response {
            LostResponse::Fail | LostResponse::Poll => false,
            LostResponse::Resend => true,
            LostResponse::CheckAndResend => {
                dispatch::check_before(&self.plan, action, view) == Condition::Met
                    && self.cluster.check_lock(action).await.is_ok()
            }
        }
    }

    /// Finds out whether etcd carried out a call whose response was lost. It may still be doing so.
    /// `output` gets the response if the call is sent again.
    pub(super) async fn resolve_outcome(
        &mut self,
        before: &ClusterEvidence,
        mut pending: PendingCall,
        output: &mut StepStats,
    ) -> StepOutcome {
        let action = self.step().action.clone();
        let timeout = self.timeouts.outcome_timeout;
        let deadline = self.cluster.clock() + timeout;
        if let EtcdError::Abandoned { .. } = pending.error {
            return StepOutcome::Unknown(pending.error.to_string().into());
        }
        let polled = pending.via.map_or_else(|| "the members".into(), |id| Sentence::from(before.named(id)));
        self.report_waiting(sentence!(
            "polling {} for the outcome, up to {}; {}",
            polled,
            age(timeout),
            pending.error.to_string()
        ));
        loop {
            let view = match self.poll_view(PollScope::StatusAndMetrics).await {
                Ok(view) => view,
                Err(reason) => {
                    let error = EtcdError::Abandoned { reason: reason.to_string() };
                    return StepOutcome::Unknown(error.to_string().into());
                }
            };
            let at = self.cluster.clock();
            pending.observe(&view, at);
            if let Some(end) =
                dispatch::resolve(&action, &LostCall { call: &pending, before, now: &view, at })
            {
                if matches!(end, StepOutcome::Unknown(_)) {
                    // The call has finished, so the next run need not wait until the lock expires.
                    self.cluster.release_lock().await;
                }
                return end;
            }
            if action.properties().lost_response == LostResponse::Fail {
                return StepOutcome::Failed(pending.error.to_string().into());
            }
            if pending.has_expired(at)
                && self.can_resend(&action, &view).await
                && let Ok(target) = self.cluster.connect(&action).await
            {
                let called = self.call(target).await;
                match called.outcome {
                    Ok(returned) => {
                        *output = returned;
                        return StepOutcome::Done;
                    }
                    Err(error) if error.is_compacted() => return StepOutcome::Done,
                    Err(error) if error.is_outcome_unknown() => {
                        pending = PendingCall::new(&action, called.via, error, at);
                    }
                    Err(EtcdError::NotSent(_) | EtcdError::NoLeader) => {}
                    // etcd may have carried out the first call.
                    Err(error) if matches!(action, StepAction::Compact { .. }) => {
                        return StepOutcome::Unknown(
                            format!("{}; a second call failed: {error}", pending.error).into(),
                        );
                    }
                    Err(error) => return StepOutcome::Failed(error.to_string().into()),
                }
            }
            let at = self.cluster.clock();
            let cause = if let Some(reason) = self.stop_reason()
                && pending.is_min_wait_over(at)
            {
                format!("stopped while polling for the outcome ({reason})")
            } else if at >= deadline {
                format!("the members did not show the outcome within {}", age(timeout))
            } else {
                self.pause(PollScope::StatusAndMetrics).await;
                continue;
            };
            let left_behind = dispatch::leftovers(&action).map_or_default(|text| format!("; {text}"));
            return StepOutcome::Unknown(format!("{}; {cause}{left_behind}", pending.error).into());
        }
    }

    /// Each member deletes the old revisions by itself, and only `/metrics` show when it has finished.
    pub(super) async fn wait_for_compaction(
        &mut self,
        before: &ClusterView,
    ) -> Result<Arc<StepInput>, WaitError> {
        let timeout = self.timeouts.call_timeout + before.max_work_time();
        let scope = PollScope::StatusAndMetrics;
        match self.wait_for(scope, timeout, 1, |_, view| check_compacted(before, view)).await {
            Ok(compacted) => self.wait_for_in_use(compacted).await,
            // The compaction still runs, or a member does not report it: a defragmentation reclaims less
            // then, and does no harm.
            Err(WaitError::NotMet(_)) => {
                self.is_in_use_stale = true;
                Ok(self.cluster.refresh_view(PollScope::Status).await)
            }
            Err(error) => Err(error),
        }
    }

    /// Makes the members report how much is in use after a compaction: etcd updates that value only while
    /// clients write. `compacted` is the view at the end of the compaction.
    pub(super) async fn wait_for_in_use(
        &mut self,
        compacted: Arc<StepInput>,
    ) -> Result<Arc<StepInput>, WaitError> {
        self.after_compaction = Some(Arc::clone(&compacted));
        self.is_in_use_stale = true;
        for writes in 1..=MAX_WRITES {
            if self.check_stop().is_err() || !self.cluster.cause_commit().await {
                break;
            }
            self.pause(PollScope::Status).await;
            if writes >= COMMITS_UNTIL_UPDATED {
                let view = self.poll_view(PollScope::StatusAndMetrics).await.map_err(WaitError::Stopped)?;
                if view.responding().all(|m| is_in_use_updated(&compacted, m)) {
                    self.is_in_use_stale = false;
                    return Ok(self.cluster.refresh_view(PollScope::Status).await);
                }
            }
        }
        Ok(compacted)
    }

    pub(super) fn describe_freed(&self, before: &ClusterView, after: &ClusterView) -> Option<Sentence> {
        if self.is_in_use_stale {
            return Some("the freed space is unknown until etcd updates dbSizeInUse".into());
        }
        let before = before.responding().filter_map(MemberView::in_use).min()?;
        let after = after.responding().filter_map(MemberView::in_use).min()?;
        Some(format!("freed {} in each db", before.saturating_sub(after)).into())
    }
}

fn check_after(plan: &Plan, action: &StepAction, evidence: &ClusterEvidence) -> Condition {
    // An election may have chosen another member since. That is as good for a rolling defragmentation.
    if matches!(plan.request, PlanRequest::Defragment(_) | PlanRequest::RecoverNoSpace { .. })
        && let StepAction::MoveLeader { from, .. } = *action
        && let Some(to) = evidence.leader
    {
        return dispatch::check_after(plan.cluster, &StepAction::MoveLeader { from, to }, evidence);
    }
    dispatch::check_after(plan.cluster, action, evidence)
}
