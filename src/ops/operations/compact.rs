//! Compaction: removes old revisions.
//!
//! A compaction needs a leader, no CORRUPT alarm, and a revision that is not in the future. A revision that
//! is already compacted gives a plan without steps. A voter that is down only gets a warning.
//!
//! Example: the current revision is 5,000, and the compact revision is 4,500. `--keep 100` compacts to 4,900.
//! `--keep 1000` has nothing to do.

use crate::advice::change::harmless;
use crate::model::keys::revisions::format_revision;
use crate::model::units::thousands;
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberState, MemberView, Part, Revision, sentence,
};
use crate::ops::call::{LostCall, new_metrics};
use crate::ops::journal::history::PastOperation;
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::Condition::Met;
use crate::ops::plan::conditions::{Condition, failed, has_leader, not_yet, wait, wait_or_diagnose};
use crate::ops::plan::{PlanRequest, StepAction};
use crate::ops::table::KeepRevisions;

/// The user must type a name before a compaction for this reason.
pub const COMPACTION_IS_FINAL: &str = "removed revisions cannot be restored";

/// Returns how many revisions a compaction at `revision` removes.
pub(in crate::ops) fn count_removed(view: &ClusterView, revision: Revision) -> u64 {
    let last = view.revision.map_or(revision.0, |current| revision.0.min(current.0));
    let first = view.compact_revision.map_or(1, |r| r.0.max(1));
    u64::try_from(last.saturating_sub(first)).unwrap_or(0)
}

impl PlanBuilder<'_> {
    pub fn compact(&mut self, keep: KeepRevisions) -> Result<(), PlanError> {
        let current = self.input.evidence.revision.ok_or("the current revision is unknown")?;
        let revision = match keep {
            KeepRevisions::From(revision) => revision,
            KeepRevisions::Last(n) => Revision(current.0.saturating_sub_unsigned(n)),
        };
        self.plan.title = sentence!("Compaction{}", self.of_cluster());
        let compacted = self.input.evidence.compact_revision.map_or(0, |r| r.0);
        let available = current.0.saturating_sub(compacted);
        if revision.0 <= compacted.max(0) {
            self.plan.skipped.push(match keep {
                KeepRevisions::Last(_) if available <= 0 => "there are no old revisions".into(),
                KeepRevisions::Last(n) => sentence!(
                    "there are only {} revisions, and {} are to be kept: keep fewer",
                    format_revision(Revision(available)),
                    thousands(n)
                ),
                KeepRevisions::From(_) => sentence!(
                    "revision {} is already compacted: the compact revision is {}",
                    format_revision(revision),
                    format_revision(Revision(compacted))
                ),
            });
            return Ok(());
        }
        self.add_consequence(format!(
            "Removes about {} of {} revisions: all before revision {}. Every key keeps its newest value.",
            thousands(count_removed(&self.input.evidence, revision)),
            format_revision(Revision(available)),
            format_revision(revision)
        ));
        self.add_consequence(
            "Watches on a compacted revision are cancelled. The db size stays the same until a \
             defragmentation.",
        );
        self.add_consequence("kube-apiserver compacts every five minutes by itself, but not under NOSPACE.");
        self.plan.confirm_reason = Some(COMPACTION_IS_FINAL.into());
        self.compact_step(revision);
        let pass_line = format!("revision {} can be compacted", format_revision(revision));
        self.require(check_before(self.plan.cluster, &self.input.evidence, revision), pass_line);
        self.down_voter_check();
        self.snapshot_check();
        Ok(())
    }

    fn down_voter_check(&mut self) {
        // A member that is only unreachable from this host can be healthy.
        let mut down = self.voters();
        down.retain(|m| !m.state.is_responding() && m.state != MemberState::OutOfReach);
        let out_of_reach: Vec<_> = self.input.evidence.out_of_reach().collect();
        if !down.is_empty() {
            self.warn(sentence!(
                "no response from {}: a member compacts when it is back",
                Part::members(down)
            ));
        } else if out_of_reach.is_empty() {
            self.pass("every voter responds");
        } else {
            self.pass(sentence!(
                "every voter responds except {}, not reachable from this host",
                Part::members(out_of_reach)
            ));
        }
    }

    pub fn compact_step(&mut self, revision: Revision) {
        self.step(
            StepAction::Compact { revision },
            format!("compact to revision {}", format_revision(revision)),
            self.input.evidence.connection.etcdctl(&format!("compact {} --physical", revision.0)),
        );
    }
}

/// A resumed compaction keeps the revision that the user confirmed.
pub fn remaining(past: &PastOperation, view: &ClusterView) -> Result<PlanRequest, PlanError> {
    let revision = past.steps.iter().find_map(|s| match s.action {
        Some(StepAction::Compact { revision }) => Some(revision),
        _ => None,
    });
    let revision = revision.ok_or_else(|| PlanError::NothingToDo("its plan has no compaction".into()))?;
    if view.compact_revision.is_some_and(|compacted| compacted >= revision) {
        return Err(PlanError::NothingToDo(sentence!(
            "revision {} is already compacted",
            format_revision(revision)
        )));
    }
    Ok(PlanRequest::Compact(KeepRevisions::From(revision)))
}

pub fn check_before(cluster: ClusterId, evidence: &ClusterEvidence, revision: Revision) -> Condition {
    match evidence.revision {
        Some(current) if revision > current => failed(
            format!("revision {} is in the future: the current revision is {}", revision.0, current.0),
            harmless!("use --keep N instead"),
        ),
        _ => has_leader(evidence, cluster),
    }
}

/// The compact revision changes before the old revisions are deleted; [`check_compacted`] waits for that.
/// Without `/metrics` the engine sends the call again.
pub fn resolve(lost: &LostCall<'_>, revision: Revision) -> Option<StepOutcome> {
    let compacted =
        lost.now.members.iter().filter_map(new_metrics).filter_map(|m| m.compact_revision).max()?;
    if compacted >= revision {
        return Some(StepOutcome::Done);
    }
    lost.fail_if_expired(format!("the compact revision is still {}", format_revision(compacted)))
}

/// Returns whether every voter has deleted the old revisions after a compaction. A call with `physical` waits
/// only for the member that responds to it, and a defragmentation that starts earlier reclaims less. The
/// count of `etcd_debugging_mvcc_db_compaction_total_duration_milliseconds` shows it; members without
/// `/metrics` are ignored.
pub fn check_compacted(before: &ClusterView, now: &ClusterEvidence) -> Condition {
    for m in now.voters().filter(|m| m.state != MemberState::Unstarted) {
        let Some(old) = m.id.and_then(|id| before.member(id)) else { continue };
        if !m.state.is_responding() {
            // A member that is down continues when it starts again.
            if old.state.is_responding() && m.state == MemberState::Hung {
                let reason =
                    sentence!("{} does not respond, so it is unknown whether it is still compacting", m);
                return not_yet(reason, wait_or_diagnose(now));
            }
            continue;
        }
        let (Some(old), Some(new)) = (new_metrics(old), &m.metrics) else { continue };
        // The counter restarts with the process, which finishes the compaction when it starts.
        if old.same_process(new) && old.compactions.is_some() && old.compactions == new.compactions {
            return not_yet(sentence!("{} is still compacting", m), wait());
        }
    }
    Met
}

/// `dbSizeInUse` excludes what a compaction freed after at most this many commits of the backend. bbolt keeps
/// freed pages pending while an older read transaction is open. etcd ends its own during a commit, and takes
/// the value from the statistics of that transaction (`batchTxBuffered.unsafeCommit`, `backend.begin`), so
/// the next commit or the one after it has it. Before 3.6 the first can be that of the deletions themselves.
/// etcd commits ten times a second while clients write, and otherwise never.
pub const COMMITS_UNTIL_UPDATED: u64 = 3;

/// Returns whether `dbSizeInUse` excludes what a compaction has freed.
/// `compacted` is the view when the compaction had ended. True without `/metrics`.
pub fn is_in_use_updated(compacted: &ClusterView, now: &MemberView) -> bool {
    let Some(compacted) = now.id.and_then(|id| compacted.member(id)) else { return true };
    let Some((old, new)) = compacted.metrics.as_ref().zip(now.metrics.as_ref()) else { return true };
    let commits = old.backend_commit.as_ref().zip(new.backend_commit.as_ref());
    // A new process has read the free pages from the file.
    !old.same_process(new)
        || commits.is_none_or(|(old, new)| new.count().saturating_sub(old.count()) >= COMMITS_UNTIL_UPDATED)
}
