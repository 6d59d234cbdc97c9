//! The plan of a restore. It is the only way to a [`ConfirmedRestore`], which a restore needs to start.

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use crate::host::data::restore::RestoreStage;
use crate::ops::plan::CheckResult;
use crate::ops::plan::guard::{AccessMode, ConfirmError};

/// The steps of a restore, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreAction {
    Prepare,
    StopPods,
    Replace,
    StartEtcd,
    StartOtherPods,
}

impl RestoreAction {
    /// Returns the steps that an earlier run has not finished.
    /// etcdutl runs first: if it fails, nothing has been stopped.
    fn remaining(restore: &MemberRestore) -> Vec<Self> {
        let replaces = restore.stage < RestoreStage::Replaced;
        let moves_pods = restore.request.moves_pods;
        let starts =
            moves_pods && (restore.stage < RestoreStage::Finished || restore.request.pods.has_stopped_pods());
        let steps = [
            (Self::Prepare, restore.stage == RestoreStage::NotPrepared),
            (Self::StopPods, replaces && moves_pods),
            (Self::Replace, replaces),
            (Self::StartEtcd, starts),
            (Self::StartOtherPods, starts),
        ];
        steps.into_iter().filter_map(|(step, is_needed)| is_needed.then_some(step)).collect()
    }

    /// Returns the line of the step in the plan and the journal.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Prepare => "create the new data",
            Self::StopPods => "stop the control plane",
            Self::Replace => "swap old and new data",
            Self::StartEtcd => "start etcd",
            Self::StartOtherPods => "start the control plane",
        }
    }
}

/// A restore with its own preflight checks. The fields are private, so that no caller can drop a check.
pub struct RestorePlan<'a> {
    restore: &'a MemberRestore,
    steps: Vec<RestoreAction>,
    checks: RestoreChecks,
    mode: AccessMode,
}

impl<'a> RestorePlan<'a> {
    /// Runs the checks. `warn` reports an image of etcd that stays mounted.
    pub async fn new(
        restore: &'a MemberRestore,
        mode: AccessMode,
        is_dry_run: bool,
        warn: impl Fn(&str),
    ) -> Self {
        let mut checks = RestoreChecks::new(restore, warn).await;
        checks.check_read_only(&mode, is_dry_run);
        Self { restore, steps: RestoreAction::remaining(restore), checks, mode }
    }

    pub fn steps(&self) -> &[RestoreAction] {
        &self.steps
    }

    pub const fn checks(&self) -> &RestoreChecks {
        &self.checks
    }

    /// `typed` must be the name of the member, unless an earlier run has done all steps.
    pub fn confirm(self, typed: &str) -> Result<ConfirmedRestore<'a>, ConfirmError> {
        if let AccessMode::ReadOnly(setting) = self.mode {
            return Err(ConfirmError::ReadOnly(setting));
        }
        if let Some(refusal) = self.checks.first(CheckResult::Block) {
            return Err(ConfirmError::Blocked(refusal));
        }
        if !self.steps.is_empty() && typed != self.restore.name {
            return Err(ConfirmError::NotConfirmed(self.restore.name.clone()));
        }
        Ok(ConfirmedRestore(self))
    }
}

/// A plan that no check blocks, confirmed by the user, in read-write mode.
pub struct ConfirmedRestore<'a>(RestorePlan<'a>);

impl<'a> ConfirmedRestore<'a> {
    pub(super) fn into_parts(self) -> (&'a MemberRestore, RestoreChecks) {
        (self.0.restore, self.0.checks)
    }
}
