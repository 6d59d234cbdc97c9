//! Runs the included systemd units, cron lines and Kubernetes jobs on simulated hosts, with the files, owners, permissions
//! and `PATH` of real ones.

use std::collections::BTreeMap;

use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use super::{manifests, units};
use crate::common::certs::TestCerts;
use crate::common::process::install;
use crate::common::repository::read;
use crate::common::run::{RunOutput, json};
use crate::common::wait_timeout;
use crate::support::cluster::{NEWEST, TestCluster, binaries};
use crate::support::host::{HostCommand, TestHost};
use crate::support::saving_host::SavingHost;

const PKI: &str = "/etc/kubernetes/pki/etcd";

fn environment(of: &[(&str, &str)]) -> Vec<(String, String)> {
    of.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Runs a service like systemd: as root, with the capabilities of `CapabilityBoundingSet=`.
fn service(host: &TestHost, name: &str, settings: &[(&str, &str)]) -> RunOutput {
    let settings: BTreeMap<_, _> = environment(settings).into_iter().collect();
    let (mut env, args) = units::service(name, &settings);
    env.insert("PATH".into(), "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into());
    let start = HostCommand {
        etcdtop: "/usr/bin/etcdtop",
        capabilities: Some(&["dac_override"]),
        env: env.into_iter().collect(),
    };
    let args: Vec<_> = std::iter::once("/usr/bin/etcdtop").chain(args.iter().map(String::as_str)).collect();
    host.run(&start, &args)
}

/// Runs the matching line of the crontab like cron, with a minimal environment and the variables of the file.
fn cron(host: &TestHost, words: &str) -> RunOutput {
    cron_with_timeout(host, words, "1h")
}

fn cron_with_timeout(host: &TestHost, words: &str, timeout: &str) -> RunOutput {
    let mut env: BTreeMap<_, _> = environment(&[
        ("HOME", "/root"),
        ("LOGNAME", "root"),
        ("SHELL", "/bin/sh"),
        ("PATH", "/usr/bin:/bin"),
    ])
    .into_iter()
    .collect();
    let crontab = read("assets/cron/etcdtop");
    let lines = || crontab.lines().filter(|l| !l.is_empty() && !l.starts_with('#'));
    for (name, value) in lines().filter_map(|l| l.split_once('=')).filter(|(name, _)| !name.contains(' ')) {
        env.insert(name.to_owned(), value.to_owned());
    }
    let line = lines().find(|l| l.contains(words)).unwrap();
    let line = line.replace("--timeout 1h", &format!("--timeout {timeout}"));
    let [user, command] = line.splitn(7, ' ').skip(5).collect::<Vec<_>>().try_into().unwrap();
    assert!(user == "root" && !command.contains('%'), "cron ends the command at a percent sign: {line}");
    let start =
        HostCommand { etcdtop: "/usr/local/bin/etcdtop", capabilities: None, env: env.into_iter().collect() };
    host.run(&start, &["/bin/sh", "-c", command])
}

/// Runs a command with sudo.
fn sudo(host: &TestHost, args: &[&str]) -> RunOutput {
    let env = environment(&[("HOME", "/root"), ("SUDO_USER", "alice"), ("LC_ALL", "C.UTF-8")]);
    let start = HostCommand { etcdtop: "/usr/bin/etcdtop", capabilities: None, env };
    host.run(&start, &[&["/usr/bin/etcdtop"], args].concat())
}

/// Creates a kubeadm host. Its etcd is the first member of the cluster.
fn kubeadm(cluster: &TestCluster, certs: &TestCerts, client: &crate::common::certs::CertPair) -> TestHost {
    let host = TestHost::new();
    host.write_file(&format!("{PKI}/ca.crt"), std::fs::read(certs.ca()).unwrap(), 0o644, 0);
    host.write_file(&format!("{PKI}/healthcheck-client.crt"), std::fs::read(&client.cert).unwrap(), 0o644, 0);
    host.write_file(&format!("{PKI}/healthcheck-client.key"), std::fs::read(&client.key).unwrap(), 0o600, 0);
    let endpoint = cluster.members()[0].client.raw();
    let manifest =
        format!("spec:\n  containers:\n  - command:\n    - etcd\n    - --listen-client-urls={endpoint}\n");
    host.write_file("/etc/kubernetes/manifests/etcd.yaml", manifest, 0o600, 0);
    // systemd creates this directory (StateDirectory=). For cron, the install page says to create it.
    std::fs::create_dir(host.path("/var/lib/etcdtop")).unwrap();
    host
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: user namespaces"]
async fn backup_jobs_run_on_a_control_plane() {
    let certs = TestCerts::new();
    let (tls, client) = certs.mutual_tls();
    let spec = SandboxOptions { tls: Some(tls), ..SandboxOptions::default() };
    let mut cluster = TestCluster::start(spec).await;
    let host = kubeadm(&cluster, &certs, &client);
    let saved = || json(&sudo(&host, &["snapshot", "list", "-o", "json"])).as_array().unwrap().clone();
    let metrics = || std::fs::read_to_string(host.path("/var/lib/etcdtop/snapshot.prom")).unwrap();

    let first = service(&host, "etcdtop-snapshot.service", &[]);
    assert_eq!(first.code, 0, "{}", first.all());
    assert!(first.out.starts_with("/var/lib/etcdtop/snapshots/"), "{}", first.all());
    // A user with sudo sees the snapshots of the timer and uses the same settings.
    let listed = saved();
    assert_eq!(listed.len(), 1, "{listed:?}");
    assert_eq!(sudo(&host, &["config", "path"]).out, "/etc/etcdtop/config.toml\n");
    let name = format!("{{cluster=\"{}\",", listed[0]["cluster_id"].as_str().unwrap());
    assert!(metrics().contains(&format!("etcdtop_run_success{name}")), "{}", metrics());

    // The member of this host is down. etcdtop knows the other two members from the previous run.
    cluster.kill(0);
    let second = cron(&host, "snapshot save");
    assert_eq!((second.code, second.out.as_str()), (0, ""), "{}", second.all());
    assert_eq!(saved().len(), 2);

    // A metrics file that cannot be written does not prevent a backup.
    let third = service(&host, "etcdtop-snapshot.service", &[("SNAPSHOT_METRICS", "/no/where.prom")]);
    assert!(third.code == 0 && third.err.contains("/no/where.prom: No such file"), "{}", third.all());
    assert_eq!(saved().len(), 3);

    // On a full disk the plan cannot be printed, but old snapshots are still removed.
    let env = environment(&[("PATH", "/usr/bin")]);
    let start = HostCommand { etcdtop: "/usr/bin/etcdtop", capabilities: None, env };
    let pruned =
        host.run(&start, &["/bin/sh", "-c", "etcdtop snapshot prune --keep-last 2 --yes >/dev/full"]);
    assert_eq!((pruned.code, saved().len()), (0, 2), "{}", pruned.all());

    // With an unreachable cluster no snapshot is removed, because none is saved. The metrics still have the newest one.
    let newest =
        |text: &str| text.lines().find(|l| l.starts_with("etcdtop_snapshot_timestamp")).map(str::to_owned);
    let before = newest(&metrics());
    (1..3).for_each(|i| cluster.kill(i));
    // With the included timeout, each job would wait five minutes for a member.
    let settings = [("SNAPSHOT_KEEP", "--keep-last 1"), ("SNAPSHOT_FLAGS", "--timeout 15s")];
    let failed = service(&host, "etcdtop-snapshot.service", &settings);
    assert_eq!(failed.code, 4, "{}", failed.all());
    assert_eq!(saved().len(), 2, "{}", failed.all());
    assert!(before.is_some() && newest(&metrics()) == before, "{}", metrics());
    let failed_output = cron_with_timeout(&host, "snapshot save", "15s");
    assert!(
        failed_output.out.contains("no member responds"),
        "cron must get the error, to send it as a mail: {}",
        failed_output.all()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: user namespaces"]
async fn drill_jobs_run_with_only_etcd_and_etcdutl() {
    let endpoints = TestCluster::shared_single().await.endpoints_text();
    let host = TestHost::new();
    let snapshot = include_bytes!("../../data/snapshot-3.6.db");
    host.write_file("/var/lib/etcdtop/snapshots/a.db", snapshot, 0o600, 0);
    let missing = service(&host, "etcdtop-drill.service", &[]);
    assert!(missing.code == 1 && missing.err.contains("/usr/local/bin"), "{}", missing.all());
    let metrics = |file: &str| std::fs::read_to_string(host.path("/var/lib/etcdtop").join(file)).unwrap();
    assert!(metrics("drill.prom").contains("etcdtop_run_success{command=\"snapshot drill\"} 0"));
    let binaries = binaries(NEWEST);
    std::fs::create_dir_all(host.path("/usr/local/bin")).unwrap();
    for program in [binaries.etcd, binaries.etcdutl.unwrap()] {
        install(&program, &host.path("/usr/local/bin"));
    }
    let timer = service(&host, "etcdtop-drill.service", &[]);
    assert!(timer.code == 0 && timer.err.contains("started from it"), "{}", timer.all());
    assert!(metrics("drill.prom").contains("etcdtop_run_success{command=\"snapshot drill\"} 1"));

    // A pod has the environment of its image, and cannot use /tmp.
    std::fs::remove_dir(host.path("/tmp")).unwrap();
    let image = read("packaging/Dockerfile") + &read("packaging/drill.Dockerfile");
    let words = image.lines().filter_map(|l| l.strip_prefix("ENV ")).flat_map(str::split_whitespace);
    let env = environment(&words.filter_map(|word| word.split_once('=')).collect::<Vec<_>>());
    let start = HostCommand { etcdtop: "/usr/bin/etcdtop", capabilities: Some(&[]), env };
    let containers = manifests::containers_of("base");
    let args = manifests::args(containers.iter().find(|c| c["name"] == "drill").unwrap());
    let mut line = vec![start.etcdtop, "--endpoints", &endpoints];
    line.extend(args.iter().map(String::as_str));
    let job = host.run(&start, &line);
    assert!(job.code == 0 && json(&job)["verified"] == "drill", "{}", job.all());
    assert!(metrics("snapshot.prom").contains("how=\"drill\"} 1"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: user namespaces"]
async fn timers_with_endpoints_accept_a_restore_with_their_service() {
    let mut etcd = SavingHost::new().await;
    let endpoints = etcd.cluster.endpoints_text();
    let host = TestHost::new();
    let settings = [("ETCDTOP_ENDPOINTS", &*endpoints), ("DIAGNOSE_FLAGS", "--for 0s")];
    let code = |name: &str| service(&host, &format!("etcdtop-{name}.service"), &settings).code;
    etcd.put(&["old"]);
    etcd.expect("etcdctl --endpoints=$URL snapshot save old.db >out 2>&1", 0, "");
    etcd.put(&["newer", "newest"]);
    assert!(code("diagnose") < 2);

    etcd.restore("old.db").await;
    assert_eq!([code("diagnose"), code("diagnose")], [2, 2]);
    assert!(code("accept-change") < 2);
    assert!(code("diagnose") < 2);
    assert_eq!([code("snapshot"), code("defrag")], [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: user namespaces and kubectl"]
async fn cronjobs_accept_a_change_on_each_node_or_in_their_volume() {
    let certs = TestCerts::new();
    let (tls, client) = certs.mutual_tls();
    let spec = SandboxOptions { members: 1, tls: Some(tls), ..SandboxOptions::default() };
    let mut cluster = TestCluster::start(spec).await;
    let endpoints = cluster.endpoints_text();
    // The pods of `secret` have no node, and share one volume.
    let states = BTreeMap::from(["cp1", "cp2", ""].map(|node| (node, kubeadm(&cluster, &certs, &client))));
    for (name, file) in [("ca.crt", &certs.ca()), ("client.crt", &client.cert), ("client.key", &client.key)] {
        states[""].write_file(&format!("/certificates/{name}"), std::fs::read(file).unwrap(), 0o600, 0);
    }
    let run = |node: &str, container: &Value| {
        let variables = container["env"].as_array().into_iter().flatten();
        let env = variables
            .map(|v| (v["name"].as_str().unwrap().into(), v["value"].as_str().unwrap_or(&endpoints).into()));
        let start = HostCommand { etcdtop: "/usr/bin/etcdtop", capabilities: Some(&[]), env: env.collect() };
        let args = manifests::args(container);
        let mut line = vec![start.etcdtop];
        line.extend(args.iter().map(String::as_str));
        line.push("--for=0s");
        states[node].run(&start, &line).code
    };
    let [base, secret] = ["base", "secret"].map(|variant| {
        manifests::containers_of(variant).into_iter().find(|c| c["name"] == "diagnose").unwrap()
    });
    let hourly = || [run("cp1", &base), run("cp2", &base), run("", &secret)];
    cluster.etcdctl(&["put", "a", "1"]);
    assert_eq!(hourly().map(|code| code < 2), [true; 3]);

    cluster.kill(0);
    cluster.delete_data(0).unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_ready(wait_timeout()).await.unwrap();
    assert_eq!([hourly(), hourly()], [[2; 3]; 2]);
    let pods = ["base", "secret"].map(manifests::pods_that_accept_a_change).concat();
    assert_eq!(pods.len(), 3);
    for pod in pods {
        assert!(run(pod["nodeName"].as_str().unwrap_or_default(), &pod["containers"][0]) < 2);
    }
    assert_eq!(hourly().map(|code| code < 2), [true; 3]);
}

/// For each distribution: the directory with the certificates, the names of CA, certificate and key, and the user id of their owner.
const DISTRIBUTIONS: [(&str, &str, [&str; 3], u32); 4] = [
    ("base", PKI, ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"], 0),
    ("rke2", "/var/lib/rancher/rke2/server/tls/etcd", ["server-ca.crt", "client.crt", "client.key"], 0),
    ("k3s", "/var/lib/rancher/k3s/server/tls/etcd", ["server-ca.crt", "client.crt", "client.key"], 0),
    ("kubespray", "/etc/ssl/etcd/ssl", ["ca.pem", "admin-node1.pem", "admin-node1-key.pem"], 994),
];

/// A simulated pod has only the mounted files, with their owner, and the capabilities of its container.
#[test]
#[ignore = "make test-all: user namespaces"]
fn cronjobs_find_and_read_the_certificates_of_their_distribution() {
    for (distribution, directory, names, owner) in DISTRIBUTIONS {
        let node = TestHost::new();
        for name in names {
            node.write_file(&format!("{directory}/{name}"), name, 0o600, owner);
        }
        for container in manifests::containers_of(distribution) {
            let pod = TestHost::new();
            for (mounted, source) in manifests::mounts(&container, "node1") {
                if let Ok(contents) = std::fs::read(node.path(&source)) {
                    pod.write_file(&mounted, contents, 0o600, owner);
                }
            }
            let added = container["securityContext"]["capabilities"]["add"].as_array().cloned();
            let added: Vec<_> = added.iter().flatten().map(|c| c.as_str().unwrap().to_lowercase()).collect();
            let added: Vec<_> = added.iter().map(String::as_str).collect();
            let env = container["env"].as_array().cloned().unwrap_or_default();
            let value = |v: &Value| Some((v["name"].as_str()?.to_owned(), v["value"].as_str()?.to_owned()));
            let start = HostCommand {
                etcdtop: "/usr/bin/etcdtop",
                capabilities: Some(&added),
                env: env.iter().filter_map(value).collect(),
            };
            let shown = pod.run(&start, &["/usr/bin/etcdtop", "config", "show", "-o", "json"]);
            assert_eq!(shown.code, 0, "{distribution}: {}", shown.all());
            let settings = json(&shown);
            let setting_value = |name: &str| {
                let rows = settings["settings"].as_array().unwrap();
                rows.iter().find(|r| r["setting"] == name).unwrap()["value"].clone()
            };
            assert_eq!(setting_value("endpoints"), "https://127.0.0.1:2379", "{distribution}");
            for (setting, name) in ["cacert", "cert", "key"].into_iter().zip(names) {
                let file = setting_value(setting);
                let file =
                    file.as_str().unwrap_or_else(|| panic!("{distribution}: no {setting}: {settings}"));
                assert_eq!(std::fs::read_to_string(pod.path(file)).unwrap(), name, "{distribution}");
            }
            assert_eq!(settings["warnings"], Value::Array(Vec::new()), "{distribution}");
        }
    }
}
