//! Runs the reader in `docs/reference/recording-format.md`.

use std::process::Command;

use etcdtop::recording::Recording;

use crate::common::recordings::{STORED, views};

#[test]
#[ignore = "make test-all: python3"]
fn python_reader_in_the_documentation_reads_a_recording() {
    let docs =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/recording-format.md"))
            .unwrap();
    let code = docs.split("```python\n").nth(1).unwrap().split("```").next().unwrap();
    let output = Command::new("python3").args(["-c", code, STORED]).output();
    let output = output.expect("python3 is missing: install it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8(output.stdout).unwrap();
    let recording = Recording::open(STORED.as_ref()).unwrap();
    let lines: Vec<_> = printed.lines().collect();
    assert_eq!(lines.len(), views(&recording).len(), "one line for each view:\n{printed}");
    let last = views(&recording).last().unwrap().revision.unwrap();
    assert!(lines.last().unwrap().contains(&format!("revision {}", last.0)), "{printed}");
}
