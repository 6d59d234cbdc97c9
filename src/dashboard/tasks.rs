//! Background work of the dashboard. Each task runs beside the event loop, so that no key waits for a member, a disk or a resolver.

use std::future::pending;

use tokio::task::{JoinError, JoinHandle};

pub(super) mod delete_measurement;
pub(super) mod endpoint_lookup;
pub(super) mod fleet_poller;
pub(crate) mod host_clock;
pub(super) mod key_tasks;
pub(super) mod lease_reader;
pub(super) mod lock_reader;
pub(super) mod look_back;
pub(super) mod operation_runner;
pub(super) mod past_reader;
pub(super) mod prometheus_fleet;
mod prometheus_thread;
pub(super) mod replay_thread;
pub(crate) mod session_recorder;
pub(super) mod snapshot_tasks;

/// Waits for a task and forgets it. Never returns while there is none.
pub(super) async fn join<T>(task: &mut Option<JoinHandle<T>>) -> Result<T, JoinError> {
    let Some(running) = task else { return pending().await };
    let result = running.await;
    *task = None;
    result
}
