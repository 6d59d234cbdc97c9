//! Disarms the alarms NOSPACE and CORRUPT.

pub(super) mod call;
pub(super) mod checks;
pub(super) mod plan;
