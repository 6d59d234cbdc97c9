//! Checks the free disk space of members that run on this host, for the plans that defragment them.

use super::checks::FREE_DISK_SPACE;
use crate::model::MemberView;
use crate::ops::plan::OnStepFailure;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::Condition;
use crate::ops::table::StepKind;

impl PlanBuilder<'_> {
    /// The engine checks again before each defragmentation. So a plan whose other steps help is not blocked.
    pub(in crate::ops) fn disk_checks(&mut self, targets: &[&MemberView]) {
        let disarm = self.plan.steps.iter().find_map(|step| self.disarm_condition(step));
        let continues = self.plan.after_failure == OnStepFailure::Continue;
        let helps_against_alarm = disarm.is_some_and(|condition| {
            continues && targets.iter().any(|m| m.disk_shortage().is_none()) || condition == Condition::Met
        });
        for m in targets {
            let name = m.label();
            let effect = if continues {
                format!("{name} is skipped")
            } else {
                format!("the operation stops at {name}")
            };
            match m.disk_shortage() {
                Some(shortage) if self.compacts() => {
                    self.warn(format!("{shortage}: {effect} unless the compaction frees enough"));
                }
                Some(shortage) if helps_against_alarm => {
                    self.warn(format!("{shortage}: {effect} unless you free space on that disk"));
                }
                Some(shortage) => self.block(shortage, FREE_DISK_SPACE),
                None => self.describe_disk(m),
            }
            if self.can_snapshot_fill_disk(m) {
                self.warn(format!(
                    "the snapshot may leave too little space to defragment {name}: save it on another disk than the data of {name}"
                ));
            }
        }
    }

    fn describe_disk(&mut self, m: &MemberView) {
        let Some(host) = m.host.as_deref() else { return };
        match host.as_ref().and_then(|host| host.disk.as_ref()) {
            Ok(disk) => self.pass(format!("the disk of {} has {} free", m.label(), disk.free)),
            Err(reason) => {
                self.add_consequence(format!("The disk of {} is not checked: {reason}.", m.label()));
            }
        }
    }

    pub(super) fn can_snapshot_fill_disk(&self, m: &MemberView) -> bool {
        self.plan.has_step(StepKind::Snapshot) && m.can_snapshot_fill_disk()
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{Alarm, AlarmKind, ClusterView};
    use crate::ops::operations::defrag::DefragOptions;
    use crate::ops::operations::defrag::checks::find_full_disk;
    use crate::ops::plan::{CheckResult, PlanRequest};
    use crate::testing::{defrag_plan, free_disk, healthy, with_host};

    fn disk_check(view: &ClusterView, request: &PlanRequest) -> Option<CheckResult> {
        defrag_plan(view, request)
            .checks
            .iter()
            .find(|c| c.line.starts_with("the disk of m1"))
            .map(|c| c.result)
    }

    #[test]
    fn full_disk_blocks_only_the_defragmentation_of_its_member() {
        let full = with_host(healthy(3), 0, free_disk(100));
        let all = PlanRequest::Defragment(DefragOptions::default());
        assert_eq!(disk_check(&full, &all), Some(CheckResult::Block));
        assert_eq!(disk_check(&with_host(healthy(3), 0, free_disk(1_000)), &all), Some(CheckResult::Pass));
        assert_eq!(disk_check(&with_host(healthy(3), 0, |host| host.disk = Err("it hangs")), &all), None);
        let others =
            DefragOptions { excluded: Vec::from_iter(full.members[0].id), ..DefragOptions::default() };
        assert_eq!(disk_check(&full, &PlanRequest::Defragment(others)), None);
    }

    #[test]
    fn disk_that_cannot_be_read_in_time_stops_the_step() {
        let view = with_host(healthy(1), 0, |host| host.disk = Err(crate::model::host::TIMED_OUT));
        let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
        assert!(find_full_disk(&plan.steps[0].action, &view).is_some());
    }

    #[test]
    fn full_disk_blocks_a_recovery_only_if_no_step_helps() {
        for (members, keep, is_over_quota, expected) in [
            (1, u64::MAX, true, CheckResult::Block),
            (1, 0, true, CheckResult::Warn),
            (3, u64::MAX, true, CheckResult::Warn),
            (1, u64::MAX, false, CheckResult::Warn),
        ] {
            let mut view = with_host(healthy(members), 0, free_disk(100));
            view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
            if let Some(status) = view.members[0].status.as_mut().filter(|_| is_over_quota) {
                status.db_size = status.db_quota;
            }
            let result =
                disk_check(&view, &PlanRequest::RecoverNoSpace { directory: None, keep, move_leader: None });
            assert_eq!(result, Some(expected), "{members} members, keep {keep}");
        }
    }
}
