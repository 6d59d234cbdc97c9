//! Tests of the service, files and links of this host's member, and of the verdict.

mod clients;
mod files;
mod links;
mod service;
mod verdicts;

use itertools::Itertools;

use crate::host::Host;
use crate::wait_for;

/// Waits for a diagnosis with all `wanted` texts, which must have no `unwanted` one. Spaces and line breaks count as one space.
#[track_caller]
fn expect_report(host: &Host, wanted: &[&str], unwanted: &[&str]) {
    let report = wait_for(&wanted.join(", "), || {
        let report = host.try_run("etcdtop diagnose --for 0s 2>&1").out;
        let line = report.split_whitespace().join(" ");
        if wanted.iter().all(|text| line.contains(text)) { Ok(line) } else { Err(report) }
    });
    expect_none_of(&report, unwanted);
}

#[track_caller]
fn expect_none_of(out: &str, texts: &[&str]) {
    for text in texts {
        assert!(!out.contains(text), "{text:?} in {out}");
    }
}
