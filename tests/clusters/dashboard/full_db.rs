//! The dashboard and `diagnose` name what fills a db, and the client that writes it.

use std::process::Stdio;

use etcdtop::model::Bytes;
use etcdtop::sandbox::SandboxOptions;

use super::operations::OperationTest;
use crate::common::clean_command;
use crate::common::run::{json, run_with};
use crate::support::operate::fill;

fn small_cluster() -> OperationTest {
    OperationTest::start(SandboxOptions {
        members: 1,
        quota: Some(Bytes(16 << 20)),
        ..SandboxOptions::default()
    })
}

#[test]
fn dashboard_and_diagnose_name_the_same_cause() {
    for (keys, cause, has_recovery_first) in
        [(1, "old revisions of /fill/", true), (1_000, "live keys", false)]
    {
        let test = small_cluster();
        fill(&test.cluster, 1, 200, 0);
        fill(&test.cluster, keys, 1_000 / keys, 90);
        let env = test.env();
        let env = env.each_ref().map(|(name, value)| (*name, value.as_str()));
        let report =
            json(&run_with(&["--endpoints", &test.endpoints, "diagnose", "--for", "0s", "-o", "json"], &env));
        assert!(report["findings"][0].to_string().contains(cause), "{report}");
        let shown = test.etcdtop().wait_until(cause, |s| s.lines().take(3).any(|row| row.contains(cause)));
        assert_eq!(shown.lines().take(3).any(|row| row.contains("press R")), has_recovery_first, "{shown}");
    }
}

#[test]
fn page_of_a_client_has_its_script_and_no_other_argument() {
    let test = small_cluster();
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("sync.sh");
    std::fs::write(
        &script,
        "exec 3<>/dev/tcp/127.0.0.1/$1; printf 'GET /version HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n' >&3; read -r",
    )
    .unwrap();
    let port = test.endpoints.rsplit(':').next().unwrap();
    // The script ends with its input.
    let mut client = clean_command("bash")
        .arg(&script)
        .args([port, "--password=s3cret"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut p = test.etcdtop();
    p.wait_healthy(1);
    p.keys("3");
    p.wait(&format!("▸bash (pid {})", client.id()));
    p.keys("\r");
    let shown = p.wait("sync.sh");
    assert!(shown.contains("from 127.0.0.1:") && !shown.contains("s3cret"), "{shown}");
    drop(client.stdin.take());
    client.wait().unwrap();
}
