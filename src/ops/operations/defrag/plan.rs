//! Plans a rolling defragmentation: the order of the members, the steps before and after it, and its effect
//! on clients.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;

use super::DefragOptions;
use super::checks::{FREE_DISK_SPACE, can_defragment, find_full_quota};
use super::forecast::StallForecast;
use super::rule::DefragRule;
use crate::advice::cluster::advise_on_hidden;
use crate::advice::next_step::NextStep;
use crate::model::cluster::upgrade::release_of;
use crate::model::member::DEFAULT_QUOTA;
use crate::model::units::{quantity, thousands};
use crate::model::version::known_defects::{DEFECTS, DefectCondition};
use crate::model::{
    Bytes, ClusterView, MemberId, MemberState, MemberView, Part, Quota, Revision, Role, Sentence, sentence,
};
use crate::ops::journal::history::{PastOperation, PastStep};
use crate::ops::operations::compact::COMPACTION_IS_FINAL;
use crate::ops::plan::builder::{PlanBuilder, PlanError, member_confirmation_name};
use crate::ops::plan::conditions::{
    Condition, MAX_LAG, all, command_step, diagnose, has_leader, lag, no_corrupt, wait_or_diagnose,
};
use crate::ops::plan::hazards::find_slow_sync;
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{OnStepFailure, PlanRequest, Step, StepAction, etcdctl_for_member};
use crate::ops::table::StepKind;

/// A controller exits if it cannot renew its lease for 10 s (`--leader-elect-renew-deadline`).
/// A forecast is not exact, so the warning starts earlier.
const KUBERNETES_STALL: Duration = Duration::from_secs(8);

impl<'a> PlanBuilder<'a> {
    /// Returns the voters to defragment, in order: the smallest file first, the leader last.
    pub fn targets(&mut self, options: &DefragOptions) -> Vec<&'a MemberView> {
        let (mut targets, mut down) = (Vec::new(), Vec::new());
        // A compaction changes the sizes that the rule depends on.
        // Then only the engine evaluates it, right before each step.
        let rule = if self.compacts() { None } else { options.rule.as_ref() };
        for m in self.input.view.members.iter().filter(|m| m.listed) {
            let Some(id) = m.id else { continue };
            if !options.members.is_empty() && !options.members.contains(&id) {
                continue;
            }
            if options.excluded.contains(&id) {
                self.plan.skipped.push(sentence!("{}: excluded", m));
            } else if m.role == Role::Unstarted {
                self.plan.skipped.push(sentence!("{}: never joined", m));
            } else if m.learner {
                self.plan.skipped.push(sentence!("{}: etcd does not defragment learners", m));
            } else if m.is_hidden() && options.members.is_empty() {
                let detail = m.detail.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default();
                self.plan.skipped.push(sentence!("{}: not reachable from this host{detail}", m));
            } else if !m.state.is_responding() {
                down.push(sentence!("{}: it cannot be defragmented now", m.describe_state()));
            } else if let Some(reason) = rule.and_then(|r| r.reason_to_skip(m, m.in_use()?, options.quota)) {
                self.plan.skipped.push(sentence!("{}: {reason}", m));
            } else {
                targets.push(m);
            }
        }
        if targets.is_empty() && !down.is_empty() {
            self.block(Sentence::join(down, "; "), wait_or_diagnose(&self.input.view));
        } else {
            if !options.members.is_empty() && !down.is_empty() {
                self.plan.missing.push(sentence!(
                    "{}. Run it again when every member responds",
                    Sentence::join(&down, "; ")
                ));
            }
            self.plan.skipped.extend(down);
        }
        targets.sort_by_key(|m| {
            (m.id == self.input.view.leader, m.db_size().unwrap_or_default(), m.full_label())
        });
        targets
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
            sentence!("Defragmentation of {}", self.input.view.named(id))
        } else {
            sentence!("Rolling defragmentation{}", self.of_cluster())
        };
        self.defragment_steps(&targets);
        if options.disarm {
            self.disarm_after_defragmentation();
        } else if self.input.view.has_no_space() {
            let command = self.input.view.connection.etcdtop("alarms disarm");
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
        self.defragment_warnings(&targets);
    }

    /// If the plan has a rule and steps, the engine checks the size in use again at its end.
    fn quota_use_checks(&mut self, options: &DefragOptions) {
        let view = &self.input.view;
        let unknown = view.responding().filter(|m| m.quota() == Quota::Unknown).collect_vec();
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
        let Some(line) = find_full_quota(view, options) else { return };
        if options.rule.is_some() && self.plan.steps.is_empty() {
            self.plan.missing.push(line);
        } else if !view.has_no_space() {
            // Under NOSPACE the result names the alarm and its next step.
            self.warn(line);
        }
    }

    /// Compacts all but the newest `keep` revisions.
    pub fn compact_first(&mut self, keep: u64) {
        let revision = self.input.view.revision.map_or(0, |r| r.0).saturating_sub_unsigned(keep);
        let compacted = self.input.view.compact_revision.map_or(0, |r| r.0).max(0);
        if revision > compacted {
            // etcd updates the size in use only with later commits. Under NOSPACE no put causes one, but each
            // compaction causes two. A busy member can need more than two.
            let mut members = self.input.view.members.iter();
            let is_disk_short =
                members.any(|m| self.input.view.disk_shortage(m).is_some() || self.can_snapshot_fill_disk(m));
            if revision - 1 > compacted && is_disk_short {
                for earlier in (revision - 2).max(compacted + 1)..revision {
                    self.compact_step(Revision(earlier));
                }
                self.add_consequence(
                    "The compaction is split, so that etcd updates dbSizeInUse after its first step. The \
                     check of the disk space needs that value.",
                );
            }
            self.compact_step(Revision(revision));
        } else {
            let reason = match keep {
                0 => "there are no old revisions".into(),
                _ => format!("the plan keeps {} revisions, and there are no older ones", thousands(keep)),
            };
            self.plan.skipped.push(sentence!("compaction: {reason}"));
        }
    }

    /// Checks that the voters are healthy and have caught up, that there is one leader, and that CORRUPT is
    /// not raised. An unhealthy voter blocks only a defragmentation that could cost the quorum.
    pub fn health_checks(&mut self, targets: &[&MemberView]) {
        let view = &self.input.view;
        if view.lacks_only_hidden_voters() {
            return self.hidden_voter_checks(targets);
        }
        let voters = self.voters();
        let mut defragmented = self.plan.steps.iter().filter_map(|s| s.action.defragmented_member());
        let input = StepInput::new(Arc::clone(view), Vec::new());
        let is_safe = defragmented.all(|m| can_defragment(&input, m) == Condition::Met);
        let (healthy, unhealthy): (Vec<_>, Vec<_>) =
            voters.iter().copied().partition(|m| m.state.is_healthy());
        let count = format!("{} of {} voters healthy", healthy.len(), voters.len());
        if unhealthy.is_empty() {
            self.pass(count);
        } else if unhealthy.iter().any(|m| m.state != MemberState::OutOfReach) {
            let names =
                Part::members(unhealthy.iter().copied().filter(|m| m.state != MemberState::OutOfReach));
            let advice = if view.outage().is_some() {
                diagnose(view)
                    .then("restore the quorum first, and do not remove a member while the quorum is lost")
            } else if is_safe && view.tolerated_failures() == Some(0) {
                "if another member fails now, the quorum is lost".into()
            } else if is_safe {
                "the others keep the quorum while one of them is defragmented".into()
            } else {
                NextStep::from(sentence!(
                    "repair {} first: until then, the quorum could be lost while another member is \
                     defragmented",
                    names
                ))
            };
            let states = Sentence::join(unhealthy.iter().map(|m| m.describe_state()), ", ");
            self.block_or_warn(!is_safe, sentence!("{} ({count})", states), advice);
        } else {
            let reason = sentence!(
                "{count}, and the health of {} is unknown: not reachable from this host",
                Part::members(view.out_of_reach())
            );
            let next = "add a tunnel or another URL for each to --endpoints";
            self.block_or_warn(!is_safe, reason, next.into());
        }
        let leader = view.leader.map(|id| Sentence::from(view.named(id))).unwrap_or_default();
        let term = view.term.map_or_else(String::new, |t| format!(", term {}", t.0));
        self.require(has_leader(view, self.plan.cluster), sentence!("one leader, {}{term}", leader));
        let (known, unknown): (Vec<_>, Vec<_>) = healthy.into_iter().partition(|m| lag(view, m).is_some());
        match known.iter().filter_map(|m| lag(view, m)).max() {
            _ if !unknown.is_empty() => {
                self.warn(sentence!("the lag of {} is unknown", Part::members(unknown)));
            }
            None => self.warn("no voter is healthy, so the lag is unknown"),
            Some(lag) if lag <= MAX_LAG => self.pass(format!("lag {lag}")),
            Some(lag) if is_safe => self.warn(format!("a voter has a lag of {} entries", thousands(lag))),
            Some(lag) => self.block(
                format!("a voter has a lag of {} entries", thousands(lag)),
                "wait until it has caught up",
            ),
        }
        self.require(no_corrupt(view), "no CORRUPT alarm");
    }

    /// Checks a cluster whose voters are all healthy or hidden.
    /// The engine waits for a sign of life from the hidden ones.
    fn hidden_voter_checks(&mut self, targets: &[&MemberView]) {
        let hidden = self.input.view.voters().filter(|m| m.is_hidden()).filter_map(|m| m.id).collect();
        let view = StepInput::new(Arc::clone(&self.input.view), hidden);
        self.warn(advise_on_hidden(&view));
        let conditions = targets.iter().filter_map(|m| m.id).map(|id| can_defragment(&view, id));
        self.require(all(conditions), "no voter is known to be down");
        self.require(has_leader(&view, self.plan.cluster), "one leader");
        self.require(no_corrupt(&view), "no CORRUPT alarm");
        // A rule belongs to a timer, and the timers of all hosts start together.
        if view.has_no_space()
            && matches!(self.plan.request, PlanRequest::Defragment(DefragOptions { rule: Some(_), .. }))
        {
            let next = command_step(&view, "run the recovery manually", "recover nospace");
            self.block(
                "under NOSPACE there is no cluster lock, so the jobs of two hosts could run at once",
                next,
            );
        } else if view.has_no_space() {
            self.warn("under NOSPACE there is no cluster lock: make sure that no other host defragments now");
        }
    }

    /// Returns the expected reclaimed bytes, and the db size, of all members together.
    fn reclaimable(&self) -> (Bytes, Bytes) {
        let steps = &self.plan.steps;
        let reclaimable = steps.iter().filter_map(|s| Some(s.before?.saturating_sub(s.after?).0)).sum();
        (Bytes(reclaimable), Bytes(steps.iter().filter_map(|s| Some(s.before?.0)).sum()))
    }

    fn defragment_consequences(&mut self, options: &DefragOptions, targets: usize) {
        let (reclaimable, size) = self.reclaimable();
        if targets > 0 {
            let more = if self.compacts() { ", and what the compaction frees" } else { "" };
            self.add_consequence(format!("Reclaims about {reclaimable} of {size}{more}."));
            self.add_consequence(
                "A member does not respond while it is being defragmented, but it still takes part in \
                 Raft. It needs free disk space for a copy of its db size in use.",
            );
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
        if self.compacts() {
            self.add_consequence(
                "The compaction removes old revisions. Watches on a compacted revision are cancelled.",
            );
        }
    }

    fn defragment_warnings(&mut self, targets: &[&'a MemberView]) {
        let (reclaimable, size) = self.reclaimable();
        if size.0 > 0 && reclaimable.0 < size.0 / 50 && !self.compacts() {
            self.warn(format!("the defragmentation reclaims almost nothing: about {reclaimable} of {size}"));
        }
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
        let has_leader = targets.iter().any(|m| m.id == self.input.view.leader);
        let voters = self.voters().len();
        if voters < 3 {
            let voters = quantity(voters as u64, "voter");
            self.warn(format!("only {voters}: clients may have to wait while a member is defragmented"));
        } else if targets.len() > 1 || has_leader {
            self.plan
                .confirm_reason
                .get_or_insert("each member blocks its clients while it is defragmented".into());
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

    pub fn defragment_steps(&mut self, targets: &[&'a MemberView]) {
        let history = &self.input.defragmentations;
        // After a restart of etcd, only the journal may know the last defragmentation.
        let past = [history.list(&self.input.view), history.journal.clone()].concat();
        for m in targets {
            let Some(id) = m.id else { continue };
            let forecast = StallForecast::new(m, &past, find_slow_sync(self.input, m));
            let forecast = self.input.defrag_delay.map_or(forecast, |delay| forecast.with_delay(delay));
            let title = sentence!("defragment {}", *m);
            let etcdctl = etcdctl_for_member(&self.input.view, id, "defrag");
            self.plan.steps.push(Step {
                forecast: Some(forecast),
                before: m.db_size(),
                after: m.in_use(),
                ..Step::new(StepAction::Defragment { member: id }, title, etcdctl)
            });
        }
        self.kubernetes_check();
    }

    fn kubernetes_check(&mut self) {
        let view = &self.input.view;
        let is_of_kubernetes =
            self.input.probes.has_kubernetes_keys || view.installation().kind.is_control_plane();
        let longest = self.plan.steps.iter().filter_map(|step| Some(step.forecast?.longest())).max();
        // Under NOSPACE no controller can renew its lease anyway.
        if is_of_kubernetes && longest >= Some(KUBERNETES_STALL) && !view.has_no_space() {
            self.warn(sentence!("a stall of 10 s can make Kubernetes controllers restart").with_detail(
                ": ",
                "they lose their lease, but running pods are not affected. Choose a quiet time",
            ));
        }
    }

    /// The engine checks again before each defragmentation. So a plan whose other steps help is not blocked.
    pub fn disk_checks(&mut self, targets: &[&MemberView]) {
        let disarm = self.plan.steps.iter().find_map(|step| self.disarm_condition(step));
        let continues = self.plan.after_failure == OnStepFailure::Continue;
        let helps_against_alarm = disarm.is_some_and(|condition| {
            continues && targets.iter().any(|m| self.input.view.disk_shortage(m).is_none())
                || condition == Condition::Met
        });
        for m in targets {
            let effect = if continues {
                sentence!("{} is skipped", *m)
            } else {
                sentence!("the operation stops at {}", *m)
            };
            match self.input.view.disk_shortage(m) {
                Some(shortage) if self.compacts() => {
                    self.warn(sentence!("{}: {} unless the compaction frees enough", shortage, effect));
                }
                Some(shortage) if helps_against_alarm => {
                    self.warn(sentence!("{}: {} unless you free space on that disk", shortage, effect));
                }
                Some(shortage) => self.block(shortage, FREE_DISK_SPACE),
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
    }

    fn describe_disk(&mut self, m: &MemberView) {
        let Some(host) = self.input.view.of(m).host.as_deref() else { return };
        match host.as_ref().and_then(|host| host.disk.as_ref()) {
            Ok(disk) => self.pass(sentence!("the disk of {} has {} free", m, disk.free.to_string())),
            Err(reason) => {
                self.add_consequence(sentence!("The disk of {} is not checked: {reason}.", m));
            }
        }
    }

    pub(super) fn can_snapshot_fill_disk(&self, m: &MemberView) -> bool {
        self.plan.has_step(StepKind::Snapshot) && self.input.view.can_snapshot_fill_disk(m)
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
        return Ok(PlanRequest::Defragment(DefragOptions { members, compact, ..options }));
    }
    if options.disarm && view.has_no_space() {
        return Ok(PlanRequest::Disarm);
    }
    Err(PlanError::NothingToDo("all its members have been defragmented".into()))
}

#[cfg(test)]
mod tests {

    use super::*;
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
        assert_eq!(disk_check(&with_host(healthy(3), 0, |host| host.disk = Err("it hangs")), &all), None);
        let others =
            DefragOptions { excluded: Vec::from_iter(full.members[0].id), ..DefragOptions::default() };
        assert_eq!(disk_check(&full, &PlanRequest::Defragment(others)), None);
    }

    #[test]
    fn disk_that_cannot_be_read_in_time_stops_the_step() {
        let view = with_host(healthy(1), 0, |host| host.disk = Err(crate::model::host::TIMED_OUT));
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
