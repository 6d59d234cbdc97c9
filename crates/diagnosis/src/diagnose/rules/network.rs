//! Rules about endpoints, peer ports, the lease path and missing metrics.

pub mod endpoints;
pub mod lease_path;
pub mod metrics;
pub mod peer_links;
pub mod peer_ports;
