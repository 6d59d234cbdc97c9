//! Finds out whether Kubernetes uses a cluster. The host does not show that for an external etcd.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::etcd::Connection;
use crate::model::ClusterEvidence;

/// Each API server with the default `--etcd-prefix` creates this key at its first start.
const SYSTEM_NAMESPACE: &[u8] = b"/registry/namespaces/kube-system";
const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(super) struct KubernetesProbe(Arc<OnceLock<bool>>);

impl KubernetesProbe {
    /// Only the first call reads the key, because etcd logs each read that it refuses.
    pub(super) async fn read(&self, connection: &Connection) {
        if self.0.get().is_none() {
            let key = connection.get_key(SYSTEM_NAMESPACE, READ_TIMEOUT).await;
            self.0.get_or_init(|| matches!(key, Ok(Some(_))));
        }
    }

    pub(super) fn attach(&self, view: &mut ClusterEvidence) {
        view.has_kubernetes_keys = self.0.get() == Some(&true);
    }
}
