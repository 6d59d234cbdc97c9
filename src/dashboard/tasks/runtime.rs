//! Starts background work, and waits for its results.

use std::future::pending;

use color_eyre::eyre::OptionExt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinError;

use crate::os::task::Task;
use crate::prometheus::PrometheusError;

/// Starts `work`, which sends its results. It is cancelled when the receiver is dropped.
/// If it cannot start, there is no result.
///
/// On the runtime of the dashboard, a large response would delay the polls, and members would look slow.
pub(super) fn start_prometheus_thread<T: Send + 'static>(
    work: impl AsyncFnOnce(&UnboundedSender<T>) + Send + 'static,
) -> UnboundedReceiver<T> {
    let (results, receiver) = unbounded_channel();
    let spawned = std::thread::Builder::new().name("prometheus".into()).spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
        runtime.block_on(async {
            tokio::select! {
                () = work(&results) => {}
                () = results.closed() => {}
            }
        });
    });
    if let Err(error) = spawned {
        tracing::warn!("no thread for Prometheus: {error}");
    }
    receiver
}

/// Waits for the only result of some work, and forgets the receiver. Never returns while there is none.
pub(super) async fn receive<T>(
    receiver: &mut Option<UnboundedReceiver<Result<T, PrometheusError>>>,
) -> color_eyre::Result<T> {
    let Some(results) = receiver else { return pending().await };
    let result = results.recv().await;
    *receiver = None;
    Ok(result.ok_or_eyre("Prometheus was not read because of an internal error")??)
}

/// Waits for a task and forgets it. Never returns while there is none.
pub(crate) async fn join<T: 'static>(task: &mut Option<Task<T>>) -> Result<T, JoinError> {
    let Some(running) = task else { return pending().await };
    let result = running.await;
    *task = None;
    result
}
