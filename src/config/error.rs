//! Errors in the settings.

use std::fmt::Display;
use std::path::PathBuf;

use thiserror::Error;

use super::origin::Sourced;

/// A setting, or a file that it names, cannot be used. The text contains the reason and the remedy.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

impl ConfigError {
    /// A certificate, key or password file cannot be used.
    pub(super) fn file(setting: &str, file: &Sourced<PathBuf>, reason: impl Display) -> Self {
        Self(format!("{setting} {} ({}): {reason}", file.value.display(), file.origin))
    }
}
