//! The hash check: `HashKV` of every member, at a revision that all members have.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::PollHandle;
use crate::etcd::{Connection, Dialer, EtcdError};
use crate::model::cluster::hashes::{HashCheck, MemberHash};
use crate::model::{ClusterView, MemberId, MemberState, MemberView, Order, Ordered, Revision, Role};
use crate::os::activity::Activity;

/// For an empty db.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// After a compaction in between, the hashes cannot be compared, and the check starts again at a newer
/// revision.
const ATTEMPTS: usize = 3;

/// No voter has returned its revision, so no hash was requested.
#[derive(Debug, thiserror::Error)]
#[error("no member responds")]
pub struct HashCheckError;

#[derive(Clone, Debug, thiserror::Error)]
enum MemberHashError {
    #[error("{}", .0.label())]
    NotResponding(MemberState),
    /// The address belongs to another member now. Its hash must not count for the intended member.
    #[error("another member ({0}) responds at its address")]
    WrongMember(MemberId),
    #[error(transparent)]
    Etcd(#[from] EtcdError),
}

struct HashTarget<'a> {
    member: &'a MemberView,
    connection: Result<Connection, MemberHashError>,
}

/// Calls one voter at a time, the leader last. While etcd computes the hash, the member applies nothing and
/// its writes wait, because etcd holds the read lock of the backend. Learners do not support `HashKV`.
pub async fn run_hash_check(
    view: &ClusterView,
    poll: &PollHandle,
    dialer: &Dialer,
) -> Result<HashCheck, HashCheckError> {
    let voters = view.members.iter().filter(|m| m.is_voter() && m.id.is_some());
    let mut targets = Vec::new();
    for m in voters.ordered_by_key(|m| m.role == Role::Leader) {
        let connection = match &m.endpoint {
            Some(endpoint) if m.state.is_responding() => match poll.connection(endpoint) {
                Some(connection) => Ok(connection),
                None => dialer.connect(endpoint).await.map_err(MemberHashError::Etcd),
            },
            _ => Err(MemberHashError::NotResponding(m.state)),
        };
        targets.push(HashTarget { member: m, connection });
    }
    for _ in 1..ATTEMPTS {
        let (check, was_compacted) = compare_hashes(&mut targets).await?;
        if !was_compacted {
            return Ok(check);
        }
    }
    Ok(compare_hashes(&mut targets).await?.0)
}

/// Also returns whether a compaction came in between.
async fn compare_hashes(targets: &mut [HashTarget<'_>]) -> Result<(HashCheck, bool), HashCheckError> {
    let mut was_compacted = false;
    let at = Timestamp::now();
    let revision = common_revision(targets).await?;
    let mut answers = Vec::with_capacity(targets.len());
    for HashTarget { member, connection } in targets.iter() {
        let Some(id) = member.id else { continue };
        let _activity = Activity::new(format!("{} computes its hash", member.label()));
        let limit = HASH_TIMEOUT + member.db_size().unwrap_or_default().max_work_time();
        let hash = match connection {
            Ok(connection) => match connection.hash_kv(revision, limit).await {
                Ok(hash) if hash.member == id => Ok(hash),
                Ok(hash) => Err(MemberHashError::WrongMember(hash.member)),
                Err(error) => {
                    was_compacted |= error.is_compacted();
                    Err(error.into())
                }
            },
            Err(reason) => Err(reason.clone()),
        };
        answers.push(MemberHash {
            member: id,
            name: member.label(),
            hash: hash.as_ref().ok().map(|h| h.hash),
            compact_revision: hash.as_ref().ok().map(|h| h.compact_revision),
            problem: hash.err().map(|error| error.to_string()),
        });
    }
    answers.order_by(|a, b| a.name.cmp(&b.name));
    was_compacted |= !answers.iter().filter_map(|a| a.compact_revision).all_equal();
    Ok((HashCheck { revision, at, answers }, was_compacted))
}

/// Returns the newest revision that all members have. A member that does not return its revision is skipped.
async fn common_revision(targets: &mut [HashTarget<'_>]) -> Result<Revision, HashCheckError> {
    let mut revisions = Vec::new();
    for HashTarget { member, connection: target } in targets {
        let Ok(connection) = target else { continue };
        match connection.status(STATUS_TIMEOUT).await {
            Ok(status) if Some(status.member_id) != member.id => {
                *target = Err(MemberHashError::WrongMember(status.member_id));
            }
            Ok(status) => revisions.push(status.revision),
            Err(error) => *target = Err(error.into()),
        }
    }
    revisions.into_iter().min().ok_or(HashCheckError)
}
