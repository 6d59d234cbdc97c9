//! Moves the leader to another voter. Rolling operations use the same step.

pub(super) mod checks;
pub(super) mod plan;
