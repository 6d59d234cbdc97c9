//! Errors of labs and restore drills.

use std::fmt::Display;

use thiserror::Error;

#[derive(Debug, Error)]
pub enum LabError {
    /// No etcd, or a problem with a folder, a port or a process.
    #[error("{0}")]
    Host(String),
    /// A member did not start to respond.
    #[error("lab: {member} did not become ready: {reason}\n{log}")]
    NotReady {
        member: String,
        reason: String,
        /// The last lines of its log.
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

/// The result of a fault or an action. The coach shows the error as text.
pub(super) type ActionResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
