//! Where a lab keeps its files.

use std::path::{Path, PathBuf};

/// Returns where the lab in the directory `lab` saves snapshots.
pub fn snapshot_directory(lab: &Path) -> PathBuf {
    lab.join("snapshots")
}

/// Returns what the lab uses instead of the user's state directory, which has the journals of real clusters.
pub fn state_directory(lab: &Path) -> PathBuf {
    // The commands in the shell of the lab use the same journal.
    lab.join("state/etcdtop")
}
