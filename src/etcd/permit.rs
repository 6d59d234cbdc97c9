//! The right to change a cluster. Every changing call needs a [`Permit`]. Only two places create one: the
//! confirmation of a plan (`ops::plan::guard`) and the lab for its own cluster.
//! `clippy.toml` forbids it elsewhere.

use crate::model::ClusterId;

/// A permit cannot be copied, and no other crate can create one.
#[derive(Debug)]
pub struct Permit {
    cluster: Option<ClusterId>,
}

impl Permit {
    /// Creates the permit for a confirmed plan. Only `ops::plan::guard` calls it.
    pub(crate) const fn granted(cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster) }
    }

    /// Creates the permit for a cluster that the lab started. Only the load of the lab calls it.
    pub(crate) const fn for_lab() -> Self {
        Self { cluster: None }
    }

    /// `cluster` is `None` if the cluster of the connection was not verified.
    pub fn covers(&self, cluster: Option<ClusterId>) -> bool {
        self.cluster.is_none() || self.cluster == cluster
    }
}
