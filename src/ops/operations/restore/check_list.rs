//! The list to which the preflight checks of a restore add their results.

use std::path::Path;

use crate::advice::change::{Change, harmless};
use crate::advice::copy_table::CopyRow;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{Objection, ObjectionKind};
use crate::model::Sentence;
use crate::model::host::repair::MAX_NAMED_HOLDS;
use crate::model::text::quoted_path;
use crate::ops::plan::CheckResult::{Pass, Warn};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::guard::AccessMode;
use crate::ops::plan::{CheckResult, PreflightCheck};
use crate::snapshot::{SnapshotMetadata, Verification, held_before};

/// The results of the preflight checks, and what they have found for the run.
#[derive(Default)]
pub struct RestoreChecks {
    pub all: Vec<PreflightCheck>,
    pub(super) copies: Vec<CopyRow>,
    /// The kind of the objection that blocks the restore.
    pub(super) objection: Option<ObjectionKind>,
    pub(super) has_quorum_warning: bool,
    /// Whether only the choice about uncommitted deletes blocks the recovery.
    pub(super) needs_only_choice: bool,
    pub(super) old_cluster: OldClusterAdvice,
    /// The checks whose steps stop etcd, or need it stopped. See `stop_checks.rs`.
    pub(super) postponed: Vec<PreflightCheck>,
}

/// What the comparison with the old cluster gives to the later checks, and to the steps after the restore.
#[derive(Default)]
pub(super) struct OldClusterAdvice {
    /// Set if that cluster works.
    pub(super) quorum: Option<Objection>,
    /// Whether an earlier run of this same restore has made that cluster.
    pub(super) has_restored_id: bool,
    /// The steps that stop it.
    pub(super) stop: NextStep,
    /// Its members that the new cluster does not have.
    pub(super) left_out: Sentence,
    /// The steps that make a new cluster with etcd's `--force-new-cluster`.
    pub(super) force_new_cluster: Change,
}

impl RestoreChecks {
    pub(super) const LOCKED: &str = "another restore uses this data directory";

    pub(super) fn pass(&mut self, line: impl Into<Sentence>) {
        self.all.push(PreflightCheck::new(Pass, line));
    }

    pub(super) fn warn(&mut self, line: impl Into<Sentence>) {
        self.all.push(PreflightCheck::new(Warn, line));
    }

    /// `next` tells the user how to get further.
    pub(super) fn block(&mut self, reason: impl Into<Sentence>, next: NextStep) {
        self.all.push(PreflightCheck::from_refusal(Refusal::new(reason, next)));
    }

    /// Blocks with steps that stop etcd, or lead to its stop. Only the first of these is shown.
    pub(super) fn block_until_stopped(&mut self, reason: impl Into<Sentence>, next: NextStep) {
        if !self.needs_stop() {
            self.postponed.push(PreflightCheck::from_refusal(Refusal::new(reason, next)));
        }
    }

    /// Returns whether a check blocks until the user has stopped etcd.
    pub(super) fn needs_stop(&self) -> bool {
        self.postponed.iter().any(|check| check.result == CheckResult::Block)
    }

    /// Returns whether a check blocks, now or after the others have passed.
    pub(super) fn has_block(&self) -> bool {
        self.first(CheckResult::Block).is_some() || self.needs_stop()
    }

    /// Adds a check that has not passed, with its `next` step.
    pub fn block_or_warn(&mut self, blocks: bool, reason: impl Into<Sentence>, next: NextStep) {
        if blocks {
            self.block(reason, next);
        } else {
            self.warn(Refusal::new(reason, next).line());
        }
    }

    /// A dry run is allowed in read-only mode.
    pub fn check_read_only(&mut self, mode: &AccessMode, is_dry_run: bool) {
        if let AccessMode::ReadOnly(setting) = mode {
            let reason = format!("read-only ({setting})");
            self.block_or_warn(!is_dry_run, reason, harmless!("run it again without that setting"));
        }
    }

    /// Warns if another snapshot may be the better choice.
    pub(super) fn check_metadata(&mut self, file: &Path, metadata: Option<&SnapshotMetadata>) {
        let Some(metadata) = metadata else { return };
        if metadata.verified == Verification::DrillFailed {
            self.warn("a restore drill of this snapshot has failed: use another one if you can");
        }
        let holds = held_before(file, metadata);
        for held in holds.iter().take(MAX_NAMED_HOLDS) {
            self.warn(format!("this snapshot may lack data, because {held}"));
        }
        if let Some(directory) = holds.get(MAX_NAMED_HOLDS).and_then(|older| older.file.parent()) {
            let list = harmless!("see all of them")
                .by_shell(format!("etcdtop snapshot list {}", quoted_path(directory)));
            self.warn(
                Refusal::new(format!("{} snapshots before this one are held", holds.len()), list).line(),
            );
        }
    }

    /// Returns the message of the first check with this result.
    pub fn first(&self, result: CheckResult) -> Option<Refusal> {
        self.all.iter().find(|check| check.result == result).map(PreflightCheck::message)
    }
}
