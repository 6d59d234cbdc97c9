//! Finds out what is in a live cluster and who writes to it, at a limited cost for one follower.
//! Changes nothing.

mod count;
mod estimate;
mod kept_writes;
mod last_writes;
mod reader;
mod sample;
mod sizes;
mod tally;
mod temp_directories;
mod writes;

pub use count::{KeyLister, count_keys};
pub use estimate::estimate_sizes;
pub use last_writes::read_last_writes;
pub use reader::{KeyReader, KeysError, MemberReader};
pub use sizes::{read_kept_writes, read_sizes, read_temporary_snapshot};
pub use tally::WriteTally;
pub use temp_directories::TempDirectories;
pub use writes::{REPORT_SPAN, WriteWatcher};
