//! Adds a learner to a lab cluster.

use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::cluster::{DEFAULT_ARGS, TestCluster};
use crate::common::proxy::free_port;

/// A learner with the name `m4`. Its etcd process is killed when this is dropped.
pub struct Learner {
    pub url: String,
    child: Child,
    _directory: TempDir,
}

impl Learner {
    /// Adds the learner to the cluster and starts its etcd.
    pub fn join(cluster: &TestCluster) -> Self {
        Self::join_with(cluster, &[])
    }

    /// Like [`Self::join`], with additional flags for etcd.
    pub fn join_with(cluster: &TestCluster, flags: &[&str]) -> Self {
        let (client, peer) = (free_port(), free_port());
        let peer_url = format!("http://127.0.0.1:{peer}");
        let added = crate::common::wait_for("etcd to accept a new member", || {
            let urls = format!("--peer-urls={peer_url}");
            cluster.try_etcdctl(&["member", "add", "m4", "--learner", &urls]).ok()
        });
        // etcdctl prints the settings for the new member.
        let initial = added.lines().find_map(|l| l.strip_prefix("ETCD_INITIAL_CLUSTER=")).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let url = format!("http://127.0.0.1:{client}");
        let child = Command::new(&cluster.binaries().etcd)
            .args(["--name=m4", "--initial-cluster-state=existing", "--log-level=error"])
            .args(DEFAULT_ARGS)
            .args(flags)
            .arg(format!("--initial-cluster={}", initial.trim_matches('"')))
            .arg(format!("--data-dir={}", directory.path().join("data").display()))
            .arg(format!("--listen-client-urls={url}"))
            .arg(format!("--advertise-client-urls={url}"))
            .arg(format!("--listen-peer-urls={peer_url}"))
            .arg(format!("--initial-advertise-peer-urls={peer_url}"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { url, child, _directory: directory }
    }
}

impl Drop for Learner {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
