//! Chooses the etcd of this host that is a member of the polled cluster.
//!
//! A candidate fits if the view has a row for it. The first candidate that fits is chosen:
//! 1. the stored settings of this host, those in use first
//! 2. a container
//! 3. a running process; if it belongs to a further unit, the settings of that unit
//! 4. the further units of this host
//! 5. stored settings or a unit that should listen at an endpoint that does not respond
//! 6. a unit that is not active, and whose container is gone
//! 7. the process that an earlier run of etcdtop has seen, if its row does not respond
//! 8. a stopped container without a published port, if the user has not selected the cluster
//!
//! Example: a host has `etcd.service` and `etcd-events.service`, and the user polls the second one.
//! The stored settings (1) have no row in it. The process of `etcd-events.service` has one (3).

use std::net::IpAddr;

use itertools::Itertools;

use crate::host::discovery::containers::{container_of, container_without_address, yields_to_container};
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::HostFiles;
use crate::host::log::supervisor::read_supervisor;
use crate::host::process::container_engine::list_containers;
use crate::host::process::procfs::HostProcess;
use crate::host::process::record::SeenProcess;
use crate::host::process::search::process_of;
use crate::host::process::trust::{etcd_processes, has_etcd};
use crate::host::settings::reader::{DEFAULT_CLIENT_URL, EtcdSettings};
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::member_units;
use crate::host::sockets::{is_own_address, listening_sockets};
use crate::model::endpoint::is_loopback_url;
use crate::model::host::local_etcd::{LocalEtcd, UnitState};
use crate::model::host::settings::covers;
use crate::model::installation::InstallationKind;
use crate::model::{ClusterView, Endpoint, MemberState, MemberView};
use crate::resolver::resolve_blocking;

pub(super) struct HostMember {
    pub(super) setup: EtcdSetup,
    pub(super) etcd: LocalEtcd,
    /// Whether it is the first etcd of the host.
    pub(super) is_default: bool,
}

impl HostMember {
    /// Returns `None` if `view` has no row for this etcd.
    fn new(view: &ClusterView, setup: EtcdSetup, client_url: Option<Endpoint>) -> Option<Self> {
        let etcd = setup.to_local_etcd(client_url);
        view.row_of(&etcd)?;
        Some(Self { setup, etcd, is_default: false })
    }

    /// The client URL identifies a member only if the user has not selected the cluster.
    fn on_host(view: &ClusterView, setup: EtcdSetup, is_found_here: bool) -> Option<Self> {
        let client_url = if is_found_here { setup.client_url() } else { None };
        Self::new(view, setup, client_url)
    }
}

/// The search for a member of the cluster of `view`.
pub(super) struct MemberSearch<'a> {
    pub(super) host: &'a HostFiles,
    pub(super) view: &'a ClusterView,
    /// Whether the user has not selected the cluster.
    pub(super) is_found_here: bool,
}

impl MemberSearch<'_> {
    pub(super) fn find(
        &self,
        processes: &[HostProcess],
        last_process: Option<&SeenProcess>,
    ) -> Option<HostMember> {
        for (index, setup) in numbered_setups(self.host) {
            if let Some(member) = HostMember::on_host(self.view, setup, self.is_found_here) {
                return Some(HostMember { is_default: index == 0, ..member });
            }
        }
        if let Some((setup, endpoint)) = container_of(self.host, self.view)
            && let Some(member) = HostMember::new(self.view, setup, endpoint)
        {
            return Some(member);
        }
        let mut of_units =
            other_setups(self.host).filter_map(|setup| HostMember::new(self.view, setup, None));
        let mut running = processes.iter().filter_map(EtcdSetup::from_process);
        if let Some(member) =
            running.find_map(|setup| HostMember::on_host(self.view, setup, self.is_found_here))
        {
            // Only the stored settings can be compared with the process.
            return Some(of_units.find(|stored| stored.setup.unit == member.setup.unit).unwrap_or(member));
        }
        if let Some(member) = of_units.next() {
            return Some(member);
        }
        if let Some(member) = self.find_by_endpoint() {
            return Some(member);
        }
        if let Some(member) = self.find_removed_container() {
            return Some(member);
        }
        if let Some(process) = last_process
            && let Some(member) = HostMember::on_host(self.view, process.to_setup(), self.is_found_here)
            && is_down(self.view, &member.etcd)
        {
            return Some(member);
        }
        self.find_container_without_address()
    }

    /// etcdtop has polled the default endpoint, or the address that the container had while it ran.
    fn find_container_without_address(&self) -> Option<HostMember> {
        if !self.is_found_here || self.view.responding().next().is_some() || has_etcd(self.host) {
            return None;
        }
        let (row, endpoint) = self.silent_rows().next()?;
        if endpoint.is_loopback() && row.state != MemberState::Refused {
            return None;
        }
        HostMember::new(self.view, container_without_address(self.host, self.view)?, Some(endpoint.clone()))
    }

    fn find_by_endpoint(&self) -> Option<HostMember> {
        for (index, setup) in numbered_setups(self.host) {
            if let Some(member) = self.at_endpoint(setup) {
                return Some(HostMember { is_default: index == 0, ..member });
            }
        }
        other_setups(self.host).find_map(|setup| self.at_endpoint(setup))
    }

    /// An endpoint that does not respond stands for the etcd that should listen there.
    fn at_endpoint(&self, setup: EtcdSetup) -> Option<HostMember> {
        let row = self.silent_rows().find(|(row, endpoint)| {
            should_listen_at(&setup, endpoint)
                && match locate(&setup, endpoint) {
                    Location::OwnAddress => true,
                    Location::Loopback => !self.may_be_tunnel(&setup, row, endpoint),
                    Location::OtherHost => false,
                }
        });
        let (_, endpoint) = row?;
        let mut member = HostMember::new(self.view, setup, Some(endpoint.clone()))?;
        member.etcd.is_found_by_endpoint = self.view.is_unidentified();
        Some(member)
    }

    fn silent_rows(&self) -> impl Iterator<Item = (&MemberView, &Endpoint)> {
        let rows = self
            .view
            .members
            .iter()
            .filter(|m| !m.state.is_responding() && m.state != MemberState::Connecting);
        rows.filter_map(|m| Some((m, m.endpoint.as_ref()?)))
    }

    /// Returns whether an endpoint on loopback can lead to another cluster than that of `setup`.
    fn may_be_tunnel(&self, setup: &EtcdSetup, row: &MemberView, endpoint: &Endpoint) -> bool {
        if !self.view.is_unidentified() {
            let mut peers =
                self.view.members.iter().flat_map(|m| &m.peer_urls).filter(|url| !is_loopback_url(url));
            return !peers.any(|peer| setup.settings.initial_cluster().any(|(_, url)| url == peer.raw()));
        }
        if row.state == MemberState::Refused {
            return false;
        }
        let Some(port) = endpoint.tcp_port() else { return true };
        let processes = etcd_processes(&self.host.with_unit(setup.unit.clone()));
        let own = process_of(self.host, setup, processes).map_or_default(|p| p.sockets());
        listening_sockets(self.host).iter().any(|s| s.local.port() == port && !own.contains(&s.inode))
    }

    /// Returns an etcd with unknown settings if its default port on this host refuses connections.
    pub(super) fn match_by_address(&self, mut etcd: LocalEtcd) -> Option<LocalEtcd> {
        if self.is_found_here && is_down(self.view, &etcd) {
            return Some(etcd);
        }
        let port = etcd.client_url?.tcp_port();
        let mut refused =
            self.silent_rows().filter(|(m, url)| m.state == MemberState::Refused && url.tcp_port() == port);
        let (_, endpoint) = refused.find(|(_, endpoint)| match resolve_location(endpoint) {
            Location::OwnAddress => true,
            Location::Loopback => self.view.is_unidentified(),
            Location::OtherHost => false,
        })?;
        etcd.client_url = Some(endpoint.clone());
        etcd.is_found_by_endpoint = self.view.is_unidentified();
        Some(etcd)
    }

    fn find_removed_container(&self) -> Option<HostMember> {
        let units = member_units(self.host).collect_vec();
        // Such a unit gives no endpoint, so etcdtop has polled the default one.
        let is_only_etcd = self.is_found_here && units.len() == 1 && !has_etcd(self.host);
        let default = if is_only_etcd { Endpoint::parse(DEFAULT_CLIENT_URL).ok() } else { None };
        units.into_iter().find_map(|unit| {
            let settings = unit.container_settings()?;
            let setup = unit_setup(unit.name.clone(), settings.clone());
            // The container of an active unit may be hidden from this user.
            if read_supervisor(self.host, &setup, self.view.at)?.state == UnitState::Active {
                return None;
            }
            HostMember::new(self.view, setup, default.clone())
                .or_else(|| self.at_endpoint(unit_setup(unit.name, settings)))
                .filter(|member| is_down(self.view, &member.etcd))
        })
    }
}

/// Skips a settings file that belongs to a container, or to another unit than the first.
fn numbered_setups(host: &HostFiles) -> impl Iterator<Item = (usize, EtcdSetup)> {
    stored_setups(host).enumerate().filter(|(index, setup)| {
        if setup.kind != InstallationKind::Systemd {
            return true;
        }
        let is_of_other_unit = *index > 0 && other_setups(host).any(|s| s.settings == setup.settings);
        // Only a program can list the containers of Podman.
        !is_of_other_unit && !yields_to_container(host, &setup.settings, list_containers)
    })
}

/// Returns the settings of the units after the first one.
pub(super) fn other_setups(host: &HostFiles) -> impl Iterator<Item = EtcdSetup> {
    let units = member_units(host).filter(|unit| unit.container_settings().is_none()).skip(1);
    units.filter_map(|unit| {
        let settings = unit.settings().ok().filter(|settings| !unit.yields_to_process(settings))?;
        Some(unit_setup(unit.name, settings))
    })
}

fn unit_setup(name: String, settings: EtcdSettings) -> EtcdSetup {
    EtcdSetup { unit: Some(name), ..EtcdSetup::new(InstallationKind::Systemd, settings) }
}

/// Where an endpoint leads.
pub(super) enum Location {
    OwnAddress,
    /// It can be a tunnel.
    Loopback,
    OtherHost,
}

/// The peer URL counts also if the host has lost that address.
fn locate(setup: &EtcdSetup, endpoint: &Endpoint) -> Location {
    let is_peer_host = |url| Endpoint::parse(url).is_ok_and(|url| url.host() == endpoint.host());
    if !endpoint.is_loopback() && setup.peer_urls().any(is_peer_host) {
        return Location::OwnAddress;
    }
    resolve_location(endpoint)
}

pub(super) fn resolve_location(endpoint: &Endpoint) -> Location {
    if endpoint.is_loopback() {
        return Location::Loopback;
    }
    let addresses = resolve_blocking(endpoint.host(), 0).unwrap_or_default();
    if addresses.iter().any(|address| is_own_address(&address.ip().to_string())) {
        return Location::OwnAddress;
    }
    if addresses.iter().any(|address| address.ip().is_loopback()) {
        return Location::Loopback;
    }
    Location::OtherHost
}

/// The default of etcd does not count: an unused package has it too.
/// The address of a listener does not count if the host lacks it, because that is why etcd does not start.
fn should_listen_at(setup: &EtcdSetup, endpoint: &Endpoint) -> bool {
    let urls = |name| {
        let list =
            setup.settings.list(name, "").map(|url| url.trim().replace("//localhost:", "//127.0.0.1:"));
        list.filter_map(|url| Endpoint::parse(&url).ok())
    };
    let is_misplaced = |url: &Endpoint| url.tcp_port() == endpoint.tcp_port() && is_missing_address(url);
    urls("listen-client-urls").any(|url| covers(&url, endpoint) || is_misplaced(&url))
        || urls("advertise-client-urls").any(|url| url.same_address(endpoint))
}

fn is_missing_address(url: &Endpoint) -> bool {
    url.host().parse::<IpAddr>().is_ok() && !url.is_loopback() && !is_own_address(url.host())
}

fn is_down(view: &ClusterView, etcd: &LocalEtcd) -> bool {
    view.row_of(etcd).is_some_and(|row| !row.state.is_responding())
}
