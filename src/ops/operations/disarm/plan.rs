//! Plans the disarming of alarms, and sends its call.

use super::checks::check_before;
use crate::etcd::EtcdError;
use crate::etcd::mutate::CALL_TIMEOUT;
use crate::model::member::join_labels;
use crate::model::{AlarmKind, ClusterView, MemberId, MemberState, Quota};
use crate::ops::engine::live_cluster::CallContext;
use crate::ops::engine::outcome::StepStats;
use crate::ops::operations::defrag::plan::advise_on_hidden;
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::Condition;
use crate::ops::plan::{PlanRequest, Step, StepAction};

impl PlanBuilder<'_> {
    pub(in crate::ops) fn disarm(&mut self) -> Result<(), PlanError> {
        self.plan.title = format!("Disarming the alarms of {}", self.input.cluster_name);
        if self.input.view.alarms.is_empty() {
            return Err(PlanError::NothingToDo("no alarm is raised".into()));
        }
        let is_corrupt = !self.input.view.alarm_members(AlarmKind::Corrupt).is_empty();
        let is_full = !self.input.view.alarm_members(AlarmKind::NoSpace).is_empty();
        // Up to etcd 3.5 disarming one alarm allows writes, whatever else is raised. So CORRUPT must be the first.
        self.disarm_steps(if is_corrupt { AlarmKind::Corrupt } else { AlarmKind::NoSpace });
        for step in self.plan.steps.clone() {
            if let Some(condition) = self.disarm_condition(&step) {
                self.require(condition, format!("{}: possible", step.title));
            }
        }
        if is_corrupt {
            self.plan.confirm_reason = Some("CORRUPT means that the data of the members differs".into());
            self.add_consequence("CORRUPT: disarming it allows writes again and does not repair the data. Find the member with different data (hash check) and replace it first.");
        }
        if is_corrupt && is_full {
            self.plan.skipped.push("NOSPACE: recover from it when CORRUPT is disarmed".into());
        } else if is_full {
            self.add_consequence("NOSPACE: every member refuses puts until it is disarmed. It is raised again if a db reaches the quota.");
        }
        Ok(())
    }

    /// Returns `None` for a step that disarms nothing.
    pub(in crate::ops) fn disarm_condition(&self, step: &Step) -> Option<Condition> {
        let StepAction::Disarm { member, alarm, below } = step.action else { return None };
        Some(check_before(self.plan.cluster, &self.input.view, member, alarm, below))
    }

    /// Adds one step for NOSPACE, whichever members raise it then, or one step for each member that raises CORRUPT now.
    pub(in crate::ops) fn disarm_steps(&mut self, kind: AlarmKind) {
        let members: Vec<_> = self.input.view.alarm_member_ids(kind).collect();
        if kind == AlarmKind::NoSpace && !members.is_empty() {
            self.disarm_step(None, kind);
            return self.assumption_checks();
        }
        for member in members {
            self.disarm_step(Some(member), kind);
        }
    }

    /// `None` means all members that raise the alarm.
    fn disarm_step(&mut self, member: Option<MemberId>, alarm: AlarmKind) {
        let view = &self.input.view;
        let below = self.plan.options.disarm_below.unwrap_or_default();
        let names = member.map_or(view.alarm_members(alarm), |id| view.name_of(id));
        let action = StepAction::Disarm { member, alarm, below };
        self.step(action, format!("disarm {alarm} of {names}"), view.connection.etcdctl("alarm disarm"));
    }

    /// Disarms NOSPACE, except for hidden voters: the plan leaves their files full.
    pub(in crate::ops) fn disarm_after_defragmentation(&mut self) {
        let view = &self.input.view;
        let (hidden, others): (Vec<_>, Vec<_>) = view
            .alarm_member_ids(AlarmKind::NoSpace)
            .partition(|id| view.voters().any(|m| m.id == Some(*id) && m.is_hidden()));
        if hidden.is_empty() {
            return self.disarm_steps(AlarmKind::NoSpace);
        }
        for member in others {
            self.disarm_step(Some(member), AlarmKind::NoSpace);
        }
        self.plan
            .skipped
            .push("the alarms of the other members: writes fail until those are disarmed".into());
        self.plan.missing.push(format!("NOSPACE stays raised, because {}", advise_on_hidden(view)));
    }

    /// Warns of members whose db size or quota is unknown: disarming NOSPACE assumes that their files are below the quota.
    fn assumption_checks(&mut self) {
        let members = self.input.view.members.iter();
        let started = members.filter(|m| m.listed && m.state != MemberState::Unstarted);
        let (responding, down): (Vec<_>, Vec<_>) = started.partition(|m| m.state.is_responding());
        let unknown: Vec<_> = responding.into_iter().filter(|m| m.quota() == Quota::Unknown).collect();
        if !down.is_empty() {
            self.warn(format!("no response from {}, so its db is assumed to be below the quota; if it is full, it raises the alarm again when it is back: defragment it then", join_labels(down)));
        }
        if !unknown.is_empty() {
            self.warn(format!("the quota of {} is unknown (--metrics-url). Its db is assumed to be below it; if it is not, the next write raises the alarm again", join_labels(unknown)));
        }
    }
}

pub(in crate::ops) fn remaining(view: &ClusterView) -> Result<PlanRequest, PlanError> {
    if view.alarms.is_empty() {
        Err(PlanError::NothingToDo("no alarm is raised".into()))
    } else {
        Ok(PlanRequest::Disarm)
    }
}

/// Disarms an alarm for one member, or for all that raise it now.
pub(in crate::ops) async fn send(
    call: &CallContext<'_>,
    member: Option<MemberId>,
    kind: AlarmKind,
) -> Result<StepStats, EtcdError> {
    let view = call.poll.view();
    for alarm in view.alarms.iter().filter(|a| a.kind == kind && member.is_none_or(|m| a.member == m)) {
        call.connection.disarm(call.permit, alarm.member, kind, CALL_TIMEOUT).await?;
    }
    Ok(StepStats::default())
}
