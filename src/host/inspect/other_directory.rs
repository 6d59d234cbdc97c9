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
    let with_data = |setup: EtcdSetup| {
        let path = resolve_unless_hung(&DataDir::from_setup(host, &setup)?.path);
        Some((setup, DataDir { path }))
    };
    let stored = stored_setups(host).chain(other_setups(host)).chain(container_clusters(host));
    let mut members: Vec<_> = stored.filter_map(with_data).collect();
    let processes = etcd_processes(host);
    let mut running: Vec<_> =
        processes.iter().filter_map(EtcdSetup::from_process).filter_map(with_data).collect();
    if running.iter().any(|(_, data)| data.path == path) {
        return None;
    }
    if let Some(index) = members.iter().position(|(_, data)| data.path == path) {
        let (stored, _) = members.swap_remove(index);
        // The user may have changed the settings, while etcd still runs with its old directory.
        running
            .retain(|(setup, _)| setup.name() == stored.name() && setup.client_url() == stored.client_url());
        return Some((stored, running.pop()?.1));
    }
    // A process that listens only on loopback is a test or a lab.
    running.retain(|(setup, _)| setup.has_network_address());
    members.extend(running);
    members.into_iter().next()
}
