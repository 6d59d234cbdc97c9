//! Which settings a command reads, and where it sends a password.

use crate::common::pty::Pty;
use crate::common::run::{run, run_with};

#[test]
fn password_is_not_sent_over_plain_http_beside_https() {
    for endpoint in ["192.0.2.1:2379,https://192.0.2.2:2379", "https://127.0.0.1:1,192.0.2.1:2379"] {
        let output = run(&["status", "--user", "root:s3cret", "--endpoints", endpoint]);
        assert_eq!(output.code, 2, "{}", output.all());
        assert!(output.err.contains("plain http") && !output.err.contains("s3cret"), "{}", output.all());
    }
}

#[test]
fn unknown_variable_is_refused_and_the_nearest_is_named() {
    for (variable, words) in [
        ("ETCDTOP_READONLY", "ETCDTOP_READ_ONLY"),
        ("ETCDTOP_ENDPOINT", "ETCDTOP_ENDPOINTS"),
        ("ETCDTOP_CONTEXTS", "ETCDTOP_CONTEXT"),
    ] {
        let output = run_with(&["status", "--endpoints", "127.0.0.1:1"], &[(variable, "true")]);
        assert_eq!(output.code, 2, "{}", output.all());
        assert!(output.err.contains(variable) && output.err.contains(words), "{}", output.all());
        // A login shell that loads completions must not break.
        assert_eq!(run_with(&["completions", "bash"], &[(variable, "true")]).code, 0);
    }
    assert_eq!(run_with(&["health", "--all-contexts"], &[("ETCDTOP_READONLY", "true")]).code, 3);
    // Kubernetes sets these variables in every pod if a service is named etcdtop.
    let of_a_service = [("ETCDTOP_SERVICE_HOST", "10.0.0.1"), ("ETCDTOP_PORT_80_TCP", "tcp://10.0.0.1:80")];
    let output = run_with(&["config", "show"], &of_a_service);
    assert_eq!(output.code, 0, "{}", output.all());
}

#[test]
fn commands_without_a_cluster_do_not_need_its_settings() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().display().to_string();
    for args in [&["snapshot", "list", &directory][..], &["lab", "--list"], &["config", "path"], &["man"]] {
        for (name, value) in [("ETCDTOP_PASSWORD", "s3cret"), ("ETCDCTL_CACERT", "/no/such")] {
            let output = run_with(args, &[(name, value)]);
            assert_eq!(output.code, 0, "{args:?}, {name}: {}", output.all());
        }
    }
    let of_a_cluster = [("ETCDTOP_PASSWORD", "s3cret"), ("ETCDCTL_CACERT", "/no/such")];
    Pty::with_env(80, 24, &["replay"], &of_a_cluster).wait("REPLAY");
    let shown = run_with(&["config", "show"], &[("ETCDTOP_PASSWORD", "s3cret")]);
    assert!(shown.code == 0 && !shown.all().contains("s3cret"), "{}", shown.all());
}
