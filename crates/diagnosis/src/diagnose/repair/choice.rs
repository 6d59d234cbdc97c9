//! Chooses the repair for the member of this host that loses the fewest writes.
//!
//! A *peer* is another member. `cluster_relation.rs` says whether a running peer is in the *same* cluster as
//! this host, is in *another* cluster, has *diverged* (it lists this host, and lacks its writes), or has
//! started empty and alone.
//! This member has *lost its data* if it has started empty, and is alone or has no quorum.
//! It is *alone* if its db lists no peer.
//!
//! The first rule that applies decides:
//! 1. Its disk is not mounted, and it has no quorum, is alone, or has started empty: `Mount`.
//! 2. etcd does not use the WAL that a restore has made: `UseRestoredWal`.
//!    Or its former data is on this host, and etcd does not use it: `PutBack`. This does not apply if the member
//!    has joined with a new id, if a quorum has removed the old id, or if a file is newer than both dbs.
//! 3. It has a quorum, and has not lost its data:
//!    - No other cluster has a quorum: `Nothing`.
//!    - It is alone, was not restored or reset, and has less than half the revision of the other cluster:
//!      rejoin that one.
//!    - Otherwise: `KeepOneCluster`.
//! 4. A peer has diverged, and no better cluster has a quorum (see `has_better_quorum`): `ChooseData`.
//! 5. Peers of the same cluster have a quorum:
//!    - etcd cannot start with its data, or it has lost or restored the data with which it had joined: rejoin.
//!    - All their peer ports are closed: `Reconnect`.
//!    - Otherwise: `Start`.
//! 6. Peers run another cluster:
//!    - They were restored, and wait for this host: `RestoreHere`.
//!    - This host was restored, and they have not joined it: `RestoreOthers`.
//!    - They have a quorum: rejoin.
//!    - A former member runs with another cluster id. It does not list this host: `KeepStopped`.
//!      It has added this host as a new member: rejoin.
//! 7. This member was removed: `Disable`.
//! 8. Its db is damaged, and the WAL has all writes: `RebuildDb`, or else `RevertDb`.
//! 9. There is no trace of data, here or on a peer: `FindDataOrStart`.
//! 10. A peer of the same cluster runs, and its peer port is closed: `Reconnect`.
//! 11. The running voters of the same cluster are enough for a quorum: `DiagnoseOthers`.
//!     They are enough with this member, and it can start: `Start`.
//! 12. This host was restored, no peer has joined it, and some do not run: `RestoreOthers`.
//! 13. The voters are enough with those that do not run: `StartOthers`.
//! 14. The db before its damaged transaction is newer than each other copy: `RevertDb`.
//! 15. Otherwise: `NewCluster`, from the copy of the present data with the highest revision, or else from
//!     another file.
//!
//! To *rejoin* is `Replace` if that cluster lists this host, and `Join` if it does not. It is `StartAsNew` if
//! that cluster has just added this host.
//!
//! An empty cluster, or one of unknown origin, can run in the place of a member. It is a *second cluster*.
//! Rule 3 counts it as another cluster, and rules 4 to 15 ignore it. The operator must then choose one of the two
//! clusters before a repair brings the cluster of this host back (see `second_cluster`).
//!
//! Example: m1, m2 and m3 are voters. This host has m1, which is stopped.
//!
//! | data of m1 | m2 and m3 | repair |
//! |---|---|---|
//! | damaged | have a quorum | `Replace` (5) |
//! | good | have a quorum, and lack writes of m1 | `ChooseData` (4) |
//! | good | m2 runs, and m3 is stopped | `Start` (11) |
//! | good | are stopped | `StartOthers` (13) |

use std::path::PathBuf;

use super::cluster_relation::{
    ClusterRelation, RunningPeer, has_joined, is_awaited, is_member, may_list, running_peers,
    started_members, voter_count,
};
use crate::model::host::repair::{
    DataCopy, DataOrigin, OwnData, OwnRole, Peer, PreviousDb, RepairEvidence, RestoredWal, UnusedData,
};
use crate::model::keys::revisions::is_emptied;
use crate::model::membership::MemberRecord;
use crate::model::{MemberId, Revision, UntrustedText};

type Names = Vec<UntrustedText>;

/// A repair, and what it can lose.
#[derive(Clone, Debug, PartialEq)]
pub struct RepairChoice {
    pub repair: Repair,
    /// Whether the member gets other data, which may lack writes that this host has.
    pub loses_own_writes: bool,
}

/// The next thing that the member of this host needs.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(test, derive(strum::EnumCount))]
pub enum Repair {
    /// The member has a quorum and its data.
    Nothing,
    /// Mount the disk with the data at this path.
    Mount(PathBuf),
    /// Move the WAL of a restore to etcd's `--wal-dir`.
    UseRestoredWal(RestoredWal),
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
    pub(crate) const fn has_data_to_save(&self) -> bool {
        matches!(self, Self::Mount(_) | Self::UseRestoredWal(_) | Self::PutBack(_) | Self::ChooseData { .. })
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
    let repair = first_repair_that_applies(evidence, &running);
    let loses_own_writes = loses_own_writes(&repair, evidence, &running);
    RepairChoice { repair, loses_own_writes }
}

/// Returns the members of a second cluster, if `repair` would let two clusters accept writes.
pub(super) fn second_cluster<'a>(evidence: &'a RepairEvidence, repair: &Repair) -> Vec<RunningPeer<'a>> {
    let mut peers = running_peers(evidence);
    // The cluster of this host accepts writes without this member.
    if peers.iter().any(|p| p.is_in_same_cluster() && p.has_quorum) {
        return Vec::new();
    }
    peers.retain(|p| p.is_in_second_cluster(evidence) && must_wait_for_choice(repair, p));
    peers
}

fn must_wait_for_choice(repair: &Repair, p: &RunningPeer<'_>) -> bool {
    match repair {
        Repair::Start
        | Repair::StartOthers { .. }
        | Repair::RebuildDb
        | Repair::RevertDb(_)
        | Repair::Reconnect(_)
        | Repair::DiagnoseOthers(_) => true,
        // These start no old data beside it, but it may be the cluster that this host must join.
        Repair::NewCluster(_) | Repair::Disable => p.relation == ClusterRelation::Unknown,
        _ => false,
    }
}

fn first_repair_that_applies(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Repair {
    if let Some(repair) = mount_missing_disk(evidence) {
        return repair;
    }
    if let Some(wal) = &evidence.restored_wal {
        return Repair::UseRestoredWal(wal.clone());
    }
    if let Some(repair) = put_back_unused_data(evidence, running) {
        return repair;
    }
    if evidence.own.has_quorum && !evidence.has_lost_data() {
        return repair_with_quorum(evidence, running);
    }
    if let Some(repair) = choose_data(evidence, running) {
        return repair;
    }
    if let Some(repair) = repair_in_same_cluster(evidence, running) {
        return repair;
    }
    if let Some(repair) = repair_in_other_cluster(evidence, running) {
        return repair;
    }
    if let Some(repair) = repair_from_own_files(evidence, running) {
        return repair;
    }
    regain_quorum(evidence, running)
}

/// Rule 1.
fn mount_missing_disk(evidence: &RepairEvidence) -> Option<Repair> {
    let path = evidence.missing_disk.as_ref()?;
    if evidence.own.has_quorum && !may_have_started_empty(evidence) {
        return None;
    }
    Some(Repair::Mount(path.clone()))
}

fn may_have_started_empty(evidence: &RepairEvidence) -> bool {
    evidence.is_alone() || evidence.own.origin == DataOrigin::EmptyStart
}

/// Rule 2.
fn put_back_unused_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let unused = evidence.unused_data.as_ref()?;
    let has_new_id = evidence.own.id.is_some_and(|id| id != unused.member_id);
    if has_new_id && !may_have_started_empty(evidence) {
        return None;
    }
    if running.iter().any(|p| has_removed(p, unused.member_id)) {
        return None;
    }
    let newest_db = evidence.own.data.revision().max(Some(unused.revision));
    if newest_file_revision(evidence) > newest_db {
        return None;
    }
    Some(Repair::PutBack(unused.clone()))
}

/// Returns whether the peer has a quorum, and does not list this host with `id`.
fn has_removed(p: &RunningPeer<'_>, id: MemberId) -> bool {
    let is_working = p.has_quorum && (p.is_in_same_cluster() || p.is_in_other_cluster());
    let is_list_known = !p.etcd.members.is_empty();
    is_working && is_list_known && p.own_entry.is_none_or(|entry| entry.id != id)
}

/// Rule 3.
fn repair_with_quorum(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Repair {
    let others: Vec<_> = running
        .iter()
        .filter(|p| p.has_quorum && (p.is_in_other_cluster() || p.is_in_second_cluster(evidence)))
        .collect();
    let Some(other) = others.iter().max_by_key(|p| (p.etcd.is_polled, p.etcd.revision)) else {
        return Repair::Nothing;
    };
    if evidence.is_alone()
        && !evidence.own.is_restored()
        && !evidence.own.was_reset
        && let Some(own) = evidence.own.data.revision()
        && let Some(theirs) = other.etcd.revision
        && is_emptied(own, theirs)
    {
        return rejoin(other);
    }
    // There can be a third cluster, with another revision.
    let of_that_cluster = others.iter().filter(|p| p.peer == other.peer || may_list(other.etcd, p.peer));
    Repair::KeepOneCluster { revision: other.etcd.revision, others: names(of_that_cluster.copied()) }
}

/// Rule 4.
fn choose_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let diverged: Vec<_> = running.iter().filter(|p| p.has_diverged()).collect();
    let best = diverged.iter().max_by_key(|p| (p.has_quorum, p.etcd.is_polled))?;
    if running.iter().any(|p| has_better_quorum(p, best)) {
        return None;
    }
    let keep_theirs = if best.has_quorum { Some(Box::new(rejoin(best))) } else { None };
    Some(Repair::ChooseData {
        others: diverged.iter().map(|p| p.peer.clone()).collect(),
        keep_own: best_source(evidence, running),
        keep_theirs,
    })
}

/// Returns whether `p` has a quorum that this host can join instead of the cluster of `diverged`.
fn has_better_quorum(p: &RunningPeer<'_>, diverged: &RunningPeer<'_>) -> bool {
    if !p.has_quorum {
        return false;
    }
    match p.relation {
        // A peer that was not compared probably has the data of the diverged peer in its quorum.
        ClusterRelation::Same => !diverged.has_quorum || p.has_all_writes(),
        ClusterRelation::Other => true,
        ClusterRelation::Unknown | ClusterRelation::Emptied | ClusterRelation::Diverged => false,
    }
}

/// Rule 5.
fn repair_in_same_cluster(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let quorum: Vec<_> = running.iter().filter(|p| p.is_in_same_cluster() && p.has_quorum).collect();
    let member = quorum.iter().max_by_key(|p| p.etcd.is_polled)?;
    // A member that has never joined has no data to lose.
    let has_never_joined = member.awaits_this_host() && !evidence.is_alone();
    if evidence.has_lost_data() && !has_never_joined {
        return Some(rejoin(member));
    }
    // A restore with the old token keeps the ids. The leader then expects the old log, and etcd panics.
    let is_restored_alone = evidence.own.is_unused_restore() && member.own_entry.is_some_and(has_joined);
    if is_restored_alone || !evidence.own.data.may_start() {
        return Some(rejoin(member));
    }
    if quorum.iter().all(|p| p.etcd.is_peer_port_closed) {
        return Some(Repair::Reconnect(names(quorum)));
    }
    Some(Repair::Start)
}

/// Rule 6.
fn repair_in_other_cluster(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let others: Vec<_> = running.iter().filter(|p| p.is_in_other_cluster()).collect();
    // A new member that starts with `--initial-cluster-state=new` also waits, but it has no name in this
    // cluster.
    if let Some(restored) = others.iter().find(|p| p.awaits_this_host() && !p.peer.record.name.is_empty()) {
        return Some(Repair::RestoreHere(restored.name()));
    }

    // The peers that the db of this host lists.
    let listed: Vec<_> = others.iter().copied().filter(|p| p.peer.is_listed).collect();
    let not_restored = names(listed.iter().copied().filter(|p| !p.has_joined() && p.own_entry.is_some()));
    if evidence.own.is_restored() && !not_restored.is_empty() {
        return Some(Repair::RestoreOthers(not_restored));
    }

    let with_quorum = others.iter().filter(|p| p.has_quorum);
    if let Some(newest) = with_quorum.max_by_key(|p| (p.etcd.revision, p.etcd.is_polled)) {
        return Some(rejoin(newest));
    }

    let own_id = evidence.own.cluster_id?;
    let former =
        listed.iter().find(|p| p.has_joined() && p.etcd.cluster_id.is_some_and(|id| id != own_id))?;
    match former.own_entry {
        None => Some(Repair::KeepStopped(former.name())),
        Some(entry) if is_newly_added(entry) => Some(rejoin(former)),
        Some(_) => None,
    }
}

/// Returns the repair that gives the member of this host the data of the cluster of `member`.
fn rejoin(member: &RunningPeer<'_>) -> Repair {
    if member.own_entry.is_some_and(is_newly_added) {
        return Repair::StartAsNew(member.etcd.members.clone());
    }
    let is_list_known = !member.etcd.members.is_empty();
    if is_list_known && member.own_entry.is_none() {
        return Repair::Join(member.peer.clone().into());
    }
    Repair::Replace(member.peer.clone().into())
}

/// After `member add`, an entry has no name until its member starts.
fn is_newly_added(entry: &MemberRecord) -> bool {
    entry.name.is_empty()
}

/// Rules 7 to 9.
fn repair_from_own_files(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Option<Repair> {
    let own = &evidence.own;
    if own.role == OwnRole::Removed {
        return Some(Repair::Disable);
    }
    if own.can_rebuild_db {
        return Some(Repair::RebuildDb);
    }
    if let Some(previous) = own.previous_db
        && previous.can_catch_up
    {
        return Some(Repair::RevertDb(previous));
    }
    if !has_trace_of_data(evidence, running) {
        return Some(Repair::FindDataOrStart);
    }
    None
}

fn has_trace_of_data(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    evidence.own.data != OwnData::Missing
        || evidence.remembered_revision.is_some()
        || !evidence.copies.is_empty()
        || running.iter().any(|p| p.etcd.revision.is_some() || p.own_entry.is_some_and(has_joined))
}

/// Rules 10 to 15.
fn regain_quorum(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> Repair {
    let own = &evidence.own;
    let cut_off = names(running.iter().filter(|p| p.is_in_same_cluster() && p.etcd.is_peer_port_closed));
    if !cut_off.is_empty() {
        return Repair::Reconnect(cut_off);
    }

    let quorum = voter_count(evidence) / 2 + 1;
    let running_voters =
        names(running.iter().filter(|p| p.is_in_same_cluster() && !p.peer.record.is_learner));
    if running_voters.len() >= quorum {
        return Repair::DiagnoseOthers(running_voters);
    }
    let can_start = evidence.can_start_with_own_data();
    let own_vote = usize::from(can_start && own.role == OwnRole::Voter);
    if running_voters.len() + own_vote >= quorum {
        return Repair::Start;
    }

    let down_voters = voters_that_are_down(evidence);
    if can_start && own.is_restored() && awaits_all_peers(evidence) && !down_voters.is_empty() {
        return Repair::RestoreOthers(down_voters);
    }
    let source = best_source(evidence, running);
    if running_voters.len() + own_vote + down_voters.len() >= quorum {
        return Repair::StartOthers { members: down_voters, last_resort: source };
    }

    if let Some(previous) = own.previous_db
        && Some(previous.revision) > source.revision()
    {
        return Repair::RevertDb(previous);
    }
    Repair::NewCluster(source)
}

/// Returns the voters that are stopped or unreachable. A member that was never started does not count.
fn voters_that_are_down(evidence: &RepairEvidence) -> Names {
    let down = started_members(evidence).filter(|peer| !peer.record.is_learner && peer.running().is_none());
    down.map(|peer| peer.label().clone()).collect()
}

/// Returns whether this host has no trace of a cluster that has worked: no write, no copy, and no peer that has joined.
pub(super) fn has_never_formed(evidence: &RepairEvidence) -> bool {
    let data = evidence.own.data;
    let has_copy = !evidence.copies.is_empty() || !evidence.unread_copies.is_empty();
    data.is_good()
        && !data.has_writes()
        && !has_copy
        && evidence.remembered_revision.is_none()
        && awaits_all_peers(evidence)
}

fn awaits_all_peers(evidence: &RepairEvidence) -> bool {
    evidence.peers.iter().filter(|peer| peer.is_listed).all(|peer| is_awaited(&peer.record))
}

/// Returns the copy of the present data with the highest revision, or else a file with another history.
///
/// With equal revisions, the db of this host wins, because it needs the fewest steps. A file is next.
pub(super) fn best_source(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> RepairSource {
    // Beside a diverged peer, only a comparison shows which history a peer has.
    let needs_proof = running.iter().any(RunningPeer::has_diverged);
    let peers = running.iter().filter(|p| p.is_in_same_cluster() && (!needs_proof || p.has_all_writes()));
    let mut sources: Vec<_> = peers.filter_map(RepairSource::from_peer).collect();
    if let Some(copy) = evidence.best_current_copy() {
        sources.push(RepairSource::File(copy.clone()));
    }
    if !evidence.has_lost_data()
        && let Some(revision) = evidence.own.data.revision()
    {
        sources.push(RepairSource::OwnDb(revision));
    }
    // Of equal items, `max_by_key` returns the last.
    if let Some(newest) = sources.into_iter().max_by_key(|source| highest_revision(evidence, source)) {
        return newest;
    }
    match evidence.best_copy() {
        Some(copy) => RepairSource::File(copy.clone()),
        None => RepairSource::Unknown,
    }
}

/// Each committed entry of the WAL can be one more write. A recovery replays them, and then compares again.
/// The other entries may be those of a leader that was cut off, unless there is no other member.
fn highest_revision(evidence: &RepairEvidence, source: &RepairSource) -> Option<Revision> {
    match source {
        RepairSource::OwnDb(in_db) => {
            let doubtful = if evidence.is_alone() { 0 } else { evidence.own.uncommitted_entries };
            let entries = evidence.own.entries_to_replay().saturating_sub(doubtful);
            Some(Revision(in_db.0.saturating_add_unsigned(entries)))
        }
        _ => source.revision(),
    }
}

fn loses_own_writes(repair: &Repair, evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    match repair {
        Repair::Replace(_) | Repair::Join(_) | Repair::RestoreHere(_) | Repair::StartAsNew(_) => {
            member_may_have_unique_writes(evidence, running) || file_may_have_unique_writes(evidence, running)
        }
        Repair::ChooseData { .. } => true,
        Repair::PutBack(_) => evidence.own.data.has_writes(),
        _ => false,
    }
}

fn member_may_have_unique_writes(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    // The same cluster has all committed writes of this member. Another cluster may lack them.
    if !evidence.has_lost_data() && running.iter().any(|p| p.is_in_same_cluster() && p.has_quorum) {
        return false;
    }
    evidence.own.data.has_writes() || evidence.own.unapplied_entries > 0
}

/// Returns whether a file may have writes that neither the db of this host nor the running peers have.
fn file_may_have_unique_writes(evidence: &RepairEvidence, running: &[RunningPeer<'_>]) -> bool {
    let file = newest_file_revision(evidence);
    if file <= evidence.own.data.revision() {
        return false;
    }
    let newest_of_peers = running.iter().filter_map(|p| p.etcd.revision).max();
    if newest_of_peers.is_some() && file > newest_of_peers {
        return true;
    }
    running.iter().any(|p| p.relation != ClusterRelation::Emptied && may_lack_writes(evidence, p))
}

fn may_lack_writes(evidence: &RepairEvidence, p: &RunningPeer<'_>) -> bool {
    match p.etcd.has_lost_writes {
        Some(has_lost_writes) => has_lost_writes,
        // Without a comparison, only a member of the same cluster can have the writes.
        None => !is_member(evidence, p.peer),
    }
}

fn newest_file_revision(evidence: &RepairEvidence) -> Option<Revision> {
    evidence.best_current_copy().map(|copy| copy.revision)
}

fn names<'a>(peers: impl IntoIterator<Item = &'a RunningPeer<'a>>) -> Names {
    peers.into_iter().map(RunningPeer::name).collect()
}
