//! Disarms the alarms NOSPACE and CORRUPT. A `member` of `None` means all members that raise the alarm.
//!
//! The rule:
//! 1. Disarming needs a leader.
//! 2. If CORRUPT is raised, the plan disarms only that alarm, and the user must confirm it by name.
//! 3. NOSPACE is disarmed only while each db size is below a share of its quota, by default 90%.
//!    A member that does not respond, or has an unknown quota, only gets a warning.
//!
//! Example: the db of m2 still has the size of its quota, but only a tenth is in use. The plan is blocked,
//! and advises a defragmentation. With half of the quota in use, it advises a compaction too.

use crate::advice::change::Change;
use crate::advice::cluster::advise_on_hidden;
use crate::advice::guide::make_room;
use crate::advice::next_step::{Action, NextStep};
use crate::etcd::EtcdError;
use crate::etcd::mutate::CALL_TIMEOUT;
use crate::model::cluster::MOSTLY_IN_USE;
use crate::model::units::percent;
use crate::model::{
    AlarmKind, Bytes, ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, MemberView, Part,
    Quota, Revision, sentence,
};
use crate::ops::call::{CallContext, LostCall};
use crate::ops::outcome::{StepOutcome, StepStats};
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::Condition::{Failed, Met};
use crate::ops::plan::conditions::{Condition, diagnose, failed, has_leader, is_raised, no_corrupt, not_yet};
use crate::ops::plan::run_options::Permille;
use crate::ops::plan::{PlanRequest, Step, StepAction};

impl PlanBuilder<'_> {
    pub fn disarm(&mut self) -> Result<(), PlanError> {
        self.plan.title = sentence!("Disarming the alarms{}", self.of_cluster());
        if self.input.evidence.alarms.is_empty() {
            return Err(PlanError::NothingToDo("no alarm is raised".into()));
        }
        let is_corrupt = !self.input.evidence.alarm_members(AlarmKind::Corrupt).is_empty();
        let is_full = !self.input.evidence.alarm_members(AlarmKind::NoSpace).is_empty();
        // Up to etcd 3.5 disarming one alarm allows writes, whatever else is raised.
        // So CORRUPT must be the first.
        self.disarm_steps(if is_corrupt { AlarmKind::Corrupt } else { AlarmKind::NoSpace });
        for step in self.plan.steps.clone() {
            if let Some(condition) = self.disarm_condition(&step) {
                self.require(condition, sentence!("{}: possible", &step.title));
            }
        }
        if is_corrupt {
            self.plan.confirm_reason = Some("CORRUPT means that the data of the members differs".into());
            self.add_consequence(
                "CORRUPT: disarming it allows writes again and does not repair the data. First compare \
                 the members (hash check), and repair any difference.",
            );
        }
        if is_corrupt && is_full {
            self.plan.skipped.push("NOSPACE: recover from it when CORRUPT is disarmed".into());
        } else if is_full {
            self.add_consequence(
                "NOSPACE: every member refuses puts until it is disarmed. It is raised again if a db \
                 reaches the quota.",
            );
        }
        Ok(())
    }

    /// Returns `None` for a step that disarms nothing.
    pub fn disarm_condition(&self, step: &Step) -> Option<Condition> {
        let StepAction::Disarm { member, alarm, below } = step.action else { return None };
        Some(check_before(self.plan.cluster, &self.input.evidence, member, alarm, below, false))
    }

    /// Adds one step for NOSPACE, whichever members raise it then, or one step for each member that raises
    /// CORRUPT now.
    pub fn disarm_steps(&mut self, kind: AlarmKind) {
        let members: Vec<_> = self.input.evidence.alarm_member_ids(kind).collect();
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
        let evidence = &self.input.evidence;
        let below = self.plan.options.disarm_below.unwrap_or_default();
        let names = match member {
            Some(id) => evidence.named(id).into(),
            None => evidence.alarm_members(alarm),
        };
        let action = StepAction::Disarm { member, alarm, below };
        self.step(
            action,
            sentence!("disarm {alarm} of {}", names),
            evidence.connection.etcdctl("alarm disarm"),
        );
    }

    /// Disarms NOSPACE, except for hidden voters: the plan leaves their files full.
    pub fn disarm_after_defragmentation(&mut self) {
        let evidence = &self.input.evidence;
        let (hidden, others): (Vec<_>, Vec<_>) = evidence
            .alarm_member_ids(AlarmKind::NoSpace)
            .partition(|id| evidence.voters().any(|m| m.id == Some(*id) && m.is_hidden()));
        if hidden.is_empty() {
            return self.disarm_steps(AlarmKind::NoSpace);
        }
        for member in others {
            self.disarm_step(Some(member), AlarmKind::NoSpace);
        }
        self.plan
            .skipped
            .push("the alarms of the other members: writes fail until those are disarmed".into());
        self.plan.missing.push(sentence!("NOSPACE stays raised, because {}", advise_on_hidden(evidence)));
    }

    /// Warns of members whose db size or quota is unknown: disarming NOSPACE assumes that their files are
    /// below the quota.
    fn assumption_checks(&mut self) {
        let members = self.input.evidence.members.iter();
        let started = members.filter(|m| m.listed && m.state != MemberState::Unstarted);
        let (responding, down): (Vec<_>, Vec<_>) = started.partition(|m| m.state.is_responding());
        let unknown: Vec<_> = responding.into_iter().filter(|m| m.quota() == Quota::Unknown).collect();
        if !down.is_empty() {
            self.warn(
                sentence!(
                    "no response from {}, so its db is assumed to be below the quota",
                    Part::members(down)
                )
                .with_detail(
                    "; ",
                    "if it is full, it raises the alarm again when it is back: defragment it then",
                ),
            );
        }
        if !unknown.is_empty() {
            self.warn(
                sentence!("the quota of {} is unknown (--metrics-url)", Part::members(unknown)).with_detail(
                    ". ",
                    "Its db is assumed to be below it; if it is not, the next write raises the alarm again",
                ),
            );
        }
    }
}

pub fn remaining(view: &ClusterView) -> Result<PlanRequest, PlanError> {
    if view.alarms.is_empty() {
        Err(PlanError::NothingToDo("no alarm is raised".into()))
    } else {
        Ok(PlanRequest::Disarm)
    }
}

/// Disarms an alarm for one member, or for all that raise it now.
pub async fn send(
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

pub fn check_after(evidence: &ClusterEvidence, member: Option<MemberId>, alarm: AlarmKind) -> Condition {
    if is_raised(evidence, member, alarm) {
        not_yet(format!("{alarm} is still raised"), diagnose(evidence))
    } else {
        Met
    }
}

pub fn resolve(lost: &LostCall<'_>, member: Option<MemberId>, alarm: AlarmKind) -> Option<StepOutcome> {
    // Without a leader, the alarms in the view may be old.
    lost.now.leader?;
    if is_raised(lost.now, member, alarm) {
        return lost.fail_if_expired("the alarm is still raised");
    }
    Some(StepOutcome::Done)
}

/// Returns the command that removes all old revisions. `None` if there are none.
pub fn recovery_command(evidence: &ClusterEvidence) -> Option<String> {
    let has_old_revisions = evidence.revision? > evidence.compact_revision.unwrap_or(Revision(0));
    if has_old_revisions { Some(evidence.connection.etcdtop("recover nospace")) } else { None }
}

/// Returns whether the size in use may be from before the last compaction.
/// etcd updates it only several commits later, and under NOSPACE there are few or none.
pub fn may_be_in_use_stale(m: &MemberView) -> bool {
    m.metrics.as_ref().and_then(|metrics| metrics.compactions) != Some(0)
}

/// The db size or the size in use of a member, and its quota.
pub struct QuotaUse<'a> {
    pub member: &'a MemberView,
    pub size: Bytes,
    pub quota: Bytes,
}

type SizeOf = fn(&MemberView) -> Option<Bytes>;

/// Returns a size and the quota of each responding member, if both are known.
pub fn quota_uses(view: &ClusterView, size: SizeOf) -> impl Iterator<Item = QuotaUse<'_>> {
    let members = view.responding().filter(|m| m.listed);
    members.filter_map(move |m| Some(QuotaUse { member: m, size: size(m)?, quota: m.quota().bytes()? }))
}

/// Returns the first member whose size is at least this share of its quota.
pub fn first_above(view: &ClusterView, size: SizeOf, share: f64) -> Option<QuotaUse<'_>> {
    quota_uses(view, size).find(|used| used.size.share_of(used.quota) >= share)
}

/// NOSPACE is disarmed only while every db is below the quota, because the next write would raise it again.
/// Members that do not respond, and members without a known quota, are ignored: the plan warns of them.
/// `is_defragmented` says that the plan has defragmented the members, so their sizes in use are current.
pub fn check_before(
    cluster: ClusterId,
    evidence: &ClusterEvidence,
    member: Option<MemberId>,
    alarm: AlarmKind,
    below: Permille,
    is_defragmented: bool,
) -> Condition {
    let leader = has_leader(evidence, cluster);
    if leader != Met {
        return leader;
    }
    // Another client may have disarmed it.
    if !is_raised(evidence, member, alarm) || alarm == AlarmKind::Corrupt {
        return Met;
    }
    // Up to etcd 3.5 disarming one alarm allows writes, whatever else is raised (`applierV3backend.Alarm`).
    if let condition @ Failed(_) = no_corrupt(evidence) {
        return condition;
    }
    let below = below.share();
    let Some(QuotaUse { member: m, size, quota }) = first_above(evidence, MemberView::db_size, below) else {
        return Met;
    };
    let in_use = m.in_use().unwrap_or(size);
    let mut reason = sentence!(
        "the db size of {} is {size}, {} of its quota {quota}, and the alarm can only be disarmed below {}",
        m,
        percent(size.share_of(quota)),
        percent(below)
    );
    let next = if let Some(advice) = evidence.advise_larger_quota(size) {
        advice
    } else if m.learner {
        reason.push("; a learner cannot be defragmented");
        evidence.installation().learner_advice(Change::new("promote it or remove it")).measured()
    } else if in_use.share_of(quota) < below {
        advise_on_free_pages(evidence, in_use.share_of(quota))
    } else if !is_defragmented && may_be_in_use_stale(m) && recovery_command(evidence).is_none() {
        advise_on_full_quota(
            evidence,
            Some(
                Change::new("defragment, if you have not done so")
                    .by_shell(evidence.connection.etcdtop("defrag"))
                    .measured(),
            ),
        )
    } else {
        reason.push(": all of it is in use");
        let first = recovery_command(evidence)
            .map(|_| Change::new("remove the old revisions").by_action(Action::Recover).measured());
        advise_on_full_quota(evidence, first)
    };
    failed(reason, next.with_flags(&evidence.connection))
}

/// A defragmentation keeps old revisions. If they fill much of the quota, the alarm returns early.
fn advise_on_free_pages(evidence: &ClusterEvidence, share_in_use: f64) -> NextStep {
    if share_in_use >= MOSTLY_IN_USE && recovery_command(evidence).is_some() {
        return Change::new("compact, defragment and disarm").by_action(Action::Recover).measured();
    }
    Change::new("defragment all members first")
        .by_shell(evidence.connection.etcdtop("defrag --auto-disarm"))
        .measured()
}

/// `first` frees space without deleting a key.
pub fn advise_on_full_quota(evidence: &ClusterEvidence, first: Option<NextStep>) -> NextStep {
    let last = evidence.quota_advice(make_room().measured());
    match first {
        Some(first) => first.then(last.only_if("if that frees too little")),
        None => last,
    }
}
