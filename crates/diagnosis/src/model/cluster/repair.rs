//! Completes the evidence for a repair with a cluster view, and the verdict with that evidence.
//!
//! 1. A poll is newer than the files and the peer check. So a member that responds to the poller overwrites
//!    their revision, ids and leader.
//! 2. If only the member of this host is polled and it is down, the peer check can still show a quorum.
//!    That takes more than half of all voters. Each must have the cluster id of this host and a leader, and
//!    must have no alarm and no lost writes.
//!
//! Example: only m1 is polled, and it is stopped. If m2 and m3 report a leader, the cluster has a quorum.
//! If only m2 does, no quorum is known.

use std::fmt;

use itertools::Itertools;

use super::names::short_names;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::repair::{OwnData, OwnRole, Peer, PeerState, RepairEvidence, RunningEtcd};
use crate::model::membership::MemberRecord;
use crate::model::{ClusterEvidence, ClusterView, MemberStatus, MemberView, UntrustedText};

/// Returns `None` if `view` shows the whole name.
fn short_name(view: &ClusterView, name: &UntrustedText) -> Option<UntrustedText> {
    let label = view.label_of_name(name.raw());
    if label == name.printable() {
        return None;
    }
    Some(label.into())
}

/// The voters that serve without the member of this host.
/// They get no row: their identity is not proven, so no plan may use them.
pub(crate) struct PeerQuorum {
    labels: Vec<String>,
}

impl fmt::Display for PeerQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.labels.len() == 1 { "responds and has" } else { "respond and have" };
        write!(f, "{} {verb} a leader", self.labels.join(", "))
    }
}

impl ClusterEvidence {
    /// Returns whether only the member of this host is polled, and it is down.
    pub fn has_only_stopped_member(&self, etcd: &LocalEtcd) -> bool {
        self.row_of(etcd).is_some_and(MemberView::is_down) && self.members.len() == 1
    }

    /// Returns the quorum that the peer check has found, if the polls cannot show it.
    pub(crate) fn peer_quorum(&self) -> Option<PeerQuorum> {
        let etcd = self.local_etcd.as_deref()?;
        if !self.has_only_stopped_member(etcd) {
            return None;
        }
        let mut evidence = etcd.repair.clone()?;
        evidence.set_labels(self);
        let labels = evidence.serving_majority()?.iter().map(|peer| peer.label().to_string()).collect();
        Some(PeerQuorum { labels })
    }

    pub fn has_peer_quorum(&self) -> bool {
        self.peer_quorum().is_some()
    }

    /// Returns what an empty list of alarms means. Without a quorum, a member may not know the newest alarms.
    pub fn describe_no_alarms(&self) -> &'static str {
        if self.is_from_prometheus && self.has_responses() {
            // The member without samples may be the only one above its quota.
            if self.members.iter().all(|m| m.state.is_responding()) {
                "probably none: Prometheus cannot see alarms"
            } else {
                "unknown: a member has no metrics"
            }
        } else if self.is_gap() {
            "unknown: no data"
        } else if self.has_peer_quorum() {
            "none reported by the healthy members"
        } else if !self.has_responses() {
            "unknown: no member responds"
        } else if self.outage().is_some() {
            "none reported by the responding members"
        } else {
            "none"
        }
    }
}

impl RepairEvidence {
    /// Returns the other voters that have a leader in the cluster of this host's data.
    /// Fewer than a majority prove nothing: they report their leader for a while after the quorum was lost.
    fn serving_majority(&self) -> Option<Vec<&Peer>> {
        self.majority_where(|etcd| {
            etcd.has_leader == Some(true) && !etcd.has_alarm && etcd.has_lost_writes != Some(true)
        })
    }

    /// Returns whether enough other voters for a quorum run in the cluster of this host's data.
    pub fn has_running_majority(&self) -> bool {
        self.majority_where(|etcd| etcd.has_leader != Some(false)).is_some()
    }

    /// Returns the other voters of this cluster that pass `can_serve`, if they are more than half of all
    /// voters.
    fn majority_where(&self, can_serve: fn(&RunningEtcd) -> bool) -> Option<Vec<&Peer>> {
        let cluster_id = self.own.cluster_id?;
        let mut voters = usize::from(self.own.role == OwnRole::Voter);
        let mut serving = Vec::new();
        for peer in self.peers.iter().filter(|peer| !peer.record.is_learner) {
            let is_serving =
                peer.running().is_some_and(|etcd| etcd.cluster_id == Some(cluster_id) && can_serve(etcd));
            if is_serving {
                serving.push(peer);
            }
            // A damaged db lists no member.
            if peer.is_listed || is_serving {
                voters += 1;
            }
        }
        if serving.len() > voters / 2 { Some(serving) } else { None }
    }

    /// Gives the members the same form of their names as `view` has.
    pub(crate) fn set_labels(&mut self, view: &ClusterView) {
        self.own.short_name = short_name(view, &self.own.name);
        for peer in &mut self.peers {
            peer.short_name = short_name(view, &peer.record.name);
        }
        // Members that the view lacks can get the same short name.
        if !self.peers.iter().map(Peer::label).chain([self.own.label()]).all_unique() {
            self.own.short_name = None;
            for peer in &mut self.peers {
                peer.short_name = None;
            }
        }
    }

    /// Gives the members their short names, for a command that has no view of the cluster.
    pub fn shorten_names(&mut self) {
        let mut members = vec![(&self.own.name, &mut self.own.short_name)];
        members.extend(self.peers.iter_mut().map(|peer| (&peer.record.name, &mut peer.short_name)));
        members.retain(|(name, _)| !name.is_empty());
        let full_names = members.iter().map(|(name, _)| name.raw().to_owned()).collect_vec();
        for ((name, short_name), short) in members.into_iter().zip(short_names(&full_names)) {
            *short_name = (short != name.raw()).then(|| short.into());
        }
    }

    /// Adds what the poller knows, which is newer than the files.
    pub fn merge_view(&mut self, view: &ClusterView, etcd: &LocalEtcd) {
        let own_row = view.row_of(etcd);
        // Another etcd responds at the endpoint of this member.
        if etcd.obstacles.blocker.is_some() && own_row.is_some_and(|m| m.state.is_responding()) {
            return;
        }
        let members: Vec<_> = view.members.iter().filter_map(MemberView::record).collect();
        let is_own_cluster = self.own.cluster_id.zip(view.cluster_id).is_none_or(|(own, shown)| own == shown);
        for m in &view.members {
            if own_row.is_some_and(|own| std::ptr::eq(own, m)) {
                self.merge_own_row(m);
                continue;
            }
            if let Some(record) = m.record()
                && let Some(position) = self.add_peer(record, is_own_cluster)
            {
                merge_peer_row(&mut self.peers[position], m, &members);
            }
        }
    }

    fn merge_own_row(&mut self, m: &MemberView) {
        self.own.has_quorum = m.state.is_healthy() && !m.learner;
        let Some(status) = current_status(m) else { return };
        self.own.is_running = true;
        self.own.id = Some(status.member_id);
        self.own.cluster_id = Some(status.cluster_id);
        self.own.data = OwnData::Good(status.revision);
        self.own.role = if m.learner { OwnRole::Learner } else { OwnRole::Voter };
    }
}

/// `members` is the member list of the polled cluster.
fn merge_peer_row(peer: &mut Peer, m: &MemberView, members: &[MemberRecord]) {
    let Some(status) = current_status(m) else { return };
    // Only the peer check compares writes and probes the peer port.
    let checked = peer.running();
    let has_lost_writes = checked.and_then(|etcd| etcd.has_lost_writes);
    let is_peer_port_closed = checked.is_some_and(|etcd| etcd.is_peer_port_closed);
    peer.state = PeerState::Running(RunningEtcd {
        cluster_id: Some(status.cluster_id),
        has_leader: if m.learner { None } else { Some(m.state.is_healthy()) },
        revision: Some(status.revision),
        members: members.to_vec(),
        has_lost_writes,
        is_peer_port_closed,
        is_polled: true,
        has_alarm: !m.alarms.is_empty(),
    });
}

/// A member that no longer responds keeps its last status, which is out of date.
fn current_status(m: &MemberView) -> Option<&MemberStatus> {
    if !m.state.is_responding() {
        return None;
    }
    m.status.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClusterId;
    use crate::testing::healthy;

    #[test]
    fn names_are_shortened_without_a_view() {
        let mut view = healthy(2);
        let mut evidence = RepairEvidence::default();
        evidence.own.name = "cp1.example.com".into();
        for (m, name) in view.members.iter_mut().zip(["cp2.example.com", "cp3.example.com"]) {
            m.name = name.into();
            evidence.add_peer(m.record().unwrap(), true);
        }
        evidence.shorten_names();
        let labels = evidence.peers.iter().map(Peer::label).chain([evidence.own.label()]);
        assert_eq!(labels.map(UntrustedText::raw).collect_vec(), ["cp2", "cp3", "cp1"]);
    }

    #[test]
    fn reply_counts_with_the_cluster_id_of_this_host_and_a_leader() {
        let reply = |id, has_leader| {
            let cluster_id = Some(ClusterId(id));
            PeerState::Running(RunningEtcd { cluster_id, has_leader, ..RunningEtcd::default() })
        };
        let mut evidence = RepairEvidence::default();
        evidence.own.cluster_id = Some(ClusterId(1));
        for m in &healthy(2).members {
            evidence.add_peer(m.record().unwrap(), true);
        }
        evidence.peers[0].state = reply(1, Some(true));
        for state in [reply(2, Some(true)), reply(1, Some(false)), reply(1, None), PeerState::Stopped] {
            evidence.peers[1].state = state;
            assert_eq!(evidence.serving_majority(), None);
        }
        evidence.peers[1].state = reply(1, Some(true));
        assert!(evidence.serving_majority().is_some());
    }
}
