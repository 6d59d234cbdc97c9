//! Plans a rolling restart.

use itertools::Itertools;

use super::checks::{can_go_back, can_stop, order, problem_of, proof, skip_reason};
use super::instructions::{command, instructions, pod_refusal};
use super::{RestartRequest, VersionGoal};
use crate::model::member::join_labels;
use crate::model::upgrade::{MinorVersion, UpgradeCheck, downgrade_target, minor_of, release_of};
use crate::model::{AlarmKind, Bytes, ClusterView, MemberState, MemberView, Quota, Severity};
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::{Condition, check_member, is_raised};
use crate::ops::plan::{CheckResult, Plan, PlanRequest, PreflightCheck, StepAction, Subject};

/// etcd logs a warning above it (`MaxQuotaBytes`).
const MAX_QUOTA: Bytes = Bytes(8 << 30);

impl PlanBuilder<'_> {
    pub(in crate::ops) fn restart(&mut self, request: &RestartRequest) -> Result<(), PlanError> {
        let view = &self.input.view;
        let goal = request.goal;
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
            self.step(action, Subject::members([m.label()]), title, command(&view.installation_of(m)));
            if let Some(step) = self.plan.steps.last_mut() {
                step.note = proof(request, m).map(|_| "has restarted: only a check is left".into());
            }
        }
        let has_restarted = |m: &MemberView| proof(request, m).is_some();
        self.plan.steps =
            order(view, &self.plan.steps, &self.input.different_data, request.announced, has_restarted);
        let restarted = self.plan.steps.iter().filter_map(|s| view.member(s.action.restarted_member()?));
        let guides = restarted.map(|m| (m, instructions(&view.installation_of(m), goal))).collect_vec();
        if let Some((m, first)) = guides.first() {
            let has_names = guides.iter().any(|(_, guide)| guide != first);
            let note = has_names.then(|| format!("For example, for {}:", m.label()));
            self.plan.instructions = note.into_iter().chain(first.clone()).collect();
        }
        self.restart_checks(request, &members);
        Ok(())
    }

    fn restart_checks(&mut self, request: &RestartRequest, members: &[&MemberView]) {
        let view = &self.input.view;
        for m in view.members.iter().filter(|m| m.listed && !m.state.is_healthy()) {
            match check_member(view, m) {
                Condition::Failed(refusal) if members.contains(&m) => {
                    // With 3 or 4 voters, the quorum needs all others.
                    let can_skip = m.learner || view.voter_count() > 4;
                    let other_way = if can_skip { "; or name only the other members" } else { "" };
                    self.block(refusal.reason, format!("{}{other_way}", refusal.next));
                }
                _ => self.warn(m.describe_state()),
            }
        }
        if let Some(refusal) = members.iter().find_map(|m| pod_refusal(view, m)) {
            self.block(refusal.reason, refusal.next);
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
        let view = &self.input.view;
        let newest_minor = MinorVersion::from(newest);
        let restart_to = |minor| view.connection.etcdtop(&format!("member restart --to-version {minor}"));
        // During an update, the members may have got a later patch release than the goal.
        let is_older_patch = goal.patch.is_some()
            && !is_resumed
            && newest_minor == to
            && members().all(|m| release_of(m).is_some_and(|r| r > goal.min_release()));
        if let Some(target) = downgrade_target(view).filter(|target| *target != to) {
            self.block(
                format!("a downgrade to {target} is enabled"),
                format!(
                    "finish it with {}, or cancel it with {}",
                    restart_to(target),
                    view.connection.etcdctl("downgrade cancel")
                ),
            );
        } else if to.next() < newest_minor {
            let previous = MinorVersion(newest_minor.0, newest_minor.1.saturating_sub(1));
            self.block(
                format!("a downgrade from {newest} to {goal} skips {previous}"),
                format!("start with {}", restart_to(previous)),
            );
        } else if to < newest_minor {
            self.require(
                can_go_back(view, to),
                format!("etcd {to} can start with the data of {newest_minor}"),
            );
            self.snapshot_check();
        } else if is_older_patch {
            self.block(
                format!("{newest} to {goal} is a downgrade, and each later patch release meets this goal"),
                format!("use {} without a goal", view.connection.etcdtop("member restart")),
            );
        } else if from.next() < to {
            self.block(
                format!("{oldest} to {goal} skips {}", from.next()),
                format!("start with {}", restart_to(from.next())),
            );
        } else if from < to {
            let check = view.connection.etcdtop(&format!("upgrade-check --to {to}"));
            self.add_consequence(format!("For what you must check yourself, run {check}"));
            self.plan.confirm_reason =
                Some(format!("when all members run {to}, etcd {from} cannot start with their data"));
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

impl Plan {
    /// Returns the minor version that this plan gives to members that run another one. It is `None` for a blocked plan, because the
    /// checks of an upgrade can take minutes.
    pub(crate) fn new_minor_version(&self, view: &ClusterView) -> Option<MinorVersion> {
        let PlanRequest::Restart(request) = &self.request else { return None };
        let to = request.goal.version?.minor();
        let is_change = view.responding().filter_map(minor_of).any(|minor| minor != to);
        (is_change && self.blocking_checks().next().is_none()).then_some(to)
    }

    /// A critical finding blocks the plan. A check that is incomplete is a warning.
    pub(crate) fn add_upgrade_checks(&mut self, checks: &[UpgradeCheck]) {
        for check in checks {
            for f in &check.findings {
                let result =
                    if f.severity == Severity::Critical { CheckResult::Block } else { CheckResult::Warn };
                self.checks.push(PreflightCheck::new(result, format!("{}: {}", f.line, f.next)));
            }
            for reason in check.not_checked.iter().unique() {
                self.checks.push(PreflightCheck::new(CheckResult::Warn, format!("not checked: {reason}")));
            }
            if check.findings.is_empty() && check.not_checked.is_empty() {
                self.checks.push(PreflightCheck::new(CheckResult::Pass, format!("checked: {}", check.what)));
            }
        }
    }
}
