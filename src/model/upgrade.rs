//! The order of a rolling upgrade, and the member list that etcd keeps in its database.

use std::fmt;
use std::str::FromStr;

use itertools::Itertools;

use super::known_defects::Release;
use super::{ClusterView, MemberId, MemberView, UntrustedText};

/// A minor version has two numbers, as in `3.6`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MinorVersion(pub u32, pub u32);

impl MinorVersion {
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0, self.1.saturating_add(1))
    }
}

impl From<Release> for MinorVersion {
    fn from(release: Release) -> Self {
        Self(release.0, release.1)
    }
}

impl FromStr for MinorVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(major, minor): (&str, &str)| Some(Self(major.parse().ok()?, minor.parse().ok()?));
        text.split_once('.').and_then(parse).ok_or("use a minor version such as 3.6")
    }
}

impl fmt::Display for MinorVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// etcd 3.5 reads these entries of the member list from its v2 store, 3.6 from the `members` bucket of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    pub id: MemberId,
    /// This is empty if the member was never started.
    pub name: UntrustedText,
    pub peer_urls: Vec<UntrustedText>,
    pub is_learner: bool,
}

/// The text has the id, because a removed member often has the name of its successor.
impl fmt::Display for MemberRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_empty() { self.id.fmt(f) } else { write!(f, "{} ({})", self.name, self.id) }
    }
}

/// The release comes from the last response of the member.
pub fn release_of(member: &MemberView) -> Option<Release> {
    Release::parse(member.status.as_ref()?.version.raw())
}

/// Returns the members that run an older release than `target`. The leader is last, so that it changes only once.
pub fn members_below(view: &ClusterView, target: Release) -> Vec<&MemberView> {
    let older = view.members.iter().filter(|m| m.listed && release_of(m).is_some_and(|r| r < target));
    older.sorted_by_key(|m| m.id == view.leader).collect()
}

/// Returns a text such as `m2, m3, m1 (leader)`.
pub fn describe_order(view: &ClusterView, members: &[&MemberView]) -> String {
    members.iter().map(|m| m.label() + if m.id == view.leader { " (leader)" } else { "" }).join(", ")
}
