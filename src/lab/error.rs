//! Errors of lab actions and injected faults.

use crate::etcd::EtcdError;
use crate::host::binaries::BinariesError;
use crate::host::child::ChildError;
use crate::sandbox::SandboxError;

pub(super) type ActionResult<T = ()> = Result<T, ActionError>;

/// Why an action or a fault failed. Scenarios recognise mistakes by the variant. The text is for the user.
#[derive(Debug, thiserror::Error)]
pub enum ActionError {
    /// `action` is a text such as `was restarted`.
    #[error("{name} {action} and exited immediately: {reason}")]
    MemberExited { name: String, action: String, reason: String },
    /// etcd refused to promote a learner that has not caught up.
    #[error(transparent)]
    LearnerLags(ChildError),
    #[error("{0} is not running")]
    NotRunning(String),
    #[error("{0} is already running")]
    AlreadyRunning(String),
    #[error("no member {0} in the member list")]
    NotListed(String),
    #[error("{0} does not become the leader")]
    NotElected(String),
    #[error("{member} did not become healthy again: {reason}")]
    Unhealthy { member: String, reason: String },
    #[error("timed out waiting until {0}")]
    Timeout(&'static str),
    /// The lab is not in the state that the action needs.
    #[error("{0}")]
    Impossible(&'static str),
    /// A command of etcdtop itself has failed, and has reported this reason.
    #[error("{0}")]
    Etcdtop(String),
    #[error(transparent)]
    Child(#[from] ChildError),
    #[error(transparent)]
    Etcd(#[from] EtcdError),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Binaries(#[from] BinariesError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl ActionError {
    /// etcdctl reports the reason of etcd only as text.
    pub(super) fn from_promotion(error: Self) -> Self {
        match error {
            Self::Child(ChildError::Failed { last_line }) if last_line.contains("in sync with leader") => {
                Self::LearnerLags(ChildError::Failed { last_line })
            }
            other => other,
        }
    }
}
