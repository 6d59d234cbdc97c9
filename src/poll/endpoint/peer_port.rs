//! Reads the member list at a peer URL. A learner returns it only there.

use std::time::Duration;

use crate::etcd::Dialer;
use crate::etcd::http::HttpConnection;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, Endpoint, ListedMember, MemberStatus, UntrustedText};

/// A peer URL, and the dialer with the certificates for it.
#[derive(Clone, Debug)]
pub(crate) struct PeerPort {
    pub(crate) url: UntrustedText,
    pub(crate) dialer: Dialer,
}

impl PeerPort {
    /// Returns the reply to `GET /members` (`peerMembersHandler` in etcd 3.4 to 3.7).
    pub(crate) async fn read_members(&self, limit: Duration) -> Option<(ClusterId, Vec<MemberRecord>)> {
        let url = Endpoint::parse(self.url.raw()).ok()?;
        let reply = HttpConnection::default().get(&self.dialer, &url, "/members", limit).await.ok()?;
        Some((reply.cluster_id?, serde_json::from_slice(&reply.body).ok()?))
    }

    /// Returns `None` unless this is the port of the member that has reported `status`.
    pub(super) async fn read_list_of(
        &self,
        status: &MemberStatus,
        limit: Duration,
    ) -> Option<Vec<ListedMember>> {
        let (cluster_id, members) = self.read_members(limit).await?;
        let own = members.iter().find(|m| m.id == status.member_id)?;
        if cluster_id != status.cluster_id || !own.peer_urls.contains(&self.url) {
            return None;
        }
        Some(members.into_iter().map(Into::into).collect())
    }
}
