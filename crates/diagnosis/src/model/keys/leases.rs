//! The leases of a cluster, as its leader reports them.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::UntrustedText;

/// The number of leases, and those that expire first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseList {
    pub at: Timestamp,
    /// Number of all leases of the cluster.
    pub count: u64,
    /// Leases that expire first, in this order.
    pub first: Vec<LeaseView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseView {
    pub lease: i64,
    /// Each keep-alive gives the lease this many seconds.
    pub ttl: u64,
    /// The lease expires after this many seconds.
    /// It is `None` if the member has just become the leader or lost that role.
    pub remaining: Option<u64>,
    /// `None` if the keys do not fit into one response.
    pub key_count: Option<u64>,
    /// First keys in alphabetical order. Long keys are shortened.
    pub first_keys: Vec<UntrustedText>,
}
