//! `--follow`: shows a lab or a recording of another terminal, and the next lab after a restart.

use std::io::Write;
use std::path::Path;

use etcdtop::recording::frame::first_line;
use rustix::process::Signal;

use crate::replay::etcdtop;
use crate::support::capacity::reserve_blocking;
use crate::support::lab::StableEtcd;
use crate::support::process::{children, send};
use crate::support::pty::Pty;
use crate::support::wait_for;

/// Writes a recording in the same steps as a recorder. Starts a follower at each step before the first poll.
fn follow_from_each_step(file: &Path, start_follower: impl Fn() -> Pty) -> Vec<Pty> {
    let bytes = include_bytes!("../../assets/incident.etcdtop");
    let (line, records) = bytes.split_at(first_line().len());
    let (part_of_a_record, rest) = records.split_at(20);
    let mut file = std::fs::File::create_new(file).unwrap();
    let mut followers = Vec::new();
    for step in [line, part_of_a_record, rest] {
        followers.push(start_follower());
        file.write_all(step).unwrap();
    }
    followers
}

fn waiting_follower(args: &[&str], env: &[(&str, &str)]) -> Pty {
    let follower = Pty::with_env(120, 40, args, env);
    let screen = follower.wait_until("a message", |screen| screen.len() >= "etcdtop: waiting for".len());
    assert!(screen.starts_with("etcdtop: waiting for"), "{screen}");
    follower
}

#[test]
fn replay_follower_waits_for_the_first_poll() {
    let temp = tempfile::tempdir().unwrap();
    let file = temp.path().join("recording");
    let args = ["replay", "--follow", file.to_str().unwrap()];
    for follower in follow_from_each_step(&file, || waiting_follower(&args, &[])) {
        follower.wait(" REPLAY ");
    }
}

#[test]
fn replay_follower_exits_if_the_empty_recording_is_removed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut follower = waiting_follower(&["replay", "--follow", file.path().to_str().unwrap()], &[]);
    drop(file);
    assert!(!follower.exit().success());
    follower.wait("cannot be read");
}

#[test]
fn lab_follower_waits_for_the_lab_and_its_first_poll() {
    let _reservation = reserve_blocking(1);
    let temp = tempfile::tempdir().unwrap();
    let env = [("TMPDIR", temp.path().to_str().unwrap())];
    let start_follower = || waiting_follower(&["lab", "--follow"], &env);
    let mut interrupted = start_follower();
    interrupted.keys("\x03");
    assert!(!interrupted.exit().success() && interrupted.is_restored());
    let before_the_lab = start_follower();
    // Without a dashboard the lab writes no recording, so the test can write one slowly.
    let mut lab = Pty::with_env(120, 40, &["lab", "--no-dashboard", "--members=1", "--load=none"], &env);
    lab.wait("Ctrl-C stops the lab");
    let before_the_file = start_follower();
    let directory = temp.path().read_dir().unwrap().next().unwrap().unwrap().path();
    let before_the_poll = follow_from_each_step(&directory.join("recording"), start_follower);
    for follower in before_the_poll.into_iter().chain([before_the_lab, before_the_file]) {
        follower.wait(" REPLAY ");
    }
    lab.keys("\x03");
    assert!(lab.exit().success());
}

#[test]
fn lab_can_be_followed_from_another_terminal() {
    let _reservation = reserve_blocking(4);
    let temp = tempfile::tempdir().unwrap();
    let env = [("TMPDIR", temp.path().to_str().unwrap())];
    let in_script = etcdtop(&["lab", "--follow"]).env("TMPDIR", temp.path()).output().unwrap();
    let stderr = String::from_utf8_lossy(&in_script.stderr).into_owned();
    assert!(!in_script.status.success() && stderr.contains("needs a terminal"), "{stderr}");
    let etcd = StableEtcd::new();
    let mut lab = etcd.pty(120, 40, &["lab", "--load", "light"], &env);
    lab.wait("HEALTHY");
    let mut follower = Pty::with_env(120, 40, &["lab", "--follow"], &env);
    let screen = follower.wait("HEALTHY");
    assert!(screen.contains(" REPLAY ") && screen.contains(" LAB "), "{screen}");
    let members = children(lab.pid());
    send(members[1], Signal::STOP);
    lab.wait("DEGRADED");
    follower.wait("DEGRADED");
    // The follower can seek back and return to the current time.
    let is_healthy = |s: &str| s.contains("● HEALTHY");
    follower.keys(" ");
    follower.repeat_until("[", "the time before the member hung", is_healthy);
    follower.keys(":100%\r ");
    follower.wait("DEGRADED");
    send(members[1], Signal::CONT);
    follower.wait_until("three healthy members", is_healthy);
    let mut second = etcd.pty(120, 40, &["lab", "--load", "none", "--members", "1"], &env);
    second.wait("HEALTHY");
    let two_labs = etcdtop(&["lab", "--follow"]).env("TMPDIR", temp.path()).output().unwrap();
    let stderr = String::from_utf8_lossy(&two_labs.stderr).into_owned();
    assert!(stderr.contains("2 labs") && stderr.contains(&format!("process {}", lab.pid())), "{stderr}");
    second.keys("q");
    assert!(second.exit().success());
    // The follower gets no key for longer than a message stays on screen.
    let position = |screen: &str| Some(screen.split_once("  at ")?.1.split_once(" of ")?.0.to_owned());
    for _ in 0..6 {
        let before = position(&follower.screen());
        follower
            .wait_until("the next second", |screen| position(screen).is_some_and(|now| Some(now) != before));
    }
    lab.keys("q");
    assert!(lab.exit().success());
    follower.wait("the lab has ended");
    follower.keys("q");
    assert!(follower.exit().success());
}

#[test]
fn follower_continues_after_a_lab_restart() {
    let _reservation = reserve_blocking(3);
    let temp = tempfile::tempdir().unwrap();
    let env = [("TMPDIR", temp.path().to_str().unwrap())];
    let mut lab = Pty::with_env(120, 40, &["lab", "leader-crash", "--seed", "0"], &env);
    lab.wait("step 1 of");
    let mut follower = Pty::with_env(120, 40, &["lab", "--follow"], &env);
    follower.wait("step 1 of");
    let recording = || {
        let labs = std::fs::read_dir(temp.path()).unwrap().flatten();
        let found: Vec<_> = labs.map(|e| e.path().join("recording")).filter(|f| f.exists()).collect();
        (found.len() == 1).then(|| found[0].clone())
    };
    let first = wait_for("the first recording", recording);
    follower.keys("4");
    // Select the last entry of the menu. The menu opens when the scenario is prepared.
    lab.wait("actions");
    lab.keys("A");
    lab.wait("restart the scenario");
    lab.keys("G\r");
    let second = wait_for("the second recording", || recording().filter(|path| *path != first));
    // The message about the new recording is not reliable here: the next message replaces it.
    wait_for("the follower to change the file", || {
        let open = std::fs::read_dir(format!("/proc/{}/fd", follower.pid())).unwrap().flatten();
        let open: Vec<_> = open.filter_map(|fd| fd.path().read_link().ok()).collect();
        (open.contains(&second) && !open.iter().any(|path| path.starts_with(first.parent().unwrap())))
            .then_some(())
    });
    // The follower continues on the same screen.
    lab.wait("step 1 of");
    let screen = follower.wait_until("the new lab", |s| s.contains("step 1 of") && s.contains(" REPLAY "));
    assert!(screen.contains("TERM"), "{screen}");
    // If the follower shows an earlier time, it stays there after a restart.
    follower.keys(" ");
    follower.wait("‖ x1");
    follower.keys(":0%\r");
    follower.wait(" 0:0");
    lab.wait("actions");
    lab.keys("A");
    lab.wait("restart the scenario");
    lab.keys("G\r");
    follower.wait("the replay continues there after this recording");
    follower.wait("‖ x1");
    follower.keys(":100%\r");
    follower.wait("this is the new recording");
    lab.wait("step 1 of");
    lab.keys("q");
    lab.exit();
    follower.wait("the lab has ended");
    follower.keys("q");
    assert!(follower.exit().success());
}
