//! Makes the plan of an open dialog again: after the user has changed an option, or after a check has cleared.

use tui_input::Input;

use super::context::{DialogContext, make_plan};
use super::{PlanDialog, PlanField};
use crate::model::ClusterView;
use crate::ops::plan::{CheckResult, Plan, PlanRequest, PreflightCheck};
use crate::ops::restart::RestartGoal;

fn count(plan: &Plan, result: CheckResult) -> usize {
    plan.checks.iter().filter(|check| check.result == result).count()
}

impl PlanDialog {
    /// Makes the plan from the fields and the context.
    pub(super) fn replan(&mut self) {
        match self.plan_from_fields() {
            Ok(plan) => self.plan = plan,
            // The earlier plan does not match the fields any more.
            Err(reason) => self.plan.checks = vec![PreflightCheck::new(CheckResult::Block, reason)],
        }
    }

    fn plan_from_fields(&mut self) -> Result<Plan, String> {
        if let (Some((version, quota)), PlanRequest::Restart(restart)) = (&self.goal, &mut self.request) {
            restart.goal = RestartGoal::parse(version.value(), quota.value())?;
        }
        make_plan(&self.request, &self.context, self.snapshot_first).map_err(|e| e.to_string())
    }

    /// Returns whether newer data may replace the plan. A plan that can start does not change once the user has begun to confirm it.
    pub(crate) fn is_waiting_for_checks(&self) -> bool {
        let is_confirming = !self.typed.value().is_empty() || self.focus == PlanField::Run;
        count(&self.plan, CheckResult::Block) > 0
            || count(&self.plan, CheckResult::Warn) > 0 && !is_confirming
    }

    /// The peer URLs are probed only after the dialog has opened.
    pub(crate) fn has_older_probes(&self, view: &ClusterView) -> bool {
        self.request.is_member_operation() && self.context.view.closed_peer_urls != view.closed_peer_urls
    }

    pub(crate) const fn is_resume(&self) -> bool {
        self.context.continues.is_some()
    }

    /// Plans the same request with newer data. A blocked plan is always replaced, so that its reason stays current. Any other plan is
    /// replaced only if a warning has gone. Returns whether a check has cleared.
    pub(crate) fn update_checks(&mut self, context: DialogContext) -> bool {
        let resumed = |context: &DialogContext| context.continues.as_ref().map(|past| past.plan.clone());
        if context.view.cluster_id != Some(self.plan.cluster) || resumed(&context) != resumed(&self.context) {
            return false;
        }
        let has_older_probes = self.has_older_probes(&context.view);
        let mut new = Self { context, ..self.clone() };
        new.replan();
        let was_blocked = count(&self.plan, CheckResult::Block) > 0;
        let has_cleared = count(&new.plan, CheckResult::Block) == 0
            && (was_blocked || count(&new.plan, CheckResult::Warn) < count(&self.plan, CheckResult::Warn));
        if has_cleared || has_older_probes {
            // An Enter that was meant for the old plan must not start the new one.
            new.typed = Input::default();
            if matches!(new.focus, PlanField::Cancel | PlanField::Name | PlanField::Run) {
                new.focus = new.first_field();
            }
        }
        if has_cleared || was_blocked || has_older_probes {
            *self = new;
        }
        has_cleared
    }
}
