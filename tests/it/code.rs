//! Rules for the code that no type and no lint can check.

mod file_graph;
mod findings;
pub mod modules;
