//! Measurements of the whole program. Each one prints rows of a Markdown table.

pub mod aged;
pub mod browser;
pub mod commands;
pub mod dashboard;
pub mod defrag;
pub mod defrag_clients;
pub mod defrag_forecast;
mod defrag_log;
mod delay;
pub mod fleet;
pub mod keys;
pub mod load;
pub mod log;
pub mod memory;
pub mod prometheus;
pub mod reaction;
pub mod size;
pub mod snapshot;
pub mod status;
