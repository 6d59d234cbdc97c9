//! Collects the evidence about the etcd of this host, for the diagnosis. It only reads.

mod api_server;
mod certificates;
mod conflicts;
mod definition;
mod error_context;
mod exit_error;
mod file_access;
pub(super) mod file_times;
pub(super) mod member;
mod selection;
mod settings;
pub(super) mod upgrade;
mod versions;
