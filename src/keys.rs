//! Finds out what is in a live cluster and who writes to it, at a limited cost for one follower. Changes nothing.

mod count;
mod reader;
mod sizes;
mod writes;

pub use count::{KeyLister, count_keys};
pub use reader::{KeyReader, KeysError, MemberReader};
pub use sizes::{TempDirectories, read_sizes, read_temporary_snapshot};
pub use writes::{REPORT_SPAN, WriteTally, WriteWatcher};
