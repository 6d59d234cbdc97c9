//! One client for each member. Each writes new keys, and remembers what etcd has acknowledged.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::Client;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// `delete` gets this prefix.
pub const DELETED_PREFIX: &str = "a/";
/// Keys that follow directly after the deleted ones.
const KEPT_PREFIX: &str = "a0";

#[derive(Clone, Debug)]
pub struct AcknowledgedWrite {
    pub key: String,
    cluster_id: u64,
    revision: i64,
}

#[derive(Default)]
pub struct Writers {
    tasks: JoinSet<()>,
    writes: Arc<Mutex<Vec<AcknowledgedWrite>>>,
    /// Whether a plan has announced the deletion of [`DELETED_PREFIX`].
    pub is_deletion_announced: bool,
    /// The revision of the snapshot, by the id of each cluster that a restore has replaced.
    pub restored: BTreeMap<u64, i64>,
}

impl Writers {
    pub fn add(&mut self, url: String) {
        let (writes, task) = (Arc::clone(&self.writes), self.tasks.len());
        self.tasks.spawn(async move {
            let mut client = Client::connect([&url], None).await.unwrap();
            for (number, prefix) in [KEPT_PREFIX, DELETED_PREFIX].iter().cycle().enumerate() {
                let key = format!("{prefix}{task}-{number}");
                if let Ok(Ok(put)) =
                    timeout(Duration::from_secs(5), client.put(key.as_str(), "x", None)).await
                {
                    let header = put.header().unwrap();
                    let (cluster_id, revision) = (header.cluster_id(), header.revision());
                    writes.lock().unwrap().push(AcknowledgedWrite { key, cluster_id, revision });
                }
                sleep(Duration::from_millis(20)).await;
            }
        });
    }

    pub fn count(&self) -> usize {
        self.writes.lock().unwrap().len()
    }

    pub fn first_key(&self) -> String {
        self.writes.lock().unwrap()[0].key.clone()
    }

    /// Returns the writes so far that no plan has given up.
    pub fn expected(&self) -> Vec<AcknowledgedWrite> {
        let mut writes = self.writes.lock().unwrap().clone();
        writes.retain(|w| !(self.is_deletion_announced && w.key.starts_with(DELETED_PREFIX)));
        writes.retain(|w| self.restored.get(&w.cluster_id).is_none_or(|last| w.revision <= *last));
        writes
    }

    /// One cluster gives each revision to one write. This also finds a second cluster that has stopped since.
    pub fn check_one_history(&self, cluster_id: u64) -> Result<(), String> {
        let (writes, mut revisions) = (self.writes.lock().unwrap(), HashSet::new());
        let is_known = |id| id == cluster_id || self.restored.contains_key(&id);
        let foreign =
            writes.iter().find(|w| !is_known(w.cluster_id) || !revisions.insert((w.cluster_id, w.revision)));
        foreign.map_or(Ok(()), |write| Err(format!("a second cluster has acknowledged {write:?}")))
    }
}
