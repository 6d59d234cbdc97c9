//! Rules about alarms, quota, disk space and old revisions.

pub mod alarms;
pub mod defragmentation;
pub mod disk;
pub mod fragmentation;
pub mod growth;
pub mod live_keys;
pub mod quota;
pub mod retention;
pub mod revisions;
