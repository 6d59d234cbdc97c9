//! The next steps after a replacement that has ended half way. The cluster may lack a voter then.

use itertools::Itertools;

use super::{MemberChange, MemberRequest, NewMember};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, NextStep};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, ClusterId, MemberId};
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::outcome::OperationOutcome;
use crate::ops::plan::PlanRequest;
use crate::ops::plan::conditions::Refusal;

/// The replacements that a dashboard has left half done, in any cluster.
#[derive(Default)]
pub(crate) struct ReplacementReminders(Vec<ReplacementReminder>);

struct ReplacementReminder {
    cluster: ClusterId,
    /// The replacement is done after this change, in whichever operation.
    promotion: MemberChange,
    message: Refusal,
}

impl ReplacementReminders {
    /// Takes the end of any operation. `before` is the view from its start.
    pub(crate) fn update(
        &mut self,
        operation: &Operation,
        outcome: &OperationOutcome,
        before: &ClusterEvidence,
    ) {
        let cluster = operation.plan.cluster;
        if *outcome == OperationOutcome::Done {
            for change in operation.steps.iter().filter_map(|(step, _)| step.action.member_change()) {
                self.remove(cluster, change);
            }
        }
        let PlanRequest::Member(MemberRequest::Replace { new, .. }) = &operation.plan.request else { return };
        let next = advise_on_replacement(operation, outcome, before);
        if !next.steps().is_empty() {
            let promotion = MemberChange::PromoteLearner { peer_urls: new.peer_urls.clone() };
            self.remove(cluster, &promotion);
            let message = Refusal::new("etcdtop: this dashboard has not finished the replacement", next);
            self.0.push(ReplacementReminder { cluster, promotion, message });
        }
    }

    fn remove(&mut self, cluster: ClusterId, change: &MemberChange) {
        self.0.retain(|reminder| reminder.cluster != cluster || reminder.promotion != *change);
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for reminder in &self.0 {
            lines.push(reminder.message.first_line().to_string());
            lines.extend(reminder.message.step_rows().iter().map(ToString::to_string));
        }
        lines
    }
}

/// The id can never mean the new member. With the flags, the command is also right if the removal failed.
pub(crate) fn replace_arguments(member: MemberId, new: &NewMember) -> String {
    let urls = shell_quoted(&new.peer_urls.join(","));
    format!("member replace {member} --new-name={} --peer-urls={urls}", shell_quoted(&new.name))
}

/// Returns no step for another operation, and if the removal was never started.
/// `before` is the view from the start of the operation.
pub(crate) fn advise_on_replacement(
    operation: &Operation,
    outcome: &OperationOutcome,
    before: &ClusterEvidence,
) -> NextStep {
    let PlanRequest::Member(MemberRequest::Replace { member, new, .. }) = &operation.plan.request else {
        return NextStep::default();
    };
    let removal = MemberChange::RemoveMember { member: *member };
    let mut steps = operation.steps.iter();
    if steps
        .any(|(step, state)| step.action.member_change() == Some(&removal) && *state == StepState::Pending)
    {
        return NextStep::default();
    }
    let finish = Change::new("finish the replacement, on this host")
        .by_etcdtop(replace_arguments(*member, new))
        .measured();
    let next = match outcome {
        OperationOutcome::Done => return NextStep::default(),
        OperationOutcome::StoppedByUser(_) => finish,
        OperationOutcome::CheckFailed(_) | OperationOutcome::Failed(_) | OperationOutcome::Unknown(_) => {
            harmless!("find the cause").by_action(Action::ShowFindings).then(finish)
        }
    };
    let others = before.voters().filter(|m| m.id != Some(*member) && m.state.is_responding());
    let endpoints = others.filter_map(|m| m.endpoint.as_ref()).collect_vec();
    next.with_flags(&before.connection.reaching_one_of(&endpoints))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::outcome::{StepOutcome, StepStats, StopPoint, StopReason};
    use crate::testing::{defrag_plan, healthy, replace_request, running_defrag, test_time};

    #[test]
    fn reminder_stays_until_the_replacement_is_done() {
        let view = healthy(3);
        let refused = Operation::new(defrag_plan(&view, &replace_request(&view.members[2])), test_time());
        let mut started = refused.clone();
        started.steps[0].1 = StepState::Ended(StepOutcome::Done, StepStats::default());
        let failed = OperationOutcome::CheckFailed("".into());
        let mut reminders = ReplacementReminders::default();
        for operation in [&started, &started, &refused] {
            reminders.update(operation, &failed, &view);
        }
        reminders.update(&running_defrag(), &OperationOutcome::Done, &view);
        assert_eq!(reminders.lines().concat().matches("member replace").count(), 1);
        reminders.update(&started, &OperationOutcome::Done, &view);
        assert_eq!(reminders.lines(), Vec::<String>::new());
    }

    #[test]
    fn each_early_end_after_the_start_of_the_removal_has_the_command_that_finishes() {
        let view = healthy(3);
        let plan = defrag_plan(&view, &replace_request(&view.members[2]));
        let command = format!("member replace {} --new-name=m3 --peer-urls=", view.members[2].id.unwrap());
        for outcome in [
            OperationOutcome::Done,
            OperationOutcome::StoppedByUser(StopPoint { cause: StopReason::CtrlC, place: "".into() }),
            OperationOutcome::CheckFailed("".into()),
            OperationOutcome::Failed("".into()),
            OperationOutcome::Unknown("".into()),
        ] {
            for removal in [
                StepState::Pending,
                StepState::Running(test_time()),
                StepState::Settling(StepOutcome::Done, None),
                StepState::Ended(StepOutcome::Unknown("".into()), StepStats::default()),
                StepState::Ended(StepOutcome::Done, StepStats::default()),
            ] {
                let mut operation = Operation::new(plan.clone(), test_time());
                operation.steps[0].1 = removal.clone();
                let text = Refusal::new("", advise_on_replacement(&operation, &outcome, &view)).to_string();
                let is_half_done = outcome != OperationOutcome::Done && removal != StepState::Pending;
                assert_eq!(text.contains(&command), is_half_done, "{outcome:?}, {removal:?}: {text}");
            }
        }
    }
}
