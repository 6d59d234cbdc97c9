//! The order in which members stop before a new cluster is made.
//!
//! A member without data exits only while a running member tells it that the cluster exists. If that one stops first, the
//! supervisors of the others start an empty cluster.

use super::choice::RepairSource;
use super::copies::labels;
use super::sides::{Side, running_peers, started_members};
use crate::model::installation::Installation;
use crate::model::next_step::NextStep;
use crate::model::repair::RepairEvidence;

/// Returns the step for the members that do not respond. They may be in a crash loop.
pub(super) fn stop_silent_members(evidence: &RepairEvidence) -> NextStep {
    let silent = started_members(evidence).filter(|peer| peer.running().is_none());
    stop_on(evidence, &labels(silent)).only_if("even if it seems down")
}

fn stop_on(evidence: &RepairEvidence, names: &str) -> NextStep {
    let installation = &evidence.own.setup.installation;
    match installation.container {
        _ if names.is_empty() => NextStep::default(),
        Some(_) => NextStep::from("stop etcd").on(names),
        None => Installation::from(installation.kind).stop_advice().on(names),
    }
}

/// Returns the steps that stop all members. Those with data come last.
pub(super) fn stop_steps(evidence: &RepairEvidence, source: &RepairSource) -> NextStep {
    let installation = &evidence.own.setup.installation;
    let source = match source {
        RepairSource::Unknown => return NextStep::default(),
        RepairSource::Member(name, _) => Some(name),
        RepairSource::OwnDb(_) | RepairSource::File(_) => None,
    };
    // A restore stops the static pod of its host by itself, and needs its manifest.
    let is_static_pod = installation.is_active_static_pod();
    let running = running_peers(evidence).into_iter().filter(|p| !is_static_pod || source != Some(&p.name()));
    let (last, first): (Vec<_>, Vec<_>) =
        running.partition(|p| p.side == Side::Own && p.etcd.revision.is_some());
    let [first, last] = [first, last].map(|group| stop_on(evidence, &labels(group.iter().map(|p| p.peer))));
    let others = first.then(last);
    let own = installation.stop_advice().on("this host");
    stop_silent_members(evidence).then(match source {
        None if is_static_pod => others,
        None if evidence.own.data.may_start() && !evidence.has_lost_data() => others.then(own),
        _ => own.then(others),
    })
}
