//! What this host finds at the peer ports of members that run.

use jiff::Timestamp;

use crate::model::Endpoint;

/// Result of an attempt of this host to connect to the peer URL of a member.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerProbe {
    /// The client URL of the member, which has accepted a connection.
    pub endpoint: Endpoint,
    pub url: Endpoint,
    /// No member list and no settings were known, so `url` has the host of `endpoint` and etcd's default
    /// port.
    pub is_guessed: bool,
    /// Whether the member runs on this host.
    pub is_own: bool,
    pub state: PortState,
    /// `None` without TLS, and for a self-signed certificate, which `--peer-auto-tls` does not check.
    pub certificate: Option<CertificateState>,
}

/// Whether a certificate fits its URL now. Its authority is not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateState {
    Fits,
    LacksAddress,
    Expired(Timestamp),
}

/// The states are sorted from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum PortState {
    #[strum(to_string = "unknown name")]
    UnknownName,
    /// The name leads to this host, where nothing listens.
    Loopback,
    /// A firewall that rejects packets can give this error too.
    #[strum(to_string = "no route")]
    Unreachable,
    Timeout,
    Refused,
    Open,
}
