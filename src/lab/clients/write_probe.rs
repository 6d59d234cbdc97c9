//! Clients that put a key through each member at short intervals, to show what users of the cluster notice.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::load::permit;
use crate::etcd::{Dialer, EtcdError};
use crate::model::Endpoint;
use crate::os::task::TaskGroup;

/// State of the puts through one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteProbeState {
    pub works: bool,
    pub since: Option<Timestamp>,
    pub error: Option<String>,
}

/// The key is the name of the member.
pub type WriteProbeStates = BTreeMap<String, WriteProbeState>;

const PUT_INTERVAL: Duration = Duration::from_millis(100);

/// The clients stop when this value is dropped.
#[derive(Debug)]
pub(crate) struct WriteProbes {
    pub(crate) states: watch::Receiver<WriteProbeStates>,
    _tasks: TaskGroup,
}

impl WriteProbes {
    pub(crate) fn start(dialer: &Dialer, members: impl Iterator<Item = (String, Endpoint)>) -> Self {
        let states = watch::Sender::new(WriteProbeStates::new());
        let tasks =
            members.map(|(name, endpoint)| write_through(name, endpoint, dialer.clone(), states.clone()));
        Self { states: states.subscribe(), _tasks: tasks.collect() }
    }
}

async fn write_through(
    name: String,
    endpoint: Endpoint,
    dialer: Dialer,
    states: watch::Sender<WriteProbeStates>,
) {
    let key = format!("lab/pulse/{name}");
    let mut open = None;
    let mut ticks = interval(PUT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let result = async {
            let connection = match open.take() {
                Some(connection) => connection,
                None => dialer.connect(&endpoint).await?,
            };
            connection.put(&permit(), &key, b"pulse").await?;
            // After an error, the next put uses a new connection.
            open = Some(connection);
            Ok::<_, EtcdError>(())
        };
        let result = result.await;
        states.send_modify(|states| {
            let state = states.entry(name.clone()).or_default();
            if state.works != result.is_ok() || state.since.is_none() {
                state.since = Some(Timestamp::now());
            }
            state.works = result.is_ok();
            state.error = result.err().map(|e| e.to_string());
        });
    }
}
