//! Sends signals to processes and reads their state from /proc.

use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use super::wait_for;

pub fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// The child processes of `pid`.
pub fn children(pid: i32) -> Vec<i32> {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    tasks
        .filter_map(|t| std::fs::read_to_string(t.path().join("children")).ok())
        .flat_map(|line| line.split_whitespace().map(|p| p.parse().unwrap()).collect::<Vec<i32>>())
        .collect()
}

pub fn child_with_name(parent: i32, name: &str) -> Option<i32> {
    children(parent).into_iter().find(|pid| {
        std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|found| found.trim() == name)
    })
}

/// The etcd processes of the lab with the process id `pid`.
pub fn members(pid: i32) -> Vec<i32> {
    let is_member = |pid: &i32| {
        std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|args| args.contains("--data-dir="))
    };
    children(pid).into_iter().filter(is_member).collect()
}

pub fn is_alive(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|s| !s.contains(") Z "))
}

/// Like [`wait_for`], for something that the process `pid` does. Fails at once if it exits before that.
pub fn wait_for_process<T>(pid: i32, what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    wait_for(what, || {
        let was_alive = is_alive(pid);
        let value = check();
        assert!(was_alive || value.is_some(), "the program exited during the wait for {what}");
        value
    })
}

pub fn wait_until_stopped(pid: i32) {
    wait_for_process(pid, "the process to stop", || {
        std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?.contains(") T ").then_some(())
    });
}

/// Compiles a file of `preload/` for `LD_PRELOAD`, with the C compiler that Rust links with.
pub fn compile_library(name: &str, library: &Path) {
    let source = format!("{}/tests/common/preload/{name}", env!("CARGO_MANIFEST_DIR"));
    let compiled = Command::new("cc").args(["-shared", "-fPIC", &source, "-o"]).arg(library).status();
    assert!(compiled.is_ok_and(|status| status.success()), "cc is needed to compile {source}");
}

/// Another process writes the program. Otherwise the child of another test could inherit the open file, and it could not be run.
pub fn install(from: &Path, to: &Path) {
    assert!(Command::new("install").args([from, to]).status().unwrap().success());
}
