//! Three simulated hosts, each with a real etcd, on which tests run printed commands.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use super::cluster::{TestCluster, binaries};
use crate::common::run::{program, run_with};
use crate::common::{clean_command, wait_for, wait_timeout};

pub const NAMESPACE: &str = "/registry/namespaces/default";

pub struct Hosts {
    pub cluster: TestCluster,
    pub directory: TempDir,
    /// Additional variables for each command.
    pub env: Vec<(&'static str, String)>,
    /// `PATH` of each command.
    path: OsString,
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
        Self { cluster, directory, env: Vec::new(), path }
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

    fn data(&self, host: usize) -> PathBuf {
        self.cluster.directory().join(&self.cluster.members()[host].name)
    }

    /// Runs a command on a host.
    pub fn run(&self, host: usize, command: &str) -> Output {
        let command = command.replace("/var/lib/etcd", self.data(host).to_str().unwrap());
        let mut shell = clean_command("sh");
        shell
            .args(["-c", &command])
            .env("PATH", &self.path)
            .env("ETCDCTL_ENDPOINTS", self.cluster.endpoints_text())
            .env("XDG_STATE_HOME", self.directory.path())
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .output()
            .unwrap()
    }

    /// Restores all members, which must be stopped, and starts them. `file` is quoted for a shell.
    pub async fn restore(&mut self, file: &str) {
        let mut id = String::new();
        for host in 0..3 {
            let name = &self.cluster.members()[host].name;
            let flags = format!(
                "--name={name} --confirm={name} --data-dir=/var/lib/etcd --manifest-dir=/nonexistent {id}"
            );
            let output = self.run(host, &format!("etcdtop snapshot restore {file} {flags} -o json"));
            assert!(output.status.success(), "{output:?}");
            let report: Value = serde_json::from_slice(&output.stdout).unwrap();
            id = format!("--restore-id={}", report["restore_id"]);
        }
        (0..3).for_each(|host| self.cluster.restart(host).unwrap());
        self.cluster.wait_ready(wait_timeout()).await.unwrap();
        self.run(0, "etcdtop diagnose --for=0s --accept-change");
        wait_for("a healthy cluster", || self.run(0, "etcdtop health").status.success().then_some(()));
    }
}
