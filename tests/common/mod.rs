//! Helpers for `tests/it` and `tests/clusters`. None of them needs etcd.

#![allow(dead_code)] // each of the two test programs uses only a part

pub mod certs;
pub mod clock;
pub mod diagnosis_watch;
pub mod fake;
pub mod held_call;
pub mod host_files;
pub mod job;
pub mod process;
pub mod proxy;
pub mod pty;
pub mod recordings;
pub mod repository;
pub mod run;
pub mod screen;
pub mod tables;
pub mod watch;

use std::ffi::OsStr;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// etcdtop remembers the cluster of each endpoint. One run uses each port once, but the next run may use the same ports.
static HOME: LazyLock<String> = LazyLock::new(|| {
    format!("{}/home/{}", env!("CARGO_TARGET_TMPDIR"), jiff::Timestamp::now().as_nanosecond())
});

/// The longest time that a test waits for one state. `TEST_TIMEOUT=20` sets it in seconds.
pub fn wait_timeout() -> Duration {
    Duration::from_secs(std::env::var("TEST_TIMEOUT").map_or(60, |seconds| seconds.parse().unwrap()))
}

/// Calls `check` until it returns a value. `what` is for the error message: "timed out waiting for {what}".
pub fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + wait_timeout();
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Environment variables to set (`Some`) or to remove (`None`). With them, a test does not use the configuration of this
/// machine.
pub fn clean_environment() -> Vec<(String, Option<String>)> {
    // ETCDTOP_CACHE must stay: it is the directory with the etcd binaries.
    let is_setting = |name: &String| {
        (name.starts_with("ETCDCTL_") || name.starts_with("ETCDTOP_")) && name != "ETCDTOP_CACHE"
    };
    let mut changes: Vec<_> =
        std::env::vars().map(|(name, _)| name).filter(is_setting).map(|n| (n, None)).collect();
    changes.push(("XDG_CONFIG_HOME".into(), Some("/nonexistent".into())));
    // Without these, etcdtop writes the journal and snapshots to /var/lib if root runs the tests.
    for name in ["XDG_STATE_HOME", "XDG_DATA_HOME"] {
        changes.push((name.into(), Some(HOME.clone())));
    }
    changes.push(("LC_ALL".into(), Some("C.UTF-8".into())));
    changes
}

/// Returns a command with [`clean_environment`].
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, value) in clean_environment() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

pub const XDG_DIRECTORIES: [&str; 3] = ["XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"];

/// Returns a command that inherits no variable, and has no directory for the files of etcdtop.
pub fn bare_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(XDG_DIRECTORIES.map(|name| (name, no_directory())));
    command
}

/// Returns the value of an XDG variable that gives etcdtop no directory. With an empty value, root would use
/// the directories of this machine. So root gets a directory that it cannot create.
pub fn no_directory() -> &'static str {
    if rustix::process::geteuid().is_root() { "/proc/nonexistent" } else { "" }
}

/// Like [`wait_for`], for async tests: other tasks of the runtime continue.
pub async fn wait_for_async<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = std::time::Instant::now() + wait_timeout();
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(std::time::Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
}
