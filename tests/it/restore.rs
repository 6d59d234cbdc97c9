//! Runs the commands of a printed restore plan on three simulated kubeadm hosts. Each host has a real etcd, which the test
//! starts and stops like a kubelet: it runs while its manifest exists.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::cli::{json, run, run_with};
use crate::support::cluster::{NEWEST, TestCluster, binaries, program};
use crate::support::{clean_environment, wait_for};

pub const NAMESPACE: &str = "/registry/namespaces/default";

pub struct Hosts {
    pub cluster: TestCluster,
    pub directory: TempDir,
    /// Additional variables for each command.
    pub env: Vec<(&'static str, String)>,
    /// `PATH` of each command.
    path: OsString,
    /// Whether the API server runs, for each host.
    api_servers: [bool; 3],
}

impl Hosts {
    pub async fn start(version: &str) -> Self {
        let cluster = TestCluster::with_version(version).await;
        let own = cluster.binaries();
        // etcd 3.4 has no etcdutl.
        let etcdutl = own.etcdutl.clone().or_else(|| binaries("3.5").etcdutl).unwrap();
        let programs = [&own.etcdctl, &program(), &etcdutl].map(|p| p.parent().unwrap().to_owned());
        let path = std::env::var_os("PATH").unwrap();
        let path = std::env::join_paths(programs.into_iter().chain(std::env::split_paths(&path))).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let this = Self { cluster, directory, env: Vec::new(), path, api_servers: [true; 3] };
        for host in 0..3 {
            fs::create_dir_all(this.kubernetes(host).join("manifests")).unwrap();
            for manifest in ["etcd.yaml", "kube-apiserver.yaml"] {
                fs::write(this.kubernetes(host).join("manifests").join(manifest), "").unwrap();
            }
        }
        this
    }

    pub fn save(&self, name: &str) -> String {
        self.cluster.wait_for_followers();
        let file = self.directory.path().join(name).display().to_string();
        let state = [("XDG_STATE_HOME", self.directory.path().to_str().unwrap())];
        let endpoints = self.cluster.endpoints_text();
        let saved = run_with(&["snapshot", "save", &file, "--endpoints", &endpoints], &state);
        assert_eq!(saved.code, 0, "{}", saved.all());
        file
    }

    fn kubernetes(&self, host: usize) -> PathBuf {
        self.directory.path().join(format!("host{host}"))
    }

    fn data(&self, host: usize) -> PathBuf {
        self.cluster.directory().join(&self.cluster.members()[host].name)
    }

    /// Runs a command of the plan on a host.
    pub fn run(&self, host: usize, command: &str) -> Output {
        let command = command
            .replace("/var/lib/etcd", self.data(host).to_str().unwrap())
            .replace("/etc/kubernetes", self.kubernetes(host).to_str().unwrap());
        let mut shell = Command::new("sh");
        for (name, value) in clean_environment() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        shell
            .args(["-c", &command])
            .env("PATH", &self.path)
            .env("ETCDCTL_ENDPOINTS", self.cluster.endpoints_text())
            .env("XDG_STATE_HOME", self.directory.path())
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .output()
            .unwrap()
    }

    /// Starts and stops the static pods, as the kubelets do it: a pod runs while its manifest exists.
    fn run_kubelets(&mut self) {
        for host in 0..3 {
            let manifests = self.kubernetes(host).join("manifests");
            match (manifests.join("etcd.yaml").exists(), self.cluster.is_running(host)) {
                (true, false) => self.cluster.restart(host).unwrap(),
                (false, true) => {
                    self.cluster.kill(host);
                    // One host has lost its disk and has a new one.
                    if host == 2 {
                        self.cluster.delete_data(host).unwrap();
                    }
                }
                _ => {}
            }
            let has_api_server = manifests.join("kube-apiserver.yaml").exists();
            if has_api_server && !self.api_servers[host] {
                let found = self.cluster.try_etcdctl(&["get", NAMESPACE]);
                assert!(
                    found.is_ok_and(|f| f.contains(NAMESPACE)),
                    "the API server of host {host} starts on an empty etcd"
                );
            }
            self.api_servers[host] = has_api_server;
        }
    }

    pub fn run_plan(&mut self, plan: &str) {
        let mut hosts = 0..0;
        for line in plan.lines() {
            if let Some(host) = line.strip_prefix("   On ") {
                let member = self.cluster.members().iter().position(|m| host == format!("{}:", m.name));
                hosts = member.map_or(0..3, |i| i..i + 1);
            } else if let Some(command) = line.strip_prefix("     ") {
                for host in hosts.clone() {
                    self.run_step(host, command);
                    self.run_kubelets();
                }
            }
        }
    }

    fn run_step(&self, host: usize, command: &str) {
        if command.starts_with("etcdtop") || command.ends_with("echo restored") {
            // For these commands, the plan says "Wait until ...".
            return wait_for(command, || self.run(host, command).status.success().then_some(()));
        }
        let output = self.run(host, command);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "host {host}: {command}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_plan_restores_kubernetes() {
    let mut hosts = Hosts::start(NEWEST).await;
    hosts.cluster.etcdctl(&["put", NAMESPACE, "a"]);
    hosts.cluster.etcdctl(&["put", "/registry/pods/default/a", "a"]);
    let file = &hosts.save("prod.db");
    let endpoints = hosts.cluster.endpoints_text();
    let before = json(&run(&["status", "-o", "json", "--endpoints", &endpoints]));
    hosts.cluster.etcdctl(&["del", "--prefix", "/registry/"]);
    // A snapshot with OpenShift keys gives a plan with OpenShift manifests.
    hosts.cluster.etcdctl(&["put", "/kubernetes.io/namespaces/default", "a"]);
    let plan = run(&["snapshot", "restore-plan", &hosts.save("openshift.db")]);
    assert!(plan.out.contains("manifests/etcd-pod.yaml"), "{}", plan.all());

    let plan = run(&["snapshot", "restore-plan", file]);
    assert_eq!(plan.code, 0, "{}", plan.all());
    hosts.run_plan(&plan.out);

    assert_eq!(hosts.api_servers, [true; 3], "{}", plan.out);
    assert_eq!(
        hosts.cluster.etcdctl(&["get", "--prefix", "/registry/", "--keys-only"]).split_whitespace().count(),
        2
    );
    let after = json(&run(&["status", "-o", "json", "--endpoints", &endpoints]));
    assert_eq!(after["members_ok"], 3, "{after}");
    // With another cluster id, a member with the old data cannot join.
    assert_ne!(after["cluster_id"], before["cluster_id"]);
    let revision = |status: &Value| status["revision"].as_i64().unwrap();
    assert!(revision(&after) > revision(&before) + 1_000_000_000, "{after}");
    // etcd cancels the watches of API servers that continue at an old revision.
    let old = hosts.cluster.try_etcdctl(&["get", NAMESPACE, "--rev", "2"]);
    assert!(old.as_ref().is_err_and(|e| e.contains("compacted")), "{old:?}");
    // The old data is kept.
    let old = fs::read_dir(hosts.data(0)).unwrap().map(|e| e.unwrap().path());
    assert_eq!(old.filter(|p| p.join("snap/db").exists()).count(), 2, "the new and the old data");
    assert!(plan.out.contains("Use etcdutl 3.7 and etcd 3.7"), "{}", plan.out);
}

#[test]
#[ignore = "make test-rest: older etcd"]
fn older_etcdutl_reports_success_but_its_etcd_does_not_start() {
    let (older, file) = (binaries("3.6"), "tests/data/snapshot-3.7.db");
    let directory = tempfile::tempdir().unwrap();
    let data = format!("--data-dir={}", directory.path().join("older").display());
    let restored =
        Command::new(older.etcdutl.unwrap()).args(["snapshot", "restore", file, &data]).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    let urls =
        ["--listen-client-urls", "--listen-peer-urls"].map(|flag| format!("{flag}=http://127.0.0.1:0"));
    let mut etcd = Command::new(older.etcd)
        .arg(data)
        .args(urls)
        .arg("--advertise-client-urls=http://127.0.0.1:1")
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let ended = wait_for("the older etcd to exit", || etcd.try_wait().unwrap());
    assert!(!ended.success());
}
