//! Load, scenarios, the coach and the course, on the real etcd of a sandbox. Never a configured cluster.

pub mod actions;
mod clients;
mod coach;
mod controller;
pub mod course;
mod diagrams;
mod directories;
mod error;
mod observations;
pub mod scenario;
pub mod scenarios;
pub mod session;
mod slow_defrag;
pub mod texts;
pub mod view;

pub use clients::fill_data::{MAINTENANCE_QUOTA, fill_for_maintenance};
pub use clients::load::{Load, LoadKind};
pub use clients::prometheus::{LabPrometheus, find_tool};
pub use clients::reader::{READER_ARGUMENT, reader_main};
pub use controller::LabController;
pub use directories::{snapshot_directory, state_directory};
pub use slow_defrag::{db_directories, slow_down_defrag};

pub use crate::os::watch_new_files;
