//! The exit codes of all commands.

use std::process::ExitCode;

use color_eyre::Report;
use serde::{Serialize, Serializer};

use crate::config::ConfigError;
use crate::dashboard::state::KeymapError;
use crate::etcd::discovery::DiscoveryError;
use crate::keys::KeysError;
use crate::kubectl::PluginError;
use crate::model::Severity;
use crate::ops::operations::restore::RestoreError;
use crate::ops::plan::planner::PlanError;
use crate::os::NeedsLinuxError;
use crate::recording::recorder::RecorderError;

/// Exit codes, as documented in `docs/reference/exit-codes.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Done,
    /// The command failed, possibly after some steps. The message says which.
    Failed,
    /// A safety check refused the change. Nothing was changed.
    Refused,
    /// A call was sent, and its result is not known.
    Unknown,
    Usage,
    Unreachable,
    /// `health`, `diagnose` and `upgrade-check` use the exit codes of monitoring plugins.
    Plugin(PluginStatus),
    /// Ended by a signal: 128 and its number.
    Signal(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum PluginStatus {
    Ok = 0,
    /// The cluster works, but something is wrong.
    Warning = 1,
    Critical = 2,
    /// The state is not known: wrong usage or settings, or etcdtop itself failed.
    Unknown = 3,
}

impl From<Severity> for PluginStatus {
    fn from(worst: Severity) -> Self {
        match worst {
            Severity::Note => Self::Ok,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

impl Exit {
    /// The code of a monitoring plugin after any error, because an error says nothing about the cluster.
    pub const PLUGIN_ERROR: Self = Self::Plugin(PluginStatus::Unknown);

    /// Returns the exit code for an error, by its type. An unknown type is a failure.
    pub fn from_error(error: &Report) -> Self {
        let is_usage = error.is::<ConfigError>()
            || error.is::<KeymapError>()
            || error.is::<NeedsLinuxError>()
            || matches!(error.downcast_ref(), Some(PluginError::Usage(_)))
            || error.downcast_ref().is_some_and(RestoreError::is_usage)
            || matches!(error.downcast_ref(), Some(RecorderError::Exists(_)));
        let is_refused = matches!(error.downcast_ref(), Some(PlanError::Impossible(_)))
            || matches!(error.downcast_ref(), Some(PluginError::Refused(_)))
            || matches!(error.downcast_ref(), Some(KeysError::NoDirectory(_)));
        let is_unreachable = error.is::<DiscoveryError>()
            || matches!(error.downcast_ref(), Some(PlanError::Unreachable(_)))
            || error.is::<PluginError>()
            || matches!(error.downcast_ref(), Some(KeysError::NoMember));
        if is_usage {
            Self::Usage
        } else if is_refused {
            Self::Refused
        } else if is_unreachable {
            Self::Unreachable
        } else {
            Self::Failed
        }
    }

    /// Returns the exit status of the process.
    pub const fn number(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Refused => 3,
            Self::Unknown => 5,
            Self::Usage => 2,
            Self::Unreachable => 4,
            Self::Plugin(found) => found as u8,
            Self::Signal(number) => 128 + number,
        }
    }

    /// The rank of an exit code. For several clusters, the highest rank wins.
    /// A known problem ranks above an unknown state.
    pub const fn rank(self) -> u8 {
        match self {
            Self::Done | Self::Plugin(PluginStatus::Ok) => 0,
            Self::Usage | Self::Plugin(PluginStatus::Unknown) => 1,
            Self::Refused | Self::Plugin(PluginStatus::Warning) => 2,
            Self::Unreachable | Self::Plugin(PluginStatus::Critical) => 3,
            Self::Failed => 4,
            Self::Unknown => 5,
            Self::Signal(_) => 6,
        }
    }

    pub fn worst(exits: impl IntoIterator<Item = Self>) -> Self {
        exits.into_iter().max_by_key(|e| e.rank()).unwrap_or(Self::Done)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.number())
    }
}

impl Serialize for Exit {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_u8(self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_exit_code_wins() {
        use Exit::{Done, Failed, Plugin as P, Refused, Signal, Unknown, Unreachable, Usage};
        for (exits, worst) in [
            (&[][..], 0),
            (&[Done, Usage, Done], 2),
            (&[Unreachable, Usage], 4),
            (&[Refused, Usage], 3),
            (&[Refused, Usage, Unreachable], 4),
            (&[Failed, Unreachable], 1),
            (&[Failed, Unknown, Refused], 5),
            (&[Signal(2), Unknown], 130),
            (&[P(PluginStatus::Ok), P(PluginStatus::Unknown)], 3),
            (&[P(PluginStatus::Unknown), P(PluginStatus::Warning), P(PluginStatus::Ok)], 1),
            (&[P(PluginStatus::Critical), P(PluginStatus::Unknown), P(PluginStatus::Warning)], 2),
        ] {
            assert_eq!(Exit::worst(exits.iter().copied()).number(), worst, "{exits:?}");
        }
    }
}
