//! Compares the data of all voters.

pub(super) mod call;
pub(super) mod checks;
mod plan;
