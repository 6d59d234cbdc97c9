//! Real etcd clusters on loopback in a temporary directory, for training, for experiments and for tests. Never a
//! configured cluster.

pub mod actions;
pub mod binaries;
mod certs;
mod cluster;
pub(crate) mod coach;
mod consumer;
mod controller;
pub mod course;
mod diagrams;
pub mod docs;
pub mod drill;
mod error;
mod fill_data;
pub(crate) mod load;
mod network;
pub(crate) mod observations;
mod prometheus;
pub mod scenario;
pub mod scenarios;
mod scratch;
pub mod session;
mod slow_defrag;
pub mod sources;
pub(crate) mod write_probe;

pub use binaries::Binaries;
pub use certs::LabTls;
pub use cluster::{LabCluster, LabClusterOptions, LabMember, free_ports};
pub use error::LabError;
pub use fill_data::{MAINTENANCE_QUOTA, fill_for_maintenance};
pub use load::{Load, LoadKind};
pub use prometheus::{LabPrometheus, find_tool};
pub use scratch::{LabProcess, cleanup_main, running, snapshot_directory, state_directory, temp_dir};
pub use slow_defrag::{db_directories, slow_down_defrag};

pub use crate::host::child::{MEMBER_ARGUMENT, member_main};

/// Hidden first argument that starts the process that removes the lab's directory.
pub const CLEANUP_ARGUMENT: &str = "__lab-janitor";
