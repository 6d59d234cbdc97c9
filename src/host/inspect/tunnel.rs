//! Decides whether endpoints may be a tunnel, which leads to another cluster tomorrow.

use itertools::Itertools;

use super::selection::{Location, resolve_location};
use crate::host::discovery::containers::container_of;
use crate::host::files::HostFiles;
use crate::host::process::search::{SoughtMember, find_processes, has_protected_listener};
use crate::model::{ClusterView, Endpoint};

/// Returns whether all endpoints are on loopback, and none is of a member of this host.
pub fn may_be_tunnel(endpoints: &[Endpoint], view: &ClusterView) -> bool {
    let is_on_loopback = |endpoint| matches!(resolve_location(endpoint), Location::Loopback);
    if endpoints.is_empty() || !endpoints.iter().all(is_on_loopback) {
        return false;
    }
    !has_own_peer_address(view) && !is_served_by_etcd(endpoints, view)
}

/// This also works in a pod with the network of the host, which sees no process of the host.
fn has_own_peer_address(view: &ClusterView) -> bool {
    let urls =
        view.members.iter().flat_map(|m| &m.peer_urls).filter_map(|url| Endpoint::parse(url.raw()).ok());
    urls.map(|url| resolve_location(&url)).any(|location| matches!(location, Location::OwnAddress))
}

fn is_served_by_etcd(endpoints: &[Endpoint], view: &ClusterView) -> bool {
    let host = HostFiles::this();
    let mut members = view.responding().filter_map(SoughtMember::by_socket).collect_vec();
    members.retain(|member| endpoints.iter().any(|endpoint| endpoint.same_address(&member.endpoint)));
    find_processes(&members).iter().any(|found| matches!(found, Some(Ok(_))))
        || endpoints.iter().filter_map(Endpoint::tcp_port).any(|port| has_protected_listener(&host, port))
        || container_of(&host, view).is_some()
}
