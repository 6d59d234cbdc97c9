//! Why a member is down, as far as the evidence for its repair shows it.

use itertools::Itertools;

use super::join::entry_with_other_url;
use crate::diagnose::repair::choice::{Repair, second_cluster};
use crate::diagnose::repair::cluster_relation::{ClusterRelation, RunningPeer, may_have_removed};
use crate::diagnose::repair::copies::labels;
use crate::diagnose::repair::restored_data::describe_restored_wal;
use crate::model::host::repair::{DataOrigin, OwnMember, Peer, RepairEvidence, UnusedData};
use crate::model::keys::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::{NamedMember, Sentence, sentence};

/// Returns the line of a last resort. A narrow place keeps only its condition.
pub(crate) fn describe_lost_quorum(condition: impl Into<Sentence>) -> Sentence {
    condition.into().with_detail(", ", "the quorum cannot return")
}

/// Returns why the member is down, if the evidence for its repair shows that better than its log.
/// The text follows its name.
pub fn describe_cause(evidence: &RepairEvidence, repair: &Repair) -> Option<Sentence> {
    if let Some(cause) = describe_data_to_save(repair) {
        return Some(cause);
    }
    if let Some(cause) = describe_second_cluster(&second_cluster(evidence, repair)) {
        return Some(cause);
    }
    if let DataOrigin::CopyOf(name) = &evidence.own.origin {
        let owner = evidence.peers.iter().find(|peer| peer.record.name == *name);
        let label = owner.map_or(name, Peer::label);
        return Some(sentence!("has the data directory of {}", NamedMember::from_name(label)));
    }
    if matches!(repair, Repair::Start | Repair::NewCluster(_))
        && let Some(cause) = describe_fallen_revision(evidence)
    {
        return Some(cause);
    }
    if matches!(repair, Repair::Start | Repair::Reconnect(_) | Repair::Nothing) {
        return None;
    }
    match evidence.own.origin {
        DataOrigin::NewWal => Some("has started without its WAL, and only its db is valid".into()),
        DataOrigin::EmptyStart => Some("has started without its data".into()),
        _ => describe_membership(&evidence.own, repair),
    }
}

fn describe_data_to_save(repair: &Repair) -> Option<Sentence> {
    let cause = match repair {
        Repair::Mount(path) => sentence!("cannot use its data: {} is not mounted", quoted_path(path)),
        Repair::UseRestoredWal(wal) => describe_restored_wal(wal),
        Repair::PutBack(UnusedData { path, revision, .. }) => {
            let revision = format_revision(*revision);
            sentence!("does not use its data, which is in {} (revision {revision})", quoted_path(path))
        }
        Repair::ChooseData { others, .. } => {
            let verb = if others.len() == 1 { "lacks" } else { "lack" };
            sentence!("must not join its cluster: {} {verb} writes that this host has", labels(others))
        }
        _ => return None,
    };
    Some(cause)
}

fn describe_second_cluster(second: &[RunningPeer<'_>]) -> Option<Sentence> {
    if second.is_empty() {
        return None;
    }
    let is_empty = second.iter().all(|p| p.relation == ClusterRelation::Emptied);
    let cluster = if is_empty { "an empty cluster" } else { "another cluster" };
    Some(sentence!("must not run yet: {cluster} runs on {}", labels(second.iter().map(|p| p.peer))))
}

fn describe_fallen_revision(evidence: &RepairEvidence) -> Option<Sentence> {
    if !evidence.own.data.is_good() {
        return None;
    }
    let new = format_revision(evidence.fallen_revision()?);
    let old = format_revision(evidence.remembered_revision?);
    Some(sentence!("has lost data: the revision fell from {old} to {new}"))
}

fn describe_membership(own: &OwnMember, repair: &Repair) -> Option<Sentence> {
    let cause = match repair {
        Repair::Replace(peer) if own.data.is_good() => {
            if may_have_removed(peer.running()?, own) {
                sentence!("has the data of a member that {} does not list", peer.named())
            } else {
                sentence!("has data of a different cluster than {}", peer.named())
            }
        }
        Repair::StartAsNew(_) if own.data.is_good() => {
            "was added as a new member, and still has old data".into()
        }
        Repair::Join(peer) => match entry_with_other_url(own, peer) {
            Some(entry) => {
                let [own, listed] = [&own.peer_urls, &entry.peer_urls].map(|urls| urls.iter().join(","));
                sentence!("has the peer URL {own}, but its cluster waits for a new member at {listed}")
            }
            None => sentence!("is not a member of the cluster that runs on {}", peer.named()),
        },
        Repair::KeepStopped(name) => {
            sentence!("must not run: {} now belongs to another cluster", NamedMember::from_name(name))
        }
        Repair::Disable => "was removed from its cluster".into(),
        Repair::RestoreHere(name) => {
            sentence!("is not restored yet, and {} is", NamedMember::from_name(name))
        }
        _ => return None,
    };
    Some(cause)
}
