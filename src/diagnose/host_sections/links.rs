//! The links of the member of this host to its peers.

use super::section::{HostRow, HostSection};
use crate::model::host::peer_link::{LinkState, PeerLink};
use crate::model::units::{latency, percent};
use crate::model::{ClusterEvidence, MemberView};

const NO_VALUE: &str = "-";

pub(super) fn describe_links(evidence: &ClusterEvidence, m: &MemberView) -> HostSection {
    let mut rows = Vec::new();
    if evidence.local_etcd_of(m).is_some() {
        rows.extend(evidence.peer_links.iter().map(|link| describe_link(evidence, link)));
    }
    HostSection { title: "PEERS", columns: &["ADDRESS", "STATE", "UNSENT", "RESENT", "RTT", "MTU"], rows }
}

fn describe_link(evidence: &ClusterEvidence, link: &PeerLink) -> HostRow {
    let name = if link.name.is_empty() { NO_VALUE.into() } else { evidence.label_of_name(link.name.raw()) };
    let mut cells = vec![name, link.address.clone(), link.state.to_string()];
    match link.traffic {
        Some(traffic) => cells.extend([
            traffic.unsent.to_string(),
            traffic.resent_share.map_or_else(|| NO_VALUE.into(), percent),
            latency(traffic.round_trip),
            traffic.mtu.to_string(),
        ]),
        None => cells.extend([NO_VALUE; 4].map(String::from)),
    }
    let details = match link.state {
        LinkState::Stalled => vec!["TCP retransmits the same data, and gets no ACK".into()],
        LinkState::Opening => vec!["etcd tries to connect to this address, and has no reply".into()],
        LinkState::OnlyIncoming => vec!["it connects to this member, which has no connection to it".into()],
        LinkState::OnlyOutgoing => vec!["it has no connection to the peer port of this member".into()],
        LinkState::Open | LinkState::Closed | LinkState::Unknown => Vec::new(),
    };
    HostRow { is_marked: link.has_problem(), cells, details, subject: None }
}
