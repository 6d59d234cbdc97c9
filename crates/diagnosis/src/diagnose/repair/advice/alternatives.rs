//! The repairs that lose writes. Only the operator knows whether their condition holds.

use super::advise;
use super::cause::describe_lost_quorum;
use super::new_cluster::advise_new_cluster;
use super::second_cluster::save_on;
use super::stop::{after_stop, must_stop};
use crate::advice::change::Change;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::choice::{Repair, RepairChoice, RepairSource, best_source, has_never_formed};
use crate::diagnose::repair::cluster_relation::running_peers;
use crate::diagnose::repair::copies::{diagnose_again, labels, list_copies};
use crate::model::host::repair::{Peer, RepairEvidence};
use crate::model::{Sentence, UntrustedText, sentence};

/// A repair that loses writes. Only the user knows whether its condition holds.
#[derive(Debug)]
pub struct Alternative {
    pub condition: Sentence,
    pub next: NextStep,
}

/// Returns the repairs that the user can choose if the step of [`advise`] does not end the incident.
pub fn alternatives(evidence: &RepairEvidence, choice: &RepairChoice) -> Vec<Alternative> {
    let own = &evidence.own;
    match &choice.repair {
        Repair::StartOthers { .. } if has_never_formed(evidence) => Vec::new(),
        Repair::StartOthers { members, last_resort } => vec![give_up_members(evidence, members, last_resort)],
        Repair::ChooseData { others, keep_own, keep_theirs } => {
            let mut found = vec![keep_own_data(evidence, keep_own)];
            if let Some(repair) = keep_theirs.as_deref().cloned() {
                found.push(Alternative {
                    condition: sentence!("to keep the data of {}, replace {}", labels(others), own.named()),
                    next: advise(&after_stop(evidence), &RepairChoice { repair, ..*choice }),
                });
            }
            found
        }
        Repair::Replace(peer) if (own.is_restored() || own.is_unused_restore()) && own.data.is_good() => {
            vec![keep_restored_data(evidence, peer)]
        }
        Repair::Replace(peer) | Repair::Join(peer) if choice.loses_own_writes && has_lost_writes(peer) => {
            let source = best_source(evidence, &running_peers(evidence));
            vec![keep_own_data(evidence, &source)]
        }
        Repair::PutBack(_) if choice.loses_own_writes => vec![accept_change()],
        Repair::NewCluster(_) if evidence.revision_after_loss.is_some() => vec![accept_change()],
        _ => Vec::new(),
    }
}

fn has_lost_writes(peer: &Peer) -> bool {
    peer.running().is_some_and(|etcd| etcd.has_lost_writes == Some(true))
}

fn give_up_members(
    evidence: &RepairEvidence,
    members: &[UntrustedText],
    source: &RepairSource,
) -> Alternative {
    let names = Sentence::from_names(members);
    let condition = describe_lost_quorum(sentence!("if the data of {} is gone for good", names));
    let next = if must_stop(evidence) {
        advise_new_cluster(&after_stop(evidence), source)
    } else {
        advise_new_cluster(evidence, source)
    };
    Alternative { condition, next }
}

fn keep_own_data(evidence: &RepairEvidence, source: &RepairSource) -> Alternative {
    Alternative {
        condition: "to keep the data of this host, make a new cluster".into(),
        next: advise_new_cluster(&after_stop(evidence), source),
    }
}

fn keep_restored_data(evidence: &RepairEvidence, peer: &Peer) -> Alternative {
    Alternative {
        condition: "to keep the restored data of this host, give up the other cluster".into(),
        next: save_on(peer.named())
            .then(Change::new("stop etcd on all members of its cluster").measured())
            .then(diagnose_again())
            .with_copies(list_copies(evidence)),
    }
}

fn accept_change() -> Alternative {
    Alternative {
        condition: "if you have replaced the data on purpose, keep it".into(),
        next: Change::new("accept the change while etcd runs")
            .by_etcdtop("diagnose --accept-change")
            .measured(),
    }
}
