//! A journal in memory, and what else the tests of the engine look at.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;

use crate::ops::OperationEvent;
use crate::ops::journal::{JournalError, JournalLine, JournalWriter};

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

impl JournalWriter for SimJournal {
    fn append<'a>(&'a self, line: JournalLine<'a>) -> BoxFuture<'a, Result<(), JournalError>> {
        Box::pin(async move {
            let line = match line.event {
                None => "confirmed".into(),
                Some(OperationEvent::StepStarted { step, .. }) => format!("begins {step}"),
                Some(OperationEvent::StepAnswered { step, end, .. }) => format!("answered {step} {end:?}"),
                Some(OperationEvent::StepEnded { step, end, .. }) => {
                    format!("ended {step} {:?} {end:?}", line.action.unwrap())
                }
                Some(OperationEvent::Ended(end)) => format!("over {end:?}"),
                Some(other) => other.as_ref().to_owned(),
            };
            let mut log = self.log.lock().unwrap();
            log.journal.push(line);
            if self.max_entries.is_some_and(|max| log.journal.len() > max) {
                let reason = std::io::Error::other("no space left");
                return Err(JournalError::Io { path: "/journal".into(), reason });
            }
            Ok(())
        })
    }
}
