//! Polls the members until a condition is met, or until the outcome of a call is known.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::schedule::{defrag_rule, depends_on_in_use};
use super::{Engine, WaitError};
use crate::etcd::EtcdError;
use crate::model::ClusterView;
use crate::model::units::age;
use crate::ops::conditions::{self, Condition};
use crate::ops::engine_api::{CallOutput, ClusterApi, PollScope};
use crate::ops::event::{OperationEvent, StopMode, StopRequest};
use crate::ops::journal::JournalWriter;
use crate::ops::outcome::{StepOutcome, StopReason};
use crate::ops::pending_call::PendingCall;
use crate::ops::plan::{Plan, PlanRequest, StepAction};

/// Waits for a request to stop that is at least as soon as `min_mode`.
pub(super) async fn stop_requested(
    stop: &mut watch::Receiver<Option<StopRequest>>,
    min_mode: StopMode,
) -> StopReason {
    let is_soon = |request: &Option<StopRequest>| request.is_some_and(|r| r.mode >= min_mode);
    let reason = stop.wait_for(is_soon).await.ok().and_then(|request| Some(request.as_ref()?.reason));
    match reason {
        Some(reason) => reason,
        // The sender is gone: no request can come any more.
        None => std::future::pending().await,
    }
}

impl<C: ClusterApi, J: JournalWriter, F: FnMut(OperationEvent) + Send> Engine<C, J, F> {
    /// Polls the members, unless [`StopMode::Abandon`] is requested meanwhile.
    pub(super) async fn poll_view(&mut self, scope: PollScope) -> Result<Arc<ClusterView>, StopReason> {
        tokio::select! {
            biased;
            reason = stop_requested(&mut self.stop, StopMode::Abandon) => Err(reason),
            view = self.cluster.refresh_view(scope) => Ok(view),
        }
    }

    /// Polls until the condition is met in `min_polls` polls in a row.
    pub(super) async fn wait_for(
        &mut self,
        condition: impl Fn(&Plan, &ClusterView) -> Condition + Send,
        scope: PollScope,
        timeout: Duration,
        min_polls: u32,
    ) -> Result<Arc<ClusterView>, WaitError> {
        let deadline = self.cluster.clock() + timeout;
        let (mut good_polls, mut reported) = (0, String::new());
        loop {
            let view = self.poll_view(scope).await.map_err(WaitError::Stopped)?;
            match condition(&self.plan, &view) {
                Condition::Met => {
                    good_polls += 1;
                    if good_polls >= min_polls {
                        return Ok(view);
                    }
                }
                Condition::Failed(reason) => return Err(WaitError::NotMet(reason)),
                Condition::NotYet(reason) => {
                    good_polls = 0;
                    if self.cluster.clock() >= deadline {
                        return Err(WaitError::NotMet(format!("timed out after {}: {reason}", age(timeout))));
                    }
                    self.check_stop()?;
                    if reason != reported {
                        self.report_waiting(reason.clone());
                        reported = reason;
                    }
                }
            }
            self.pause(scope).await;
        }
    }

    /// Waits for the condition after a step that was done.
    pub(super) async fn settle(&mut self, before: &ClusterView) -> Result<Arc<ClusterView>, WaitError> {
        let action = self.step().action.clone();
        if matches!(action, StepAction::Compact { .. }) {
            // Each member deletes the old revisions by itself, and only `/metrics` show when it has finished.
            let scope = PollScope::StatusAndMetrics;
            let condition = |_: &Plan, view: &ClusterView| conditions::check_compacted(before, view);
            return match self.wait_for(condition, scope, self.timeouts.call_timeout, 1).await {
                Ok(compacted) => self.wait_for_in_use(compacted).await,
                // It still runs, or a member does not report it: a defragmentation reclaims less then, and does no harm.
                Err(WaitError::NotMet(_)) => Ok(self.cluster.refresh_view(PollScope::Status).await),
                Err(error) => Err(error),
            };
        }
        let good_polls = if action.changes_cluster() { self.timeouts.good_polls } else { 1 };
        let condition = |plan: &Plan, view: &ClusterView| match (&plan.request, &action, view.leader) {
            // An election may have chosen another member since. That is as good for a rolling defragmentation or restart.
            (
                PlanRequest::Defragment(_) | PlanRequest::Restart(_),
                StepAction::MoveLeader { from, .. },
                Some(to),
            ) => conditions::check_after(plan.cluster, &StepAction::MoveLeader { from: *from, to }, view),
            _ => conditions::check_after(plan.cluster, &action, view),
        };
        self.wait_for(condition, PollScope::Status, self.timeouts.condition_timeout, good_polls).await
    }

    /// Waits until the members report how much is in use after a compaction, if the plan's rule depends on it. `compacted` is the
    /// view at the end of the compaction.
    pub(super) async fn wait_for_in_use(
        &mut self,
        compacted: Arc<ClusterView>,
    ) -> Result<Arc<ClusterView>, WaitError> {
        self.after_compaction = Some(Arc::clone(&compacted));
        if defrag_rule(&self.plan).is_none() {
            return Ok(compacted);
        }
        let condition = |plan: &Plan, view: &ClusterView| {
            conditions::check_in_use(&compacted, view, |m| depends_on_in_use(plan, m))
        };
        match self.wait_for(condition, PollScope::StatusAndMetrics, self.timeouts.condition_timeout, 1).await
        {
            // No client writes, so etcd does not update the value. `skip_by_rule` explains that.
            Err(WaitError::NotMet(_)) => Ok(compacted),
            other => other,
        }
    }

    /// Waits between two polls. `/metrics` are polled less often, because they cost a member more than `Status`.
    pub(super) async fn pause(&mut self, scope: PollScope) {
        let factor = if scope == PollScope::StatusAndMetrics { 5 } else { 1 };
        self.cluster.sleep(self.timeouts.interval * factor).await;
    }

    /// A deletion goes on with new batches, so it needs the checks of a new step. The lock may have expired meanwhile.
    async fn can_resend(&mut self, action: &StepAction, view: &ClusterView) -> bool {
        !matches!(action, StepAction::Delete { .. })
            || matches!(conditions::check_before(self.plan.cluster, action, view), Condition::Met)
                && self.cluster.check_lock(action).await.is_ok()
    }

    /// Finds out whether etcd carried out a call whose response was lost. It may still be doing so. `output` gets the response if the
    /// call is sent again.
    pub(super) async fn resolve_outcome(
        &mut self,
        before: &ClusterView,
        mut pending: PendingCall,
        output: &mut CallOutput,
    ) -> StepOutcome {
        let (action, timeout) = (self.step().action.clone(), self.timeouts.outcome_timeout);
        let deadline = self.cluster.clock() + timeout;
        if let EtcdError::Abandoned { .. } = pending.error {
            return StepOutcome::Unknown(pending.error.to_string());
        }
        let polled = pending.via.map_or_else(|| "the members".to_owned(), |id| before.name_of(id));
        self.report_waiting(format!("{}; polling {polled} for the outcome", pending.error));
        loop {
            let view = match self.poll_view(PollScope::StatusAndMetrics).await {
                Ok(view) => view,
                Err(reason) => {
                    let error = EtcdError::Abandoned { reason: reason.to_string() };
                    return StepOutcome::Unknown(error.to_string());
                }
            };
            let at = self.cluster.clock();
            pending.observe(&view, at);
            if let Some(end) = pending.resolve(&action, before, &view, at) {
                return end;
            }
            // These can be sent twice: the test key is our own, etcd refuses to compact a revision again, and a deletion
            // leaves newer keys.
            if matches!(
                action,
                StepAction::TestWrite { .. } | StepAction::Compact { .. } | StepAction::Delete { .. }
            ) && pending.has_expired(at)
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
                    Err(error) => return StepOutcome::Failed(error.to_string()),
                }
            }
            let at = self.cluster.clock();
            let cause = match self.stop_reason().filter(|_| pending.is_min_wait_over(at)) {
                Some(reason) => format!("stopped while polling for the outcome ({reason})"),
                None if at >= deadline => {
                    format!("the members did not show the outcome within {}", age(timeout))
                }
                None => {
                    self.pause(PollScope::StatusAndMetrics).await;
                    continue;
                }
            };
            let left_behind = match &action {
                StepAction::TestWrite { key } => format!("; the key {key} may still exist: delete it"),
                StepAction::Delete { .. } => "; some of the keys may still exist: delete again".into(),
                _ => String::new(),
            };
            return StepOutcome::Unknown(format!("{}; {cause}{left_behind}", pending.error));
        }
    }
}
