//! Recognises the installations of this host by the paths in the table of installations.
//! It needs no running etcd.
//!
//! A host can have the files of several installations. They are sorted by the evidence that each is in use:
//! see `Usage`. For example, on a node of kubeadm that also has Debian's package of etcd with its default
//! settings, the manifest comes first, even if only the etcd of the package runs.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::containers::container_clusters;
use super::settings_source::SettingsSource;
use crate::advice::installation::layout::{Launcher, MANIFEST_DIRECTORY};
use crate::advice::installation::supervisor::DEFAULT_UNIT;
use crate::host::data::directory::DataDir;
use crate::host::files::{HostFiles, has_extension, modified_at, read_text, resolve, responding_entries};
use crate::host::log::supervisor::read_supervisor;
use crate::host::settings::manifest::PodManifest;
use crate::host::settings::reader::{DEFAULT_CLIENT_URL, EtcdSettings, SettingsError};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::{find_manifest, read_manifest};
use crate::host::settings::unit::{is_unit_enabled, unit_name};
use crate::host::sockets::own_addresses;
use crate::model::host::local_etcd::{LocalEtcd, RunState};
use crate::model::installation::InstallationKind;
use crate::model::{ClusterView, Endpoint};
use crate::snapshot::{Snapshot, stored_members};

const PEER_PORT: u16 = 2380;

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

/// Returns the settings that root has stored, those in use first. It needs no running etcd.
pub fn stored_setups(host: &HostFiles) -> impl Iterator<Item = EtcdSetup> {
    let mut kinds = InstallationKind::ON_HOSTS.map(|kind| setups_of(host, kind));
    if kinds.iter().filter(|setups| !setups.is_empty()).count() > 1 {
        kinds.sort_by_cached_key(|setups| setups.iter().map(|setup| Usage::read(host, setup)).min());
    }
    kinds.into_iter().flatten()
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

/// Returns what is known about the etcd of kubeadm if its manifest does not parse, and the host has no
/// other etcd.
pub(crate) fn etcd_with_invalid_manifest(host: &HostFiles) -> Option<LocalEtcd> {
    let kind = InstallationKind::Kubeadm;
    let path = Path::new(MANIFEST_DIRECTORY).join(kind.layout().static_pod.as_ref()?.name);
    let error = PodManifest::parse(&path, &host.read(&path).ok()?).err()?;
    if stored_setups(host).any(|setup| Usage::read(host, &setup) != Usage::Package) {
        return None;
    }
    Some(LocalEtcd {
        name: host.host_name.as_str().into(),
        client_url: Endpoint::parse(DEFAULT_CLIENT_URL).ok(),
        installation: kind.into(),
        state: RunState::Down { supervisor: None, definition_error: Some(error.to_string().into()) },
        ..LocalEtcd::default()
    })
}

/// Returns what is known about the etcd of a unit if a file with its settings is missing or does not parse.
pub(crate) fn etcd_with_invalid_unit(host: &HostFiles, now: Timestamp) -> Option<LocalEtcd> {
    let error = SettingsSource::from_unit(host)?.settings.err()?;
    // systemd can read more than this user.
    if matches!(&error, SettingsError::Unreadable { reason, .. } if reason.kind() != ErrorKind::NotFound) {
        return None;
    }
    let setup = EtcdSetup {
        unit: unit_name(host),
        ..EtcdSetup::new(InstallationKind::Systemd, EtcdSettings::default())
    };
    Some(LocalEtcd {
        name: host.host_name.as_str().into(),
        client_url: Endpoint::parse(DEFAULT_CLIENT_URL).ok(),
        installation: setup.installation(),
        state: RunState::Down {
            supervisor: read_supervisor(host, &setup, now),
            definition_error: Some(error.to_string().into()),
        },
        ..LocalEtcd::default()
    })
}

fn launched_setup(host: &HostFiles, kind: InstallationKind) -> Option<EtcdSetup> {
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
        || switches.any(|value| value != "false")
}

/// Applies the `data-dir` setting of k3s or RKE2 to a default path. Other paths stay the same.
pub(super) fn configured_path(host: &HostFiles, default: &str) -> PathBuf {
    let mut launchers = InstallationKind::ON_HOSTS.iter().filter_map(|kind| kind.layout().launcher.as_ref());
    let configured = launchers.find_map(|launcher| {
        let below = Path::new(default).strip_prefix(launcher.directory).ok()?;
        let name = Path::new(launcher.directory).file_name()?;
        let values = launcher_values(host, launcher, "data-dir");
        let mut directories = values.iter().map(|value| Path::new(value).join(name));
        // `etcd-arg` can have a `data-dir` too, which lacks this directory.
        Some(directories.rfind(|path| path.is_absolute() && host.exists(path))?.join(below))
    });
    configured.unwrap_or_else(|| default.into())
}

/// Returns the word after each `name` in YAML files, units and environment files.
fn launcher_values(host: &HostFiles, launcher: &Launcher, name: &str) -> Vec<String> {
    let files = launcher.settings.iter().flat_map(|path| host.checked_path(path)).flat_map(with_yaml_files);
    let text = files.map(read_text).join("\n");
    let lines = text.lines().filter_map(|line| line.split('#').next());
    let words = lines.flat_map(|line| line.split([' ', '\t', '=', '"', '\'', '\\', ',', '}']));
    let words = words.map(|word| word.trim_matches(['-', ':'])).filter(|word| !word.is_empty());
    let pairs = words.chain([""]).tuple_windows();
    pairs.filter(|(word, _)| *word == name).map(|(_, value)| value.into()).collect()
}

/// The peer certificate remains when the data is lost. It can also name load balancers and other servers.
fn certified_peer_urls(host: &HostFiles, certificate: &Path) -> String {
    let mut addresses = certified_addresses(host, certificate);
    addresses.retain(|address| !address.is_loopback());
    if addresses.len() > 1 {
        let own = own_addresses(&host.path("/proc/self"));
        addresses.retain(|address| own.contains(address));
    }
    addresses.iter().map(|ip| format!("https://{}", SocketAddr::new(*ip, PEER_PORT))).join(",")
}

/// Returns the client URLs of the other members that the settings of etcd name.
/// Some of them may have been removed since.
pub(crate) fn other_member_urls(host: &HostFiles) -> Vec<String> {
    let setup = stored_setups(host).next().or_else(|| {
        container_clusters(host).into_iter().exactly_one().ok().filter(EtcdSetup::has_host_network)
    });
    let Some(setup) = setup else { return Vec::new() };
    let settings = &setup.settings;
    let url = settings.client_url().unwrap_or_default();
    let port = url.rsplit_once(':').map_or("2379", |(_, port)| port);
    settings
        .initial_cluster()
        .filter(|(name, _)| Some(*name) != settings.get("name"))
        .map(|(_, url)| url.to_owned())
        .chain(urls_of_other_servers(host, &setup))
        .filter(|url| url.starts_with("https://"))
        .filter_map(|url| Some(format!("{}:{port}", url.rsplit_once(':')?.0)))
        .unique()
        .collect()
}

/// Returns URLs, with any port, on the hosts of other members.
/// Distributions do not keep `--initial-cluster`.
fn urls_of_other_servers(host: &HostFiles, setup: &EtcdSetup) -> Vec<String> {
    let of_pod = setup.pod.as_ref().and_then(|pod| pod.environment().remove("ALL_ETCD_ENDPOINTS"));
    let mut urls = of_pod.iter().flat_map(|urls| urls.split(',')).map(str::to_owned).collect_vec();
    if let Some(launcher) = setup.kind.layout().launcher.as_ref().filter(|l| !l.settings.is_empty()) {
        let db = DataDir::from_setup(host, setup).map(|data| data.database());
        let members = db.and_then(|db| stored_members(&Snapshot::open(&db).ok()?).ok()).unwrap_or_default();
        urls.extend(members.iter().flat_map(|m| &m.peer_urls).map(|url| url.raw().to_owned()));
        if urls.is_empty() {
            urls.extend(["server", "K3S_URL"].iter().flat_map(|name| launcher_values(host, launcher, name)));
        }
    }
    urls.retain(|url| setup.peer_urls().all(|own| host_of(own) != host_of(url)));
    urls
}

/// Returns the manifest of the etcd with this data directory, if the user has moved it away.
pub fn moved_manifest(host: &HostFiles, data: &DataDir) -> Option<PodManifest> {
    let setup = stored_setups(host).find(|setup| setup.installation().is_manifest_moved)?;
    if resolve(&setup.path("data-dir")?) != data.path {
        return None;
    }
    setup.pod
}

/// Returns the IP addresses for which the first certificate of a file is valid.
fn certified_addresses(host: &HostFiles, path: &Path) -> Vec<IpAddr> {
    let der = CertificateDer::from_pem_slice(host.read(path).unwrap_or_default().as_bytes());
    let Ok((_, certificate)) = X509Certificate::from_der(der.as_deref().unwrap_or_default()) else {
        return Vec::new();
    };
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).filter_map(ip_address).collect()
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

/// Returns the YAML files in `path`, if it is a directory, and then `path`.
fn with_yaml_files(path: PathBuf) -> impl Iterator<Item = PathBuf> {
    let files =
        responding_entries(&path).filter(|file| has_extension(file, "yaml") || has_extension(file, "yml"));
    files.sorted().chain([path])
}

fn host_of(url: &str) -> Option<String> {
    Some(Endpoint::parse(url).ok()?.host().to_owned())
}

fn ip_address(name: &GeneralName<'_>) -> Option<IpAddr> {
    match *name {
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d])),
        GeneralName::IPAddress(bytes) => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
