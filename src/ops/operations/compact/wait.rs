//! Waits until every member has finished a compaction.

use std::sync::Arc;

use super::checks::{check_compacted, check_in_use};
use crate::model::ClusterView;
use crate::ops::engine::api::{ClusterApi, PollScope};
use crate::ops::engine::event::OperationEvent;
use crate::ops::engine::state::{Engine, WaitError};
use crate::ops::journal::JournalWriter;
use crate::ops::operations::defrag::schedule::{defrag_rule, depends_on_in_use};
use crate::ops::plan::Plan;

impl<C: ClusterApi, J: JournalWriter, F: FnMut(OperationEvent) + Send> Engine<C, J, F> {
    /// Each member deletes the old revisions by itself, and only `/metrics` show when it has finished.
    pub(in crate::ops) async fn wait_for_compaction(
        &mut self,
        before: &ClusterView,
    ) -> Result<Arc<ClusterView>, WaitError> {
        let condition = |_: &Plan, view: &ClusterView| check_compacted(before, view);
        let timeout = self.timeouts.call_timeout + before.max_work_time();
        match self.wait_for(condition, PollScope::StatusAndMetrics, timeout, 1).await {
            Ok(compacted) => self.wait_for_in_use(compacted).await,
            // The compaction still runs, or a member does not report it: a defragmentation reclaims less then, and does no harm.
            Err(WaitError::NotMet(_)) => {
                self.may_be_compacting = true;
                Ok(self.cluster.refresh_view(PollScope::Status).await)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits until the members report how much is in use after a compaction, if the plan's rule depends on it. `compacted` is the
    /// view at the end of the compaction.
    pub(in crate::ops) async fn wait_for_in_use(
        &mut self,
        compacted: Arc<ClusterView>,
    ) -> Result<Arc<ClusterView>, WaitError> {
        self.after_compaction = Some(Arc::clone(&compacted));
        if defrag_rule(&self.plan).is_none() {
            return Ok(compacted);
        }
        let condition =
            |plan: &Plan, view: &ClusterView| check_in_use(&compacted, view, |m| depends_on_in_use(plan, m));
        let timeout = self.timeouts.condition_timeout;
        let view = match self.wait_for(condition, PollScope::StatusAndMetrics, timeout, 1).await {
            // No client writes, so etcd does not update the value. `skip_by_rule` explains that.
            Err(WaitError::NotMet(_)) => compacted,
            other => other?,
        };
        self.after_in_use_wait = Some(Arc::clone(&view));
        Ok(view)
    }
}
