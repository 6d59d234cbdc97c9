//! Compares the settings of the etcd of this host with its process and its files.

use std::path::Path;

use itertools::Itertools;

use super::api_server::api_server_report;
use super::certificates::MemberTls;
use super::definition::MemberDefinition;
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::HostFiles;
use crate::host::process::procfs::HostProcess;
use crate::host::process::trust::etcd_processes;
use crate::host::settings::reader::{EtcdSettings, has_variable};
use crate::host::settings::setup::EtcdSetup;
use crate::host::sockets::own_addresses;
use crate::model::MemberView;
use crate::model::host::files::{FileReport, FileRole};
use crate::model::host::settings::{MemberSettings, SettingsReport, TlsProblem, table};
use crate::model::installation::InstallationKind;
use crate::snapshot::restored_cluster_id;

/// Returns `None` for a value that a shell, systemd or the kubelet completes.
fn final_value<'a>(settings: &'a EtcdSettings, name: &str) -> Option<&'a str> {
    settings.get(name).filter(|value| !has_variable(value))
}

/// `process` is a directory in `/proc` with the network of the member.
fn member_settings(settings: &EtcdSettings, process: Option<&Path>) -> MemberSettings {
    let token = settings.get("initial-cluster-token").unwrap_or("etcd-cluster");
    let peer_urls =
        settings.get("initial-advertise-peer-urls").map(|urls| urls.split(',').map_into().collect());
    MemberSettings {
        values: table::compared_names()
            .filter(|name| *name != "initial-cluster-token")
            .filter_map(|name| Some((name, final_value(settings, name)?.into())))
            .collect(),
        ignored: settings.ignored().collect(),
        lone_cluster_id: peer_urls.map(|urls| restored_cluster_id(&[(String::new(), urls)], token)),
        addresses: process.map_or_default(own_addresses),
    }
}

impl HostProcess {
    /// Returns `None` unless all its settings can be read.
    fn complete_settings(&self) -> Option<EtcdSettings> {
        if self.name != "etcd" || !self.has_readable_environment() {
            return None;
        }
        self.etcd_settings().ok()
    }

    pub(crate) fn member_settings(&self) -> Option<MemberSettings> {
        Some(member_settings(&self.complete_settings()?, Some(&self.directory)))
    }
}

/// If a distribution writes the settings at each start, only its addresses and the API server are
/// compared.
pub(super) fn settings_report(
    host: &HostFiles,
    setup: &EtcdSetup,
    process: Option<&HostProcess>,
    row: &MemberView,
) -> SettingsReport {
    if setup.kind.layout().launcher.is_some() {
        let settings = process
            .and_then(HostProcess::member_settings)
            .unwrap_or_else(|| member_settings(&setup.settings, Some(&host.path("/proc/self"))));
        let api_server = if process.is_some() { api_server_report(host, setup, &settings) } else { None };
        let files = MemberDefinition::new(host, setup, process).report(None);
        return SettingsReport { settings, files, api_server, ..SettingsReport::default() };
    }
    if setup.kind.is_managed() {
        let files = MemberDefinition::new(host, setup, process).report(None);
        return SettingsReport { files, ..SettingsReport::default() };
    }
    let is_on_host = setup.container.is_none();
    let process = match process {
        None if is_on_host => find_by_peer_urls(host, setup),
        _ => process.cloned(),
    };
    let network = if is_on_host { Some(host.path("/proc/self")) } else { None };
    let running = process.as_ref().and_then(HostProcess::member_settings);
    let tls_problems = MemberTls { host, setup }.problems(row);
    let settings = running.unwrap_or_else(|| member_settings(&setup.settings, network.as_deref()));
    let mut report = SettingsReport { settings, tls_problems, ..SettingsReport::default() };
    if is_on_host && let Some(process) = &process {
        // A unit can give etcd other files than the host has, for example in a container.
        if setup.pod.is_none() {
            report.tls_problems.retain(|(name, problem)| {
                let file = setup.settings.get(name).map(|path| process.path(&format!("root{path}")));
                *problem != TlsProblem::MissingFile || !file.is_some_and(|file| file.exists())
            });
        }
        report.api_server = api_server_report(host, setup, &report.settings);
    }
    compare_files(host, setup, process.as_ref(), &mut report);
    report
}

/// A process is not found by its data directory after that setting has changed.
fn find_by_peer_urls(host: &HostFiles, setup: &EtcdSetup) -> Option<HostProcess> {
    etcd_processes(host).into_iter().find(|process| {
        let Some(running) = EtcdSetup::from_process(process) else { return false };
        // Each etcd without that flag has the same default.
        running.peer_urls().eq(setup.peer_urls())
            && (setup.has_network_address() || running.name() == setup.name())
    })
}

/// Sets `files`, and `pending`, which follows from them.
fn compare_files(
    host: &HostFiles,
    setup: &EtcdSetup,
    process: Option<&HostProcess>,
    report: &mut SettingsReport,
) {
    let running = match process {
        Some(process) if setup.container.is_none() => process.complete_settings(),
        _ => None,
    };
    let Some(running) = running else {
        report.files = MemberDefinition::new(host, setup, process).report(None);
        return;
    };
    // The settings of such a process are read from the file as it is now.
    if running.has_config_file() {
        let found = MemberDefinition::new(host, setup, process).report(None);
        // `chmod` gives the file a mark, but it is no reason for a restart.
        let mut written = found.files.iter().filter(|file| !file.has_older_mtime);
        if written.any(|file| file.role == FileRole::Config && found.is_newer(file)) {
            report.pending = vec!["config-file"];
        }
        report.files = found;
        return;
    }
    let stored = match setup.kind {
        InstallationKind::Process | InstallationKind::Unknown => {
            stored_setups(host).find(|stored| is_same_member(&running, &stored.settings))
        }
        _ => None,
    };
    let definition = MemberDefinition::new(host, stored.as_ref().unwrap_or(setup), process);
    report.files = definition.report(Some(&running));
    if definition.has_new_settings(&report.files.files) {
        report.pending = pending_settings(&report.files);
    }
}

/// Returns the stored settings that the process does not have.
fn pending_settings(report: &FileReport) -> Vec<&'static str> {
    let files = report.files.iter().filter(|file| file.role.has_settings());
    let differences = files.flat_map(|file| &file.differences);
    differences.filter(|difference| difference.stored.is_some()).map(|difference| difference.name).collect()
}

/// Two clusters on one host often give their members the same name.
fn is_same_member(a: &EtcdSettings, b: &EtcdSettings) -> bool {
    let is_same = |name| a.get(name).is_some() && a.get(name) == b.get(name);
    is_same("data-dir") || (is_same("name") && a.get("listen-peer-urls") == b.get("listen-peer-urls"))
}
