//! The dashboard from its start to its end, on a lab and on a real cluster.

use rustix::process::Signal;

use crate::common::process::{is_alive, members, send};
use crate::common::pty::Pty;
use crate::common::screen::pane_text;
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::TestCluster;
use crate::support::wrapped_etcd::WrappedEtcd;

fn lab_directories(pid: i32) -> usize {
    let is_owned = |path: std::path::PathBuf| {
        std::fs::read_to_string(path.join("lock")).is_ok_and(|text| text.trim() == pid.to_string())
    };
    std::fs::read_dir(etcdtop::sandbox::temp_dir()).unwrap().flatten().filter(|e| is_owned(e.path())).count()
}

#[test]
fn lab_shows_a_cluster_and_removes_it_on_quit() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::stable();
    let home = tempfile::tempdir().unwrap();
    let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
    let mut p = etcd.pty(120, 40, &["lab", "--load", "light"], &env);
    let screen = p.wait("HEALTHY");
    assert!(
        screen.contains("LAB") && screen.contains("3 of 3 members healthy, tolerates 1 failure"),
        "{screen}"
    );
    let members = members(p.pid());
    assert_eq!(members.len(), 3);
    assert_eq!(lab_directories(p.pid()), 1);
    send(members[1], Signal::STOP);
    p.wait("DEGRADED");
    p.wait("accepts TCP, no response for");
    // Keys still work while a member hangs.
    p.keys("2VV");
    p.wait("Signals  since start");
    // A click on the first tab.
    p.keys(":mouse\r");
    p.keys("\x1b[<0;5;39M\x1b[<0;5;39m");
    p.wait_until("no alarms", |s| pane_text(s, "Alarms") == "✓ none");
    send(members[2], Signal::KILL);
    p.wait("quorum lost: 1 of 3 voters responds");
    send(members[1], Signal::CONT);
    p.wait_until("two healthy members", |s| s.contains("DEGRADED") && s.contains("2 of 3 members"));
    p.keys("4VV");
    let timeline =
        p.wait_until("the timeline", |s| s.contains("only etcdtop") && s.contains("QUORUM LOST: 1 of 3"));
    let was_hung =
        timeline.contains("not respond (before: ok)") || timeline.contains("not respond (before: slow)");
    assert!(was_hung && timeline.contains("refuses connections"), "{timeline}");
    let pid = p.pid();
    p.keys("q");
    assert!(p.exit().success());
    assert!(p.is_restored(), "{}", p.screen());
    assert!(members.iter().all(|m| !is_alive(*m)), "a member is still running");
    assert_eq!(lab_directories(pid), 0, "the temporary directory is left");
    assert!(!home.path().join("etcdtop/recordings").exists(), "the outage of a lab is saved");
}

#[test]
#[ignore = "make test-all: slow"]
fn earlier_time_of_a_live_cluster_can_be_shown() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(TestCluster::new());
    let mut p = Pty::etcdtop(120, 40, &["--endpoints", &cluster.endpoints_text()]);
    p.wait("HEALTHY");
    let hung = cluster.follower();
    cluster.suspend(hung).unwrap();
    // A finding that has just begun is on screen already.
    p.wait_until("a member that hangs for some seconds", |s| {
        (4..60).any(|n| s.contains(&format!("timeout {n} s")))
    });
    let is_earlier = |screen: &str| screen.lines().next().is_some_and(|l| l.contains(" ago "));
    // On the host, the evidence is the log. An event in it leads to its time.
    p.keys("f");
    p.wait("Log  warnings and events");
    p.keys("/not respond (before\r\r");
    p.wait_until("the member when it began to hang", |s| s.contains("DEGRADED") && is_earlier(s));
    // On a busy machine, the previous event can be about a slow member.
    p.repeat_until("[1", "the time before", |s| s.contains("HEALTHY") && is_earlier(s));
    p.keys("c");
    p.wait("press space to return to the current time first");
    p.keys(" ");
    p.wait_until("the current time", |s| s.contains("DEGRADED") && !is_earlier(s));
    cluster.resume(hung).unwrap();
    p.keys("q");
    assert!(p.exit().success());
}
