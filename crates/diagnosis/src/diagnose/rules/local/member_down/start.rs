//! Ends the steps for a member that does not run with its start, where that is safe.
//!
//! | its data | last step |
//! |---|---|
//! | is good, or the cluster awaits its first start without data | start etcd |
//! | cannot be read, or only a log was given | if its data is in place, start etcd |
//! | has left no trace on any member | start etcd, if this cluster has never run |
//! | is missing or damaged, or a snapshot may be newer | diagnose again |
//!
//! If the data is missing, and no running cluster has it, the search for it comes before all steps.
//!
//! Example: a port is in use, and the data directory is empty although the cluster has run before.
//! The steps free the port. They do not start etcd, because it could make an empty cluster.

use super::data::LocalRepair;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{
    REMOVE_FORCE_FLAG, Repair, needs_choice_before_start, search_before_empty_start,
};
use crate::model::ClusterEvidence;
use crate::model::host::local_etcd::{LocalEtcd, SupervisorReport};
use crate::model::host::repair::OwnData;

#[derive(Clone, Copy, PartialEq, Eq)]
enum StartSafety {
    Safe,
    Unknown,
    OnlyAsNewCluster,
    Unsafe,
}

fn start_safety(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> StartSafety {
    if etcd.storage.report.as_ref().is_some_and(|report| report.damage().is_some()) {
        return StartSafety::Unsafe;
    }
    if evidence.row_of(etcd).is_none() {
        return StartSafety::Unknown;
    }
    let Some(repair) = LocalRepair::choose(evidence) else { return StartSafety::Safe };
    if needs_choice_before_start(&repair.evidence) {
        return StartSafety::Unsafe;
    }
    if !repair.needs_data() {
        return StartSafety::Safe;
    }
    match (&repair.choice.repair, repair.evidence.own.data) {
        (_, OwnData::Unreadable) => StartSafety::Unknown,
        (Repair::StartAsNew(_), OwnData::Missing) => StartSafety::Safe,
        (Repair::FindDataOrStart, _) => StartSafety::OnlyAsNewCluster,
        _ => StartSafety::Unsafe,
    }
}

/// Returns whether the data or the settings of the member speak against a plain start.
pub(super) fn needs_care(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> bool {
    etcd.has_force_new_cluster
        || matches!(start_safety(evidence, etcd), StartSafety::OnlyAsNewCluster | StartSafety::Unsafe)
}

pub(super) fn has_unsafe_start(evidence: &ClusterEvidence, etcd: &LocalEtcd, steps: &NextStep) -> bool {
    steps.has_start() && start_safety(evidence, etcd) == StartSafety::Unsafe
}

/// Returns `steps`, and then the start of the member, unless they have one.
pub(super) fn then_start(evidence: &ClusterEvidence, etcd: &LocalEtcd, steps: NextStep) -> NextStep {
    if !etcd.installation.row().can_inspect_host {
        return steps;
    }
    let steps = add_start(evidence, etcd, steps);
    match LocalRepair::choose(evidence) {
        Some(repair) => search_before_empty_start(&repair.evidence, &repair.choice.repair, steps),
        None => steps,
    }
}

fn add_start(evidence: &ClusterEvidence, etcd: &LocalEtcd, steps: NextStep) -> NextStep {
    if steps.has_start() {
        return steps.after(remove_force_flag(etcd));
    }
    let start = etcd.installation.start_advice();
    let last = match start_safety(evidence, etcd) {
        StartSafety::Unsafe => {
            return steps.then(
                harmless!("diagnose again before etcd starts: its data needs a repair too")
                    .by_etcdtop("diagnose"),
            );
        }
        _ if is_started_by_kubelet(etcd) => harmless!("wait until the kubelet starts etcd, within 5 min"),
        _ if etcd.installation.is_active_static_pod() => start,
        StartSafety::Safe | StartSafety::OnlyAsNewCluster => start,
        StartSafety::Unknown => start.only_if("if its data is in place"),
    };
    steps.then(remove_force_flag(etcd)).then_start(last)
}

/// Returns no step unless the settings have the flag.
pub(super) fn remove_force_flag(etcd: &LocalEtcd) -> NextStep {
    if etcd.has_force_new_cluster { Change::new(REMOVE_FORCE_FLAG).measured() } else { NextStep::default() }
}

fn is_started_by_kubelet(etcd: &LocalEtcd) -> bool {
    etcd.installation.is_active_static_pod()
        && (etcd.has_process() || etcd.supervisor().is_some_and(SupervisorReport::is_started))
}
