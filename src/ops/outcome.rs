//! How operations and their steps end. The journal and recordings store these types.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::operations::perf::report::PerfReport;
use super::operations::snapshot::drill_check::DrillOutcome;
use super::plan::{Step, StepAction};
use crate::model::cluster::hashes::HashCheck;
use crate::model::units::{latency, short_duration};
use crate::model::{Bytes, Sentence, Severity, V2Store, sentence};
use crate::snapshot::{HeldSnapshot, UnheldLoss};

/// How a step ended. Each text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepOutcome {
    Done,
    /// The step was not done, or only in part.
    Failed(Sentence),
    /// The step may have been done: the response was lost, and polling the members did not show it.
    Unknown(Sentence),
    /// Nothing was sent, because a condition was not met.
    Skipped(Sentence),
    /// Nothing was sent, because there was nothing left to do.
    NotNeeded(Sentence),
}

/// How an operation ended. Each text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationOutcome {
    Done,
    #[serde(rename = "stopped")]
    StoppedByUser(StopPoint),
    /// A condition before or after a step was not met.
    CheckFailed(Sentence),
    Failed(Sentence),
    Unknown(Sentence),
}

impl OperationOutcome {
    pub const fn severity(&self) -> Severity {
        match self {
            Self::Done => Severity::Note,
            Self::StoppedByUser(_) => Severity::Warning,
            Self::CheckFailed(_) | Self::Failed(_) | Self::Unknown(_) => Severity::Critical,
        }
    }

    pub fn describe(&self) -> Sentence {
        let result = match self {
            Self::Done => return "done".into(),
            Self::StoppedByUser(_) | Self::CheckFailed(_) => "stopped",
            Self::Failed(_) => "failed",
            Self::Unknown(_) => "outcome unknown",
        };
        sentence!("{result}: {}", self.reason())
    }

    /// Returns why the operation is not done. It is empty for [`Self::Done`].
    pub(crate) fn reason(&self) -> Sentence {
        match self {
            Self::Done => Sentence::default(),
            Self::StoppedByUser(StopPoint { cause, place }) => sentence!("{cause}, {}", place),
            Self::CheckFailed(reason) | Self::Failed(reason) | Self::Unknown(reason) => reason.clone(),
        }
    }
}

impl fmt::Display for OperationOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe().fmt(f)
    }
}

/// Returns a line such as `defragment m1: done, 1.28 GiB to 281 MiB, 2.1 s`.
pub fn step_line(step: &Step, end: &StepOutcome, stats: &StepStats) -> Sentence {
    let duration = stats.took_ms.map(|ms| latency(Duration::from_millis(ms)));
    let (result, before_note) = match (end, duration) {
        (StepOutcome::Done, duration) => {
            let sizes = match (&step.action, stats.before, stats.after) {
                (StepAction::Defragment { .. }, Some(before), Some(after)) => {
                    format!("{before} to {after}, ")
                }
                _ => String::new(),
            };
            (sentence!("done, {sizes}{}", duration.as_deref().unwrap_or("confirmed by polling")), ": ")
        }
        (StepOutcome::Failed(reason), Some(time)) => (sentence!("failed after {time}: {}", reason), "; "),
        (StepOutcome::Failed(reason), None) => (sentence!("failed: {}", reason), "; "),
        (StepOutcome::Unknown(reason), _) => {
            return sentence!("{}: outcome unknown: {}", &step.title, reason);
        }
        (StepOutcome::Skipped(reason) | StepOutcome::NotNeeded(reason), _) => {
            return sentence!("{}: {}", &step.title, reason);
        }
    };
    let line = sentence!("{}: {}", &step.title, result);
    Sentence::join([&line].into_iter().chain(&stats.note), before_note)
}

impl StepOutcome {
    pub const fn severity(&self) -> Severity {
        match self {
            Self::Done | Self::NotNeeded(_) => Severity::Note,
            Self::Skipped(_) | Self::Unknown(_) => Severity::Warning,
            Self::Failed(_) => Severity::Critical,
        }
    }

    /// Returns a word such as `skipped`, and the reason if there is one.
    pub const fn describe(&self) -> (&'static str, Option<&Sentence>) {
        match self {
            Self::Done => ("done", None),
            Self::NotNeeded(reason) => ("not needed", Some(reason)),
            Self::Skipped(reason) => ("skipped", Some(reason)),
            Self::Unknown(reason) => ("unknown", Some(reason)),
            Self::Failed(reason) => ("failed", Some(reason)),
        }
    }
}

/// What a step has measured or produced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepStats {
    /// The db size before the step.
    pub before: Option<Bytes>,
    /// The db size after the step.
    pub after: Option<Bytes>,
    /// Duration of the call in milliseconds; none if the response was lost.
    pub took_ms: Option<u64>,
    /// The part of `took_ms` in which a non-blocking defragmentation has stalled its member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_ms: Option<u32>,
    pub note: Option<Sentence>,
    /// The note before the cause of NOSPACE was added to it.
    #[serde(skip)]
    pub note_without_cause: Option<Box<Sentence>>,
    /// A snapshot was saved to this file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<PathBuf>,
    /// The snapshot has shown a data loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Box<HeldSnapshot>>,
    #[serde(skip)]
    pub unheld_loss: Option<Box<UnheldLoss>>,
    /// The directory had no snapshot of the cluster, so it could not show a data loss.
    #[serde(skip)]
    pub is_first_snapshot: bool,
    /// The member that has sent the snapshot had no leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_leader: bool,
    /// What the v2 API has shown at the time of the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub v2_store: Option<V2Store>,
    #[serde(skip)]
    pub drill: Option<Box<DrillOutcome>>,
    /// What had filled the db, according to the snapshot of a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nospace_cause: Option<Box<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hashes: Option<HashCheck>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub perf: Option<Box<PerfReport>>,
}

impl StepStats {
    pub(in crate::ops) fn with_note(note: impl Into<Sentence>) -> Self {
        Self { note: Some(note.into()), ..Self::default() }
    }
}

/// Why an operation is asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    User,
    CtrlC,
    /// The time that `--timeout` gives the whole command.
    Timeout(Duration),
    /// The terminal was closed, or a signal ended the program. The operation can be resumed.
    ProgramEnds,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User => f.write_str("by the user"),
            Self::CtrlC => f.write_str("ctrl-c was pressed"),
            Self::Timeout(timeout) => write!(f, "timed out after {} (--timeout)", short_duration(*timeout)),
            Self::ProgramEnds => f.write_str("etcdtop received a signal to exit"),
        }
    }
}

/// Why and where an operation was stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopPoint {
    pub cause: StopReason,
    /// Position relative to a step, such as `before defragment m2`.
    pub place: Sentence,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::journal::history::PastOperation;

    #[test]
    fn stored_stop_is_resumable_only_if_the_program_ended() {
        for (reason, is_resumable) in [
            (StopReason::User, false),
            (StopReason::CtrlC, false),
            (StopReason::Timeout(Duration::from_secs(5)), false),
            (StopReason::ProgramEnds, true),
        ] {
            let end = OperationOutcome::StoppedByUser(StopPoint { cause: reason, place: "before m2".into() });
            let stored = serde_json::to_string(&end).unwrap();
            let past =
                PastOperation { end: serde_json::from_str(&stored).unwrap(), ..PastOperation::default() };
            assert_eq!(past.is_resumable(), is_resumable, "{stored}");
        }
    }
}
