//! Finds the voters that the member of this host waits for.
//! Until it has a quorum, only its db has the member list.
//!
//! A voter is missing if it does not run, or has never joined. There is a result only if the data of this
//! host is good and complete, and `choose_repair` has chosen one of these:
//! - Start the others. If one of them is unreachable, the first steps are for its host and its network.
//! - Make a new cluster, while a voter has never joined. The first start of that voter loses nothing, so it
//!   is the step here.
//!
//! Example: m1 restarts while m2 is stopped and m3 is unreachable. The states are
//! "m2 refuses connections; m3 does not respond". The steps bring the host of m3 back, and then start m2 and m3.

use itertools::Itertools;

use crate::advice::change::Change;
use crate::advice::network::{power_advice, unblock_advice};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{Repair, advise, choose_repair, repair_evidence};
use crate::model::endpoint::parse_urls;
use crate::model::host::repair::{OwnData, Peer, PeerState, RepairEvidence};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, Sentence, UntrustedText};

/// Why a member with good data has no quorum.
pub struct MissingVoters {
    /// Each voter with its state, such as `m2 does not respond`.
    pub states: String,
    /// The addresses in `states`: a voter that was never started has no name.
    pub addresses: Vec<String>,
    /// The repair that loses nothing.
    pub next: NextStep,
    /// The peer URLs of the voters that were never started, if the quorum needs one of them.
    pub unstarted_urls: Option<String>,
}

/// Returns `None` if enough voters run, or if the member needs another repair first.
pub fn find(evidence: &ClusterEvidence) -> Option<MissingVoters> {
    let facts = repair_evidence(evidence)?;
    if !matches!(facts.own.data, OwnData::Good(_)) || facts.has_lost_data() {
        return None;
    }
    let voters = facts.peers.iter().filter(|peer| peer.is_listed && !peer.record.is_learner);
    let missing = voters.filter(|peer| peer.running().is_none() || is_unstarted(peer)).collect_vec();
    let states = missing.iter().map(|peer| describe(peer)).join("; ");
    let nameless = missing.iter().filter(|peer| is_unstarted(peer));
    let urls = nameless.flat_map(|peer| parse_urls(&peer.record.peer_urls));
    let addresses = urls.map(|url| url.host_and_port()).collect();
    let choice = choose_repair(&facts);
    match choice.repair {
        Repair::StartOthers { .. } => {
            let mut next = advise(&facts, &choice);
            let silent = missing.iter().filter(|peer| peer.state == PeerState::Unreachable).collect_vec();
            if let Some(Peer { record, .. }) = silent.first() {
                let urls = [parse_urls(&record.client_urls), parse_urls(&record.peer_urls)].concat();
                let names = Sentence::from_names(silent.iter().map(|peer| peer.label()));
                next = power_advice().then(unblock_advice(&urls)).for_members(&names).then(next);
            }
            Some(MissingVoters { states, addresses, next, unstarted_urls: None })
        }
        Repair::NewCluster(_) => {
            let unstarted = missing.into_iter().filter(|peer| is_unstarted(peer)).collect_vec();
            let next = advise_first_start(&facts, unstarted.first()?);
            let urls = unstarted.iter().map(|peer| peer.label()).join(", ");
            Some(MissingVoters { states, addresses, next, unstarted_urls: Some(urls) })
        }
        _ => None,
    }
}

fn is_unstarted(peer: &Peer) -> bool {
    peer.record.name.is_empty()
}

fn describe(peer: &Peer) -> String {
    let label = peer.label();
    match peer.state {
        PeerState::Running(_) => format!("the voter {label} has never joined, and its port is in use"),
        PeerState::Stopped | PeerState::Unreachable if is_unstarted(peer) => {
            format!("the voter {label} has never joined")
        }
        PeerState::Stopped => format!("{label} refuses connections"),
        PeerState::Unreachable => format!("{label} does not respond"),
    }
}

/// A new member gets the member list from a peer port, which needs no quorum.
fn advise_first_start(evidence: &RepairEvidence, new: &Peer) -> NextStep {
    if evidence.own.setup.installation.kind.is_managed() {
        return Change::new(format!("start the new voter at {} (loses nothing)", new.label())).measured();
    }
    let members = shell_quoted(&initial_cluster(evidence, new));
    let flags = format!("--initial-cluster-state=existing --initial-cluster={members}");
    Change::new(format!("start the new voter (loses nothing) with {flags}")).measured()
}

/// Returns the value of `--initial-cluster` for the first start of `new`.
fn initial_cluster(evidence: &RepairEvidence, new: &Peer) -> String {
    let mut members = vec![entries(evidence.own.name.raw(), &evidence.own.peer_urls)];
    for peer in evidence.peers.iter().filter(|peer| peer.is_listed) {
        let name = if peer == new {
            "ITS_NAME".to_owned()
        } else if is_unstarted(peer) {
            peer.record.id.to_string()
        } else {
            peer.record.name.raw().to_owned()
        };
        members.push(entries(&name, &peer.record.peer_urls));
    }
    members.join(",")
}

fn entries(name: &str, urls: &[UntrustedText]) -> String {
    urls.iter().map(|url| format!("{name}={}", url.raw())).join(",")
}
