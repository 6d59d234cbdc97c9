//! The steps that change a setting of etcd: where it is, on which members, and the restart that applies it.

use super::change::Change;
use super::guide::ROLLING_RESTART;
use super::next_step::NextStep;
use super::setting::AdvisedSetting;
use crate::model::cluster::quota_severity;
use crate::model::{Bytes, ClusterEvidence, Part, sentence};

/// Returns the step after a change of a setting or a limit.
/// It links a runbook, because one command is not enough. A restart must wait for the other members,
/// and a container keeps its settings until it is created again.
pub fn restart() -> Change {
    Change::new("restart etcd to apply that change, never on two members at once").by(ROLLING_RESTART)
}

impl ClusterEvidence {
    /// Returns the words of a step that changes a setting.
    pub fn setting_advice(&self, setting: &AdvisedSetting) -> String {
        self.installation().setting_advice(setting, self.config_file())
    }

    /// Returns the steps that change a setting on all members.
    pub(crate) fn change_setting(&self, setting: &AdvisedSetting) -> Change {
        let apply = if self.member_count() == 1 {
            "restart etcd"
        } else {
            "do so on each member, one restart at a time"
        };
        // A condition before these steps covers only the first one.
        let apply = Change::new(apply).by(ROLLING_RESTART).only_if("if you have changed that");
        Change::new(self.setting_advice(setting)).then(apply)
    }

    /// Completes an advice that can change the quota.
    pub fn quota_advice(&self, advice: NextStep) -> NextStep {
        advice.then(self.change_setting(&AdvisedSetting::Quota).only_if("to change the quota"))
    }

    /// Advises to raise quotas that are smaller than others, unless a file of this size fills 80% of the
    /// largest one too.
    pub fn advise_larger_quota(&self, size: Bytes) -> Option<NextStep> {
        let largest = self.responding().filter_map(|m| m.quota().bytes()).max()?;
        if quota_severity(size.share_of(largest)).is_some() {
            return None;
        }
        let smaller = self.responding().filter(|m| m.quota().bytes().is_some_and(|quota| quota < largest));
        let names = Part::members(smaller);
        let raise = sentence!(
            "raise the quota of {} to {largest}, as on the others: BYTES is {}",
            names,
            largest.0.to_string()
        );
        let set = Change::new(self.setting_advice(&AdvisedSetting::Quota));
        Some(Change::new(raise).then(set).then(restart()).measured())
    }
}
