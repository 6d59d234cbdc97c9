//! Compares etcdtop with etcdctl on etcd 3.4, 3.5, 3.6 and 3.7. Also tests TLS and authentication.

use etcdtop::config::Secret;
use etcdtop::etcd::{ConnectionOptions, Credentials, TlsFiles};
use etcdtop::model::{MemberState, VerdictKind};
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::certs::TestCerts;
use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::run::{json, run, run_with_slow_clock};
use crate::common::watch::PollWatch;
use crate::support::cluster::{TestCluster, test_each_version};

/// Compares `endpoint status` of etcdctl with `status` while no client writes.
async fn compare_status_with_etcdctl(version: &str) {
    let cluster = TestCluster::with_version(version).await;
    assert!(cluster.binaries().is(version), "{}", cluster.binaries().version);
    cluster.etcdctl(&["put", "/a", "b"]);
    let endpoints = cluster.endpoints_text();
    let (expected, reported) = crate::common::wait_for("an unchanged status", || {
        let before: Value =
            serde_json::from_str(&cluster.etcdctl(&["endpoint", "status", "-w", "json"])).unwrap();
        let reported = json(&run_with_slow_clock(&["status", "--endpoints", &endpoints, "-o", "json"]));
        let after: Value =
            serde_json::from_str(&cluster.etcdctl(&["endpoint", "status", "-w", "json"])).unwrap();
        (before == after).then_some((before, reported))
    });
    assert_eq!(reported["verdict"], "healthy", "{reported}");
    assert_eq!(
        (&reported["members_total"], &reported["members_ok"], &reported["can_lose"]),
        (&3.into(), &3.into(), &1.into())
    );
    let members = reported["members"].as_array().unwrap();
    assert_eq!(members.len(), 3, "{reported}");
    for member in members {
        let endpoint = &member["endpoint"];
        let expected = expected.as_array().unwrap().iter().find(|t| &t["Endpoint"] == endpoint).unwrap();
        let s = &expected["Status"];
        let hex = |v: &Value| Value::from(format!("{:x}", v.as_u64().unwrap()));
        let mut pairs = vec![
            (member["id"].clone(), hex(&s["header"]["member_id"]), "id"),
            (reported["cluster_id"].clone(), hex(&s["header"]["cluster_id"]), "cluster_id"),
            (reported["leader_id"].clone(), hex(&s["leader"]), "leader_id"),
            (reported["revision"].clone(), s["header"]["revision"].clone(), "revision"),
            (member["version"].clone(), s["version"].clone(), "version"),
            (member["db_size"].clone(), s["dbSize"].clone(), "db_size"),
            (member["db_size_in_use"].clone(), s["dbSizeInUse"].clone(), "db_size_in_use"),
            (member["raft_term"].clone(), s["raftTerm"].clone(), "raft_term"),
            (member["raft_index"].clone(), s["raftIndex"].clone(), "raft_index"),
            (member["raft_applied_index"].clone(), s["raftAppliedIndex"].clone(), "raft_applied_index"),
        ];
        // Since 3.6, `Status` has the quota and the storage version. For older versions, etcdtop reads the quota from
        // /metrics. It is the default of etcd here.
        if let Some(quota) = s.get("dbSizeQuota") {
            pairs.push((member["db_quota"].clone(), quota.clone(), "db_quota"));
        } else {
            pairs.push((member["db_quota"].clone(), (2_u64 << 30).into(), "db_quota"));
        }
        let storage = s.get("storageVersion").cloned().unwrap_or(Value::Null);
        pairs.push((member["storage_version"].clone(), storage, "storage_version"));
        for (reported, expected, field) in pairs {
            assert_eq!(reported, expected, "{field} of {endpoint}");
        }
        let is_leader = member["id"] == reported["leader_id"];
        assert_eq!(member["role"], if is_leader { "leader" } else { "follower" });
    }
}

test_each_version!(status_matches_etcdctl, compare_status_with_etcdctl);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn tls_works_and_each_tls_error_has_its_own_message() {
    let certs = TestCerts::new();
    let (tls, server) = certs.mutual_tls();
    let spec = SandboxOptions { members: 1, tls: Some(tls), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let endpoint = cluster.endpoints_text();
    let path = |p: &std::path::Path| p.display().to_string();
    let (ca, cert, key) = (path(&certs.ca()), path(&server.cert), path(&server.key));
    let status = |args: &[&str]| {
        let mut all = vec!["status", "-o", "json", "--endpoints"];
        all.extend_from_slice(args);
        json(&run_with_slow_clock(&all))["members"][0].clone()
    };
    let good = status(&[&endpoint, "--cacert", &ca, "--cert", &cert, "--key", &key]);
    assert_eq!((&good["state"], &good["name"]), (&"ok".into(), &"m1".into()), "{good}");
    // An endpoint without a scheme means TLS once certificates are given.
    let bare = endpoint.trim_start_matches("https://");
    assert_eq!(status(&[bare, "--cacert", &ca, "--cert", &cert, "--key", &key])["state"], "ok");
    assert_eq!(
        status(&[&endpoint, "--insecure-skip-tls-verify", "--cert", &cert, "--key", &key])["state"],
        "ok"
    );

    let other = TestCerts::new();
    let wrong_ca = path(&other.ca());
    let stranger = other.issue("stranger", &["x"], 2099);
    let plain = format!("http://{bare}");
    let other_address = endpoint.replace("127.0.0.1", "127.0.0.2");
    for (args, state, words) in [
        (vec![&*endpoint, "--cacert", &wrong_ca, "--cert", &cert, "--key", &key], "tls", "authority"),
        (vec![&*endpoint, "--cacert", &ca], "tls", "client certificate"),
        (
            vec![&*endpoint, "--cacert", &ca, "--cert", &path(&stranger.cert), "--key", &path(&stranger.key)],
            "tls",
            "client certificate",
        ),
        (vec![&*plain], "tls", "uses TLS"),
        // etcd only listens on 127.0.0.1, so nothing listens at this address.
        (vec![&*other_address, "--cacert", &ca], "refused", "from this host"),
        (
            vec![&*endpoint, "--cacert", &ca, "--cert", &cert, "--key", &key, "--server-name", "elsewhere"],
            "tls",
            "not valid for elsewhere",
        ),
    ] {
        let member = status(&args);
        assert_eq!(member["state"], state, "{args:?}: {member}");
        assert!(member["detail"].as_str().unwrap().contains(words), "{args:?}: {member}");
    }
    let mismatch = run(&[
        "status",
        "--endpoints",
        &endpoint,
        "--cacert",
        &ca,
        "--cert",
        &cert,
        "--key",
        &path(&stranger.key),
    ]);
    assert_eq!(mismatch.code, 2);
    assert!(mismatch.err.contains("do not match"), "{}", mismatch.err);
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_to_a_plain_port_is_reported() {
    let cluster = TestCluster::shared_single().await;
    let endpoint = cluster.endpoints_text().replace("http://", "https://");
    let member = json(&run(&[
        "status",
        "-o",
        "json",
        "--insecure-skip-tls-verify",
        "--endpoints",
        &endpoint,
    ]))["members"][0]
        .clone();
    assert_eq!(member["state"], "tls", "{member}");
    assert!(member["detail"].as_str().unwrap().contains("plain HTTP"), "{member}");
}

/// With authentication, `Status` needs no user up to etcd 3.5, and any valid user since 3.6.
async fn check_authentication(version: &str) {
    let anonymous_state = if version < "3.6" { "ok" } else { "auth" };
    let cluster = TestCluster::start(SandboxOptions {
        members: 1,
        version: Some(version.into()),
        ..SandboxOptions::default()
    })
    .await;
    for args in [
        &["user", "add", "root:s3cret"][..],
        &["user", "grant-role", "root", "root"],
        &["user", "add", "guest:guest"],
        &["auth", "enable"],
    ] {
        // In 3.4, the role root must be created before it can be granted.
        if args[1] == "grant-role" && version == "3.4" {
            cluster.etcdctl(&["role", "add", "root"]);
        }
        cluster.etcdctl(args);
    }
    let endpoint = cluster.endpoints_text();
    let member = |args: &[&str]| {
        let mut all = vec!["status", "-o", "json", "--endpoints", &endpoint];
        all.extend_from_slice(args);
        let output = run_with_slow_clock(&all);
        assert!(!output.all().contains("s3cret"), "{}", output.all());
        json(&output)["members"][0].clone()
    };
    assert_eq!(member(&["--user", "root:s3cret"])["state"], "ok");
    assert_eq!(member(&["--user", "guest:guest"])["state"], "ok");
    let m = member(&[]);
    assert_eq!(m["state"], anonymous_state, "{m}");
    if anonymous_state == "auth" {
        assert!(m["detail"].as_str().unwrap().contains("--user"), "{m}");
    }
    let m = member(&["--user", "root:wrong"]);
    assert_eq!(m["state"], "auth", "{m}");
    assert!(m["detail"].as_str().unwrap().contains("password is wrong"), "{m}");
    let job = JobHost::new(&endpoint);
    job.expect_exit(3, &["defrag", "--dry-run", "--user", "guest:guest"]).await;
    job.expect_exit(0, &["defrag", "--dry-run", "--user", "root:s3cret"]).await;
    let mut dashboard = Pty::etcdtop(120, 40, &["--endpoints", &endpoint, "--user", "guest:guest"]);
    dashboard.wait_healthy(1);
    dashboard.open_plan_for_all_members("root role");
    // The poller keeps its token, also for the member list, which needs one since 3.6.
    let access = ConnectionOptions {
        user: Some(Credentials { name: "root".into(), password: Secret::new("s3cret") }),
        tls: TlsFiles::default(),
        ..ConnectionOptions::default()
    };
    let watch = PollWatch::start(&access, &cluster.endpoints());
    watch.wait_for_verdict(VerdictKind::Healthy).await;
    watch.wait_for_state("m1", MemberState::Ok).await;
}

test_each_version!(authentication_works, check_authentication);
