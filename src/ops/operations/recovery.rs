//! The recovery from NOSPACE: snapshot, compaction, defragmentation, disarming, and a test write.
//!
//! The plan has the checks of a rolling defragmentation, and continues after a failed step. It is also
//! blocked if it has nothing to compact, and the size in use is known to be too large to disarm the alarm.
//!
//! Example: live keys use the whole quota, and there are no old revisions. The plan would free nothing, so it
//! is blocked. If that size in use may be from before the last compaction, the plan only warns.

pub mod cause;

use std::path::Path;

use super::compact::COMPACTION_IS_FINAL;
use super::defrag::DefragOptions;
use super::disarm::{
    QuotaUse, advise_on_full_quota, first_above, may_be_in_use_stale, quota_uses, recovery_command,
};
use super::snapshot::VerifyLevel;
use crate::advice::change::Change;
use crate::advice::cluster::advise_on_hidden;
use crate::advice::next_step::Reader;
use crate::advice::setting::AdvisedSetting;
use crate::etcd::EtcdError;
use crate::model::text::shell_quoted;
use crate::model::units::{percent, thousands};
use crate::model::{ClusterView, MemberView, Sentence, sentence};
use crate::ops::call::CallContext;
use crate::ops::journal::history::PastOperation;
use crate::ops::outcome::StepStats;
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::{OnStepFailure, PlanRequest, StepAction};
use crate::ops::table::StepKind;

/// If more than this share of the quota is in use after a recovery, the file is soon full again.
const MAX_IN_USE: f64 = 0.6;

impl PlanBuilder<'_> {
    /// A member whose quota is smaller than that of the others is soon full again.
    fn small_quota_check(&mut self) {
        for QuotaUse { member: m, size, quota } in quota_uses(&self.input.evidence, MemberView::db_size) {
            if size >= quota
                && let Some(advice) = self.input.evidence.advise_larger_quota(size)
            {
                self.warn(
                    sentence!("the quota of {} is {quota}, so its db will soon be full again", m)
                        .with_detail(
                            ". ",
                            sentence!("Instead of this recovery, {advice}; then disarm the alarm"),
                        ),
                );
            }
        }
    }

    /// A learner cannot be defragmented. If its file is full, the next write raises the alarm again.
    fn learner_check(&mut self, below: f64) {
        let mut sizes = quota_uses(&self.input.evidence, MemberView::db_size);
        let full = sizes.find(|used| used.member.learner && used.size.share_of(used.quota) >= below);
        if let Some(QuotaUse { member: m, size, quota }) = full {
            let line =
                sentence!("{} is a learner, cannot be defragmented, and would raise the alarm again", m);
            let line = line.with_detail(": ", format!("its db size is {size} of its quota {quota}"));
            self.warn(line.with_detail(". ", "Promote it, or remove it and add it again afterwards"));
        }
    }

    pub fn recover(&mut self, directory: Option<&Path>, keep: u64) -> Result<(), PlanError> {
        if !self.input.evidence.has_no_space() {
            return Err(PlanError::NothingToDo("no NOSPACE alarm is raised".into()));
        }
        self.plan.title = sentence!("Recovery{} from NOSPACE", self.of_cluster());
        self.plan.after_failure = OnStepFailure::Continue;
        if let Some((directory, source)) = directory.zip(self.snapshot_source()) {
            self.snapshot_step(source, directory, None, VerifyLevel::Full);
        } else {
            self.snapshot_check();
        }
        self.compact_first(keep);
        let targets = self.targets(&DefragOptions::default());
        self.defragment_steps(&targets);
        self.disarm_after_defragmentation();
        self.test_write_step();
        let reason = if self.compacts() { COMPACTION_IS_FINAL } else { self.plan.describe_blocking() };
        self.plan.confirm_reason = Some(reason.into());
        let below = self.plan.options.disarm_below.unwrap_or_default().share();
        let first = if self.compacts() { "Removes old revisions, defragments" } else { "Defragments" };
        self.add_consequence(format!(
            "{first} one member at a time, and disarms the alarm when every db is below {} of its quota.",
            percent(below)
        ));
        let raise = self.input.evidence.setting_advice(&AdvisedSetting::Quota);
        self.add_consequence(format!(
            "Afterwards find out what fills the database. If the data is needed, {raise}, with one \
             restart at a time. etcd suggests at most 8 GiB."
        ));
        self.add_leader_rule();
        self.health_checks(&targets);
        self.disk_checks(&targets);
        self.defect_checks(&targets);
        self.small_quota_check();
        self.learner_check(below);
        self.in_use_check(below, keep);
        self.cause_check();
        Ok(())
    }

    fn cause_check(&mut self) {
        let lasting = self.input.findings.iter().filter(|finding| finding.life.is_lasting());
        for warning in lasting.flat_map(|finding| &finding.recovery_warnings) {
            self.warn(warning.clone());
        }
    }

    fn test_write_step(&mut self) {
        let evidence = &self.input.evidence;
        if evidence.voters().any(MemberView::is_hidden) {
            // Otherwise the plan already says that NOSPACE stays raised.
            if self.plan.missing.is_empty() {
                let advice = advise_on_hidden(evidence);
                self.plan
                    .skipped
                    .push(sentence!("the test write: other members may still be full, and {}", advice));
            }
            return;
        }
        let key = self.input.test_key.clone();
        let put = evidence.connection.etcdctl(&format!("put {} etcdtop", shell_quoted(&key)));
        let delete = evidence.connection.etcdctl(&format!("del {}", shell_quoted(&key)));
        self.step(StepAction::TestWrite { key }, "write a test key", format!("{put} && {delete}"));
    }

    /// A defragmentation does not reduce the size in use.
    fn in_use_check(&mut self, below: f64, keep: u64) {
        let evidence = &self.input.evidence;
        let full = first_above(evidence, MemberView::in_use, below);
        let is_full = full.is_some();
        let found = full.or_else(|| first_above(evidence, MemberView::in_use, MAX_IN_USE));
        let Some(QuotaUse { member: m, size: in_use, quota }) = found else { return };
        let share = percent(in_use.share_of(quota));
        let line = sentence!("{} has {in_use} in use, {share} of its quota {quota}", m);
        if self.compacts() {
            if is_full {
                let hint = "The compaction frees old revisions, but no live keys";
                self.pass(sentence!("{}. {hint}", &line));
            }
            return;
        }
        // The kept revisions may be old ones too.
        let command = if keep > 0 { recovery_command(evidence) } else { None };
        let next = advise_on_full_quota(
            evidence,
            command.map(|command| Change::new("compact all old revisions").by_shell(command).measured()),
        );
        let advice = next.print(Reader::Shell, &self.input.evidence.connection);
        let reason = match keep {
            0 => "there are no old revisions".into(),
            _ => format!("the plan keeps all revisions (up to {})", thousands(keep)),
        };
        if may_be_in_use_stale(m) {
            let doubt =
                "That value may be from before the last compaction, so the defragmentation may free enough";
            self.warn(Sentence::from(&line).with_detail(". ", doubt).with_detail(". If not: ", advice));
        } else if is_full {
            self.block(sentence!("{}, and {reason}, so it would free nothing", &line), next);
        } else {
            self.warn(
                sentence!("the db will soon be full again: {}, and {reason}", &line)
                    .with_detail("; ", advice),
            );
        }
    }
}

/// A resumed recovery saves no second snapshot.
pub fn remaining(
    past: &PastOperation,
    view: &ClusterView,
    mut request: PlanRequest,
) -> Result<PlanRequest, PlanError> {
    if !view.has_no_space() {
        return Err(PlanError::NothingToDo("no NOSPACE alarm is raised".into()));
    }
    if let PlanRequest::RecoverNoSpace { directory, .. } = &mut request
        && past.has_done_kind(StepKind::Snapshot)
    {
        *directory = None;
    }
    Ok(request)
}

/// Sends the test write, which shows that the cluster accepts writes again.
pub async fn send(call: &CallContext<'_>, key: &str) -> Result<StepStats, EtcdError> {
    call.connection.test_write(call.permit, key).await?;
    Ok(StepStats::with_note(format!("put and deleted {key}")))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberState, Revision};
    use crate::ops::plan::builder::PlanInput;
    use crate::ops::plan::planner::plan;
    use crate::ops::plan::{CheckResult, Plan};
    use crate::snapshot::DirectoryError;
    use crate::testing::{healthy, with_state};

    fn plan_for(request: &PlanRequest, evidence: &ClusterEvidence) -> Plan {
        let input = PlanInput { last_snapshot: Some(evidence.at), ..PlanInput::new(evidence, "prod", "k") };
        plan(request, &input).unwrap()
    }

    fn with_alarms(mut evidence: ClusterEvidence, kinds: &[AlarmKind]) -> ClusterEvidence {
        let alarm = |kind: &AlarmKind| Alarm { member: evidence.members[0].id.unwrap(), kind: *kind };
        evidence.alarms = kinds.iter().map(alarm).collect();
        evidence
    }

    const RECOVER: PlanRequest =
        PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None };

    #[test]
    fn full_backup_disk_names_the_recovery_without_a_snapshot() {
        let view = with_alarms(healthy(3), &[AlarmKind::NoSpace]);
        let space = Err(DirectoryError::Other("/backups is full".into()));
        let input = PlanInput { snapshot_space: Some(space), ..PlanInput::new(&view, "prod", "k") };
        let request = PlanRequest::RecoverNoSpace {
            directory: Some("/backups".into()),
            keep: 1_000,
            move_leader: None,
        };
        assert!(plan(&request, &input).unwrap().blocking_checks().any(|line| line.contains("--no-snapshot")));
        assert_eq!(plan(&RECOVER, &input).unwrap().blocking_checks().next(), None);
    }

    /// Up to etcd 3.5 disarming either alarm allows writes.
    #[test]
    fn corrupt_is_disarmed_first_and_nospace_stays_until_recovery() {
        let both = with_alarms(healthy(3), &[AlarmKind::NoSpace, AlarmKind::Corrupt]);
        let disarm = plan_for(&PlanRequest::Disarm, &both);
        let [step] = &disarm.steps[..] else { panic!("{:?}", disarm.steps) };
        let StepAction::Disarm { alarm, member, .. } = step.action else { panic!("{step:?}") };
        assert_eq!((alarm, member), (AlarmKind::Corrupt, both.members[0].id));
        assert_eq!(disarm.blocking_checks().count(), 0);
        assert!(disarm.skipped.iter().any(|s| s.contains("NOSPACE")), "{:?}", disarm.skipped);
        let refused = plan_for(&RECOVER, &both);
        assert!(refused.blocking_checks().any(|b| b.contains(", disarm CORRUPT")), "{:?}", refused.checks);
        assert_eq!(
            plan_for(&RECOVER, &with_alarms(healthy(3), &[AlarmKind::NoSpace])).blocking_checks().next(),
            None
        );
    }

    #[test]
    fn recovery_warns_of_a_full_learner() {
        let mut view = with_alarms(healthy(4), &[AlarmKind::NoSpace]);
        view.members[3].learner = true;
        assert_eq!(plan_for(&RECOVER, &view).blocking_checks().next(), None);
        let status = view.members[3].status.as_mut().unwrap();
        status.db_size = status.db_quota;
        let checks = plan_for(&RECOVER, &view).checks;
        assert!(checks.iter().any(|c| c.result == CheckResult::Warn && c.line.contains("m4 is a learner")));
    }

    #[test]
    fn small_quota_is_named_with_larger_one() {
        let mut view = with_alarms(healthy(3), &[AlarmKind::NoSpace]);
        for (i, status) in view.members.iter_mut().filter_map(|m| m.status.as_mut()).enumerate() {
            status.db_size = Some(Bytes(18 << 20));
            status.db_quota = Some(Bytes(if i == 1 { 16 << 20 } else { 2 << 30 }));
        }
        let warned = |plan: &Plan| {
            plan.checks
                .iter()
                .any(|c| c.line.contains("m2") && c.line.contains("16 MiB") && c.line.contains("2.00 GiB"))
        };
        assert!(warned(&plan_for(&RECOVER, &view)));
        let disarm = plan_for(&PlanRequest::Disarm, &view);
        assert!(
            disarm
                .blocking_checks()
                .any(|b| ["--quota-backend-bytes", "m2", "2.00 GiB"].iter().all(|value| b.contains(value)))
        );
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.db_quota = Some(Bytes(16 << 20));
        }
        assert!(!warned(&plan_for(&RECOVER, &view)));
    }

    #[test]
    fn defragmentation_warns_once_of_releases_that_can_lose_data_until_a_snapshot_is_saved() {
        for (version, sources) in
            [("3.5.5", &["etcd#20271", "etcd#14733"][..]), ("3.5.22", &["etcd#20271"]), ("3.5.23", &[])]
        {
            let mut view = with_alarms(healthy(3), &[AlarmKind::NoSpace]);
            view.members[1].status.as_mut().unwrap().version = version.into();
            let old = PlanInput {
                last_snapshot: Some(view.at - std::time::Duration::from_secs(7_200)),
                ..PlanInput::new(&view, "prod", "k")
            };
            for (input, result) in [
                (old.clone(), CheckResult::Warn),
                (PlanInput { last_snapshot: Some(view.at), ..old.clone() }, CheckResult::Pass),
                (PlanInput { has_snapshot: true, ..old }, CheckResult::Pass),
            ] {
                for request in [PlanRequest::Defragment(DefragOptions::default()), RECOVER] {
                    let checks = plan(&request, &input).unwrap().checks;
                    let found: Vec<_> = checks.iter().filter(|c| c.line.contains("lose data")).collect();
                    assert_eq!(found.len(), sources.len().min(1), "{version}: {found:?}");
                    for source in sources {
                        let is_named = found[0].line.contains("m2: ") && found[0].line.contains(source);
                        assert!(is_named && found[0].result == result, "{version}: {found:?}");
                    }
                }
            }
        }
    }

    /// With few large values, 1,000 revisions are more than there are.
    #[test]
    fn refused_recovery_proposes_to_keep_fewer_revisions() {
        let full = |revisions: i64| {
            let mut view = with_alarms(healthy(3), &[AlarmKind::NoSpace]);
            view.compact_revision = view.revision.map(|r| Revision(r.0 - revisions));
            view.members.iter_mut().for_each(|m| m.metrics_mut().compactions = Some(0));
            for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
                status.db_size = status.db_quota;
                status.db_size_in_use = status.db_quota;
            }
            view
        };
        let refusal = |revisions, keep| {
            let plan = plan_for(
                &PlanRequest::RecoverNoSpace { directory: None, keep, move_leader: None },
                &full(revisions),
            );
            plan.blocking_checks().next().map(ToString::to_string)
        };
        // With 1, there was a single deletion since the last compaction.
        for revisions in [60, 1, 0] {
            let refused = refusal(revisions, 1_000).unwrap();
            assert_eq!(refused.contains("etcdtop recover nospace"), revisions > 0, "{refused}");
            assert!(refused.contains("--quota-backend-bytes"), "{refused}");
        }
        // The command that it proposes has a compaction, so that it can help.
        assert_eq!([refusal(60, 0), refusal(1, 0)], [None, None]);
    }

    /// A restore with a higher revision compacts at the first start, and one write after it does not update
    /// the size in use.
    #[test]
    fn size_in_use_does_not_block_after_a_compaction() {
        let mut view = with_alarms(healthy(1), &[AlarmKind::NoSpace]);
        view.compact_revision = view.revision.map(|r| Revision(r.0 - 1));
        let status = view.members[0].status.as_mut().unwrap();
        status.db_size = status.db_quota;
        status.db_size_in_use = status.db_quota;
        for (compactions, blocks) in [(Some(0), 1), (Some(1), 0), (None, 0)] {
            view.members[0].metrics_mut().compactions = compactions;
            let plan = plan_for(&RECOVER, &view);
            assert_eq!(plan.blocking_checks().count(), blocks, "{compactions:?}");
            assert!(plan.checks.iter().any(|check| check.line.contains("etcdtop recover nospace")));
        }
    }

    #[test]
    fn recovery_warns_of_assumptions_about_dead_voter() {
        let view = with_state(healthy(5), 4, MemberState::Refused, "nothing listens");
        let mut view = with_alarms(view, &[AlarmKind::NoSpace]);
        // The last values of a dead member are ignored.
        view.members[4].status.as_mut().unwrap().db_size_in_use = Some(Bytes(2 << 30));
        let plan = plan_for(&RECOVER, &view);
        assert_eq!(plan.blocking_checks().next(), None);
        assert_eq!(
            plan.steps.iter().filter(|s| matches!(s.action, StepAction::Defragment { .. })).count(),
            4
        );
        let warnings = plan.checks.iter().filter(|c| c.result == CheckResult::Warn && c.line.contains("m5"));
        insta::assert_snapshot!(itertools::join(warnings.map(|c| &c.line), "\n"));
    }
}
