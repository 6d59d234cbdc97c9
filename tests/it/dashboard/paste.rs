//! Pasted text and fast typing, in a pseudo terminal.

use rustix::process::Signal;

use crate::common::process::{children, send, wait_until_stopped};
use crate::common::pty::shell::{IGNORED, dashboard_in_shell};
use crate::common::pty::{DETECT_PASTES, Pty};
use crate::common::screen::HELP;

fn dashboard() -> Pty {
    let p = Pty::with_env(80, 24, &["--endpoints", "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"], &[DETECT_PASTES]);
    p.wait("UNREACHABLE");
    p
}

#[test]
fn bracketed_paste_runs_no_command() {
    let mut p = dashboard();
    p.send("\x1b[200~q\nq\x1b[201~");
    p.wait(IGNORED);
    p.keys(":");
    p.send("\x1b[200~theme\n\x1b[201~");
    p.wait(":theme");
    p.keys("\r");
    p.wait("theme light");
    p.keys("q");
    assert!(p.exit().success());
}

#[test]
fn input_that_is_pending_at_the_exit_is_discarded() {
    let mut p = dashboard_in_shell();
    let etcdtop = children(p.pid())[0];
    send(etcdtop, Signal::STOP);
    wait_until_stopped(etcdtop);
    // crossterm reads 1 KiB at a time.
    p.send(&"exit 9\n".repeat(500));
    send(etcdtop, Signal::TERM);
    send(etcdtop, Signal::CONT);
    p.wait("the shell reads");
    p.keys("exit 7\r");
    assert_eq!(p.exit().exit_code(), 7);
}

#[test]
fn escape_and_the_next_key_in_one_write_are_two_keys() {
    let mut p = dashboard();
    for (bytes, expected) in [("\x1b\x1b[B", "▸127.0.0.1:2"), ("\x1b3", "unknown: no member responds")] {
        p.keys("?");
        p.wait(HELP);
        p.send(bytes);
        p.wait_until(expected, |s| s.contains(expected) && !s.contains(HELP));
    }
    p.send("\x1bq");
    assert!(p.exit().success());
}

#[test]
fn held_keys_and_fast_typing_over_a_slow_link_work() {
    let mut p = dashboard();
    for (bytes, expected) in [
        ("\x1b[B".repeat(50), "▸127.0.0.1:3"),
        ("k".repeat(50), "▸127.0.0.1:1"),
        (":theme\r".into(), "theme light"),
    ] {
        p.send(&bytes);
        p.wait(expected);
    }
}
