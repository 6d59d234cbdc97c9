//! Findings for recorded evidence.

mod log_files;
mod mixin;
pub mod states;
