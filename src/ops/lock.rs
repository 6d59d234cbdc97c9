//! The cluster lock: a key with a lease in the cluster itself, so that only one operation at a time changes
//! it, from whatever host. The lock of the journal only covers this host.

pub(crate) mod announcement;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use thiserror::Error;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::plan::PlanId;
use super::plan::conditions::{MAX_LAG, Refusal, WAIT, lag};
use super::plan::guard::ConfirmedPlan;
use crate::advice::next_step::NextStep;
use crate::etcd::lease::LOCK_TIMEOUT;
use crate::etcd::{Connection, Dialer, EtcdError, LeaseId, LockResult, Permit};
use crate::model::text::printable;
use crate::model::{ClusterEvidence, ClusterId, ClusterView, ConnectionFlags, MemberView, Revision};
use crate::os::time_since_boot;
use crate::poll::PollHandle;
use announcement::Announcement;

pub use crate::etcd::lease::KEY;

/// The lock of a killed process expires after this time.
/// An election must be shorter, because it delays the renewal.
pub const TTL: Duration = Duration::from_secs(120);

/// The time to live during a defragmentation that stops the renewal, such as that of the leader (etcd#13313).
/// It is as long as the engine waits, see `EngineTimeouts::call_timeout` and
/// `EngineTimeouts::outcome_timeout`.
pub(super) const STALL_TTL: Duration = Duration::from_secs(600 + 1_800);

/// A step does not wait longer for a write that only informs other processes.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::ops) fn advise_on_held_lock(flags: &ConnectionFlags) -> NextStep {
    let text = "if that process is gone, wait until the lock expires, or remove the lock";
    NextStep::shell(text, flags.etcdctl(&format!("del {KEY}"))).after(WAIT)
}

pub(super) fn refuse_held_lock(holder: &str, flags: &ConnectionFlags) -> Refusal {
    Refusal::new(
        format!("another etcdtop is changing this cluster: {}", printable(holder)),
        advise_on_held_lock(flags),
    )
}

#[derive(Debug, Error)]
pub enum LockError {
    /// Another process holds the lock. The text names it.
    #[error("{}", refuse_held_lock(.0, .1))]
    Held(String, ConnectionFlags),
    /// The cluster is read-only or has no quorum, or the user has no permission.
    #[error(
        "the cluster lock (key {KEY}) cannot be written: {}. Make sure that no other process changes this \
         cluster now",
        describe_write_error(.0)
    )]
    NotWritten(EtcdError),
    #[error(
        "this is another cluster with the same id: it never had the cluster lock of this operation. Check \
         the endpoints and tunnels"
    )]
    OtherCluster,
}

fn describe_write_error(error: &EtcdError) -> String {
    if error.is_no_space() { "that is normal under NOSPACE".into() } else { error.to_string() }
}

/// Returns whether the value of the lock names another cluster.
/// A restore has then brought it back, and no process holds it.
pub(in crate::ops) fn is_from_snapshot(value: &str, cluster: ClusterId) -> bool {
    let holder = value.lines().next().and_then(|line| line.rsplit_once(", plan "));
    let named = holder.and_then(|(holder, _)| holder.rsplit_once(", cluster ")).map(|(_, id)| id);
    named.is_some_and(|id| u64::from_str_radix(id, 16).is_ok_and(|id| id != cluster.0))
}

/// Returns the lines of the lock that follow its holder: the title of the step, and the announcement unless
/// it is empty.
pub(in crate::ops) fn describe_step(title: &str, announcement: &Announcement) -> String {
    let title = printable(title);
    match serde_json::to_string(announcement) {
        Ok(json) if *announcement != Announcement::default() => format!("{title}\n{json}"),
        _ => title.into_owned(),
    }
}

/// Returns the healthy voters that this host can reach, the leader first.
pub(in crate::ops) fn reachable_voters(view: &ClusterView) -> Vec<&MemberView> {
    let mut voters: Vec<_> = view.voters().filter(|m| m.state.is_healthy() && m.endpoint.is_some()).collect();
    voters.sort_by_key(|m| m.id != view.leader);
    voters
}

/// Returns a healthy follower, or else the leader.
/// A voter with a lag is the last choice: its reads wait until it has caught up.
pub(crate) fn voter_for_reads(view: &ClusterEvidence) -> Option<&MemberView> {
    reachable_voters(view).into_iter().max_by_key(|m| lag(view, m).is_none_or(|lag| lag <= MAX_LAG))
}

/// The lock of one operation. It is renewed until this value is dropped.
#[derive(Debug)]
pub struct ClusterLock {
    holder: Arc<LockState>,
    renewal: JoinSet<()>,
}

#[derive(Debug)]
struct LockState {
    dialer: Dialer,
    poll: PollHandle,
    cluster: ClusterId,
    permit: Permit,
    /// The value of the key: user, host and process, and the cluster and the plan at the end.
    value: String,
    /// Operations of this host whose processes have ended. A killed process leaves its lock.
    ended: Vec<PlanId>,
    ttl: Duration,
    lease: Mutex<Option<LockLease>>,
    /// The revision that wrote the key for the first time.
    revision: OnceLock<Revision>,
    /// The lines about the current step, until the key has them.
    unwritten_step: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct LockLease {
    id: LeaseId,
    ttl: Duration,
    /// The time of the last renewal, by [`time_since_boot`], because a lease also expires while this host
    /// sleeps.
    renewed_at: Duration,
}

impl ClusterLock {
    /// Takes the lock for a confirmed plan. `owner` is shown to other processes. Locks of `ended` operations
    /// are replaced. If the lock cannot be written, the operation may run anyway: the error is returned as a
    /// warning, and each step tries again. Fails only with [`LockError::Held`].
    pub async fn acquire(
        dialer: Dialer,
        poll: PollHandle,
        confirmed: &ConfirmedPlan,
        owner: &str,
        ended: Vec<PlanId>,
        ttl: Duration,
    ) -> Result<(Self, Option<LockError>), LockError> {
        let plan = confirmed.plan();
        let holder = Arc::new(LockState {
            dialer,
            poll,
            cluster: plan.cluster,
            permit: confirmed.permit(),
            value: format!("{owner}, cluster {}, plan {}", plan.cluster, plan.id),
            ended,
            ttl,
            lease: Mutex::new(None),
            revision: OnceLock::new(),
            unwritten_step: watch::Sender::new(None),
        });
        let warning = match holder.write_key(&mut *holder.lease.lock().await, ttl).await {
            Err(held @ LockError::Held(..)) => return Err(held),
            written => written.err(),
        };
        let mut renewal = JoinSet::new();
        let renewed = Arc::clone(&holder);
        renewal.spawn(async move {
            loop {
                sleep(renewed.ttl / 12).await;
                renewed.renew().await;
                renewed.write_step().await;
            }
        });
        Ok((Self { holder, renewal }, warning))
    }

    /// Returns whether the cluster has accepted the key of this lock.
    pub(super) fn was_written(&self) -> bool {
        self.holder.revision.get().is_some()
    }

    pub(super) async fn lease(&self) -> Option<LeaseId> {
        self.holder.lease.lock().await.as_ref().map(|lease| lease.id)
    }

    /// Makes sure, right before a step, that no other process holds the lock.
    /// A lock that cannot be written is no error.
    pub async fn check(&self) -> Result<(), LockError> {
        self.check_with_ttl(self.holder.ttl).await
    }

    /// Works like [`Self::check`], and gives the lock this time to live.
    pub(super) async fn check_with_ttl(&self, ttl: Duration) -> Result<(), LockError> {
        let holder = &self.holder;
        let mut lease = holder.lease.lock().await;
        if let Some(held) = &*lease
            && held.ttl == ttl
            && time_since_boot().saturating_sub(held.renewed_at) <= holder.ttl / 4
        {
            return Ok(());
        }
        match holder.write_key(&mut lease, ttl).await {
            Err(problem @ LockError::NotWritten(_)) => {
                tracing::warn!("{problem}");
                Ok(())
            }
            checked => checked,
        }
    }

    /// Tells other processes which step runs next.
    /// The operation does not depend on it, so after a failure the next renewal of the lock tries again.
    pub(crate) async fn announce(&self, step: &str, announcement: &Announcement) {
        self.holder.unwritten_step.send_replace(Some(describe_step(step, announcement)));
        let _ = timeout(ANNOUNCE_TIMEOUT, Box::pin(self.holder.write_step())).await;
    }

    /// Makes sure that a connection leads to the cluster with our lock, because another cluster can have the
    /// same id. If the member does not return the lock, the check passes: a sick cluster can still be helped.
    pub async fn check_connection(&self, connection: &Connection) -> Result<(), EtcdError> {
        // The lease stays locked until the response, so that the lock is not written again meanwhile.
        let lease = self.holder.lease.lock().await;
        if lease.is_none() {
            return Ok(());
        }
        match connection.lock_holder().await {
            Ok(value) if value.as_ref() != Some(&self.holder.value) => {
                let reason = "the cluster lock is missing: this is another cluster with the same id, or \
                    the lock was removed";
                Err(EtcdError::Unreachable { reason: reason.into() }.not_sent())
            }
            _ => Ok(()),
        }
    }

    /// Grants and revokes a lease without keys. That writes to the db of every member, and makes no revision.
    pub(super) async fn write_empty_lease(&self) -> Result<(), EtcdError> {
        with_timeout(async {
            let connection = self.holder.connect().await?;
            let lease = connection.grant_lease(&self.holder.permit, TTL).await?;
            connection.revoke_lease(&self.holder.permit, lease).await
        })
        .await
    }

    /// Removes the lock. If that fails, the lock expires.
    pub async fn release(mut self) {
        // Waits for a renewal that is taking the lock again.
        let lease = self.holder.lease.lock().await.take();
        self.renewal.abort_all();
        let Some(lease) = lease else { return };
        let call = async { self.holder.connect().await?.revoke_lease(&self.holder.permit, lease.id).await };
        if let Err(error) = with_timeout(call).await {
            tracing::warn!("the cluster lock cannot be removed and will expire: {error}");
        }
    }
}

impl LockState {
    /// Connects to the leader if it is reachable, or else to another healthy voter.
    async fn connect(&self) -> Result<Connection, EtcdError> {
        let mut error = EtcdError::NoLeader;
        for m in reachable_voters(&self.poll.view()) {
            let Some((endpoint, id)) = m.endpoint.as_ref().zip(m.id) else { continue };
            // The connection of the poller is already open.
            // On a slow network a new one takes longer than the call.
            if let Some(open) = self.poll.connection(endpoint)
                && let Ok(connection) = Box::pin(open.verify_member(self.cluster, id, LOCK_TIMEOUT)).await
            {
                return Ok(connection);
            }
            match Box::pin(self.dialer.connect_to(endpoint, self.cluster, id)).await {
                Ok(connection) => return Ok(connection),
                Err(e) => error = e,
            }
        }
        Err(error)
    }

    fn may_replace(&self, value: &str) -> bool {
        let has_ended = self.ended.iter().any(|plan| value.ends_with(&format!(", plan {plan}")));
        value == self.value || has_ended || is_from_snapshot(value, self.cluster)
    }

    /// Puts the key under a new lease.
    async fn write_key(&self, lease: &mut Option<LockLease>, ttl: Duration) -> Result<(), LockError> {
        let renewed_at = time_since_boot();
        let call = Box::pin(async {
            let connection = self.connect().await?;
            if let Some(revision) = self.revision.get()
                && !connection.had_lock(&self.value, *revision).await?
            {
                return Ok((connection, None));
            }
            match connection
                .acquire_lock(&self.permit, &self.value, ttl, |value| self.may_replace(value))
                .await
            {
                Ok(locked) => Ok((connection, Some(locked))),
                // A read-only cluster still returns the holder of the lock.
                Err(error) => match connection.lock_holder().await {
                    // Under CORRUPT etcd does not remove expired leases, so the key of an ended process
                    // stays.
                    Ok(Some(value))
                        if !self.may_replace(&value)
                            && !connection.is_lock_expired().await.unwrap_or(false) =>
                    {
                        Ok((connection, Some(LockResult::Theirs(value))))
                    }
                    _ => Err(error),
                },
            }
        });
        match with_timeout(call).await.map_err(LockError::NotWritten)? {
            (_, None) => Err(LockError::OtherCluster),
            (connection, Some(LockResult::Ours(id, revision))) => {
                self.revision.get_or_init(|| revision);
                if let Some(old) = lease.replace(LockLease { id, ttl, renewed_at }) {
                    // The key does not belong to the old lease any more.
                    let _ = Box::pin(connection.revoke_lease(&self.permit, old.id)).await;
                }
                Ok(())
            }
            (_, Some(LockResult::Theirs(value))) => {
                *lease = None;
                Err(LockError::Held(value, self.poll.view().connection.clone()))
            }
        }
    }

    async fn write_step(&self) {
        // The lease stays locked until the response, so that an older step cannot replace a newer one.
        let lease = self.lease.lock().await;
        let step = self.unwritten_step.borrow().clone();
        let (Some(lease), Some(step)) = (&*lease, step) else { return };
        let call =
            async { self.connect().await?.announce_step(&self.permit, lease.id, &self.value, &step).await };
        match with_timeout(call).await {
            Ok(()) => self.unwritten_step.send_modify(|newest| _ = newest.take_if(|newest| *newest == step)),
            Err(error) => tracing::warn!("the cluster lock does not name the step yet: {error}"),
        }
    }

    /// Renews the lease, or takes the lock again if it has expired, was removed or could not be written.
    async fn renew(&self) {
        let mut lease = self.lease.lock().await;
        if let Some(held) = lease.as_mut() {
            let requested_at = time_since_boot();
            let call = async {
                let connection = self.connect().await?;
                Ok(connection.renew_lock(&self.permit, held.id).await?
                    && connection.lock_holder().await?.as_ref() == Some(&self.value))
            };
            match with_timeout(call).await {
                Ok(true) => held.renewed_at = requested_at,
                Ok(false) => *lease = None,
                Err(_) => {}
            }
        }
        if lease.is_none() {
            // If another process holds the lock now, `check` finds that out before the next step.
            let _ = self.write_key(&mut lease, self.ttl).await;
        }
    }
}

async fn with_timeout<T>(call: impl Future<Output = Result<T, EtcdError>>) -> Result<T, EtcdError> {
    timeout(LOCK_TIMEOUT, Box::pin(call)).await.unwrap_or(Err(EtcdError::Timeout { after: LOCK_TIMEOUT }))
}
