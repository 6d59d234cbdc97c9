//! Facts about a cluster that has lost data or members, which several rules need.

use crate::diagnose::finding::MemberKey;
use crate::diagnose::repair::{Repair, choose_repair, repair_evidence};
use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView};

/// A member that was down while its cluster lost data can have the only copy.
/// If it starts, the leader may overwrite that copy.
pub fn may_have_only_copy(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    let Some(change) = evidence.alarming_change() else { return false };
    let has_lost_data = change.before.cluster_id == change.after.cluster_id || change.is_emptied();
    let is_local = evidence.local_row().is_some_and(|(_, own)| own.id == m.id);
    let was_member = change.before.members.iter().any(|(_, name)| *name == m.name);
    has_lost_data && was_member && !is_local && m.state.has_problem() && !m.state.is_responding()
}

/// Returns whether the responding members are the rest of a cluster whose other members were restored.
pub fn is_left_behind(view: &ClusterView) -> bool {
    view.outage().is_some()
        && view.members.iter().any(|m| m.separate.is_some_and(|other| other.has_our_members))
}

/// A restore writes the names of all members. A member adds its client URLs when it joins.
pub fn waits_for_restore(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    let restore = evidence.local_etcd.as_ref().and_then(|etcd| etcd.restores.last.as_ref());
    let is_restored = restore.is_some_and(|restore| {
        restore.cluster_id.zip(evidence.cluster_id).is_none_or(|(new, shown)| new == shown)
    });
    let has_joined = !m.client_urls.is_empty() || m.state.is_responding() || m.has_peers == Some(true);
    is_restored && m.listed && !m.name.is_empty() && !has_joined && m.state != MemberState::Connecting
}

/// Returns whether a member is in another cluster that has writes of its own.
pub fn has_second_cluster(evidence: &ClusterEvidence) -> bool {
    evidence.members.iter().any(|m| m.separate.is_some() && !is_empty_cluster(evidence, m))
}

/// A restore of an old snapshot has a low revision too.
/// Only the evidence on the host of a member shows the difference.
pub fn is_empty_cluster(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    if !m.separate.is_some_and(|other| other.is_emptied) {
        return false;
    }
    let Some(repair) = repair_evidence(evidence) else { return true };
    !matches!(choose_repair(&repair).repair, Repair::Join(peer) if peer.record.name == m.name)
}

/// Returns the members that an outage is about. Only a cause for all of them explains it.
pub fn unhealthy(view: &ClusterView) -> Vec<MemberKey> {
    let members = view.members.iter().filter(|m| !m.state.is_healthy() && !view.is_unmatched_endpoint(m));
    members.map(MemberKey::of).collect()
}
