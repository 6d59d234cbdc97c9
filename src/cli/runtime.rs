//! The async runtime of a command, and the signals that end it.

use std::time::Duration;

use color_eyre::Result;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep_until};

use crate::os::signals::{Signal, Signals, stop_job};

/// Timeout for a directory that is only needed for a warning. A network disk may hang.
pub const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a path that a save or a copy needs. An automount or a disk that spins up can take long.
pub const NEEDED_PATH_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command. Its own code runs on the calling thread and all tasks on two others, so that drawing, the
/// journal and polling do not wait for each other.
pub fn run_async<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    run_with_workers(2, command)
}

pub fn run_with_workers<T>(workers: usize, command: impl Future<Output = Result<T>>) -> Result<T> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(workers).enable_all().build()?;
    // Without the box, the runtime is compiled again for each command.
    let outcome = runtime.block_on(command.boxed_local());
    // A DNS query or a disk that hangs must not delay the exit.
    runtime.shutdown_background();
    outcome
}

/// Waits for a signal that ends the program, and returns its number. Ctrl-Z suspends the program meanwhile.
pub async fn wait_for_end(signals: &mut Signals) -> u8 {
    loop {
        match signals.next().await {
            Signal::Terminate(number) => return number,
            Signal::Suspend => drop(stop_job()),
            Signal::Continue => {}
        }
    }
}

/// As [`wait_for_end`], for a command that Ctrl-Z must not suspend.
pub async fn wait_for_end_without_suspend(signals: &mut Signals) -> u8 {
    loop {
        if let Signal::Terminate(number) = signals.next().await {
            return number;
        }
    }
}

/// The time at which a command must end.
#[derive(Clone, Copy)]
pub struct Deadline {
    pub at: Instant,
    pub timeout: Duration,
}

impl Deadline {
    pub fn time_left(self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }
}

pub fn deadline_after(timeout: Option<Duration>) -> Option<Deadline> {
    timeout.map(|timeout| Deadline { at: Instant::now() + timeout, timeout })
}

/// Waits for the deadline, or forever without one, and returns its timeout.
pub async fn wait_for_deadline(deadline: Option<Deadline>) -> Duration {
    let Some(deadline) = deadline else { return std::future::pending().await };
    sleep_until(deadline.at).await;
    deadline.timeout
}

pub enum Interruption {
    Signal(u8),
    Timeout(Duration),
}

/// Waits for `work`, the number of a signal or the deadline, whatever comes first.
pub async fn unless_interrupted<T>(
    signal: impl Future<Output = u8>,
    deadline: Option<Deadline>,
    work: impl Future<Output = T>,
) -> Result<T, Interruption> {
    tokio::select! {
        biased;
        number = signal => Err(Interruption::Signal(number)),
        limit = wait_for_deadline(deadline) => Err(Interruption::Timeout(limit)),
        done = work => Ok(done),
    }
}
