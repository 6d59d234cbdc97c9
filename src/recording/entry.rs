//! The entries of a recording: everything that the dashboard received from outside.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::frame::kind;
use crate::model::ClusterView;
use crate::model::coach::CoachView;
use crate::model::hashes::HashCheck;
use crate::model::keys::KeyReport;
use crate::ops::operation::Operation;
use crate::ops::operation_history::OperationHistory;
use crate::ops::{OperationEvent, Progress};
use crate::snapshot::{FolderListing, FolderSpace};

/// Only the newest operations of the journal are recorded: it can cover years.
const MAX_JOURNAL_OPERATIONS: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordingMeta {
    /// The version of etcdtop.
    pub etcdtop: String,
    /// The name of the context. Without one it is empty, and the name of the cluster comes from its id.
    pub name: String,
    /// The endpoints that the user gave, in short. It is empty if a context selects the cluster.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub endpoints: String,
    /// The source of the endpoints: flag, environment, context or file.
    pub origin: String,
    /// The reason, if the dashboard was read-only.
    pub read_only: Option<String>,
    pub lab: bool,
    /// The poll interval; 0 if unknown.
    pub interval_ms: u64,
    /// Messages about the configuration.
    pub notices: Vec<String>,
    /// The snapshot folder.
    pub snapshots: PathBuf,
    /// The key of test writes.
    pub proof_key: String,
    pub anonymised: bool,
    /// Only in an anonymised copy: what was missing in the original recording.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
}

impl RecordingMeta {
    /// The default is 1 s.
    pub const fn interval(&self) -> Duration {
        match self.interval_ms {
            0 => Duration::from_secs(1),
            ms => Duration::from_millis(ms),
        }
    }
}

/// What the user did at the dashboard, if no other entry shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserAction {
    /// Stop the operation after the current step.
    Stop,
    /// Start a hash check. Only in old recordings: now it is an operation.
    #[serde(rename = "compare")]
    HashCheck,
    /// Verify this snapshot.
    Verify(PathBuf),
    /// Change the poll interval, in milliseconds.
    #[serde(rename = "pace")]
    PollInterval(u64),
}

#[derive(Clone, Debug, PartialEq)]
pub enum RecordingEntry {
    /// The first entry of each recording.
    Meta(Box<RecordingMeta>),
    View(Arc<ClusterView>),
    /// An operation has started, or was running when the recording started.
    Started(Box<Operation>),
    Operation(OperationEvent),
    /// The progress of the current step.
    Progress(Progress),
    /// Why an operation could not be started.
    Refused(String),
    Journal(Box<OperationHistory>),
    /// The contents and the free space of the snapshot folder.
    Listed(Result<FolderListing, String>, Result<FolderSpace, String>),
    /// A verified snapshot and its damages.
    Verified(PathBuf, Vec<String>),
    /// The result of a hash check.
    Compared(Result<HashCheck, String>),
    Coach(Box<CoachView>),
    Keys(KeyReport),
    UserAction(UserAction),
    /// The last entry of a complete recording.
    End,
}

impl RecordingEntry {
    /// Returns the kind and the JSON value. A view is always a [`kind::FULL_VIEW`]; the encoder turns it into a delta.
    pub fn to_json(&self) -> serde_json::Result<(u8, Value)> {
        use serde_json::to_value;
        Ok(match self {
            Self::Meta(meta) => (kind::META, to_value(meta)?),
            Self::View(view) => (kind::FULL_VIEW, to_value(view.as_ref())?),
            Self::Started(operation) => (kind::STARTED, to_value(operation)?),
            Self::Operation(event) => (kind::OPERATION, to_value(event)?),
            Self::Progress(progress) => (kind::PROGRESS, to_value(progress)?),
            Self::Refused(reason) => (kind::REFUSED, to_value(reason)?),
            Self::Journal(history) => {
                let mut value = to_value(history)?;
                if let Some(all) = value["operations"].as_array_mut() {
                    all.drain(..all.len().saturating_sub(MAX_JOURNAL_OPERATIONS));
                }
                (kind::JOURNAL, value)
            }
            Self::Listed(listing, space) => (kind::LISTED, to_value((listing, space))?),
            Self::Verified(path, damages) => (kind::VERIFIED, to_value((path, damages))?),
            Self::Compared(result) => (kind::COMPARED, to_value(result)?),
            Self::Coach(view) => (kind::COACH, to_value(view)?),
            Self::UserAction(action) => (kind::USER_ACTION, to_value(action)?),
            Self::Keys(report) => (kind::KEYS, to_value(report)?),
            Self::End => (kind::END, Value::Null),
        })
    }

    /// Returns `None` for an unknown kind, which a later version has written.
    pub fn from_json(kind: u8, value: Value) -> serde_json::Result<Option<Self>> {
        use serde_json::from_value;
        Ok(Some(match kind {
            kind::META => Self::Meta(from_value(value)?),
            kind::FULL_VIEW | kind::DELTA => Self::View(from_value(value)?),
            kind::STARTED | kind::STARTED_1_2 => Self::Started(from_value(value)?),
            kind::OPERATION | kind::OPERATION_1_2 => Self::Operation(from_value(value)?),
            kind::PROGRESS | kind::PROGRESS_1_2 => Self::Progress(from_value(value)?),
            kind::REFUSED => Self::Refused(from_value(value)?),
            kind::JOURNAL => Self::Journal(from_value(value)?),
            kind::LISTED => from_value(value).map(|(listing, space)| Self::Listed(listing, space))?,
            kind::VERIFIED => from_value(value).map(|(path, damages)| Self::Verified(path, damages))?,
            kind::COMPARED => Self::Compared(from_value(value)?),
            kind::COACH => Self::Coach(from_value(value)?),
            kind::USER_ACTION => Self::UserAction(from_value(value)?),
            kind::KEYS => Self::Keys(from_value(value)?),
            kind::END => Self::End,
            _ => return Ok(None),
        }))
    }

    /// Only views have a time of their own.
    pub fn at(&self) -> Option<Timestamp> {
        match self {
            Self::View(view) => Some(view.at),
            _ => None,
        }
    }
}
