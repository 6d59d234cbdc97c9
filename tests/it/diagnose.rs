//! Findings for recorded evidence.

mod log_files;
mod mixin;
mod named_log;
mod scripts;
pub mod states;
