//! Snapshots in pipes, compressed, renamed and saved by other tools.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Output;

use etcdtop::snapshot::SnapshotMetadata;
use itertools::Itertools;

use crate::common::bare_command;
use crate::common::fake::{FakeEtcd, FakeReplies};
use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::run::{json, program, run};
use crate::support::cluster::TestCluster;

const FILE: &[u8] = include_bytes!("../../data/snapshot-3.7.db");

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Runs `snapshot save -` without a home directory.
async fn save_to_pipe(endpoints: String) -> Output {
    let mut save = bare_command(program());
    save.args(["snapshot", "save", "-", "--endpoints", &endpoints]).current_dir("/proc");
    tokio::task::spawn_blocking(move || save.output().unwrap()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_from_a_pipe_counts_for_its_cluster_and_is_never_pruned() {
    let (own, other) = (TestCluster::shared_single().await, TestCluster::shared().await);
    let saved = save_to_pipe(own.endpoints_text()).await;
    let message = String::from_utf8_lossy(&saved.stderr);
    assert!(saved.status.success(), "{message}");
    let sum = ring::digest::digest(&ring::digest::SHA256, &saved.stdout);
    assert!(message.contains(&format!("{:02x}", sum.as_ref().iter().format(""))), "{message}");
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("nightly");
    fs::write(&file, gzip(&saved.stdout)).unwrap();
    let part = fs::File::create(directory.path().join("of-etcdctl.db.part")).unwrap();
    part.set_modified(std::time::UNIX_EPOCH).unwrap();
    let snapshot_dir = format!("--snapshot-dir={}", text(directory.path()));
    for (cluster, has_backup) in [(own, true), (other, false)] {
        let host = JobHost::new(cluster.endpoints_text());
        let diagnosis = host.run(&["diagnose", "--for=0s", &snapshot_dir]).await;
        assert_eq!(diagnosis.out.contains("no known snapshot"), !has_backup, "{}", diagnosis.all());
        assert!(!diagnosis.out.contains("not verified"), "{}", diagnosis.all());
    }
    let host = JobHost::new(own.endpoints_text());
    host.expect_exit(0, &["snapshot", "verify", text(&file)]).await;
    host.expect_exit(0, &["snapshot", "save", "--keep-last=1", &snapshot_dir]).await;
    host.expect_exit(0, &["snapshot", "prune", "--keep-last=1", "--yes", &snapshot_dir]).await;
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_with_a_bad_checksum_exits_1_and_is_cut() {
    let mut bytes = FILE.to_vec();
    bytes[10_000] ^= 1;
    let (database, trailer) = bytes.split_at(bytes.len() - 32);
    let snapshot = vec![database.to_vec(), trailer.to_vec()];
    let fake = FakeEtcd::start(FakeReplies { snapshot, ..FakeReplies::single_member() }).await;
    let output = save_to_pipe(fake.address.clone()).await;
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && message.contains("does not match"), "{message}");
    assert!(output.stdout.len() < bytes.len());
}

#[test]
fn snapshot_is_not_mixed_with_messages() {
    let directory = tempfile::tempdir().unwrap();
    for (redirection, code) in
        [(">f 2>&1", 2), (">>f 2>>f", 2), ("2>&1 | cat", 2), ("&>/dev/null", 4), (">f 2>log", 4)]
    {
        let script = format!("set -o pipefail; \"$0\" snapshot save - --endpoints=127.0.0.1:1 {redirection}");
        let mut shell = bare_command("bash");
        shell.args(["-c", &script]).arg(program()).current_dir(&directory);
        assert_eq!(shell.output().unwrap().status.code(), Some(code), "{redirection}");
    }
}

#[test]
fn snapshot_is_not_written_to_a_terminal() {
    let mut p = Pty::with_env(120, 24, &["snapshot", "save", "-", "--endpoints=127.0.0.1:1"], &[]);
    p.wait("standard output is a terminal");
    assert_eq!(p.exit().exit_code(), 2);
}

#[test]
fn every_command_reads_a_compressed_snapshot() {
    let (directory, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let path = directory.path().join("x.db.gz");
    fs::write(&path, gzip(FILE)).unwrap();
    let file = text(&path);
    let expect_success = |args: &[&str]| {
        let output = run(&[&["snapshot"], args].concat());
        assert_eq!(output.code, 0, "{args:?}: {}", output.all());
        output
    };
    for args in
        [&["status", file][..], &["inspect", file], &["diff", file, file], &["drill", text(directory.path())]]
    {
        expect_success(args);
    }
    expect_success(&["copy", file, text(second.path())]);
    assert!(fs::read(second.path().join("x.db.gz")).unwrap() == gzip(FILE));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn snapshot_that_was_renamed_or_compressed_with_its_metadata_file_is_not_damaged() {
    let host = JobHost::new(TestCluster::shared_single().await.endpoints_text());
    let directory = tempfile::tempdir().unwrap();
    let [old, renamed, compressed] = ["a.db", "b", "b.gz"].map(|name| directory.path().join(name));
    let rename = |from: &PathBuf, to: &PathBuf| {
        fs::rename(from, to).unwrap();
        fs::rename(SnapshotMetadata::path_of(from), SnapshotMetadata::path_of(to)).unwrap();
    };
    host.expect_exit(0, &["snapshot", "save", text(&old)]).await;
    rename(&old, &renamed);
    host.expect_exit(0, &["snapshot", "verify", text(&renamed)]).await;
    let listed = host.expect_exit(0, &["snapshot", "list", text(directory.path()), "-o", "json"]).await;
    assert_eq!(json(&listed)[0]["verified"], "full");

    rename(&renamed, &compressed);
    fs::write(&compressed, gzip(&fs::read(&compressed).unwrap())).unwrap();
    host.expect_exit(0, &["snapshot", "verify", text(&compressed)]).await;
    host.expect_exit(0, &["snapshot", "save", text(&old)]).await;
    host.expect_exit(0, &["snapshot", "prune", text(directory.path()), "--keep-last=1", "--yes"]).await;
    assert!(compressed.exists());
}
