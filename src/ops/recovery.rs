//! The recovery from NOSPACE: snapshot, compaction, defragmentation, disarming, and a test write.

pub(super) mod call;
pub(super) mod plan;
