//! Compares the data of all voters.

use crate::advice::change::harmless;
use crate::etcd::EtcdError;
use crate::model::{ClusterEvidence, ClusterId, MemberState, Order, Part, sentence};
use crate::ops::call::CallContext;
use crate::ops::outcome::StepStats;
use crate::ops::plan::StepAction;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::{Condition, not_yet, same_cluster, wait};
use crate::poll::hash_check::run_hash_check;

impl PlanBuilder<'_> {
    pub fn hash_check(&mut self) {
        self.plan.title = sentence!("Hash check{}", self.of_cluster());
        let mut voters = self.voters();
        voters.order_by_key(|m| m.id == self.input.evidence.leader);
        let (responding, down): (Vec<_>, Vec<_>) = voters.into_iter().partition(|m| m.state.is_responding());
        let order = Part::members(responding);
        self.add_consequence(sentence!(
            "Compares the KV hashes of {} at one revision, in this order, and names the member with \
             different data. It changes nothing.",
            &order
        ));
        self.add_consequence(
            "Each member reads all its keys, and clients of that member wait with their writes until it \
             has finished.",
        );
        let etcdctl = self.input.evidence.connection.etcdctl("endpoint hashkv --cluster");
        self.step(StepAction::HashCheck, sentence!("compare {}", &order), etcdctl);
        self.require(check_before(self.plan.cluster, &self.input.evidence), "two voters or more respond");
        self.plan.skipped = down.iter().map(|m| sentence!("{}: {}", *m, m.state.label())).collect();
    }
}

/// A hash check needs no leader, only two voters. It must not run during a defragmentation,
/// because writes would then wait for two members.
pub fn check_before(cluster: ClusterId, evidence: &ClusterEvidence) -> Condition {
    if let Some(m) = evidence.voters().find(|m| m.state == MemberState::Defragmenting) {
        return not_yet(sentence!("{} is being defragmented", m), wait());
    }
    if evidence.voters().filter(|m| m.state.is_responding()).count() < 2 {
        return not_yet(
            "fewer than two voters respond: there is nothing to compare",
            harmless!("save a snapshot to check the data of one member"),
        );
    }
    same_cluster(evidence, cluster)
}

pub async fn send(call: &CallContext<'_>) -> Result<StepStats, EtcdError> {
    let checked = run_hash_check(&call.poll.view(), call.poll, call.dialer).await;
    let hashes = checked.map_err(|error| EtcdError::Unreachable { reason: error.to_string() }.not_sent())?;
    Ok(StepStats { note: Some(hashes.describe().into()), hashes: Some(hashes), ..StepStats::default() })
}
