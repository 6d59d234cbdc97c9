//! The names of the signals that other code reads.

pub const CALL_ERRORS: &str = "call_errors";
pub const CALL_TIME: &str = "call_time";
pub const CALLS: &str = "calls";
pub const CLIENT_READS: &str = "client_reads";
pub const CLIENT_WRITES: &str = "client_writes";
pub const COMMIT: &str = "commit";
pub const COMPACT_REVISION: &str = "compact_revision";
pub const COMPACTIONS: &str = "compactions";
pub const CPU: &str = "cpu";
pub const DB_SIZE: &str = "db_size";
pub const DEFRAGMENTATIONS: &str = "defragmentations";
pub const DEFRAGMENTING: &str = "defragmenting";
pub const FSYNC: &str = "fsync";
pub const IN_USE: &str = "in_use";
pub const LEADER_CHANGES: &str = "leader_changes";
pub const LEADER_MOVES: &str = "leader_moves";
pub const LOST_CONNECTIONS: &str = "lost_connections";
pub const RAFT_ENTRIES: &str = "raft_entries";
pub const RESPONSE_TIME: &str = "response_time";
pub const REVISION: &str = "revision";
pub const ROUND_TRIP: &str = "round_trip";
pub const SCRAPES: &str = "scrapes";
pub const SLOW_APPLIES: &str = "slow_applies";
pub const SLOW_CALLS: &str = "slow_calls";
pub const WRITES: &str = "writes";
