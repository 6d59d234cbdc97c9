//! The facts about an operation that other processes read from the cluster lock, such as its progress.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::cluster::stall_forecast::ForecastSource;
use crate::model::{Bytes, MemberId};
use crate::ops::plan::Step;

/// The part of the lock that other processes decide on. It has no text, because any client can write it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Announcement {
    /// Whether the operation changes the member list.
    /// It then waits for the user, and puts no load on the cluster.
    pub is_member_operation: bool,
    pub has_compaction: bool,
    /// The defragmentations of the operation, in their order.
    pub defragmentations: Vec<AnnouncedStep>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnnouncedState {
    Pending,
    Running,
    Done,
    /// The step was skipped, or has failed.
    Missed,
}

/// The defragmentation of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnouncedStep {
    pub member: MemberId,
    pub state: AnnouncedState,
    /// The db size before the step.
    pub before: Option<Bytes>,
    /// The db size after the step, or the expected one.
    pub after: Option<Bytes>,
    pub started_at: Option<Timestamp>,
    /// The duration of the call in milliseconds, or the expected one.
    pub duration_ms: Option<u64>,
    /// What the expected duration is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<ForecastSource>,
}

impl AnnouncedStep {
    pub(in crate::ops) const fn new(member: MemberId, state: AnnouncedState) -> Self {
        Self { member, state, before: None, after: None, started_at: None, duration_ms: None, source: None }
    }

    pub(in crate::ops) fn pending(step: &Step) -> Option<Self> {
        let duration_ms = step.estimate().and_then(|time| time.as_millis().try_into().ok());
        let announced = Self::new(step.action.defragmented_member()?, AnnouncedState::Pending);
        let source = step.forecast.map(|forecast| forecast.source);
        Some(Self { before: step.before, after: step.after, duration_ms, source, ..announced })
    }
}
