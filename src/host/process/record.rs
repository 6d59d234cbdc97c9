//! An etcd without stored settings leaves no trace when it exits.
//! So a run of etcdtop keeps the facts that a later one needs.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::procfs::HostProcess;
use super::trust::etcd_processes;
use crate::host::files::{HostFiles, is_same_file};
use crate::host::settings::reader::EtcdSettings;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::member_units;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::installation::InstallationKind;
use crate::os::mounts;

/// Other settings can be secrets.
const TEXTS: [&str; 7] = [
    "name",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-token",
    "listen-client-urls",
    "listen-peer-urls",
    "log-outputs",
];
const PATHS: [&str; 5] = ["data-dir", "wal-dir", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file"];

/// The settings and the log file of an etcd process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenProcess {
    settings: BTreeMap<String, String>,
    /// The file of its standard error, and the owner of that file.
    output: Option<(PathBuf, u32)>,
}

impl SeenProcess {
    /// Returns `None` unless `etcd` runs as a plain process.
    pub fn find(host: &HostFiles, etcd: &LocalEtcd) -> Option<Self> {
        if etcd.installation.kind != InstallationKind::Process || !etcd.has_process() {
            return None;
        }
        let mut servers = etcd_processes(host).into_iter().filter(HostProcess::is_lasting_server);
        servers.find_map(|process| Self::read(&process, etcd))
    }

    /// Returns `None` unless the process is `etcd`, and has the files of the host.
    fn read(process: &HostProcess, etcd: &LocalEtcd) -> Option<Self> {
        let mut setup = EtcdSetup::from_process(process)?;
        if !setup.peer_urls().any(|url| etcd.peer_urls.contains(&url.into())) {
            return None;
        }
        setup.settings.set_default("data-dir", &format!("{}.etcd", setup.name()));
        let (directory, _) = link_target(process, "cwd")?;
        let mut settings = BTreeMap::new();
        for name in TEXTS.into_iter().chain(PATHS) {
            let Some(value) = setup.settings.get(name) else { continue };
            let value = if PATHS.contains(&name) {
                directory.join(value).display().to_string()
            } else {
                value.into()
            };
            settings.insert(name.to_owned(), value);
        }
        Some(Self { settings, output: setup.output })
    }

    pub(crate) fn to_setup(&self) -> EtcdSetup {
        let mut settings = EtcdSettings::default();
        for (name, value) in &self.settings {
            settings.set(name, value);
        }
        EtcdSetup { output: self.output.clone(), ..EtcdSetup::new(InstallationKind::Process, settings) }
    }
}

/// Returns the path and the owner of a file of the process, if that path leads to the same file for etcdtop.
fn link_target(process: &HostProcess, link: &str) -> Option<(PathBuf, u32)> {
    mounts::check(&process.path(link)).ok()?;
    let (path, stat) = (process.path(link).read_link().ok()?, process.path(link).metadata().ok()?);
    is_same_file(&path.metadata().ok()?, &stat).then_some((path, stat.uid()))
}

impl EtcdSetup {
    pub(crate) fn from_process(process: &HostProcess) -> Option<Self> {
        let output = link_target(process, "fd/2").filter(|(path, _)| path.is_file());
        let cgroups = process.read("cgroup");
        let host = HostFiles::this();
        let unit = member_units(&host).find(|unit| unit.has_cgroup(&cgroups)).map(|unit| unit.name);
        let kind = if unit.is_some() { InstallationKind::Systemd } else { process.installation_kind() };
        Some(Self { unit, output, ..Self::new(kind, process.etcd_settings().ok()?) })
    }
}
