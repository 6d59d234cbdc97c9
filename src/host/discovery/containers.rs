//! Finds the members that run in containers of Docker or Podman on this host.
//!
//! Two projects of Compose can have the same names, peer URLs and cluster id. So a container belongs to a
//! cluster only if an endpoint of that cluster leads to it, or to a container beside it.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use crate::host::files::{HostFiles, resolve_unless_hung};
use crate::host::process::container_engine::{list_containers, stored_containers};
use crate::host::settings::container::Container;
use crate::host::settings::reader::EtcdSettings;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::unit::unit_files;
use crate::host::sockets::{is_own_address, listening_sockets};
use crate::model::endpoint::DEFAULT_CLIENT_PORT;
use crate::model::installation::LocalContainer;
use crate::model::{ClusterView, Endpoint, MemberView, Ordered};
use crate::os::mounts;

impl Container {
    fn has_peer_url_of(&self, m: &MemberView) -> bool {
        self.peer_urls().iter().any(|url| m.peer_urls.contains(url))
    }

    fn has_endpoint_of(&self, m: &MemberView) -> bool {
        m.endpoint.as_ref().is_some_and(|endpoint| self.has_endpoint(endpoint))
            && (m.peer_urls.is_empty() || self.has_peer_url_of(m))
            && self.fits_state_of(m)
    }

    /// A stopped container cannot be a member that responds.
    fn fits_state_of(&self, m: &MemberView) -> bool {
        self.is_active() || !m.state.is_responding()
    }

    /// A removed member has only the row of its endpoint.
    fn row<'a>(&self, view: &'a ClusterView) -> Option<&'a MemberView> {
        let listed = view.members.iter().find(|m| self.has_peer_url_of(m));
        listed.or_else(|| view.members.iter().find(|m| self.has_endpoint_of(m)))
    }

    /// Returns whether the peer URL of the member means the same for this host and for the container.
    fn has_host_address_of(&self, m: &MemberView) -> bool {
        if !self.has_peer_url_of(m) || !self.fits_state_of(m) {
            return false;
        }
        let mut urls = m.peer_urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok());
        urls.any(|url| is_own_address(url.host()) || (self.has_host_network() && !url.is_loopback()))
    }

    /// Returns whether the settings alone show that both are of one cluster.
    fn is_peer_of(&self, other: &Self) -> bool {
        self.is_beside(other)
            && (self.name() == other.name()
                || self.has_initial_member(other)
                || other.has_initial_member(self))
    }

    fn has_initial_member(&self, other: &Self) -> bool {
        self.settings.initial_cluster().any(|(_, url)| {
            let is_shared =
                self.has_host_network() || Endpoint::parse(url).is_ok_and(|url| !url.is_loopback());
            is_shared && other.peer_urls().contains(&url.into())
        })
    }

    fn to_setup(&self, members: &[&Self]) -> EtcdSetup {
        let containers = members.iter().map(|member| LocalContainer {
            peer_urls: member.peer_urls(),
            client_url: member.client_url(),
            has_host_network: member.has_host_network(),
            is_running: member.pid().is_some(),
            installation: member.installation(),
        });
        EtcdSetup {
            container: Some(self.clone()),
            containers: containers.collect(),
            ..EtcdSetup::new(self.engine, self.settings.clone())
        }
    }
}

/// Keeps one container for each member, and sorts them by name. Its earlier containers may still exist.
fn newest<'a>(containers: impl Iterator<Item = &'a Container>) -> Vec<&'a Container> {
    let sorted = containers.ordered_by_key(|c| Reverse((c.is_active(), c.started_at())));
    sorted.unique_by(|c| c.peer_urls()).ordered_by_key(|c| c.name()).collect()
}

/// Returns the containers that the endpoints of `view` lead to.
/// If some members respond, only their endpoints count.
fn reached_containers<'a>(all: &'a [Container], view: &ClusterView) -> Vec<&'a Container> {
    if view.responding().next().is_some() {
        return all.iter().filter(|c| view.responding().any(|m| c.has_endpoint_of(m))).collect();
    }
    let with_port = all.iter().filter(|c| view.members.iter().any(|m| c.has_endpoint_of(m)));
    let reached = with_port.max_set_by_key(|c| c.is_active());
    // Stopped containers of different clusters can have the same published port.
    if is_one_cluster(reached.iter().copied()) { reached } else { Vec::new() }
}

fn members_of<'a>(all: &'a [Container], view: &ClusterView) -> Vec<&'a Container> {
    let reached = reached_containers(all, view);
    newest(all.iter().filter(|c| {
        reached.iter().any(|known| known.is_peer_of(c))
            || view.members.iter().any(|m| c.has_host_address_of(m))
    }))
}

/// Chooses the member that needs help first. Each preference decides only if those before it are equal:
/// 1. It is no leftover: an inactive container that the member list does not have.
/// 2. It is unhealthy.
/// 3. Its state is a problem.
/// 4. It is in the member list.
/// 5. It does not respond.
/// 6. It was stopped cleanly, so it can bring the quorum back without a loss.
/// 7. It has no process.
fn choose(all: &[Container], view: &ClusterView) -> Option<(EtcdSetup, Option<Endpoint>)> {
    let members = members_of(all, view);
    let rows = members.iter().filter_map(|c| Some((c, c.row(view)?)));
    let (container, _) = rows.min_by_key(|(c, m)| {
        let is_left_over = !m.listed && !c.is_active() && view.members.iter().any(|m| m.listed);
        // `false` sorts first.
        (
            is_left_over,
            m.state.is_healthy(),
            !m.state.has_problem(),
            !m.listed,
            m.state.is_responding(),
            !c.is_stopped(),
            c.pid().is_some(),
        )
    })?;
    let endpoint =
        view.members.iter().find(|m| container.has_endpoint_of(m)).and_then(|m| m.endpoint.clone());
    Some((container.to_setup(&members), endpoint))
}

fn is_one_cluster<'a>(containers: impl IntoIterator<Item = &'a Container, IntoIter: Clone>) -> bool {
    containers.into_iter().array_combinations().all(|[a, b]| a.is_peer_of(b))
}

/// A container loses its address when it stops. Without a published port, no endpoint leads to it then.
fn choose_without_address(all: &[Container], view: &ClusterView) -> Option<EtcdSetup> {
    if !is_one_cluster(all) || all.iter().any(|c| c.pid().is_some() || c.client_url().is_some()) {
        return None;
    }
    let members = newest(all.iter());
    let of_view = members.iter().filter(|c| view.is_unidentified() || c.row(view).is_some());
    Some(of_view.min_by_key(|c| !c.is_stopped())?.to_setup(&members))
}

/// Stopped containers count only if the host has no other cluster, and no etcd or tunnel at the default port.
fn candidates(
    all: &[Container],
    is_default_port_open: impl FnOnce() -> bool,
) -> impl Iterator<Item = &Container> {
    let with_stopped = all.iter().any(|c| !c.is_active()) && is_one_cluster(all) && !is_default_port_open();
    all.iter().filter(move |c| (c.is_active() || with_stopped) && c.client_url().is_some())
}

/// Without a unit, a settings file is the input of a container or a leftover, unless it has its own data
/// or is of another member.
pub(crate) fn yields_to_container(
    host: &HostFiles,
    file: &EtcdSettings,
    containers: impl FnOnce(&HostFiles) -> Vec<Container>,
) -> bool {
    if !unit_files(host).is_empty() {
        return false;
    }
    let data = file.get("data-dir").map(PathBuf::from).filter(|path| host.exists(path.join("member")));
    containers(host).iter().any(|container| is_file_of(container, file, data.as_deref()))
}

/// Returns whether a settings file describes the member in `container`.
/// `data` is the data directory of the file, if it has data.
fn is_file_of(container: &Container, file: &EtcdSettings, data: Option<&Path>) -> bool {
    let has_own_data = data.is_some() && data != container.data_dir().as_deref();
    if let Some(urls) = file.get("initial-advertise-peer-urls") {
        let has_peer_url = urls.split(',').any(|url| container.peer_urls().contains(&url.into()));
        return has_peer_url && (container.is_active() || !has_own_data);
    }
    if has_own_data {
        return false;
    }
    file.client_url().is_none_or(|url| Endpoint::parse(&url).is_ok_and(|url| container.has_endpoint(&url)))
}

/// Returns one member of the cluster of `view`, and the endpoint of the view that leads to it.
pub(crate) fn container_of(host: &HostFiles, view: &ClusterView) -> Option<(EtcdSetup, Option<Endpoint>)> {
    choose(&list_containers(host), view)
}

/// Returns one member of the only cluster of this host, if none of its containers has an address.
pub(crate) fn container_without_address(host: &HostFiles, view: &ClusterView) -> Option<EtcdSetup> {
    choose_without_address(&list_containers(host), view)
}

/// Returns the project of Docker Compose to which these endpoints lead now. It runs no program.
pub(crate) fn compose_project(host: &HostFiles, endpoints: &[Endpoint]) -> Option<String> {
    let all = stored_containers(host);
    let reached = all.iter().find(|c| c.is_active() && endpoints.iter().any(|url| c.has_endpoint(url)))?;
    reached.compose_project().map(str::to_owned)
}

/// Returns the settings of the container that has this data directory. The path must have no links.
pub fn container_with_data(host: &HostFiles, data_dir: &Path) -> Option<EtcdSetup> {
    let all = list_containers(host);
    let with_data =
        all.iter().filter(|c| c.data_dir().is_some_and(|path| resolve_unless_hung(&path) == data_dir));
    let own = with_data.max_by_key(|c| c.started_at())?;
    Some(own.to_setup(&newest(all.iter().filter(|c| c.is_peer_of(own)))))
}

/// Returns the endpoint of the container that has this data directory.
pub(crate) fn container_endpoint(host: &HostFiles, data_dir: &Path) -> Option<Endpoint> {
    container_with_data(host, &resolve_unless_hung(data_dir))?.container?.client_url()
}

/// Returns the name and the data directory of each container that has a WAL.
pub fn container_data(host: &HostFiles) -> Vec<(String, PathBuf)> {
    let all = list_containers(host).into_iter().filter_map(|c| Some((c.name().to_owned(), c.data_dir()?)));
    all.filter(|(_, path)| mounts::exists(&path.join("member/wal"))).sorted().collect()
}

/// Returns one member of each cluster that runs in Docker, or only of the cluster at etcd's default port.
/// It runs no program.
pub(crate) fn container_clusters(host: &HostFiles) -> Vec<EtcdSetup> {
    let all = stored_containers(host);
    let active =
        candidates(&all, || listening_sockets(host).iter().any(|s| s.local.port() == DEFAULT_CLIENT_PORT));
    let mut clusters = Vec::<&Container>::new();
    for container in active.ordered_by_key(|c| c.name()) {
        if !clusters.iter().any(|known| known.is_peer_of(container)) {
            clusters.push(container);
        }
    }
    // While the cluster at the default port is stopped, another one must not take its place.
    let default = all.iter().filter(|c| c.client_url().is_some_and(|url| url.is_default_client_url()));
    let default = default.max_set_by_key(|c| c.is_active());
    clusters.retain(|first| default.is_empty() || default.iter().any(|c| c.is_peer_of(first)));
    clusters.iter().map(|first| first.to_setup(&newest(all.iter().filter(|c| c.is_peer_of(first))))).collect()
}

#[cfg(test)]
mod tests;
