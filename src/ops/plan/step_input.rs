//! The input of the checks before and after a step.

use std::ops::Deref;
use std::sync::Arc;

use itertools::Itertools;

use super::conditions::{Condition, OwnCommitIndex, find_lag, not_yet};
use crate::advice::change::harmless;
use crate::model::{ClusterEvidence, MemberId, MemberView, sentence};

/// The evidence of one poll, and what only the engine asks for.
#[derive(Clone, Debug)]
pub struct StepInput {
    evidence: Arc<ClusterEvidence>,
    confirmed_members: Vec<MemberId>,
    /// Members that have never joined, with an etcd of another cluster at their peer URLs.
    pub separate_new_members: Vec<MemberId>,
}

impl StepInput {
    /// `confirmed_members` are the hidden members that have just given a sign of life.
    pub fn new(mut evidence: Arc<ClusterEvidence>, confirmed_members: Vec<MemberId>) -> Self {
        // A follower learns from each heartbeat what is committed, so its own `Status` shows its lag.
        if evidence.leader.is_some_and(|id| confirmed_members.contains(&id)) {
            let lags = evidence
                .members
                .iter()
                .map(|m| find_lag(&evidence, m, OwnCommitIndex::Current))
                .collect_vec();
            for (m, lag) in Arc::make_mut(&mut evidence).members.iter_mut().zip(lags) {
                m.lag = lag;
            }
        }
        Self { evidence, confirmed_members, separate_new_members: Vec::new() }
    }

    pub fn is_confirmed(&self, m: &MemberView) -> bool {
        m.id.is_some_and(|id| self.confirmed_members.contains(&id))
    }

    /// Returns the condition that a hidden member is confirmed.
    pub(in crate::ops) fn check_sign_of_life(&self, m: &MemberView) -> Condition {
        if self.is_confirmed(m) {
            return Condition::Met;
        }
        not_yet(sentence!("no peer traffic from {} yet", m), harmless!("check that etcd runs on that member"))
    }
}

impl Deref for StepInput {
    type Target = ClusterEvidence;

    fn deref(&self) -> &ClusterEvidence {
        &self.evidence
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberState;
    use crate::ops::plan::conditions::lag;
    use crate::testing::healthy;

    #[test]
    fn follower_of_a_hidden_leader_has_a_lag_only_while_the_leader_is_confirmed() {
        let mut view = healthy(3);
        for m in &mut view.members {
            m.lag = None;
        }
        for m in &mut view.members[..2] {
            m.state = MemberState::OutOfReach;
        }
        for (confirmed, is_known) in [(0, true), (1, false)] {
            let input = StepInput::new(Arc::new(view.clone()), Vec::from_iter(view.members[confirmed].id));
            assert_eq!(lag(&input, &input.members[2]).is_some(), is_known);
        }
    }
}
