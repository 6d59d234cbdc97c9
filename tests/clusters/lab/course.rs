//! The course in a terminal of 80x24, the way to a first etcd, and the sources of the debriefs.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use etcdtop::lab::course::{CourseProgress, lessons};
use etcdtop::lab::scenarios::TABLE;
use etcdtop::lab::texts::CodeSource;

use super::{lab, terminate_during_cleanup};
use crate::common::pty::Pty;
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::{NEWEST, binaries};
use crate::support::wrapped_etcd::WrappedEtcd;

fn start_course(state: &Path, env: &[(&str, &str)]) -> Pty {
    let env = [&[("XDG_STATE_HOME", state.to_str().unwrap())], env].concat();
    Pty::with_env(80, 24, &["lab", "course", "--seed", "0"], &env)
}

pub fn choose_action(p: &mut Pty, number: char) {
    p.keys("A");
    p.wait("Actions on the lab");
    p.keys(&number.to_string());
    p.keys("\r");
}

/// Solves the lesson `reads`. With seed 0, m1 is the leader and m3 is cut off.
fn solve_reads(p: &mut Pty) {
    p.keys("4\n");
    p.wait("Lesson 4: Three answers");
    p.wait("Press enter to start");
    p.keys("\n");
    p.wait("2 hints left");
    p.wait("open, last event 10");
    choose_action(p, '1');
    // A read also times out if this machine stalls.
    p.wait("m3 is cut off");
    p.wait("timed out");
    choose_action(p, '2');
    p.wait("10: old, and no error");
    p.wait("open, silent: still 10");
    p.wait("step 2 of 2");
    choose_action(p, '4');
    p.wait("SOLVED");
}

#[test]
#[ignore = "make test-all: slow"]
fn signal_after_a_lesson_ends_the_course() {
    let (_reservation, state) = (reserve_blocking(3), tempfile::tempdir().unwrap());
    let etcd = WrappedEtcd::without_fsync();
    let mut p = start_course(state.path(), &etcd.env());
    p.wait("Press enter for lesson 1,");
    p.keys("\n");
    p.wait("Press enter to start");
    p.keys("\n");
    p.wait("hints left");
    terminate_during_cleanup(&mut p, "q");
}

#[test]
fn lesson_has_a_diagram_a_debrief_and_a_question() {
    let (_reservation, state) = (reserve_blocking(3), tempfile::tempdir().unwrap());
    let etcd = WrappedEtcd::without_fsync();
    let mut p = start_course(state.path(), &etcd.env());
    let contents = p.wait("Press enter for lesson 1,");
    assert!(
        contents.contains("A course on etcd") && TABLE.iter().all(|s| contents.contains(s.name)),
        "{contents}"
    );
    solve_reads(&mut p);
    // The progress is saved before the lesson ends, so that it survives a kill.
    p.wait_for("the saved progress", || state.path().join("etcdtop/course.json").exists().then_some(()));
    p.keys("C");
    p.wait_words("The price was 20. On m3, a serializable read returned 10");
    p.keys("G");
    p.wait("[1] https://github.com/etcd-io/etcd/blob/");
    p.keys("\x1b");
    p.wait_until("the closed debrief", |screen| !screen.contains("https://"));
    p.keys("q");
    assert!(!p.wait("Press enter for the answer").contains("may be cut off"));
    p.keys("\n");
    p.wait_words("Its member may be cut off");
    p.keys("\n");
    p.wait(&format!("You have solved 1 of {}", TABLE.len()));
    p.wait("Press enter for lesson 5,");
    p.keys("\n");
    p.wait("Lesson 5: ");
    p.keys("\n");
    p.wait("hints left");
    p.keys("q");
    // An unsolved lesson is offered again.
    p.wait("Press enter for lesson 5,");
    p.keys("q\n");
    assert!(p.exit().success());
}

#[test]
fn progress_can_name_lessons_that_no_longer_exist() {
    let state = tempfile::tempdir().unwrap();
    for name in ["tour", "leader-hung", "corrupt"] {
        CourseProgress::add(&state.path().join("etcdtop/course.json"), name).unwrap();
    }
    let mut p = start_course(state.path(), &[]);
    p.wait(&format!("You have solved 1 of {}", TABLE.len()));
    p.wait("Press enter for lesson 2,");
    p.keys("\x03");
    assert_eq!(p.exit().exit_code(), 130);
}

#[test]
fn each_introduction_fits_and_missing_etcd_does_not_end_the_course() {
    let state = tempfile::tempdir().unwrap();
    let empty = state.path().to_str().unwrap();
    let mut p = start_course(state.path(), &[("ETCDTOP_CACHE", empty), ("PATH", empty)]);
    for (number, lesson) in lessons() {
        p.wait_until("the list", |screen| screen.trim_end().ends_with("q to quit:"));
        p.keys(&format!("{}\n", lesson.name));
        let page = p.wait_until("the lesson", |screen| screen.trim_end().ends_with("Press enter to start:"));
        assert!(page.contains(&format!("Lesson {number}: ")), "{page}");
        p.keys("\n");
        assert!(p.wait("Press enter for the list").contains("curl -fL"));
        p.keys("\n");
    }
}

/// `curl` is a script that writes an archive with the layout of a release. The test runs the printed commands unchanged.
#[test]
#[ignore = "make test-all: slow"]
fn printed_commands_get_an_etcd_for_the_lab() {
    let (_reservation, home) = (reserve_blocking(1), tempfile::tempdir().unwrap());
    let (cache, found) = (home.path().join("my cache"), binaries(NEWEST));
    let without_etcd = [("ETCDTOP_CACHE", cache.to_str().unwrap()), ("PATH", home.path().to_str().unwrap())];
    let output = lab(&["--no-dashboard"]).envs(without_etcd).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    let (_, commands) = error.split_once("They need no root:").expect(&error);
    let url = commands.split_whitespace().find(|word| word.starts_with("https://")).unwrap();
    let release = url.rsplit('/').next().unwrap().strip_suffix(".tar.gz").unwrap();
    assert!(url.contains(&format!("/releases/download/v{0}/etcd-v{0}-linux-", found.version)), "{url}");
    symlink(found.etcd.parent().unwrap(), home.path().join(release)).unwrap();
    let curl = home.path().join("curl");
    fs::write(&curl, format!("#!/bin/sh\ntar -ch {release} | gzip -1\n")).unwrap();
    fs::set_permissions(&curl, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", home.path().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    assert!(shell.args(["-ec", commands]).env("PATH", path).current_dir(&home).status().unwrap().success());
    let mut p = Pty::with_env(80, 24, &["lab", "--members=1"], &without_etcd);
    p.wait_healthy(1);
    p.keys("q");
    assert!(p.exit().success());
}

/// Returns the file of a source in the module cache of Go.
fn download(source: &CodeSource) -> PathBuf {
    let (name, _, tag) = source.repository;
    let nested = ["server", "api", "client/v3", "client/pkg", "etcdctl", "etcdutl", "pkg"];
    let directory = nested.into_iter().find(|d| name == "etcd" && source.path.starts_with(&format!("{d}/")));
    let module = match (name, directory) {
        (_, Some(directory)) => format!("go.etcd.io/etcd/{}/v3", directory.trim_end_matches("/v3")),
        ("raft", _) => "go.etcd.io/raft/v3".into(),
        ("bbolt", _) => "go.etcd.io/bbolt".into(),
        ("kubernetes", _) => "k8s.io/apiserver".into(),
        _ => panic!("{source:?} is in no module"),
    };
    let mut go = Command::new("go");
    go.args(["mod", "download", "-json", &format!("{module}@{tag}")]).current_dir(std::env::temp_dir());
    let report: serde_json::Value = serde_json::from_slice(&go.output().unwrap().stdout).unwrap();
    let root = report["Dir"].as_str().unwrap_or_else(|| panic!("{report}"));
    Path::new(root).join(&source.path[directory.map_or(0, |directory| directory.len() + 1)..])
}

#[test]
#[ignore = "make test-all: downloads the source of etcd"]
fn each_source_of_a_debrief_names_a_real_line() {
    for source in TABLE.iter().flat_map(|s| &s.texts.debrief).flat_map(|paragraph| &paragraph.sources) {
        if let Some(code) = CodeSource::parse(source) {
            let text = fs::read_to_string(download(&code)).expect(source);
            assert!(text.lines().nth(code.line - 1).is_some_and(|line| line.contains(code.word)), "{source}");
        } else {
            let page = source.strip_prefix("etcdtop/").expect(source);
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(page).is_file(), "{source}");
        }
    }
}
