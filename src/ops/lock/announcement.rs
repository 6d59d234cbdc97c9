//! The facts about an operation that other processes read from the cluster lock, such as its progress.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::cluster::defragmentation::{Defragmentation, DefragmentationState};
use crate::model::cluster::stall_forecast::{ForecastSource, StallForecast};
use crate::model::{Bytes, MemberId, Sentence};
use crate::ops::journal::operation::{StepState, StepTime};
use crate::ops::outcome::{StepOutcome, StepStats};
use crate::ops::plan::{Step, StepAction};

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

    /// Returns what another tool would have announced.
    pub(crate) fn from_watched(watched: &Defragmentation) -> Self {
        let state = match watched.state {
            DefragmentationState::Running => AnnouncedState::Running,
            DefragmentationState::Done => AnnouncedState::Done,
            DefragmentationState::Unfinished => AnnouncedState::Missed,
        };
        Self {
            before: watched.before,
            after: watched.after,
            started_at: Some(watched.started_at()),
            duration_ms: if watched.is_running() { None } else { watched.stall.as_millis().try_into().ok() },
            ..Self::new(watched.member, state)
        }
    }

    /// Returns the step as the other process has it, without texts. `now` replaces an unknown start.
    pub(crate) fn to_step(self, now: Timestamp) -> (Step, StepState) {
        let Self { member, before, after, duration_ms, .. } = self;
        let stats = StepStats { before, after, took_ms: duration_ms, ..StepStats::default() };
        let step_state = match self.state {
            AnnouncedState::Pending => StepState::Pending,
            AnnouncedState::Running => StepState::Running(self.started_at.unwrap_or(now)),
            AnnouncedState::Done => StepState::Ended(StepOutcome::Done, stats),
            AnnouncedState::Missed => StepState::Ended(StepOutcome::Skipped(Sentence::default()), stats),
        };
        let step = Step::new(StepAction::Defragment { member }, Sentence::default(), String::new());
        let estimate = duration_ms.map(Duration::from_millis);
        let forecast =
            estimate.zip(self.source).map(|(time, source)| StallForecast { time, in_use: after, source });
        let fixed_estimate = if forecast.is_some() { None } else { estimate };
        (Step { fixed_estimate, forecast, before, after, ..step }, step_state)
    }

    /// Returns the times of the call, for the step with this index.
    pub(crate) fn time(self, step: usize) -> Option<StepTime> {
        let started_at = self.started_at?;
        let finished_at = match self.state {
            AnnouncedState::Running => None,
            _ => Some(started_at.checked_add(Duration::from_millis(self.duration_ms?)).ok()?),
        };
        Some(StepTime { step, started_at, finished_at })
    }
}
