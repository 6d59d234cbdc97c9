//! Rules about endpoints, peer ports and missing metrics.

pub mod endpoints;
pub mod metrics;
pub mod peer_links;
pub mod peer_ports;
