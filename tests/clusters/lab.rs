//! Scenarios of the lab: the right and the wrong answer of each one, the dashboard, a run without root, and the cleanup.

mod answers;
mod course;
mod demo;
mod keys;
mod raft_log;
mod sandbox;
mod shell;

use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::common::process::{child_with_name, children, is_alive, members, send};
use crate::common::pty::Pty;
use crate::common::screen::{has_healthy_members, pane, pane_text};
use crate::common::{clean_command, wait_for};
use crate::support::capacity::{Reservation, reserve_blocking};
use crate::support::cluster::TestCluster;
use crate::support::wrapped_etcd::WrappedEtcd;

fn lab(args: &[&str]) -> Command {
    let mut command = clean_command(env!("CARGO_BIN_EXE_etcdtop"));
    command.arg("lab").args(args).stdin(Stdio::null());
    command
}

/// The coach shows this error. Without it, the user would believe that the certificate was renewed.
#[tokio::test(flavor = "multi_thread")]
async fn certificate_is_not_renewed_in_a_lab_without_certificates() {
    let cluster = TestCluster::shared_single().await;
    let error = cluster.issue_cert(0, etcdtop::sandbox::CertValidity::TenYears).unwrap_err().to_string();
    assert_eq!(error, "this lab uses no certificates");
}

/// A running lab, and the processes, ports and directories that must be gone when it has ended.
struct StartedLab {
    lab: Pty,
    _reservation: Reservation,
    members: Vec<i32>,
    ports: Vec<String>,
    directories: Vec<PathBuf>,
}

impl StartedLab {
    fn start(scenario: &str) -> Self {
        let reservation = reserve_blocking(3);
        let lab = Pty::etcdtop(120, 40, &["lab", scenario]).after_introduction();
        let pid = lab.pid();
        let members = lab.wait_for("three members", || Some(members(pid)).filter(|m| m.len() == 3));
        let ports = members.iter().flat_map(|m| ports(*m)).collect();
        let directories = directories(pid);
        assert_ne!(directories, Vec::<std::path::PathBuf>::new());
        Self { lab, _reservation: reservation, members, ports, directories }
    }

    fn check_cleanup(mut self) {
        self.lab.exit();
        wait_for("the members to stop", || self.members.iter().all(|m| !is_alive(*m)).then_some(()));
        wait_for("the removal of the directories", || {
            self.directories.iter().all(|f| !f.exists()).then_some(())
        });
        wait_for("all processes of the lab to exit", || {
            lab_processes(&self.directories).is_empty().then_some(())
        });
        for port in &self.ports {
            assert!(TcpStream::connect(port).is_err(), "{port} still accepts connections");
        }
    }
}

/// The addresses where a member listens for clients and peers.
fn ports(pid: i32) -> Vec<String> {
    let args = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    args.split('\0')
        .filter(|a| a.starts_with("--listen-"))
        .filter_map(|a| a.split_once("://").map(|(_, address)| address.to_owned()))
        .collect()
}

/// The command lines of all processes that use one of these directories: members and cleanup processes.
fn lab_processes(directories: &[PathBuf]) -> Vec<String> {
    let uses_directory = |args: &String| directories.iter().any(|f| args.contains(&f.display().to_string()));
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    processes
        .filter_map(|p| std::fs::read_to_string(p.path().join("cmdline")).ok())
        .filter(uses_directory)
        .collect()
}

/// The temporary directories of a lab.
fn directories(pid: i32) -> Vec<PathBuf> {
    let is_owned = |path: &PathBuf| {
        std::fs::read_to_string(path.join("lock")).is_ok_and(|text| text.trim() == pid.to_string())
    };
    std::fs::read_dir(etcdtop::sandbox::temp_dir())
        .unwrap()
        .flatten()
        .map(|e| e.path())
        .filter(is_owned)
        .collect()
}

#[test]
fn killed_scenario_leaves_no_process_and_no_directory() {
    // This scenario has certificates, which are in a separate directory.
    let started_lab = StartedLab::start("certificate");
    send(started_lab.lab.pid(), Signal::KILL);
    started_lab.check_cleanup();
}

/// With seed 0, `backup-operator` writes most, and `cost-exporter` reads most.
#[test]
#[ignore = "make test-all: slow"]
fn readers_have_their_own_names_and_stop_by_an_action_or_with_the_lab() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(80, 24, &["lab", "hot-loop", "--seed", "0"], &[]).after_introduction();
    p.wait("2 hints left");
    let [harmless, heavy, other] = ["audit-agent", "cost-exporter", "status-page"]
        .map(|name| p.wait_for(name, || child_with_name(p.pid(), name)));
    p.keys("3");
    p.wait_until("the writer and the reader beside the coach", |screen| {
        pane_text(screen, "Writes by prefix").contains("backup-operator")
            && screen.contains("cost-exporter (pid")
            && screen.contains("2 hints left")
    });
    course::choose_action(&mut p, '1');
    p.wait("step 2 of 3");
    course::choose_action(&mut p, '4');
    p.wait("a harmless reader was stopped");
    p.wait("a client still lists all pods");
    assert!(!is_alive(harmless) && is_alive(heavy));
    // The goal does not depend on the menu.
    send(heavy, Signal::TERM);
    p.wait("step 3 of 3");
    assert!(!is_alive(heavy) && is_alive(other));
    send(p.pid(), Signal::KILL);
    p.exit();
    wait_for("the last reader to stop", || (!is_alive(other)).then_some(()));
}

/// The lab is killed while it fills the quota to prepare the scenario.
#[test]
fn scenario_killed_during_preparation_leaves_nothing() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(120, 40, &["lab", "nospace"], &[]).after_introduction();
    // The coach appears no later than the members.
    let screen = p.wait_until("the lab", |s| s.contains("preparing") || has_healthy_members(s, 3));
    assert!(screen.contains("Coach: "), "{screen}");
    let pid = p.pid();
    let (members, directories) = (members(pid), directories(pid));
    assert_eq!((members.len(), directories.len()), (3, 1));
    send(pid, Signal::KILL);
    p.exit();
    wait_for("the members to stop", || members.iter().all(|m| !is_alive(*m)).then_some(()));
    wait_for("the removal of the directory", || (!directories[0].exists()).then_some(()));
    wait_for("all processes of the lab to exit", || lab_processes(&directories).is_empty().then_some(()));
}

#[test]
fn terminated_scenario_leaves_nothing() {
    let started_lab = StartedLab::start("partition");
    send(started_lab.lab.pid(), Signal::TERM);
    started_lab.check_cleanup();
}

/// A user takes a hint, uses an action and solves the scenario. Afterwards all ports and directories are free.
#[test]
#[ignore = "make test-all: slow"]
fn scenario_can_be_solved_in_the_dashboard() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(120, 40, &["lab", "leader-crash", "--seed", "0"], &[]).after_introduction();
    p.wait("Coach: The leader crashes");
    // The scenario is ready for the user. With seed 0, m1 is the leader.
    p.wait("2 hints left");
    let pid = p.pid();
    p.keys("i");
    p.wait("1 hint left");
    course::choose_action(&mut p, '1');
    p.wait("step 2 of 4");
    assert_eq!(members(pid).len(), 2);
    course::choose_action(&mut p, '4');
    p.wait("step 3 of 4");
    p.keys("1");
    let screen = p.wait("★ leader");
    let row = pane(&screen, "Members").into_iter().find(|row| row.contains("★ leader")).unwrap();
    let name = row.split(' ').next().unwrap();
    let leader = members(pid).into_iter().find(|member| {
        let args = std::fs::read_to_string(format!("/proc/{member}/cmdline")).unwrap();
        args.contains(&format!("--name={name}"))
    });
    // A step counts also without the menu.
    send(leader.unwrap(), Signal::STOP);
    p.wait("step 4 of 4");
    send(leader.unwrap(), Signal::CONT);
    p.wait("SOLVED");
    p.keys("C");
    p.wait_words("The leader sends a heartbeat every 100 ms");
    let (members, directories) = (members(pid), directories(pid));
    assert_eq!((members.len(), directories.len()), (3, 1));
    p.keys("\x1b");
    p.wait_until("the closed text of the coach", |s| !s.contains("The leader sends"));
    p.keys("q");
    assert!(p.exit().success());
    let screen = p.screen();
    assert!(screen.contains("leader-crash: solved"), "{screen}");
    assert!(members.iter().all(|m| !is_alive(*m)) && directories.iter().all(|f| !f.exists()));
    assert!(lab_processes(&directories).is_empty(), "{:?}", lab_processes(&directories));
}

/// A restart creates a new cluster with new roles and removes the old one.
#[test]
#[ignore = "make test-all: slow"]
fn scenario_can_be_restarted() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(120, 40, &["lab", "tour"], &[]).after_introduction();
    p.wait("2 hints left");
    let first = p.wait_for("three members", || Some(members(p.pid())).filter(|m| m.len() == 3));
    let before = directories(p.pid());
    p.keys("A");
    p.wait("restart the scenario");
    // Select the last entry of the menu.
    p.keys("G\r");
    p.wait_for("the removal of the first cluster", || (!before[0].exists()).then_some(()));
    p.wait_for("three new members", || {
        let again = members(p.pid());
        (again.len() == 3 && first.iter().all(|m| !is_alive(*m))).then_some(())
    });
    p.wait("2 hints left");
    p.keys("q");
    assert!(p.exit().success());
    assert!(p.screen().contains("tour: not solved"), "{}", p.screen());
}

/// Ends the dashboard of a lab with `keys`, and sends SIGTERM before the lab has removed its cluster.
fn terminate_during_cleanup(p: &mut Pty, keys: &str) {
    // etcdtop waits for the process that removes the directory.
    let members = members(p.pid());
    let cleanup = children(p.pid()).into_iter().find(|child| !members.contains(child)).unwrap();
    send(cleanup, Signal::STOP);
    p.keys(keys);
    wait_for("the members to stop", || members.iter().all(|m| !is_alive(*m)).then_some(()));
    send(p.pid(), Signal::TERM);
    send(cleanup, Signal::CONT);
    assert_eq!(p.exit().exit_code(), 143);
}

#[test]
#[ignore = "make test-all: slow"]
fn signal_during_a_restart_ends_the_lab() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(120, 40, &["lab", "tour"], &[]).after_introduction();
    p.wait("2 hints left");
    p.keys("A");
    p.wait("restart the scenario");
    terminate_during_cleanup(&mut p, "G\r");
}

#[test]
fn conflicting_lab_flags_are_an_error() {
    for args in [&["nospace", "--members", "5"][..], &["nospace", "--quota", "1GiB"], &["--list", "nospace"]]
    {
        let output = lab(args).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn unknown_scenario_error_suggests_a_name() {
    let output = lab(&["nospce"]).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("did you mean nospace?") && stderr.contains("--list"), "{stderr}");
    let listed = lab(&["--list"]).output().unwrap();
    let listed = String::from_utf8_lossy(&listed.stdout);
    for scenario in etcdtop::lab::scenarios::TABLE.iter() {
        assert!(listed.contains(scenario.name) && listed.contains(&scenario.texts.title), "{listed}");
    }
    assert!(listed.lines().all(|line| line.len() <= 80), "{listed}");
}
