//! `get` and `snapshot get` on real clusters, with values that a real API server wrote.

use etcdtop::protobuf::{bytes_field, varint_field};
use etcdtop::sandbox::SandboxOptions;
use tokio::time::{Duration, Instant, sleep};

use super::kubernetes_objects::{ENCRYPTED_KIND, read_with_kubectl, real_object};
use crate::common::pty::Pty;
use crate::common::run::{RunOutput, json, program, run};
use crate::common::{clean_command, wait_for, wait_timeout};
use crate::support::cluster::{TestCluster, fast_election_args};
use crate::support::writes::client;

/// Repeats the put if a slow disk makes it fail. Returns its revision.
pub async fn put(cluster: &TestCluster, key: &str, value: &[u8]) -> i64 {
    let deadline = Instant::now() + wait_timeout();
    loop {
        match client(cluster).await.put(key, value, None).await {
            Ok(response) => return response.header().unwrap().revision(),
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(Duration::from_millis(200)).await;
    }
}

async fn start() -> TestCluster {
    let extra_args = vec!["--max-request-bytes=8000000".into()];
    TestCluster::start(SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() }).await
}

pub fn get(cluster: &TestCluster, args: &[&str]) -> RunOutput {
    let endpoints = cluster.endpoints_text();
    let args = [&["get", "--command-timeout=60s", "--endpoints", &endpoints], args].concat();
    wait_for("a member that responds", || Some(run(&args)).filter(|output| output.code != 4))
}

#[track_caller]
pub fn assert_fails(output: &RunOutput, code: i32, message: &str) {
    assert!(output.code == code && output.out.is_empty() && output.err.contains(message), "{}", output.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_printed_only_on_request_and_only_completely() {
    let cluster = start().await;
    let get = |args: &[&str]| get(&cluster, args);
    let [secret, encrypted, pod] = ["Secret", ENCRYPTED_KIND, "Pod"].map(real_object);
    for object in [&secret, &encrypted, &pod] {
        put(&cluster, &object.key, &object.value).await;
    }
    for format in ["table", "json"] {
        let text = get(&[&secret.key, "-o", format]).all();
        assert!(
            text.contains("creator") && !text.contains("hunter2") && !text.contains("aHVudGVy"),
            "{text}"
        );
    }
    assert!(get(&[&pod.key]).out.contains("--value"));
    put(&cluster, "copy", &secret.value).await;
    put(&cluster, "/registry/secrets/shop/cut", &secret.value[..100]).await;
    for (key, form) in
        [(&*secret.key, "--value"), ("copy", "--manifest"), ("/registry/secrets/shop/cut", "--raw")]
    {
        assert_fails(&get(&[key, form]), 3, "--show-secret");
    }
    assert!(get(&[&secret.key, "--value", "--show-secret"]).out.contains("aHVudGVy"));
    assert_fails(&get(&["/registry/secrets/shop/cut", "--value", "--show-secret"]), 1, "neither text nor");
    assert_fails(&get(&[&encrypted.key, "--value"]), 1, "encrypted with aescbc:v1:key1");
    assert_fails(&get(&["/registry/"]), 1, "there is no key");
    assert!(get(&[&pod.key, "--manifest"]).err.contains("belongs to ReplicaSet/web"));

    let type_meta = [bytes_field(1, "v1"), bytes_field(2, "Pod")].concat();
    let newer = [b"k8s\0".to_vec(), bytes_field(1, type_meta), bytes_field(2, varint_field(99, 1))];
    put(&cluster, "newer", &newer.concat()).await;
    assert_fails(&get(&["newer", "--value"]), 1, "#99");
    let skipped = get(&["newer", "--value", "--skip-unknown-fields"]);
    assert!(skipped.out.contains("kind: Pod") && skipped.err.contains("#99"), "{}", skipped.all());

    put(&cluster, "text", b"a\x1b[2J").await;
    let text = get(&["text", "--value"]);
    assert!(text.out == "a\\x1b[2J\n" && text.err.contains("escaped"), "{}", text.all());
    // Above the default limit of a gRPC message.
    put(&cluster, "large", &vec![b'x'; 4_200_000]).await;
    assert_eq!(get(&["large", "--raw"]).out.len(), 4_200_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_works_without_a_quorum() {
    let options =
        SandboxOptions { members: 2, extra_args: fast_election_args(), ..SandboxOptions::default() };
    let mut cluster = TestCluster::start(options).await;
    put(&cluster, "a", b"1").await;
    put(&cluster, "deleted", b"1").await;
    wait_for("the delete", || cluster.try_etcdctl(&["del", "deleted"]).ok());
    wait_for("the key on both members", || cluster.try_etcdctl(&["endpoint", "health"]).ok());
    cluster.kill(0);
    let output = wait_for("a warning", || {
        Some(get(&cluster, &["a", "--value"])).filter(|o| o.err.contains("out of date"))
    });
    assert_eq!((output.code, output.out.as_str()), (0, "1\n"));
    let history = json(&get(&cluster, &["deleted", "--history", "-o", "json"]));
    let changes = history["changes"].as_array().unwrap();
    assert!(matches!(&changes[..], [.., a, b] if a["put"].is_object() && b["put"].is_null()), "{history}");
    assert_fails(&run(&["get", "a", "--endpoints=127.0.0.1:1"]), 4, "UNREACHABLE");
}

#[test]
fn raw_bytes_are_refused_on_a_terminal() {
    for args in [&["get", "a", "--raw"][..], &["snapshot", "get", "a.db", "a", "--raw"]] {
        let mut terminal = Pty::etcdtop(120, 24, args);
        terminal.wait("could control your terminal");
        assert_eq!(terminal.exit().exit_code(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: kubectl"]
async fn printed_secret_equals_the_object_of_the_api_server() {
    let (cluster, secret) = (start().await, real_object("Secret"));
    put(&cluster, &secret.key, &secret.value).await;
    let printed = get(&cluster, &[&secret.key, "--value", "--show-secret"]);
    assert_eq!(read_with_kubectl(&printed.out), [secret.json]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: kubectl"]
async fn snapshot_has_a_deleted_object_until_the_compaction() {
    let cluster = start().await;
    let etcdctl = |args: &[&str]| wait_for("etcdctl", || cluster.try_etcdctl(args).ok());
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.db").display().to_string();
    let from_file = |args: &[&str]| run(&[&["snapshot", "get", &file], args].concat());
    let deployment = real_object("Deployment");
    let key = deployment.key.as_str();
    let first = put(&cluster, key, b"first").await;
    let written = put(&cluster, key, &deployment.value).await;
    let live = json(&get(&cluster, &[key, "-o", "json"]));
    put(&cluster, "again", b"old").await;
    // The values and their deletes must be on different pages.
    for _ in 0..10 {
        put(&cluster, "filler", &[0; 4_000]).await;
    }
    etcdctl(&["del", key]);
    etcdctl(&["del", "again"]);
    let last = put(&cluster, "again", b"the new value").await;
    etcdctl(&["snapshot", "save", &file]);

    let output = from_file(&[key]);
    assert!(output.err.contains("was deleted at revision"), "{}", output.all());
    let manifest = read_with_kubectl(&output.out).remove(0);
    assert_eq!(manifest["spec"], deployment.json["spec"]);
    assert_eq!(manifest["metadata"], serde_json::json!({"name": "web", "namespace": "shop"}));
    let mut details = json(&from_file(&[key, "--metadata", "-o", "json"]));
    assert!(details["delete_revision"].take().as_i64() > Some(written));
    assert_eq!(details, live);
    let raw = clean_command(program()).args(["snapshot", "get", &file, key, "--raw"]).output().unwrap();
    assert_eq!(raw.stdout, deployment.value);
    assert_eq!(from_file(&[key, "--revision", &first.to_string()]).out, "first\n");
    let again = from_file(&["again"]);
    assert_eq!((again.out.as_str(), again.err.as_str()), ("the new value\n", ""));

    let mut bytes = std::fs::read(&file).unwrap();
    let position = memchr::memmem::find(&bytes, b"the new value").unwrap();
    bytes[position] ^= 1;
    // The meta pages are lost too, and the file is cut.
    bytes[..8_192].fill(0);
    std::fs::write(&file, &bytes[..bytes.len() - 40]).unwrap();
    assert_fails(&from_file(&["again"]), 1, "--skip-unreadable");
    let rescued = from_file(&[key, "--revision", &first.to_string(), "--skip-unreadable"]);
    assert!(rescued.code == 0 && rescued.out == "first\n", "{}", rescued.all());
    assert!(rescued.err.contains("warning") && rescued.err.contains("is damaged"), "{}", rescued.all());
    assert_fails(&from_file(&["missing", "--skip-unreadable"]), 1, "is damaged");

    let output = wait_for("the compaction", || {
        // The compaction can time out and still take place.
        let _ = cluster.try_etcdctl(&["compaction", "--physical", &last.to_string()]);
        etcdctl(&["snapshot", "save", &file]);
        Some(from_file(&[key])).filter(|output| output.code != 0)
    });
    assert_fails(&output, 1, "use an older snapshot");
}
