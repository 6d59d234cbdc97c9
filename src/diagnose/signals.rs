//! Signals: the measured quantities of each member.
//! A signal is one row in `resources.rs` or `load.rs`, and [`measure`] reads all rows.

mod cache;
mod calls;
mod intervals;
mod load;
mod measure;
mod reading;
mod resources;
mod series;
mod signal;

pub(super) use cache::ReadingCache;
pub use calls::calls_by_method;
pub use measure::{all_signals, measure};
pub use reading::{Period, RECENT, Reading, explain_values};
pub use series::{LevelHistory, counted_series};
pub use signal::{Signal, Subject};

pub use super::finding::measurement::Unit;
