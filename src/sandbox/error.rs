//! Errors of temporary processes and their files.

use std::error::Error;

use crate::host::binaries::BinariesError;
use crate::model::{LongMessage, Part};

pub(super) const MAX_MEMBERS: usize = 9;

/// Why a sandbox cannot be started or changed.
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
    #[error("{member} has exited: {reason}")]
    Exited { member: String, reason: String },
    /// `log` has the last lines of the member's log.
    #[error("{}", not_ready(member, reason, log))]
    NotReady { member: String, reason: String, log: String },
}

impl SandboxError {
    /// Returns a function for `map_err` that puts `what` in front of the error.
    pub(crate) fn host<E: Error + Send + Sync + 'static>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        move |error| Self::Host { what: what.into(), reason: Box::new(error) }
    }

    /// Returns `None` if the message has one line.
    pub(crate) fn long_message(&self) -> Option<LongMessage> {
        match self {
            Self::Binaries(BinariesError::Missing(message)) => Some(message.clone()),
            Self::NotReady { member, reason, log } => Some(not_ready(member, reason, log)),
            _ => None,
        }
    }
}

fn not_ready(member: &str, reason: &str, log: &str) -> LongMessage {
    let lines = log.lines().map(|line| Part::Words(line.into())).collect();
    LongMessage { first_line: format!("lab: {member} did not become ready: {reason}"), lines }
}
