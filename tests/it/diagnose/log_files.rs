//! `diagnose --log` with logs as users have them.

use std::fs;
use std::io::Write;
use std::process::Stdio;

use etcdtop::model::log::Cause;
use flate2::write::GzEncoder;
use itertools::Itertools;

use crate::common::bare_command;
use crate::common::run::{json, program, run};

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/logs");

fn sample(name: &str) -> String {
    format!("{SAMPLES}/{name}.log")
}

#[test]
fn each_sample_names_its_cause_first_and_once() {
    let samples = [
        ("bitnami-headless", 2, "headless service"),
        ("compose-permission", 2, "may not use one of its files"),
        ("cri-no-quorum", 2, "no leader"),
        ("cri-sigterm", 1, "stopped by a signal again and again"),
        ("cri-tocommit", 2, "older than the cluster remembers"),
        ("db-freepages-34", 2, "db is damaged"),
        ("docker-json-port", 2, "ports is in use"),
        ("journal-34-address", 2, "does not have its address"),
        ("journal-cut-by-pager", 2, "WAL is damaged"),
        ("k3s-nospace", 2, "quota"),
        ("k3s-own-certificate-expired", 2, "own certificate has expired"),
        ("k3s-slow-fsync", 1, "disk is slow"),
        ("late-heartbeats", 1, "heartbeats late"),
        ("peer-certificate-copied-34", 2, "lacks its address"),
        ("peer-certificate-expired-34", 2, "certificate of another member is not valid"),
        ("rke2-not-a-member", 2, "differs from the member list"),
        ("stern-removed", 2, "was removed from the cluster"),
        ("stranger-cluster-id", 1, "member of another cluster"),
        ("upgrade-v2-wal", 2, "v2 API"),
        ("wal-torn-355", 2, "half written"),
    ];
    for (name, code, cause) in samples {
        let output = run(&["diagnose", "-o", "json", "--log", &sample(name)]);
        let report = json(&output);
        let lines = report["findings"].as_array().unwrap().iter().map(|f| f["line"].as_str().unwrap());
        let is_named = lines.positions(|line| line.contains(cause)).eq([0]);
        assert!(is_named && output.code == code, "{name}: {}", output.all());
    }
    let healthy = run(&["diagnose", "--log", &sample("healthy-start")]);
    let expected =
        "etcd: read 5 lines, 2026-03-09 10:15:00 to 10:20:00 UTC\nno findings at the end of the log\n";
    assert_eq!((healthy.code, healthy.out.as_str()), (0, expected));
    let other = run(&["diagnose", "--log", &format!("{SAMPLES}/README.md")]);
    assert!(other.code == 3 && other.err.contains("no line of etcd"), "{}", other.all());
    assert_eq!(fs::read_dir(SAMPLES).unwrap().count(), samples.len() + 2);
}

#[test]
fn old_trouble_in_a_compressed_pipe_is_named_as_earlier() {
    let mut command = bare_command(program());
    command.args(["diagnose", "--config", "/dev/null", "--log", "-"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let read = |name| fs::read_to_string(sample(name)).unwrap();
    let log = read("late-heartbeats") + &read("healthy-start").replace("03-09", "03-10");
    GzEncoder::new(child.stdin.take().unwrap(), flate2::Compression::fast())
        .write_all(log.as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    let out = String::from_utf8(output.stdout).unwrap();
    let earlier = format!("earlier: {} (6 lines, up to 1.2 s", Cause::LateHeartbeats.row().text);
    assert!(output.status.success() && out.contains(&earlier), "{out}");
}

#[test]
fn files_of_other_members_are_judged_but_not_rotated_ones() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let healthy = fs::read_to_string(sample("healthy-start")).unwrap();
    fs::write(path("m1.log"), healthy.replace("03-09", "03-10")).unwrap();
    for (name, code) in [("m1.log.1", 0), ("m2.log", 2)] {
        fs::copy(sample("docker-json-port"), path(name)).unwrap();
        let output = run(&["diagnose", "--log", &path("m1.log"), &path(name)]);
        assert!(output.code == code && output.out.contains("ports is in use"), "{}", output.all());
    }
}

#[test]
fn last_errors_are_quoted_also_without_a_finding() {
    const ERROR: &str = "etcdserver: too many learner members in cluster";
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.log").display().to_string();
    let healthy = fs::read_to_string(sample("healthy-start")).unwrap();
    let zap = |fields: &str| format!(r#"{{"level":"warn","ts":"2026-03-09T10:21:00.000Z",{fields}}}"#);
    let older = (b'a'..=b'z').map(|c| zap(&format!(r#""msg":"odd {}""#, char::from(c)))).join("\n");
    for line in [
        zap(&format!(r#""msg":"failed to add a member","error":"{ERROR}""#)),
        zap(&format!(r#""logger":"etcd-client","msg":"a new message","error":"{ERROR}""#)),
        format!(r#"time="2026-03-09T10:21:00Z" level=error msg="a new message: {ERROR}""#),
        format!("2026-03-09 10:21:00.000000 E | {ERROR}"),
    ] {
        fs::write(&path, format!("{healthy}{older}\n{line}\n{line}\n")).unwrap();
        let report = json(&run(&["diagnose", "-o", "json", "--log", &path]));
        let evidence = report["evidence"].as_array().unwrap();
        let quotes = evidence.iter().positions(|text| text.as_str().unwrap().contains(ERROR)).collect_vec();
        assert_eq!((quotes, evidence.len()), (vec![4], 5), "{line}: {report:#}");
    }
}
