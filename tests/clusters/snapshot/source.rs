//! The member that sends a snapshot: one that the user has named, and one without a leader.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::{SavedSnapshot, SnapshotMetadata, list};
use itertools::Itertools;

use crate::common::job::JobHost;
use crate::common::run::{program, run, run_successfully, run_with};
use crate::common::{clean_command, wait_for, wait_timeout};
use crate::support::cluster::{TestCluster, fast_election_args};

async fn start() -> TestCluster {
    TestCluster::start(SandboxOptions { extra_args: fast_election_args(), ..SandboxOptions::default() }).await
}

fn endpoint(cluster: &TestCluster, index: usize) -> String {
    cluster.members()[index].client.raw().to_owned()
}

/// Runs etcdctl on one member until it succeeds.
fn etcdctl(cluster: &TestCluster, index: usize, args: &[&str]) -> String {
    wait_for(args[0], || {
        let mut command = Command::new(&cluster.binaries().etcdctl);
        let output = command.args(["--endpoints", &endpoint(cluster, index)]).args(args).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
}

fn wait_for_no_leader(cluster: &TestCluster, index: usize) {
    wait_for("the loss of the leader", || {
        etcdctl(cluster, index, &["endpoint", "status", "-w", "json"]).contains("no leader").then_some(())
    });
}

fn has_key(file: &Path, key: &str) -> bool {
    run(&["snapshot", "get", file.to_str().unwrap(), key, "--metadata"]).code == 0
}

#[tokio::test(flavor = "multi_thread")]
async fn named_member_is_saved_with_the_writes_that_only_it_has() {
    let mut cluster = start().await;
    let home = tempfile::tempdir().unwrap();
    let file = |name: &str| home.path().join(name).display().to_string();
    for name in ["common", "only-m3"] {
        etcdctl(&cluster, 0, &["put", name, "x"]);
        etcdctl(&cluster, 0, &["snapshot", "save", &file(name)]);
    }
    (0..3).for_each(|index| cluster.kill(index));
    for (index, name) in ["common", "common", "only-m3"].into_iter().enumerate() {
        cluster.delete_data(index).unwrap();
        let mut restore = Command::new(cluster.binaries().etcdutl.as_ref().unwrap());
        restore.args(["snapshot", "restore", &file(name)]).args(cluster.members()[index].restore_flags());
        run_successfully(&mut restore);
        cluster.restart(index).unwrap();
    }
    cluster.wait_ready(wait_timeout()).await.unwrap();
    cluster.leader();

    for (index, has_writes) in [(0, false), (1, false), (2, true)] {
        let job = JobHost::new(endpoint(&cluster, index));
        let saved = PathBuf::from(job.expect_exit(0, &["snapshot", "save"]).await.out.trim());
        assert_eq!(has_key(&saved, "only-m3"), has_writes);
        let metadata = SnapshotMetadata::read_valid(&saved).unwrap();
        let source = metadata.members.iter().find(|m| m.id == Some(metadata.taken_from)).unwrap();
        assert_eq!(source.name, cluster.members()[index].name);
    }
    let variables = [("ETCDCTL_ENDPOINTS", &*endpoint(&cluster, 2)), ("XDG_STATE_HOME", &file("state"))];
    assert_eq!(run_with(&["snapshot", "save", &file("m3.db")], &variables).code, 0);
    assert!(has_key(file("m3.db").as_ref(), "only-m3"));
}

fn snapshots(directory: &Path) -> Vec<SavedSnapshot> {
    list(directory).unwrap().snapshots
}

fn has_no_leader(saved: &SavedSnapshot) -> bool {
    saved.metadata.as_ref().unwrap().has_no_leader
}

fn snapshot_metrics(file: &Path) -> Vec<String> {
    let text = fs::read_to_string(file).unwrap();
    let lines = text.lines().filter(|l| l.starts_with("etcdtop_snapshot_") || l.starts_with("etcdtop_last_"));
    lines.map(String::from).sorted().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn snapshot_without_a_leader_is_kept_and_copied_but_is_no_new_backup() {
    let mut cluster = start().await;
    let job = JobHost::new(cluster.endpoints_text());
    let [directory, copies, metrics] = ["b/", "copies", "a.prom"].map(|name| job.directory().join(name));
    fs::create_dir(&copies).unwrap();
    let [a, b, c] = [&directory, &copies, &metrics].map(|path| path.to_str().unwrap());
    let nightly =
        ["snapshot", "save", a, "--copy-to", b, "--metrics-file", c, "--keep-last=1", "--timeout=20s"];
    etcdctl(&cluster, 0, &["put", "old", "x"]);
    cluster.wait_for_followers();
    job.expect_exit(0, &nightly).await;

    // m1 hangs, and must not get the next writes from its sockets. The others compact all that it has.
    cluster.suspend(0).unwrap();
    for index in [1, 2] {
        cluster.kill(index);
        cluster.restart(index).unwrap();
    }
    for key in ["new", "old", "old"] {
        etcdctl(&cluster, 1, &["put", key, "y"]);
    }
    let read: serde_json::Value =
        serde_json::from_str(&etcdctl(&cluster, 1, &["get", "old", "-w", "json"])).unwrap();
    etcdctl(&cluster, 1, &["compact", "--physical", &read["header"]["revision"].to_string()]);
    job.expect_exit(0, &[&nightly[..8], &["--member=m2"]].concat()).await;
    let fixed = job.directory().join("prod.db");
    job.expect_exit(0, &["snapshot", "save", fixed.to_str().unwrap(), "--member=m2"]).await;
    let (good, good_metrics) = (snapshots(&directory), snapshot_metrics(&metrics));
    assert_eq!((good.len(), good_metrics.len()), (2, 6));
    cluster.kill(1);
    cluster.kill(2);
    cluster.resume(0).unwrap();
    wait_for_no_leader(&cluster, 0);

    for night in 1..=3 {
        let output = job.expect_exit(1, &nightly).await;
        let file = PathBuf::from(output.out.trim());
        assert!(!has_key(&file, "new") && has_key(&copies.join(file.file_name().unwrap()), "old"));
        assert!(!output.err.contains("failed"), "{}", output.err);
        assert_eq!(snapshot_metrics(&metrics), good_metrics);
        let (stale, others): (Vec<_>, Vec<_>) = snapshots(&directory).into_iter().partition(has_no_leader);
        assert_eq!((stale.len(), others), (night.min(2), good.clone()));
    }
    let output = job.expect_exit(1, &["snapshot", "save", fixed.to_str().unwrap(), "--timeout=20s"]).await;
    assert!(has_key(&fixed, "new") && has_key(output.out.trim().as_ref(), "old"), "{}", output.all());
    let drilled = job.expect_exit(0, &["snapshot", "drill", job.directory().to_str().unwrap()]).await;
    assert!(drilled.err.contains("/prod.db: "), "{}", drilled.all());
    let piped = clean_command(program())
        .args(["snapshot", "save", "-", "--timeout=20s", "--endpoints", &endpoint(&cluster, 0)])
        .output()
        .unwrap();
    fs::write(job.directory().join("piped.db"), piped.stdout).unwrap();
    assert!(piped.status.code() == Some(1) && has_key(&job.directory().join("piped.db"), "old"));

    job.expect_exit(0, &["snapshot", "prune", a, "--keep-last=2", "--yes"]).await;
    assert_eq!(snapshots(&directory).into_iter().filter(|s| !has_no_leader(s)).collect_vec(), good);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn save_waits_out_an_election() {
    let cluster = start().await;
    etcdctl(&cluster, 0, &["put", "key", "x"]);
    cluster.suspend(1).unwrap();
    cluster.suspend(2).unwrap();
    wait_for_no_leader(&cluster, 0);
    let home = tempfile::tempdir().unwrap();
    let mut command = clean_command(program());
    command.args(["snapshot", "save", "--endpoints", &endpoint(&cluster, 0)]).arg(home.path());
    let mut save = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(save.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.trim_start().starts_with("waiting")));
    cluster.resume(1).unwrap();
    cluster.resume(2).unwrap();
    let rest = lines.join("\n");
    assert!(save.wait().unwrap().success(), "{rest}");
    assert_eq!(snapshots(home.path()).iter().map(has_no_leader).collect_vec(), [false]);
}
