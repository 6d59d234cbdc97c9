//! The three rules of every repair: show the copies, look for the rest, and copy before a start.

use std::cmp::Reverse;

use itertools::Itertools;

use super::choice::{Repair, written_revision};
use super::cluster_relation::{
    ClusterRelation, RunningPeer, may_have_removed, running_peers, started_members,
};
use crate::advice::copy_table::CopyRow;
use crate::advice::next_step::{Means, NextStep};
use crate::model::host::repair::{
    CopyKind, DataCopy, OwnData, PRIVATE_COPY, Peer, PeerState, RepairEvidence,
};
use crate::model::keys::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::units::quantity;
use crate::model::{Revision, Sentence, sentence};

/// Of each kind of file, the table shows this many without `--explain`.
const MAX_FILES: usize = 3;
const SEEN_EARLIER: &str = "seen earlier";

/// Rule 1: returns every known copy, and what could not be checked.
pub fn list_copies(evidence: &RepairEvidence) -> Vec<CopyRow> {
    let (own, now) = (&evidence.own, evidence.read_at);
    let state = match own.data {
        _ if evidence.has_lost_data() => "started empty",
        OwnData::Good(_) => "readable",
        OwnData::DbOnly(_) => "only the db is usable",
        OwnData::Damaged => "damaged",
        OwnData::Missing => "no data",
        OwnData::Unreadable => "not readable",
    };
    let mut rows =
        vec![CopyRow::new("this host", own.data.revision(), state).written_at(own.written_at, now)];
    if let Some(previous) = own.previous_db {
        rows.push(CopyRow::new("its db, one transaction earlier", Some(previous.revision), "valid"));
    }
    if own.unapplied_entries > 0 {
        rows.push(CopyRow::new("its WAL", None, format!("{} later entries", own.unapplied_entries)));
    }
    let candidates = evidence.restore_candidates();
    for (rank, copy) in evidence.copies.iter().sorted_by_key(|copy| Reverse(copy.revision)).enumerate() {
        let is_folded = rank >= MAX_FILES && !candidates.contains(&copy);
        rows.push(CopyRow { is_folded, ..CopyRow::from_file(copy, now) });
    }
    for (rank, copy) in evidence.damaged_copies.iter().enumerate() {
        let is_folded = rank >= MAX_FILES && !copy.is_held;
        rows.push(CopyRow { is_folded, state: "damaged".into(), ..CopyRow::from_file(copy, now) });
    }
    for (rank, copy) in evidence.unread_copies.iter().enumerate() {
        let row = CopyRow::new(quoted_path(&copy.path), None, &copy.reason);
        rows.push(CopyRow { is_folded: rank >= MAX_FILES, ..row.written_at(copy.written_at, now) });
    }
    for p in running_peers(evidence) {
        rows.push(CopyRow::new(p.name().to_string(), p.etcd.revision, member_state(evidence, &p)));
    }
    for (state, text) in [(PeerState::Stopped, "stopped"), (PeerState::Unreachable, "no response")] {
        let names = labels(started_members(evidence).filter(|peer| peer.state == state));
        if !names.is_empty() {
            rows.push(CopyRow::new(names.to_string(), None, format!("{text}: not checked")));
        }
    }
    if evidence.is_member_list_unknown {
        rows.push(CopyRow::new("other members", None, "the member list is unknown"));
    }
    if rows.iter().all(|row| row.revision < evidence.remembered_revision) {
        rows.push(CopyRow::new(SEEN_EARLIER, evidence.remembered_revision, "no known copy has it"));
    }
    rows
}

fn member_state(evidence: &RepairEvidence, p: &RunningPeer<'_>) -> &'static str {
    match (p.relation, p.etcd.has_lost_writes) {
        (ClusterRelation::Same, None) => "runs: not compared",
        (ClusterRelation::Same, Some(_)) => "runs",
        (ClusterRelation::Other, _) if may_have_removed(p.etcd, &evidence.own) => "runs without this member",
        (ClusterRelation::Other, _) => "runs another cluster",
        (ClusterRelation::Emptied, _) => "started empty",
        (ClusterRelation::Diverged, _) => "lacks writes of this host",
    }
}

/// Returns a text such as `the held snapshot of 2027-01-03 00:12 UTC (revision 9,120, 412 keys)`.
pub(super) fn describe_file(copy: &DataCopy) -> String {
    let kind = match copy.kind {
        CopyKind::OldData => "old data",
        CopyKind::Snapshot | CopyKind::SnapshotOfOwnMember => "snapshot",
    };
    let held = if copy.is_held { "held " } else { "" };
    let time = copy.written_at.strftime("%F %R UTC");
    let revision = format_revision(copy.revision);
    let keys = match copy.keys_without_lease {
        Some(keys) => format!(", {}", quantity(keys, "key")),
        None => String::new(),
    };
    let doubt = if copy.is_current { "" } else { ", maybe of another cluster" };
    format!("the {held}{kind} of {time} (revision {revision}{keys}){doubt}")
}

pub(super) fn labels<'a>(peers: impl IntoIterator<Item = &'a Peer>) -> Sentence {
    Sentence::from_names(peers.into_iter().map(Peer::label))
}

/// Returns the place with the highest revision above `kept`, as the start of a sentence.
pub(super) fn describe_newer(evidence: &RepairEvidence, kept: Option<Revision>) -> Option<String> {
    let newest =
        list_copies(evidence).into_iter().filter(|row| row.revision > kept).max_by_key(|row| row.revision)?;
    let subject = if newest.place == SEEN_EARLIER { "the cluster had".into() } else { newest.place + " has" };
    Some(format!("{subject} revision {}", format_revision(newest.revision?)))
}

/// Rule 2: returns the search for writes after the revision `kept`, on this host and in backups.
pub(super) fn search_files(evidence: &RepairEvidence, kept: Option<Revision>) -> NextStep {
    let mut next = NextStep::default();
    if evidence.own.data == OwnData::Missing
        || evidence.has_lost_data()
        || evidence.fallen_revision().is_some()
    {
        let path = evidence.own.setup.data_dir.as_deref().map_or("its data".into(), quoted_path);
        next = NextStep::shell(format!("check that the disk of {path} is mounted"), "lsblk -f")
            .then("if the disk is not mounted, mount it while etcd is stopped, and diagnose again");
    }
    let unread = evidence.unread_copies.iter().take_while(|copy| !copy.is_unpacked);
    if let Some(copy) = unread.min_by_key(|copy| copy.unpack_command.is_none()) {
        let path = quoted_path(&copy.path);
        next = next.then(match &copy.unpack_command {
            Some(command) => NextStep::shell(format!("unpack {path}, which may be the newest copy"), command)
                .then(diagnose_again()),
            None => format!("look for newer data in {path} ({})", copy.reason).into(),
        });
    }
    if let Some(held) = evidence.copies.iter().find(|copy| copy.is_held) {
        let command = format!("snapshot list {}", quoted_path(held.path.parent().unwrap_or(&held.path)));
        let text = "see why a snapshot is held: it has data that later copies lack";
        next = next.then(NextStep::offline(text, command));
    }
    if let Some(newer) = describe_newer(evidence, kept) {
        next = next.then(format!("look for a better copy, because {newer}"));
    }
    next
}

/// Rule 2: returns the search on the members that have not reported a revision.
pub(super) fn search_members(evidence: &RepairEvidence) -> NextStep {
    const TEXT: &str = "look for a quorum or newer data";
    let unknown =
        started_members(evidence).filter(|p| p.running().is_none_or(|etcd| etcd.revision.is_none()));
    let next = diagnose_members(evidence, unknown, TEXT);
    if evidence.is_member_list_unknown { next.then(diagnose_on("any other host", TEXT)) } else { next }
}

pub(super) fn diagnose_again() -> NextStep {
    NextStep::etcdtop("diagnose again", "diagnose")
}

pub fn diagnose_on(host: impl Into<Sentence>, text: impl Into<Sentence>) -> NextStep {
    NextStep::shell(text, "etcdtop diagnose").on(host)
}

/// A stopped container is checked from this host, by its data directory.
pub(super) fn diagnose_members<'a>(
    evidence: &RepairEvidence,
    peers: impl Iterator<Item = &'a Peer>,
    text: &str,
) -> NextStep {
    let (mut next, mut remote) = (NextStep::default(), Vec::new());
    for peer in peers {
        let container =
            evidence.containers.iter().find(|c| !c.is_running && peer.record.has_peer_url(&c.peer_urls));
        if let Some(path) = container.and_then(|c| c.installation.data_dir.as_ref()) {
            let command = Means::Offline(format!("diagnose --data-dir={}", quoted_path(path)));
            next = next.then(NextStep::new(sentence!("check the data of {}", peer.named()), command));
        } else {
            remote.push(peer);
        }
    }
    if remote.is_empty() { next } else { next.then(diagnose_on(labels(remote), text)) }
}

/// Rule 3: returns whether a leader can overwrite writes that only this stopped member has.
pub fn needs_private_copy(evidence: &RepairEvidence, repair: &Repair) -> bool {
    let own = &evidence.own;
    let has_writes = written_revision(evidence).is_some() || own.data == OwnData::Unreadable;
    let is_copied = evidence.copies.iter().any(|copy| {
        copy.kind == CopyKind::OldData && copy.is_current && Some(copy.revision) == own.data.revision()
    });
    let keeps_data = repair.has_data_to_save() || matches!(repair, Repair::NewCluster(_) | Repair::Disable);
    if own.is_running || !has_writes || is_copied || keeps_data {
        return false;
    }
    let proven = running_peers(evidence).into_iter().filter(|p| p.etcd.has_lost_writes == Some(false));
    let mut may_run = started_members(evidence).filter(|peer| peer.state != PeerState::Stopped);
    // A member with a quorum has the data of its whole cluster.
    proven.filter(|p| p.relation == ClusterRelation::Same).all(|p| !p.has_quorum)
        && may_run.any(|peer| peer.running().is_none_or(|etcd| etcd.has_lost_writes.is_none()))
}

/// Rule 3: puts the private copy before `next`, if it is needed and not there yet.
pub fn copy_first(evidence: &RepairEvidence, repair: &Repair, next: NextStep) -> NextStep {
    if !needs_private_copy(evidence, repair) {
        return next;
    }
    let setup = &evidence.own.setup;
    let sources = setup.data_paths().join(" ");
    let (text, directory) = match &setup.copy_directory {
        Some(directory) => ("copy its data", quoted_path(directory)),
        None => ("copy its data to another disk", "DIRECTORY".into()),
    };
    let text = format!("{text}: it was not compared with the cluster, and the leader can overwrite it");
    let command = format!("cp -aH {sources} \"$(mktemp -d {directory}/{PRIVATE_COPY}.XXXX)\"");
    let copy = NextStep::shell(text, command).then("keep that copy until you know that no key is missing");
    if next.steps().starts_with(copy.steps()) { next } else { copy.then(next) }
}
