//! Rules about lost data, data that differs, and backups.

pub mod backup;
pub mod differences;
pub(crate) mod durability;
pub mod lost_data;
pub mod restore;
pub mod separate_cluster;
pub mod split;
