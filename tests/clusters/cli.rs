//! Commands on real clusters: connections, output and exit codes.

mod blocked_output;
mod cluster_selection;
mod commands;
mod etcdctl;
mod etcdctl_scripts;
mod fleet;
pub mod headless;
mod member_names;
mod pasted_flags;
mod printed_commands;
mod routine_jobs;
