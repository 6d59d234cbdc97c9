//! The links of the member of this host to its peers.

use super::row::{HostRow, Topic};
use crate::diagnose::finding::Finding;
use crate::model::host::peer_link::{LinkState, PeerLink};
use crate::model::units::{latency, percent};
use crate::model::{ClusterEvidence, MemberState, MemberView};

pub(super) fn describe_links(
    evidence: &ClusterEvidence,
    findings: &[Finding],
    m: &MemberView,
) -> Vec<HostRow> {
    if evidence.local_etcd_of(m).is_none() {
        return Vec::new();
    }
    let rows = evidence.peer_links.iter().map(|link| HostRow {
        is_explained: is_to_stopped_peer(evidence, link)
            || findings.iter().any(|f| has_address(evidence, f, link)),
        ..describe_link(evidence, link)
    });
    rows.collect()
}

/// Returns whether the line of a problem has the address of the link.
fn has_address(evidence: &ClusterEvidence, f: &Finding, link: &PeerLink) -> bool {
    // The label of a member that was never started is its peer URL.
    let mut named = f.statement.members().filter_map(|member| member.key.find(evidence));
    let is_label = named.any(|m| m.state == MemberState::Unstarted && link.leads_to(&m.peer_urls));
    f.is_problem() && f.life.is_lasting() && (is_label || f.peer_addresses.contains(&link.address))
}

fn is_to_stopped_peer(evidence: &ClusterEvidence, link: &PeerLink) -> bool {
    link.state == LinkState::Closed
        && evidence.members.iter().any(|m| m.name == link.name && m.state == MemberState::Refused)
}

fn describe_link(evidence: &ClusterEvidence, link: &PeerLink) -> HostRow {
    let mut text = format!("{} {}", link.address, link.state);
    if !link.name.is_empty() {
        text = format!("{} at {text}", evidence.label_of_name(link.name.raw()));
    }
    if let Some(traffic) = link.traffic {
        text += &format!(", {} unsent", traffic.unsent);
        if let Some(share) = traffic.resent_share {
            text += &format!(", {} resent", percent(share));
        }
        text += &format!(", RTT {}, MTU {}", latency(traffic.round_trip), traffic.mtu);
    }
    let details = match link.state {
        LinkState::Stalled => vec!["TCP retransmits the same data, and gets no ACK".into()],
        LinkState::Opening => vec!["etcd tries to connect to this address, and has no reply".into()],
        LinkState::OnlyIncoming => vec!["it connects to this member, which has no connection to it".into()],
        LinkState::OnlyOutgoing => {
            vec!["this member connects to it, but it has no connection to this member".into()]
        }
        LinkState::Open | LinkState::Closed | LinkState::Unknown => Vec::new(),
    };
    HostRow { details, ..HostRow::new(Topic::Peer, text) }.marked_if(link.has_problem())
}
