//! Sorts the members that run into the cluster of this host and other clusters.

use crate::model::host::repair::{OwnMember, OwnRole, Peer, RepairEvidence, RunningEtcd};
use crate::model::keys::revisions::is_emptied;
use crate::model::membership::MemberRecord;
use crate::model::{MemberId, Revision, UntrustedText};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterRelation {
    Same,
    /// A cluster from before or after a restore, or the cluster that has removed the member of this host.
    Other,
    /// A member that has lost its data, and has started alone.
    Emptied,
    /// A member that lists this host, and lacks committed writes.
    /// It has started empty, or from an old disk image or snapshot.
    Diverged,
}

/// A member that runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunningPeer<'a> {
    pub(super) peer: &'a Peer,
    pub(super) etcd: &'a RunningEtcd,
    pub(super) relation: ClusterRelation,
    /// Its entry for the peer URL of this host.
    pub(super) entry: Option<&'a MemberRecord>,
    /// Whether it has a leader. If it does not say so, whether enough voters of its cluster run.
    pub(super) has_quorum: bool,
}

impl RunningPeer<'_> {
    pub(super) fn name(&self) -> UntrustedText {
        self.peer.label().clone()
    }

    /// Returns whether its cluster lists the member of this host, which has not joined yet.
    pub(super) fn awaits_this_host(&self) -> bool {
        self.entry.is_some_and(is_awaited)
    }
}

/// Returns whether `etcd` only lacks the member of this host, and its cluster id is not known to differ.
/// A removal and a second cluster with the same id look alike.
pub(super) fn may_have_removed(etcd: &RunningEtcd, own: &OwnMember) -> bool {
    let has_other_id = etcd.cluster_id.zip(own.cluster_id).is_some_and(|(a, b)| a != b);
    !has_other_id && !lists_member(etcd, own)
}

/// Returns whether the member list of `etcd` has the member of this host, or is unknown.
fn lists_member(etcd: &RunningEtcd, own: &OwnMember) -> bool {
    let entry = own.entry_in(&etcd.members);
    etcd.members.is_empty() || entry.is_some_and(|m| own.id.is_none_or(|id| id == m.id))
}

/// Returns the members that run. An unrelated cluster that now has the address of a member is not among them.
pub(super) fn running_peers(evidence: &RepairEvidence) -> Vec<RunningPeer<'_>> {
    let running = evidence.peers.iter().filter_map(|peer| Some((peer, peer.running()?)));
    running.filter_map(|(peer, etcd)| classify(evidence, peer, etcd)).collect()
}

fn classify<'a>(evidence: &RepairEvidence, peer: &'a Peer, etcd: &'a RunningEtcd) -> Option<RunningPeer<'a>> {
    let own = &evidence.own;
    let entry = own.entry_in(&etcd.members);
    // A restore lists a member without its client URLs, as the first start of a cluster does.
    // Only the id shows the difference.
    let is_restored_for_own = entry.is_some_and(is_awaited) && !is_first_start(evidence, etcd);
    let has_same_id = etcd.cluster_id.and_then(|theirs| match own.cluster_id {
        Some(own) => Some(own == theirs),
        None => is_restored_for_own.then_some(false),
    });
    if is_unrelated(peer, etcd, entry, has_same_id) {
        return None;
    }
    // A member that starts alone with its old settings gets its old ids again.
    let is_former_peer = !peer.is_listed && evidence.is_alone();
    // After such a start, the ids of this host say nothing about its real cluster.
    let is_real_cluster = evidence.has_lost_data()
        && is_member(evidence, peer)
        && entry.is_some()
        && !(is_restored_for_own && has_same_id == Some(false));
    let has_own_ids =
        is_real_cluster || has_same_id != Some(false) && lists_member(etcd, own) && !is_former_peer;
    let is_new_cluster = entry.is_some_and(is_awaited)
        && (is_first_start(evidence, etcd) || etcd.revision == Some(Revision(1)));
    let relation = if (has_own_ids || is_new_cluster) && has_diverged(evidence, etcd, entry) {
        ClusterRelation::Diverged
    } else if has_own_ids {
        ClusterRelation::Same
    } else if has_started_empty(evidence, etcd) {
        ClusterRelation::Emptied
    } else {
        ClusterRelation::Other
    };
    let has_quorum = etcd.has_leader.unwrap_or_else(|| has_enough_voters(evidence, peer, etcd));
    Some(RunningPeer { peer, etcd, relation, entry, has_quorum })
}

/// Without a leader, a low revision can be a lag. So it counts only with a second sign of an empty start.
fn has_diverged(evidence: &RepairEvidence, etcd: &RunningEtcd, entry: Option<&MemberRecord>) -> bool {
    let revisions = etcd.revision.zip(evidence.own.data.revision());
    let has_forgotten_own = entry.is_some_and(is_awaited) && !evidence.own.client_urls.is_empty();
    etcd.has_lost_writes == Some(true)
        || (has_forgotten_own || evidence.has_cluster_changed)
            && revisions.is_some_and(|(theirs, own)| is_emptied(theirs, own))
}

/// A member adds its client URLs to the member list when it joins.
pub(super) fn is_awaited(entry: &MemberRecord) -> bool {
    !entry.name.is_empty() && entry.client_urls.is_empty()
}

fn is_first_start(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    etcd.cluster_id.is_some_and(|id| evidence.first_start_ids.contains(&id))
}

/// Returns whether the address of a member now leads to another program, to another cluster, or to the etcd
/// of this host.
fn is_unrelated(
    peer: &Peer,
    etcd: &RunningEtcd,
    entry: Option<&MemberRecord>,
    has_same_id: Option<bool>,
) -> bool {
    let record = &peer.record;
    // Only `--initial-cluster` has members without an id, and it can be years old.
    let is_only_in_settings = !peer.is_listed && record.id == MemberId(0);
    if etcd.members.is_empty() {
        let may_have_data = !record.name.is_empty() && !is_only_in_settings;
        return etcd.cluster_id.is_none() && !may_have_data;
    }
    if has_same_id == Some(true) {
        return !peer.is_listed
            && !etcd.members.iter().any(|m| m.has_peer_url(&record.peer_urls) || m.name == record.name);
    }
    entry.is_none() && (is_only_in_settings || !etcd.members.iter().any(|m| m.name == record.name))
}

/// Returns whether this etcd has started alone without its data.
/// A restore of an old snapshot has a low revision too, but another id.
fn has_started_empty(evidence: &RepairEvidence, etcd: &RunningEtcd) -> bool {
    let Some(revision) = etcd.revision else { return false };
    if etcd.members.len() != 1 {
        return false;
    }
    // A restore for Kubernetes raises the revision.
    let own = if evidence.own.is_restored() { None } else { evidence.own.data.revision() };
    let of_peers = evidence.peers.iter().filter_map(Peer::running).filter(|other| other.members.len() > 1);
    let known =
        evidence.copies.iter().map(|copy| copy.revision).chain(of_peers.filter_map(|other| other.revision));
    let newest = known.chain(own).chain(evidence.remembered_revision).max();
    newest.is_some_and(|newest| is_emptied(revision, newest))
        && (revision.0 <= 1 || is_first_start(evidence, etcd) || etcd.cluster_id == evidence.own.cluster_id)
}

/// Returns whether the voters that run in the cluster of `etcd` can have a quorum without this host.
fn has_enough_voters(evidence: &RepairEvidence, member: &Peer, etcd: &RunningEtcd) -> bool {
    let voters = match etcd.members.iter().filter(|m| !m.is_learner).count() {
        0 if evidence.is_alone() => evidence.peers.len() + 1,
        0 => voter_count(evidence),
        known => known,
    };
    evidence.peers.iter().filter(|peer| may_vote_with(peer, member, etcd)).count() > voters / 2
}

/// Returns whether `peer` may run as a voter in the cluster of `member`, whose replies are `etcd`.
fn may_vote_with(peer: &Peer, member: &Peer, etcd: &RunningEtcd) -> bool {
    let Some(other) = peer.running() else { return false };
    let may_have_same_id = other.cluster_id.zip(etcd.cluster_id).is_none_or(|(a, b)| a == b);
    let is_voter = match etcd.members.iter().find(|m| m.has_peer_url(&peer.record.peer_urls)) {
        Some(entry) => !entry.is_learner,
        None => etcd.members.is_empty() && !peer.record.is_learner,
    };
    may_have_same_id && may_list(other, member) && other.has_leader != Some(false) && is_voter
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
    let old =
        running.filter(|p| p.relation == ClusterRelation::Other && !p.peer.is_listed && p.entry.is_some());
    old.map(|p| p.peer).collect()
}
