//! Compares the settings of the etcd of this host with its process and its files.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::files::{HostFiles, modified_at};
use super::inspect::EtcdSetup;
use super::process::HostProcess;
use super::settings::EtcdSettings;
use super::sockets::{is_own_address, own_addresses};
use crate::model::installation::InstallationKind;
use crate::model::settings::{MemberSettings, SettingsReport, TlsProblem, table};
use crate::model::units::time_between;
use crate::model::upgrade::MemberRecord;
use crate::model::{Endpoint, MemberView, UntrustedText};
use crate::snapshot::restored_cluster_id;

/// A script can write the config file, and then become etcd.
const MAX_START_DELAY: Duration = Duration::from_secs(30);

/// Returns `None` for a value that a shell, systemd or the kubelet completes.
fn final_value<'a>(settings: &'a EtcdSettings, name: &str) -> Option<&'a str> {
    settings.get(name).filter(|value| !value.contains(['$', '%', '`']))
}

/// `process` is a directory in `/proc` with the network of the member.
fn member_settings(settings: &EtcdSettings, process: Option<&Path>) -> MemberSettings {
    let token = settings.get("initial-cluster-token").unwrap_or("etcd-cluster");
    let lone_id =
        |urls: &str| restored_cluster_id(&[(String::new(), urls.split(',').map_into().collect())], token);
    MemberSettings {
        values: table::compared_names()
            .filter(|name| *name != "initial-cluster-token")
            .filter_map(|name| Some((name, final_value(settings, name)?.into())))
            .collect(),
        ignored: settings.ignored().collect(),
        lone_cluster_id: settings.get("initial-advertise-peer-urls").map(lone_id),
        addresses: process.map(own_addresses).unwrap_or_default(),
    }
}

impl EtcdSetup {
    /// Returns the names and URLs in `--initial-cluster` if this host has left the address of `stored`, its entry in the db.
    /// The settings are then newer than the member list.
    pub fn members_after_move(&self, stored: &MemberRecord) -> Vec<(UntrustedText, UntrustedText)> {
        let is_here = |url: &str| Endpoint::parse(url).is_ok_and(|url| is_own_address(url.host()));
        let is_elsewhere = |url: &str| {
            Endpoint::parse(url).is_ok_and(|url| url.host().parse::<IpAddr>().is_ok()) && !is_here(url)
        };
        let has_moved =
            self.peer_urls().any(is_here) && stored.peer_urls.iter().all(|url| is_elsewhere(url.raw()));
        self.settings
            .initial_cluster()
            .filter(|_| has_moved)
            .map(|(name, url)| (name.into(), url.into()))
            .collect()
    }
}

impl HostProcess {
    /// Returns `None` unless all its settings can be read.
    fn complete_settings(&self) -> Option<EtcdSettings> {
        self.etcd_settings().ok().filter(|_| self.name == "etcd" && self.has_readable_environment())
    }

    pub(super) fn member_settings(&self) -> Option<MemberSettings> {
        Some(member_settings(&self.complete_settings()?, Some(&self.directory)))
    }
}

impl HostFiles {
    /// If a distribution writes the settings at each start, only its addresses and the API server are compared.
    pub(super) fn settings_report(
        &self,
        setup: &EtcdSetup,
        process: Option<&HostProcess>,
        row: &MemberView,
    ) -> SettingsReport {
        if setup.kind.layout().launcher.is_some() {
            let settings = process
                .and_then(HostProcess::member_settings)
                .unwrap_or_else(|| member_settings(&setup.settings, Some(&self.path("/proc/self"))));
            let api_server = process.and_then(|_| self.api_server_report(setup, &settings));
            return SettingsReport { settings, api_server, ..SettingsReport::default() };
        }
        if setup.kind.is_managed() {
            return SettingsReport::default();
        }
        // A process is not found by its data directory after that setting has changed.
        let has_same_urls = |p: &HostProcess| {
            EtcdSetup::from_process(p).is_some_and(|running| running.peer_urls().eq(setup.peer_urls()))
        };
        let is_on_host = setup.container.is_none();
        let process = process
            .cloned()
            .or_else(|| self.etcd_processes().into_iter().find(|p| is_on_host && has_same_urls(p)));
        let network = is_on_host.then(|| self.path("/proc/self"));
        let running = process.as_ref().and_then(HostProcess::member_settings);
        let mut tls_problems = self.tls_problems(setup, row);
        // A unit can give etcd other files than the host has, for example in a container.
        if let Some(process) = process.as_ref().filter(|_| is_on_host && setup.pod.is_none()) {
            let sees = |name| {
                setup.settings.get(name).is_some_and(|path| process.path(&format!("root{path}")).exists())
            };
            tls_problems.retain(|(name, problem)| *problem != TlsProblem::MissingFile || !sees(*name));
        }
        let settings = running.unwrap_or_else(|| member_settings(&setup.settings, network.as_deref()));
        SettingsReport {
            api_server: process
                .as_ref()
                .filter(|_| is_on_host)
                .and_then(|_| self.api_server_report(setup, &settings)),
            settings,
            pending: process
                .filter(|_| is_on_host)
                .and_then(|p| self.pending_settings(setup, &p))
                .unwrap_or_default(),
            tls_problems,
            peer_addresses: None,
        }
    }

    /// A setting that only the process has does not count, because a script may add it.
    fn pending_settings(&self, setup: &EtcdSetup, process: &HostProcess) -> Option<Vec<&'static str>> {
        let running = process.complete_settings()?;
        let is_after_start =
            |at, delay| time_between(at, Timestamp::now()) + delay <= process.age() + Duration::from_secs(1);
        if running.has_config_file() {
            let changed_at = modified_at(&self.path(setup.path("config-file")?))?;
            return is_after_start(changed_at, MAX_START_DELAY).then(|| vec!["config-file"]);
        }
        // Older files that differ are not those from which the process has started.
        self.settings_changed_at().filter(|at| is_after_start(*at, Duration::ZERO))?;
        let is_same = |stored: &EtcdSetup| {
            ["data-dir", "name"]
                .iter()
                .any(|name| running.get(name).is_some_and(|v| stored.settings.get(name) == Some(v)))
        };
        let is_stored = !matches!(setup.kind, InstallationKind::Process | InstallationKind::Unknown);
        let stored =
            if is_stored { setup.settings.clone() } else { self.stored_setups().find(is_same)?.settings };
        let differs =
            |name: &&str| final_value(&stored, name).is_some_and(|value| running.get(name) != Some(value));
        // Tools update `--initial-cluster` after each change of members, and a restart would not read it.
        Some(table::names().filter(|name| !name.starts_with("initial-cluster")).filter(differs).collect())
    }
}
