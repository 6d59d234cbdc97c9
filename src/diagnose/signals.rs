//! Signals: the measured quantities of each member. A signal is one row in `resources.rs` or `load.rs`, and [`measure`] reads all rows.

mod intervals;
mod load;
mod measure;
mod reading;
mod resources;
mod signal;

pub use measure::{all_signals, measure};
pub use reading::{RECENT, Reading};
pub use signal::{Signal, Subject, Unit};
