//! The only way to a [`Permit`] that allows to change a cluster: a plan that no check blocks, confirmed by
//! the user, in read-write mode.

use thiserror::Error;

use super::Plan;
use super::conditions::Refusal;
use crate::etcd::Permit;
use crate::model::Sentence;

/// Whether the settings allow changes to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessMode {
    ReadWrite,
    /// The text names the setting that forbids changes: `--read-only`, `context prod`.
    ReadOnly(String),
}

/// Why a plan may not run.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfirmError {
    #[error("etcdtop is read-only ({0}): to allow changes, use --read-only=false")]
    ReadOnly(String),
    #[error("{0}")]
    Blocked(Refusal),
    #[error("nothing to do: {0}")]
    NothingToDo(Sentence),
    #[error("type {0:?} to confirm")]
    NotConfirmed(String),
}

/// A plan that the user has confirmed.
#[derive(Debug)]
pub struct ConfirmedPlan(Plan);

impl ConfirmedPlan {
    pub const fn plan(&self) -> &Plan {
        &self.0
    }

    #[expect(clippy::disallowed_methods, reason = "the user has confirmed the plan")]
    pub(in crate::ops) const fn permit(&self) -> Permit {
        Permit::granted(self.0.cluster)
    }

    pub(in crate::ops) fn into_plan(self) -> Plan {
        self.0
    }
}

/// Returns why a plan cannot be confirmed at all.
pub fn refusal(plan: &Plan, mode: &AccessMode) -> Option<ConfirmError> {
    if let AccessMode::ReadOnly(setting) = mode
        && plan.is_exclusive()
    {
        return Some(ConfirmError::ReadOnly(setting.clone()));
    }
    if let Some(refusal) = plan.refusal() {
        return Some(ConfirmError::Blocked(refusal));
    }
    plan.steps.is_empty().then(|| ConfirmError::NothingToDo(Sentence::join(&plan.skipped, "; ")))
}

/// Confirms a plan. `typed` is the name that the user typed, if the plan requires one.
pub fn confirm(plan: Plan, mode: &AccessMode, typed: &str) -> Result<ConfirmedPlan, ConfirmError> {
    if let Some(refusal) = refusal(&plan, mode) {
        return Err(refusal);
    }
    if let Some(name) = plan.required_name().filter(|name| *name != typed.trim()) {
        return Err(ConfirmError::NotConfirmed(name.to_owned()));
    }
    Ok(ConfirmedPlan(plan))
}
