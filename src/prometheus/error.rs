//! Why Prometheus gave no usable data.

use thiserror::Error;

/// The message is one line, names Prometheus and the next step, and is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct PrometheusError(pub String);

impl PrometheusError {
    pub(super) fn too_much(what: &str) -> Self {
        Self(format!("Prometheus returned {what}: select fewer series with --prometheus-selector"))
    }

    pub(super) fn no_instance() -> Self {
        Self("some series of etcd in Prometheus have no label instance and are ignored: add that label to each member".into())
    }
}

/// Remedy if the labels mix several clusters, or split one cluster.
pub(super) const SET_CLUSTER_LABELS: &str = "name the labels of a cluster with --prometheus-cluster-labels";
