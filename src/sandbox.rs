//! Real etcd processes on loopback in a temporary directory, for the lab, the restore drill, the replay of a WAL and tests.
//! Never a configured cluster.

mod certs;
mod cluster;
pub mod drill;
mod error;
mod scratch;
pub(crate) mod wal_replay;

pub use certs::{CertValidity, SandboxTls};
pub(crate) use cluster::parse_endpoint;
pub use cluster::{Sandbox, SandboxMember, SandboxOptions, free_ports};
pub use error::SandboxError;
pub use scratch::{CLEANUP_ARGUMENT, cleanup_main, temp_dir};

pub use crate::host::child::{MEMBER_ARGUMENT, member_main};
