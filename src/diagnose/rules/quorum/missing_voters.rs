//! The voters that the member of this host waits for. Until it has a quorum, only its db has the member list.

use itertools::Itertools;

use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{Repair, advise, choose_repair, repair_evidence};
use crate::model::host::repair::{OwnData, Peer, PeerState, RepairEvidence};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, UntrustedText};

/// Why a member with good data has no quorum.
pub struct MissingVoters {
    /// Each voter with its state, such as `m2 does not respond`.
    pub states: String,
    /// The repair that loses nothing.
    pub next: NextStep,
    /// The peer URLs of the voters that were never started, if the quorum needs one of them.
    pub unstarted: Option<String>,
}

/// Returns `None` if enough voters run, or if the member needs another repair first.
pub fn find(evidence: &ClusterEvidence) -> Option<MissingVoters> {
    let repair = repair_evidence(evidence)?;
    if !matches!(repair.own.data, OwnData::Good(_)) || repair.has_lost_data() {
        return None;
    }
    let voters = repair.peers.iter().filter(|peer| peer.is_listed && !peer.record.is_learner);
    let missing = voters.filter(|peer| peer.running().is_none() || is_unstarted(peer)).collect_vec();
    let choice = choose_repair(&repair);
    let (next, unstarted) = match choice.repair {
        Repair::StartOthers { .. } if missing.iter().any(|peer| peer.state == PeerState::Unreachable) => {
            (advise(&repair, &choice).after("check hosts, network and firewall"), None)
        }
        Repair::StartOthers { .. } => (advise(&repair, &choice), None),
        Repair::NewCluster(_) => {
            let new = missing.iter().filter(|peer| is_unstarted(peer)).collect_vec();
            let urls = new.iter().map(|peer| peer.label()).join(", ");
            (advise_first_start(&repair, new.first()?).into(), Some(urls))
        }
        _ => return None,
    };
    Some(MissingVoters { states: missing.into_iter().map(describe).join("; "), next, unstarted })
}

fn is_unstarted(peer: &Peer) -> bool {
    peer.record.name.is_empty()
}

fn describe(peer: &Peer) -> String {
    let label = peer.label();
    match peer.state {
        PeerState::Running(_) => format!("the voter {label} has never joined, and its port is in use"),
        _ if is_unstarted(peer) => format!("the voter {label} has never joined"),
        PeerState::Stopped => format!("{label} refuses connections"),
        PeerState::Unreachable => format!("{label} does not respond"),
    }
}

/// A new member gets the member list from a peer port, which needs no quorum.
fn advise_first_start(evidence: &RepairEvidence, new: &Peer) -> String {
    let others = evidence.peers.iter().filter(|peer| peer.is_listed).map(|peer| {
        let name = match peer.record.name.raw() {
            _ if peer == new => "ITS_NAME".into(),
            "" => peer.record.id.to_string(),
            name => name.into(),
        };
        entries(&name, &peer.record.peer_urls)
    });
    let own = &evidence.own;
    let members = [entries(own.name.raw(), &own.peer_urls)].into_iter().chain(others).join(",");
    let flags = format!("--initial-cluster-state=existing --initial-cluster={}", shell_quoted(&members));
    own.setup.installation.by_owner(
        format!("start the new voter (loses nothing) with {flags}"),
        format!("start the new voter at {} (loses nothing)", new.label()),
    )
}

fn entries(name: &str, urls: &[UntrustedText]) -> String {
    urls.iter().map(|url| format!("{name}={}", url.raw())).join(",")
}
