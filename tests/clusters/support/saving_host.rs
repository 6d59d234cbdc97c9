//! A shell for backup scripts, with a cluster that can lose its data.

use std::fs;

use etcd_client::{Client, PutOptions, Txn, TxnOp};
use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::{SnapshotMetadata, read_snapshot};
use itertools::Itertools;
use tempfile::TempDir;

use super::cluster::{TestCluster, fast_election_args};
use crate::common::run::program;
use crate::common::{bare_command, wait_timeout};

/// A single member, and the current directory of the commands.
pub struct SavingHost {
    pub cluster: TestCluster,
    pub directory: TempDir,
}

impl SavingHost {
    /// The config file has the context `prod`.
    pub async fn new() -> Self {
        let options =
            SandboxOptions { members: 1, extra_args: fast_election_args(), ..SandboxOptions::default() };
        Self::with_cluster(TestCluster::start(options).await)
    }

    pub fn with_cluster(cluster: TestCluster) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let config = format!("[contexts.prod]\nendpoints = [\"{}\"]\n", cluster.endpoints_text());
        fs::create_dir_all(directory.path().join("etcdtop")).unwrap();
        fs::write(directory.path().join("etcdtop/config.toml"), config).unwrap();
        Self { cluster, directory }
    }

    /// Runs a shell command with the endpoint in `$URL`. Expects a warning only if `text` is not empty.
    /// Returns both outputs.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, text: &str) -> String {
        let mut shell = bare_command("/bin/sh");
        shell.args(["-ec", line]).current_dir(self.directory.path());
        let programs = [program(), self.cluster.binaries().etcd.clone()];
        let path = programs.map(|program| program.parent().unwrap().display().to_string()).join(":");
        shell.env("PATH", format!("{path}:/usr/bin:/bin"));
        shell.envs(
            ["XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, self.directory.path())),
        );
        let output = shell.env("URL", self.cluster.endpoints_text()).output().unwrap();
        let all = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let has_text = if text.is_empty() { !all.contains("warning") } else { all.contains(text) };
        assert!(output.status.code() == Some(code) && has_text, "{line}: {}\n{all}", output.status);
        all
    }

    pub fn put(&self, values: &[&str]) {
        for value in values {
            self.cluster.etcdctl(&["put", "key", value]);
        }
    }

    /// Expects a verified snapshot.
    #[track_caller]
    pub fn metadata(&self, name: &str) -> SnapshotMetadata {
        let saved = read_snapshot(self.directory.path().join(name)).unwrap();
        assert_eq!(saved.warning(), None);
        saved.metadata.unwrap()
    }

    /// The new cluster has the same id.
    pub async fn wipe(&mut self) {
        self.cluster.kill(0);
        self.cluster.delete_data(0).unwrap();
        self.cluster.restart(0).unwrap();
        self.cluster.wait_ready(wait_timeout()).await.unwrap();
    }

    /// Restores a snapshot with etcdutl. The cluster keeps its id.
    pub async fn restore(&mut self, arguments: &str) {
        self.cluster.kill(0);
        self.cluster.delete_data(0).unwrap();
        let flags = self.cluster.members()[0].restore_flags().into_iter().join(" ");
        self.expect(&format!("etcdutl snapshot restore {arguments} {flags}"), 0, "restored snapshot");
        self.cluster.restart(0).unwrap();
        self.cluster.wait_ready(wait_timeout()).await.unwrap();
    }

    pub async fn client(&self) -> Client {
        Client::connect([self.cluster.endpoints_text()], None).await.unwrap()
    }

    /// Writes the keys `PREFIX/0`, `PREFIX/1` and so on, 100 in each revision. The lease 0 means none.
    pub async fn put_many(&self, prefix: &str, count: u64, lease: i64) {
        let mut client = self.client().await;
        let options = PutOptions::new().with_lease(lease);
        let puts = (0..count).map(|i| TxnOp::put(format!("{prefix}/{i}"), "x", Some(options.clone())));
        for chunk in puts.collect_vec().chunks(100) {
            client.txn(Txn::new().and_then(chunk)).await.unwrap();
        }
    }

    /// Returns the sorted names in a directory, also the hidden ones.
    pub fn names(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.directory.path().join(directory)).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).sorted().collect()
    }

    /// Returns the sorted names of the snapshots that `snapshot list` shows as held.
    pub fn held(&self, directory: &str) -> Vec<String> {
        let json =
            self.expect(&format!("cd {directory}; etcdtop snapshot list . -o json 2>/dev/null"), 0, "");
        let rows: Vec<serde_json::Value> = serde_json::from_str(&json).unwrap();
        let held = rows.iter().filter(|row| !row["held"].is_null());
        held.map(|row| row["file"].as_str().unwrap().replace("./", "")).sorted().collect()
    }
}
