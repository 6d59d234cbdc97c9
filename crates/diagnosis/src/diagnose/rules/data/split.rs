//! Facts about a cluster that has lost data or members, which several rules need.
//!
//! `MemberView::separate` is set if another cluster responds at the URLs of a member. Example: the polls show
//! m3 without a quorum, and m1 and m2 are such a cluster. If their member list has m3, then m3 is "left
//! behind" by a restore. If m1 is alone and has far less data, it is an "empty cluster".
//! Otherwise it is a "second cluster".

use crate::diagnose::finding::MemberKey;
use crate::diagnose::repair::{Repair, choose_repair, repair_evidence};
use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView};

/// Returns whether a member on another host is down, and may have writes that its cluster has lost.
/// If it starts, the leader may overwrite that copy.
pub(crate) fn may_have_only_copy(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    let Some(change) = evidence.alarming_change() else { return false };
    // A new id with similar data is a restore.
    let has_lost_data = change.before.cluster_id == change.after.cluster_id || change.is_emptied();
    let was_member = change.before.members.iter().any(|(_, name)| *name == m.name);
    if !has_lost_data || !was_member {
        return false;
    }
    // The files of this host show what its member has.
    if evidence.local_row().is_some_and(|(_, own)| own.id == m.id) {
        return false;
    }
    m.state.has_problem() && !m.state.is_responding()
}

/// Returns whether the responding members are the rest of a cluster whose other members were restored.
pub(crate) fn is_left_behind(view: &ClusterView) -> bool {
    view.outage().is_some()
        && view.members.iter().any(|m| m.separate.is_some_and(|other| other.has_our_members))
}

/// Returns whether the polls show the restored cluster of this host, and `m` has not joined it.
pub(crate) fn waits_for_restore(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    if !is_restored_cluster(evidence) || m.state == MemberState::Connecting {
        return false;
    }
    // A restore writes the names of all members. A member adds its client URLs when it joins.
    let is_from_restore = m.listed && !m.name.is_empty();
    let has_joined = !m.client_urls.is_empty() || m.state.is_responding() || m.has_peers == Some(true);
    is_from_restore && !has_joined
}

/// Returns whether this host was restored, and the polls do not show another cluster id.
fn is_restored_cluster(evidence: &ClusterEvidence) -> bool {
    let Some(etcd) = &evidence.local_etcd else { return false };
    let Some(restore) = &etcd.restores.last else { return false };
    match (restore.cluster_id, evidence.cluster_id) {
        (Some(restored_id), Some(polled_id)) => restored_id == polled_id,
        _ => true,
    }
}

/// Returns whether a member is in another cluster that has writes of its own.
pub(crate) fn has_second_cluster(evidence: &ClusterEvidence) -> bool {
    evidence.members.iter().any(|m| m.separate.is_some() && !is_empty_cluster(evidence, m))
}

/// Returns whether a member has started without its data, as a cluster of its own.
pub(crate) fn is_empty_cluster(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    if !m.separate.is_some_and(|other| other.is_emptied) {
        return false;
    }
    // A restore of an old snapshot has a low revision too. Only the files of a member show the difference:
    // then the member of this host must join `m`.
    let Some(repair) = repair_evidence(evidence) else { return true };
    match choose_repair(&repair).repair {
        Repair::Join(peer) => peer.record.name != m.name,
        _ => true,
    }
}

/// Returns the members that an outage is about. Only a cause for all of them explains it.
pub fn unhealthy(view: &ClusterView) -> Vec<MemberKey> {
    let members = view.members.iter().filter(|m| !m.state.is_healthy() && !view.is_unmatched_endpoint(m));
    members.map(MemberKey::of).collect()
}
