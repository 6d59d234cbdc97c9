//! The data directory of a member, its restore, and the other copies of its data on this host.

mod copies;
pub(crate) mod directory;
pub(super) mod disks;
mod full_disk;
pub(super) mod mounts;
pub(super) mod reader;
pub(super) mod repair_evidence;
pub(crate) mod restore;
pub(super) mod restore_journal;
mod restored_wal;
pub(super) mod unused;
