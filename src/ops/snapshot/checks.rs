//! What must be true before a snapshot. No I/O.

use crate::model::{ClusterView, MemberId};
use crate::ops::conditions::Condition::{self, Failed, Met, NotYet};

/// A snapshot needs neither a leader nor a quorum, and it is needed most without them.
pub(in crate::ops) fn check_before(view: &ClusterView, member: MemberId) -> Condition {
    match view.member(member) {
        Some(m) if m.state.is_responding() => Met,
        Some(m) => NotYet(m.describe_state()),
        None => Failed(format!("member {member} was removed")),
    }
}
