//! A leader whose defragmentation is unexpectedly slow, so that etcdtop moves the leader during that step.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use etcd_client::Client;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::site::Site;
use crate::support::slow_defragmentation::SlowDefragmentation;

const STALL: Duration = Duration::from_secs(5);
/// In seconds. etcdtop moves late only to save a lease.
const LEASE_TTL: i64 = 5;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

/// Does nothing until it is started.
#[derive(Default)]
pub struct SlowLeader {
    tasks: JoinSet<()>,
    fault_time: Arc<Notify>,
}

impl SlowLeader {
    /// Holds a lease, and stalls the leader's next defragmentation. `fault_delay` counts from the start of the stall.
    pub async fn start(&mut self, site: &Site, fault_delay: Duration) {
        let Some(leader) = site.leader().await else { return };
        for voter in site.voters() {
            self.tasks.spawn(hold_lease(Client::connect([site.url(voter)], None).await.unwrap()));
        }
        let stall = SlowDefragmentation::new(&site.cluster, leader);
        let fault_time = Arc::clone(&self.fault_time);
        self.tasks.spawn(async move {
            stall.wait().await;
            sleep(fault_delay).await;
            fault_time.notify_one();
            sleep(STALL.saturating_sub(fault_delay)).await;
        });
    }

    pub async fn wait_for_fault_time(&self) {
        self.fault_time.notified().await;
    }

    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Asks for a new lease after each error.
async fn hold_lease(mut client: Client) {
    loop {
        if let Ok(Ok(lease)) = timeout(STALL, client.lease_grant(LEASE_TTL, None)).await {
            while client.lease_keep_alive(lease.id()).await.is_ok() {
                sleep(RENEWAL_INTERVAL).await;
            }
        }
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Returns the number of late moves. Fails if one is outside its step, or if a step has two.
pub fn check_late_moves(journal: &[Value]) -> Result<usize, String> {
    let mut running_steps = HashMap::new();
    let mut moves = HashSet::new();
    for line in journal {
        let (plan, step) = (&line["plan"], &line["step"]);
        if line["event"] == "step_started" {
            running_steps.insert(plan, step);
        } else if line["event"] == "step_answered" {
            running_steps.remove(plan);
        } else if line["event"] == "leader_move_sent" {
            if running_steps.get(plan) != Some(&step) {
                return Err(format!("a late move outside its step: {line}"));
            }
            if !moves.insert((plan, step)) {
                return Err(format!("a second late move in one step: {line}"));
            }
        }
    }
    Ok(moves.len())
}
