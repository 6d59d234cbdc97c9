//! The effects of operations on the members. A plan announces them, so they are not an incident.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use crate::dashboard::state::Observation;
use crate::diagnose::history::maintenance::CATCH_UP_TIME;
use crate::model::cluster::defragmentation::DefragmentationState;
use crate::model::cluster::event::EventKind;
use crate::model::units::time_between;
use crate::model::{
    ClusterEvidence, ClusterView, Event, MemberId, MemberState, MemberView, Role, Severity, sentence,
};
use crate::ops::journal::operation::Operation;
use crate::ops::plan::StepAction;

/// `Status` and `/metrics` both wait for a commit of the db, which can take this long during a compaction.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(10);
/// A member that answers only `/metrics` for longer than this is hung, whatever the cause.
const MAX_BUSY_TIME: Duration = Duration::from_secs(60);
/// A member that does not respond is scraped every second or two.
const MAX_SIGN_OF_LIFE_AGE: Duration = Duration::from_secs(3);

/// An operation that has loaded the cluster since the view on screen.
struct Maintenance {
    since: Timestamp,
    until: Timestamp,
    /// Whether every member has work to do, as in a compaction.
    loads_all_members: bool,
}

/// Records the time of an operation in the history, and returns `evidence` with the states that it explains.
pub(super) fn explain_states(
    shown: &mut Observation,
    evidence: Arc<ClusterEvidence>,
) -> Arc<ClusterEvidence> {
    mark_planned(shown, evidence.at);
    let mut evidence = with_own_defragmentation(shown, evidence);
    let Some(maintenance) = other_operation(shown, &evidence).or_else(|| own_operation(shown, evidence.at))
    else {
        return evidence;
    };
    shown.diagnoser.history.add_maintenance(maintenance.since, maintenance.until);
    // If a member has no leader, the others have failed and are not only busy.
    let has_outage = evidence.members.iter().any(|m| m.state == MemberState::NoLeader);
    let now = evidence.at;
    if !has_outage && evidence.members.iter().any(|m| is_busy(m, &maintenance, now)) {
        let evidence = &mut Arc::make_mut(&mut evidence).view;
        evidence.leader = evidence.leader.or(shown.view.leader);
        evidence.term = evidence.term.or(shown.view.term);
        for m in evidence.members.iter_mut().filter(|m| is_busy(m, &maintenance, now)) {
            m.state = MemberState::Slow;
            m.detail = Some("the operation keeps it busy".into());
            if m.role == Role::Unknown {
                m.role = if m.id == evidence.leader { Role::Leader } else { Role::Follower };
            }
        }
    }
    evidence
}

/// Tells the history which defragmentations are steps of etcdtop, in this process or another.
fn mark_planned(shown: &mut Observation, now: Timestamp) {
    let operations = &shown.operations;
    let history = &mut shown.diagnoser.history.defragmentations;
    history.journal.clone_from(&operations.history.defragmentations);
    if let Some(other) = operations.elsewhere() {
        other.mark_planned(history, now);
    }
    let Some(own) = &operations.operation else { return };
    for time in &own.times {
        if let Some(member) = own.steps.get(time.step).and_then(|(step, _)| step.action.defragmented_member())
        {
            history.mark_planned(member, time.finished_at.unwrap_or(now));
        }
    }
}

/// Returns an event for each defragmentation whose result `view` has shown.
pub(super) fn defragmentation_events(shown: &Observation, view: &ClusterView) -> Vec<Event> {
    let mut events = Vec::new();
    for known in shown.history().defragmentations.just_measured() {
        let is_done = known.state == DefragmentationState::Done;
        events.push(Event {
            at: view.at,
            severity: if is_done { Severity::Note } else { Severity::Warning },
            kind: EventKind::Member,
            member: Some(known.member),
            line: sentence!("{} {}", view.named(known.member), known.describe()),
        });
    }
    events
}

/// The time before the first step and after the last one counts too, because the cluster lock is written
/// then.
fn own_operation(shown: &Observation, now: Timestamp) -> Option<Maintenance> {
    // A plan about members waits for the user, possibly for hours.
    let operation = shown.operations.operation.as_ref().filter(|o| !o.plan.request.is_member_operation())?;
    let until = operation.end.as_ref().map_or(now, |(_, at)| *at);
    // An operation can start and finish between two polls.
    let is_recent = until >= shown.view.at || time_between(until, now) <= CATCH_UP_TIME;
    if !is_recent {
        return None;
    }
    let mut actions = operation.steps.iter().map(|(step, _)| &step.action);
    let loads_all_members = operation.defragmented_member().is_none()
        && actions.any(|action| action.blocks_clients() && !action.is_rolling());
    Some(Maintenance { since: operation.started_at(), until, loads_all_members })
}

fn other_operation(shown: &Observation, view: &ClusterView) -> Option<Maintenance> {
    let other = shown.operations.elsewhere()?;
    Some(Maintenance {
        since: other.busy_since(view, shown.view.at)?,
        until: view.at,
        loads_all_members: other.announcement.defragmentations.is_empty(),
    })
}

/// Returns whether a member that does not answer `Status` probably works on the operation.
fn is_busy(m: &MemberView, maintenance: &Maintenance, now: Timestamp) -> bool {
    let hung_time = time_between(m.since, now);
    let has_recent_scrape =
        m.metrics_at.is_some_and(|at| at >= m.since && time_between(at, now) < MAX_SIGN_OF_LIFE_AGE);
    m.state == MemberState::Hung
        && m.status.is_some()
        && m.since >= maintenance.since
        && match (maintenance.loads_all_members, has_recent_scrape) {
            (true, true) => hung_time < MAX_BUSY_TIME,
            (true, false) | (false, true) => hung_time < MAX_COMMIT_TIME,
            (false, false) => false,
        }
}

/// A member that etcdtop defragments does not respond, and is neither hung nor slow.
fn with_own_defragmentation(shown: &Observation, mut evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
    let Some((_, step, since)) = shown.operations.running().and_then(Operation::current) else {
        return evidence;
    };
    let StepAction::Defragment { member } = step.action else { return evidence };
    if let Some(i) = evidence.members.iter().position(|m| m.id == Some(member) && is_hung_or_slow(m)) {
        let has_leader = evidence.leader.is_some();
        let m = &mut Arc::make_mut(&mut evidence).members[i];
        m.state = MemberState::Defragmenting;
        m.since = since;
        if m.role == Role::Unknown && has_leader {
            m.role = Role::Follower;
        }
        m.detail = Some("being defragmented; responds again when that ends".into());
    }
    evidence
}

const fn is_hung_or_slow(m: &MemberView) -> bool {
    matches!(m.state, MemberState::Hung | MemberState::Slow)
}

/// Returns the member that etcdtop defragments, in this process or another.
pub(crate) fn defragmented_member(shown: &Observation, view: &ClusterView) -> Option<MemberId> {
    if let Some(own) = shown.operations.running() {
        return own.defragmented_member();
    }
    shown.operations.elsewhere()?.defragmented_member(view)
}

/// Returns whether an operation explains an event of `view`: a slow member, or a new leader while no member
/// fails.
pub(super) fn is_caused_by_operation(shown: &Observation, view: &ClusterView, event: &Event) -> bool {
    shown.history().is_in_maintenance()
        && event.severity == Severity::Warning
        && matches!(event.kind, EventKind::Member | EventKind::Leader)
        && view.members.iter().all(|m| m.state.is_healthy() || !m.state.has_problem())
}

#[cfg(test)]
mod tests;
