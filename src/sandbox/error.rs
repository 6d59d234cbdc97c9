//! Errors of temporary processes and their files.

use std::error::Error;

use crate::host::binaries::BinariesError;

pub(super) const MAX_MEMBERS: usize = 9;

/// Why a sandbox cannot be started or changed. The message can have several lines.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    #[error(transparent)]
    Binaries(#[from] BinariesError),
    /// A program is missing, or another user can change it.
    #[error("{0}")]
    Program(std::io::Error),
    #[error("cannot make a scratch directory: {0}. Set TMPDIR to a directory on a local disk")]
    Scratch(std::io::Error),
    /// A problem with a directory, a port or a process.
    #[error("lab: {what}: {reason}")]
    Host { what: String, reason: Box<dyn Error + Send + Sync> },
    #[error("lab: {0} members are not possible: use 1 to {MAX_MEMBERS}")]
    TooManyMembers(usize),
    #[error("this lab uses no certificates")]
    NoCertificates,
    /// `log` has the last lines of the member's log.
    #[error("lab: {member} did not become ready: {reason}\n{log}")]
    NotReady { member: String, reason: String, log: String },
}

impl SandboxError {
    /// Returns a function for `map_err` that puts `what` in front of the error.
    pub(crate) fn host<E: Error + Send + Sync + 'static>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        move |error| Self::Host { what: what.into(), reason: Box::new(error) }
    }
}
