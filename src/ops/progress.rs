//! How far an operation is: sizes, times and estimates of its steps.
//! The command line and the dashboard use it. No I/O.
//!
//! The expected duration is the time so far, plus the rest of each step that is not over, plus 0.5 s for each.
//! If an unfinished step has no estimate, the duration is unknown.
//! In the progress bar, each step that takes time has the same share. A step counts at most 90% until it ends.
//!
//! Example: of three defragmentations of 4 s each, one is done, and one has run for 2 s.
//! The bar shows 50%, and 2.5 s + 4.5 s = 7 s are left.

use std::time::Duration;

use jiff::Timestamp;

use super::Progress;
use super::journal::operation::{Operation, StepState};
use super::journal::other_operation::OtherOperation;
use super::lock::announcement::{AnnouncedState, AnnouncedStep};
use super::outcome::{StepOutcome, StepStats};
use super::plan::StepAction;
use super::plan::rows::PlanRow;
use crate::model::cluster::defragmentation::{Defragmentation, DefragmentationState};
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::units::time_between;
use crate::model::{Bytes, ClusterView, MemberId, MemberState, Sentence};

/// Between two steps the engine waits for two polls that meet its condition.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// A running step must not look finished.
const MAX_RUNNING_SHARE: f64 = 0.9;

#[derive(Clone, Debug)]
pub struct StepProgress {
    pub action: StepAction,
    pub state: StepState,
    /// The db size before a defragmentation.
    pub before: Option<Bytes>,
    /// The db size after a defragmentation, or the expected one.
    pub after: Option<Bytes>,
    /// When the call was sent, and when it was over. A running call lasts until now.
    pub span: Option<[Timestamp; 2]>,
    /// The expected duration of the call. A mere guess gives `None`.
    pub estimate: Option<Duration>,
    pub forecast: Option<StallForecast>,
    /// Its call got no response, and its member is not defragmenting now. The span can include an outage.
    pub is_call_lost: bool,
}

impl StepProgress {
    const fn new(action: StepAction, state: StepState) -> Self {
        Self {
            action,
            state,
            before: None,
            after: None,
            span: None,
            estimate: None,
            forecast: None,
            is_call_lost: false,
        }
    }

    fn from_row(row: &PlanRow<'_>, state: &StepState) -> Self {
        let step = row.step;
        let (before, after) = match state {
            _ if step.action.defragmented_member().is_none() => (None, None),
            StepState::Ended(_, measured) => (measured.before.or(step.before), measured.after),
            _ => (step.before, row.expected_size()),
        };
        let estimate = if is_instant(&step.action) { Some(Duration::ZERO) } else { step.fixed_estimate };
        Self {
            before,
            after,
            estimate,
            forecast: step.forecast,
            ..Self::new(step.action.clone(), state.clone())
        }
    }

    fn from_announced(step: &AnnouncedStep, now: Timestamp) -> Self {
        let AnnouncedStep { member, before, after, started_at, .. } = *step;
        let time = step.duration_ms.map(Duration::from_millis);
        let ended = started_at.zip(time).and_then(|(from, time)| Some([from, from.checked_add(time).ok()?]));
        let (state, span) = match step.state {
            AnnouncedState::Pending => (StepState::Pending, None),
            AnnouncedState::Running => {
                (StepState::Running(started_at.unwrap_or(now)), started_at.map(|from| [from, now.max(from)]))
            }
            AnnouncedState::Done => (ended_elsewhere(true, time), ended),
            AnnouncedState::Missed => (ended_elsewhere(false, time), ended),
        };
        let forecast =
            time.zip(step.source).map(|(time, source)| StallForecast::from_time(time, after, source));
        Self {
            before,
            after,
            span,
            estimate: time,
            forecast,
            ..Self::new(StepAction::Defragment { member }, state)
        }
    }

    fn from_watched(step: &Defragmentation, now: Timestamp) -> Self {
        let Defragmentation { member, before, after, stall, .. } = *step;
        let from = step.started_at();
        let (state, to) = match step.state {
            DefragmentationState::Running => (StepState::Running(from), now.max(from)),
            state => (
                ended_elsewhere(state == DefragmentationState::Done, Some(stall)),
                from.checked_add(stall).unwrap_or(from),
            ),
        };
        Self { before, after, span: Some([from, to]), ..Self::new(StepAction::Defragment { member }, state) }
    }

    /// Returns how long the call has run.
    fn time(&self) -> Option<Duration> {
        self.span.map(|[from, to]| time_between(from, to))
    }

    /// Returns what a finished defragmentation says about the other members.
    fn measurement(&self) -> Option<StallForecast> {
        let StepState::Ended(StepOutcome::Done, stats) = &self.state else { return None };
        Some(StallForecast::from_step(Duration::from_millis(stats.took_ms?), self.after?))
    }

    /// Until a defragmentation has ended, its expected size is the size in use now.
    fn update_forecast(
        &mut self,
        view: Option<&ClusterView>,
        is_compaction_left: bool,
        finished: &[StallForecast],
    ) {
        let Some(member) = self.action.defragmented_member().filter(|_| !self.is_ended()) else { return };
        if let Some(status) = view.and_then(|view| view.member(member)?.status.as_ref()) {
            // A poll can have the new size before the step has ended.
            self.before = status.db_size.max(self.before);
            self.after = if is_compaction_left { None } else { status.db_size_in_use };
        }
        let forecast = match (self.forecast, self.estimate, self.after) {
            (Some(forecast), ..) => forecast,
            // Another tool has no plan.
            (None, None, Some(in_use)) => StallForecast::from_size(in_use),
            _ => return,
        };
        let forecast = forecast.update(self.after, finished);
        // A single number would make a range look exact.
        self.estimate = forecast.is_measured().then_some(forecast.time);
    }

    /// Returns how long it is expected to take until the next step can start.
    fn left(&self) -> Option<Duration> {
        let left = match self.state {
            StepState::Ended(..) => return Some(Duration::ZERO),
            StepState::Settling(..) => Duration::ZERO,
            StepState::Running(_) => self.estimate?.saturating_sub(self.time()?),
            StepState::Pending => self.estimate?,
        };
        // The estimates of a damaged recording can be very long.
        Some(left.saturating_add(SETTLE_TIME))
    }

    /// Returns whether the step is still running, clearly after its expected end.
    fn is_overdue(&self) -> bool {
        const TOLERANCE: Duration = Duration::from_secs(2);
        matches!(self.state, StepState::Running(_))
            && self.estimate.is_some_and(|estimate| self.time() > Some(estimate.saturating_add(TOLERANCE)))
    }

    /// `progress` is that of the running step.
    fn share(&self, progress: Progress) -> f64 {
        let share = match (&self.state, progress) {
            (StepState::Pending, _) => 0.0,
            (StepState::Ended(..), _) => return 1.0,
            (StepState::Settling(..), _) | (_, Progress::Verifying | Progress::RemovingKeys) => 1.0,
            (_, Progress::Bytes { done, of, .. }) => of.map_or(0.0, |of| done.share_of(of)),
            (_, Progress::Keys { done, of }) => Bytes(done).share_of(Bytes(of)),
            (_, Progress::Unknown) => match (self.time(), self.estimate) {
                (Some(time), Some(estimate)) => time.as_secs_f64() / estimate.as_secs_f64().max(0.1),
                _ => 0.0,
            },
        };
        share.min(MAX_RUNNING_SHARE)
    }

    pub const fn is_ended(&self) -> bool {
        matches!(self.state, StepState::Ended(..))
    }

    pub const fn is_done(&self) -> bool {
        matches!(self.state, StepState::Ended(StepOutcome::Done | StepOutcome::NotNeeded(_), _))
    }

    /// A member does not respond while it is defragmented.
    fn stall_span(&self) -> Option<[Timestamp; 2]> {
        self.action.defragmented_member()?;
        let [from, to] = self.span.filter(|_| !self.is_call_lost)?;
        if let StepState::Ended(_, StepStats { stall_ms: Some(millis), .. }) = self.state {
            return Some([to.checked_sub(Duration::from_millis(millis.into())).ok()?, to]);
        }
        Some([from, to])
    }

    pub fn silence(&self) -> Option<Duration> {
        if let StepState::Ended(_, StepStats { stall_ms: Some(millis), .. }) = self.state {
            return Some(Duration::from_millis(millis.into()));
        }
        self.stall_span().and_then(|_| self.time())
    }

    pub fn reclaimed(&self) -> Option<Bytes> {
        Some(self.before?.saturating_sub(self.after?))
    }
}

#[derive(Clone, Debug)]
pub struct OperationProgress {
    pub steps: Vec<StepProgress>,
    pub started_at: Timestamp,
    /// The time counts until now, or until the end of the operation.
    pub elapsed: Duration,
    /// The whole operation is expected to take this long. It is `None` if the duration of a step is unknown.
    expected: Option<Duration>,
    pub is_running: bool,
    /// How far the running step is.
    progress: Progress,
}

impl OperationProgress {
    /// Without a `view`, the sizes are those of the plan.
    pub fn new(operation: &Operation, view: Option<&ClusterView>, now: Timestamp) -> Self {
        let ended_at = operation.end.as_ref().map(|(_, at)| *at);
        let mut steps: Vec<_> =
            operation.rows().map(|(row, state)| StepProgress::from_row(&row, state)).collect();
        for (index, step) in steps.iter_mut().enumerate() {
            let Some(time) = operation.times.iter().find(|time| time.step == index) else { continue };
            step.span =
                Some([time.started_at, time.finished_at.or(ended_at).unwrap_or(now).max(time.started_at)]);
            let member = step.action.member().and_then(|id| view?.member(id));
            let is_stalled = member.is_some_and(|m| m.state == MemberState::Defragmenting);
            step.is_call_lost = match &step.state {
                StepState::Pending => false,
                StepState::Running(_) => operation.has_lost_call() && !is_stalled,
                StepState::Settling(_, took_ms) | StepState::Ended(_, StepStats { took_ms, .. }) => {
                    took_ms.is_none()
                }
            };
            if let (StepAction::Snapshot { .. }, StepState::Running(_)) = (&step.action, &step.state)
                && let Progress::Bytes { of: Some(size), per_second: Some(rate), .. } = operation.progress
                && rate.0 > 0
            {
                step.estimate = Duration::try_from_secs_f64(size.as_f64() / rate.as_f64()).ok();
            }
        }
        let mut progress = Self::from_steps(steps, view, operation.started_at(), ended_at, now);
        progress.progress = operation.progress;
        if progress.is_running && operation.has_lost_call() {
            progress.expected = None;
        }
        progress
    }

    /// Returns the progress of the defragmentations of another process. The result is `None` if it has none.
    pub fn of_other(other: &OtherOperation, view: &ClusterView, now: Timestamp) -> Option<Self> {
        let announced = &other.announcement.defragmentations;
        if announced.is_empty() {
            return None;
        }
        let steps = announced.iter().map(|step| StepProgress::from_announced(step, now)).collect();
        Some(Self::from_steps(steps, Some(view), other.since.unwrap_or(now).min(now), None, now))
    }

    /// Returns the progress of another tool. Its next steps are unknown.
    pub fn of_watched(
        run: &[Defragmentation],
        ended_at: Option<Timestamp>,
        view: &ClusterView,
        now: Timestamp,
    ) -> Self {
        let steps = run.iter().map(|step| StepProgress::from_watched(step, now)).collect();
        let started_at = run.iter().map(Defragmentation::started_at).fold(view.at, Timestamp::min);
        Self::from_steps(steps, Some(view), started_at, ended_at, now)
    }

    fn from_steps(
        mut steps: Vec<StepProgress>,
        view: Option<&ClusterView>,
        started_at: Timestamp,
        ended_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        let finished: Vec<_> = steps.iter().filter_map(StepProgress::measurement).collect();
        let mut is_compaction_left = false;
        for step in &mut steps {
            step.update_forecast(view, is_compaction_left, &finished);
            is_compaction_left |= matches!(step.action, StepAction::Compact { .. }) && !step.is_ended();
        }
        let elapsed = time_between(started_at, ended_at.unwrap_or(now));
        let is_running = ended_at.is_none();
        let mut expected = Some(elapsed);
        if is_running {
            expected = steps.iter().try_fold(elapsed, |sum, step| Some(sum.saturating_add(step.left()?)));
        }
        Self { steps, started_at, elapsed, expected, is_running, progress: Progress::Unknown }
    }

    /// Returns `None` if unknown, or if the operation takes longer than expected.
    pub fn left(&self) -> Option<Duration> {
        if self.steps.iter().any(StepProgress::is_overdue) {
            return None;
        }
        self.expected?.checked_sub(self.elapsed).filter(|left| *left >= Duration::from_secs(1))
    }

    /// Returns the progress between 0 and 1.
    /// Each step that takes time has the same share, so that a new estimate changes little.
    pub fn share(&self) -> f64 {
        let mut sum = 0.0;
        let mut count = 0.0;
        for step in self.steps.iter().filter(|step| !is_instant(&step.action)) {
            sum += step.share(self.progress);
            count += 1.0;
        }
        sum / f64::max(count, 1.0)
    }

    /// Returns the defragmentation of a member, and its number from 1.
    pub fn defragmentation_of(&self, member: Option<MemberId>) -> Option<(usize, &StepProgress)> {
        (1..).zip(self.defragmentations()).find(|(_, step)| step.action.member() == member)
    }

    /// Returns from when to when a member did not respond because of its defragmentation.
    pub fn stall_of(&self, member: MemberId) -> Option<[Timestamp; 2]> {
        self.defragmentation_of(Some(member))?.1.stall_span()
    }

    pub fn defragmentations(&self) -> impl Iterator<Item = &StepProgress> {
        self.steps.iter().filter(|s| s.action.defragmented_member().is_some())
    }

    pub fn reclaimed(&self) -> Bytes {
        let done = self.defragmentations().filter(|s| s.is_done());
        Bytes(done.filter_map(StepProgress::reclaimed).fold(0_u64, |sum, b| sum.saturating_add(b.0)))
    }

    /// Returns what the whole operation will reclaim.
    /// The result is `None` if that is unknown, such as before a compaction.
    pub fn reclaimable(&self) -> Option<Bytes> {
        // A skipped step reclaims nothing.
        let mut counted = self.defragmentations().filter(|s| !s.is_ended() || s.after.is_some());
        counted.try_fold(0_u64, |sum, s| Some(sum.saturating_add(s.reclaimed()?.0))).map(Bytes)
    }

    /// Returns the member that did not respond for the longest time. The result is `None` if a stall is unknown.
    pub fn longest_silence(&self) -> Option<(Duration, MemberId)> {
        if self.defragmentations().any(|step| step.is_call_lost) {
            return None;
        }
        let silences = self.defragmentations().filter_map(|s| Some((s.silence()?, s.action.member()?)));
        silences.max_by_key(|(silence, _)| *silence)
    }
}

/// Returns whether the step is over as soon as the members have agreed on it.
const fn is_instant(action: &StepAction) -> bool {
    matches!(action, StepAction::MoveLeader { .. } | StepAction::Disarm { .. } | StepAction::TestWrite { .. })
}

/// Another process or tool tells no reason for a step that is not done.
fn ended_elsewhere(is_done: bool, time: Option<Duration>) -> StepState {
    let outcome = if is_done { StepOutcome::Done } else { StepOutcome::Skipped(Sentence::default()) };
    let took_ms = time.and_then(|time| time.as_millis().try_into().ok());
    StepState::Ended(outcome, StepStats { took_ms, ..StepStats::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{running_defrag, test_time};

    #[test]
    fn very_long_estimates_of_a_recording_do_not_overflow() {
        let mut operation = running_defrag();
        for (step, _) in &mut operation.steps {
            step.fixed_estimate = Some(Duration::MAX);
            step.forecast = None;
        }
        let progress = OperationProgress::new(&operation, None, test_time());
        assert_eq!(progress.expected, Some(Duration::MAX));
    }
}
