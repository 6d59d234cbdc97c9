//! Which cluster a command uses, and which members get credentials: contexts, environment variables and endpoints on real
//! clusters.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use etcdtop::sandbox::SandboxOptions;
use tempfile::TempDir;

use crate::common::certs::TestCerts;
use crate::common::clean_command;
use crate::common::run::{json, program, run, run_with};
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::TestCluster;

/// Writes a config file, and a password file next to it.
fn config(text: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("config.toml");
    fs::write(&file, text).unwrap();
    fs::write(dir.path().join("password"), "s3cret\n").unwrap();
    (dir, file.display().to_string())
}

async fn one_member(spec: SandboxOptions) -> TestCluster {
    TestCluster::start(SandboxOptions { members: 1, ..spec }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn context_is_refused_if_the_environment_has_other_endpoints() {
    let prod = one_member(SandboxOptions::default()).await;
    for i in 0..5 {
        prod.etcdctl(&["put", "key", &i.to_string()]);
    }
    let (_dir, file) = config("[contexts.staging]\nendpoints = \"127.0.0.1:1\"\n");
    let args = ["--config", &file, "--context", "staging", "compact", "--keep", "1", "--yes"];
    let endpoints = prod.endpoints_text();
    let output = run_with(&args, &[("ETCDCTL_ENDPOINTS", &endpoints)]);
    assert_eq!(output.code, 2, "{}", output.all());
    for words in ["staging", "env -u ETCDCTL_ENDPOINTS"] {
        assert!(output.err.contains(words), "{}", output.all());
    }
    // Revision 2 can still be read, so nothing was compacted.
    assert!(prod.etcdctl(&["get", "key", "--rev", "2"]).contains('0'));
    // Without the variable, the command uses the context staging, which is unreachable.
    assert_eq!(run(&args).code, 4);
    // With --all-contexts, variables for a single cluster are an error.
    let all = ["--config", &file, "status", "--all-contexts"];
    for variable in ["ETCDCTL_CACERT", "ETCDTOP_USER", "ETCDTOP_PASSWORD"] {
        let output = run_with(&all, &[(variable, "/etc/hosts")]);
        assert_eq!(output.code, 2, "{}", output.all());
        assert!(output.err.contains(&format!("env -u {variable}")), "{}", output.all());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn password_of_the_current_context_is_not_sent_to_other_endpoints() {
    let cluster = one_member(SandboxOptions::default()).await;
    for args in
        [&["user", "add", "root:s3cret"][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]]
    {
        cluster.etcdctl(args);
    }
    let endpoints = cluster.endpoints_text();
    let context = |name: &str, endpoints: &str| {
        format!(
            "[contexts.{name}]\nendpoints = \"{endpoints}\"\nuser = \"root\"\npassword_file = \"password\"\n"
        )
    };
    let text = format!(
        "current_context = \"prod\"\n{}{}",
        context("prod", "https://127.0.0.1:1"),
        context("this", &endpoints)
    );
    let (_dir, file) = config(&text);
    // The password is correct, so the member would accept it.
    let own = run(&["--config", &file, "--context", "this", "status"]);
    assert_eq!(own.code, 0, "{}", own.all());
    let typed = run(&["--config", &file, "status", "-o", "json", "--endpoints", &endpoints]);
    assert_eq!(json(&typed)["members"][0]["state"], "auth", "{}", typed.all());
    assert!(typed.err.contains("context prod"), "{}", typed.all());
    // With the context name it is an error, because no certificate shows that this endpoint belongs to prod.
    let with_context = run(&["--config", &file, "--context", "prod", "status", "--endpoints", &endpoints]);
    assert_eq!(with_context.code, 2, "{}", with_context.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn tunnel_is_used_only_if_the_authority_of_the_context_verifies_its_end() {
    let certs = TestCerts::new();
    let (tls, client) = certs.mutual_tls();
    let cluster = one_member(SandboxOptions { tls: Some(tls), ..SandboxOptions::default() }).await;
    for value in ["1", "2", "3"] {
        cluster.etcdctl(&["put", "key", value]);
    }
    let other = TestCerts::new();
    let context = |name: &str, ca: &Path| {
        format!(
            "[contexts.{name}]\nendpoints = \"https://192.0.2.1:2379\"\ncacert = \"{}\"\ncert = \"{}\"\nkey = \"{}\"\nread_only = true\n",
            ca.display(),
            client.cert.display(),
            client.key.display()
        )
    };
    let (_dir, file) = config(&(context("prod", &certs.ca()) + &context("staging", &other.ca())));
    let endpoints = cluster.endpoints_text();
    let tunnel = |context: &str, args: &[&str]| {
        let mut all = vec!["--config", &file, "--context", context, "--endpoints", &endpoints];
        all.extend(args);
        run(&all)
    };
    let status = tunnel("prod", &["status"]);
    assert_eq!(status.code, 0, "{}", status.all());
    let compact = tunnel("prod", &["compact", "--keep", "1", "--yes"]);
    assert!(compact.code == 3 && compact.err.contains("read-only"), "{}", compact.all());
    let wrong = tunnel("staging", &["status", "-o", "json"]);
    assert_eq!(json(&wrong)["members"][0]["state"], "tls", "{}", wrong.all());
}

/// The variables of a process, as the kernel shows them.
fn environment(process: &str) -> String {
    let bytes = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).replace('\0', "\n")
}

#[test]
fn processes_of_a_lab_do_not_inherit_credentials() {
    let _reservation = reserve_blocking(1);
    let mut command = clean_command(program());
    let mut lab = command
        .args(["lab", "--no-dashboard", "--members", "1", "--load", "none"])
        .envs([("ETCDTOP_PASSWORD", "s3cret"), ("ETCDCTL_USER", "root:s3cret")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    // The endpoints are printed when the lab runs.
    let mut endpoints = String::new();
    BufReader::new(lab.stdout.take().unwrap()).read_line(&mut endpoints).unwrap();
    let children: Vec<_> = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|process| {
            let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
            status.lines().any(|l| l.strip_prefix("PPid:").is_some_and(|p| p.trim() == lab.id().to_string()))
        })
        .map(|process| environment(&process))
        .collect();
    lab.kill().unwrap();
    lab.wait().unwrap();
    assert!(endpoints.contains("127.0.0.1"), "{endpoints}");
    assert!(
        children.iter().filter(|e| e.contains("PATH=")).count() >= 2,
        "the member and the cleanup process"
    );
    assert!(children.iter().all(|e| !e.contains("s3cret")), "{children:?}");
}
