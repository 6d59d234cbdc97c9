//! Finds the etcd of a distribution that makes its settings at each start, such as k3s.

use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::peer_certificate::certified_peer_urls;
use crate::host::files::{HostFiles, modified_at, read_text};
use crate::host::settings::launcher::launcher_values;
use crate::host::settings::reader::EtcdSettings;
use crate::host::settings::setup::EtcdSetup;
use crate::model::installation::InstallationKind;
use crate::model::{ClusterView, Endpoint};

pub(super) fn launched_setup(host: &HostFiles, kind: InstallationKind) -> Option<EtcdSetup> {
    let launcher = kind.layout().launcher.as_ref()?;
    let directory = configured_path(host, launcher.directory);
    let stored = launcher.config_file.map(|name| directory.join(name)).and_then(|path| {
        EtcdSettings::from_config_file(&path, &host.read(&path).ok()?).ok().filter(|s| !s.is_empty())
    });
    let is_installed = stored.is_some() || host.exists(directory.join(launcher.marker));
    if !is_installed || has_other_datastore(host, kind) {
        return None;
    }
    let mut settings = stored.unwrap_or_default();
    let is_name_guessed = settings.get("name").is_none();
    settings.set_default("name", &host.host_name);
    settings.set_default("data-dir", configured_path(host, kind.row().data_dir?).to_str()?);
    settings.set_default("listen-client-urls", "https://127.0.0.1:2379");
    for (flag, name) in launcher.files {
        settings.set_default(flag, &directory.join(name).to_string_lossy());
    }
    if settings.get("listen-peer-urls").is_none() {
        let urls = certified_peer_urls(host, Path::new(settings.get("peer-cert-file")?));
        settings.set("listen-peer-urls", &urls);
    }
    // k3s writes this flag only for the first start of a member.
    let listen = settings.list("listen-peer-urls", "");
    let urls = listen.filter(|url| Endpoint::parse(url).is_ok_and(|url| !url.is_loopback())).join(",");
    settings.set_default("initial-advertise-peer-urls", &urls);
    let mut setup = EtcdSetup { is_name_guessed, ..EtcdSetup::new(kind, settings) };
    // Without that setting, etcd has run since the reset, and the file is left over.
    if setup.has_force_new_cluster()
        && let Some(name) = launcher.reset_flag
        && let Ok(flag) = host.checked_path(directory.join(name))
    {
        setup.reset_at = modified_at(&flag);
    }
    Some(setup)
}

/// Returns whether a distribution runs without an etcd of its own on this host. k3s makes etcd's
/// certificates also then.
pub(super) fn has_other_datastore(host: &HostFiles, kind: InstallationKind) -> bool {
    let Some((launcher, data_dir)) = kind.layout().launcher.as_ref().zip(kind.row().data_dir) else {
        return false;
    };
    if host.exists(configured_path(host, data_dir).join("member")) {
        return false;
    }
    let mut switches =
        launcher.without_etcd.iter().filter_map(|name| launcher_values(host, launcher, name).pop());
    host.exists(configured_path(host, launcher.directory).join(launcher.sqlite))
        || switches.any(|value| !["", "false"].contains(&value.as_str()))
}

/// Applies the `data-dir` setting of k3s or RKE2 to a default path. Other paths stay the same.
pub(super) fn configured_path(host: &HostFiles, default: &str) -> PathBuf {
    let mut launchers = InstallationKind::ON_HOSTS.iter().filter_map(|kind| kind.layout().launcher.as_ref());
    let configured = launchers.find_map(|launcher| {
        let below = Path::new(default).strip_prefix(launcher.directory).ok()?;
        let name = Path::new(launcher.directory).file_name()?;
        let values = launcher_values(host, launcher, "data-dir");
        let mut directories = values.iter().map(|value| Path::new(value).join(name));
        Some(directories.rfind(|path| path.is_absolute() && host.exists(path))?.join(below))
    });
    configured.unwrap_or_else(|| default.into())
}

/// Returns the directories in which distributions save snapshots. They may not exist.
pub(crate) fn distribution_snapshot_directories(host: &HostFiles) -> Vec<PathBuf> {
    InstallationKind::ON_HOSTS
        .iter()
        .filter_map(|kind| host.checked_path(configured_path(host, kind.layout().snapshot_dir?)).ok())
        .collect()
}

/// Returns whether a file is in the snapshot directory of a k3s or RKE2 that runs a member of the
/// cluster. They store the name of their member, which has a random part, in `db/etcd/name`.
pub(crate) fn is_snapshot_of_member(host: &HostFiles, file: &Path, view: &ClusterView) -> bool {
    distribution_snapshot_directories(host).iter().filter(|directory| file.starts_with(directory)).any(
        |directory| {
            let name = read_text(directory.with_file_name("etcd/name"));
            !name.is_empty() && view.members.iter().any(|m| m.name.raw() == name.trim())
        },
    )
}
