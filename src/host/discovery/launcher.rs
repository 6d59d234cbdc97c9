//! Finds the etcd of a distribution that makes its settings at each start, such as k3s.

use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::peer_certificate::certified_peer_urls;
use crate::host::files::{HostFiles, file_name, modified_at};
use crate::host::settings::launcher::LauncherSettings;
use crate::host::settings::reader::{EtcdSettings, SettingsError};
use crate::host::settings::setup::EtcdSetup;
use crate::model::installation::InstallationKind;
use crate::model::text::quoted_path;
use crate::model::{ClusterView, Endpoint};

pub(super) fn launched_setup(host: &HostFiles, kind: InstallationKind) -> Option<EtcdSetup> {
    let own = LauncherSettings::read(host, kind)?;
    let launcher = own.launcher;
    let directory = own.directory();
    let stored = launcher.config_file.map(|name| directory.join(name)).and_then(|path| {
        EtcdSettings::from_config_file(&path, &host.read(&path).ok()?).ok().filter(|s| !s.is_empty())
    });
    let is_installed = stored.is_some() || host.exists(directory.join(launcher.marker));
    if !is_installed || runs_without_etcd(host, kind, &own) {
        return None;
    }
    let mut settings = stored.unwrap_or_default();
    let is_name_guessed = settings.get("name").is_none();
    settings.set_default("name", &host.host_name);
    settings.set_default("listen-client-urls", "https://127.0.0.1:2379");
    let data_dir = own.path(kind.row().data_dir?);
    // After a move of the directory, the stored settings have the old paths until the next start.
    let is_moved = settings.get("data-dir") != data_dir.to_str() && !own.has_etcd_argument("data-dir");
    let files = launcher.files.iter().map(|(flag, name)| (*flag, directory.join(name)));
    for (flag, path) in files.chain([("data-dir", data_dir)]) {
        if is_moved || settings.get(flag).is_none() {
            settings.set(flag, &path.to_string_lossy());
        }
    }
    if settings.get("listen-peer-urls").is_none() {
        let urls = certified_peer_urls(host, Path::new(settings.get("peer-cert-file")?));
        settings.set("listen-peer-urls", &urls);
    }
    // k3s writes this flag only for the first start of a member.
    let listen = settings.list("listen-peer-urls", "");
    let urls = listen.filter(|url| Endpoint::parse(url).is_ok_and(|url| !url.is_loopback())).join(",");
    settings.set_default("initial-advertise-peer-urls", &urls);
    let mut setup =
        EtcdSetup { is_name_guessed, launcher: Some(own.into()), ..EtcdSetup::new(kind, settings) };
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
    LauncherSettings::read(host, kind).is_some_and(|own| runs_without_etcd(host, kind, &own))
}

fn runs_without_etcd(host: &HostFiles, kind: InstallationKind, own: &LauncherSettings) -> bool {
    if kind.row().data_dir.is_some_and(|data| host.exists(own.path(data).join("member"))) {
        return false;
    }
    host.exists(own.directory().join(own.launcher.sqlite))
        || own.launcher.without_etcd.iter().any(|name| own.is_on(name))
}

/// Returns a distribution whose config file cannot be used, unless this host is known to have no etcd of it.
pub(crate) fn find_config_error(host: &HostFiles) -> Option<(InstallationKind, SettingsError)> {
    LauncherSettings::all(host).find_map(|(kind, own)| {
        let is_agent = host.exists(own.directory().with_file_name("agent"))
            && !host.exists(own.directory().join(own.launcher.marker));
        if is_agent || runs_without_etcd(host, kind, &own) {
            return None;
        }
        Some((kind, own.error?))
    })
}

/// Applies the `data-dir` setting of a distribution to a default path. Other paths stay the same.
pub(crate) fn configured_path(host: &HostFiles, default: &str) -> PathBuf {
    let owner = InstallationKind::ON_HOSTS.into_iter().find(|kind| {
        kind.layout().launcher.as_ref().is_some_and(|launcher| default.starts_with(launcher.data_dir))
    });
    match owner.and_then(|kind| LauncherSettings::read(host, kind)) {
        Some(own) => own.path(default),
        None => default.into(),
    }
}

/// Returns what a restore needs besides a snapshot, if this kind encrypts a part of its data.
pub(crate) fn describe_needed_token(host: &HostFiles, kind: InstallationKind) -> Option<String> {
    let own = LauncherSettings::read(host, kind)?;
    let token = own.directory().join(own.launcher.token?);
    Some(format!(
        "{} cannot restore a snapshot without its token: keep a copy of {} outside the cluster",
        kind.row().name,
        quoted_path(&token)
    ))
}

/// Returns `etcd-snapshot-dir`. A relative path starts at the directory of the server, in which k3s runs.
fn chosen_snapshot_directory(own: &LauncherSettings) -> Option<PathBuf> {
    Some(own.directory().join(own.get("etcd-snapshot-dir")?))
}

/// Returns the directories in which distributions save snapshots. They may not exist.
/// The usual one counts in any case, because it can have the snapshots from before a change.
pub(crate) fn distribution_snapshot_directories(host: &HostFiles) -> Vec<PathBuf> {
    let mut directories = Vec::new();
    for (kind, own) in LauncherSettings::all(host) {
        directories.extend(chosen_snapshot_directory(&own));
        directories.extend(kind.layout().snapshot_dir.map(|usual| own.path(usual)));
    }
    directories.iter().unique().filter_map(|directory| host.checked_path(directory).ok()).collect()
}

/// Returns whether a file is in a snapshot directory of a k3s or RKE2 that runs a member of the
/// cluster. They store the name of their member, which has a random part, in `db/etcd/name`.
pub(crate) fn is_snapshot_of_member(host: &HostFiles, file: &Path, view: &ClusterView) -> bool {
    for (kind, own) in LauncherSettings::all(host) {
        let Some(usual) = kind.layout().snapshot_dir.map(|usual| own.path(usual)) else { continue };
        let name = host.read(usual.with_file_name("etcd/name")).unwrap_or_default();
        let name = name.trim();
        if name.is_empty() || !view.members.iter().any(|m| m.name.raw() == name) {
            continue;
        }
        if file.starts_with(host.path(usual)) {
            return true;
        }
        // Other clusters can share a chosen directory. The name of a file has that of its node.
        if let Some(chosen) = chosen_snapshot_directory(&own)
            && let Some((node, _)) = name.rsplit_once('-')
            && file.starts_with(host.path(chosen))
            && file_name(file).contains(&format!("-{node}-"))
        {
            return true;
        }
    }
    false
}
