//! Errors in the settings.

use std::fmt::Display;
use std::path::PathBuf;

use thiserror::Error;

use super::origin::Sourced;
use crate::model::endpoint::EndpointError;
use crate::model::{LongMessage, Sentence};

/// A setting, or a file that it names, cannot be used. The text contains the reason and the remedy.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The text can quote a line feed from a file, so it is printed as one line.
    #[error("{0}")]
    Invalid(String),
    /// Like `Invalid`, for a text that can have a command.
    #[error("{0}")]
    Usage(Sentence),
    #[error("{0}")]
    SeveralEtcds(LongMessage),
}

impl ConfigError {
    /// A certificate, key or password file cannot be used.
    pub(super) fn file(setting: &str, file: &Sourced<PathBuf>, reason: impl Display) -> Self {
        Self::Invalid(format!("{setting} {} ({}): {reason}", file.value.display(), file.origin))
    }
}

/// Reason why the text of a flag or a setting is not a valid value. The message does not name the setting.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ValueError {
    #[error("{0:?} is not a duration; examples: 500ms, 5s, 1m30s")]
    NotDuration(String),
    #[error("{0:?} is not a size; examples: 16MiB, 1.5GiB")]
    NotSize(String),
    #[error("{0:?} is too large")]
    TooLarge(String),
    #[error("{0}")]
    Invalid(&'static str),
    #[error("must be {} or {last}", .others.join(", "))]
    UnknownChoice { others: Vec<String>, last: String },
    #[error("{}", .0.advice())]
    Endpoint(EndpointError),
    #[error("{0}")]
    EndpointInList(EndpointError),
    #[error("{}", .0.reason)]
    MetricsUrl(EndpointError),
    #[error(r#"write label matchers, such as 'cluster="prod",job=~"etcd.*"'"#)]
    NotSelector,
}
