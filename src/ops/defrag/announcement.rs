//! The progress of a rolling defragmentation, which the cluster lock shows to other processes.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::{Bytes, MemberId};
use crate::ops::engine::state::Engine;
use crate::ops::engine_api::ClusterApi;
use crate::ops::event::OperationEvent;
use crate::ops::journal::JournalWriter;
use crate::ops::operation::{StepState, StepTime};
use crate::ops::outcome::{StepOutcome, StepStats};
use crate::ops::plan::{Step, StepAction, Subject};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TurnState {
    Pending,
    Running,
    Done,
    /// The step was skipped, or has failed.
    Missed,
}

/// The defragmentation of one member. It has no text, because any client can write the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTurn {
    pub member: MemberId,
    pub state: TurnState,
    /// The db size before the step.
    pub before: Option<Bytes>,
    /// The db size after the step, or the expected one.
    pub after: Option<Bytes>,
    pub started_at: Option<Timestamp>,
    /// The duration of the call in milliseconds, or the expected one.
    pub ms: Option<u64>,
}

impl MemberTurn {
    pub(in crate::ops) const fn new(member: MemberId, state: TurnState) -> Self {
        Self { member, state, before: None, after: None, started_at: None, ms: None }
    }

    fn pending(step: &Step) -> Option<Self> {
        let ms = step.estimate.as_ref().map(Duration::as_millis).and_then(|ms| ms.try_into().ok());
        let turn = Self::new(step.action.defragmented_member()?, TurnState::Pending);
        Some(Self { before: step.before, after: step.after, ms, ..turn })
    }

    /// Returns the step as the other process has it, without texts. `now` replaces an unknown start.
    pub(crate) fn to_step(self, now: Timestamp) -> (Step, StepState) {
        let Self { member, before, after, ms, .. } = self;
        let stats = StepStats { before, after, took_ms: ms, ..StepStats::default() };
        let state = match self.state {
            TurnState::Pending => StepState::Pending,
            TurnState::Running => StepState::Running(self.started_at.unwrap_or(now)),
            TurnState::Done => StepState::Ended(StepOutcome::Done, stats),
            TurnState::Missed => StepState::Ended(StepOutcome::Skipped(String::new()), stats),
        };
        let step =
            Step::new(StepAction::Defragment { member }, Subject::Unknown, String::new(), String::new());
        (Step { before, after, estimate: ms.map(Duration::from_millis), ..step }, state)
    }

    /// Returns the times of the call, for the step with this index.
    pub(crate) fn time(self, step: usize) -> Option<StepTime> {
        let started_at = self.started_at?;
        let finished_at = match self.state {
            TurnState::Running => None,
            _ => Some(started_at.checked_add(Duration::from_millis(self.ms?)).ok()?),
        };
        Some(StepTime { step, started_at, finished_at })
    }
}

impl<C: ClusterApi, J: JournalWriter, F: FnMut(OperationEvent) + Send> Engine<C, J, F> {
    /// Shows `title` to other processes. `state` is that of the current step.
    pub(in crate::ops) async fn announce(&mut self, title: &str, state: TurnState) {
        let started_at = (state == TurnState::Running).then(|| self.cluster.now());
        self.announced_at = started_at;
        let current = MemberTurn::pending(self.step()).map(|turn| MemberTurn { state, started_at, ..turn });
        let mut turns = self.ended_turns.clone();
        turns.extend(current.into_iter().chain(self.pending().iter().filter_map(MemberTurn::pending)));
        self.cluster.announce_step(title, &turns).await;
    }

    /// Shows the result of a defragmentation to other processes at once, because the next step may have to wait.
    pub(in crate::ops) async fn end_turn(&mut self, outcome: &StepOutcome, stats: &StepStats) {
        let started_at = self.announced_at.take().filter(|_| stats.before.is_some());
        let Some(member) = self.step().action.defragmented_member() else { return };
        let is_done = matches!(outcome, StepOutcome::Done | StepOutcome::NotNeeded(_));
        let state = if is_done { TurnState::Done } else { TurnState::Missed };
        let StepStats { before, after, took_ms: ms, .. } = *stats;
        self.ended_turns.push(MemberTurn { member, state, before, after, started_at, ms });
        let Some(next) = self.pending().first().filter(|_| is_done) else { return };
        let title = format!("waiting to {}", next.title);
        let mut turns = self.ended_turns.clone();
        turns.extend(self.pending().iter().filter_map(MemberTurn::pending));
        self.cluster.announce_step(&title, &turns).await;
    }
}
