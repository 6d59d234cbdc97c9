//! Finds the installations of etcd on this host, and the endpoint and certificates for them.

pub(super) mod client_access;
pub(super) mod containers;
pub(super) mod distribution;
pub(super) mod launcher;
pub(super) mod other_members;
mod peer_certificate;
pub(super) mod settings_source;
