//! What all readers of this host share: how often they read, for which row, and the limit for a read that
//! hangs.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::model::{Endpoint, MemberId, MemberView};

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) type RowKey = (Endpoint, Option<MemberId>);

pub(crate) fn key_of(m: &MemberView) -> Option<RowKey> {
    Some((m.endpoint.clone()?, m.id))
}

/// The purpose of this host's values decides how often they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostDemand {
    Findings,
    Plan,
    /// The plan changes or restarts members.
    MemberPlan,
    /// The values are on screen.
    Screen,
    /// The log, or its slow requests, are on screen.
    Log,
}

/// State of work that may never return. Such work holds one thread, however often it is requested.
#[derive(Debug, Default)]
pub(crate) struct BlockingState<S>(Arc<tokio::sync::Mutex<S>>);

impl<S> Clone for BlockingState<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: Send + 'static> BlockingState<S> {
    pub(crate) fn new(state: S) -> Self {
        Self(Arc::new(state.into()))
    }

    pub(crate) async fn run<T: Send + 'static>(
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hung_read_times_out_and_no_second_one_starts() {
        let (calls, short) = (BlockingState::<u32>::default(), Duration::from_millis(5));
        let (release, hang) = std::sync::mpsc::channel::<()>();
        assert_eq!(calls.run(short, move |_| hang.recv()).await, None);
        assert_eq!(calls.run(short, |calls| *calls += 1).await, None);
        drop(release);
        assert_eq!(calls.run(Duration::from_secs(600), |calls| *calls).await, Some(0));
    }
}
