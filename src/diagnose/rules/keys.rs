//! Rules about keys and their writers.

pub mod measured;
pub mod usage;
pub mod writers;
