//! Measures the keys of a deletion before its dialog opens.

use tokio::task::JoinHandle;

use super::join;
use crate::dashboard::state::Message;
use crate::etcd::Dialer;
use crate::ops::delete::call::measure;
use crate::ops::delete::{DeleteSize, DeleteTarget};
use crate::poll::PollHandle;

#[derive(Default)]
pub(crate) struct DeleteMeasurement {
    target: Option<DeleteTarget>,
    task: Option<JoinHandle<Result<DeleteSize, String>>>,
}

impl DeleteMeasurement {
    pub(crate) fn start(&mut self, target: DeleteTarget, connection: Option<(PollHandle, Dialer)>) {
        // A key that is held down must not make etcd count many times at once.
        if self.target.replace(target.clone()).as_ref() == Some(&target) {
            return;
        }
        let task = tokio::spawn(async move {
            let (poll, dialer) = connection.ok_or("no member has responded yet")?;
            measure(&dialer, &poll, &target).await.map_err(|e| e.to_string())
        });
        if let Some(earlier) = self.task.replace(task) {
            earlier.abort();
        }
    }

    /// Never returns while nothing is measured.
    pub(crate) async fn next(&mut self) -> Option<Message> {
        let size = join(&mut self.task).await.unwrap_or_else(|e| Err(format!("internal error: {e}")));
        Some(Message::DeletionMeasured(self.target.take()?, size))
    }
}
