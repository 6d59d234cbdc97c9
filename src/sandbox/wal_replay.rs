//! Applies the writes that only the WAL of a member has to a copy of its db, with a private etcd.
//!
//! etcd commits its db every 100 ms, so after a power cut the last writes are only in the WAL.
//! A plain copy with `--force-new-cluster` would connect to the old peers as the old member, drop the last
//! acknowledged writes, and let leases expire. A learner would not start. So:
//!
//! 1. etcdutl restores the db as one of three members of a sandbox. It knows nothing of the old members.
//! 2. Its WAL gets the entries that the db lacks, and then the removal of the third member.
//! 3. Only this member starts. It applies the entries, and never has a leader, so no lease expires.
//! 4. Without a leader, it serves no client. The copy is complete when the removal is in its db.

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::drill::{DrillError, READY_TIMEOUT, check_free_space, find_reason, restore};
use crate::host::binaries::Binaries;
use crate::host::data::directory::DataDir;
use crate::model::text::printable;
use crate::model::{Bytes, RaftIndex};
use crate::os::activity::Activity;
use crate::os::{mounts, programs};
use crate::sandbox::{self, Sandbox, SandboxError, SandboxOptions};
use crate::snapshot::{
    Damage, DirectoryError, RESTORE_WAL_SIZE, Snapshot, SnapshotError, SnapshotStatus, VerifyDepth, WalError,
    append_writes, stored_members, verify_file,
};

const MEMBERS: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const ETCD_FLAGS: [&str; 4] = [
    // The alarms of the old cluster are in the WAL, and decide which puts fail.
    "--quota-backend-bytes=-1",
    // etcd stores a lease with at least 1.5 election timeouts. With these, each lease keeps its TTL.
    "--heartbeat-interval=100",
    "--election-timeout=500",
    // The default of 3.4 is not JSON.
    "--logger=zap",
];

/// Why the entries of a WAL were not applied. The files of the member are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum WalReplayError {
    #[error(transparent)]
    NoSpace(DirectoryError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Restore(#[from] DrillError),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("the private etcd has exited: {0}")]
    Exited(String),
    #[error("timed out waiting for the private etcd")]
    Timeout,
    #[error("the private etcd has written a damaged db: {0}")]
    Damaged(Damage),
}

/// Returns a verified copy of `db` that also has the entries of `wal` after `applied`, except `skipped`.
/// The copy has no name on the disk, so nothing is left when this process ends.
pub async fn replay_wal(
    db: &Snapshot,
    wal: &Path,
    applied: RaftIndex,
    skipped: &[RaftIndex],
    binaries: Binaries,
    etcdutl: &Path,
) -> Result<(Snapshot, SnapshotStatus), WalReplayError> {
    let _activity = Activity::new("a private etcd replays the WAL");
    mounts::check(&std::env::temp_dir())?;
    let needed = Bytes(db.size().0.saturating_add(RESTORE_WAL_SIZE.0));
    check_free_space(&sandbox::temp_dir(), needed, "a copy of the data").map_err(WalReplayError::NoSpace)?;
    let launcher = programs::etcdtop()?;
    let mut cluster = Sandbox::new(&SandboxOptions {
        members: MEMBERS,
        launcher: Some(launcher.clone()),
        binaries: Some(binaries),
        is_private: true,
        extra_args: ETCD_FLAGS.map(String::from).into(),
        ..SandboxOptions::default()
    })?;
    let own = &cluster.members()[0];
    let data = DataDir { path: cluster.directory().join(&own.name) };
    restore(db, own, etcdutl, Some(&launcher)).await?;
    let members = stored_members(&Snapshot::open(&data.database())?).map_err(WalReplayError::Damaged)?;
    let other = members.iter().find(|m| m.name.raw() != own.name);
    let other = other.ok_or_else(|| io::Error::other("etcdutl has stored no members"))?;
    append_writes(wal, applied, skipped, &data.wal(), other.id)?;

    cluster.restart(0)?;
    let deadline = Instant::now() + READY_TIMEOUT + db.size().max_work_time();
    while !has_applied_removal(&data) {
        if !cluster.is_running(0) {
            return Err(WalReplayError::Exited(describe_exit(&cluster.log_end(0))));
        }
        if Instant::now() > deadline {
            return Err(WalReplayError::Timeout);
        }
        sleep(POLL_INTERVAL).await;
    }
    cluster.kill(0);

    let copy = Snapshot::open(&data.database())?;
    let report = verify_file(&copy, VerifyDepth::Full)?;
    match report.damages.into_iter().next() {
        Some(damage) => Err(WalReplayError::Damaged(damage)),
        None => Ok((copy, report.status)),
    }
}

/// A read can fail while etcd writes the file.
fn has_applied_removal(data: &DataDir) -> bool {
    let Ok(db) = Snapshot::open(&data.database()) else { return false };
    stored_members(&db).is_ok_and(|members| members.len() == MEMBERS - 1)
}

fn describe_exit(log: &str) -> String {
    find_reason(log)
        .unwrap_or_else(|| printable(log.lines().last().unwrap_or("no reason given")).into_owned())
}
