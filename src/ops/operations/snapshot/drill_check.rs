//! The restore drill of `--verify drill`. It runs on the partial file, before that replaces an older snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::os::programs;
use crate::sandbox::drill::{DrillError, DrillReport, drill};
use crate::snapshot::{Snapshot, SnapshotMetadata, Verification};

const CANCEL_INTERVAL: Duration = Duration::from_millis(100);

/// How the drill of a new snapshot has ended. Each text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillOutcome {
    Passed(DrillReport),
    /// This host lacks the programs or the space. That says nothing about the snapshot.
    NotRun(String),
    /// The drill has started, and has not passed. The snapshot replaces no file, and is not copied.
    Failed(String),
}

/// Stores the result in `metadata`, which must be that of a full verification. Blocks its thread.
pub(super) fn run(
    snapshot: Snapshot,
    metadata: &mut SnapshotMetadata,
    is_cancelled: &AtomicBool,
    warn: impl Fn(&str),
) -> Option<DrillOutcome> {
    let status = metadata.status.as_ref()?;
    let drilling = Box::pin(drill(Arc::new(snapshot), status, programs::etcdtop().ok(), warn));
    let result = Handle::current().block_on(async {
        // A dropped drill stops its processes and removes its directory.
        tokio::select! {
            biased;
            () = wait_until_set(is_cancelled) => None,
            result = drilling => Some(result),
        }
    });
    Some(match result {
        Some(Ok(report)) => {
            metadata.verified = Verification::Drill;
            metadata.last_drill_at = Some(jiff::Timestamp::now());
            DrillOutcome::Passed(report)
        }
        Some(Err(e @ DrillError::DataDiffers { .. })) => {
            metadata.verified = Verification::DrillFailed;
            DrillOutcome::Failed(e.to_string())
        }
        Some(Err(e)) if e.may_be_fault_of_file() => DrillOutcome::Failed(e.to_string()),
        Some(Err(e)) => DrillOutcome::NotRun(e.to_string()),
        None => DrillOutcome::Failed("a signal or --timeout has stopped it".into()),
    })
}

async fn wait_until_set(flag: &AtomicBool) {
    while !flag.load(Ordering::Relaxed) {
        sleep(CANCEL_INTERVAL).await;
    }
}
