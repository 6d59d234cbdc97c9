//! Commands without a real cluster.

mod cluster_selection;
mod hostile_text;
mod usage;
