//! Versions and order of a rolling upgrade, the evidence for its checks, and their results.

pub mod flags;

use std::fmt;
use std::str::FromStr;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use self::flags::UnsupportedFlag;
use super::known_defects::{Release, minor_release};
use super::next_step::{ConnectionFlags, NextStep, Reader};
use super::{ClusterView, ListedMember, MemberId, MemberView, Severity, UntrustedText};

pub const V3_5: MinorVersion = MinorVersion(3, 5);
pub const V3_6: MinorVersion = MinorVersion(3, 6);
pub const V3_7: MinorVersion = MinorVersion(3, 7);

/// The first two numbers of a version of etcd, such as `3.6`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MinorVersion(pub u32, pub u32);

impl MinorVersion {
    /// Reads the start of a version such as `3.6.0`.
    fn of_version(version: &UntrustedText) -> Option<Self> {
        minor_release(version.raw()).map(|(major, minor)| Self(major, minor))
    }

    /// Returns 3.7 for 3.6.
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

/// An entry of the member list. etcd 3.5 reads it from its v2 store, 3.6 from the `members` bucket of the database.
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
    /// Returns `None` for a row that is not in the member list.
    pub fn from_view(m: &MemberView) -> Option<Self> {
        ListedMember::from_view(m).map(Self::from)
    }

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

/// What the process of a member on this host shows.
#[derive(Clone, Debug, Default)]
pub struct LocalMember {
    pub flags: Vec<FlagInUse>,
    /// Whether its next start replays a v2 request. It is `None` if the WAL was not read.
    pub has_v2_entries: Option<bool>,
}

/// A setting of a member that the new version does not support.
#[derive(Clone, Debug)]
pub struct FlagInUse {
    pub flag: UnsupportedFlag,
    /// etcd exits at an unknown argument or a wrong value. It ignores an unknown variable, and an unknown key of a config file.
    pub prevents_start: bool,
}

/// Result of one check before an upgrade. All texts are escaped.
#[derive(Debug, Serialize)]
pub struct UpgradeCheck {
    pub name: &'static str,
    pub what: &'static str,
    pub findings: Vec<UpgradeFinding>,
    /// Why the check is incomplete.
    pub not_checked: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct UpgradeFinding {
    pub name: &'static str,
    pub severity: Severity,
    pub line: String,
    pub evidence: Vec<String>,
    /// Its commands already have their connection flags.
    #[serde(serialize_with = "serialize_steps")]
    pub next: NextStep,
}

fn serialize_steps<S: serde::Serializer>(next: &NextStep, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&next.print(Reader::Shell, &ConnectionFlags::default()))
}

impl UpgradeCheck {
    pub(crate) const fn new(name: &'static str, what: &'static str) -> Self {
        Self { name, what, findings: Vec::new(), not_checked: Vec::new() }
    }

    pub(crate) fn add(
        &mut self,
        name: &'static str,
        severity: Severity,
        line: String,
        next: impl Into<NextStep>,
    ) {
        let next: NextStep = next.into();
        #[cfg(test)]
        next.assert_short_steps();
        self.findings.push(UpgradeFinding { name, severity, line, evidence: Vec::new(), next });
    }

    /// Returns the worst severity, or `None` without a finding. The check can still be incomplete.
    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(|f| f.severity).max()
    }
}

/// Returns the release in the last response of the member.
pub fn release_of(member: &MemberView) -> Option<Release> {
    Release::parse(member.status.as_ref()?.version.raw())
}

/// Returns the minor version in the last response of the member.
pub fn minor_of(member: &MemberView) -> Option<MinorVersion> {
    release_of(member).map(MinorVersion::from)
}

/// Returns the oldest version of etcd that can start with the data of all responding members. The leader raises it when all members,
/// learners too, run a newer one. From 3.6 on, `Status` reports it as the storage version once a member has converted its data.
pub fn cluster_version(view: &ClusterView) -> Option<MinorVersion> {
    let of_member = |m: &MemberView| {
        let stored = m.status.as_ref()?.storage_version.as_ref().and_then(MinorVersion::of_version);
        stored.or_else(|| m.metrics.as_ref().filter(|_| m.metrics_error.is_none())?.cluster_version)
    };
    view.responding().filter_map(of_member).max()
}

/// Returns the version of `etcdctl downgrade enable`. etcd reports it from 3.6 on.
pub fn downgrade_target(view: &ClusterView) -> Option<MinorVersion> {
    view.responding().find_map(|m| MinorVersion::of_version(m.status.as_ref()?.downgrade_target.as_ref()?))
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
