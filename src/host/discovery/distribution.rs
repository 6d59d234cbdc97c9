//! Recognises the installations of this host by the paths in the table of installations.
//! It needs no running etcd.
//!
//! A host can have the files of several installations. They are sorted by the evidence that each is in use:
//! see `Usage`. For example, on a node of kubeadm that also has Debian's package of etcd with its default
//! settings, the manifest comes first, even if only the etcd of the package runs.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::launcher::launched_setup;
use super::settings_source::SettingsSource;
use crate::advice::installation::layout::MANIFEST_DIRECTORY;
use crate::advice::installation::supervisor::DEFAULT_UNIT;
use crate::host::data::directory::DataDir;
use crate::host::files::{HostFiles, resolve};
use crate::host::settings::manifest::PodManifest;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::{find_manifest, read_manifest};
use crate::host::settings::unit::{is_unit_enabled, unit_name};
use crate::model::Order;
use crate::model::installation::InstallationKind;

/// The key is the unit that stands for etcd.
type SetupsByUnit = HashMap<Option<String>, Vec<EtcdSetup>>;

/// The evidence that an installation is in use, from strongest to weakest.
/// Old data is no evidence: the real installation may have lost its data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    RunningDistribution,
    ActiveManifest,
    RunningService,
    Distribution,
    EnabledService,
    MovedManifest,
    /// A service that has no address in the network, or that neither runs nor is enabled.
    Package,
}

impl Usage {
    fn read(host: &HostFiles, setup: &EtcdSetup) -> Self {
        let is_running =
            DataDir::from_setup(host, setup).is_some_and(|data| data.is_database_open().unwrap_or(false));
        if setup.kind == InstallationKind::Systemd {
            // Debian enables and starts etcd when it installs the package.
            if !setup.has_network_address() {
                return Self::Package;
            }
            if is_running {
                return Self::RunningService;
            }
            if is_unit_enabled(host, setup.unit.as_deref().unwrap_or(DEFAULT_UNIT)) {
                return Self::EnabledService;
            }
            return Self::Package;
        }
        if setup.installation().is_manifest_moved {
            Self::MovedManifest
        } else if is_running {
            Self::RunningDistribution
        } else if setup.pod.is_some() {
            Self::ActiveManifest
        } else {
            Self::Distribution
        }
    }
}

/// Makes [`stored_setups`] read the files of this host only once. Each reading tries about 100 paths.
/// Only a command that changes nothing and ends within seconds may call this.
pub fn keep_stored_setups() {
    kept_setups().get_or_insert_default();
}

fn kept_setups() -> MutexGuard<'static, Option<SetupsByUnit>> {
    static KEPT: Mutex<Option<SetupsByUnit>> = Mutex::new(None);
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the settings that root has stored, those in use first. It needs no running etcd.
pub fn stored_setups(host: &HostFiles) -> impl Iterator<Item = EtcdSetup> {
    if host.path("/") != Path::new("/") {
        return read_setups(host).into_iter();
    }
    if let Some(kept) = &*kept_setups()
        && let Some(setups) = kept.get(&host.chosen_unit)
    {
        return setups.clone().into_iter();
    }
    let setups = read_setups(host);
    if let Some(kept) = &mut *kept_setups() {
        kept.insert(host.chosen_unit.clone(), setups.clone());
    }
    setups.into_iter()
}

fn read_setups(host: &HostFiles) -> Vec<EtcdSetup> {
    let mut kinds = InstallationKind::ON_HOSTS.map(|kind| setups_of(host, kind));
    if kinds.iter().filter(|setups| !setups.is_empty()).count() > 1 {
        kinds.order_by_cached_key(|setups| setups.iter().map(|setup| Usage::read(host, setup)).min());
    }
    kinds.into_iter().flatten().collect()
}

/// Returns those of [`stored_setups`] that have a static pod. It searches no units.
pub fn pod_setups(host: &HostFiles) -> impl Iterator<Item = EtcdSetup> {
    let setups = InstallationKind::ON_HOSTS.into_iter().filter_map(|kind| static_pod_setup(host, kind));
    let mut setups: Vec<_> = setups.collect();
    if setups.len() > 1 {
        setups.order_by_cached_key(|setup| Usage::read(host, setup));
    }
    setups.into_iter()
}

/// A package that was only installed does not count.
pub(crate) fn has_setup_in_use(host: &HostFiles) -> bool {
    stored_setups(host).any(|setup| Usage::read(host, &setup) != Usage::Package)
}

fn setups_of(host: &HostFiles, kind: InstallationKind) -> Vec<EtcdSetup> {
    if kind == InstallationKind::Systemd {
        let sources =
            SettingsSource::from_unit(host).into_iter().chain(SettingsSource::from_usual_files(host));
        let unit = unit_name(host);
        let settings = sources.filter_map(|found| found.settings.ok());
        return settings.map(|s| EtcdSetup { unit: unit.clone(), ..EtcdSetup::new(kind, s) }).collect();
    }
    static_pod_setup(host, kind).or_else(|| launched_setup(host, kind)).into_iter().collect()
}

fn static_pod_setup(host: &HostFiles, kind: InstallationKind) -> Option<EtcdSetup> {
    let files = kind.layout().static_pod.as_ref()?;
    // OpenShift moves its manifest into a home directory. On other hosts, that can belong to any user.
    if files.has_script && !kind.layout().credentials.iter().any(|c| host.exists(c.directory)) {
        return None;
    }
    let pod = match find_manifest(host, files.name) {
        Some(pod) => pod,
        None if host.exists(Path::new(MANIFEST_DIRECTORY).join(files.name)) => return None,
        None => read_manifest(host, Path::new(files.moved))?,
    };
    let settings = if files.has_script { pod.script_settings()? } else { pod.etcd_settings(host).ok()? };
    Some(EtcdSetup { pod: Some(pod), ..EtcdSetup::new(kind, settings) })
}

/// Returns the manifest of the etcd with this data directory, if the user has moved it away.
pub fn moved_manifest(host: &HostFiles, data: &DataDir) -> Option<PodManifest> {
    let setup = stored_setups(host).find(|setup| setup.installation().is_manifest_moved)?;
    if resolve(&setup.path("data-dir")?) != data.path {
        return None;
    }
    setup.pod
}

#[cfg(test)]
mod tests;
