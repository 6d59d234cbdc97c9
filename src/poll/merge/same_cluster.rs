//! Distinguishes two clusters with the same cluster id. etcd computes the id from the peer URLs and the
//! token, so two sites with the same address plan have the same cluster and member ids.
//!
//! A linearizable read returns after the member has applied everything that its cluster had committed before.
//! If it still has applied less than another member had committed before the read,
//! the two members are in different clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use crate::etcd::Connection;
use crate::model::host::settings::DEFAULT_PEER_URL;
use crate::model::{Bytes, MemberStatus, RaftIndex};
use crate::poll::endpoint::report::EndpointId;

/// A read, and the `Status` after it, may take this long.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// A hash reads the whole db. Two large ones hardly have the same number of entries.
const MAX_HASHED_SIZE: Bytes = Bytes(16 << 20);

pub(crate) struct ComparedEndpoint {
    pub(crate) source: EndpointId,
    pub(crate) connection: Connection,
    /// Committed index of the member before the comparison.
    pub(crate) committed: RaftIndex,
}

/// Returns whether each endpoint belongs to another cluster than the first one.
/// Endpoints without a result are missing.
pub(crate) async fn find_others(mut endpoints: Vec<ComparedEndpoint>) -> BTreeMap<EndpointId, bool> {
    let mut found = BTreeMap::new();
    // Twice: before 3.4.42, 3.5.28 and 3.6.9 a member whose process was paused may answer one read too early.
    for _ in 0..2 {
        let reads = endpoints.iter().map(|e| e.connection.status_after_read(READ_TIMEOUT));
        let reads: Vec<_> = join_all(reads).await.into_iter().map(Result::ok).collect();
        for (i, endpoint) in endpoints.iter().enumerate().skip(1) {
            let first = ComparedRead { endpoint: &endpoints[0], status: reads[0].as_ref() };
            let other = ComparedRead { endpoint, status: reads[i].as_ref() };
            if let Some(is_other) = is_other_cluster(first, other).await {
                // Both rounds must agree.
                *found.entry(endpoint.source).or_insert(true) &= is_other;
            }
        }
        if !found.values().any(|is_other| *is_other) {
            break;
        }
        for (endpoint, status) in endpoints.iter_mut().zip(reads) {
            if let Some(status) = status {
                endpoint.committed = status.raft_index;
            }
        }
    }
    found
}

/// An endpoint, and its `Status` after a linearizable read.
#[derive(Clone, Copy)]
struct ComparedRead<'a> {
    endpoint: &'a ComparedEndpoint,
    /// `None` if the read has failed.
    status: Option<&'a MemberStatus>,
}

impl ComparedRead<'_> {
    fn is_behind(self, other: Self) -> bool {
        self.status.is_some_and(|status| status.raft_applied_index < other.endpoint.committed)
    }
}

/// Returns `None` if a read has failed, and the other one proves nothing.
async fn is_other_cluster<'a>(first: ComparedRead<'a>, other: ComparedRead<'a>) -> Option<bool> {
    if first.is_behind(other) || other.is_behind(first) {
        return Some(true);
    }
    let status = first.status?;
    if status.member_id != other.status?.member_id {
        return Some(false);
    }
    Some(are_twins(&first.endpoint.connection, &other.endpoint.connection, status).await == Some(true))
}

/// Returns whether two endpoints with one member id lead to two clusters of one member each.
/// Those that have started without settings have the same ids, and often the same number of entries.
async fn are_twins(a: &Connection, b: &Connection, status: &MemberStatus) -> Option<bool> {
    let (ours, theirs) = tokio::try_join!(a.members(READ_TIMEOUT), b.members(READ_TIMEOUT)).ok()?;
    let ([ours], [theirs]) = (ours.as_slice(), theirs.as_slice()) else { return None };
    if ours != theirs {
        return Some(true);
    }
    if status.db_size? > MAX_HASHED_SIZE || ours.peer_urls != [DEFAULT_PEER_URL.into()] {
        return None;
    }
    let (ours, theirs) =
        tokio::try_join!(a.hash_kv(status.revision, READ_TIMEOUT), b.hash_kv(status.revision, READ_TIMEOUT))
            .ok()?;
    Some(ours.compact_revision == theirs.compact_revision && ours.hash != theirs.hash)
}
