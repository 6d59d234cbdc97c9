//! The hash check: `HashKV` of every member, at a revision that all members have.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::PollHandle;
use crate::etcd::{Connection, Dialer};
use crate::model::hashes::{HashCheck, MemberHash};
use crate::model::{ClusterView, Endpoint, MemberId, MemberView, Revision, Role};

/// Hashing 120,000 small keys took 0.1 s. Large stores on slow disks need much longer.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// After a compaction in between, the hashes cannot be compared, and the check starts again at a newer revision.
const ATTEMPTS: usize = 3;

/// A target is a member with its connection, or with the reason why there is none.
type HashTarget<'a> = (&'a MemberView, Result<Connection, String>);

/// Calls one voter at a time, the leader last. While etcd computes the hash, the member applies nothing and its
/// writes wait, because etcd holds the read lock of the backend. Learners do not support `HashKV`.
/// Fails if no member could be called.
pub async fn run_hash_check(
    view: &ClusterView,
    poll: &PollHandle,
    dialer: &Dialer,
) -> Result<HashCheck, String> {
    let voters = view.members.iter().filter(|m| m.is_voter() && m.id.is_some());
    let mut targets = Vec::new();
    for m in voters.sorted_by_key(|m| m.role == Role::Leader) {
        let connection = match &m.endpoint {
            Some(endpoint) if m.state.is_responding() => connect(endpoint, poll, dialer).await,
            _ => Err(m.state.label().to_owned()),
        };
        targets.push((m, connection));
    }
    for _ in 1..ATTEMPTS {
        let (check, was_compacted) = compare_hashes(&mut targets).await?;
        if !was_compacted {
            return Ok(check);
        }
    }
    Ok(compare_hashes(&mut targets).await?.0)
}

async fn connect(endpoint: &Endpoint, poll: &PollHandle, dialer: &Dialer) -> Result<Connection, String> {
    match poll.connection(endpoint) {
        Some(connection) => Ok(connection),
        None => dialer.connect(endpoint).await.map_err(|error| error.to_string()),
    }
}

/// Also returns whether a compaction came in between.
async fn compare_hashes(targets: &mut [HashTarget<'_>]) -> Result<(HashCheck, bool), String> {
    let mut was_compacted = false;
    let at = Timestamp::now();
    let revision = common_revision(targets).await?;
    let mut answers = Vec::with_capacity(targets.len());
    for (m, connection) in targets.iter() {
        let Some(id) = m.id else { continue };
        let hash = match connection {
            Ok(connection) => match connection.hash_kv(revision, HASH_TIMEOUT).await {
                Ok(hash) if hash.member == id => Ok(hash),
                Ok(hash) => Err(wrong_member(hash.member)),
                Err(error) => {
                    was_compacted |= error.is_compacted();
                    Err(error.to_string())
                }
            },
            Err(reason) => Err(reason.clone()),
        };
        answers.push(MemberHash {
            member: id,
            name: m.label(),
            hash: hash.as_ref().ok().map(|h| h.hash),
            compact_revision: hash.as_ref().ok().map(|h| h.compact_revision),
            problem: hash.err(),
        });
    }
    answers.sort_by(|a, b| a.name.cmp(&b.name));
    was_compacted |= !answers.iter().filter_map(|a| a.compact_revision).all_equal();
    Ok((HashCheck { revision, at, answers }, was_compacted))
}

/// The address may belong to another member now. Its hash must not count for the intended member.
fn wrong_member(found: MemberId) -> String {
    format!("another member ({found}) responds at its address")
}

/// Returns the newest revision that all members have. A member that does not return its revision is skipped.
async fn common_revision(targets: &mut [HashTarget<'_>]) -> Result<Revision, String> {
    let mut revisions = Vec::new();
    for (m, target) in targets {
        let Ok(connection) = target else { continue };
        match connection.status(STATUS_TIMEOUT).await {
            Ok(status) if Some(status.member_id) != m.id => *target = Err(wrong_member(status.member_id)),
            Ok(status) => revisions.push(status.revision),
            Err(error) => *target = Err(error.to_string()),
        }
    }
    revisions.into_iter().min().ok_or_else(|| "no member responds".to_owned())
}
