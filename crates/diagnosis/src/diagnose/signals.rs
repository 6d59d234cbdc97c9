//! The table of signals: the measured quantities of each member.
//! A signal is one row in `resources.rs` or `load.rs`. The history, the screens and JSON get it from there.

mod load;
pub mod names;
mod resources;
mod signal;
pub mod thresholds;
mod unlisted;

pub(super) use signal::{Counter, CounterStart, Limits, Measure, ReadIndex, Scope, float};
pub use signal::{Signal, Subject};

/// Returns the signals that tables show, in the order from cause to effect.
pub fn all_signals() -> impl Iterator<Item = &'static Signal> {
    resources::SIGNALS.iter().chain(load::SIGNALS)
}

/// Like [`all_signals`], with those that only charts and rules read.
pub(crate) fn stored_signals() -> impl Iterator<Item = &'static Signal> {
    all_signals().chain(unlisted::SIGNALS)
}
