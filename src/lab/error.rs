//! Errors of labs and restore drills.

use std::fmt::Display;

use thiserror::Error;

#[derive(Debug, Error)]
pub enum LabError {
    /// A program is missing, or another user can change it.
    #[error("{0}")]
    Program(std::io::Error),
    /// etcd is missing, or there is a problem with a directory, a port or a process.
    #[error("{0}")]
    Host(String),
    /// A member did not start to respond.
    #[error("lab: {member} did not become ready: {reason}\n{log}")]
    NotReady {
        member: String,
        reason: String,
        /// Last lines of the member's log.
        log: String,
    },
    /// The data of a member could not be restored.
    #[error("lab: {0}")]
    Restore(String),
    /// The restored etcd has other data than the snapshot, so the snapshot is damaged.
    #[error("the restored etcd has {0}")]
    DataDiffers(String),
}

impl LabError {
    pub(super) fn host<E: Display>(what: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self::Host(format!("lab: {what}: {error}"))
    }
}

/// The coach shows the error of a fault or an action as text.
pub(super) type ActionResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Reason why an action of the user failed. Scenarios recognise mistakes by the variant. The text is for the user.
#[derive(Clone, Debug, Error)]
pub enum ActionError {
    /// A member exited right after its start.
    #[error("{0}")]
    MemberExited(String),
    /// etcd refused to promote a learner that has not caught up.
    #[error("{0}")]
    LearnerLags(String),
    #[error("{0}")]
    Other(String),
}

impl ActionError {
    pub(super) fn from_boxed(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        error.downcast().map_or_else(|other| Self::Other(other.to_string()), |known| *known)
    }

    /// etcdctl reports the reason of etcd only as text.
    pub(super) fn from_promotion(output: String) -> Self {
        if output.contains("in sync with leader") { Self::LearnerLags(output) } else { Self::Other(output) }
    }
}
