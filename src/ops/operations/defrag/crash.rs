//! What a plan and its result say on the releases of etcd that crash after a failed defragmentation. No I/O.

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::model::cluster::upgrade::release_of;
use crate::model::version::Release;
use crate::model::version::known_defects::FAILED_DEFRAGMENTATION_CRASHES;
use crate::model::{ClusterEvidence, MemberView, Part, Sentence, sentence};
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::Refusal;

/// Returns the release of a member, if it has the defect.
pub fn crashing_release(m: &MemberView) -> Option<Release> {
    release_of(m).filter(|release| FAILED_DEFRAGMENTATION_CRASHES.affects(*release))
}

pub fn describe_defect(release: Release) -> String {
    format!("etcd {release} crashes if a defragmentation fails ({})", FAILED_DEFRAGMENTATION_CRASHES.source)
}

impl PlanBuilder<'_> {
    /// Warns unless the disk of each affected member is known to have enough space.
    pub(super) fn crash_check(&mut self, targets: &[&MemberView]) {
        let evidence = &self.input.evidence;
        let Some(release) = targets.iter().find_map(|m| crashing_release(m)) else { return };
        let defect = describe_defect(release);
        let affected = targets.iter().copied().filter(|m| crashing_release(m).is_some());
        let at_risk = affected
            .filter(|m| evidence.data_disk(m).is_none() || evidence.disk_shortage(m).is_some())
            .collect_vec();
        if at_risk.is_empty() {
            return self.pass(format!("{defect}, but there is enough disk space"));
        }
        let needed = at_risk.iter().filter_map(|m| Some(m.space_to_defragment()?.total())).max();
        let space = match needed {
            Some(size) => size.to_string(),
            None => "space for a copy of the db".into(),
        };
        let detail = sentence!(
            "{defect}. Make sure that {space} is free on the data disk of {}",
            Part::members(at_risk)
        );
        self.warn(
            sentence!("a full disk can crash a member: check the free space first").with_detail(". ", detail),
        );
    }
}

/// Returns the state of a member after its defragmentation has failed on this release, and the next steps.
pub fn describe_crash(evidence: &ClusterEvidence, m: &MemberView, release: Release) -> Sentence {
    let defect = describe_defect(release);
    let mut reason = sentence!("{} is down: {defect}", m);
    let mut start = harmless!("start etcd");
    // Under NOSPACE no write reaches the member, so it can still respond.
    if m.state.is_responding() {
        reason = sentence!("{} still responds, but needs a restart: {defect}", m);
        start = Change::new("restart etcd").only_if("if it has not restarted by itself");
    }
    let next = Change::new("free space there")
        .only_if("if its data disk is full")
        .then(start.on(m))
        .then(evidence.installation().diagnose_advice(m).only_if("if etcd does not start"));
    Refusal::new(reason, next.with_flags(&evidence.connection)).line()
}

#[cfg(test)]
mod tests {
    use crate::ops::plan::{CheckResult, DefragOptions, PlanRequest};
    use crate::testing::{defrag_plan, free_disk, healthy, with_host};

    #[test]
    fn plan_warns_unless_the_release_is_fixed_or_the_disk_has_space() {
        for (version, free_mib, expected) in [
            ("3.5.16", None, Some(CheckResult::Warn)),
            ("3.4.34", Some(100), Some(CheckResult::Warn)),
            ("3.5.16", Some(1_000), Some(CheckResult::Pass)),
            ("3.5.17", None, None),
        ] {
            let mut view = healthy(1);
            view.members[0].status.as_mut().unwrap().version = version.into();
            if let Some(mib) = free_mib {
                view = with_host(view, 0, free_disk(mib));
            }
            let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
            let check = plan.checks.iter().find(|check| check.line.contains("etcd#18810"));
            assert_eq!(check.map(|check| check.result), expected, "{version}, {free_mib:?}");
        }
    }
}
