//! A journal in memory, and what else the tests of the engine look at.

use std::sync::{Arc, Mutex};

use jiff::Timestamp;

use crate::model::RecordMark;
use crate::ops::engine::event::OperationEvent;
use crate::ops::journal::{JournalError, JournalWriter};
use crate::ops::plan::{Plan, PlanId, Step};

#[derive(Default)]
pub(crate) struct SimLog {
    pub(crate) defragmented: Vec<usize>,
    /// Calls that were dangerous or not allowed when they were sent.
    pub(crate) violations: Vec<String>,
    /// The lines that the engine has tried to write.
    pub(crate) journal: Vec<String>,
    pub(crate) calls: Vec<usize>,
}

pub(crate) struct SimJournal {
    pub(crate) log: Arc<Mutex<SimLog>>,
    /// Entries until the disk is full.
    pub(crate) max_entries: Option<usize>,
}

impl SimJournal {
    fn append(&self, line: String) -> Result<(), JournalError> {
        let mut log = self.log.lock().unwrap();
        log.journal.push(line);
        if self.max_entries.is_some_and(|max| log.journal.len() > max) {
            let reason = std::io::Error::other("no space left");
            return Err(JournalError::Io { path: "/journal".into(), reason });
        }
        Ok(())
    }
}

impl JournalWriter for SimJournal {
    async fn write_plan(
        &mut self,
        _: Timestamp,
        _: &Plan,
        _: &str,
        _: Option<RecordMark>,
    ) -> Result<(), JournalError> {
        self.append("confirmed".into())
    }

    async fn write_event(
        &mut self,
        _: Timestamp,
        _: &PlanId,
        steps: &[Step],
        event: &OperationEvent,
    ) -> Result<(), JournalError> {
        self.append(match event {
            OperationEvent::Waiting { .. }
            | OperationEvent::Instructed { .. }
            | OperationEvent::Reordered(_) => return Ok(()),
            OperationEvent::StepStarted { step, .. } => format!("begins {step}"),
            OperationEvent::StepAnswered { step, end, .. } => format!("answered {step} {end:?}"),
            OperationEvent::StepEnded { step, end, .. } => {
                format!("ended {step} {:?} {end:?}", steps[*step].action)
            }
            OperationEvent::Ended(end) => format!("over {end:?}"),
        })
    }
}
