//! Rules for the code that no type and no lint can check.

mod file_graph;
pub mod modules;
