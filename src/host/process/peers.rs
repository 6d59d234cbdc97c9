//! The connections of an etcd on this host with its peers.

use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools;

use super::clients::other_network;
use super::procfs::HostProcess;
use crate::model::host::peer_link::{LinkState, LinkTraffic, PeerLink};
use crate::model::{Bytes, Endpoint, UntrustedText};
use crate::os::traffic::{SocketPhase, SocketTraffic, read_traffic_in_any_phase};

/// One timeout can be chance. A peer that only reads slowly causes none.
const STALLED_AFTER_TIMEOUTS: u8 = 2;
/// etcd closes a stalled connection after 5 s, and the next one needs time to stall.
/// An older one can be from before a repair.
const MAX_CLOSING_AGE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default)]
pub struct SoughtPeer {
    pub name: UntrustedText,
    pub urls: Vec<Endpoint>,
    /// Empty if its names were not resolved.
    pub addresses: Vec<SocketAddr>,
}

impl SoughtPeer {
    fn is_source_of(&self, socket: &SocketTraffic) -> bool {
        self.addresses.iter().any(|address| address.ip() == socket.remote.ip())
    }
}

/// Returns `None` if the process has ended, or its connections cannot be read.
/// The kernel selects them by port, so the connections of clients cost almost nothing.
pub fn read_peer_links(pid: u32, own_ports: &[u16], peers: Vec<SoughtPeer>) -> Option<Vec<PeerLink>> {
    let process = HostProcess::from_directory(format!("/proc/{pid}").into())?;
    // A hidden network may be another one than ours, and all links would seem closed.
    process.path("ns/net").metadata().ok()?;
    let peer_ports = peers.iter().flat_map(|peer| &peer.urls).filter_map(Endpoint::tcp_port).collect_vec();
    let ports = peer_ports.iter().chain(own_ports).copied().unique().collect_vec();
    let mut all = read_traffic_in_any_phase(other_network(&process).as_deref(), &ports).ok()?;
    // The list of open files grows with the clients. It is needed only if members share this network.
    let mut local = all.iter().filter(|s| s.local.ip() == s.remote.ip() || s.remote.ip().is_loopback());
    if local.any(|socket| peers.iter().any(|peer| peer.addresses.contains(&socket.remote))) {
        let own = process.sockets();
        all.retain(|socket| own.contains(&socket.inode));
    }
    let mut sockets = PeerSockets::default();
    for socket in all {
        if socket.path.phase == SocketPhase::Closing {
            // The end of the stream counts as one byte.
            if socket.unsent > 1 && socket.path.silence < MAX_CLOSING_AGE {
                sockets.closing.push(socket);
            }
        } else if own_ports.contains(&socket.local.port()) {
            sockets.incoming.push(socket);
        } else if peer_ports.contains(&socket.remote.port()) {
            sockets.outgoing.push(socket);
        }
    }
    Some(sockets.links(peers))
}

#[derive(Default)]
struct PeerSockets {
    incoming: Vec<SocketTraffic>,
    outgoing: Vec<SocketTraffic>,
    closing: Vec<SocketTraffic>,
}

impl PeerSockets {
    fn links(&self, mut peers: Vec<SoughtPeer>) -> Vec<PeerLink> {
        // In a container, etcd resolves names that this host cannot. Its connections have the addresses.
        if peers.iter().any(|peer| peer.addresses.is_empty()) {
            for address in self.outgoing.iter().map(|socket| socket.remote).sorted() {
                if !peers.iter().any(|peer| peer.addresses.contains(&address)) {
                    peers.push(SoughtPeer { addresses: vec![address], ..SoughtPeer::default() });
                }
            }
        }
        peers.iter().map(|peer| self.link(peer, &peers)).collect()
    }

    fn link(&self, peer: &SoughtPeer, all: &[SoughtPeer]) -> PeerLink {
        // Behind NAT or a proxy, or with a shared address, an incoming connection can be of any peer.
        let has_known_source = |socket| all.iter().filter(|peer| peer.is_source_of(socket)).count() == 1;
        let incoming = self.incoming.iter().filter(|s| peer.is_source_of(s) && has_known_source(*s));
        let mut open = incoming.collect_vec();
        let has_incoming = !open.is_empty();
        let outgoing = self.outgoing.iter().filter(|s| peer.addresses.contains(&s.remote)).collect_vec();
        open.extend(outgoing.iter().copied().filter(|socket| socket.path.phase == SocketPhase::Open));
        if !open.is_empty() {
            open.extend(self.closing.iter().filter(|s| peer.is_source_of(s) && has_known_source(*s)));
        }

        let state = if peer.addresses.is_empty() {
            LinkState::Unknown
        } else if !outgoing.is_empty() && outgoing.iter().all(|s| s.path.phase == SocketPhase::Opening) {
            LinkState::Opening
        } else if open.iter().any(|socket| socket.path.timeouts >= STALLED_AFTER_TIMEOUTS) {
            LinkState::Stalled
        } else if open.is_empty() {
            LinkState::Closed
        } else if outgoing.is_empty() {
            LinkState::OnlyIncoming
        } else if !has_incoming
            && self.incoming.iter().all(|s| has_known_source(s) && !s.remote.ip().is_loopback())
        {
            // All members on loopback connect from the same address.
            LinkState::OnlyOutgoing
        } else {
            LinkState::Open
        };
        let address = match outgoing.first().map(|socket| &socket.remote).or(peer.addresses.first()) {
            Some(address) => address.to_string(),
            None => peer.urls.first().map_or_default(Endpoint::host_and_port),
        };
        let traffic = sum_traffic(&open);
        PeerLink { name: peer.name.clone(), urls: peer.urls.clone(), address, state, has_incoming, traffic }
    }
}

#[allow(clippy::cast_precision_loss)] // a share
fn sum_traffic(open: &[&SocketTraffic]) -> Option<LinkTraffic> {
    let transmitted: u64 = open.iter().map(|socket| socket.path.transmitted).sum();
    let resent: u64 = open.iter().map(|socket| socket.path.resent).sum();
    Some(LinkTraffic {
        unsent: Bytes(open.iter().map(|socket| socket.unsent).sum()),
        resent: Bytes(resent),
        resent_share: (transmitted > 0).then(|| resent as f64 / transmitted as f64),
        // Delayed acknowledgements add up to 40 ms to a quiet connection.
        round_trip: open.iter().map(|socket| socket.path.round_trip).min()?,
        mtu: open.iter().map(|socket| socket.path.mtu).max()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::traffic::SocketPath;

    fn socket(remote: &str, path: SocketPath) -> SocketTraffic {
        let remote = remote.parse().unwrap();
        let unsent = 4 << 20;
        SocketTraffic { local: remote, remote, cookie: [0; 8], inode: 0, sent: 0, received: 0, unsent, path }
    }

    #[test]
    fn only_a_missing_direction_or_lost_packets_are_a_problem() {
        let busy = SocketPath { transmitted: 100 << 20, resent: 1 << 20, timeouts: 1, ..Default::default() };
        let from_peer = Some("10.0.0.2:40000");
        for (source, path, state, has_problem) in [
            (from_peer, Some(busy), LinkState::Open, false),
            (Some("172.17.0.1:40000"), Some(busy), LinkState::Open, false),
            (from_peer, Some(SocketPath { resent: 70 << 20, ..busy }), LinkState::Open, true),
            (from_peer, Some(SocketPath { timeouts: 2, ..busy }), LinkState::Stalled, true),
            (from_peer, Some(SocketPath { phase: SocketPhase::Opening, ..busy }), LinkState::Opening, true),
            (from_peer, None, LinkState::OnlyIncoming, true),
            (None, Some(busy), LinkState::OnlyOutgoing, true),
            (None, None, LinkState::Closed, true),
        ] {
            let sockets = PeerSockets {
                incoming: source.into_iter().map(|source| socket(source, busy)).collect(),
                outgoing: path.into_iter().map(|path| socket("10.0.0.2:2380", path)).collect(),
                closing: Vec::new(),
            };
            let peer = SoughtPeer { addresses: vec!["10.0.0.2:2380".parse().unwrap()], ..Default::default() };
            let link = sockets.links(vec![peer]).remove(0);
            assert_eq!((link.state, link.has_problem()), (state, has_problem), "{link:?}");
        }
    }
}
