//! Finds out whether a snapshot lacks keys of the v2 API.

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::etcd::Dialer;
use crate::etcd::v2::read_v2_store;
use crate::model::cluster::upgrade::minor_of;
use crate::model::version::V3_6;
use crate::model::{ClusterView, V2Store};

/// Returns `None` if no member has a v2 API that responds.
/// All members have the same store, but `--enable-v2` is a setting of each. So the first one with that API counts.
pub async fn find_v2_keys(dialer: &Dialer, view: &ClusterView) -> Option<V2Store> {
    let old_members = view.responding().filter(|m| minor_of(m).is_some_and(|minor| minor < V3_6));
    let endpoints = old_members.filter_map(|m| m.endpoint.as_ref());
    let mut reads: FuturesUnordered<_> = endpoints.map(|endpoint| read_v2_store(dialer, endpoint)).collect();
    while let Some(read) = reads.next().await {
        match read {
            Ok(V2Store::ApiOff) => {}
            Ok(store) => return Some(store),
            Err(e) => tracing::debug!("the v2 API cannot be read: {e}"),
        }
    }
    None
}
