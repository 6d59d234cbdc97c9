//! Starts tasks on the runtime.
//!
//! Tokio compiles its task code again for each type of future and of result. These functions box both, so
//! that their callers share one copy.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::task::{JoinError, JoinHandle, JoinSet};

pub(super) type BoxedResult = Box<dyn Any + Send>;

/// The result of a task. As in tokio, the task goes on if this is dropped.
#[derive(Debug)]
pub struct Task<T> {
    handle: JoinHandle<BoxedResult>,
    result: PhantomData<fn() -> T>,
}

#[expect(clippy::disallowed_methods, reason = "the future is boxed")]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
    let work = work.map(|result| -> BoxedResult { Box::new(result) });
    Task { handle: tokio::spawn(work.boxed()), result: PhantomData }
}

#[expect(clippy::disallowed_methods, reason = "the function is boxed")]
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    let work: Box<dyn FnOnce() -> BoxedResult + Send> = Box::new(|| Box::new(work()));
    Task { handle: tokio::task::spawn_blocking(work), result: PhantomData }
}

impl<T> Task<T> {
    pub fn abort(&self) {
        self.handle.abort();
    }

    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.handle.poll_unpin(context).map_ok(|result| match result.downcast() {
            Ok(result) => *result,
            Err(_) => unreachable!("the task was started with this type"),
        })
    }
}

/// Tasks without results. They are cancelled when the group is dropped.
#[derive(Debug, Default)]
pub struct TaskGroup(JoinSet<()>);

impl TaskGroup {
    pub fn of(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self::from_iter([work])
    }

    pub fn spawn(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(work.boxed());
    }

    pub fn abort_all(&mut self) {
        self.0.abort_all();
    }

    /// Cancels the tasks, and waits for their ends.
    pub async fn shutdown(&mut self) {
        self.0.shutdown().await;
    }
}

impl<F: Future<Output = ()> + Send + 'static> FromIterator<F> for TaskGroup {
    fn from_iter<I: IntoIterator<Item = F>>(tasks: I) -> Self {
        Self(tasks.into_iter().map(FutureExt::boxed).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn task_gives_its_result_its_panic_or_its_cancellation() {
        assert_eq!(spawn(async { "text" }).await.unwrap(), "text");
        assert_eq!(spawn_blocking(|| Box::new(7)).await.unwrap(), Box::new(7));
        assert!(spawn_blocking::<()>(|| panic!("in a test")).await.unwrap_err().is_panic());
        let endless = spawn(pending::<()>());
        endless.abort();
        assert!(endless.await.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn dropped_group_cancels_its_tasks() {
        let (sender, receiver) = oneshot::channel::<()>();
        drop(TaskGroup::of(async move {
            let _kept = sender;
            pending::<()>().await;
        }));
        assert!(receiver.await.is_err());
    }
}
