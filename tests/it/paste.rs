//! Pasted text and fast typing, in a pseudo terminal.

use rustix::process::Signal;

use crate::support::cluster::program;
use crate::support::process::{children, send, wait_until_stopped};
use crate::support::pty::{DETECT_PASTES, Pty};

const IGNORED: &str = "this looks like pasted text and is ignored";

fn dashboard() -> Pty {
    let p = Pty::with_env(80, 24, &["--endpoints", "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"], &[DETECT_PASTES]);
    p.wait("UNREACHABLE");
    p
}

/// The dashboard, and after it a shell that runs what is left of the input.
fn dashboard_in_shell() -> Pty {
    let script =
        format!("{} --read-only --endpoints 127.0.0.1:1; echo the shell reads; exec sh", program().display());
    let p = Pty::program(80, 24, "sh", &["-c", &script], &[DETECT_PASTES]);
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
#[ignore = "make test-guards: slow"]
fn pasted_runbook_reaches_neither_the_dashboard_nor_the_shell() {
    let directory = tempfile::tempdir().unwrap();
    let marker = directory.path().join("deleted");
    let runbook = format!("# check the quota\rtouch {}\r", marker.display());
    // crossterm reads 1 KiB at a time, and the terminal buffers 4 KiB.
    for bytes in [100, 3_000, 20_000] {
        let mut p = dashboard_in_shell();
        p.send(&runbook.repeat(bytes / runbook.len() + 1));
        p.wait(IGNORED);
        // A busy host delivers the text in parts, and the message can be about the first part. A key that directly
        // follows the last part counts as pasted too.
        p.wait_until("the end of the paste", |screen| !screen.contains(IGNORED));
        p.keys("q");
        p.wait("the shell reads");
        p.keys("exit 7\r");
        assert_eq!((p.exit().exit_code(), marker.exists()), (7, false), "{bytes}");
    }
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
        p.wait("Keys (");
        p.send(bytes);
        p.wait_until(expected, |s| s.contains(expected) && !s.contains("Keys ("));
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

/// Otherwise a delayed etcdtop reads the last letter and the Enter key together, and treats them as a paste.
#[test]
#[ignore = "make test-all: script"]
fn typing_waits_for_a_slow_reader_in_a_second_terminal() {
    let slow_reader = "stty raw; echo ready; sleep 0.5; exec cat";
    let mut p = Pty::program(80, 24, "script", &["-q", "-c", slow_reader, "/dev/null"], &[]);
    p.wait("ready");
    p.keys("x");
    let reader = children(p.pid())[0];
    assert_eq!(std::fs::read_to_string(format!("/proc/{reader}/comm")).unwrap(), "cat\n");
}
