//! The values that the Kubernetes API server stores in etcd: protobuf for built-in kinds, JSON for custom resources.
//! Every client of etcd can write such a value, so nothing in it is trusted.

mod envelope;
mod metadata;
mod sample;

pub use metadata::{DecodedValue, FieldManager, ObjectMetadata, decode, manager};
pub use sample::sample_object;

#[cfg(test)]
mod tests;
