//! Makes one member's defragmentation as slow as a test needs. etcdtop sees no sign of it in advance.

use std::fs;
use std::fs::File;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::cluster::TestCluster;
use crate::common::{wait_for, wait_for_async};

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tools/staging/services/slow_defrag.c");

/// Stalls the next defragmentation of a member until this is dropped. Raft and `/metrics` go on.
///
/// bbolt waits for the lock of its new file, as in the lab. The lab must be faster than etcd to get that lock. Here the
/// kernel stops etcd until the lock is taken, so the db can be empty and the machine busy.
/// The stall comes before etcd logs "defragmenting".
pub struct SlowDefragmentation {
    lock_holder: Child,
    directory: TempDir,
}

impl SlowDefragmentation {
    /// Needs root. [`super::stalled_defragmentation`] does not, but it needs a proxy without TLS.
    pub fn new(cluster: &TestCluster, member: usize) -> Self {
        super::tools::require_ignored("root");
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("slow_defragmentation");
        assert!(Command::new("cc").args([SOURCE, "-o"]).arg(&program).status().unwrap().success());
        let lock_holder = Command::new(program)
            .arg(etcdtop::lab::db_directories(cluster).nth(member).unwrap())
            .stdin(Stdio::piped())
            .stdout(File::create(directory.path().join("output")).unwrap())
            .spawn()
            .unwrap();
        let mut this = Self { lock_holder, directory };
        wait_for("the watch on the db directory", || {
            assert_eq!(this.lock_holder.try_wait().unwrap(), None, "{SOURCE} has exited");
            this.has_printed("ready").then_some(())
        });
        this
    }

    /// Waits until the member is stalled.
    pub async fn wait(&self) {
        wait_for_async("a stalled defragmentation", || self.has_printed("stalled").then_some(())).await;
    }

    fn has_printed(&self, word: &str) -> bool {
        fs::read_to_string(self.directory.path().join("output")).unwrap().contains(word)
    }
}

impl Drop for SlowDefragmentation {
    fn drop(&mut self) {
        // `wait` closes the standard input.
        let _ = self.lock_holder.wait();
    }
}
