//! Stops a defragmentation inside etcd, so that a test can cause a fault in the middle of it.

use etcd_client::{Client, SnapshotStreaming};

use super::cluster::TestCluster;
use crate::common::held_call::HeldCall;
use crate::common::wait_for_async;

/// The member has created its new file, and does not replace the old one until this is dropped.
///
/// etcd waits for all readers before it replaces the file, and a snapshot that is not read is such a reader. So the db must be
/// larger than the buffers of the stream: 8 MiB are enough.
pub struct StalledDefragmentation {
    _snapshots: Vec<SnapshotStreaming>,
}

impl StalledDefragmentation {
    /// Lets the held call of `Defragment` continue until it stalls. The snapshots start only now, because etcdtop does not
    /// defragment a member that sends one.
    pub async fn from_call(cluster: &TestCluster, mut call: HeldCall) -> Self {
        call.wait().await;
        let mut snapshots = Vec::new();
        for member in cluster.members() {
            let mut client = Client::connect([member.client.raw()], None).await.unwrap();
            let mut snapshot = client.snapshot().await.unwrap();
            snapshot.message().await.unwrap();
            snapshots.push(snapshot);
        }
        let temp_files = || {
            let directories =
                cluster.members().iter().map(|m| cluster.directory().join(&m.name).join("member/snap"));
            let files = directories.flat_map(|directory| std::fs::read_dir(directory).unwrap().flatten());
            files
                .map(|f| f.path())
                .filter(|path| path.to_string_lossy().contains("db.tmp"))
                .collect::<Vec<_>>()
        };
        // A member that was killed in an earlier defragmentation can have left its file.
        let earlier_files = temp_files();
        drop(call);
        let has_started = || temp_files().into_iter().find(|file| !earlier_files.contains(file));
        wait_for_async("the new file of a defragmentation", has_started).await;
        Self { _snapshots: snapshots }
    }
}
