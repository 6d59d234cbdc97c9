//! The theme follows the background that the terminal reports.
//!
//! These tests must reply for the terminal within the one second that etcdtop allows.

use crate::common::clock::slow_clock;
use crate::common::pty::Pty;

const QUERY: &str = "\x1b]11;?";
/// As keys, its characters would open screens and plans.
const LIGHT_REPLY: &str = "\x1b]11;rgb:fdfd/f6f6/e3e3\x1b\\";
const LIGHT_BAND: &str = "48;5;254";
const UNREACHABLE: [&str; 2] = ["--endpoints", "127.0.0.1:1"];
const AUTO: (&str, &str) = ("ETCDTOP_THEME", "auto");

fn has_written(p: &Pty, text: &str) -> bool {
    String::from_utf8_lossy(&p.bytes()).contains(text)
}

#[test]
fn first_frame_needs_no_reply_and_a_late_one_changes_only_the_colors() {
    let mut p = Pty::with_env(80, 24, &UNREACHABLE, &[AUTO, slow_clock()]);
    p.wait("UNREACHABLE");
    assert!(has_written(&p, QUERY) && !has_written(&p, LIGHT_BAND));
    p.keys(":the");
    let (start, end) = LIGHT_REPLY.split_at(12);
    p.send(&format!("m{start}"));
    p.send(&format!("{end}e"));
    p.wait(":theme");
    p.wait_for("the light theme", || has_written(&p, LIGHT_BAND).then_some(()));
}

#[test]
fn reply_after_an_early_quit_does_not_reach_the_shell() {
    let script = format!(
        "read start; '{}' {}; echo ended; read -r line; echo \"shell got <$line>\"",
        crate::common::run::program().display(),
        UNREACHABLE.join(" ")
    );
    let mut p = Pty::program(80, 24, "sh", &["-c", &script], &[AUTO, slow_clock()]);
    p.keys("\r");
    p.wait("q quit");
    p.keys("q");
    // A slow link: the reply comes after the key.
    std::thread::sleep(std::time::Duration::from_millis(100));
    p.send(LIGHT_REPLY);
    p.wait("ended");
    p.keys("ls\r");
    p.wait("shell got <ls>");
}

#[test]
fn terminal_is_not_asked_if_its_background_does_not_matter() {
    for env in [[AUTO, ("NO_COLOR", "1")], [AUTO, ("TERM", "linux")], [("ETCDTOP_THEME", "light"); 2]] {
        let p = Pty::with_env(80, 24, &UNREACHABLE, &env);
        p.wait("UNREACHABLE");
        assert!(!has_written(&p, QUERY), "{env:?}");
    }
}
