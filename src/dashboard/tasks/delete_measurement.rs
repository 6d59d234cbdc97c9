//! Measures the keys of a deletion before its dialog opens.

use color_eyre::eyre::{OptionExt, Result};

use super::runtime::join;
use crate::dashboard::state::Message;
use crate::etcd::Dialer;
use crate::ops::operations::delete::call::measure;
use crate::ops::operations::delete::{DeleteSize, DeleteTarget};
use crate::os::task::{Task, spawn};
use crate::poll::PollHandle;

#[derive(Default)]
pub(crate) struct DeleteMeasurement {
    target: Option<DeleteTarget>,
    task: Option<Task<Result<DeleteSize>>>,
}

impl DeleteMeasurement {
    pub(crate) fn start(&mut self, target: DeleteTarget, connection: Option<(PollHandle, Dialer)>) {
        // A key that is held down must not make etcd count many times at once.
        if self.target.replace(target.clone()).as_ref() == Some(&target) {
            return;
        }
        let task = spawn(async move {
            let (poll, dialer) = connection.ok_or_eyre("no member has responded yet")?;
            Ok(measure(&dialer, &poll, &target).await?)
        });
        if let Some(earlier) = self.task.replace(task) {
            earlier.abort();
        }
    }

    /// Never returns while nothing is measured.
    pub(crate) async fn next(&mut self) -> Option<Message> {
        let size = join(&mut self.task).await;
        let target = self.target.take()?;
        Some(match size {
            Ok(Ok(size)) => Message::DeletionMeasured(target, size),
            Ok(Err(e)) => Message::NotMeasured(target, e.to_string()),
            Err(e) => Message::NotMeasured(target, format!("internal error: {e}")),
        })
    }
}
