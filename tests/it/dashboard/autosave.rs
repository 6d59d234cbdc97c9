//! The recording that a dashboard saves at its end, after a critical state.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use etcdtop::recording::Recording;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::common::fake::{FakeEtcd, FakeReplies};
use crate::common::process::send;
use crate::common::pty::Pty;
use crate::common::run::{json, run};
use crate::common::wait_for;

type StartPty = fn(u16, u16, &[&str], &[(&str, &str)]) -> Pty;

/// Returns a dashboard whose cluster has worked, and is gone.
fn dashboard_in_outage(start: StartPty, home: &TempDir) -> Pty {
    let runtime = Runtime::new().unwrap();
    let fake = runtime.block_on(FakeEtcd::start(FakeReplies::single_member()));
    let args = ["--endpoints", &fake.address];
    let p = start(200, 40, &args, &[("XDG_STATE_HOME", home.path().to_str().unwrap())]);
    p.wait_healthy(1);
    drop(runtime);
    p.wait("UNREACHABLE");
    p
}

fn recordings(home: &TempDir) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(home.path().join("etcdtop/recordings")).into_iter().flatten();
    entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension() == Some("etcdtop".as_ref()))
        .collect()
}

fn assert_has_outage(file: &str) {
    assert_eq!(Recording::open(file.as_ref()).unwrap().notices(), Vec::<String>::new());
    let timeline = json(&run(&["replay", file, "--events", "-o", "json"]));
    let events = timeline["events"].as_array().unwrap();
    let verdicts: Vec<_> = events.iter().filter_map(|event| event["verdict"].as_str()).collect();
    assert!(verdicts.len() > 1 && verdicts.ends_with(&["unreachable"]), "{timeline}");
    let findings = timeline["findings"].as_array().unwrap();
    assert!(findings.iter().any(|f| f["name"] == "unreachable" && f["has_ended"] == false), "{timeline}");
}

#[test]
fn each_end_of_the_dashboard_saves_the_incident() {
    for signal in [None, Some(Signal::TERM), Some(Signal::HUP)] {
        let home = tempfile::tempdir().unwrap();
        let mut p = dashboard_in_outage(Pty::with_env, &home);
        match signal {
            Some(signal) => send(p.pid(), signal),
            None => p.keys("q"),
        }
        p.exit();
        let file = wait_for("the recording", || recordings(&home).pop());
        assert!(
            p.screen().replace('\n', "").contains(&format!("etcdtop replay {} --events", file.display()))
        );
        let modes =
            [&*file, file.parent().unwrap()].map(|path| path.metadata().unwrap().permissions().mode());
        assert_eq!(modes.map(|mode| mode & 0o777), [0o600, 0o700]);
        assert_has_outage(file.to_str().unwrap());
    }
}

#[test]
fn start_of_an_outage_outlives_ten_more_dashboards() {
    let home = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = |replies| {
        let runtime = Runtime::new().unwrap();
        let _entered = runtime.enter();
        let fake = FakeEtcd::start_on(
            tokio::net::TcpListener::from_std(listener.try_clone().unwrap()).unwrap(),
            replies,
        );
        (fake, runtime)
    };
    let healthy = serve(FakeReplies::single_member());
    let mut replies = FakeReplies::single_member();
    let status = replies.status.as_mut().unwrap().as_mut().unwrap();
    status.errors.push(format!("memberID:{} alarm:NOSPACE", status.leader));
    let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
    let open = || Pty::with_env(200, 40, &["--endpoints", &address], &env);
    let quit_in_outage = |mut p: Pty| {
        p.wait("NOSPACE");
        let before = recordings(&home);
        p.keys("q");
        assert!(p.exit().success());
        wait_for("the recording", || recordings(&home).into_iter().find(|file| !before.contains(file)))
    };
    let p = open();
    p.wait_healthy(1);
    drop(healthy);
    let _full = serve(replies);
    let first = quit_in_outage(p);
    let later: Vec<_> = (0..10).map(|_| quit_in_outage(open())).collect();
    wait_for("the removal of a file", || (recordings(&home).len() == 10).then_some(()));
    assert!(first.exists() && later[9].exists(), "{:?}", recordings(&home));
    let has_start = |file: &PathBuf| file.to_str().unwrap().contains("-start-auto-");
    assert_eq!([&first, &later[9]].map(has_start), [true, false]);
}

#[test]
fn lost_terminal_saves_the_incident() {
    let home = tempfile::tempdir().unwrap();
    let p = dashboard_in_outage(Pty::behind_script, &home);
    send(p.pid(), Signal::KILL);
    assert_has_outage(wait_for("the recording", || recordings(&home).pop()).to_str().unwrap());
}

#[test]
fn key_w_just_before_the_end_saves_the_past_once() {
    let home = tempfile::tempdir().unwrap();
    let mut p = dashboard_in_outage(Pty::with_env, &home);
    p.send("wq");
    assert!(p.exit().success());
    let files = recordings(&home);
    assert_eq!(files.len(), 1, "{files:?}");
    assert_has_outage(files[0].to_str().unwrap());
}

#[test]
fn wrong_endpoint_and_replay_save_nothing() {
    let home = tempfile::tempdir().unwrap();
    let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
    let outage = "tests/data/states/3.7/two-down.etcdtop";
    let outage = format!("{}/{outage}", env!("CARGO_MANIFEST_DIR"));
    for (args, verdict) in
        [(["--endpoints", "127.0.0.1:1"], "UNREACHABLE"), (["replay", &outage], "QUORUM LOST")]
    {
        let mut p = Pty::with_env(120, 40, &args, &env);
        p.wait(verdict);
        p.keys("q");
        assert!(p.exit().success());
        assert!(recordings(&home).is_empty() && !p.screen().contains("--events"), "{}", p.screen());
    }
}

#[test]
fn directory_that_cannot_be_written_is_named() {
    let home = tempfile::tempdir().unwrap();
    let mut p = dashboard_in_outage(Pty::with_env, &home);
    let directory = home.path().join("etcdtop/recordings");
    std::fs::create_dir_all(directory.parent().unwrap()).unwrap();
    std::fs::write(&directory, "a file").unwrap();
    p.keys("q");
    assert!(p.exit().success());
    assert!(p.screen().contains(directory.to_str().unwrap()), "{}", p.screen());
    assert_eq!(std::fs::read(&directory).unwrap(), b"a file");
}
