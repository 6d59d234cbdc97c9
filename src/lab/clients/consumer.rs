//! A client that watches the keys of the lab. It can sleep and continue later from its last revision.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::etcd::Dialer;
use crate::etcd::lab_client::{LabWatch, LabWatchEvent};
use crate::lab::view::WatcherView;
use crate::model::Endpoint;
use crate::os::task::TaskGroup;

/// The light load writes below this prefix.
const PREFIX: &str = "lab/";

/// The client stops when this value is dropped.
#[derive(Debug)]
pub(crate) struct WatchClient {
    /// While the client sleeps, it has no connection.
    pub(crate) awake: watch::Sender<bool>,
    pub(crate) view: watch::Receiver<WatcherView>,
    _task: TaskGroup,
}

impl WatchClient {
    pub(crate) fn start(dialer: Dialer, endpoint: Endpoint) -> Self {
        let awake = watch::Sender::new(true);
        let sender = watch::Sender::new(WatcherView { next_revision: 1, paused: false, cancelled_at: None });
        let view = sender.subscribe();
        let task = watch_keys(dialer, endpoint, awake.subscribe(), sender);
        Self { awake, view, _task: TaskGroup::of(task) }
    }
}

async fn watch_keys(
    dialer: Dialer,
    endpoint: Endpoint,
    mut awake: watch::Receiver<bool>,
    view: watch::Sender<WatcherView>,
) {
    loop {
        view.send_modify(|v| v.paused = !*awake.borrow());
        if awake.wait_for(|awake| *awake).await.map(drop).is_err() {
            return;
        }
        view.send_modify(|v| v.paused = false);
        let next = view.borrow().next_revision;
        let Ok(mut watch) = LabWatch::from(&dialer, &endpoint, PREFIX, next).await else {
            sleep(Duration::from_millis(200)).await;
            continue;
        };
        loop {
            tokio::select! {
                biased;
                _ = async { awake.wait_for(|awake| !*awake).await.map(drop) } => break,
                event = watch.next() => match event {
                    LabWatchEvent::UpTo(_, revision) => {
                        view.send_modify(|v| v.next_revision = v.next_revision.max(revision.0 + 1));
                    }
                    // A client would have to read all keys again, and never sees the events between.
                    LabWatchEvent::Compacted(at) => {
                        view.send_modify(|v| v.cancelled_at = Some(at));
                        return;
                    }
                    LabWatchEvent::Ended => {
                        sleep(Duration::from_millis(200)).await;
                        break;
                    }
                }
            }
        }
    }
}
