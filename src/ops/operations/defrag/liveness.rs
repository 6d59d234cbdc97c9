//! Blocks a plan during which the kubelet would kill a member. No I/O.

use crate::advice::liveness::{ignore_probe, raise_probe};
use crate::model::{ClusterEvidence, Sentence};
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::{Plan, PlanRequest};

impl Plan {
    /// Returns the problem of the first member whose stall outlasts its liveness probe.
    pub(crate) fn find_fatal_stall(&self, evidence: &ClusterEvidence) -> Option<Sentence> {
        self.steps.iter().find_map(|step| {
            let m = evidence.member(step.action.defragmented_member()?)?;
            evidence.find_fatal_stall(m, step.forecast?)
        })
    }
}

impl PlanBuilder<'_> {
    pub(super) fn liveness_check(&mut self) {
        let Some(problem) = self.plan.find_fatal_stall(&self.input.view) else { return };
        if self.plan.options.ignores_liveness_probe {
            return self.warn(problem);
        }
        let arguments = recovery_arguments(&self.plan.request);
        self.block(problem, raise_probe().then(ignore_probe(arguments.as_deref())));
    }
}

/// Returns the command that makes the same request, if it is a recovery.
fn recovery_arguments(request: &PlanRequest) -> Option<String> {
    let PlanRequest::RecoverNoSpace { directory, keep, move_leader } = request else { return None };
    let mut words = vec!["recover nospace".to_owned()];
    if *keep > 0 {
        words.push(format!("--keep {keep}"));
    }
    if directory.is_none() {
        words.push("--no-snapshot".into());
    }
    if let Some(is_moved) = move_leader {
        words.push(format!("--move-leader={is_moved}"));
    }
    Some(words.join(" "))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::model::Bytes;
    use crate::model::host::liveness::LivenessProbe;
    use crate::model::host::pods::{EtcdPod, PodCluster};
    use crate::model::installation::InstallationKind::{Kubeadm, Unknown};
    use crate::ops::plan::DefragOptions;
    use crate::testing::{defrag_plan, healthy};

    /// Without a measurement, the lower end of the forecast is 1 s for 200 MiB.
    #[test]
    fn only_the_lower_end_of_an_estimate_blocks() {
        let short = Some(LivenessProbe::KillsAfter(Duration::from_secs(21)));
        for (kind, probe, mib, blocks) in [
            (Unknown, short, 4_000, 0),
            (Unknown, short, 4_400, 1),
            (Unknown, None, 25_000, 0),
            (Kubeadm, None, 23_000, 0),
            (Kubeadm, None, 25_000, 1),
            (Kubeadm, Some(LivenessProbe::Harmless), 25_000, 0),
        ] {
            let mut view = healthy(3);
            view.connection.installation = kind;
            view.liveness_probe = probe;
            view.members[1].status.as_mut().unwrap().db_size_in_use = Some(Bytes(mib << 20));
            let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
            assert_eq!(plan.blocking_checks().count(), blocks, "{kind}, {probe:?}, {mib} MiB");
        }
    }

    #[test]
    fn member_in_a_pod_has_the_probe_of_that_pod() {
        let mut view = healthy(3);
        let mut cluster = PodCluster::default();
        for (m, millis) in view.members.iter_mut().zip([60_000, 1, 60_000]) {
            let liveness_probe = Some(LivenessProbe::KillsAfter(Duration::from_millis(millis)));
            let pod = EtcdPod { name: m.name.raw().into(), port: 2379, liveness_probe, ..EtcdPod::default() };
            m.endpoint = Some(pod.endpoint());
            cluster.pods.push(pod);
        }
        view.connection.pods = Some(cluster.into());
        let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
        assert_eq!(plan.find_fatal_stall(&view).unwrap().member_names(), ["m2"]);
    }
}
