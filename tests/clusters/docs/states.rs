//! Runs the commands of all pages. Each test has one cluster for one or several states.

use etcd_client::Client;
use etcdtop::model::Bytes;
use etcdtop::sandbox::{SandboxOptions, SandboxTls};
use serde_json::Value;

use super::host::DocsHost;
use crate::common::certs::TestCerts;
use crate::common::proxy::FaultProxy;
use crate::common::{wait_for, wait_timeout};
use crate::keys::get::put;
use crate::keys::kubernetes_objects::real_object;
use crate::support::cluster::TestCluster;
use crate::support::operate::fill;
use crate::support::writes::put_unless_full;

/// The number of healthy members in the output of `status`.
fn healthy_members(host: &DocsHost) -> u64 {
    let output = host.etcdtop(&["status", "-o", "json", "--metrics-interval", "0"]);
    serde_json::from_str::<Value>(&output.out).unwrap()["members_ok"].as_u64().unwrap()
}

/// The cluster is healthy at first. Then a member hangs, a member is down, and in the end the quorum is lost.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: older etcd"]
async fn commands_run_on_healthy_and_failed_clusters() {
    // The pages check an upgrade, so a newer version must exist.
    let mut cluster = TestCluster::with_version("3.6").await;
    fill(&cluster, 4, 8, 100);
    let service = real_object("Service");
    put(&cluster, &service.key, &service.value).await;
    let mut host = DocsHost::new(&cluster);
    host.run_all("healthy");
    let directory = host.directory().join("backups");
    let clear =
        || std::fs::remove_dir_all(&directory).and_then(|()| std::fs::create_dir(&directory)).unwrap();
    clear();
    let save = |args: &[&str]| {
        let output = host.etcdtop(args);
        assert_eq!(output.code, 0, "{}", output.all());
    };
    save(&["snapshot", "save", "/var/backups/etcd/older.db"]);
    cluster.etcdctl(&["put", "later", "x"]);
    cluster.etcdctl(&["put", "/config/database", "db.example.com"]);
    cluster.etcdctl(&["del", "/config/database"]);
    cluster.etcdctl(&["del", &service.key]);
    save(&["snapshot", "save", "/var/backups/etcd/prod.db"]);
    // A snapshot without a metadata file.
    std::fs::copy(directory.join("prod.db"), directory.join("foreign.db")).unwrap();
    // These commands must work without a cluster.
    host.set("ETCDCTL_ENDPOINTS", "http://127.0.0.1:1");
    host.run_all("snapshot-directory");
    host.set("ETCDCTL_ENDPOINTS", cluster.endpoints_text());
    clear();
    cluster.suspend(2).unwrap();
    wait_for("two healthy members with a leader", || (healthy_members(&host) == 2).then_some(()));
    host.run_all("member-hung");
    cluster.resume(2).unwrap();
    cluster.kill(2);
    wait_for("two healthy members with a leader", || (healthy_members(&host) == 2).then_some(()));
    host.run_all("member-down");
    clear();
    cluster.kill(1);
    wait_for("a cluster without a leader", || (healthy_members(&host) == 0).then_some(()));
    host.run_all("no-quorum");
    eprintln!("{} commands", host.command_count);
}

/// Writes until the quota is reached. If `keys` is small, most of the data is old revisions.
async fn fill_up(cluster: &TestCluster, prefix: &str, keys: usize, bytes: usize) {
    let endpoints: Vec<_> = cluster.endpoints().iter().map(|e| e.raw().to_owned()).collect();
    let client = Client::connect(&endpoints[..1], None).await.unwrap();
    let value = vec![b'x'; bytes];
    let mut next = 0;
    loop {
        // Write several keys at a time, because each write waits for the disks of two members.
        let first = next;
        next += 8;
        let puts = (first..next).map(|i| {
            let (mut kv, key) = (client.kv_client(), format!("{prefix}{}", i % keys));
            let value = value.clone();
            tokio::spawn(async move { put_unless_full(&mut kv, &key, &value).await })
        });
        for put in puts.collect::<Vec<_>>() {
            if put.await.unwrap().is_none() {
                return;
            }
        }
    }
}

async fn start_with_small_quota(members: usize) -> TestCluster {
    let spec = SandboxOptions { members, quota: Some(Bytes(16 << 20)), ..SandboxOptions::default() };
    TestCluster::start(spec).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn commands_run_on_a_cluster_with_nospace() {
    let cluster = start_with_small_quota(3).await;
    let mut host = DocsHost::new(&cluster);
    for block in crate::common::repository::blocks::blocks_for("nospace") {
        if cluster.etcdctl(&["alarm", "list"]).is_empty() {
            // Writes more revisions than a recovery keeps.
            fill_up(&cluster, "/registry/events/", 40, 6_000).await;
        }
        host.run(&block);
    }
    eprintln!("{} commands", host.command_count);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn commands_run_on_a_cluster_full_of_keys() {
    let cluster = start_with_small_quota(1).await;
    let mut host = DocsHost::new(&cluster);
    cluster.etcdctl(&["put", "settings/a", "1"]);
    let mut client = Client::connect([cluster.endpoints()[0].raw()], None).await.unwrap();
    // Free pages count for the quota too, and their number depends on the timing of etcd's commits.
    for round in 1.. {
        fill_up(&cluster, &format!("reports/{round}-"), 1_000_000, 500_000).await;
        client.defragment().await.unwrap();
        if client.status().await.unwrap().raft_used_db_size() > (16 << 20) * 95 / 100 {
            break;
        }
        cluster.etcdctl(&["alarm", "disarm"]);
    }
    host.run_all("nospace-full");
    eprintln!("{} commands", host.command_count);
}

/// Writes a password file with the name on the pages.
fn write_password(host: &DocsHost, name: &str, password: &str) {
    use std::os::unix::fs::PermissionsExt;
    let file = host.directory().join("etc").join(name);
    std::fs::write(&file, password).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn commands_run_on_a_cluster_with_authentication() {
    let cluster = TestCluster::new().await;
    fill(&cluster, 4, 4, 100);
    for args in
        [&["user", "add", "root:s3cret"][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]]
    {
        cluster.etcdctl(args);
    }
    let mut host = DocsHost::new(&cluster);
    write_password(&host, "password", "s3cret\n");
    write_password(&host, "reader", "reads\n");
    host.run_all("auth");
    eprintln!("{} commands", host.command_count);
}

/// Puts the client certificate into the directory of kubeadm, and removes it from the environment.
fn use_kubeadm_certificates(host: &mut DocsHost, certs: &TestCerts) {
    let client = certs.issue("client", &["healthcheck"], 2099);
    let pki = host.directory().join("pki");
    std::fs::create_dir(&pki).unwrap();
    for (from, to) in [
        (&certs.ca(), "ca.crt"),
        (&client.cert, "healthcheck-client.crt"),
        (&client.key, "healthcheck-client.key"),
    ] {
        std::fs::copy(from, pki.join(to)).unwrap();
    }
    host.replace("/etc/kubernetes/pki/etcd", pki.display().to_string());
    for name in ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"] {
        host.unset(name);
    }
}

/// Issues a server certificate for these names and returns the TLS settings of the members.
fn tls_of(certs: &TestCerts, names: &[&str]) -> SandboxTls {
    let server = certs.issue("server", names, 2099);
    SandboxTls { ca: certs.ca(), cert: server.cert, key: server.key, client_auth: true }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn commands_run_on_a_cluster_with_certificates() {
    let certs = TestCerts::new();
    let tls = tls_of(&certs, &["127.0.0.1", "localhost", "etcd-1"]);
    let spec = SandboxOptions { tls: Some(tls), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let mut host = DocsHost::new(&cluster);
    use_kubeadm_certificates(&mut host, &certs);
    host.run_all("tls");
    eprintln!("{} commands", host.command_count);
}

/// The host cannot reach the advertised URLs, and each member has a tunnel. The certificates are valid for the
/// members' own addresses and not for the tunnels, which use 127.0.0.2 here, because etcd itself connects to 127.0.0.1.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn commands_run_through_tunnels() {
    let certs = TestCerts::new();
    let tls = tls_of(&certs, &["127.0.0.1", "192.0.2.1", "192.0.2.2", "192.0.2.3", "etcd.example.com"]);
    let advertised = (1..=3).map(|i| format!("https://192.0.2.{i}:2379")).collect();
    let spec = SandboxOptions { tls: Some(tls), advertised, ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let mut host = DocsHost::new(&cluster);
    use_kubeadm_certificates(&mut host, &certs);
    host.unset("ETCDCTL_ENDPOINTS");
    let mut tunnels = Vec::new();
    for (i, member) in (1..).zip(cluster.members()) {
        let target = member.client.raw().trim_start_matches("https://").to_owned();
        let tunnel = FaultProxy::at("127.0.0.2:0", target).await;
        host.replace(format!("127.0.0.1:{i}2379"), tunnel.address.clone());
        tunnels.push(tunnel);
    }
    let block = tokio::task::spawn_blocking(move || {
        host.run_all("tunnel");
        host.command_count
    });
    // This is one limit for all commands of the state.
    let ran = tokio::time::timeout(3 * wait_timeout(), block).await.unwrap().unwrap();
    eprintln!("{ran} commands");
}
