//! Finds the endpoint and the client certificate for the etcd of this host.
//!
//! A distribution with a CA file wins, because a host belongs to one distribution. A process comes later, because its flags name
//! server certificates, which may not work for clients, and because it may belong to another cluster. Then come the systemd unit
//! and the files of packages.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::distribution::{DISTRIBUTIONS, Distribution};
use super::files::HostFiles;
use super::installation::Installation;
use super::process::HostProcess;
use super::settings::EtcdSettings;
use super::unit::parse_variables;

#[derive(Debug, Default)]
pub struct ClientAccess {
    /// Messages name the distribution or the installation by this label and path.
    pub label: String,
    pub path: PathBuf,
    /// The keys are `endpoints`, `cacert`, `cert` and `key`. The map is empty if this host has no etcd, or one with default URLs.
    pub values: BTreeMap<&'static str, String>,
    /// Each line names a file that exists but cannot be used, and the reason.
    pub warnings: Vec<String>,
}

impl HostFiles {
    pub fn client_access(&self) -> ClientAccess {
        let processes = self.etcd_processes();
        if let Some(access) = DISTRIBUTIONS.iter().find_map(|d| self.distribution_access(d, &processes)) {
            return access;
        }
        if processes.first().is_some_and(HostProcess::has_default_urls) {
            return ClientAccess::default();
        }
        let running = processes.first().map(Installation::from_process);
        let mut warnings = Vec::new();
        for Installation { label, path, settings } in
            running.into_iter().chain(self.unit()).chain(self.settings_files())
        {
            let settings = settings.map_err(|e| warnings.push(format!("found {label}, but {e}")));
            let Ok(settings) = settings else { continue };
            let Some(url) = settings.client_url() else { continue };
            let mut access = ClientAccess { label, path, warnings, ..ClientAccess::default() };
            if url.starts_with("https://") {
                if let Some(cacert) = settings.get("trusted-ca-file") {
                    self.add_files(&mut access, &[("cacert", cacert.into())]);
                }
                if let Some(files) = key_pair(settings.get("cert-file"), settings.get("key-file")) {
                    self.add_files(&mut access, &files);
                }
            }
            access.values.insert("endpoints", url);
            return access;
        }
        ClientAccess { warnings, ..ClientAccess::default() }
    }

    /// Returns `None` if this host does not belong to the distribution.
    fn distribution_access(&self, d: &Distribution, processes: &[HostProcess]) -> Option<ClientAccess> {
        let cacert = Path::new(d.directory).join(d.cacert);
        let mut access =
            ClientAccess { label: d.name.into(), path: cacert.parent()?.into(), ..ClientAccess::default() };
        let has_authority = self.add_files(&mut access, &[("cacert", cacert.clone())]);
        if !has_authority && access.warnings.is_empty() {
            return None;
        }
        let settings = self.distribution_settings(d, &cacert, processes);
        // The endpoint always has TLS, because certificates exist.
        let url =
            settings.iter().filter_map(EtcdSettings::client_url).find(|url| url.starts_with("https://"));
        access.values.insert("endpoints", url.unwrap_or_else(|| "https://127.0.0.1:2379".into()));
        if has_authority && self.key_pairs(d, &settings).iter().any(|pair| self.add_files(&mut access, pair))
        {
            access.warnings.clear();
        }
        access.warnings.truncate(1);
        Some(access)
    }

    /// Returns the settings in the files of the distribution, and then those of each running etcd with the same CA.
    fn distribution_settings(
        &self,
        d: &Distribution,
        cacert: &Path,
        processes: &[HostProcess],
    ) -> Vec<EtcdSettings> {
        let service = d.env_file.into_iter().flat_map(|file| [self.unit(), self.settings_file(d.name, file)]);
        let pod =
            self.stored_setups().filter(|setup| setup.supervisor().is_pod()).map(|setup| setup.settings);
        let stored = service.filter_map(|found| found?.settings.ok()).chain(pod);
        let authority = self.read(cacert).ok();
        // A pod may run an etcd with its own files under the same paths.
        let running = processes.iter().filter_map(|process| {
            let settings = process.etcd_settings().ok()?;
            let theirs = process
                .read_chosen_file(&process.path(&format!("root/{}", settings.get("trusted-ca-file")?)));
            (Some(theirs.ok()?) == authority).then_some(settings)
        });
        stored.chain(running).collect()
    }

    /// Returns the client certificates that may exist, the best first.
    fn key_pairs(&self, d: &Distribution, settings: &[EtcdSettings]) -> Vec<KeyPair> {
        let file = |name: &str| Path::new(d.directory).join(name.replace("{host}", &self.host_name));
        // The key of `client.crt` is `client.key`, and the key of `admin.pem` is `admin-key.pem`.
        let usual = d.certs.iter().map(|cert| {
            [("cert", file(cert)), ("key", file(&cert.replace(".crt", ".key").replace(".pem", "-key.pem")))]
        });
        let Some(env_file) = d.env_file else { return usual.collect() };
        // kubespray names its files after the host in its inventory, which can differ from the host name.
        let variables = parse_variables(&self.read(env_file).unwrap_or_default());
        let variable = |name| variables.get(name).map(String::as_str);
        let of_etcdctl = key_pair(variable("ETCDCTL_CERT"), variable("ETCDCTL_KEY"))
            .or_else(|| key_pair(variable("ETCDCTL_CERT_FILE"), variable("ETCDCTL_KEY_FILE")));
        let of_member = settings.iter().filter_map(|s| key_pair(s.get("cert-file"), s.get("key-file")));
        usual.chain(of_etcdctl).chain(of_member).collect()
    }

    /// Adds all files or none, and returns whether it has added them. A file that exists but cannot be read adds a warning.
    fn add_files(&self, access: &mut ClientAccess, files: &[(&'static str, PathBuf)]) -> bool {
        let failure = files.iter().find_map(|(_, file)| Some((file, fs::File::open(self.path(file)).err()?)));
        let Some((file, error)) = failure else {
            access
                .values
                .extend(files.iter().map(|(name, file)| (*name, self.path(file).display().to_string())));
            return true;
        };
        let reason = match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => return false,
            ErrorKind::PermissionDenied => "permission denied; run as root, or copy the files".into(),
            _ => error.to_string(),
        };
        access.warnings.push(format!(
            "found {}, but {} cannot be read: {reason}",
            access.label,
            file.display()
        ));
        false
    }
}

type KeyPair = [(&'static str, PathBuf); 2];

fn key_pair(cert: Option<&str>, key: Option<&str>) -> Option<KeyPair> {
    Some([("cert", cert?.into()), ("key", key?.into())])
}
