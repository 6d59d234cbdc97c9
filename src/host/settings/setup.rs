//! The settings of one etcd, with the pod or the container that gives a meaning to their paths.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;

use super::container::Container;
use super::launcher::LauncherSettings;
use super::manifest::PodManifest;
use super::reader::{DEFAULT_CLIENT_URL, EtcdSettings};
use crate::host::sockets::is_own_address;
use crate::model::host::local_etcd::{LocalEtcd, Obstacles, PeerCredentials, Peering, Storage};
use crate::model::host::settings::{DEFAULT_PEER_URL, covers, is_true};
use crate::model::installation::{Installation, InstallationKind, LocalContainer};
use crate::model::membership::MemberRecord;
use crate::model::{Endpoint, MemberId, UntrustedText};

/// The settings of one etcd on this host.
#[derive(Clone, Debug)]
pub struct EtcdSetup {
    pub settings: EtcdSettings,
    pub(crate) kind: InstallationKind,
    /// See [`Installation::unit`].
    pub(crate) unit: Option<String>,
    pub(crate) pod: Option<PodManifest>,
    pub(crate) launcher: Option<Arc<LauncherSettings>>,
    /// Whether the host name stands for a `--name` that no file has.
    pub(crate) is_name_guessed: bool,
    /// Set if `--cluster-reset` of k3s or RKE2 has written these settings. The next start replaces them.
    pub(crate) reset_at: Option<Timestamp>,
    pub(crate) container: Option<Container>,
    /// See [`LocalEtcd::containers`].
    pub(crate) containers: Vec<LocalContainer>,
    /// The file to which a plain process writes its standard error, and the owner of that file.
    pub(crate) output: Option<(PathBuf, u32)>,
}

impl EtcdSetup {
    pub(crate) const fn new(kind: InstallationKind, settings: EtcdSettings) -> Self {
        Self {
            settings,
            kind,
            unit: None,
            pod: None,
            launcher: None,
            is_name_guessed: false,
            reset_at: None,
            container: None,
            containers: Vec::new(),
            output: None,
        }
    }

    /// Returns whether other hosts can reach this etcd. With the defaults of a package they cannot.
    pub(crate) fn has_network_address(&self) -> bool {
        let urls = self.settings.list("listen-client-urls", "");
        urls.chain(self.peer_urls()).any(|url| Endpoint::parse(url).is_ok_and(|url| !url.is_loopback()))
    }

    pub(crate) fn has_host_network(&self) -> bool {
        self.containers.iter().all(|container| container.has_host_network)
    }

    /// Returns `--name`, or etcd's default.
    pub fn name(&self) -> &str {
        self.settings.name()
    }

    /// Returns `--initial-advertise-peer-urls`, or etcd's default. `member update` does not change them.
    pub fn peer_urls(&self) -> impl Iterator<Item = &str> {
        self.settings.list("initial-advertise-peer-urls", DEFAULT_PEER_URL)
    }

    /// Returns what starts this etcd.
    pub fn installation(&self) -> Installation {
        if let Some(container) = &self.container {
            return container.installation();
        }
        let moved = self.kind.layout().static_pod.as_ref().map(|files| Path::new(files.moved));
        Installation {
            kind: self.kind,
            unit: self.unit.clone(),
            is_manifest_moved: self.pod.as_ref().is_some_and(|pod| Some(pod.path.as_path()) == moved),
            data_dir: self.path("data-dir"),
            launcher_files: self.launcher.as_ref().map(|own| Box::new(own.deciding_files())),
            ..Installation::default()
        }
    }

    /// Returns whether the next start has that flag.
    pub(crate) fn has_force_new_cluster(&self) -> bool {
        self.reset_at.is_none() && self.settings.get("force-new-cluster").is_some_and(is_true)
    }

    pub(crate) fn listens_at(&self, peer_url: &str) -> bool {
        let listeners = self.settings.list("listen-peer-urls", DEFAULT_PEER_URL);
        let mut listeners = listeners.filter_map(|url| Endpoint::parse(url).ok());
        Endpoint::parse(peer_url).is_ok_and(|url| listeners.any(|listener| covers(&listener, &url)))
    }

    /// Returns the evidence that the settings alone give.
    pub(crate) fn to_local_etcd(&self, client_url: Option<Endpoint>) -> LocalEtcd {
        LocalEtcd {
            client_url,
            name: self.name().into(),
            peer_urls: self.peer_urls().map(Into::into).collect(),
            installation: self.installation(),
            containers: self.containers.clone(),
            has_force_new_cluster: self.has_force_new_cluster(),
            peering: Peering {
                initial_urls: self.settings.initial_cluster().map(|(_, url)| url.into()).collect(),
                listens_at_peer_url: self.peer_urls().any(|url| self.listens_at(url)),
                credentials: self.peer_credentials(),
                ..Peering::default()
            },
            obstacles: Obstacles {
                container_problem: self.container.as_ref().and_then(Container::problem),
                ..Obstacles::default()
            },
            storage: Storage { data_dir: self.path("data-dir"), ..Storage::default() },
            ..LocalEtcd::default()
        }
    }

    /// Returns the URL for a client on this host, or etcd's default. `None` if it does not parse.
    pub fn client_url(&self) -> Option<Endpoint> {
        Endpoint::parse(self.settings.client_url().as_deref().unwrap_or(DEFAULT_CLIENT_URL)).ok()
    }

    /// Returns the path on the host that a setting names. It is `None` for a relative path.
    pub fn path(&self, setting: &str) -> Option<PathBuf> {
        self.host_path(self.settings.get(setting)?.as_ref())
    }

    /// Returns the path on the host for a path as etcd sees it.
    pub(crate) fn host_path(&self, path: &Path) -> Option<PathBuf> {
        if let Some(container) = &self.container {
            return container.host_path(path);
        }
        if !path.is_absolute() {
            return None;
        }
        match &self.pod {
            Some(pod) => pod.host_path(path),
            None => Some(path.into()),
        }
    }

    /// Returns the member that has both the name and a peer URL of these settings.
    /// A db can still list former members.
    pub fn configured_member<'a>(
        &self,
        members: &'a [MemberRecord],
        wal_id: Option<MemberId>,
    ) -> Option<&'a MemberRecord> {
        let urls: Vec<UntrustedText> = self.peer_urls().map(Into::into).collect();
        members
            .iter()
            .filter(|m| m.name.raw() == self.name() && m.has_peer_url(&urls))
            .max_by_key(|m| Some(m.id) == wal_id)
    }

    /// Returns the files with which this etcd connects to its peers.
    pub fn peer_credentials(&self) -> Option<PeerCredentials> {
        let own = self.path("peer-client-cert-file").zip(self.path("peer-client-key-file"));
        let (cert, key) = own.or_else(|| self.path("peer-cert-file").zip(self.path("peer-key-file")))?;
        Some(PeerCredentials { cacert: self.path("peer-trusted-ca-file")?, cert, key })
    }

    /// Returns the names and URLs in `--initial-cluster` if this host has left the address of `stored`, its
    /// entry in the db. The settings are then newer than the member list.
    pub fn members_after_move(&self, stored: &MemberRecord) -> Vec<(UntrustedText, UntrustedText)> {
        let has_moved = self.peer_urls().any(is_on_this_host)
            && stored.peer_urls.iter().all(|url| is_on_other_host(url.raw()));
        if !has_moved {
            return Vec::new();
        }
        self.settings.initial_cluster().map(|(name, url)| (name.into(), url.into())).collect()
    }
}

fn is_on_this_host(url: &str) -> bool {
    Endpoint::parse(url).is_ok_and(|url| is_own_address(url.host()))
}

/// Returns false for a name, which can stand for any host.
fn is_on_other_host(url: &str) -> bool {
    Endpoint::parse(url).is_ok_and(|url| url.host().parse::<IpAddr>().is_ok() && !is_own_address(url.host()))
}
