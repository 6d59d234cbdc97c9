//! Compares the snapshot commands with etcdutl, on snapshots of real clusters.

use std::path::Path;
use std::process::Command;

use etcdtop::host::binaries::TESTED_VERSIONS;
use etcdtop::sandbox::SandboxOptions;
use serde_json::{Value, json};

use crate::common::run::{json as stdout_json, run};
use crate::support::cluster::{NEWEST, TestCluster, binaries};

/// The output of `etcdutl snapshot status`. etcd 3.4 has the command in etcdctl.
fn etcdutl_status(version: &str, file: &Path) -> Value {
    let binaries = binaries(version);
    let program =
        if version == "3.4" { binaries.etcdctl.clone() } else { binaries.etcdctl.with_file_name("etcdutl") };
    let output = Command::new(program)
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "status", "-w", "json"])
        .arg(file)
        .output()
        .unwrap();
    assert!(output.status.success(), "{version}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Compares the status with these versions of etcdutl, runs a restore drill and verifies the file. Returns the status.
fn check_snapshot(file: &Path, versions: &[&str], what: &str) -> Value {
    let path = file.to_str().unwrap();
    let status = stdout_json(&run(&["snapshot", "status", path, "-o", "json"]));
    for &version in versions {
        let expected = etcdutl_status(version, file);
        let keys = if matches!(version, "3.4" | "3.5") { "totalEntries" } else { "totalKey" };
        let fields =
            [("hash", "hash"), ("revision", "revision"), ("totalSize", "totalSize"), (keys, "totalKey")];
        for (our, their) in fields {
            assert_eq!(
                status[our], expected[their],
                "{what}: {our} of etcdutl {version}: {status} {expected}"
            );
        }
        if let Some(version) = expected.get("version") {
            assert_eq!(&status["version"], version, "{what}");
        }
    }
    let drilled = stdout_json(&run(&["snapshot", "drill", path, "-o", "json"]));
    // The revision of an empty store is 1.
    let revision = status["revision"].as_i64().unwrap().max(1);
    assert_eq!((&drilled["revision"], &drilled["keys"]), (&json!(revision), &status["totalKey"]), "{what}");
    let verified = stdout_json(&run(&["snapshot", "verify", path, "-o", "json"]));
    assert_eq!((&verified["valid"], &verified["damages"]), (&json!(true), &json!([])), "{what}");
    assert_eq!(verified["status"], status, "{what}");
    status
}

async fn check_release(version: &str) {
    let cluster = TestCluster::start(SandboxOptions {
        members: 1,
        version: Some(version.into()),
        ..SandboxOptions::default()
    })
    .await;
    let directory = tempfile::tempdir().unwrap();
    let save = |name: &str, user: &[&str]| {
        let file = directory.path().join(name);
        let mut args = vec!["snapshot", "save", file.to_str().unwrap()];
        args.extend(user);
        cluster.etcdctl(&args);
        file
    };
    check_snapshot(&save("empty.db", &[]), &TESTED_VERSIONS, &format!("{version}, empty"));
    // Many revisions, tombstones, a key that was deleted and created again, leases, values of all sizes, unusual keys.
    let puts: Vec<_> = (0..120).map(|i| format!("put /registry/pods/default/p{i} \"{i}\"")).collect();
    for _ in 0..20 {
        cluster.etcdctl_with(&["txn"], &format!("\n{}\n\n\n", puts.join("\n")));
    }
    cluster.etcdctl(&["del", "/registry/pods/default/p1", "/registry/pods/default/p3"]);
    cluster.etcdctl(&["put", "/registry/pods/default/p2", "again"]);
    let lease = cluster.etcdctl(&["lease", "grant", "600"]);
    let lease = lease.split_whitespace().nth(1).unwrap();
    cluster.etcdctl(&["put", "--lease", lease, "leased", "x"]);
    cluster.etcdctl(&["put", "size-0", ""]);
    for size in [1, 4_000, 4_096, 70_000, 1_000_000] {
        cluster.etcdctl_with(&["put", &format!("size-{size}")], &"v".repeat(size));
    }
    cluster.etcdctl_with(&["put", "\u{1}\u{7f}\u{202e}key"], "x");
    let status = check_snapshot(&save("full.db", &[]), &TESTED_VERSIONS, &format!("{version}, full"));
    assert!(status["totalKey"].as_u64() < status["totalEntries"].as_u64(), "{status}");
    cluster.etcdctl(&["compact", "15"]);
    check_snapshot(&save("compacted.db", &[]), &TESTED_VERSIONS, &format!("{version}, compacted"));
    cluster.etcdctl(&["del", "", "--from-key"]);
    check_snapshot(
        &save("deleted.db", &[]),
        &TESTED_VERSIONS,
        &format!("{version}, every key deleted after the compaction"),
    );
    cluster.etcdctl(&["put", "/a", "b"]);
    fill_all_buckets(&cluster).await;
    for args in [&["user", "add", "root:pw"][..], &["role", "add", "r"], &["auth", "enable"]] {
        if args[0] == "auth" {
            if version == "3.4" {
                cluster.etcdctl(&["role", "add", "root"]);
            }
            cluster.etcdctl(&["user", "grant-role", "root", "root"]);
        }
        cluster.etcdctl(args);
    }
    check_snapshot(&save("auth.db", &["--user", "root:pw"]), &TESTED_VERSIONS, &format!("{version}, auth"));
    // The db file of a running member has no checksum.
    let raw = cluster.directory().join("m1/member/snap/db");
    let copy = directory.path().join("raw");
    std::fs::copy(&raw, &copy).unwrap();
    let shown = run(&["snapshot", "status", copy.to_str().unwrap()]);
    assert!(shown.all().contains("raw db file, no checksum"), "{}", shown.all());
    let shown = run(&["snapshot", "verify", copy.to_str().unwrap(), "--raw"]);
    assert!(shown.code == 0 && shown.all().contains("no checksum, so this is a member"), "{}", shown.all());
}

/// Writes several pages of leases and roles, and adds and removes a member.
async fn fill_all_buckets(cluster: &TestCluster) {
    let mut client = etcd_client::Client::connect([cluster.endpoints_text()], None).await.unwrap();
    for i in 0..400 {
        client.lease_grant(3_600 + i, None).await.unwrap();
        client.role_add(format!("role-{i}-with-a-name-as-long-as-those-of-teams-are")).await.unwrap();
    }
    let learner = cluster.etcdctl(&["member", "add", "once", "--learner", "--peer-urls=http://127.0.0.1:1"]);
    let id = learner.split_whitespace().nth(1).unwrap();
    cluster.etcdctl(&["member", "remove", id]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn status_of_3_4_snapshots_is_the_same_as_of_etcdutl() {
    check_release("3.4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn status_of_3_5_snapshots_is_the_same_as_of_etcdutl() {
    check_release("3.5").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn status_of_3_6_snapshots_is_the_same_as_of_etcdutl() {
    check_release("3.6").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn status_of_3_7_snapshots_is_the_same_as_of_etcdutl() {
    check_release("3.7").await;
}

#[test]
fn damaged_file_exits_1_and_names_the_page() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.db");
    let original = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/snapshot-3.6.db")).unwrap();
    let mut bytes = original.clone();
    bytes[5 * 4096] ^= 1;
    std::fs::write(&file, &bytes).unwrap();
    for command in ["status", "verify"] {
        let output = run(&["snapshot", command, file.to_str().unwrap()]);
        assert_eq!(output.code, 1, "{}", output.all());
        assert!(output.all().contains("page: page 5: its header says page 4"), "{}", output.all());
    }
    std::fs::write(&file, &original[..original.len() / 2]).unwrap();
    let output = run(&["snapshot", "verify", file.to_str().unwrap()]);
    assert!(output.code == 1 && output.all().contains("the file is incomplete"), "{}", output.all());
    let output = run(&["snapshot", "verify", "/nonexistent/x.db"]);
    assert!(output.code == 1 && output.all().contains("/nonexistent/x.db: No such file"), "{}", output.all());
}

#[test]
fn status_exits_1_if_only_the_checksum_shows_the_damage() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.db");
    let status = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        run(&["snapshot", "status", file.to_str().unwrap()]).code
    };
    let mut bytes =
        std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/snapshot-3.6.db")).unwrap();
    assert_eq!(status(&bytes), 0);
    // The rest of a meta page is unused.
    bytes[4095] ^= 1;
    assert_eq!(status(&bytes), 1);
    assert_eq!(status(&bytes[..bytes.len() - 32]), 0, "a db without a checksum");
}

#[tokio::test(flavor = "multi_thread")]
async fn inspect_estimates_size_after_compaction_and_defragmentation() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let directory = tempfile::tempdir().unwrap();
    for round in 0..30 {
        let puts: Vec<_> = (0..120)
            .map(|i| {
                format!(
                    "put /registry/configmaps/ns/c{i} \"{}\"",
                    "x".repeat(100 + (i * 37 + round * 11) % 900)
                )
            })
            .collect();
        cluster.etcdctl_with(&["txn"], &format!("\n{}\n\n\n", puts.join("\n")));
    }
    cluster.etcdctl(&["del", "/registry/configmaps/ns/c1", "/registry/configmaps/ns/c2"]);
    let inspect = |name: &str| {
        let file = directory.path().join(name);
        cluster.etcdctl(&["snapshot", "save", file.to_str().unwrap()]);
        stdout_json(&run(&["snapshot", "inspect", file.to_str().unwrap(), "-o", "json"]))
    };
    let size = |i: &Value| i["size"].as_f64().unwrap();
    let assert_near = |estimate: &Value, actual: f64, what: &str| {
        let estimate = estimate.as_f64().unwrap();
        // The defragmentation itself frees some pages.
        let max_error = actual / 10.0 + 8.0 * 4096.0;
        assert!(
            (estimate - actual).abs() < max_error,
            "size after {what}: estimated {estimate}, actual {actual}"
        );
    };
    let first = inspect("first.db");
    assert_eq!((&first["live_keys"], &first["tombstones"]), (&json!(89), &json!(31)), "{first}");
    assert_eq!(first["prefixes"][0]["prefix"], "configmaps");
    cluster.etcdctl(&["defrag"]);
    let second = inspect("second.db");
    assert_near(&first["after_defragmentation"], size(&second), "a defragmentation");
    let revision = second["revision"].to_string();
    cluster.etcdctl(&["compact", "--physical", &revision]);
    cluster.etcdctl(&["defrag"]);
    let third = inspect("third.db");
    assert_near(&second["after_compaction"], size(&third), "a compaction and a defragmentation");
    assert!(size(&third) < size(&second) / 5.0, "{third}");
    assert_eq!(third["live_keys"], json!(89), "{third}");
}

#[tokio::test(flavor = "multi_thread")]
async fn save_prints_the_path_and_writes_a_metadata_file() {
    let cluster = TestCluster::new().await;
    cluster.etcdctl(&["put", "/a", "b"]);
    let home = tempfile::tempdir().unwrap();
    let text = home.path().display().to_string();
    let env = [("XDG_STATE_HOME", text.as_str()), ("XDG_DATA_HOME", text.as_str())];
    let endpoints = cluster.endpoints_text();
    let save = |args: &[&str]| {
        let mut all = vec!["snapshot", "save", "--endpoints", &endpoints];
        all.extend(args);
        crate::common::run::run_with(&all, &env)
    };
    let output = save(&["--member", "m2"]);
    assert_eq!(output.code, 0, "{}", output.all());
    let file = std::path::PathBuf::from(output.out.trim());
    assert!(file.starts_with(home.path()) && file.exists(), "{}", output.all());
    let metadata: Value =
        serde_json::from_slice(&std::fs::read(etcdtop::snapshot::SnapshotMetadata::path_of(&file)).unwrap())
            .unwrap();
    assert_eq!(
        (&metadata["verified"], metadata["members"].as_array().unwrap().len()),
        (&json!("full"), 3),
        "{metadata}"
    );
    check_snapshot(&file, &[NEWEST], "saved by etcdtop");
    // Errors: an unknown member, a path below a file, a full disk, an unreachable cluster.
    let none = save(&["--member", "m9"]);
    assert!(none.code == 2 && none.err.contains("no member \"m9\": there are m1, m2, m3"), "{}", none.all());
    let bad = save(&[file.join("x.db").to_str().unwrap()]);
    assert!(bad.code == 3 && bad.err.contains("is not a directory"), "{}", bad.all());
    let full = save(&["/proc/x.db"]);
    let reason =
        if rustix::process::geteuid().is_root() { "/proc has 0 B free" } else { "/proc is not writable" };
    assert!(full.code == 3 && full.err.contains(reason), "{}", full.all());
    let unreachable = crate::common::run::run_with(&["snapshot", "save", "--endpoints", "127.0.0.1:1"], &env);
    assert!(unreachable.code == 4 && unreachable.err.contains("no member responds"), "{}", unreachable.all());
}

type FileEdit = Box<dyn Fn(&mut Vec<u8>)>;

/// `docs/guides/snapshots.md` recommends `verify` because of these cases.
#[test]
#[ignore = "make test-all: older etcd"]
fn verify_finds_damage_that_etcdutl_misses() {
    const PAGE: usize = 4096;
    let original = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/snapshot-3.6.db")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.db");
    // Returns the position of an element, and the lengths of its key and value.
    let element = |bytes: &[u8], page: usize, i: usize| {
        let at = page * PAGE + 16 + i * 16;
        let word = |o: usize| u32::from_le_bytes(bytes[at + o..at + o + 4].try_into().unwrap()) as usize;
        (at + word(4), word(8), word(12))
    };
    let leaf = 15;
    let (key, key_len, _) = element(&original, leaf, 0);
    let cases: Vec<(&str, FileEdit, &str)> = vec![
        ("a byte of a value", Box::new(move |b| b[key + key_len + 40] ^= 1), "trailer"),
        (
            "the checksum",
            Box::new(|b| {
                let n = b.len();
                b[n - 1] ^= 1;
            }),
            "trailer",
        ),
        ("a revision's number", Box::new(move |b| b[key + 7] ^= 0x40), "trailer"),
        ("a page's number", Box::new(move |b| b[leaf * PAGE] ^= 1), "page"),
        ("a page's kind", Box::new(move |b| b[leaf * PAGE + 8] = 1), "page"),
        ("a value's length", Box::new(move |b| b[leaf * PAGE + 16 + 12] ^= 2), "trailer"),
        ("cut at a page", Box::new(|b| b.truncate(PAGE * 12)), "size"),
        ("cut in a page", Box::new(|b| b.truncate(PAGE * 12 + 100)), "size"),
        (
            "no checksum",
            Box::new(|b| {
                let n = b.len();
                b.truncate(n - 32);
            }),
            "trailer",
        ),
        ("a meta page", Box::new(|b| b[16 + 20] ^= 1), "meta"),
    ];
    let mut missed = Vec::new();
    for (what, damage, check) in cases {
        let mut bytes = original.clone();
        damage(&mut bytes);
        std::fs::write(&file, &bytes).unwrap();
        let is_found = ["3.5", "3.6", "3.7"].map(|version| {
            let program = binaries(version).etcdutl.unwrap();
            let output = Command::new(program).args(["snapshot", "status"]).arg(&file).output().unwrap();
            !output.status.success()
        });
        let status = run(&["snapshot", "verify", file.to_str().unwrap()]);
        println!(
            "{what}: etcdutl {is_found:?}, verify {}: {}",
            status.code,
            status.all().lines().last().unwrap_or_default()
        );
        if is_found == [false; 3] {
            missed.push(what);
        }
        assert!(status.code == 1 && status.all().contains(&format!("{check}: ")), "{what}: {}", status.all());
    }
    println!("missed by etcdutl: {missed:?}");
    for what in ["a byte of a value", "the checksum", "no checksum"] {
        assert!(missed.contains(&what), "{missed:?}");
    }
}

/// The writes, the restores and the drill use all cores.
mod quiet {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "make test-all: slow"]
    async fn million_changes_are_counted_as_in_etcdutl() {
        const PUTS: usize = 1_000_000;
        let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
        let mut tasks = tokio::task::JoinSet::new();
        for worker in 0..8_usize {
            let endpoint = cluster.endpoints_text();
            tasks.spawn(async move {
                let mut client = etcd_client::Client::connect([endpoint], None).await.unwrap();
                for batch in (worker..PUTS / 100).step_by(8) {
                    let key = |i: usize| format!("/k/{:05}", (batch * 7_919 + i) % 10_000);
                    let puts: Vec<_> =
                        (0..100).map(|i| etcd_client::TxnOp::put(key(i), format!("{batch}"), None)).collect();
                    client.txn(etcd_client::Txn::new().and_then(puts)).await.unwrap();
                }
            });
        }
        while let Some(done) = tasks.join_next().await {
            done.unwrap();
        }
        cluster.etcdctl(&["del", "--prefix", "/k/000"]);
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("million.db");
        cluster.etcdctl(&["snapshot", "save", file.to_str().unwrap()]);
        let status = check_snapshot(&file, &TESTED_VERSIONS, "a million changes");
        assert_eq!(status["totalKey"], json!(9_900), "{status}");
        assert!(status["totalEntries"].as_u64().unwrap() > PUTS as u64, "{status}");
    }
}
