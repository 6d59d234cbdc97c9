//! Collects the evidence about the etcd of this host, for the diagnosis. It only reads.

mod api_server;
mod certificates;
pub(super) mod conflicts;
mod definition;
mod error_context;
pub(super) mod exit_error;
pub(super) mod file_access;
pub(super) mod file_times;
mod invalid_settings;
pub(super) mod member;
pub(super) mod other_directory;
mod places;
mod selection;
mod settings;
pub(super) mod tunnel;
pub(super) mod upgrade;
mod versions;
