//! The HTTP proxy in the environment of etcd, against the peer URLs of the other members.
//!
//! A proxy that applies to a peer is a note.
//! It is a warning if the member waits for its peers, and one of them runs.
//!
//! Example: `HTTPS_PROXY` is set, `NO_PROXY` is `10.0.0.*`, and a peer is at `https://10.0.0.2:2380`. Go does
//! not know that pattern, so the proxy applies.

use std::net::IpAddr;

use itertools::Itertools;

use crate::advice::change::Change;
use crate::advice::next_step::NextStep;
use crate::advice::reconfigure::restart;
use crate::diagnose::finding::MemberKey;
use crate::diagnose::rules::rule::{FindingCollector, local_member};
use crate::model::endpoint::{Transport, parse_urls};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::peer_probe::PortState;
use crate::model::log::Cause;
use crate::model::text::printable;
use crate::model::{ClusterEvidence, ClusterView, Endpoint, Severity, UntrustedText, sentence};

pub(crate) fn check_proxy(evidence: &ClusterEvidence, found: &mut FindingCollector) {
    let Some((etcd, row)) = evidence.local_row() else { return };
    let Some((text, next)) = describe_proxy(evidence, etcd) else { return };
    // A proxy can also let the requests pass. The member then waits only if its peers are down.
    let has_running_peer = evidence.responding().any(|m| m != row)
        || evidence.peer_probes.iter().any(|probe| !probe.is_own && probe.state == PortState::Open);
    let severity =
        if row.may_wait_for_peers() && has_running_peer { Severity::Warning } else { Severity::Note };
    let f = found.add(severity, row.id, sentence!("{} {text}", local_member(evidence, etcd)), next);
    f.members = vec![MemberKey::of(row)];
    f.key.subject = Some("proxy".into());
    f.cause = Some(Cause::PeerProxy);
    f.can_wait = severity == Severity::Note;
}

/// Returns the words after the name of the member, and the next step, if a proxy applies to a peer.
pub(crate) fn describe_proxy(view: &ClusterView, etcd: &LocalEtcd) -> Option<(String, NextStep)> {
    let files = &etcd.settings.files;
    let no_proxy = files.place_of("NO_PROXY");
    let exceptions = no_proxy.and_then(|place| place.value.as_ref()).map_or("", UntrustedText::raw);
    // Only the kubelet or a shell knows such a value.
    if exceptions.contains('$') {
        return None;
    }
    let mut peers = other_peer_urls(view, etcd);
    peers.retain(|url| files.place_of(proxy_variable(url)).is_some() && !is_exempt(url, exceptions));
    let proxy = files.place_of(proxy_variable(peers.first()?))?;
    let hosts = peers.iter().map(|url| printable(url.host())).unique().join(",");
    let list = match no_proxy {
        Some(place) => format!("{}{}", place.spelling, place.location()),
        None => format!("NO_PROXY{}", proxy.location()),
    };
    let next = Change::new(format!("add {hosts} to {list}, or remove {}", proxy.spelling))
        .then(restart())
        .only_if("unless the peers need the proxy");
    let address = proxy.value.as_ref().unwrap_or(&proxy.spelling);
    Some((format!("sends to its peers through the proxy {address}"), next))
}

/// Returns the peer URLs of the member list, or without a list those of `--initial-cluster`.
fn other_peer_urls(view: &ClusterView, etcd: &LocalEtcd) -> Vec<Endpoint> {
    let own = view.row_of(etcd);
    let others = view.members.iter().filter(|m| Some(*m) != own);
    let mut urls = others.flat_map(|m| m.peer_urls.clone()).collect_vec();
    if view.member_count() == 0 {
        urls.clone_from(&etcd.peering.initial_urls);
    }
    urls.retain(|url| !etcd.peer_urls.contains(url));
    parse_urls(&urls)
}

fn proxy_variable(url: &Endpoint) -> &'static str {
    if url.transport() == Transport::Plain { "HTTP_PROXY" } else { "HTTPS_PROXY" }
}

/// Returns whether Go connects directly (`useProxy` in `golang.org/x/net/http/httpproxy`).
fn is_exempt(url: &Endpoint, no_proxy: &str) -> bool {
    url.is_loopback() || no_proxy.to_lowercase().split(',').any(|entry| matches_entry(url, entry.trim()))
}

fn matches_entry(url: &Endpoint, entry: &str) -> bool {
    if entry == "*" {
        return true;
    }
    let host = url.host().to_lowercase();
    let port = format!(":{}", url.tcp_port().unwrap_or_default());
    let name = entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']']);
    if let Ok(address) = host.parse::<IpAddr>() {
        return match entry.split_once('/') {
            Some((network, bits)) => is_in_network(address, network, bits) == Some(true),
            None => name.parse() == Ok(address),
        };
    }
    let is_only_for_subdomains = name.starts_with('.') || name.starts_with("*.");
    if is_only_for_subdomains {
        return host.ends_with(name.trim_start_matches('*'));
    }
    host == name || (!name.is_empty() && host.ends_with(&format!(".{name}")))
}

fn is_in_network(address: IpAddr, network: &str, bits: &str) -> Option<bool> {
    let common_bits = match (address, network.parse::<IpAddr>().ok()?) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common_bits >= bits.parse::<u32>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_read_as_go_reads_it() {
        for (host, exempting, others) in [
            ("10.0.0.2", "*|a, 10.0.0.2|10.0.0.2:2380|10.0.0.0/24", "|10.0.0.*|.2|10.0.0.2:2379|10.0.1.0/24"),
            ("[fd00::2]", "fd00::2|[fd00::2]:2380|fd00::/64", "fd00::3|10.0.0.0/0"),
            (
                "m2.Example.org",
                "example.org|.EXAMPLE.org|*.org|m2.example.org:2380",
                "|m2|ample.org|.m2.example.org",
            ),
        ] {
            let url = Endpoint::parse(&format!("https://{host}:2380")).unwrap();
            for (lists, expected) in [(exempting, true), (others, false)] {
                for list in lists.split('|') {
                    assert_eq!(is_exempt(&url, list), expected, "{host}, {list}");
                }
            }
        }
    }
}
