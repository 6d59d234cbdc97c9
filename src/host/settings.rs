//! Reads the settings of etcd from flags, config files, units, manifests and containers.

pub(super) mod container;
pub(super) mod launcher;
pub(super) mod manifest;
pub(super) mod reader;
pub(super) mod setup;
pub(crate) mod static_pods;
pub(super) mod unit;
