//! The contents of the store: keys, revisions and leases, and sums by resource, namespace and key.

mod group;
pub mod history;
mod kubernetes;
pub mod leases;
mod level;
pub mod permission;
pub mod record;
mod report;
pub mod revisions;
mod sums;
mod writes;

pub use group::{
    KUBERNETES_ROOTS, KeyGroup, LARGE_RESOURCES, MAX_PATH, key_after_prefix, prefix_end, resource_name,
    successor, top_prefix,
};
pub use kubernetes::{has_api_server_format, is_kubernetes_object, namespace_root};
pub use level::KeyLevel;
pub use report::{GroupSizes, KeyCounts, KeyReport, KeySizes, SizeEstimate, WriteReport};
pub use sums::{GroupSums, LargestSums, Summable, share};
pub use writes::{MAX_CANDIDATES, UNKNOWN_WRITER, UnknownCause, WriteCounts, WriterName};
