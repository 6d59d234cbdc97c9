//! Tests that run etcdtop as users do: as root on one host of a cluster, without connection flags. See README.md.

#![allow(clippy::unwrap_used)] // the panic of `unwrap` names the line of the test

mod backups;
mod clients;
mod dist;
mod distributions;
mod etcd_hosts;
mod guest;
mod host;
mod hung_mounts;
mod incidents;
mod kubeadm;
mod kubernetes;
mod operator;
mod plain;
mod restore;
#[allow(dead_code)] // the other test programs use the rest
#[path = "../common/screen.rs"]
mod screen;
mod supervisors;
mod system_calls;
mod terminal;
mod tls;
mod triage;
mod trust;
mod unmounted_disk;

use std::cell::Cell;
use std::time::{Duration, Instant};

use serde_json::Value;

thread_local! {
    static HAS_SLOW_PROGRAMS: Cell<bool> = const { Cell::new(false) };
}

/// Gives each further wait and command of this test minutes, for a kubelet, an image, systemd or an emulator.
fn allow_slow_programs() {
    HAS_SLOW_PROGRAMS.set(true);
}

/// While you write a test, set the limit in seconds with `TEST_TIMEOUT=20` to see errors sooner.
fn wait_limit() -> Duration {
    let default = if HAS_SLOW_PROGRAMS.get() { 400 } else { 60 };
    Duration::from_secs(std::env::var("TEST_TIMEOUT").map_or(default, |seconds| seconds.parse().unwrap()))
}

/// Calls `check` until it succeeds. Its error should be the screen or the last output, because a failed wait prints it.
#[track_caller]
fn wait_for<T>(what: &str, check: impl FnMut() -> Result<T, String>) -> T {
    wait_for_within(wait_limit(), what, check)
}

/// For a state that needs more than 40 s by design. The caller says why.
#[track_caller]
fn wait_for_within<T>(limit: Duration, what: &str, mut check: impl FnMut() -> Result<T, String>) -> T {
    let limit = limit.max(wait_limit());
    let deadline = Instant::now() + limit;
    loop {
        match check() {
            Ok(value) => return value,
            Err(state) => {
                assert!(Instant::now() < deadline, "timed out after {limit:?} waiting for {what}: {state}");
            }
        }
        // Each check starts processes, which must not take the CPU from the servers.
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Returns one text field of each object in a JSON list, sorted.
#[track_caller]
fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    let rows = list.as_array().unwrap_or_else(|| panic!("{list} is not a list"));
    let mut values: Vec<_> = rows.iter().map(|row| row[field].as_str().unwrap_or("null")).collect();
    values.sort_unstable();
    values
}

/// Returns the entries of `hosts` in a diagnosis whose member runs on that host.
fn local_hosts(report: &serde_json::Value) -> serde_json::Value {
    report["hosts"].as_array().unwrap().iter().filter(|host| host["is_local"] == true).cloned().collect()
}
