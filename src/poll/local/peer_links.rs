//! Finds the peers of the member of this host, and reads its connections with them. It connects to none.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::join_all;
use itertools::Itertools;

use crate::etcd::probe::probe_addresses;
use crate::host::{SoughtPeer, read_peer_links};
use crate::model::endpoint::parse_urls;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::peer_link::PeerLink;
use crate::model::{ClusterView, Endpoint, UntrustedText};
use crate::os::blocking::BlockingState;
use crate::poll::host::reading::READ_TIMEOUT;

#[derive(Clone, Debug, Default)]
pub(super) struct LinkReader {
    sockets: BlockingState<()>,
    /// By host name, so that an idle dashboard does not ask DNS at each reading.
    addresses: Arc<Mutex<HashMap<String, Vec<IpAddr>>>>,
}

impl LinkReader {
    fn addresses(&self) -> MutexGuard<'_, HashMap<String, Vec<IpAddr>>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn forget_addresses(&self) {
        self.addresses().clear();
    }

    async fn resolve(&self, host: &str) -> Vec<IpAddr> {
        if let Some(known) = self.addresses().get(host) {
            return known.clone();
        }
        let found = probe_addresses(host).await.unwrap_or_default();
        self.addresses().insert(host.into(), found.clone());
        found
    }

    /// Returns `None` if etcd does not run, has no peers, or its connections cannot be read.
    pub(super) async fn read(&self, view: &ClusterView, etcd: &LocalEtcd) -> Option<Vec<PeerLink>> {
        let pid = etcd.pid()?;
        let mut own_urls = parse_urls(&etcd.peer_urls);
        own_urls.extend(parse_urls(&view.row_of(etcd)?.peer_urls));
        own_urls.extend(parse_urls(etcd.peering.old_url.as_slice()));
        let mut peers = known_members(view, etcd);
        peers.retain(|peer| !peer.urls.is_empty() && !peer.urls.iter().any(|url| own_urls.contains(url)));
        if peers.is_empty() {
            return None;
        }
        join_all(peers.iter_mut().map(|peer| find_addresses(self, peer, etcd))).await;
        own_urls.extend(etcd.settings.settings.urls("listen-peer-urls"));
        let own_ports = own_urls.iter().filter_map(Endpoint::tcp_port).collect_vec();
        let links =
            self.sockets.run(READ_TIMEOUT, move |()| read_peer_links(pid, &own_ports, peers)).await??;
        // The peer may have a new address.
        if links.iter().any(PeerLink::has_problem) {
            self.forget_addresses();
        }
        Some(links)
    }
}

/// A member that answers no client gives no member list. Then its db has one, or else its settings.
fn known_members(view: &ClusterView, etcd: &LocalEtcd) -> Vec<SoughtPeer> {
    let listed = view.members.iter().filter(|m| m.listed);
    let mut members = listed.map(|m| sought(&m.name, &m.peer_urls)).collect_vec();
    if members.is_empty()
        && let Some(repair) = &etcd.repair
    {
        let stored = repair.peers.iter().filter(|peer| peer.is_listed);
        members.extend(stored.map(|peer| sought(&peer.record.name, &peer.record.peer_urls)));
    }
    let has_list = !members.is_empty();
    for entry in etcd.settings.settings.get("initial-cluster").unwrap_or_default().split(',') {
        let Some((name, url)) = entry.trim().split_once('=') else { continue };
        let initial = sought(&name.into(), &[url.into()]);
        if has_list {
            // The list has no name for a member until it has joined.
            if let Some(m) = members.iter_mut().find(|m| m.name.is_empty() && m.urls == initial.urls) {
                m.name = initial.name;
            }
        } else if let Some(m) = members.iter_mut().find(|m| m.name == initial.name) {
            m.urls.extend(initial.urls);
        } else {
            members.push(initial);
        }
    }
    members
}

fn sought(name: &UntrustedText, urls: &[UntrustedText]) -> SoughtPeer {
    SoughtPeer { name: name.clone(), urls: parse_urls(urls), addresses: Vec::new() }
}

async fn find_addresses(reader: &LinkReader, peer: &mut SoughtPeer, etcd: &LocalEtcd) {
    // This host cannot resolve the names in a network of containers.
    let can_resolve = etcd.containers.iter().all(|container| container.has_host_network);
    for url in &peer.urls {
        if let Some(port) = url.tcp_port()
            && (can_resolve || url.host().parse::<IpAddr>().is_ok())
        {
            let found = reader.resolve(url.host()).await;
            peer.addresses.extend(found.into_iter().map(|ip| SocketAddr::new(ip.to_canonical(), port)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn host_is_resolved_once_until_it_is_forgotten() {
        let reader = LinkReader::default();
        let real = reader.resolve("127.0.0.1").await;
        let former = vec![IpAddr::from([10, 0, 0, 9])];
        assert_eq!(reader.addresses().insert("127.0.0.1".into(), former.clone()), Some(real.clone()));
        assert_eq!(reader.resolve("127.0.0.1").await, former);
        reader.forget_addresses();
        assert_eq!(reader.resolve("127.0.0.1").await, real);
    }
}
