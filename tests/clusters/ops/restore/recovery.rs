//! What the tests of `recover quorum` share.

use std::fs;
use std::path::PathBuf;

use etcd_client::Client;
use etcdtop::sandbox::SandboxOptions;
use etcdtop::snapshot::{Snapshot, cluster_release, sample_writes};
use serde_json::Value;

use super::{RestoreHost, retry};
use crate::common::process::{compile_library, install};
use crate::common::run::{RunOutput, run_with};
use crate::common::{clean_command, wait_for};
use crate::support::cluster::{TestCluster, binaries};
use crate::support::restore_hosts::NAMESPACE;

pub const NO_COMMITS: &str = "--backend-batch-interval=1h";
pub const WRITES: i64 = 20;

impl RestoreHost {
    /// `before_start` is a shell command. The log of the private etcd is in `private.log`.
    pub fn install_etcd(&self, version: &str, before_start: &str) {
        let script = format!(
            "#!/bin/sh\n[ $1 = --version ] && exec '{0}' $1\n{before_start}\nexec '{0}' \"$@\" 2>'{1}'\n",
            binaries(version).etcd.display(),
            self.path("private.log").display()
        );
        fs::write(self.path("script"), script).unwrap();
        install(&self.path("script"), &self.path("bin/etcd"));
    }

    /// Runs the arguments of etcdtop with `--confirm=m1 -o json`.
    #[track_caller]
    pub fn confirm(&self, arguments: &str, code: i32) -> RunOutput {
        let output = self.run(&format!("{arguments} --confirm=m1 -o json"), &[]);
        assert_eq!(output.code, code, "{}", output.all());
        output
    }

    /// Works like [`Self::confirm`], but the program is killed after its first rename.
    pub fn kill_after_rename(&self, arguments: &str) {
        let library = self.path("signal.so");
        if !library.exists() {
            compile_library("signal_after_rename.c", &library);
        }
        let preload = [("LD_PRELOAD", library.to_str().unwrap()), ("RENAME_SIGNAL", "9")];
        let output = self.run(&format!("{arguments} --confirm=m1"), &preload);
        assert_eq!(output.code, -1, "{}", output.all());
    }

    pub fn run(&self, arguments: &str, variables: &[(&str, &str)]) -> RunOutput {
        self.with_arguments(arguments, |args, env| run_with(args, &[env, variables].concat()))
    }
}

pub fn data_of(cluster: &TestCluster) -> PathBuf {
    cluster.directory().join("m1")
}

pub fn recover(cluster: &TestCluster) -> String {
    format!("recover quorum --data-dir={} --manifest-dir=@/manifests", data_of(cluster).display())
}

/// Returns the revision of a recovery before it was raised.
pub fn kept_revision(report: &Value) -> i64 {
    let db = PathBuf::from(report["data_dir"].as_str().unwrap()).join("member/snap/db");
    sample_writes(&Snapshot::open(&db).unwrap())[0].revision.0
}

/// Writes revision 2, and commits the db of m1 with the version of its cluster.
pub async fn commit_db(cluster: &TestCluster, host: &RestoreHost) -> Client {
    let endpoint = cluster.members()[0].client.raw();
    let mut client = Client::connect([endpoint], None).await.unwrap();
    client.put(NAMESPACE, "value", None).await.unwrap();
    let file = host.path("before.db");
    wait_for("the version of the cluster", || {
        let _ = fs::remove_file(&file);
        let mut etcdctl = clean_command(&cluster.binaries().etcdctl);
        etcdctl.args(["--endpoints", endpoint, "snapshot", "save"]).arg(&file).output().unwrap();
        cluster_release(&Snapshot::open(&file).ok()?)
    });
    client
}

pub async fn put_keys(client: &mut Client) {
    for number in 0..WRITES {
        client.put(format!("new/{number}"), format!("value-{number}"), None).await.unwrap();
    }
}

pub fn count_keys(cluster: &TestCluster, flags: &[&str]) -> i64 {
    let keys = retry(cluster, &[&["get", "new/", "--prefix", "--keys-only"], flags].concat());
    keys.split_whitespace().count().try_into().unwrap()
}

/// Returns the arguments of the last command in a refusal.
pub fn last_command(refusal: &RunOutput) -> &str {
    commands(refusal).pop().unwrap()
}

/// Returns the arguments of each command of etcdtop in a refusal.
pub fn commands(refusal: &RunOutput) -> Vec<&str> {
    refusal.err.lines().filter_map(|line| line.trim().strip_prefix("etcdtop ")).collect()
}

/// Returns three members, of which m1 is the leader and has revision 2 in its db. `flag` is for etcd.
pub async fn cluster_with_leader_m1(host: &RestoreHost, version: &str, flag: &str) -> (TestCluster, Client) {
    host.install_etcdutl(version, "");
    host.install_etcd(version, "");
    fs::create_dir(host.path("backups")).unwrap();
    let (version, extra_args) = (Some(version.into()), vec![flag.into()]);
    let cluster =
        TestCluster::start(SandboxOptions { version, extra_args, ..SandboxOptions::default() }).await;
    let mut client = commit_db(&cluster, host).await;
    let id = client.status().await.unwrap().header().unwrap().member_id();
    let leader = cluster.members()[cluster.leader()].client.raw();
    Client::connect([leader], None).await.unwrap().move_leader(id).await.unwrap();
    assert_eq!(cluster.leader(), 0);
    (cluster, client)
}
