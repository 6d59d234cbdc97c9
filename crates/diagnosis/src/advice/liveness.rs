//! Whether the kubelet would kill a member during its defragmentation, and the ways past that.

use std::time::Duration;

use super::change::Change;
use super::next_step::NextStep;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::host::liveness::LivenessProbe;
use crate::model::installation::InstallationKind;
use crate::model::units::short_duration;
use crate::model::{Bytes, ClusterEvidence, Endpoint, MemberView, Sentence, sentence};

pub(crate) const IGNORE_PROBE_FLAG: &str = "--ignore-liveness-probe";

impl ClusterEvidence {
    /// Returns the problem if even the shortest expected stall of a member outlasts its liveness probe.
    pub fn find_fatal_stall(&self, m: &MemberView, forecast: StallForecast) -> Option<Sentence> {
        let limit = self.max_stall(m)?;
        if forecast.shortest() <= limit {
            return None;
        }
        let limit = short_duration(limit);
        Some(sentence!("{} would stall for {forecast}, and its liveness probe kills it after {limit}", m))
    }

    /// Like [`Self::find_fatal_stall`], if a compaction comes first. It may free the whole db.
    pub fn is_stall_fatal_after_compaction(&self, m: &MemberView, forecast: StallForecast) -> bool {
        self.find_fatal_stall(m, forecast.update(Some(Bytes(0)), &[])).is_some()
    }

    fn max_stall(&self, m: &MemberView) -> Option<Duration> {
        match self.liveness_probe_of(m)? {
            LivenessProbe::Harmless => None,
            LivenessProbe::KillsAfter(limit) => Some(limit),
        }
    }

    /// The manifest of this host stands for all members. Without any, kubeadm is assumed to have its default.
    fn liveness_probe_of(&self, m: &MemberView) -> Option<LivenessProbe> {
        if let Some(cluster) = &self.connection.pods {
            let name = m.endpoint.as_ref().map(Endpoint::host);
            let own = cluster.pods.iter().find(|pod| Some(pod.name.as_str()) == name);
            return own.or(cluster.pods.first())?.liveness_probe;
        }
        if self.liveness_probe.is_none() && self.installation().kind == InstallationKind::Kubeadm {
            return Some(LivenessProbe::KUBEADM);
        }
        self.liveness_probe
    }
}

pub(crate) fn raise_probe() -> NextStep {
    Change::new("raise failureThreshold of the livenessProbe on each member in turn, or it kills etcd during the defragmentation").measured()
}

/// Returns the steps after the probe has refused or stopped a plan.
pub fn advise_on_probe() -> NextStep {
    Change::new("raise failureThreshold of the livenessProbe on each member in turn, and try again")
        .measured()
        .then(ignore_probe(None))
}

/// `arguments` are those of etcdtop without the flag. `None` stands for the command that the user has run.
pub(crate) fn ignore_probe(arguments: Option<&str>) -> NextStep {
    let step = match arguments {
        Some(arguments) => Change::new("accept that etcd may be killed")
            .by_etcdtop(format!("{arguments} {IGNORE_PROBE_FLAG}")),
        None => Change::new(format!(
            "accept that etcd may be killed: add {IGNORE_PROBE_FLAG}, or select Liveness in the dialog"
        )),
    };
    step.only_if("if you cannot change the probe")
}
