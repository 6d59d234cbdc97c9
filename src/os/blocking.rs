//! Gives a time limit to a call that may hang, for example on a stalled disk.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use tokio::time::timeout;

use super::task::{BoxedResult, spawn_blocking};

/// State of work that may never return. Such work holds one thread, however often it is requested.
#[derive(Debug, Default)]
pub struct BlockingState<S>(Arc<tokio::sync::Mutex<S>>);

impl<S> Clone for BlockingState<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: Send + 'static> BlockingState<S> {
    pub fn new(state: S) -> Self {
        Self(Arc::new(state.into()))
    }

    /// Returns `None` after `limit`. The work then goes on in its thread.
    pub async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&mut S) -> T + Send + 'static,
    ) -> Option<T> {
        let finished = async {
            let mut state = Arc::clone(&self.0).lock_owned().await;
            spawn_blocking(move || work(&mut state)).await.ok()
        };
        timeout(limit, finished).await.ok()?
    }

    /// Like [`Self::run`], for a caller that is not async. It does not wait for earlier work.
    pub fn run_blocking<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&mut S) -> T + Send + 'static,
    ) -> Option<T> {
        let mut state = Arc::clone(&self.0).try_lock_owned().ok()?;
        let work = move || -> BoxedResult {
            let value = work(&mut state);
            // The caller may ask again as soon as it has the value.
            drop(state);
            Box::new(value)
        };
        Some(*run_in_thread(limit, Box::new(work))?.downcast().ok()?)
    }
}

/// A generic function would add a copy of the thread and channel code for each caller.
fn run_in_thread(limit: Duration, work: Box<dyn FnOnce() -> BoxedResult + Send>) -> Option<BoxedResult> {
    let (sender, result) = mpsc::channel();
    thread::Builder::new().spawn(move || drop(sender.send(work()))).ok()?;
    result.recv_timeout(limit).ok()
}

/// Does the same for a single call without a state.
pub fn call_with_timeout<T: Send + 'static>(
    limit: Duration,
    call: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    BlockingState::new(()).run_blocking(limit, |()| call())
}

/// Like [`call_with_timeout`], for a caller that is async.
pub async fn run_with_timeout<T: Send + 'static>(
    limit: Duration,
    call: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    BlockingState::new(()).run(limit, |()| call()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hung_read_times_out_and_no_second_one_starts() {
        let (calls, short) = (BlockingState::<u32>::default(), Duration::from_millis(5));
        let (release, hang) = mpsc::channel::<()>();
        assert_eq!(calls.run(short, move |_| hang.recv()).await, None);
        assert_eq!(calls.run(short, |calls| *calls += 1).await, None);
        drop(release);
        assert_eq!(calls.run(Duration::from_secs(600), |calls| *calls).await, Some(0));
    }

    #[test]
    fn hung_call_of_a_thread_times_out_and_no_second_one_starts() {
        let calls = BlockingState::new(7);
        let (_release, hang) = mpsc::channel::<()>();
        assert_eq!(calls.run_blocking(Duration::MAX, |calls| *calls), Some(7));
        assert_eq!(calls.run_blocking(Duration::MAX, |calls| *calls), Some(7));
        assert_eq!(calls.run_blocking(Duration::ZERO, move |_| hang.recv()), None);
        assert_eq!(calls.run_blocking(Duration::MAX, |calls| *calls), None);
    }
}
