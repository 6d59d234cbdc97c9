//! The snapshot directory: metadata files, the cluster of each snapshot, holds and retention.

pub(super) mod comparison;
pub(super) mod data_loss;
pub(super) mod hold;
pub(super) mod identity;
pub(super) mod listing;
pub(super) mod metadata;
pub(super) mod partial_file;
pub(super) mod placement;
pub(super) mod replace;
pub(super) mod retention;
pub(super) mod rollback;
