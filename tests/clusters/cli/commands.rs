//! `health` as a monitoring plugin, secrets in the process list, and the end of a lab.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::Stdio;

use rustix::process::Signal;

use crate::common::clean_command;
use crate::common::process::{children, send};
use crate::common::run::program;
use crate::support::capacity::reserve_blocking;

/// Passwords are not in core dumps, and child processes do not inherit them.
#[test]
fn secrets_are_not_visible_to_other_processes() {
    let _reservation = reserve_blocking(1);
    let mut lab = clean_command(program())
        .args(["lab", "--no-dashboard", "--members", "1", "--load", "none"])
        .envs([("XDG_CONFIG_HOME", "/nonexistent"), ("ETCDCTL_USER", "root:s3cret")])
        .envs([("ETCDTOP_USER", "root"), ("ETCDTOP_PASSWORD", "s3cret"), ("OTHER_VARIABLE", "stays")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    BufReader::new(lab.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let pid = lab.id().cast_signed();
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    let children = children(pid);
    let environments: Vec<_> =
        children.iter().map(|c| std::fs::read_to_string(format!("/proc/{c}/environ")).unwrap()).collect();
    send(pid, Signal::INT);
    lab.wait().unwrap();
    let core = limits.lines().find(|l| l.starts_with("Max core file size")).unwrap();
    assert_eq!(core.split_whitespace().collect::<Vec<_>>()[4..6], ["0", "0"], "{core}");
    assert!(environments.len() >= 2, "the member and the cleanup process: {environments:?}");
    for environment in environments {
        assert!(
            environment.contains("OTHER_VARIABLE=stays") && !environment.contains("s3cret"),
            "{environment}"
        );
    }
}

/// The members also stop if the lab is killed and cannot clean up.
#[test]
fn killed_lab_leaves_no_etcd() {
    let _reservation = reserve_blocking(1);
    let mut lab = clean_command(program())
        .args(["lab", "--no-dashboard", "--members", "1", "--load", "none"])
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The lab prints its endpoints when the members are ready.
    let mut endpoints = String::new();
    BufReader::new(lab.stdout.take().unwrap()).read_line(&mut endpoints).unwrap();
    let endpoint = endpoints.trim().trim_start_matches("http://").to_owned();
    assert!(TcpStream::connect(&endpoint).is_ok(), "cannot connect to {endpoint}");
    lab.kill().unwrap();
    lab.wait().unwrap();
    crate::common::wait_for("the member to stop", || TcpStream::connect(&endpoint).is_err().then_some(()));
}
