//! Finds out whether Kubernetes uses a cluster. The host does not show that for an external etcd.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::etcd::{Connection, EtcdError};

/// Each API server with the default `--etcd-prefix` creates this key at its first start.
const SYSTEM_NAMESPACE: &[u8] = b"/registry/namespaces/kube-system";
const READ_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(super) struct KubernetesProbe(Arc<OnceLock<bool>>);

impl KubernetesProbe {
    /// A refusal counts as an answer, because etcd logs each one.
    pub(super) async fn read(&self, connection: &Connection) {
        let has_key = match connection.get_key(SYSTEM_NAMESPACE, READ_TIMEOUT).await {
            Ok(key) => key.is_some(),
            Err(EtcdError::PermissionDenied | EtcdError::Auth { .. }) => false,
            Err(_) => return,
        };
        self.0.get_or_init(|| has_key);
    }

    pub(super) fn answer(&self) -> Option<bool> {
        self.0.get().copied()
    }
}
