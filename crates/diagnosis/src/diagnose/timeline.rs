//! The starts, stops, elections, operations and outages of a cluster. Rules, excuses, events and reports ask it
//! what has happened, and what that explains.
//!
//! It depends only on the evidence and the history, and does no I/O.
//! Its tests are the scripts in `tests/data/timeline`.

pub(crate) mod entries;
pub(crate) mod entry;
pub(crate) mod from_log;
pub(super) mod from_polls;
pub(super) mod sources;
pub(super) mod windows;

pub use entries::Timeline;
