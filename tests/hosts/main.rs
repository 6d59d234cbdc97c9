//! Tests that run etcdtop as users do: as root on one host of a cluster, without connection flags. See README.md.

#![allow(clippy::unwrap_used)] // the panic of `unwrap` names the line of the test

mod backups;
mod clients;
mod dist;
mod distributions;
mod etcd_hosts;
mod host;
mod hung_mounts;
mod incidents;
mod kubeadm;
mod kubernetes;
mod plain;
mod restore;
mod supervisors;
mod terminal;
mod tls;
mod triage;
mod trust;

use std::time::{Duration, Instant};

use serde_json::Value;

/// Calls `check` until it succeeds. Its last error is part of the message "timed out waiting for {what}".
///
/// While you write a test, set the timeout in seconds with `TEST_TIMEOUT=20` to see errors sooner.
#[track_caller]
fn wait_for<T>(what: &str, mut check: impl FnMut() -> Result<T, String>) -> T {
    let seconds = std::env::var("TEST_TIMEOUT").map_or(400, |seconds| seconds.parse().unwrap());
    let deadline = Instant::now() + Duration::from_secs(seconds);
    loop {
        match check() {
            Ok(value) => return value,
            Err(state) => assert!(Instant::now() < deadline, "timed out waiting for {what}: {state}"),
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
