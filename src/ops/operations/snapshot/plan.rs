//! Plans a snapshot: the member, the file and its directory.
//! Also warns before a dangerous plan if the last snapshot is old.
//!
//! A snapshot needs only a member that responds, and a directory with enough space.

use std::path::Path;
use std::time::Duration;

use super::source::{choose_source, has_different_data, has_no_leader};
use super::space::{advise_on_missing_mount, is_needed_for_repair};
use super::{TIME_IN_NAME, VerifyLevel};
use crate::advice::change::{Change, harmless};
use crate::diagnose::MAX_SNAPSHOT_AGE;
use crate::model::text::shell_quoted;
use crate::model::units::{age, thousands, time_between};
use crate::model::{ClusterEvidence, MemberId, MemberView, sentence};
use crate::ops::journal::history::PastOperation;
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::Condition::{self, Failed, Met};
use crate::ops::plan::conditions::{MAX_LAG, not_yet, removed, wait_or_diagnose};
use crate::ops::plan::{PlanRequest, Step, StepAction, etcdctl_for_member};
use crate::ops::table::StepKind;
use crate::ops::table::properties::SnapshotFirst;
use crate::snapshot::{DirectoryError, cluster_in_name};

/// A warning that asks for a snapshot first is answered by a snapshot of up to this age.
const NEW_SNAPSHOT_AGE: Duration = Duration::from_secs(3600);

/// Replaces characters that a file system may not allow.
fn safe_name(cluster: &str) -> String {
    cluster.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_")
}

/// Returns whether etcdtop made the name of this file, for a snapshot of a cluster with this name.
pub fn is_generated_name(file: &Path, cluster: &str) -> bool {
    cluster_in_name(&file.file_name().unwrap_or_default().to_string_lossy()) == Some(&safe_name(cluster))
}

impl<'a> PlanBuilder<'a> {
    pub fn snapshot_check(&mut self) {
        if self.input.has_snapshot
            && let Some(source) = self.snapshot_source()
        {
            self.snapshot_step(source, &self.input.snapshot_directory, None, VerifyLevel::Full);
            self.plan.steps.rotate_right(1);
            self.pass("a snapshot is saved first");
            return;
        }
        let Some(saved_at) = self.input.last_snapshot else {
            self.warn("no known snapshot of this cluster: save one first");
            return;
        };
        let old = time_between(saved_at, self.input.evidence.at);
        let place = self.input.last_snapshot_file.as_ref().map(|file| format!(", in {}", file.display()));
        let place = place.unwrap_or_default();
        if old < MAX_SNAPSHOT_AGE {
            self.pass(format!("last snapshot {} ago{place}", age(old)));
        } else {
            self.warn(format!("save a new snapshot first: the last snapshot is {} old{place}", age(old)));
        }
    }

    /// Returns whether the plan saves a snapshot, or the user has just saved one.
    pub fn has_new_snapshot(&self) -> bool {
        self.plan.has_step(StepKind::Snapshot)
            || self
                .input
                .last_snapshot
                .is_some_and(|at| time_between(at, self.input.evidence.at) < NEW_SNAPSHOT_AGE)
    }

    /// Returns whether a member has different data, according to a hash check, a CORRUPT alarm or its
    /// revision.
    pub fn has_different_data(&self, m: &MemberView) -> bool {
        has_different_data(&self.input.evidence, m, &self.input.different_data)
    }

    pub fn snapshot_source(&self) -> Option<&'a MemberView> {
        choose_source(&self.input.evidence, None, &self.input.different_data)
    }

    pub fn snapshot(
        &mut self,
        member: Option<MemberId>,
        directory: &Path,
        name: Option<&str>,
        verify: VerifyLevel,
    ) -> Result<(), PlanError> {
        let source = choose_source(&self.input.evidence, member, &self.input.different_data);
        let source = source.ok_or("no member responds, so no snapshot can be saved")?;
        self.plan.title = sentence!("Snapshot{}", self.of_cluster());
        self.add_consequence(
            "Changes nothing in the cluster. The member reads its whole file once and sends it over the \
             network.",
        );
        self.snapshot_step(source, directory, name, verify);
        if !source.state.is_responding() {
            self.block(source.describe_state(), harmless!("choose another member, or none"));
            return Ok(());
        }
        self.pass(sentence!("{} responds", source));
        if has_no_leader(&self.input.evidence, source) {
            self.warn("the snapshot may lack the newest writes: its member has no leader");
            return Ok(());
        }
        match source.lag {
            Some(..=MAX_LAG) => self.pass("it has caught up with the leader"),
            Some(lag) => self.warn(format!(
                "it has a lag of {} entries, which the snapshot will not contain",
                thousands(lag)
            )),
            None => self.warn("the snapshot may lack the newest writes: no leader responds"),
        }
        Ok(())
    }

    /// Checks that the snapshot directory can be written and has enough space.
    fn space_check(&mut self, source: &MemberView, directory: &Path) {
        let other = match self.plan.request.properties().snapshot_first {
            // The path after `snapshot save` wins over --snapshot-dir.
            SnapshotFirst::Never => {
                "choose another directory (the path after snapshot save, or --snapshot-dir)"
            }
            SnapshotFirst::Offered => "set --snapshot-dir, or run without a snapshot",
            SnapshotFirst::ByDefault => "set --snapshot-dir, or run without a snapshot (--no-snapshot)",
        };
        let before = self.plan.request.properties().rollback_of;
        let is_for_repair = is_needed_for_repair(&self.input.evidence, source, before);
        let space = match &self.input.snapshot_space {
            None => return,
            Some(Ok(space)) => space,
            Some(Err(reason @ DirectoryError::NotMounted { space: Some(space), .. })) if is_for_repair => {
                self.warn(format!(
                    "{reason}: the snapshot goes to the disk below it. Move the file before the next mount \
                     hides it"
                ));
                space
            }
            Some(Err(reason @ DirectoryError::NotMounted { entry, .. })) => {
                let otherwise = Change::new(other).only_if("if you cannot mount it now");
                self.block(reason.to_string(), advise_on_missing_mount(entry).then(otherwise));
                return;
            }
            Some(Err(reason)) => {
                self.block(reason.to_string(), Change::new(other).measured());
                return;
            }
        };
        let Some(size) = source.db_size() else { return };
        match space.check(directory, size, "the snapshot") {
            Ok(()) => self.pass(format!("{} free in {}", space.free, directory.display())),
            Err(reason) => {
                self.block(
                    reason.to_string(),
                    Change::new(format!("free space there, or {other}")).measured(),
                );
            }
        }
    }

    /// The name has the cluster and the time of the plan: `prod-eu1-20261121T080000Z.db`.
    /// The final name gets the time of the snapshot.
    fn snapshot_name(&self) -> String {
        let cluster = safe_name(&self.input.cluster_name);
        format!("{cluster}-{}.db", self.input.evidence.at.strftime(TIME_IN_NAME))
    }

    pub fn snapshot_step(
        &mut self,
        source: &MemberView,
        directory: &Path,
        name: Option<&str>,
        verify: VerifyLevel,
    ) {
        let Some(id) = source.id else { return };
        let file = directory.join(name.unwrap_or(&self.snapshot_name()));
        let path = shell_quoted(&file.display().to_string());
        let etcdctl = etcdctl_for_member(&self.input.evidence, id, &format!("snapshot save {path}"));
        let hold_policy = self.input.options.hold_policy;
        let before = self.plan.request.properties().rollback_of;
        let numbered = name.is_none();
        let action = StepAction::Snapshot { member: id, file, numbered, verify, hold_policy, before };
        let title = sentence!("save a snapshot of {}", source);
        let step = Step::new(action, title, etcdctl);
        self.plan.steps.push(Step { before: source.db_size(), ..step });
        self.space_check(source, directory);
    }
}

pub fn remaining(past: &PastOperation, request: PlanRequest) -> Result<PlanRequest, PlanError> {
    if past.has_done_kind(StepKind::Snapshot) {
        Err(PlanError::NothingToDo("the snapshot was saved".into()))
    } else {
        Ok(request)
    }
}

/// A snapshot needs neither a leader nor a quorum, and it is needed most without them.
pub fn check_before(evidence: &ClusterEvidence, member: MemberId) -> Condition {
    match evidence.member(member) {
        Some(m) if m.state.is_responding() => Met,
        Some(m) => not_yet(m.describe_state(), wait_or_diagnose(evidence)),
        None => Failed(removed(evidence, member)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Alarm, AlarmKind};
    use crate::ops::plan::builder::PlanInput;
    use crate::ops::plan::planner::plan;
    use crate::testing::healthy;

    /// Returns the member that the plan saves a snapshot of, and whether it warns of its data.
    fn source(evidence: &ClusterEvidence, different_data: &[MemberId]) -> (MemberId, bool) {
        let input =
            PlanInput { different_data: different_data.to_vec(), ..PlanInput::new(evidence, "prod", "k") };
        let request = PlanRequest::Snapshot {
            member: None,
            directory: "/x".into(),
            name: None,
            verify: VerifyLevel::Full,
        };
        let plan = plan(&request, &input).unwrap();
        let warns = plan
            .checks
            .iter()
            .any(|c| c.result == crate::ops::plan::CheckResult::Warn && c.line.members().next().is_some());
        (plan.steps[0].action.member().unwrap(), warns)
    }

    #[test]
    fn generated_name_belongs_to_one_cluster() {
        let is_of = |name: &str, cluster| is_generated_name(&Path::new("/x").join(name), cluster);
        assert!(is_of("prod-20261121T080000Z.db.part", "prod"));
        assert!(is_of("http___10_0_0_1_2379__2-20261121T080000Z-2.db.part", "http://10.0.0.1:2379 +2"));
        for name in ["prod-eu-20261121T080000Z.db.part", "prod.db.part", "prod-é.db.part", ""] {
            assert!(!is_of(name, "prod"), "{name}");
        }
    }

    #[test]
    fn member_with_different_data_is_the_last_choice() {
        let mut view = healthy(3);
        let (usual, warns) = source(&view, &[]);
        assert!(!warns);
        let (other, warns) = source(&view, &[usual]);
        assert!(other != usual && !warns);
        // etcd's own check says the same.
        view.alarms = vec![Alarm { member: usual, kind: AlarmKind::Corrupt }];
        assert_eq!(source(&view, &[]), (other, false));
        // If all members differ, one of them is still better than no snapshot.
        let all: Vec<_> = view.members.iter().filter_map(|m| m.id).collect();
        assert!(source(&view, &all).1);
    }
}
