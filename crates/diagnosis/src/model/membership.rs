//! The member list, as etcd returns it and as etcd stores it.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ids::{ClusterId, MemberId, Term};
use super::text::UntrustedText;

/// The response of the member `member_id` to `Cluster.MemberList`.
pub struct MemberList {
    pub cluster_id: ClusterId,
    pub member_id: MemberId,
    pub raft_term: Term,
    pub members: Vec<ListedMember>,
}

/// An entry of the response to `Cluster.MemberList`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMember {
    pub id: MemberId,
    /// Empty if the member was never started.
    pub name: UntrustedText,
    pub peer_urls: Vec<UntrustedText>,
    /// Empty if the member was never started.
    pub client_urls: Vec<UntrustedText>,
    pub learner: bool,
}

impl ListedMember {
    /// Returns whether the member was added and has never started.
    pub fn unstarted(&self) -> bool {
        self.name.is_empty() && self.client_urls.is_empty()
    }
}

impl From<MemberRecord> for ListedMember {
    fn from(MemberRecord { id, name, peer_urls, client_urls, is_learner }: MemberRecord) -> Self {
        Self { id, name, peer_urls, client_urls, learner: is_learner }
    }
}

impl From<ListedMember> for MemberRecord {
    fn from(ListedMember { id, name, peer_urls, client_urls, learner }: ListedMember) -> Self {
        Self { id, name, peer_urls, client_urls, is_learner: learner }
    }
}

/// An entry of the member list.
/// etcd 3.5 reads it from its v2 store, 3.6 from the `members` bucket of the database.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "StoredMember")]
pub struct MemberRecord {
    pub id: MemberId,
    /// Empty if the member was added, and never started.
    pub name: UntrustedText,
    pub peer_urls: Vec<UntrustedText>,
    /// Empty until the member has joined, also after a restore.
    pub client_urls: Vec<UntrustedText>,
    pub is_learner: bool,
}

impl MemberRecord {
    /// Returns whether one of `urls` is among its peer URLs, with the same spelling.
    pub fn has_peer_url(&self, urls: &[UntrustedText]) -> bool {
        self.peer_urls.iter().any(|url| urls.contains(url))
    }
}

/// etcd's JSON for a member, in its db and at its peer URL.
#[derive(Deserialize)]
struct StoredMember {
    id: u64,
    #[serde(default)]
    name: UntrustedText,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<UntrustedText>>,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<UntrustedText>>,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
}

impl From<StoredMember> for MemberRecord {
    fn from(StoredMember { id, name, peer_urls, client_urls, is_learner }: StoredMember) -> Self {
        let (peer_urls, client_urls) = (peer_urls.unwrap_or_default(), client_urls.unwrap_or_default());
        Self { id: MemberId(id), name, peer_urls, client_urls, is_learner }
    }
}

/// The text has the id, because a removed member often has the name of its successor.
impl fmt::Display for MemberRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_empty() { self.id.fmt(f) } else { write!(f, "{} ({})", self.name, self.id) }
    }
}
