//! Plans a rolling defragmentation: the order of the members, the steps before and after it, and its effect
//! on clients.
//!
//! The rule:
//! 1. The plan has the requested voters that respond, except those that the user's rule or `gain.rs` skips.
//!    The smallest db comes first, and the leader last.
//! 2. It is blocked without a leader, and under a CORRUPT alarm.
//! 3. A voter that is unhealthy or has a lag blocks it if `checks.rs` would refuse a step. Otherwise it
//!    warns.
//! 4. A lack of disk space blocks it, unless the plan compacts first, or still helps against NOSPACE.
//!
//! Example: m1 leads with 1 GiB, m2 has 3 GiB, and m3 has 2 GiB. The order is m3, m2, m1. If m3 is down, the
//! plan is blocked. With two more healthy voters, it skips m3 and warns.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;

use super::checks::{can_defragment, find_full_quota, free_disk_space};
use super::rule::DefragRule;
use super::{DefragOptions, gain};
use crate::advice::change::{Change, harmless};
use crate::advice::cluster::advise_on_hidden;
use crate::advice::next_step::Action;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::cluster::upgrade::release_of;
use crate::model::member::DEFAULT_QUOTA;
use crate::model::units::{quantity, thousands};
use crate::model::version::known_defects::{DEFECTS, DefectCondition};
use crate::model::{
    Bytes, ClusterView, MemberId, MemberState, MemberView, Order, Part, Quota, Revision, Role, Sentence,
    sentence,
};
use crate::ops::journal::history::{PastOperation, PastStep};
use crate::ops::operations::compact::COMPACTION_IS_FINAL;
use crate::ops::plan::builder::{PlanBuilder, PlanError, member_confirmation_name};
use crate::ops::plan::conditions::{
    Condition, MAX_LAG, all, diagnose, has_leader, lag, no_corrupt, wait_or_diagnose,
};
use crate::ops::plan::hazards::find_slow_sync;
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{OnStepFailure, PlanRequest, Step, StepAction, etcdctl_for_member};
use crate::ops::table::StepKind;

/// A controller exits if it cannot renew its lease for 10 s (`--leader-elect-renew-deadline`).
/// A forecast is not exact, so the warning starts earlier.
const KUBERNETES_STALL: Duration = Duration::from_secs(8);

/// Returns the requested members in the order of their defragmentation: the smallest file first, the leader last.
pub fn requested_members<'a>(view: &'a ClusterView, options: &DefragOptions) -> Vec<&'a MemberView> {
    let is_requested = |id| options.members.is_empty() || options.members.contains(&id);
    let mut members =
        view.members.iter().filter(|m| m.listed && m.id.is_some_and(is_requested)).collect_vec();
    members.order_by_key(|m| (m.id == view.leader, m.db_size().unwrap_or_default(), m.full_label()));
    members
}

/// What a plan does with a requested member. Each sentence is the reason for the user.
enum Selection {
    Defragment,
    Skip(Sentence),
    Down,
}

impl<'a> PlanBuilder<'a> {
    /// Returns the voters to defragment, in order.
    pub fn targets(&mut self, options: &DefragOptions) -> Vec<&'a MemberView> {
        let evidence = &self.input.evidence;
        let mut targets = Vec::new();
        let mut down = Vec::new();
        for m in requested_members(evidence, options) {
            let Some(id) = m.id else { continue };
            match self.select(id, m, options) {
                Selection::Defragment => targets.push(m),
                Selection::Skip(reason) => self.plan.skipped.push(reason),
                Selection::Down => down.push(m),
            }
        }
        down.order_by_key(|m| m.full_label());
        if targets.is_empty() && down.len() > 1 {
            self.block(sentence!("{} do not respond", Part::members(down)), wait_or_diagnose(evidence));
            return targets;
        }
        let down = down.iter().map(|m| sentence!("{}: it cannot be defragmented now", m.describe_state()));
        let down = down.collect_vec();
        if targets.is_empty() && !down.is_empty() {
            self.block(&down[0], wait_or_diagnose(evidence));
            return targets;
        }
        // The user has named these members, so the result is incomplete without them.
        if !options.members.is_empty() && !down.is_empty() {
            let reasons = Sentence::join(&down, "; ");
            self.plan.missing.push(sentence!("{}. Run it again when every member responds", reasons));
        }
        self.plan.skipped.extend(down);
        targets
    }

    fn select(&self, id: MemberId, m: &MemberView, options: &DefragOptions) -> Selection {
        if options.excluded.contains(&id) {
            return Selection::Skip(sentence!("{}: excluded", m));
        }
        if m.role == Role::Unstarted {
            return Selection::Skip(sentence!("{}: never joined", m));
        }
        if m.learner {
            return Selection::Skip(sentence!("{}: etcd does not defragment learners", m));
        }
        if m.is_hidden() && options.members.is_empty() {
            let detail = m.detail.as_ref().map_or_default(|detail| format!(": {detail}"));
            return Selection::Skip(sentence!("{}: not reachable from this host{detail}", m));
        }
        if !m.state.is_responding() {
            return Selection::Down;
        }
        // A compaction changes the sizes. Then only the engine judges them, right before each step.
        if self.compacts() {
            return Selection::Defragment;
        }
        if options.needs_gain_of(id)
            && self.is_in_use_current(m)
            && let Some(reason) = gain::reason_to_skip(&self.input.evidence, m)
        {
            return Selection::Skip(sentence!("{}: {reason}", m));
        }
        if let Some(rule) = &options.rule
            && let Some(in_use) = m.in_use()
            && let Some(reason) = rule.reason_to_skip(m, in_use, options.quota)
        {
            return Selection::Skip(sentence!("{}: {reason}", m));
        }
        Selection::Defragment
    }

    pub fn defragment(&mut self, options: &DefragOptions) {
        if let Some(keep) = options.compact {
            self.compact_first(keep);
        }
        let targets = self.targets(options);
        self.plan.title = if let [id] = options.members[..] {
            if let Some(m) = targets.first() {
                self.plan.confirm_name = member_confirmation_name(id, m);
            }
            sentence!("Defragmentation of {}", self.input.evidence.named(id))
        } else {
            sentence!("Rolling defragmentation{}", self.of_cluster())
        };
        self.defragment_steps(&targets);
        if options.disarm {
            self.disarm_after_defragmentation();
        } else if self.input.evidence.has_no_space() {
            let command = self.input.evidence.connection.etcdtop("alarms disarm");
            self.plan
                .skipped
                .push(sentence!("disarming NOSPACE: puts fail until you run: {}", Part::Command(command)));
        }
        if self.plan.options.continue_on_error {
            self.plan.after_failure = OnStepFailure::Continue;
        }
        self.defragment_consequences(options, targets.len());
        self.add_leader_rule();
        self.health_checks(&targets);
        self.quota_use_checks(options);
        self.disk_checks(&targets);
        self.gain_check(&targets, options);
        self.defragment_warnings(&targets);
    }

    /// If the plan has a rule and steps, the engine checks the size in use again at its end.
    fn quota_use_checks(&mut self, options: &DefragOptions) {
        let evidence = &self.input.evidence;
        let unknown = evidence.responding().filter(|m| m.quota() == Quota::Unknown).collect_vec();
        if !unknown.is_empty()
            && options.quota.is_none()
            && options.rule.as_ref().is_some_and(DefragRule::needs_quota)
        {
            self.warn(sentence!(
                "the quota of {} is unknown, so the rule assumes {DEFAULT_QUOTA}: set --quota or \
                 --metrics-url",
                Part::members(unknown)
            ));
        }
        if self.compacts() {
            return;
        }
        let Some(line) = find_full_quota(evidence, options) else { return };
        if options.rule.is_some() && self.plan.steps.is_empty() {
            self.plan.missing.push(line);
        } else if !evidence.has_no_space() {
            // Under NOSPACE the result names the alarm and its next step.
            self.warn(line);
        }
    }

    /// Compacts all but the newest `keep` revisions.
    pub fn compact_first(&mut self, keep: u64) {
        let evidence = &self.input.evidence;
        let revision = evidence.revision.map_or(0, |r| r.0).saturating_sub_unsigned(keep);
        let compacted = evidence.compact_revision.map_or(0, |r| r.0).max(0);
        if revision <= compacted {
            let reason = match keep {
                0 => "there are no old revisions".into(),
                _ => format!("the plan keeps {}, and there are no older ones", quantity(keep, "revision")),
            };
            self.plan.skipped.push(sentence!("compaction: {reason}"));
            return;
        }
        // etcd updates the size in use only with later commits. Under NOSPACE no put causes one, but each
        // compaction causes two. A busy member can need more than two, so the plan has up to three
        // compactions.
        let is_disk_short = evidence
            .members
            .iter()
            .any(|m| evidence.disk_shortage(m).is_some() || self.can_snapshot_fill_disk(m));
        let may_outlast_probe =
            evidence.voters().any(|m| evidence.find_fatal_stall(m, self.forecast_for(m)).is_some());
        let first = (revision - 2).max(compacted + 1);
        if (is_disk_short || may_outlast_probe) && first < revision {
            for earlier in first..revision {
                self.compact_step(Revision(earlier));
            }
            let check = if is_disk_short { "disk space" } else { "liveness probe" };
            self.add_consequence(format!(
                "The compaction is split, so that etcd updates dbSizeInUse after its first step. The \
                 check of the {check} needs that value."
            ));
        }
        self.compact_step(Revision(revision));
    }

    /// Checks that the voters are healthy and have caught up, that there is one leader, and that CORRUPT is
    /// not raised. An unhealthy voter blocks only a defragmentation that could cost the quorum.
    pub fn health_checks(&mut self, targets: &[&MemberView]) {
        let evidence = &self.input.evidence;
        if evidence.lacks_only_hidden_voters() {
            return self.hidden_voter_checks(targets);
        }
        self.voter_health_check();
        let leader = evidence.leader.map_or_default(|id| Sentence::from(evidence.named(id)));
        let term = evidence.term.map_or_default(|term| format!(", term {}", term.0));
        self.require(has_leader(evidence, self.plan.cluster), sentence!("one leader, {}{term}", leader));
        self.voter_lag_check();
        self.require(no_corrupt(evidence), "no CORRUPT alarm");
    }

    /// Returns whether the health of the voters allows each defragmentation of the plan now.
    fn can_defragment_all(&self) -> bool {
        let input = StepInput::new(Arc::clone(&self.input.evidence), Vec::new());
        let mut members = self.plan.steps.iter().filter_map(|step| step.action.defragmented_member());
        members.all(|id| can_defragment(&input, id) == Condition::Met)
    }

    fn voter_health_check(&mut self) {
        let evidence = &self.input.evidence;
        let unhealthy = evidence.voters().filter(|m| !m.state.is_healthy()).collect_vec();
        let voters = evidence.voter_count();
        let count = format!("{} of {voters} voters healthy", voters - unhealthy.len());
        if unhealthy.is_empty() {
            return self.pass(count);
        }
        let is_safe = self.can_defragment_all();
        let to_repair =
            unhealthy.iter().copied().filter(|m| m.state != MemberState::OutOfReach).collect_vec();
        if to_repair.is_empty() {
            let reason = sentence!(
                "{count}, and the health of {} is unknown: not reachable from this host",
                Part::members(evidence.out_of_reach())
            );
            let next = Change::new("add a tunnel or another URL for each to --endpoints").measured();
            return self.block_or_warn(!is_safe, reason, next);
        }
        let states = Sentence::join(unhealthy.iter().map(|m| m.describe_state()), ", ");
        let reason = sentence!("{} ({count})", states);
        if evidence.outage().is_some() {
            let restore = "restore the quorum first, and do not remove a member while the quorum is lost";
            self.block_or_warn(!is_safe, reason, diagnose(evidence).then(Change::new(restore).measured()));
        } else if !is_safe {
            let repair = Change::new(sentence!("repair {}", Part::members(to_repair))).measured();
            let reason = reason.with(", so the quorum could be lost during a defragmentation");
            self.block(reason, diagnose(evidence).then(repair));
        } else if evidence.tolerated_failures() == Some(0) {
            self.warn(reason.with("; if another member fails now, the quorum is lost"));
        } else {
            self.warn(
                reason.with_detail("; ", "the others keep the quorum while one of them is defragmented"),
            );
        }
    }

    fn voter_lag_check(&mut self) {
        let evidence = &self.input.evidence;
        let healthy = evidence.voters().filter(|m| m.state.is_healthy()).collect_vec();
        let unknown = healthy.iter().copied().filter(|m| lag(evidence, m).is_none()).collect_vec();
        if !unknown.is_empty() {
            return self.warn(sentence!("the lag of {} is unknown", Part::members(unknown)));
        }
        let Some(highest) = healthy.iter().filter_map(|m| lag(evidence, m)).max() else {
            return self.warn("no voter is healthy, so the lag is unknown");
        };
        if highest <= MAX_LAG {
            return self.pass(format!("lag {highest}"));
        }
        let problem = format!("a voter has a lag of {} entries", thousands(highest));
        if self.can_defragment_all() {
            self.warn(problem);
        } else {
            self.block(problem, harmless!("wait until it has caught up"));
        }
    }

    /// Checks a cluster whose voters are all healthy or hidden.
    /// The engine waits for a sign of life from the hidden ones.
    fn hidden_voter_checks(&mut self, targets: &[&MemberView]) {
        let hidden = self.input.evidence.voters().filter(|m| m.is_hidden()).filter_map(|m| m.id).collect();
        let view = StepInput::new(Arc::clone(&self.input.evidence), hidden);
        self.warn(advise_on_hidden(&view));
        let conditions = targets.iter().filter_map(|m| m.id).map(|id| can_defragment(&view, id));
        self.require(all(conditions), "no voter is known to be down");
        self.require(has_leader(&view, self.plan.cluster), "one leader");
        self.require(no_corrupt(&view), "no CORRUPT alarm");
        // A rule belongs to a timer, and the timers of all hosts start together.
        if view.has_no_space()
            && matches!(self.plan.request, PlanRequest::Defragment(DefragOptions { rule: Some(_), .. }))
        {
            let next = Change::new("run the recovery manually").by_action(Action::Recover).measured();
            self.block(
                "under NOSPACE there is no cluster lock, so the jobs of two hosts could run at once",
                next,
            );
        } else if view.has_no_space() {
            self.warn("under NOSPACE there is no cluster lock: make sure that no other host defragments now");
        }
    }

    /// Returns the db size of all members of the plan together.
    fn total_size(&self) -> Bytes {
        Bytes(self.plan.steps.iter().filter_map(|s| Some(s.before?.0)).sum())
    }

    fn defragment_consequences(&mut self, options: &DefragOptions, targets: usize) {
        let reclaimable = self.plan.reclaimable();
        let size = self.total_size();
        if targets > 0 {
            let more = if self.compacts() { ", and what the compaction frees" } else { "" };
            self.add_consequence(format!("Reclaims about {reclaimable} of {size}{more}."));
            let time = if self.plan.is_non_blocking() { "at the end of" } else { "during" };
            self.add_consequence(format!(
                "A member does not respond {time} its defragmentation, but it still takes part in Raft. It \
                 needs free disk space for a copy of its db size in use."
            ));
        }
        if targets > 1 {
            self.add_consequence(
                "The next member waits until this one is healthy and has caught up. If that takes too \
                 long, the operation stops and says why.",
            );
        }
        if targets > 0
            && let Some(rule) = &options.rule
        {
            self.add_consequence(format!(
                "A member is skipped if {rule} is false right before its defragmentation."
            ));
        }
        if targets > 0 && options.needs_gain && self.compacts() {
            self.add_consequence(
                "A member is skipped if it would reclaim almost nothing after the compaction.",
            );
        }
        if self.compacts() {
            self.add_consequence(
                "The compaction removes old revisions. Watches on a compacted revision are cancelled.",
            );
        }
    }

    fn defragment_warnings(&mut self, targets: &[&'a MemberView]) {
        if self.plan.steps.is_empty() {
            return;
        }
        self.snapshot_check();
        self.defect_checks(targets);
        if self.compacts() {
            self.plan.confirm_reason = Some(COMPACTION_IS_FINAL.into());
        }
        if targets.is_empty() {
            return;
        }
        let has_leader = targets.iter().any(|m| m.id == self.input.evidence.leader);
        let voters = self.voters().len();
        if voters < 3 {
            let voters = quantity(voters as u64, "voter");
            self.warn(format!("only {voters}: clients may have to wait while a member is defragmented"));
        } else if targets.len() > 1 || has_leader {
            let reason = self.plan.describe_blocking();
            self.plan.confirm_reason.get_or_insert(reason.into());
        }
    }

    /// Warns of releases that can lose data when a member is defragmented, unless there is a new snapshot.
    pub fn defect_checks(&mut self, targets: &[&'a MemberView]) {
        let mut found = Vec::new();
        for defect in DEFECTS.iter().filter(|d| d.condition == DefectCondition::Defragmentation) {
            let affected = targets
                .iter()
                .copied()
                .filter(|m| release_of(m).is_some_and(|r| defect.affects(r)))
                .collect_vec();
            if let Some(release) = affected.first().and_then(|m| release_of(m)) {
                let members = Part::members(affected);
                found.push((release, sentence!("{}: {}", members, defect.describe(release))));
            }
        }
        let Some((release, _)) = found.first() else { return };
        let risk = format!("etcd {release} can lose data in a defragmentation");
        let defects = Sentence::join(found.iter().map(|(_, defect)| defect), "; ");
        if self.has_new_snapshot() {
            self.pass(sentence!("{risk}, but there is a new snapshot. {}", defects));
        } else {
            self.warn(sentence!("{risk}: save a snapshot first").with_detail(". ", defects));
        }
    }

    fn forecast_for(&self, m: &MemberView) -> StallForecast {
        let slow_sync = find_slow_sync(self.input, m);
        let forecast = self.input.defragmentations.forecast(&self.input.evidence, m, slow_sync);
        self.input.defrag_delay.map_or(forecast, |delay| forecast.with_delay(delay))
    }

    pub fn defragment_steps(&mut self, targets: &[&'a MemberView]) {
        for m in targets {
            let Some(id) = m.id else { continue };
            let forecast = self.forecast_for(m);
            let title = sentence!("defragment {}", *m);
            let etcdctl = etcdctl_for_member(&self.input.evidence, id, "defrag");
            self.plan.steps.push(Step {
                forecast: Some(forecast),
                before: m.db_size(),
                after: m.in_use(),
                ..Step::new(StepAction::Defragment { member: id }, title, etcdctl)
            });
        }
        self.liveness_check();
        self.kubernetes_check();
    }

    fn kubernetes_check(&mut self) {
        let evidence = &self.input.evidence;
        let is_of_kubernetes =
            self.input.probes.has_kubernetes_keys || evidence.installation().kind.is_control_plane();
        let longest = self.plan.steps.iter().filter_map(|step| Some(step.forecast?.longest())).max();
        let has_long_stall = longest.is_some_and(|stall| stall >= KUBERNETES_STALL);
        // Under NOSPACE no controller can renew its lease anyway.
        if is_of_kubernetes && has_long_stall && !evidence.has_no_space() {
            self.warn(sentence!("a stall of 10 s can make Kubernetes controllers restart").with_detail(
                ": ",
                "they lose their lease, but running pods are not affected. Choose a quiet time",
            ));
        }
    }

    /// The engine checks again before each defragmentation. So a plan whose other steps help is not blocked.
    pub fn disk_checks(&mut self, targets: &[&MemberView]) {
        let continues = self.plan.after_failure == OnStepFailure::Continue;
        let helps_against_alarm = self.helps_against_alarm(targets);
        for m in targets {
            let effect = if continues {
                sentence!("{} is skipped", *m)
            } else {
                sentence!("the operation stops at {}", *m)
            };
            match self.input.evidence.disk_shortage(m) {
                Some(shortage) if self.compacts() => {
                    self.warn(sentence!("{}: {} unless the compaction frees enough", shortage, effect));
                }
                Some(shortage) if helps_against_alarm => {
                    self.warn(sentence!("{}: {} unless you free space on that disk", shortage, effect));
                }
                Some(shortage) => self.block(shortage, free_disk_space()),
                None => self.describe_disk(m),
            }
            if self.can_snapshot_fill_disk(m) {
                self.warn(sentence!(
                    "the snapshot may leave too little space to defragment {}: save it on another disk \
                     than the data of {}",
                    *m,
                    *m
                ));
            }
        }
        self.crash_check(targets);
    }

    /// Returns whether the plan gets closer to disarming NOSPACE, even if a member lacks disk space.
    fn helps_against_alarm(&self, targets: &[&MemberView]) -> bool {
        let Some(disarm) = self.plan.steps.iter().find_map(|step| self.disarm_condition(step)) else {
            return false;
        };
        if disarm == Condition::Met {
            return true;
        }
        self.plan.after_failure == OnStepFailure::Continue
            && targets.iter().any(|m| self.input.evidence.disk_shortage(m).is_none())
    }

    fn describe_disk(&mut self, m: &MemberView) {
        let Some(host) = self.input.evidence.of(m).host.as_deref() else { return };
        let host = host.as_ref().map_err(ToString::to_string);
        match host.and_then(|host| host.disk.as_ref().map_err(ToString::to_string)) {
            Ok(disk) => self.pass(sentence!("the disk of {} has {} free", m, disk.free.to_string())),
            Err(reason) => {
                self.add_consequence(sentence!("The disk of {} is not checked: {reason}.", m));
            }
        }
    }

    pub(super) fn can_snapshot_fill_disk(&self, m: &MemberView) -> bool {
        self.plan.has_step(StepKind::Snapshot) && self.input.evidence.can_snapshot_fill_disk(m)
    }
}

impl PastOperation {
    /// Members that later operations defragmented, or did not need to defragment.
    fn defragmented_by(&self, later: &[Self]) -> BTreeSet<MemberId> {
        let steps = self.same_cluster(later).flat_map(|p| &p.steps);
        steps.filter(|s| s.is_done()).filter_map(|s| s.action.as_ref()?.defragmented_member()).collect()
    }

    /// Members that it should have defragmented and did not.
    fn undefragmented(&self) -> impl Iterator<Item = MemberId> {
        self.steps.iter().filter(|s| !s.is_done()).filter_map(|s| s.action.as_ref()?.defragmented_member())
    }

    /// Returns whether the operation had no alarm to disarm, or it or a later one disarmed it.
    fn is_disarmed(&self, later: &[Self]) -> bool {
        let is_planned = self.steps.iter().any(|s| matches!(s.action, Some(StepAction::Disarm { .. })));
        !is_planned || self.same_cluster(later).chain([self]).any(|p| p.has_done_kind(StepKind::Disarm))
    }
}

/// Returns whether later operations have done all that `past` has left undone.
pub fn is_superseded(past: &PastOperation, later: &[PastOperation]) -> bool {
    let done = past.defragmented_by(later);
    past.undefragmented().all(|m| done.contains(&m)) && past.is_disarmed(later)
}

/// Members that `later` operations have defragmented are not defragmented again.
pub fn remaining(
    past: &PastOperation,
    later: &[PastOperation],
    view: &ClusterView,
    options: DefragOptions,
) -> Result<PlanRequest, PlanError> {
    let done = past.defragmented_by(later);
    let members: Vec<_> =
        past.undefragmented().filter(|id| view.member(*id).is_some() && !done.contains(id)).collect();
    if !members.is_empty() {
        // On a full disk a plan has several compactions.
        let last = past.steps.iter().rfind(|s| matches!(s.action, Some(StepAction::Compact { .. })));
        let compact = if last.is_some_and(PastStep::is_done) { None } else { options.compact };
        // A member that the plan left out would have no step, so the old operation would stay open.
        let needs_gain = options.needs_gain && compact.is_some();
        let forced = if needs_gain { options.forced } else { Vec::new() };
        let options = DefragOptions { members, needs_gain, forced, compact, ..options };
        return Ok(PlanRequest::Defragment(options));
    }
    if options.disarm && view.has_no_space() {
        return Ok(PlanRequest::Disarm);
    }
    Err(PlanError::NothingToDo("all its members have been defragmented".into()))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::host::DiskError;
    use crate::model::{Alarm, AlarmKind, ClusterEvidence, MemberState};
    use crate::ops::operations::defrag::DefragOptions;
    use crate::ops::operations::defrag::checks::find_full_disk;
    use crate::ops::plan::planner::{PlanInput, plan};
    use crate::ops::plan::{CheckResult, PlanRequest};
    use crate::testing::{defrag_plan, free_disk, healthy, with_host, with_state};

    #[test]
    fn title_names_the_member_that_cannot_be_defragmented() {
        for state in [MemberState::Hung, MemberState::Refused] {
            let view = with_state(healthy(3), 1, state, "");
            let options =
                DefragOptions { members: Vec::from_iter(view.members[1].id), ..DefragOptions::default() };
            let plan = defrag_plan(&view, &PlanRequest::Defragment(options));
            assert_eq!(plan.title.members().join(","), "m2");
            assert!(crate::ops::dispatch::dialog_title(&plan).contains("m2"));
        }
    }

    #[test]
    fn only_a_member_that_was_asked_for_and_is_down_is_missing() {
        let view = with_state(healthy(5), 4, MemberState::Refused, "");
        let id = |i: usize| view.members[i].id.unwrap();
        let plan = |members: Vec<MemberId>, excluded: Vec<MemberId>| {
            let options = DefragOptions { members, excluded, ..DefragOptions::default() };
            defrag_plan(&view, &PlanRequest::Defragment(options))
        };
        let named = plan(vec![id(3), id(4)], Vec::new());
        assert_eq!((named.steps.len(), named.blocking_checks().count()), (1, 0), "{:?}", named.checks);
        assert_eq!(named.skipped.iter().flat_map(Sentence::members).join(","), "m5");
        assert!(named.missing[0].starts_with(&named.skipped[0].to_string()), "{:?}", named.missing);
        for left_out in [plan(vec![id(3), id(4)], vec![id(4)]), plan(Vec::new(), Vec::new())] {
            assert!(left_out.missing.is_empty(), "{:?}", left_out.missing);
        }
    }

    #[test]
    fn long_stall_gets_one_warning_on_kubernetes() {
        for (has_kubernetes_keys, mib, warnings) in [(true, 1_000, 1), (true, 100, 0), (false, 1_000, 0)] {
            let mut view = healthy(3);
            for m in &mut view.members {
                m.status.as_mut().unwrap().db_size_in_use = Some(Bytes(mib << 20));
            }
            let mut input = PlanInput::new(&view, "prod", "k");
            input.probes.has_kubernetes_keys = has_kubernetes_keys;
            let plan = plan(&PlanRequest::Defragment(DefragOptions::default()), &input).unwrap();
            let results = plan.checks.iter().filter(|c| c.line.contains("Kubernetes")).map(|c| c.result);
            assert_eq!(results.collect_vec(), vec![CheckResult::Warn; warnings]);
        }
    }

    fn disk_check(evidence: &ClusterEvidence, request: &PlanRequest) -> Option<CheckResult> {
        defrag_plan(evidence, request)
            .checks
            .iter()
            // Only the check of a disk has the name of a member and a size.
            .find(|c| c.line.contains("m1") && c.line.contains("MiB"))
            .map(|c| c.result)
    }

    #[test]
    fn full_disk_blocks_only_the_defragmentation_of_its_member() {
        let full = with_host(healthy(3), 0, free_disk(100));
        let all = PlanRequest::Defragment(DefragOptions::default());
        assert_eq!(disk_check(&full, &all), Some(CheckResult::Block));
        assert_eq!(disk_check(&with_host(healthy(3), 0, free_disk(1_000)), &all), Some(CheckResult::Pass));
        assert_eq!(
            disk_check(&with_host(healthy(3), 0, |host| host.disk = Err(DiskError::NoSize)), &all),
            None
        );
        let others =
            DefragOptions { excluded: Vec::from_iter(full.members[0].id), ..DefragOptions::default() };
        assert_eq!(disk_check(&full, &PlanRequest::Defragment(others)), None);
    }

    #[test]
    fn disk_that_cannot_be_read_in_time_stops_the_step() {
        let view = with_host(healthy(1), 0, |host| host.disk = Err(DiskError::TimedOut));
        let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
        assert!(find_full_disk(&plan.steps[0].action, &view).is_some());
    }

    #[test]
    fn full_disk_blocks_a_recovery_only_if_no_step_helps() {
        for (members, keep, is_over_quota, expected) in [
            (1, u64::MAX, true, CheckResult::Block),
            (1, 0, true, CheckResult::Warn),
            (3, u64::MAX, true, CheckResult::Warn),
            (1, u64::MAX, false, CheckResult::Warn),
        ] {
            let mut view = with_host(healthy(members), 0, free_disk(100));
            view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
            if is_over_quota && let Some(status) = view.members[0].status.as_mut() {
                status.db_size = status.db_quota;
            }
            let result =
                disk_check(&view, &PlanRequest::RecoverNoSpace { directory: None, keep, move_leader: None });
            assert_eq!(result, Some(expected), "{members} members, keep {keep}");
        }
    }
}
