//! Completes the evidence for a repair with a cluster view.

use itertools::Itertools;

use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::repair::{OwnData, OwnRole, Peer, PeerState, RepairEvidence, RunningEtcd};
use crate::model::{ClusterView, MemberView, UntrustedText};

fn short_name(view: &ClusterView, name: &UntrustedText) -> Option<UntrustedText> {
    let label = view.label_of_name(name.raw());
    (label != name.printable()).then(|| label.into())
}

impl RepairEvidence {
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

    /// Adds what the poller knows, which is newer than the files.
    pub fn merge_view(&mut self, view: &ClusterView, etcd: &LocalEtcd) {
        let own_row = view.row_of(etcd);
        // Another etcd responds at the endpoint of this member.
        if etcd.blocker.is_some() && own_row.is_some_and(|m| m.state.is_responding()) {
            return;
        }
        let members: Vec<_> = view.members.iter().filter_map(MemberView::record).collect();
        let is_own_cluster = self.own.cluster_id.zip(view.cluster_id).is_none_or(|(own, shown)| own == shown);
        for m in &view.members {
            let status = if m.state.is_responding() { m.status.as_ref() } else { None };
            if own_row.is_some_and(|own| std::ptr::eq(own, m)) {
                self.own.has_quorum = m.state.is_healthy() && !m.learner;
                if let Some(status) = status {
                    self.own.is_running = true;
                    self.own.id = Some(status.member_id);
                    self.own.cluster_id = Some(status.cluster_id);
                    self.own.data = OwnData::Good(status.revision);
                    self.own.role = if m.learner { OwnRole::Learner } else { OwnRole::Voter };
                }
                continue;
            }
            let at = m.record().and_then(|record| self.add_peer(record, is_own_cluster));
            let Some((peer, status)) = at.map(|at| &mut self.peers[at]).zip(status) else { continue };
            peer.state = PeerState::Running(RunningEtcd {
                cluster_id: Some(status.cluster_id),
                has_leader: (!m.learner).then(|| m.state.is_healthy()),
                revision: Some(status.revision),
                members: members.clone(),
                has_lost_writes: peer.running().and_then(|etcd| etcd.has_lost_writes),
                is_peer_port_closed: peer.running().is_some_and(|etcd| etcd.is_peer_port_closed),
                is_polled: true,
            });
        }
    }
}
