//! The TCP connections between the member of this host and each of its peers, as the kernel reports them.

use std::time::Duration;

use crate::model::{Bytes, Endpoint, UntrustedText};

/// A busy host acknowledges late, so some bytes are sent again without any loss.
const MAX_RESENT_SHARE: f64 = 0.3;
/// One lost packet is a large share of a new connection.
const MIN_RESENT: Bytes = Bytes(64 << 10);

/// All connections with one peer, in both directions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PeerLink {
    /// Empty if neither the member list nor the settings have one.
    pub name: UntrustedText,
    /// Empty if only its connections are known.
    pub urls: Vec<Endpoint>,
    /// With the port. It is safe to print.
    pub address: String,
    pub state: LinkState,
    /// Whether a connection comes from the address of the peer.
    pub has_incoming: bool,
    /// `None` without an open connection.
    pub traffic: Option<LinkTraffic>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum LinkState {
    /// etcdtop cannot match connections to this peer.
    #[default]
    Unknown,
    Open,
    /// The kernel sends the same bytes again and again, and the peer does not acknowledge them.
    Stalled,
    /// The member tries to connect, and has no reply.
    Opening,
    #[strum(to_string = "incoming only")]
    OnlyIncoming,
    #[strum(to_string = "outgoing only")]
    OnlyOutgoing,
    Closed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkTraffic {
    /// Bytes that the peer has not acknowledged yet.
    pub unsent: Bytes,
    /// Since the connections were opened.
    pub resent: Bytes,
    /// `None` before Linux 4.19, and until a byte was sent.
    pub resent_share: Option<f64>,
    pub round_trip: Duration,
    pub mtu: u32,
}

impl PeerLink {
    /// Unsent bytes and a long round trip do not count, because a busy or distant peer has them too.
    pub fn has_problem(&self) -> bool {
        !matches!(self.state, LinkState::Open | LinkState::Unknown) || self.loses_packets()
    }

    pub(crate) fn loses_packets(&self) -> bool {
        let Some(traffic) = self.traffic else { return false };
        self.state == LinkState::Stalled
            || traffic.resent >= MIN_RESENT && traffic.resent_share > Some(MAX_RESENT_SHARE)
    }

    /// Returns whether the peer has one of these peer URLs.
    pub fn leads_to(&self, urls: &[UntrustedText]) -> bool {
        urls.iter().any(|url| Endpoint::parse(url.raw()).is_ok_and(|url| self.urls.contains(&url)))
    }
}
