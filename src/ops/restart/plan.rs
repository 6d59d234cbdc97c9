//! Plans a rolling restart.

use super::checks::{can_stop, order, problem_of, proof, skip_reason};
use super::{RestartGoal, RestartRequest, VersionGoal};
use crate::model::known_defects::{UPGRADE_TO_3_6, defects_of};
use crate::model::member::join_labels;
use crate::model::upgrade::{MinorVersion, release_of};
use crate::model::{AlarmKind, Bytes, MemberState, MemberView, Quota};
use crate::ops::conditions::{Condition, check_member, is_raised};
use crate::ops::plan::{StepAction, Subject};
use crate::ops::plan_builder::{PlanBuilder, PlanError};

/// etcd logs a warning above it (`MaxQuotaBytes`).
const MAX_QUOTA: Bytes = Bytes(8 << 30);

impl PlanBuilder<'_> {
    pub(in crate::ops) fn restart(&mut self, request: &RestartRequest) -> Result<(), PlanError> {
        let (view, goal) = (self.input.view, request.goal);
        self.plan.title = format!("Rolling restart of {}", self.input.cluster_name);
        let with = if goal.is_empty() { String::new() } else { format!(" with {goal}") };
        self.add_consequence(format!(
            "You restart one member at a time{with}. etcdtop says when, and checks each restart."
        ));
        let mut members = Vec::new();
        for target in &request.targets {
            match skip_reason(request, target, view) {
                Some(reason) => self.plan.skipped.push(reason),
                None => members.extend(view.member(target.member)),
            }
        }
        if let Some(version) = goal.version {
            self.version_checks(version, request.announced.is_some());
        }
        if members.is_empty() && self.plan.blocking_checks().next().is_none() {
            return Err(PlanError::NothingToDo(self.plan.skipped.join("; ")));
        }
        if let Some(quota) = goal.quota {
            self.quota_checks(quota, &members);
        }
        // The quorum may need an unhealthy member before another one can stop.
        members.sort_by_key(|m| (m.state.is_responding(), problem_of(view, m).is_none()));
        for (member, m) in members.iter().filter_map(|m| Some((m.id?, m))) {
            let action = StepAction::Restart { member, has_downtime: m.is_voter() && view.voter_count() < 3 };
            let title = format!("restart {}", m.label());
            self.step(action, Subject::members([m.label()]), title, "systemctl restart etcd".into());
            if let Some(step) = self.plan.steps.last_mut() {
                step.note = proof(request, m).map(|_| "has restarted: only a check is left".into());
            }
        }
        self.plan.steps = order(view, &self.plan.steps, request.announced, |m| proof(request, m).is_some());
        self.plan.instructions = instructions(goal);
        self.restart_checks(request, &members);
        Ok(())
    }

    fn restart_checks(&mut self, request: &RestartRequest, members: &[&MemberView]) {
        let view = self.input.view;
        for m in view.members.iter().filter(|m| m.listed && !m.state.is_healthy()) {
            match check_member(view, m) {
                Condition::Failed(refusal) if members.contains(&m) => {
                    self.block(refusal.reason, format!("{}; or name only the other members", refusal.next));
                }
                _ => self.warn(m.describe_state()),
            }
        }
        // The engine checks each later member when it is its turn.
        let mut steps = self.plan.steps.iter();
        let first = steps.find_map(|s| Some((s.action.clone(), view.member(s.action.restarted_member()?)?)));
        if let Some((StepAction::Restart { member, has_downtime }, m)) = first
            && m.state != MemberState::Refused
            && proof(request, m).is_none()
        {
            self.require(
                can_stop(self.plan.cluster, view, member, has_downtime),
                format!("{} can be restarted now", m.label()),
            );
        }
        if view.voter_count() < 3 && members.iter().any(|m| m.is_voter()) {
            self.warn("downtime: with fewer than 3 voters, the cluster stops while one restarts");
        }
        let has_no_start = |m: &&MemberView| {
            m.state.is_responding() && m.metrics.as_ref().is_none_or(|x| x.started_at.is_none())
        };
        let unproven = join_labels(members.iter().copied().filter(has_no_start));
        if request.goal.is_empty() && !unproven.is_empty() {
            self.warn(format!(
                "no /metrics of {unproven}, so only a closed port shows a restart: use --metrics-url for a proof"
            ));
        }
        if is_raised(view, None, AlarmKind::NoSpace) {
            self.add_consequence("NOSPACE stays raised until you disarm it.");
        }
    }

    /// Checks all members, also those that the plan does not restart: they must work with the new version.
    fn version_checks(&mut self, goal: VersionGoal, is_resumed: bool) {
        let members = || self.input.view.members.iter().filter(|m| m.listed);
        let releases = || members().filter_map(release_of);
        let Some((oldest, newest)) = releases().min().zip(releases().max()) else {
            return self.block("the versions of the members are unknown", "wait until they respond");
        };
        let (from, to) = (MinorVersion::from(oldest), goal.minor());
        let check = self.input.view.connection.etcdtop("upgrade-check");
        // During an update, the members may have got a later patch release than the goal.
        let is_older_patch = goal.patch.is_some()
            && !is_resumed
            && members().all(|m| release_of(m).is_some_and(|r| r > goal.min_release()));
        if members().any(|m| m.status.as_ref().is_some_and(|s| s.downgrade_target.is_some())) {
            self.block("a downgrade is running", format!("finish or cancel it, then run {check}"));
        } else if MinorVersion::from(newest) > to || is_older_patch {
            self.block(
                format!("{newest} to {goal} is a downgrade"),
                format!("follow etcd's downgrade guide, or see {check} for the next version"),
            );
        } else if from.next() < to {
            let next = from.next();
            self.block(format!("{oldest} to {goal} skips {next}"), format!("start with {check} --to {next}"));
        } else if from < to {
            self.add_consequence(format!("Run {check} --to {to} first."));
            self.plan.confirm_reason =
                Some(format!("when all members run {to}, etcd {from} cannot start with their data"));
            if defects_of(oldest).any(|defect| defect.condition == UPGRADE_TO_3_6) {
                self.warn(format!("an upgrade from {oldest} can fail: {check} says why"));
            }
            self.snapshot_check();
        }
    }

    fn quota_checks(&mut self, quota: Bytes, members: &[&MemberView]) {
        if let Some(m) = members.iter().find(|m| m.state.is_responding() && m.quota() == Quota::Unknown) {
            self.block(
                format!("{} does not report its quota", m.label()),
                "use --metrics-url, or restart without this goal",
            );
        }
        let largest = members.iter().filter_map(|m| m.db_size()).max().unwrap_or_default();
        if largest >= quota {
            self.block(
                format!("the db size is {largest}, so a quota of {quota} raises NOSPACE"),
                "choose a larger one",
            );
        } else if quota > MAX_QUOTA {
            self.warn(format!("etcd suggests a quota of at most {MAX_QUOTA}"));
        }
        if let Some(now) = members.iter().filter_map(|m| m.quota().bytes()).max().filter(|now| *now > quota) {
            self.warn(format!("this lowers the quota from {now} to {quota}"));
        }
    }
}

fn instructions(goal: RestartGoal) -> Vec<String> {
    let (mut unit, mut pod) = (Vec::new(), Vec::new());
    if let Some(version) = goal.version {
        unit.push(format!("install etcd {version}"));
        pod.push(format!("set the image to etcd {version}"));
    }
    if let Some(Bytes(quota)) = goal.quota {
        unit.push(format!(
            "set --quota-backend-bytes={quota} in ExecStart or ETCD_QUOTA_BACKEND_BYTES={quota} in the EnvironmentFile (not both)"
        ));
        pod.push(format!("set --quota-backend-bytes={quota} under command"));
    }
    let [unit, pod] = [unit, pod]
        .map(|changes| if changes.is_empty() { "make your change".into() } else { changes.join(", ") });
    vec![
        format!("systemd: {unit}, then run:"),
        "  systemctl daemon-reload && systemctl restart etcd".into(),
        format!(
            "Static pod: move /etc/kubernetes/manifests/etcd.yaml out of its directory, {pod}, and move it back when etcd has stopped."
        ),
        "Leave the data directory as it is.".into(),
    ]
}
