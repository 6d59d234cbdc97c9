//! What must be true before and after a move of the leader. No I/O.

use crate::model::{ClusterId, ClusterView, MemberId, MemberView};
use crate::ops::conditions::Condition::{self, NotYet};
use crate::ops::conditions::{all, has_leader, is_healthy, voter};
use crate::ops::outcome::StepOutcome;
use crate::ops::pending_call::LostCall;

/// The lag does not matter: the old leader waits until the new one has caught up.
pub(in crate::ops) fn check_before(cluster: ClusterId, view: &ClusterView, to: MemberId) -> Condition {
    match voter(view, to) {
        Ok(m) => all([has_leader(view, cluster), is_healthy(m)]),
        Err(reason) => reason,
    }
}

pub(in crate::ops) fn check_after(cluster: ClusterId, view: &ClusterView, to: MemberId) -> Condition {
    let follows = |m: &&MemberView| m.status.as_ref().is_some_and(|s| s.leader == Some(to));
    let voters = view.members.iter().filter(|m| m.is_voter() && m.state.is_responding());
    if voters.filter(follows).count() >= view.quorum().unwrap_or(1) {
        return has_leader(view, cluster);
    }
    all([has_leader(view, cluster), NotYet("fewer members than a quorum report the new leader".into())])
}

pub(in crate::ops) fn resolve(lost: &LostCall<'_>, to: MemberId) -> Option<StepOutcome> {
    match lost.now.leader? {
        leader if leader == to => Some(StepOutcome::Done),
        leader => lost.fail_if_expired(&format!("{} is the leader", lost.now.name_of(leader))),
    }
}
