//! What the diagnosis needs to know about operations. The commands and the dashboard both collect it here.

use jiff::Timestamp;

use super::history::{OperationHistory, PastOperation};
use super::operation::Operation;
use super::other_operation::OtherOperation;
use crate::diagnose::history::OperationStart;
use crate::diagnose::{Interruption, OperationEvidence, OperationLoad, RemainingSteps, Resumption};
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{ClusterView, TimeSpan};
use crate::ops::plan::PlanRequest;

/// `other` runs in another process. `own` is the running or the last operation of this one.
pub fn operation_evidence(
    journal: &OperationHistory,
    other: Option<&OtherOperation>,
    own: Option<&Operation>,
    view: &ClusterView,
    last_poll: Timestamp,
) -> OperationEvidence {
    let announced = other.iter().flat_map(|other| &other.announcement.defragmentations);
    let saves = journal.operations.iter().filter(|past| past.is_snapshot() && !past.is_record_missing);
    let saves = saves.filter_map(|past| Some(TimeSpan::new(past.at?, past.ended_at?)));
    let mut evidence = OperationEvidence {
        load: other.and_then(|other| other.load(view, last_poll)),
        defragmented_member: other.and_then(|other| other.defragmented_member(view)),
        call_started_at: None,
        planned_defragmentations: announced.map(|step| (step.member, view.at)).collect(),
        past_defragmentations: journal.defragmentations.clone(),
        past_saves: saves.filter(|time| time_between(time.latest, view.at) <= RECENT).collect(),
        starts: recent_starts(journal, other, view.at),
        recovered_at: journal.recovered_at,
    };
    if let Some(own) = own {
        add_own_operation(&mut evidence, own, view.at);
    }
    evidence
}

fn recent_starts(
    journal: &OperationHistory,
    other: Option<&OtherOperation>,
    now: Timestamp,
) -> Vec<OperationStart> {
    let mut starts = Vec::new();
    for past in &journal.operations {
        let is_running = other.is_some_and(|other| other.plan.as_ref() == Some(&past.plan));
        if let Some(at) = past.at
            && time_between(at, now) <= RECENT
            && !is_running
        {
            starts.push(OperationStart { at, title: past.title.clone(), is_running });
        }
    }
    if let Some(other) = other {
        starts.push(OperationStart {
            at: other.since.unwrap_or(now),
            title: other.title.clone(),
            is_running: true,
        });
    }
    starts
}

/// Returns the interrupted operation of the journal. `how` says how the user resumes what is left of it.
pub fn find_interruption(
    journal: &OperationHistory,
    view: &ClusterView,
    how: impl FnOnce(PlanRequest, &PastOperation) -> Resumption,
) -> Option<Interruption> {
    let open = journal.resumable_operation()?;
    let remaining = match journal.remaining_request(open, view) {
        Ok(request) => {
            let to_defragment = match &request {
                PlanRequest::Defragment(options) => Some(options.members.clone()),
                _ => None,
            };
            RemainingSteps::Resumable { to_defragment, resumption: how(request, open) }
        }
        Err(reason) if open.request.is_none() => RemainingSteps::Unknown(reason.to_string()),
        Err(reason) => RemainingSteps::None(reason.to_string()),
    };
    Some(Interruption {
        plan: open.plan.to_string(),
        line: open.describe_interruption(),
        may_be_of_other_cluster: open.is_record_missing,
        remaining,
    })
}

fn add_own_operation(evidence: &mut OperationEvidence, own: &Operation, now: Timestamp) {
    let mut actions = own.steps.iter().map(|(step, _)| &step.action);
    evidence.recovered_at = evidence.recovered_at.max(own.recovered_at(actions.clone()));
    if own.is_running() {
        evidence.defragmented_member = own.defragmented_member();
        evidence.call_started_at = own.current().map(|(_, _, since)| since);
    }
    for time in &own.times {
        if let Some(member) = own.steps.get(time.step).and_then(|(step, _)| step.action.defragmented_member())
        {
            evidence.planned_defragmentations.push((member, time.finished_at.unwrap_or(now)));
        }
    }
    // A plan about members waits for the user, possibly for hours.
    if evidence.load.is_none() && !own.plan.request.is_member_operation() {
        // The time before the first step and after the last one counts too: the cluster lock is written then.
        evidence.load = Some(OperationLoad {
            since: own.started_at(),
            until: own.end.as_ref().map_or(now, |(_, at)| *at),
            loads_all_members: own.defragmented_member().is_none()
                && actions.any(|action| action.blocks_clients() && !action.is_rolling()),
        });
    }
}
