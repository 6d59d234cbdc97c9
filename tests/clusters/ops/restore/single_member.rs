//! A real cluster of one member with its host, on which tests follow printed commands.

use std::process::Output;

use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use super::{RestoreHost, retry};
use crate::common::run::{json, program};
use crate::common::{clean_command, wait_timeout};
use crate::support::cluster::{NEWEST, TestCluster};

pub struct SingleMember {
    pub cluster: TestCluster,
    pub host: RestoreHost,
    /// Flags of a restore that name the data directory and the member.
    pub flags: String,
}

impl SingleMember {
    /// `@` in the flags of etcd is the directory of the host.
    pub async fn start(version: &str, etcd_flags: &[&str]) -> Self {
        let host = RestoreHost::new();
        host.install_etcdutl(version, "");
        let directory = host.0.path().to_str().unwrap();
        let extra_args = etcd_flags.iter().map(|flag| flag.replace('@', directory)).collect();
        let version = Some(version.into());
        let options = SandboxOptions { members: 1, version, extra_args, ..SandboxOptions::default() };
        let cluster = TestCluster::start(options).await;
        let (data, url) = (cluster.directory().join("m1"), &cluster.members()[0].peer_url);
        let flags = format!("--data-dir={} --initial-cluster=m1={url}", data.display());
        Self { cluster, host, flags }
    }

    pub async fn newest() -> Self {
        Self::start(NEWEST, &[]).await
    }

    pub fn put(&self, key: &str, value: &str) {
        retry(&self.cluster, &["put", key, value]);
    }

    pub fn get(&self, key: &str) -> String {
        retry(&self.cluster, &["get", key, "--print-value-only"]).trim().into()
    }

    pub fn save(&self, name: &str) {
        retry(&self.cluster, &["snapshot", "save", self.host.path(name).to_str().unwrap()]);
    }

    /// A snapshot makes etcd write its last changes to the db.
    pub fn stop(&mut self) {
        self.save("last.db");
        self.cluster.kill(0);
    }

    pub async fn restart(&mut self) {
        self.cluster.restart(0).unwrap();
        self.cluster.wait_ready(wait_timeout()).await.unwrap();
    }

    /// Restores `prod.db`, and returns the report with the printed commands for this host.
    pub fn restore(&self, flags: &str) -> (Value, Vec<String>) {
        let flags = format!("{} {flags} --endpoints={} -o json", self.flags, self.cluster.endpoints_text());
        let report = json(&self.host.expect(&flags, 0, ""));
        let lines = report["next"].as_array().unwrap().iter();
        let commands = lines.filter_map(|line| line.as_str()?.strip_prefix("  ")).map(String::from).collect();
        (report, commands)
    }

    pub fn shell(&self, line: &str) -> Output {
        let programs = [program(), self.host.path("bin/etcdutl"), self.cluster.binaries().etcdctl.clone()];
        let directories = programs.iter().map(|p| p.parent().unwrap().display().to_string());
        let mut shell = clean_command("sh");
        shell.env("PATH", directories.collect::<Vec<_>>().join(":") + ":/usr/bin:/bin");
        shell
            .env("ETCDTOP_ENDPOINTS", self.cluster.endpoints_text())
            .env("XDG_STATE_HOME", self.host.0.path());
        shell.args(["-c", line]).output().unwrap()
    }

    #[track_caller]
    pub fn follow(&self, line: &str) {
        let output = self.shell(line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Returns whether the member runs with the id and the revision in the report of a restore.
    pub fn has_restored_data(&self, report: &Value) -> bool {
        let status: Value = serde_json::from_slice(&self.shell("etcdtop status -o json").stdout).unwrap();
        status["cluster_id"] == report["cluster_id"]
            && status["revision"].as_i64() >= report["revision"].as_i64()
    }
}
