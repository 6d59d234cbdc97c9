//! The processes of etcd: which ones are trusted, which member they serve, and what they use.

mod cgroup;
mod client_process;
pub(super) mod clients;
pub(super) mod container_engine;
mod cpu;
mod data_disk;
mod disks;
pub(super) mod kernel_log;
pub(super) mod peers;
pub(super) mod procfs;
pub(super) mod record;
pub(super) mod resources;
pub(super) mod sample;
pub(super) mod search;
mod throttles;
pub(super) mod trust;
pub(super) mod usage;
