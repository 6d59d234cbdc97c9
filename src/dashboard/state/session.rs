//! What a dashboard knows about its cluster before the first poll.

use std::path::PathBuf;
use std::time::Duration;

use super::panes::demo::DemoGuide;
use super::panes::fleet::FleetAccess;
use crate::diagnose::Notice;
use crate::model::ClusterId;
use crate::model::ids::cluster_name;
use crate::recording::RecordingMeta;

/// Settings of the dashboard that belong to one cluster. Polls do not change them.
#[derive(Clone, Debug, Default)]
pub struct SessionInfo {
    /// Name of the context. Empty without one.
    pub name: String,
    /// A short form of the endpoints that the user gave. Empty if a context selects the cluster.
    pub endpoints: String,
    /// Endpoints and certificates come from here, such as `--endpoints` or
    /// `kubeadm, /etc/kubernetes/pki/etcd`.
    pub origin: String,
    /// If changes are not possible, this names the cause, such as `--read-only`.
    pub read_only: Option<String>,
    pub lab: bool,
    pub demo: Option<DemoGuide>,
    pub fleet_access: FleetAccess,
    pub snapshot_path: PathBuf,
    pub max_snapshot_age: Option<Duration>,
    pub skips_v2_keys: bool,
    /// Operations write this key to prove that writes work.
    pub proof_key: String,
    /// Notes about settings and files, shown after the findings of every view.
    pub notices: Vec<Notice>,
}

impl SessionInfo {
    pub(super) fn of_recording(meta: &RecordingMeta) -> Self {
        Self {
            name: meta.name.clone(),
            endpoints: meta.endpoints.clone(),
            origin: meta.origin.clone(),
            read_only: meta.read_only.clone(),
            lab: meta.lab,
            snapshot_path: meta.snapshots.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn cluster_name(&self, id: Option<ClusterId>) -> String {
        cluster_name(&self.name, id, &self.endpoints)
    }
}
