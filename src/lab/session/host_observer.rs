//! The files and processes of a lab. Goals use them, so it does not matter which program did a step.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use crate::host::HostProcess;
use crate::lab::actions::READERS;
use crate::lab::directories::{has_data, snapshot_directory};
use crate::lab::observations::{LabHost, LabSnapshot};
use crate::model::Order;
use crate::sandbox::Sandbox;
use crate::snapshot::{self, SavedSnapshot, Snapshot, verify_fast};

#[derive(Clone)]
pub(super) struct HostObserver {
    directory: PathBuf,
    members: Vec<String>,
    /// The readers of another lab have the same names, but another endpoint.
    reader_endpoint: String,
}

impl HostObserver {
    pub(super) fn new(cluster: &Sandbox) -> Self {
        Self {
            directory: cluster.directory().to_owned(),
            members: cluster.members().iter().map(|member| member.name.clone()).collect(),
            reader_endpoint: cluster.members()[0].client.raw().to_owned(),
        }
    }

    pub(super) fn observe(&self) -> LabHost {
        let mut empty_members = self.members.clone();
        empty_members.retain(|name| !has_data(&self.directory, name));
        let mut readers = Vec::new();
        for process in HostProcess::find(|name| READERS.contains(&name)) {
            if process.command_line().contains(&self.reader_endpoint) {
                readers.push(process.read("comm").trim_end().to_owned());
            }
        }
        let snapshots = list_snapshots(&self.directory).iter().filter_map(check_snapshot).collect();
        LabHost { snapshots, empty_members, readers }
    }
}

/// Returns the snapshots of the dashboard and those in the directory of the shell, newest first.
pub(super) fn list_snapshots(lab: &Path) -> Vec<SavedSnapshot> {
    let mut snapshots = Vec::new();
    for directory in [lab, &snapshot_directory(lab)] {
        snapshots.extend(snapshot::list(directory).unwrap_or_default().snapshots);
    }
    snapshots.order_by_key(|snapshot| Reverse(snapshot.taken_at));
    snapshots
}

/// etcdctl writes no metadata file, so the lab verifies its snapshots.
fn check_snapshot(saved: &SavedSnapshot) -> Option<LabSnapshot> {
    if let Some(metadata) = &saved.metadata {
        return Some(LabSnapshot { revision: metadata.revision, verified: saved.is_verified() });
    }
    let report = verify_fast(&Snapshot::open(&saved.path).ok()?);
    Some(LabSnapshot { revision: report.revision, verified: report.damages.is_empty() })
}
