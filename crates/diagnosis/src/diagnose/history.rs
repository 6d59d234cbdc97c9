//! The one history of a cluster. Tables, charts, rules and JSON all read it.
//!
//! Each signal has a series of periods. Operations, restarts and outages are entries of the timeline.
//! They never change a value.

mod cluster_history;
pub mod defragmentations;
pub mod forecast;
pub(super) mod interval;
pub mod pages;
pub mod past;
pub mod phases;
pub mod series;
pub mod shown;
mod store;

pub use cluster_history::{ClusterHistory, FINE_SPAN, OperationStart, SizeSample};
pub use phases::COARSE_SPAN;
pub use series::Period;
pub use store::WHOLE_CLUSTER;

#[cfg(test)]
mod tests;
