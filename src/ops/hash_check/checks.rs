//! What must be true before a hash check. No I/O.

use crate::model::{ClusterId, ClusterView, MemberState};
use crate::ops::conditions::Condition::{self, NotYet};
use crate::ops::conditions::same_cluster;

/// A hash check needs no leader, only two voters. While a member is being defragmented it would make writes wait for two members at
/// once.
pub(in crate::ops) fn check_before(cluster: ClusterId, view: &ClusterView) -> Condition {
    let voters = || view.members.iter().filter(|m| m.is_voter());
    if let Some(m) = voters().find(|m| m.state == MemberState::Defragmenting) {
        return NotYet(format!("{} is being defragmented", m.label()));
    }
    if voters().filter(|m| m.state.is_responding()).count() < 2 {
        return NotYet("fewer than two voters respond: there is nothing to compare".into());
    }
    same_cluster(view, cluster)
}
