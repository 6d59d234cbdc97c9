//! Plans a hash check.

use super::checks::check_before;
use crate::ops::plan::{StepAction, Subject};
use crate::ops::plan_builder::{PlanBuilder, labels};

impl PlanBuilder<'_> {
    pub(in crate::ops) fn hash_check(&mut self) {
        self.plan.title = format!("Hash check of {}", self.input.cluster_name);
        let mut voters = self.voters();
        voters.sort_by_key(|m| m.id == self.input.view.leader);
        let (responding, down): (Vec<_>, Vec<_>) = voters.into_iter().partition(|m| m.state.is_responding());
        let order = labels(&responding);
        self.add_consequence(format!(
            "Compares the data of {order} at one revision, in this order, and names the member with different data. It changes nothing."
        ));
        self.add_consequence("Each member reads all its keys, and clients of that member wait with their writes until it has finished.");
        let etcdctl = self.input.view.connection.etcdctl("endpoint hashkv --cluster");
        let subject = Subject::members(responding.iter().map(|m| m.label()));
        self.step(StepAction::HashCheck, subject, format!("compare {order}"), etcdctl);
        self.require(check_before(self.plan.cluster, self.input.view), "two voters or more respond");
        self.plan.skipped = down.iter().map(|m| format!("{}: {}", m.label(), m.state.label())).collect();
    }
}
