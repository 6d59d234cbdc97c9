//! Finds the member of this host for a restore into a directory that no etcd uses.

use std::path::Path;

use super::selection::other_setups;
use crate::host::data::directory::DataDir;
use crate::host::discovery::containers::{container_clusters, container_with_data};
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, resolve_unless_hung};
use crate::host::process::trust::etcd_processes;
use crate::host::settings::setup::EtcdSetup;

/// Returns the first etcd of this host with its data directory, unless some etcd of this host uses `path`.
/// The path must have no links.
pub(crate) fn member_with_other_directory(host: &HostFiles, path: &Path) -> Option<(EtcdSetup, DataDir)> {
    if container_with_data(host, path).is_some() {
        return None;
    }
    let mut setups: Vec<_> =
        stored_setups(host).chain(other_setups(host)).chain(container_clusters(host)).collect();
    // A process that listens only on loopback is a test or a lab.
    let processes = etcd_processes(host);
    setups
        .extend(processes.iter().filter_map(EtcdSetup::from_process).filter(EtcdSetup::has_network_address));

    let mut members = Vec::new();
    for setup in setups {
        let Some(data) = DataDir::from_setup(host, &setup) else { continue };
        let data = DataDir { path: resolve_unless_hung(&data.path) };
        if data.path == path {
            return None;
        }
        members.push((setup, data));
    }
    members.into_iter().next()
}
