//! Where a lab keeps its files.

use std::path::{Path, PathBuf};

use crate::host::data::directory::DataDir;
use crate::host::lab::STATE_HOME;

/// Returns where the lab in the directory `lab` saves snapshots.
pub fn snapshot_directory(lab: &Path) -> PathBuf {
    lab.join("snapshots")
}

/// Returns what the lab uses instead of the user's state directory, which has the journals of real clusters.
pub fn state_directory(lab: &Path) -> PathBuf {
    // The commands in the shell of the lab use the same journal.
    lab.join(STATE_HOME).join("etcdtop")
}

/// Only a WAL counts, as for etcd. A start that has failed leaves a data directory without one.
pub(super) fn has_data(lab: &Path, member: &str) -> bool {
    DataDir { path: lab.join(member) }.wal().exists()
}
