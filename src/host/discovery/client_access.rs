//! Finds the endpoint and the client certificate for the etcd of this host.
//!
//! Settings that root has stored come first: a distribution, then the systemd unit and the files of packages.
//! A process counts only if `trust.rs` confirms it.
//! It can then add a missing URL, or TLS at the same address.
//!
//! Example: Debian's unit names only the data directory, and a script starts etcd with that directory and
//! `--listen-client-urls=https://10.0.0.1:2379`. The process then gives the endpoint and the TLS files.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::containers::container_clusters;
use super::distribution::stored_setups;
use super::launcher::{configured_path, find_config_error, has_other_datastore};
use super::settings_source::SettingsSource;
use crate::advice::installation::layout::Credentials;
use crate::host::files::HostFiles;
use crate::host::process::container_engine::DOCKER_CONTAINERS;
use crate::host::process::procfs::HostProcess;
use crate::host::process::trust::{HostTrust, etcd_processes};
use crate::host::settings::reader::{EtcdSettings, SettingsError, has_variable};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::parse_variables;
use crate::host::sudo::SudoCaller;
use crate::model::Part;
use crate::model::installation::InstallationKind;
use crate::model::text::{printable, shell_quoted};
use crate::model::{Endpoint, Ordered};
use crate::os::{files, is_caller, is_own_user};

/// Without a scheme, `--cacert` can turn TLS on.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

#[derive(Debug, Default)]
pub struct ClientAccess {
    /// Messages name the distribution or the installation by this label and path.
    pub label: String,
    pub path: PathBuf,
    /// The keys are `endpoints`, `cacert`, `cert`, `key` and `installation`.
    /// The map is empty if no etcd was found.
    pub values: BTreeMap<&'static str, String>,
    /// Each line names a file or a process that is not used, and the reason.
    pub warnings: Vec<String>,
    /// The processes with their endpoints, if there are several and no settings choose one.
    /// `values` is then empty.
    pub candidates: Vec<Part>,
    /// Whether a process of the caller of sudo has chosen the endpoint or the CA. They can lead to any host.
    pub is_chosen_by_caller: bool,
}

impl ClientAccess {
    /// Finds the endpoint and the TLS files of the etcd of this host. It opens no connection.
    pub fn find(host: &HostFiles) -> Self {
        let servers = etcd_processes(host).into_iter().filter(HostProcess::is_lasting_server);
        // An etcd of the caller of sudo counts only if the host has no other.
        let mut processes =
            servers.min_set_by_key(|process| is_caller(process.uid) && !is_own_user(process.uid));
        let mut access = Self::from_processes(host, &processes);
        if let Some(caller) = SudoCaller::find()
            && processes.iter().any(|process| caller.check_user(process.uid).is_err())
        {
            processes.retain(|process| caller.check_user(process.uid).is_ok());
            let without = Self::from_processes(host, &processes).values;
            access.is_chosen_by_caller =
                ["endpoints", "cacert"].iter().any(|name| access.values.get(name) != without.get(name));
        }
        // Often only root can read that file. This matters only if the search has failed.
        if let Some((kind, error)) = find_config_error(host)
            && (matches!(error, SettingsError::Invalid { .. }) || access.values.is_empty())
        {
            let name = kind.row().name;
            access
                .warnings
                .push(format!("found {name}, but {error}. Its data-dir and other settings may be unknown"));
        }
        access
    }

    fn from_processes(host: &HostFiles, processes: &[HostProcess]) -> Self {
        let mut warnings = Vec::new();
        let running = processes.iter().map(|p| Candidate::from_process(p, &mut warnings)).collect_vec();
        let setup = stored_setups(host).next();
        let of_distribution = usual_access(host, setup.as_ref(), processes);
        let mut access = of_distribution.unwrap_or_else(|| {
            let mut access = installed_access(host, &running, warnings);
            let of_process = processes.iter().exactly_one().ok().map(HostProcess::installation_kind);
            access.set_kind(setup.as_ref().map(|setup| setup.kind).or(of_process));
            access
        });
        if let Some(endpoint) = access.values.get("endpoints") {
            let others = running.iter().filter(|process| process.has_other_address(endpoint));
            access.warnings.extend(others.map(|other| {
                format!("this host also runs {}; to use that one, name it with --endpoints", other.describe())
            }));
        } else if running.is_empty() {
            access.warnings.extend(untrusted_process_warning(host));
            access.add_containers(host);
            if let Some(setup) = &setup
                && access.values.is_empty()
                && access.candidates.is_empty()
            {
                access.add_setup(host, setup);
            }
        }
        access
    }

    /// Each member needs an endpoint, because the URLs in the member list work only in the network of the
    /// containers.
    fn add_containers(&mut self, host: &HostFiles) {
        let clusters = container_clusters(host);
        let [setup] = clusters.as_slice() else {
            let lists = clusters.iter().map(container_endpoints);
            self.candidates.extend(lists.map(|list| Part::Words(format!("containers at {list}"))));
            return;
        };
        self.label = "etcd's containers".into();
        self.path = DOCKER_CONTAINERS.into();
        let endpoints = container_endpoints(setup);
        if endpoints.starts_with("https://") {
            self.add_server_files(host, |name| setup.path(name));
        }
        self.values.insert("endpoints", endpoints);
        self.set_kind(Some(setup.installation().kind));
    }

    /// Uses the settings of a distribution whose usual CA file is missing.
    /// Its etcd does not start then, and only its endpoint leads to the evidence for that.
    fn add_setup(&mut self, host: &HostFiles, setup: &EtcdSetup) {
        let Some(url) = setup.settings.client_url().filter(|url| !has_variable(url)) else { return };
        self.label = setup.kind.row().name.into();
        self.path = setup.path("data-dir").unwrap_or_default();
        if url.starts_with("https://") {
            self.add_server_files(host, |name| setup.path(name));
        }
        self.values.insert("endpoints", url);
        self.set_kind(Some(setup.kind));
    }

    fn add_candidate(&mut self, host: &HostFiles, candidate: &Candidate) {
        let Candidate { label, path, settings, .. } = candidate;
        self.label.clone_from(label);
        self.path.clone_from(path);
        if candidate.has_tls() {
            self.add_server_files(host, |name| settings.get(name).map(PathBuf::from));
        }
        self.values.insert("endpoints", candidate.endpoint().into());
    }

    /// Uses the certificate of the server as that of the client. `path_of` returns the file of a setting.
    fn add_server_files(&mut self, host: &HostFiles, path_of: impl Fn(&str) -> Option<PathBuf>) {
        if let Some(cacert) = path_of("trusted-ca-file") {
            self.add_files(host, &[("cacert", cacert)]);
        }
        if let Some(files) = key_pair(path_of("cert-file"), path_of("key-file")) {
            self.add_files(host, &files);
        }
    }

    /// Adds all files or none, and returns whether it has added them.
    /// A file that exists but cannot be read adds a warning.
    fn add_files(&mut self, host: &HostFiles, files: &[(&'static str, PathBuf)]) -> bool {
        let failure = files
            .iter()
            .find_map(|(_, file)| Some((file, host.checked_path(file).and_then(files::open).err()?)));
        let Some((file, error)) = failure else {
            for (name, file) in files {
                self.values.insert(name, host.path(file).display().to_string());
            }
            return true;
        };
        let reason = match error.kind() {
            // A mount that hangs is no sign of an installation, and it has its own warning.
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::TimedOut => return false,
            ErrorKind::PermissionDenied => "permission denied; run as root, or copy the files".into(),
            _ => error.to_string(),
        };
        let label = &self.label;
        self.warnings.push(format!("found {label}, but {} cannot be read: {reason}", file.display()));
        false
    }

    fn set_kind(&mut self, kind: Option<InstallationKind>) {
        if let Some(kind) = kind
            && !self.values.is_empty()
        {
            self.values.insert("installation", kind.to_string());
        }
    }
}

/// An etcd that can be that of this host.
struct Candidate {
    label: String,
    path: PathBuf,
    settings: EtcdSettings,
    /// `None` if no readable setting has a client URL.
    url: Option<String>,
}

impl Candidate {
    /// Settings that cannot be read add a warning, and count as empty.
    fn new(SettingsSource { label, path, settings }: SettingsSource, warnings: &mut Vec<String>) -> Self {
        let settings =
            settings.map_err(|e| warnings.push(format!("found {label}, but {e}"))).unwrap_or_default();
        let url = settings.client_url().filter(|url| !has_variable(url));
        Self { label, path, settings, url }
    }

    fn from_process(process: &HostProcess, warnings: &mut Vec<String>) -> Self {
        let installation = SettingsSource::from_process(process);
        let has_all_settings = installation.settings.is_ok() && process.has_readable_environment();
        let mut candidate = Self::new(installation, warnings);
        if candidate.url.is_none() && has_all_settings {
            candidate.url = Some(DEFAULT_ENDPOINT.into());
        }
        candidate
    }

    fn data_dir(&self) -> Option<&str> {
        self.settings.get("data-dir").filter(|path| !has_variable(path))
    }

    fn has_other_address(&self, endpoint: &str) -> bool {
        let Some(own) = self.url.as_deref().and_then(parse_with_loopback_address) else { return false };
        parse_with_loopback_address(endpoint).is_some_and(|other| !own.same_address(&other))
    }

    fn endpoint(&self) -> &str {
        self.url.as_deref().unwrap_or(DEFAULT_ENDPOINT)
    }

    fn has_tls(&self) -> bool {
        self.endpoint().starts_with("https://")
    }

    /// Returns whether this process is the etcd of the stored settings, and adds the URL or TLS.
    /// A script can set these.
    fn can_complete(&self, stored: &Self) -> bool {
        let adds_url = stored.url.is_none() && self.data_dir() == stored.data_dir();
        let adds_tls = self.has_tls() && !stored.has_tls() && !self.has_other_address(stored.endpoint());
        adds_url || adds_tls
    }

    fn describe(&self) -> String {
        // The label can have a path, and a line feed in it could forge a command in the list of candidates.
        let url = self.url.as_deref().unwrap_or("an unknown endpoint");
        printable(&format!("{} at {url}", self.label)).into_owned()
    }
}

fn parse_with_loopback_address(url: &str) -> Option<Endpoint> {
    Endpoint::parse(&url.replace("//localhost:", "//127.0.0.1:")).ok()
}

/// Returns the best candidates. With more than one, nothing says which is meant.
fn choose<'a>(stored: &'a [Candidate], running: &'a [Candidate]) -> Vec<&'a Candidate> {
    // The unit of Debian names only the data directory.
    let with_url = stored.iter().find(|stored| stored.url.is_some());
    let Some(stored) = with_url.or_else(|| stored.iter().find(|stored| stored.data_dir().is_some())) else {
        // etcdctl would use the one at the default endpoint.
        let default = running.iter().find(|p| p.url.is_some() && !p.has_other_address(DEFAULT_ENDPOINT));
        return if let Some(default) = default { vec![default] } else { running.iter().collect() };
    };
    vec![running.iter().find(|process| process.can_complete(stored)).unwrap_or(stored)]
}

/// Tries the certificates of the kind of `setup` first.
/// Those of other kinds can remain from an earlier installation.
fn usual_access(
    host: &HostFiles,
    setup: Option<&EtcdSetup>,
    processes: &[HostProcess],
) -> Option<ClientAccess> {
    // A package with its default settings says nothing about the cluster.
    let setup = setup.filter(|s| s.kind != InstallationKind::Systemd || s.has_network_address());
    let own_kind = setup.map(|setup| setup.kind);
    let kinds = own_kind.into_iter().chain(InstallationKind::ON_HOSTS);
    kinds.filter(|kind| !has_other_datastore(host, *kind)).find_map(|kind| {
        let credentials = kind.layout().credentials.iter();
        let mut accepted =
            credentials.filter(|d| setup.is_none_or(|s| s.kind == kind || may_accept(host, s, d)));
        let mut access = accepted
            .find_map(|credentials| DistributionSearch { host, credentials, setup, processes }.access())?;
        // Certificates alone can be those of a client. They decide only for a kind that shows nothing else.
        let by_certificates = if kind.row().can_inspect_host { None } else { Some(kind) };
        access.set_kind(own_kind.or(by_certificates));
        Some(access)
    })
}

/// Returns false if this etcd has no TLS, or another CA.
fn may_accept(host: &HostFiles, setup: &EtcdSetup, d: &Credentials) -> bool {
    let trusted = setup.path("trusted-ca-file").and_then(|file| host.read(file).ok());
    let authority = host.read(configured_path(host, d.directory).join(d.cacert)).unwrap_or_default();
    setup.settings.client_url().is_none_or(|url| url.starts_with("https://"))
        && trusted.is_none_or(|trusted| trusted.contains(authority.trim()))
}

fn installed_access(host: &HostFiles, running: &[Candidate], mut warnings: Vec<String>) -> ClientAccess {
    let stored = SettingsSource::from_unit(host).into_iter().chain(SettingsSource::from_usual_files(host));
    let stored = stored
        .map(|found| Candidate::new(found, &mut warnings))
        .take_while_inclusive(|found| found.url.is_none())
        .collect_vec();
    let mut access = ClientAccess { warnings, ..ClientAccess::default() };
    match choose(&stored, running)[..] {
        [only] if only.url.is_none() && only.data_dir().is_none() => {}
        [only] => access.add_candidate(host, only),
        ref several => {
            access.candidates =
                several.iter().flat_map(|candidate| describe_with_command(host, candidate)).collect();
        }
    }
    access
}

fn describe_with_command(host: &HostFiles, candidate: &Candidate) -> Vec<Part> {
    let mut access = ClientAccess::default();
    access.add_candidate(host, candidate);
    let flags = access.values.iter().ordered_by_key(|(name, _)| **name != "endpoints");
    let flags = flags.map(|(name, value)| format!("--{name}={}", shell_quoted(&printable(value)))).join(" ");
    match candidate.url {
        Some(_) => {
            vec![Part::Words(candidate.describe() + ":"), Part::Command(format!("etcdtop {flags} diagnose"))]
        }
        None => vec![Part::Words(candidate.describe())],
    }
}

/// The warning has no text that the process can choose.
fn untrusted_process_warning(host: &HostFiles) -> Option<String> {
    let trust = HostTrust::read(host);
    let mut servers = trust.servers().into_iter().filter(HostProcess::is_lasting_server);
    let HostProcess { pid, uid, .. } = servers.find(|p| !p.is_trusted && trust.has_host_network(p))?;
    Some(format!(
        "the etcd process {pid} (uid {uid}) is ignored, because it belongs to another user or to a \
         pod; if it is yours, give its address with --endpoints"
    ))
}

/// The search for the endpoint and the certificates of one distribution.
struct DistributionSearch<'a> {
    host: &'a HostFiles,
    credentials: &'a Credentials,
    setup: Option<&'a EtcdSetup>,
    processes: &'a [HostProcess],
}

impl DistributionSearch<'_> {
    /// Returns `None` if this host does not belong to the distribution.
    fn access(&self) -> Option<ClientAccess> {
        let cacert = configured_path(self.host, self.credentials.directory).join(self.credentials.cacert);
        let mut access = ClientAccess {
            label: self.credentials.name.into(),
            path: cacert.parent()?.into(),
            ..ClientAccess::default()
        };
        let has_authority = access.add_files(self.host, &[("cacert", cacert.clone())]);
        if !has_authority && access.warnings.is_empty() {
            return None;
        }
        let settings = self.settings(&cacert);
        // The endpoint always has TLS, because certificates exist.
        let url =
            settings.iter().filter_map(EtcdSettings::client_url).find(|url| url.starts_with("https://"));
        access.values.insert("endpoints", url.unwrap_or_else(|| "https://127.0.0.1:2379".into()));
        if has_authority && self.key_pairs(&settings).iter().any(|pair| access.add_files(self.host, pair)) {
            access.warnings.clear();
        }
        access.warnings.truncate(1);
        Some(access)
    }

    /// Returns the settings in the files of the distribution, and then those of each running etcd with the
    /// same CA.
    fn settings(&self, cacert: &Path) -> Vec<EtcdSettings> {
        let service = self.credentials.env_file.into_iter().flat_map(|file| {
            [
                SettingsSource::from_unit(self.host),
                SettingsSource::from_file(self.host, self.credentials.name, file),
            ]
        });
        let stored = service
            .filter_map(|found| found?.settings.ok())
            .chain(self.setup.map(|setup| setup.settings.clone()));
        let authority = self.host.read(cacert).ok();
        // A pod may run an etcd with its own files under the same paths.
        let running = self.processes.iter().filter_map(|process| {
            let settings = process.etcd_settings().ok()?;
            let theirs = process
                .read_chosen_file(&process.path(&format!("root/{}", settings.get("trusted-ca-file")?)));
            (Some(theirs.ok()?) == authority).then_some(settings)
        });
        stored.chain(running).collect()
    }

    /// Returns the client certificates that may exist, the best first.
    fn key_pairs(&self, settings: &[EtcdSettings]) -> Vec<KeyPair> {
        let directory = configured_path(self.host, self.credentials.directory);
        // The key of `client.crt` is `client.key`, and the key of `admin.pem` is `admin-key.pem`.
        let usual = self.credentials.certs.iter().map(|cert| {
            let key = cert.replace(".crt", ".key").replace(".pem", "-key.pem");
            let [cert, key] = [*cert, key.as_str()].map(|name| name.replace("{host}", &self.host.host_name));
            [("cert", directory.join(cert)), ("key", directory.join(key))]
        });
        let Some(env_file) = self.credentials.env_file else { return usual.collect() };
        // kubespray names its files after the host in its inventory, which can differ from the host name.
        let variables = parse_variables(&self.host.read(env_file).unwrap_or_default());
        let of_etcdctl = key_pair(variables.get("ETCDCTL_CERT"), variables.get("ETCDCTL_KEY"))
            .or_else(|| key_pair(variables.get("ETCDCTL_CERT_FILE"), variables.get("ETCDCTL_KEY_FILE")));
        let of_member = settings.iter().filter_map(|s| key_pair(s.get("cert-file"), s.get("key-file")));
        usual.chain(of_etcdctl).chain(of_member).collect()
    }
}

type KeyPair = [(&'static str, PathBuf); 2];

fn key_pair<P: Into<PathBuf>>(cert: Option<P>, key: Option<P>) -> Option<KeyPair> {
    Some([("cert", cert?.into()), ("key", key?.into())])
}

fn container_endpoints(setup: &EtcdSetup) -> String {
    setup.containers.iter().filter_map(|container| container.client_url.as_ref()).join(",")
}
