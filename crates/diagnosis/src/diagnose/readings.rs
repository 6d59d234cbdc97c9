//! Readings: the values of each signal on each member, and their severity.
//!
//! A value is what has happened. Planned work, restarts and small samples change only its severity.

mod cache;
mod calls;
mod compare;
mod events;
mod excuses;
mod judge;
mod measure;
mod meter;
mod problem;
mod reading;
pub mod resources;
mod stalls;

pub(super) use cache::ReadingCache;
pub use calls::{MethodCalls, StreamedReads, calls_by_method};
pub use meter::read_signals;
pub use reading::{Aggregate, Reading, explain_values};
pub(super) use reading::{Judgement, SignalProblem};
