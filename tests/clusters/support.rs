//! Helpers that start or need a real etcd.

pub mod capacity;
pub mod cluster;
pub mod host;
pub mod learner;
pub mod operate;
pub mod restore_hosts;
pub mod saving_host;
pub mod series;
pub mod slow_defragmentation;
pub mod slow_disk;
pub mod stalled_defragmentation;
pub mod tools;
pub mod wrapped_etcd;
pub mod writes;
