//! Blocks a plan during which the kubelet would kill a member. No I/O.

use crate::advice::liveness::advise_on_probe;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::{ClusterEvidence, MemberView, Sentence, sentence};
use crate::ops::plan::Plan;
use crate::ops::plan::builder::PlanBuilder;

impl Plan {
    /// Returns the problem of the first member whose stall outlasts its liveness probe.
    pub(crate) fn find_fatal_stall(&self, evidence: &ClusterEvidence) -> Option<Sentence> {
        self.stalls(evidence).find_map(|(m, forecast)| evidence.find_fatal_stall(m, forecast))
    }

    fn stalls<'a>(
        &self,
        evidence: &'a ClusterEvidence,
    ) -> impl Iterator<Item = (&'a MemberView, StallForecast)> {
        self.steps
            .iter()
            .filter_map(|step| Some((evidence.member(step.action.defragmented_member()?)?, step.forecast?)))
    }
}

impl PlanBuilder<'_> {
    pub(super) fn liveness_check(&mut self) {
        let evidence = &self.input.evidence;
        let Some(problem) = self.plan.find_fatal_stall(evidence) else { return };
        if self.plan.options.ignores_liveness_probe {
            return self.warn(problem);
        }
        if self.compacts()
            && !self
                .plan
                .stalls(evidence)
                .any(|(m, stall)| evidence.is_stall_fatal_after_compaction(m, stall))
        {
            let line = sentence!("unless the compaction frees enough, {}", problem);
            return self.warn(line.with_detail(". ", "etcdtop checks that again before each member"));
        }
        self.block(problem, advise_on_probe());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::model::Bytes;
    use crate::model::host::liveness::LivenessProbe;
    use crate::model::host::pods::{EtcdPod, PodCluster};
    use crate::model::installation::InstallationKind::{Kubeadm, Unknown};
    use crate::ops::plan::{DefragOptions, PlanRequest};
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
