//! Checked access to files and programs, signals, and the system calls that differ between Linux and macOS.
//!
//! On macOS, etcdtop works with remote clusters and with files. A command that needs `/proc`, or that starts
//! other programs, calls [`require_linux`] before it does anything.

mod accounts;
pub mod activity;
pub mod blocking;
mod directory;
pub mod files;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
pub mod mounts;
mod paths;
pub mod programs;
pub mod runner;
pub mod signals;
pub mod stored;
pub mod task;
pub mod traffic;

use std::time::Duration;

pub use accounts::Accounts;
pub use directory::Directory;
#[cfg(target_os = "linux")]
use linux as system;
#[cfg(target_os = "macos")]
use macos as system;
pub use paths::{PathRule, is_caller, is_own_user, is_squashed};
pub use system::{
    allow_tracing_by_parent, bypass_page_cache, is_mount_root, is_on_block_device, kill_with_parent,
    memory_file, set_direct_io, set_process_name, watch_new_files,
};

/// False on macOS, the only other system that etcdtop builds for.
pub const IS_LINUX: bool = cfg!(target_os = "linux");

/// The error of [`require_linux`].
#[derive(Debug, thiserror::Error)]
#[error("{feature} needs Linux: {next_step}")]
pub struct NeedsLinuxError {
    feature: &'static str,
    next_step: &'static str,
}

/// Fails on macOS, with a message that names the feature and the next step.
pub fn require_linux(feature: &'static str, next_step: &'static str) -> Result<(), NeedsLinuxError> {
    if IS_LINUX { Ok(()) } else { Err(NeedsLinuxError { feature, next_step }) }
}

/// Returns the warnings since the last call: mounts that hang, and stored files that cannot be read.
pub fn take_warnings() -> Vec<String> {
    mounts::take_warnings().into_iter().chain(stored::take_warnings()).collect()
}

/// Reads a clock that cannot be set. Unlike `Instant`, it goes on while the host sleeps.
pub fn time_since_boot() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(system::BOOT_CLOCK)).unwrap_or_default()
}
