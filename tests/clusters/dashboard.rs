//! The dashboard in a pseudo terminal, on real clusters.

mod full_db;
mod gain;
mod leases;
mod lifecycle;
mod log;
pub mod operations;
mod other_process;
mod paste;
mod post_mortem;
mod replay;
mod step_keys;
