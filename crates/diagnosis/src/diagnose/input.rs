//! What a caller hands to the diagnoser.

use std::sync::Arc;

use super::evidence::Sources;
use super::interruption::Interruption;
use super::notices::Notice;
use super::operations::OperationEvidence;
use crate::model::ClusterEvidence;

/// Everything that was read, without any correction.
#[derive(Clone, Debug, Default)]
pub struct Input<'a> {
    /// `None` if a dashboard has no new poll. It gets its last diagnosis again, with the notices of this input.
    pub evidence: Option<Arc<ClusterEvidence>>,
    pub purpose: Purpose,
    pub sources: Sources<'a>,
    /// `None` if the journal and the lock were not read.
    pub operations: Option<&'a OperationEvidence>,
    pub interruption: Option<&'a Interruption>,
    pub notices: &'a [Notice],
}

impl Input<'_> {
    pub fn new(evidence: Arc<ClusterEvidence>, purpose: Purpose) -> Self {
        Self { evidence: Some(evidence), purpose, ..Self::default() }
    }
}

/// Who reads the diagnosis. The rules are the same for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A command that waits no longer. No finding is delayed, and a member that has not responded yet counts
    /// as missing. Only the first evidence is added to the history.
    #[default]
    Check,
    /// Like `Check`, but for the whole observation: an unplanned problem that has ended is a warning.
    Report,
    /// The next poll of a series. A finding appears as its [`Onset`](super::Onset) says.
    Follow,
    /// Like `Follow`, with the changes of all findings.
    Watch,
    /// Like `Follow`, with events, the starts of the findings, and short names.
    Dashboard,
}

impl Purpose {
    pub(super) const fn is_series(self) -> bool {
        matches!(self, Self::Follow | Self::Watch | Self::Dashboard)
    }
}
