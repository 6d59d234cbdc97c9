//! The order of repairs: find the data, reconnect or start; then replace; then a new cluster from the newest
//! copy of the data.

use std::path::PathBuf;

use super::cluster_relation::{
    ClusterRelation, RunningPeer, is_awaited, is_member, may_list, running_peers, started_members,
    voter_count,
};
use crate::model::host::repair::{
    DataCopy, DataOrigin, OwnData, OwnRole, Peer, PreviousDb, RepairEvidence, UnusedData,
};
use crate::model::keys::revisions::is_emptied;
use crate::model::membership::MemberRecord;
use crate::model::{Revision, UntrustedText};

type Names = Vec<UntrustedText>;

/// A repair, and what it can lose.
#[derive(Clone, Debug, PartialEq)]
pub struct RepairChoice {
    pub repair: Repair,
    /// Whether the member gets other data, which may lack writes that this host has.
    pub loses_own_writes: bool,
}

/// What the member of this host needs next.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(test, derive(strum::EnumCount))]
pub enum Repair {
    /// The member has a quorum and its data.
    Nothing,
    /// Mount the disk with the data at this path.
    Mount(PathBuf),
    /// Give etcd the data with which it ran before.
    PutBack(UnusedData),
    /// Members that run, with peer ports that this host cannot connect to.
    Reconnect(Names),
    /// Start etcd with the data that it has.
    Start,
    /// Start etcd without its damaged db. The WAL has all writes.
    RebuildDb,
    /// Start etcd with the state of its db before the newest transaction, which is damaged.
    RevertDb(PreviousDb),
    /// No trace of data exists. Only the user knows whether the cluster is new.
    FindDataOrStart,
    /// The quorum returns with these members. `last_resort` is for the case that they are gone for good.
    StartOthers { members: Names, last_resort: RepairSource },
    /// Members that run and are enough for a quorum, but have no leader.
    DiagnoseOthers(Names),
    /// A member that has a quorum. Its cluster gives the member of this host new data.
    Replace(Box<Peer>),
    /// The cluster of this member has a quorum, and does not list the member of this host.
    Join(Box<Peer>),
    /// The cluster waits for the first start of this member. It has these members.
    StartAsNew(Vec<MemberRecord>),
    /// A former member that runs another cluster, which has no quorum now.
    /// A start could bring the old cluster back.
    KeepStopped(UntrustedText),
    /// The member was removed, and no member of its cluster responds.
    Disable,
    /// A member that was restored, and waits for the same snapshot on this host.
    RestoreHere(UntrustedText),
    /// Members of the new cluster that have not joined this host after its restore.
    RestoreOthers(Names),
    /// Members that have a quorum of their own. Only the user knows which writes matter.
    KeepOneCluster { others: Names, revision: Option<Revision> },
    /// Members that lack writes that this host has.
    /// If this member joins them, etcd exits or overwrites those writes.
    ChooseData {
        others: Vec<Peer>,
        keep_own: RepairSource,
        /// `None` if they have no quorum.
        keep_theirs: Option<Box<Repair>>,
    },
    /// A cluster of one member, which the others join later.
    NewCluster(RepairSource),
}

/// The data with which a new cluster starts.
#[derive(Clone, Debug, PartialEq)]
pub enum RepairSource {
    OwnDb(Revision),
    Member(UntrustedText, Revision),
    File(DataCopy),
    /// No copy of the data is known.
    Unknown,
}

impl Repair {
    /// Returns whether this host has data that the cluster needs, although the log of etcd may say the
    /// opposite.
    pub const fn has_data_to_save(&self) -> bool {
        matches!(self, Self::Mount(_) | Self::PutBack(_) | Self::ChooseData { .. })
    }
}

impl RepairSource {
    /// Returns `None` if the member has not reported its revision.
    pub(super) fn from_peer(p: &RunningPeer<'_>) -> Option<Self> {
        Some(Self::Member(p.name(), p.etcd.revision?))
    }

    pub const fn revision(&self) -> Option<Revision> {
        match self {
            Self::OwnDb(revision) | Self::Member(_, revision) => Some(*revision),
            Self::File(copy) => Some(copy.revision),
            Self::Unknown => None,
        }
    }
}

/// Returns the repair for the member of this host that loses the fewest writes.
pub fn choose_repair(evidence: &RepairEvidence) -> RepairChoice {
    let running = running_peers(evidence);
    let repair = match find_unused_data(evidence, &running) {
        Some(repair) => repair,
        None if evidence.own.has_quorum && !evidence.has_lost_data() => {
            repair_with_quorum(evidence, &running)
        }
        None => choose_data(evidence, &running)
            .or_else(|| repair_in_own_cluster(evidence, &running))
            .or_else(|| repair_in_other_cluster(evidence, &running))
            .unwrap_or_else(|| repair_without_quorum(evidence, &running)),
    };
    RepairChoice { loses_own_writes: loses_own_writes(&repair, evidence, &running), repair }
}

fn loses_own_writes(repair: &Repair, evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    let has_writes = written_revision(evidence).is_some();
    // The cluster of this host has all its committed writes. Another cluster may lack them.
    let stays_in_cluster = !evidence.has_lost_data()
        && running.iter().any(|p| p.relation == ClusterRelation::Same && p.has_quorum);
    match repair {
        Repair::Replace(_) | Repair::Join(_) | Repair::RestoreHere(_) | Repair::StartAsNew(_) => {
            !stays_in_cluster && (has_writes || evidence.own.unapplied_entries > 0)
                || has_unique_file(evidence, running)
        }
        Repair::ChooseData { .. } => true,
        Repair::PutBack(_) => has_writes,
        _ => false,
    }
}

/// Returns whether a file has writes that neither the db of this host nor the running members have.
fn has_unique_file(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    let file = evidence.best_current_copy().map(|copy| copy.revision);
    let is_newer =
        running.iter().filter_map(|p| p.etcd.revision).max().is_some_and(|newest| Some(newest) < file);
    // Without a comparison, only a member of the same cluster can have these writes.
    let is_different = running.iter().any(|p| {
        p.relation != ClusterRelation::Emptied
            && p.etcd.has_lost_writes.unwrap_or(!is_member(evidence, p.peer))
    });
    file > evidence.own.data.revision() && (is_newer || is_different)
}

/// Returns `None` unless the data of this member is on this host, and etcd does not see it.
fn find_unused_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let own = &evidence.own;
    let may_be_empty = evidence.is_alone() || own.origin == DataOrigin::EmptyStart;
    if let Some(path) = &evidence.missing_disk
        && (!own.has_quorum || may_be_empty)
    {
        return Some(Repair::Mount(path.clone()));
    }
    let unused = evidence.unused_data.as_ref()?;
    let has_joined_again = own.id.is_some_and(|id| id != unused.member_id) && !may_be_empty;
    let mut working = running
        .iter()
        .filter(|p| p.has_quorum && matches!(p.relation, ClusterRelation::Same | ClusterRelation::Other));
    let is_removed =
        working.any(|p| !p.etcd.members.is_empty() && p.entry.is_none_or(|m| m.id != unused.member_id));
    let newest_copy = evidence.best_current_copy().map(|copy| copy.revision);
    let is_outdated = newest_copy > own.data.revision().max(Some(unused.revision));
    if has_joined_again || is_removed || is_outdated { None } else { Some(Repair::PutBack(unused.clone())) }
}

/// Returns `None` unless members that wait for this one lack writes of this host.
fn choose_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let diverged: Vec<_> = running.iter().filter(|p| p.relation == ClusterRelation::Diverged).collect();
    let member = diverged.iter().max_by_key(|p| (p.has_quorum, p.etcd.is_polled))?;
    // A member that was not compared probably has the data of the others in its quorum.
    let has_better_quorum = running.iter().filter(|p| p.has_quorum).any(|p| match p.relation {
        ClusterRelation::Same => !member.has_quorum || p.etcd.has_lost_writes == Some(false),
        ClusterRelation::Other => true,
        ClusterRelation::Emptied | ClusterRelation::Diverged => false,
    });
    (!has_better_quorum).then(|| Repair::ChooseData {
        others: diverged.iter().map(|p| p.peer.clone()).collect(),
        keep_own: best_source(evidence, running),
        keep_theirs: member.has_quorum.then(|| rejoin(member).into()),
    })
}

/// An etcd without writes has revision 1.
pub(super) fn written_revision(evidence: &RepairEvidence) -> Option<Revision> {
    evidence.own.data.revision().filter(|revision| revision.0 > 1)
}

fn names<'a>(peers: impl IntoIterator<Item = &'a RunningPeer<'a>>) -> Names {
    peers.into_iter().map(RunningPeer::name).collect()
}

/// The member of this host accepts writes.
fn repair_with_quorum(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Repair {
    let own = &evidence.own;
    let others: Vec<_> =
        running.iter().filter(|p| p.relation == ClusterRelation::Other && p.has_quorum).collect();
    let Some(other) = others.iter().max_by_key(|p| (p.etcd.is_polled, p.etcd.revision)) else {
        return Repair::Nothing;
    };
    let is_far_behind = own.data.revision().zip(other.etcd.revision).is_some_and(|(a, b)| is_emptied(a, b));
    if evidence.is_alone() && !own.is_restored() && is_far_behind {
        return rejoin(other);
    }
    // There can be a third cluster, with another revision.
    let with_other = others.iter().filter(|p| p.peer == other.peer || may_list(other.etcd, p.peer));
    Repair::KeepOneCluster { revision: other.etcd.revision, others: names(with_other.copied()) }
}

/// Returns `None` unless the cluster of this host has a quorum.
fn repair_in_own_cluster(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let quorum: Vec<_> =
        running.iter().filter(|p| p.relation == ClusterRelation::Same && p.has_quorum).collect();
    let member = quorum.iter().max_by_key(|p| p.etcd.is_polled)?;
    // A member that has never joined has no data to lose.
    let has_lost_data = evidence.has_lost_data() && (evidence.is_alone() || !member.awaits_this_host());
    if has_lost_data || !evidence.own.data.may_start() {
        Some(rejoin(member))
    } else if quorum.iter().all(|p| p.etcd.is_peer_port_closed) {
        Some(Repair::Reconnect(names(quorum)))
    } else {
        Some(Repair::Start)
    }
}

/// Returns `None` unless another cluster has taken the place of that of this host, or is about to.
fn repair_in_other_cluster(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let others = running.iter().filter(|p| p.relation == ClusterRelation::Other).collect::<Vec<_>>();
    // A new member that starts with `--initial-cluster-state=new` looks the same, but has never got its name
    // in this cluster.
    if let Some(restored) = others.iter().find(|p| p.awaits_this_host() && !p.peer.record.name.is_empty()) {
        return Some(Repair::RestoreHere(restored.name()));
    }
    let not_joined =
        others.iter().copied().filter(|p| p.peer.is_listed && p.peer.record.client_urls.is_empty());
    let old = names(not_joined.filter(|p| p.entry.is_some()));
    if evidence.own.is_restored() && !old.is_empty() {
        return Some(Repair::RestoreOthers(old));
    }
    if let Some(member) =
        others.iter().filter(|p| p.has_quorum).max_by_key(|p| (p.etcd.revision, p.etcd.is_polled))
    {
        return Some(rejoin(member));
    }
    let own_id = evidence.own.cluster_id?;
    let mut joined = others.iter().filter(|p| p.peer.is_listed && !p.peer.record.client_urls.is_empty());
    let former = joined.find(|p| p.etcd.cluster_id.is_some_and(|id| id != own_id))?;
    match former.entry {
        Some(entry) if entry.name.is_empty() => Some(rejoin(former)),
        Some(_) => None,
        None => Some(Repair::KeepStopped(former.name())),
    }
}

/// Gives the member of this host the data of the cluster of `member`, which has a quorum.
fn rejoin(member: &RunningPeer<'_>) -> Repair {
    match member.entry {
        Some(entry) if entry.name.is_empty() => Repair::StartAsNew(member.etcd.members.clone()),
        None if !member.etcd.members.is_empty() => Repair::Join(member.peer.clone().into()),
        _ => Repair::Replace(member.peer.clone().into()),
    }
}

fn has_no_trace_of_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    evidence.own.data == OwnData::Missing
        && evidence.remembered_revision.is_none()
        && evidence.copies.is_empty()
        && running
            .iter()
            .all(|p| p.etcd.revision.is_none() && p.entry.is_none_or(|m| m.client_urls.is_empty()))
}

fn repair_without_quorum(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Repair {
    let own = &evidence.own;
    if own.role == OwnRole::Removed {
        return Repair::Disable;
    }
    if own.can_rebuild_db {
        return Repair::RebuildDb;
    }
    if let Some(previous) = own.previous_db.filter(|db| db.can_catch_up) {
        return Repair::RevertDb(previous);
    }
    if has_no_trace_of_data(evidence, running) {
        return Repair::FindDataOrStart;
    }
    let on_own_side = running.iter().filter(|p| p.relation == ClusterRelation::Same);
    let cut_off = names(on_own_side.clone().filter(|p| p.etcd.is_peer_port_closed));
    if !cut_off.is_empty() {
        return Repair::Reconnect(cut_off);
    }
    let voters = names(on_own_side.filter(|p| !p.peer.record.is_learner));
    let can_start = own.data.may_start() && !evidence.has_lost_data();
    let with_own_vote = voters.len() + usize::from(can_start && own.role == OwnRole::Voter);
    let quorum = voter_count(evidence) / 2 + 1;
    if voters.len() >= quorum {
        return Repair::DiagnoseOthers(voters);
    }
    if with_own_vote >= quorum {
        return Repair::Start;
    }
    let can_return =
        started_members(evidence).filter(|peer| !peer.record.is_learner && peer.running().is_none());
    let members: Names = can_return.map(|peer| peer.label().clone()).collect();
    let awaits_all = evidence.peers.iter().filter(|peer| peer.is_listed).all(|peer| is_awaited(&peer.record));
    if can_start && own.is_restored() && awaits_all && !members.is_empty() {
        return Repair::RestoreOthers(members);
    }
    let last_resort = best_source(evidence, running);
    if with_own_vote + members.len() >= quorum {
        Repair::StartOthers { members, last_resort }
    } else if let Some(previous) = own.previous_db.filter(|db| Some(db.revision) > last_resort.revision()) {
        Repair::RevertDb(previous)
    } else {
        Repair::NewCluster(last_resort)
    }
}

/// Of equal copies, the db of this host needs the fewest steps.
pub(super) fn best_source(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> RepairSource {
    let file = evidence.best_current_copy().cloned().map(RepairSource::File);
    // Beside a member with another history, only a comparison shows which history a member has.
    let needs_proof = running.iter().any(|p| p.relation == ClusterRelation::Diverged);
    let on_own_side = running.iter().filter(|p| {
        p.relation == ClusterRelation::Same && (!needs_proof || p.etcd.has_lost_writes == Some(false))
    });
    let members = on_own_side.filter_map(RepairSource::from_peer);
    let own =
        if evidence.has_lost_data() { None } else { evidence.own.data.revision().map(RepairSource::OwnDb) };
    let newest = members.chain(file).chain(own).max_by_key(RepairSource::revision);
    let source = newest.or_else(|| evidence.best_copy().cloned().map(RepairSource::File));
    source.unwrap_or(RepairSource::Unknown)
}
