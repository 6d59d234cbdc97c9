//! Rules about endpoints and peer ports.

pub mod endpoints;
pub mod peer_ports;
pub mod probes;
