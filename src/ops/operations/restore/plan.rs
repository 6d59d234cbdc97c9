//! The plan of a restore. It is the only way to a [`ConfirmedRestore`], which a restore needs to start.

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use crate::host::data::restore::RestoreStage;
use crate::ops::plan::CheckResult;
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::guard::AccessMode;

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
        let mut steps = Vec::new();
        if restore.stage == RestoreStage::NotPrepared {
            steps.push(Self::Prepare);
        }
        if replaces && moves_pods {
            steps.push(Self::StopPods);
        }
        if replaces {
            steps.push(Self::Replace);
        }
        if starts {
            steps.extend([Self::StartEtcd, Self::StartOtherPods]);
        }
        steps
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
    is_dry_run: bool,
}

impl<'a> RestorePlan<'a> {
    /// Runs the checks.
    pub async fn new(restore: &'a MemberRestore, mode: AccessMode, is_dry_run: bool) -> Self {
        let mut checks = RestoreChecks::new(restore).await;
        checks.check_read_only(&mode, is_dry_run);
        checks.add_postponed(restore);
        Self { restore, steps: RestoreAction::remaining(restore), checks, is_dry_run }
    }

    pub fn steps(&self) -> &[RestoreAction] {
        &self.steps
    }

    pub const fn checks(&self) -> &RestoreChecks {
        &self.checks
    }

    /// `ask` gets the user's confirmation for the member with this name, or returns why there is none.
    /// The user is not asked if a check blocks, or if an earlier run has done all steps.
    pub fn confirm(
        self,
        ask: impl FnOnce(&str, &RestoreChecks) -> Result<(), String>,
    ) -> RestoreDecision<'a> {
        if let Some(reason) = self.checks.first(CheckResult::Block) {
            return RestoreDecision::Blocked(reason, self.checks.into());
        }
        if !self.steps.is_empty()
            && let Err(reason) = ask(&self.restore.name, &self.checks)
        {
            return RestoreDecision::NotConfirmed(reason);
        }
        // Read-only mode does not block a dry run, so a dry run must never start.
        if self.is_dry_run {
            RestoreDecision::DryRun
        } else {
            RestoreDecision::Confirmed(ConfirmedRestore(self).into())
        }
    }
}

/// Whether a restore may start.
pub enum RestoreDecision<'a> {
    Confirmed(Box<ConfirmedRestore<'a>>),
    /// A check refuses the restore. The caller needs the checks to undo what an earlier run has done.
    Blocked(Refusal, Box<RestoreChecks>),
    NotConfirmed(String),
    DryRun,
}

/// A plan that no check blocks, in read-write mode. The user has confirmed it, unless it has no steps.
pub struct ConfirmedRestore<'a>(RestorePlan<'a>);

impl<'a> ConfirmedRestore<'a> {
    pub(super) fn into_parts(self) -> (&'a MemberRestore, Vec<RestoreAction>, RestoreChecks) {
        (self.0.restore, self.0.steps, self.0.checks)
    }
}
