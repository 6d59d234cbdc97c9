//! Decides how the cluster of each running peer relates to the cluster of this host.
//!
//! Ids alone do not show that, because members that start empty get their old ids again.
//! The first rule that applies decides:
//! 1. The address of the peer now leads to an unrelated program or cluster: the peer is ignored.
//!    An etcd that has the peer URL of a member is never ignored, whatever its name is.
//! 2. It lacks writes of this host. It also passes rule 3, or is a new cluster that waits for this host:
//!    `Diverged`.
//! 3. Its cluster id is not known to differ, and its member list has this member or is unknown: `Same`.
//!    This does not apply to a former peer if the db of this host lists no peer.
//!    If this host has started empty, its ids prove nothing.
//!    Then a remembered member that lists it is `Same` too, unless it was restored and waits for this host.
//! 4. It runs alone, with less than half the highest known revision. It also has no writes, the cluster id
//!    of a first start, or the cluster id of this host: `Emptied`.
//! 5. It has the peer URL of a member and another name, and does not list this host: `Unknown`.
//! 6. Otherwise: `Other`.
//!
//! Example: this host has m1, at revision 900.
//!
//! | m2 | relation |
//! |---|---|
//! | has the same cluster id, lists m1, and lags at revision 880 | `Same` |
//! | has the same cluster id, lists m1, and a comparison shows that it has lost writes | `Diverged` |
//! | lists only itself, at revision 1 | `Emptied` |
//! | lists only itself, at revision 880 | `Other` |
//! | lists only itself, with a new name, at revision 880 | `Unknown` |

use crate::model::host::repair::{OwnMember, OwnRole, Peer, RepairEvidence, RunningEtcd};
use crate::model::keys::revisions::is_emptied;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, MemberId, Revision, UntrustedText};

/// Relation of the cluster of a peer to the cluster of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterRelation {
    Same,
    /// A cluster from before or after a restore, or the cluster that has removed the member of this host.
    Other,
    /// Another cluster of unknown origin. A reset of k3s gives its member a new name, and an unrelated
    /// cluster that has got the address looks the same.
    Unknown,
    /// The peer has lost its data, and has started alone.
    Emptied,
    /// The peer lists this host, and lacks committed writes.
    /// It has started empty, or from an old disk image or snapshot.
    Diverged,
}

/// Result of comparing the cluster id of a peer with that of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClusterIdMatch {
    Same,
    Different,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct RunningPeer<'a> {
    pub(super) peer: &'a Peer,
    pub(super) etcd: &'a RunningEtcd,
    pub(super) relation: ClusterRelation,
    /// The entry for this host in the member list of the peer.
    pub(super) own_entry: Option<&'a MemberRecord>,
    /// Whether it has a leader. If it does not say so, whether enough voters of its cluster run.
    pub(super) has_quorum: bool,
}

impl RunningPeer<'_> {
    pub(super) fn name(&self) -> UntrustedText {
        self.peer.label().clone()
    }

    pub(super) fn is_in_same_cluster(&self) -> bool {
        self.relation == ClusterRelation::Same
    }

    pub(super) fn is_in_other_cluster(&self) -> bool {
        self.relation == ClusterRelation::Other
    }

    /// Returns whether it runs in the place of a member, and only the operator knows whether its data counts.
    pub(super) fn is_in_second_cluster(&self, evidence: &RepairEvidence) -> bool {
        matches!(self.relation, ClusterRelation::Unknown | ClusterRelation::Emptied)
            && is_member(evidence, self.peer)
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.relation == ClusterRelation::Diverged
    }

    /// Returns whether a comparison has proven that it has the writes of this host.
    pub(super) fn has_all_writes(&self) -> bool {
        self.etcd.has_lost_writes == Some(false)
    }

    /// Returns whether it has ever joined the cluster of this host.
    pub(super) fn has_joined(&self) -> bool {
        has_joined(&self.peer.record)
    }

    /// Returns whether its cluster lists the member of this host, which has not joined yet.
    pub(super) fn awaits_this_host(&self) -> bool {
        self.own_entry.is_some_and(is_awaited)
    }
}

/// Returns the peers that run, without those that rule 1 ignores.
pub(super) fn running_peers(evidence: &RepairEvidence) -> Vec<RunningPeer<'_>> {
    let mut running = Vec::new();
    for peer in &evidence.peers {
        let Some(etcd) = peer.running() else { continue };
        if is_unrelated(evidence, peer, etcd) {
            continue;
        }
        running.push(RunningPeer {
            peer,
            etcd,
            relation: relation_of(evidence, peer, etcd),
            own_entry: evidence.own.entry_in(&etcd.members),
            has_quorum: etcd.has_leader.unwrap_or_else(|| has_enough_voters(evidence, peer, etcd)),
        });
    }
    running
}

/// Rule 1: returns whether the address of `peer` leads to another program, to an unrelated cluster, or to the
/// etcd of this host.
fn is_unrelated(evidence: &RepairEvidence, peer: &Peer, etcd: &RunningEtcd) -> bool {
    let record = &peer.record;
    // Only `--initial-cluster` has members without an id, and it can be years old.
    let is_only_in_settings = !peer.is_listed && record.id == MemberId(0);
    if etcd.members.is_empty() {
        let may_have_data = !record.name.is_empty() && !is_only_in_settings;
        return etcd.cluster_id.is_none() && !may_have_data;
    }
    if is_renamed_member(evidence, peer, etcd) {
        return false;
    }
    let lists_peer_name = etcd.members.iter().any(|m| m.name == record.name);
    if compare_cluster_ids(evidence, etcd) == ClusterIdMatch::Same {
        return !peer.is_listed && !lists_peer_name && !may_list(etcd, peer);
    }
    if evidence.own.entry_in(&etcd.members).is_some() {
        return false;
    }
    is_only_in_settings || !lists_peer_name
}

/// Returns whether `etcd` lists the peer URL of a member that has run, and not its name.
fn is_renamed_member(evidence: &RepairEvidence, peer: &Peer, etcd: &RunningEtcd) -> bool {
    let record = &peer.record;
    if !is_member(evidence, peer) || record.name.is_empty() {
        return false;
    }
    etcd.members.iter().any(|m| m.has_peer_url(&record.peer_urls))
        && etcd.members.iter().all(|m| m.name != record.name)
}

/// Rules 2 to 6.
fn relation_of(evidence: &RepairEvidence, peer: &Peer, etcd: &RunningEtcd) -> ClusterRelation {
    let is_same_cluster = has_same_ids(evidence, peer, etcd) || is_cluster_before_loss(evidence, peer, etcd);
    if lacks_own_writes(evidence, etcd) && (is_same_cluster || is_new_and_waiting(evidence, etcd)) {
        return ClusterRelation::Diverged;
    }
    if is_same_cluster {
        return ClusterRelation::Same;
    }
    if has_started_empty(evidence, etcd) {
        return ClusterRelation::Emptied;
    }
    if is_renamed_member(evidence, peer, etcd) && evidence.own.entry_in(&etcd.members).is_none() {
        return ClusterRelation::Unknown;
    }
    ClusterRelation::Other
}

fn has_same_ids(evidence: &RepairEvidence, peer: &Peer, etcd: &RunningEtcd) -> bool {
    // A member that starts alone with its old settings gets its old ids again.
    if evidence.is_alone() && !peer.is_listed {
        return false;
    }
    compare_cluster_ids(evidence, etcd) != ClusterIdMatch::Different
        && may_list_own_member(etcd, &evidence.own)
}

/// Returns whether this host has started empty, and `peer` still runs the cluster that it had before.
fn is_cluster_before_loss(evidence: &RepairEvidence, peer: &Peer, etcd: &RunningEtcd) -> bool {
    if !evidence.has_lost_data() || !is_member(evidence, peer) {
        return false;
    }
    if is_restored_and_waiting(evidence, etcd)
        && compare_cluster_ids(evidence, etcd) == ClusterIdMatch::Different
    {
        return false;
    }
    evidence.own.entry_in(&etcd.members).is_some()
}

fn compare_cluster_ids(evidence: &RepairEvidence, etcd: &RunningEtcd) -> ClusterIdMatch {
    let Some(theirs) = etcd.cluster_id else { return ClusterIdMatch::Unknown };
    match evidence.own.cluster_id {
        Some(own) if own == theirs => ClusterIdMatch::Same,
        Some(_) => ClusterIdMatch::Different,
        // A restore makes a new cluster.
        None if is_restored_and_waiting(evidence, etcd) => ClusterIdMatch::Different,
        None => ClusterIdMatch::Unknown,
    }
}

/// A restored cluster waits for its members as a new cluster does. Only the id shows the difference.
fn is_restored_and_waiting(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    awaits_own_member(evidence, etcd) && !has_id_of_first_start(evidence, etcd)
}

fn is_new_and_waiting(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    let is_new = has_id_of_first_start(evidence, etcd) || etcd.revision == Some(Revision(1));
    is_new && awaits_own_member(evidence, etcd)
}

fn awaits_own_member(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    evidence.own.entry_in(&etcd.members).is_some_and(is_awaited)
}

fn has_id_of_first_start(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    etcd.cluster_id.is_some_and(|id| evidence.first_start_ids.contains(&id))
}

fn lacks_own_writes(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    if etcd.has_lost_writes == Some(true) {
        return true;
    }
    let Some(theirs) = etcd.revision else { return false };
    let Some(own) = evidence.own.data.revision() else { return false };
    // Without a leader, a low revision can be a lag. So it counts only with a second sign of an empty start.
    let has_forgotten_own_join = awaits_own_member(evidence, etcd) && !evidence.own.client_urls.is_empty();
    is_emptied(theirs, own) && (has_forgotten_own_join || evidence.has_cluster_changed)
}

/// Rule 4.
fn has_started_empty(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    if etcd.members.len() != 1 {
        return false;
    }
    let Some(revision) = etcd.revision else { return false };
    let Some(highest) = highest_known_revision(evidence) else { return false };
    if !is_emptied(revision, highest) {
        return false;
    }
    // A restore of an old snapshot has a low revision too, but it has writes and a new id.
    revision.0 <= 1 || has_id_of_first_start(evidence, etcd) || etcd.cluster_id == evidence.own.cluster_id
}

fn highest_known_revision(evidence: &RepairEvidence) -> Option<Revision> {
    let mut highest = evidence.remembered_revision;
    // A restore for Kubernetes raises the revision.
    if !evidence.own.is_restored() {
        highest = highest.max(evidence.own.data.revision());
    }
    for copy in &evidence.copies {
        highest = highest.max(Some(copy.revision));
    }
    for etcd in evidence.peers.iter().filter_map(Peer::running) {
        if etcd.members.len() > 1 {
            highest = highest.max(etcd.revision);
        }
    }
    highest
}

/// A member adds its client URLs to the member list when it joins.
pub(super) fn has_joined(entry: &MemberRecord) -> bool {
    !entry.client_urls.is_empty()
}

/// Returns whether a restore or a first start has listed this member, and it has not joined yet.
pub(super) fn is_awaited(entry: &MemberRecord) -> bool {
    !entry.name.is_empty() && !has_joined(entry)
}

/// Returns whether `etcd` lacks the member of this host, and its cluster id is not known to differ.
/// A removal and a second cluster with the same id look alike.
pub(super) fn may_have_removed(etcd: &RunningEtcd, own: &OwnMember) -> bool {
    may_be_equal(etcd.cluster_id, own.cluster_id) && !may_list_own_member(etcd, own)
}

/// Returns whether the member list of `etcd` has the member of this host, or is unknown.
fn may_list_own_member(etcd: &RunningEtcd, own: &OwnMember) -> bool {
    if etcd.members.is_empty() {
        return true;
    }
    let Some(entry) = own.entry_in(&etcd.members) else { return false };
    own.id.is_none_or(|id| id == entry.id)
}

fn may_be_equal(a: Option<ClusterId>, b: Option<ClusterId>) -> bool {
    a.is_none() || b.is_none() || a == b
}

/// Returns whether the voters that run in the cluster of `etcd` can have a quorum without this host.
fn has_enough_voters(evidence: &RepairEvidence, member: &Peer, etcd: &RunningEtcd) -> bool {
    let listed_voters = etcd.members.iter().filter(|m| !m.is_learner).count();
    let voters = if listed_voters > 0 {
        listed_voters
    } else if evidence.is_alone() {
        evidence.peers.len() + 1
    } else {
        voter_count(evidence)
    };
    let running_voters = evidence.peers.iter().filter(|peer| may_vote_with(peer, member, etcd)).count();
    running_voters > voters / 2
}

/// Returns whether `peer` may run as a voter in the cluster of `member`, whose replies are `etcd`.
fn may_vote_with(peer: &Peer, member: &Peer, etcd: &RunningEtcd) -> bool {
    let Some(other) = peer.running() else { return false };
    if other.has_leader == Some(false) {
        return false;
    }
    if !may_be_equal(other.cluster_id, etcd.cluster_id) || !may_list(other, member) {
        return false;
    }
    if etcd.members.is_empty() {
        return !peer.record.is_learner;
    }
    let entry = etcd.members.iter().find(|m| m.has_peer_url(&peer.record.peer_urls));
    entry.is_some_and(|entry| !entry.is_learner)
}

/// Returns whether the member list of `etcd` has the peer URL of `peer`, or is unknown.
pub(super) fn may_list(etcd: &RunningEtcd, peer: &Peer) -> bool {
    etcd.members.is_empty() || etcd.members.iter().any(|m| m.has_peer_url(&peer.record.peer_urls))
}

/// Returns whether the peer belongs to the cluster that this host must return to.
pub(super) fn is_member(evidence: &RepairEvidence, peer: &Peer) -> bool {
    if evidence.has_lost_data() {
        evidence.remembered_names.contains(&peer.record.name)
    } else {
        peer.is_listed
    }
}

/// Returns the members that were started, and so may have data.
pub fn started_members(evidence: &RepairEvidence) -> impl Iterator<Item = &Peer> {
    evidence.peers.iter().filter(|peer| is_member(evidence, peer) && !peer.record.name.is_empty())
}

pub(super) fn voter_count(evidence: &RepairEvidence) -> usize {
    let others = evidence.peers.iter().filter(|peer| is_member(evidence, peer) && !peer.record.is_learner);
    others.count() + usize::from(evidence.own.role == OwnRole::Voter)
}

/// Returns the members that run with the data from before the restore of this host.
pub fn old_members(evidence: &RepairEvidence) -> Vec<&Peer> {
    let running = running_peers(evidence).into_iter();
    let old = running.filter(|p| p.is_in_other_cluster() && !p.peer.is_listed && p.own_entry.is_some());
    old.map(|p| p.peer).collect()
}
