//! Two clients that keep their keys alive with leases, and the list of all leases.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::member::{DiagramSender, INTERVAL, ObservedMember, find_leader};
use crate::etcd::lab_client::LIMIT;
use crate::etcd::{Connection, EtcdError, LeaseId};
use crate::lab::actions::{LOCK_KEY, LOCK_TTL};
use crate::lab::load::permit;
use crate::model::diagram::{Diagram, LeaseDiagram};
use crate::model::leases::LeaseView;

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);

struct LeaseHolder {
    keys: &'static [&'static str],
    ttl: Duration,
    /// The lease was renewed at this time.
    lease: Option<(LeaseId, Instant)>,
}

impl LeaseHolder {
    /// Writes the keys again if their lease has expired.
    async fn keep_alive(&mut self, leader: &Connection) -> Result<(), EtcdError> {
        let lease = match self.lease {
            Some((_, at)) if at.elapsed() < KEEP_ALIVE_INTERVAL => return Ok(()),
            Some((lease, _)) if leader.renew_lock(&permit(), lease).await? => lease,
            _ => {
                let lease = leader.grant_lease(&permit(), self.ttl).await?;
                for key in self.keys {
                    leader.put_with_lease(&permit(), key.as_bytes().to_vec(), b"worker", lease).await?;
                }
                lease
            }
        };
        self.lease = Some((lease, Instant::now()));
        Ok(())
    }
}

/// Keep-alives and reads take turns in one task, so no keep-alive can be mistaken for a refill.
pub(super) async fn observe(members: Vec<ObservedMember>, diagram: DiagramSender) {
    let mut lock = LeaseHolder { keys: &[LOCK_KEY], ttl: LOCK_TTL, lease: None };
    let mut service = LeaseHolder { keys: &["lab/a", "lab/b"], ttl: LOCK_TTL * 2, lease: None };
    // The lock had this many seconds left at the last read. After a keep-alive it is `None`.
    let mut previous: Option<u64> = None;
    diagram.set(Diagram::Leases(LeaseDiagram { is_renewed: true, ..LeaseDiagram::default() }));
    loop {
        sleep(INTERVAL).await;
        let Some((_, connection)) = find_leader(&members).await else { continue };
        let is_renewed = matches!(diagram.current(), Some(Diagram::Leases(leases)) if leases.is_renewed);
        // After an error, the next round tries again.
        let _ = service.keep_alive(&connection).await;
        if is_renewed {
            let _ = lock.keep_alive(&connection).await;
        }
        let Ok(list) = connection.lease_list(LIMIT).await else { continue };
        let has_lock = |lease: &&LeaseView| lease.first_keys.iter().any(|key| key.raw() == LOCK_KEY);
        let remaining = match list.first.iter().find(has_lock) {
            Some(LeaseView { remaining: None, .. }) => continue,
            found => found.and_then(|lease| lease.remaining),
        };
        let refill = previous.zip(remaining).filter(|(before, after)| after > before);
        previous = remaining.filter(|_| !is_renewed);
        diagram.change(|diagram| {
            if let Diagram::Leases(leases) = diagram {
                (leases.list, leases.lock_remaining) = (list, remaining);
                leases.refill = refill.or(leases.refill).filter(|_| !is_renewed);
            }
        });
    }
}
