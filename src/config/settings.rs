//! All settings, each with its origin.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use itertools::Itertools;
use serde::Serialize;

use super::origin::{Origin, Sourced};
use super::prometheus::PrometheusSettings;
use crate::host::SudoCaller;
use crate::model::Part;
use crate::model::endpoint::Transport;
use crate::model::host::pods::{EtcdPod, PodCluster};
use crate::model::ids::cluster_name;
use crate::model::installation::InstallationKind;
use crate::model::{ClusterId, ConnectionFlag, Endpoint};
use crate::os::files;

/// A secret is never shown, logged or written.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    text: String,
    hidden_from: Option<SudoCaller>,
}

impl Secret {
    /// Wraps a password that the user has typed, or the text of a key file, which is never sent.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), hidden_from: None }
    }

    /// Every user can see a flag. A variable can be from the settings of sudo, or from a script of root.
    pub(super) fn from_setting(text: &str, origin: &Origin) -> Self {
        let hidden_from = if matches!(origin, Origin::Flag(_)) { None } else { SudoCaller::find() };
        Self { text: text.into(), hidden_from }
    }

    /// Reads a password or a token, without the end of its line.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        const MAX_SIZE: usize = 1 << 20;
        let file = files::open_input(path)?;
        let text = io::read_to_string(files::decode_text(&file).take(MAX_SIZE as u64 + 1))?;
        if text.len() > MAX_SIZE {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it is larger than 1 MiB"));
        }
        let text = text.trim_end_matches(['\r', '\n']);
        if text.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it is empty"));
        }
        let hidden_from = SudoCaller::find().filter(|caller| !caller.can_read(&file));
        Ok(Self { text: text.into(), hidden_from })
    }

    /// Returns the user whose processes must not get it. Check each connection against that user.
    pub(crate) const fn hidden_from(&self) -> Option<SudoCaller> {
        self.hidden_from
    }

    /// Only authentication may use the result.
    pub(crate) fn expose(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ColorChoice {
    /// The output has colour if the terminal supports it and `NO_COLOR` is not set.
    Auto,
    Always,
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ThemeName {
    /// Dark or light, as the background of the terminal.
    Auto,
    Dark,
    Light,
    Mono,
    Colorblind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    Table,
    Json,
    /// Each line has one JSON document, for streams.
    Jsonl,
}

/// Decides what happens to a running operation when the terminal closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnHangup {
    /// Finish the running step, then stop.
    Step,
    Finish,
}

/// A key binding of the user: `freeze = ["f"]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebinding {
    pub action: String,
    pub keys: Vec<String>,
    /// Starts at 1.
    pub line: usize,
}

/// The settings in force, as [`load`](super::load()) returns them. Each has the value of its strongest layer.
#[derive(Clone, Debug)]
pub struct Settings {
    pub context: Option<Sourced<String>>,
    pub config_file: Option<PathBuf>,
    /// The list is empty only if `discovery_srv` is set.
    pub endpoints: Sourced<Vec<Endpoint>>,
    /// The etcd processes of this host, if it has several and nothing says which one is meant.
    /// etcdtop then connects to none.
    pub host_candidates: Vec<Part>,
    /// Whether a process of the caller of sudo has chosen the endpoint or the CA.
    pub is_chosen_by_caller: bool,
    /// `kubectl etcdtop` has found the endpoints in these pods.
    pub pods: Option<Arc<PodCluster>>,
    /// With these flags, `kubectl etcdtop` finds the same pods and certificates again.
    pub(super) plugin_flags: Vec<ConnectionFlag>,
    /// Contents of certificates and keys that came from Kubernetes. Their paths are only names for messages.
    pub memory_files: BTreeMap<PathBuf, Secret>,
    pub discovery_srv: Option<Sourced<String>>,
    pub discovery_srv_name: Option<Sourced<String>>,
    pub cacert: Option<Sourced<PathBuf>>,
    pub cert: Option<Sourced<PathBuf>>,
    pub key: Option<Sourced<PathBuf>>,
    /// Server certificates must contain this name instead of the endpoint's host.
    pub server_name: Option<Sourced<String>>,
    pub insecure_transport: Sourced<bool>,
    pub insecure_skip_tls_verify: Sourced<bool>,
    pub user: Option<Sourced<String>>,
    /// `None` if the user must be asked for the password.
    pub password: Option<Sourced<Secret>>,
    pub password_file: Option<Sourced<PathBuf>>,
    pub dial_timeout: Sourced<Duration>,
    pub command_timeout: Sourced<Duration>,
    pub keepalive_time: Sourced<Duration>,
    pub keepalive_timeout: Sourced<Duration>,
    pub interval: Sourced<Duration>,
    pub read_only: Sourced<bool>,
    pub color: Sourced<ColorChoice>,
    pub theme: Sourced<ThemeName>,
    pub ascii: Sourced<bool>,
    pub mouse: Sourced<bool>,
    /// The terminal shows the progress of an operation and a notification at its end.
    pub notifications: Sourced<bool>,
    pub log_file: Option<Sourced<PathBuf>>,
    /// The user has named the kind, or it is that of this host and the endpoint was found here.
    pub installation: Option<Sourced<InstallationKind>>,
    /// `/metrics` is read from this URL instead of the client URL.
    pub metrics_url: Option<Sourced<String>>,
    /// Without an interval, `/metrics` is not scraped.
    pub metrics_interval: Sourced<Option<Duration>>,
    pub prometheus: Option<PrometheusSettings>,
    /// The default is a table.
    pub output: Option<Sourced<OutputFormat>>,
    pub snapshot_dir: Option<Sourced<PathBuf>>,
    /// An older snapshot, or none, is a warning.
    pub max_snapshot_age: Option<Sourced<Duration>>,
    /// A save does not fail for keys of the v2 API. It never lets a recovery drop them.
    pub skip_v2_keys: Sourced<bool>,
    pub temp_dir: Option<Sourced<PathBuf>>,
    pub on_hangup: Sourced<OnHangup>,
    /// The test key, which proves that writes work, has this prefix.
    pub test_key_prefix: Sourced<String>,
    pub keys: Vec<Rebinding>,
    pub has_contexts: bool,
    /// The contexts that lead to the same cluster and snapshot directory as this one, such as a reader and an
    /// admin. The list includes this context, unless it is empty.
    pub twin_contexts: Arc<[String]>,
    /// Examples are private keys that others can read, and certificates of this host that cannot be read.
    pub warnings: Vec<String>,
    pub rows: Vec<SettingRow>,
}

/// One row of `config show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SettingRow {
    pub setting: &'static str,
    /// The value is `***` for a secret, and `None` if it is not set.
    pub value: Option<String>,
    pub origin: Origin,
}

impl Settings {
    /// Returns whether a command prints short member names. JSON gets the full ones.
    pub(crate) fn has_short_names(&self) -> bool {
        self.output.as_ref().is_none_or(|output| output.value == OutputFormat::Table)
    }

    pub(crate) fn max_snapshot_age(&self) -> Option<Duration> {
        Some(self.max_snapshot_age.as_ref()?.value)
    }

    /// Makes these pods the cluster. Printed commands repeat `flags` to find them again.
    pub fn use_pods(&mut self, cluster: PodCluster, flags: Vec<ConnectionFlag>) {
        let endpoints: Vec<_> = cluster.pods.iter().map(EtcdPod::endpoint).collect();
        if let Some(row) = self.rows.iter_mut().find(|row| row.setting == "endpoints") {
            row.value = Some(endpoints.iter().join(","));
            row.origin = Origin::Kubernetes;
        }
        self.endpoints = Sourced { value: endpoints, origin: Origin::Kubernetes };
        self.context = Some(Sourced { value: cluster.context.name.clone(), origin: Origin::Kubernetes });
        self.pods = Some(Arc::new(cluster));
        self.plugin_flags = flags;
    }

    /// Returns the kind that the user has named. It wins over all evidence.
    pub(crate) fn chosen_installation(&self) -> Option<InstallationKind> {
        let kind = self.installation.as_ref()?;
        if matches!(kind.origin, Origin::Host { .. }) { None } else { Some(kind.value) }
    }

    /// Returns the kind from the user, from this host or from the pods. It does not know earlier runs.
    pub(crate) fn installation_kind(&self) -> InstallationKind {
        let of_pods = self.pods.as_ref().map(|pods| pods.kind);
        self.installation.as_ref().map(|kind| kind.value).or(of_pods).unwrap_or_default()
    }

    /// Returns the origin of the setting that selects the cluster: `endpoints` or `discovery_srv`.
    pub(crate) fn target_origin(&self) -> &Origin {
        match &self.discovery_srv {
            Some(domain) if self.endpoints.value.is_empty() => &domain.origin,
            _ => &self.endpoints.origin,
        }
    }

    /// Returns whether the user has not selected the cluster, so that the etcd of this host is meant.
    pub(crate) fn is_for_this_host(&self) -> bool {
        matches!(self.target_origin(), Origin::Host { .. } | Origin::Default)
    }

    /// Returns whether a flag or a variable selects the cluster, and not a default of the config file or the host.
    pub(crate) fn is_cluster_named(&self) -> bool {
        let is_named =
            |origin: &Origin| matches!(origin, Origin::Flag(_) | Origin::Env(_) | Origin::Kubernetes);
        is_named(self.target_origin()) || self.context.as_ref().is_some_and(|name| is_named(&name.origin))
    }

    /// Returns whether the user has chosen plain http to other hosts. Loopback can be a tunnel to them.
    pub(crate) fn is_clear_text_allowed(&self) -> bool {
        let has_flag = self.insecure_transport.value && self.insecure_transport.origin != Origin::Default;
        let endpoints = &self.endpoints.value;
        // As in etcdctl, `host:port` means http unless something asks for TLS.
        let wants_tls = self.cacert.is_some()
            || self.cert.is_some()
            || self.server_name.is_some()
            || self.insecure_skip_tls_verify.value
            || endpoints.iter().any(|e| e.transport() == Transport::Tls);
        let is_named =
            endpoints.iter().any(|e| !e.is_loopback() && (e.transport() == Transport::Plain || !wants_tls));
        !self.is_for_this_host() && (has_flag || is_named)
    }

    /// Returns `None` if the context does not select the cluster.
    pub(crate) fn context_name(&self) -> Option<&str> {
        match self.target_origin() {
            Origin::Context { name, .. } => Some(name),
            _ => self.pods.as_ref().map(|pods| pods.name.as_str()),
        }
    }

    /// See [`cluster_name`].
    pub(crate) fn cluster_name(&self, id: Option<ClusterId>) -> String {
        cluster_name(self.context_name().unwrap_or_default(), id, &self.given_endpoints())
    }

    /// Returns how the user has selected the cluster: the name of the context, or else
    /// [`Self::given_endpoints`].
    pub fn selector(&self) -> String {
        match self.context_name() {
            Some(name) if self.pods.is_none() => name.to_owned(),
            _ => self.given_endpoints(),
        }
    }

    /// Returns the endpoints in short, such as `https://10.0.0.1:2379 +2`, or the domain that lists them.
    /// It is empty if a context selects the cluster. For pods it is their [`PodCluster::address`].
    pub(crate) fn given_endpoints(&self) -> String {
        if let Some(pods) = &self.pods {
            return pods.address();
        }
        if self.context_name().is_some() {
            return String::new();
        }
        match self.endpoints.value.as_slice() {
            [] => self.discovery_srv.as_ref().map_or_default(|domain| domain.value.clone()),
            [one] => one.to_string(),
            [first, rest @ ..] => format!("{first} +{}", rest.len()),
        }
    }

    /// Returns a line for the header: `from --endpoints`, `context prod`,
    /// `found kubeadm: /etc/kubernetes/pki/etcd`.
    pub fn access_line(&self) -> String {
        match self.target_origin() {
            Origin::Context { name, .. } => format!("context {name}"),
            Origin::Host { what, path } => format!("found {what}: {}", path.display()),
            Origin::Kubernetes => "through kubectl".into(),
            Origin::File { .. } => "from the config file".into(),
            Origin::Default | Origin::EarlierRun => "no endpoint given or found: etcd's default".into(),
            Origin::Flag(name) | Origin::Env(name) => format!("from {name}"),
        }
    }
}
