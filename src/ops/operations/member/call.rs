//! Sends a change of the member list.

use std::sync::Arc;

use super::MemberChange;
use super::checks::member_at;
use crate::etcd::mutate::CALL_TIMEOUT;
use crate::etcd::{Connection, EtcdError};
use crate::model::{ClusterEvidence, MemberView};
use crate::ops::call::CallContext;
use crate::ops::outcome::StepStats;
use crate::poll::PollHandle;

/// Returns the view, if its member list is the current one.
/// The poller's list can be some seconds old, and the quorum is computed from it.
pub async fn verify_member_list(
    poll: &PollHandle,
    connection: &Connection,
) -> Result<Arc<ClusterEvidence>, EtcdError> {
    // After a linearizable read the member has applied every committed change.
    // Under CORRUPT etcd refuses the read after that wait.
    if let Err(error) = connection.time_read(CALL_TIMEOUT).await
        && !error.is_corrupt()
    {
        return Err(error);
    }
    let current = connection.members(CALL_TIMEOUT).await?;
    let view = poll.view();
    let mut known = view.members.iter().filter_map(MemberView::list_entry);
    if view.member_count() == current.len() && known.all(|m| current.contains(&m)) {
        return Ok(view);
    }
    Err(EtcdError::NotReady { reason: "the member list has just changed" })
}

pub async fn send(call: &CallContext<'_>, change: &MemberChange) -> Result<StepStats, EtcdError> {
    let CallContext { connection, permit, .. } = call;
    match change {
        MemberChange::AddLearner { peer_urls } => connection.add_member(permit, peer_urls, true).await,
        MemberChange::AddVoter { peer_urls } => connection.add_member(permit, peer_urls, false).await,
        MemberChange::PromoteLearner { peer_urls } => {
            let learner = member_at(&call.poll.view(), peer_urls).and_then(|m| m.id);
            let learner =
                learner.ok_or(EtcdError::NotReady { reason: "the learner is not in the member list" })?;
            connection.promote_learner(permit, learner).await
        }
        MemberChange::UpdateMember { member, peer_urls } => {
            connection.update_member(permit, *member, peer_urls).await
        }
        MemberChange::RemoveMember { member } => connection.remove_member(permit, *member).await,
    }?;
    Ok(StepStats::default())
}
