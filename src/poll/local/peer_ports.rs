//! Probes the peer ports while members seem to be cut off from each other.

use std::time::Duration;

use futures_util::future::join_all;

use crate::etcd::probe::{port_state, probe_peer_certificate, probe_peer_port};
use crate::host::is_own_address;
use crate::model::endpoint::{Address, Transport};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::peer_probe::{PeerProbe, PortState};
use crate::model::log::Cause;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, ClusterView, Endpoint, MemberView, UntrustedText};

/// etcd repeats its warning about a peer every 5 s.
const MAX_WARNING_AGE: Duration = Duration::from_secs(15);

/// A member with TLS logs a warning for each probe, so a cluster without a sign of trouble gets none.
pub(super) fn needs_probes(evidence: &ClusterEvidence) -> bool {
    let mut warnings =
        evidence.members.iter().filter_map(|m| evidence.known_log(m)).flat_map(|log| &log.report.warnings);
    evidence.members.iter().any(MemberView::may_wait_for_peers)
        || warnings.any(|group| {
            matches!(group.cause, Some(Cause::PeerRefuses | Cause::PeerUnreachable | Cause::PeerNameUnknown))
                && group.peer.and_then(|id| evidence.member(id)).is_some_and(|peer| peer.state.is_healthy())
                && group.total.last_at.is_some_and(|at| time_between(at, evidence.at) < MAX_WARNING_AGE)
        })
}

/// etcd opens its peer port before its client port.
/// So each member that accepts clients must accept peers too.
pub(super) async fn probe_peers(evidence: &ClusterEvidence, etcd: Option<&LocalEtcd>) -> Vec<PeerProbe> {
    // This host cannot resolve the names in a network of containers.
    let has_own_network = etcd.iter().flat_map(|etcd| &etcd.containers).any(|c| !c.has_host_network);
    if has_own_network || !needs_probes(evidence) {
        return Vec::new();
    }
    let running = evidence.members.iter().filter(|m| m.may_wait_for_peers() || m.state.is_healthy());
    let members = running.filter(|m| !evidence.is_unmatched_endpoint(m));
    join_all(members.map(|m| probe(evidence, etcd, m))).await.into_iter().flatten().collect()
}

async fn probe(view: &ClusterView, etcd: Option<&LocalEtcd>, m: &MemberView) -> Option<PeerProbe> {
    let endpoint = m.endpoint.clone()?;
    let own = etcd.filter(|etcd| view.row_of(etcd).is_some_and(|row| std::ptr::eq(row, m)));
    // Without a quorum, a member that has just started returns no member list.
    let mut urls = if !m.peer_urls.is_empty() {
        m.peer_urls.clone()
    } else if let Some(own) = own {
        own.peer_urls.clone()
    } else {
        let initial = etcd.iter().flat_map(|etcd| &etcd.peering.initial_urls);
        initial.filter(|url| is_on_host(url, endpoint.host())).cloned().collect()
    };
    let is_guessed = urls.is_empty();
    if is_guessed {
        urls.extend(default_peer_url(&endpoint));
    }
    let url = Endpoint::parse(urls.first()?.raw()).ok()?;
    // Behind a tunnel or NAT, the peer URL leads to another host.
    if etcd.is_none() && (url.is_loopback() || url.host() != endpoint.host()) {
        return None;
    }
    let state = probe_peer_port(&urls).await;
    // The member may have exited since the last poll.
    if state != PortState::Open && port_state(endpoint.clone()).await != PortState::Open {
        return None;
    }
    let has_tls = state == PortState::Open && url.transport() == Transport::Tls;
    let certificate = if has_tls { probe_peer_certificate(&url).await } else { None };
    let is_own = own.is_some() || etcd.is_none() && is_own_address(url.host());
    Some(PeerProbe { endpoint, url, is_guessed, is_own, state, certificate })
}

fn default_peer_url(endpoint: &Endpoint) -> Option<UntrustedText> {
    let Address::Tcp { port: 2379, .. } = endpoint.address() else { return None };
    let scheme = if endpoint.transport() == Transport::Plain { "http" } else { "https" };
    let host = endpoint.host();
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Some(format!("{scheme}://{host}:2380").into())
}

fn is_on_host(url: &UntrustedText, host: &str) -> bool {
    Endpoint::parse(url.raw()).is_ok_and(|url| url.host() == host)
}
