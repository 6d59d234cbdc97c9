//! The versions of the members, and the order of a rolling upgrade.

use crate::model::version::{MinorVersion, Release};
use crate::model::{ClusterView, MemberView, Ordered, Sentence, sentence};

/// Returns the release in the last response of the member.
pub fn release_of(member: &MemberView) -> Option<Release> {
    Release::parse(member.status.as_ref()?.version.raw())
}

/// Returns the minor version in the last response of the member.
pub fn minor_of(member: &MemberView) -> Option<MinorVersion> {
    release_of(member).map(MinorVersion::from)
}

/// Returns the oldest version of etcd that can start with the data of all responding members.
/// The leader raises it when all members, learners too, run a newer one.
/// From 3.6 on, `Status` reports it as the storage version once a member has converted its data.
pub fn cluster_version(view: &ClusterView) -> Option<MinorVersion> {
    view.responding().filter_map(cluster_version_of).max()
}

fn cluster_version_of(m: &MemberView) -> Option<MinorVersion> {
    let stored = m.status.as_ref()?.storage_version.as_ref().and_then(MinorVersion::of_version);
    if stored.is_some() || m.metrics_error.is_some() {
        return stored;
    }
    m.metrics.as_ref()?.cluster_version
}

/// Returns the version of `etcdctl downgrade enable`. etcd reports it from 3.6 on.
pub fn downgrade_target(view: &ClusterView) -> Option<MinorVersion> {
    view.responding().find_map(|m| MinorVersion::of_version(m.status.as_ref()?.downgrade_target.as_ref()?))
}

/// Returns the members that run an older release than `target`.
/// The leader is last, so that it changes only once.
pub fn members_below(view: &ClusterView, target: Release) -> Vec<&MemberView> {
    let older = view.members.iter().filter(|m| m.listed && release_of(m).is_some_and(|r| r < target));
    older.ordered_by_key(|m| m.id == view.leader).collect()
}

/// Returns a text such as `m2, m3, m1 (leader)`.
pub fn describe_order(view: &ClusterView, members: &[&MemberView]) -> Sentence {
    let role = |m: &MemberView| if m.id == view.leader { " (leader)" } else { "" };
    Sentence::join(members.iter().map(|m| sentence!("{}{}", m, role(m))), ", ")
}
