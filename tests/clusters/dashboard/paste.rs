//! Pasted text on a real cluster, and typing through a second terminal.

use crate::common::process::children;
use crate::common::pty::Pty;
use crate::common::pty::shell::{IGNORED, dashboard_in_shell};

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
