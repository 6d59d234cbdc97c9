//! Opens the dialog of a plan, and starts the plan when the user confirms it.

use super::interrupted;
use crate::dashboard::state::confirmation::DialogResult;
use crate::dashboard::state::dialog::{PlanDialog, revisions_to_keep};
use crate::dashboard::state::operations::OperationFollowUp;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Effect, Key, Observation, State};
use crate::model::Role;
use crate::ops::Plan;
use crate::ops::evidence::{EvidenceSources, PlanEvidence};
use crate::ops::member::checks::listed;
use crate::ops::member::{MemberRequest, NewMember};
use crate::ops::operation::Operation;
use crate::ops::operation_history::PastOperation;
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest, VerifyLevel};
use crate::ops::restart::{RestartGoal, RestartRequest};

pub(super) fn open(state: &mut State, id: ActionId) {
    let Observation { view, operations, .. } = state.newest();
    let selected = state.members().selected().and_then(|m| view.member(m.id?));
    let selected = selected.and_then(|m| Some((m.role, m.id?)));
    let (history, directory) = (&operations.history, state.session.snapshot_path.clone());
    let request = match (id, selected) {
        (ActionId::Compact, _) => Ok(PlanRequest::Compact(KeepRevisions::Last(revisions_to_keep(view)))),
        (
            ActionId::Defragment
            | ActionId::MoveLeader
            | ActionId::PromoteMember
            | ActionId::UpdateMember
            | ActionId::RemoveMember
            | ActionId::ReplaceMember,
            None,
        ) => Err("no member is selected: select one first"),
        (ActionId::Defragment, Some((Role::Learner, _))) => Err("etcd does not defragment learners"),
        (ActionId::Defragment, Some((_, member))) => {
            Ok(PlanRequest::Defragment(DefragOptions { members: vec![member], ..DefragOptions::default() }))
        }
        (ActionId::RollingDefrag, _) => Ok(PlanRequest::Defragment(DefragOptions::default())),
        (ActionId::Snapshot, _) => {
            Ok(PlanRequest::Snapshot { member: None, directory, name: None, verify: VerifyLevel::Full })
        }
        (ActionId::RollingRestart, _) => {
            Ok(PlanRequest::Restart(RestartRequest::new(view, &[], RestartGoal::default())))
        }
        (ActionId::Disarm, _) => Ok(PlanRequest::Disarm),
        (ActionId::HashCheck, _) => Ok(PlanRequest::HashCheck),
        (ActionId::MoveLeader, Some((Role::Leader, _))) => {
            Err("it is already the leader: select another member")
        }
        (ActionId::MoveLeader, Some((Role::Learner, _))) => {
            Err("a learner has no vote and cannot be the leader")
        }
        (ActionId::MoveLeader, Some((_, to))) => Ok(PlanRequest::MoveLeader { to }),
        (ActionId::AddMember, _) => {
            Ok(PlanRequest::Member(MemberRequest::Add { new: NewMember::default(), stays_learner: false }))
        }
        (ActionId::PromoteMember, Some((_, member))) => {
            Ok(PlanRequest::Member(MemberRequest::Promote { member }))
        }
        (ActionId::UpdateMember, Some((_, member))) => {
            Ok(PlanRequest::Member(MemberRequest::Update { member, peer_urls: Vec::new() }))
        }
        (ActionId::RemoveMember, Some((_, member))) => {
            Ok(PlanRequest::Member(MemberRequest::Remove { member, name: view.name_of(member) }))
        }
        (ActionId::ReplaceMember, Some((_, member))) => listed(view, member)
            .map(|m| MemberRequest::Replace { member, name: m.label(), new: NewMember::from_view(m) })
            .map(PlanRequest::Member)
            .ok_or("it is not in the member list"),
        (ActionId::Resume, _) => match interrupted::remaining_request(history, view) {
            Some(Ok(rest)) => return open_request(state, rest, history.resumable_operation().cloned()),
            Some(Err(reason)) => {
                return state.show_message(format!("nothing left to resume: {reason}"));
            }
            None => Err("there is no interrupted operation"),
        },
        (ActionId::Recover, _) => Ok(recovery_request(state)),
        _ => return,
    };
    match request {
        Ok(request) => open_request(state, request, None),
        Err(reason) => state.show_error(reason),
    }
}

pub(super) fn open_request(state: &mut State, request: PlanRequest, resumed: Option<PastOperation>) {
    match PlanDialog::open(request, evidence(state), resumed) {
        Ok(dialog) => {
            state.overlay = Some(Overlay::Plan(Box::new(dialog)));
            guard_against_accident(state);
        }
        Err(error) => state.show_error(error.to_string()),
    }
}

/// A terminal does not report the release of a key. If a plan appears after enter, the user may still hold that key.
/// If pasted text has opened it, the user may press enter for that text.
fn guard_against_accident(state: &mut State) {
    if let (Some(Overlay::Plan(dialog)), true) = (&mut state.overlay, state.is_after_enter || state.is_paste)
    {
        dialog.require_name();
    }
}

/// Lets an open dialog follow the cluster until its checks have cleared.
pub(super) fn plan_again(state: &mut State) {
    let Some(Overlay::Plan(dialog)) = &state.overlay else { return };
    let Observation { view, operations, .. } = state.newest();
    let resumable = operations.history.resumable_operation().map(|past| &past.plan);
    if !dialog.can_update(view) || dialog.resumed.as_ref().is_some_and(|past| Some(&past.plan) != resumable) {
        return;
    }
    let (evidence, was_required) = (evidence(state), dialog.confirmation.is_required);
    let Some(Overlay::Plan(dialog)) = &mut state.overlay else { return };
    if dialog.update_checks(evidence) {
        state.show_message("a check passes now: the plan was updated");
        guard_against_accident(state);
    } else {
        dialog.confirmation.is_required |= was_required;
    }
}

/// Keeps no old revision, because each of them can hold large deleted or overwritten values.
fn recovery_request(state: &State) -> PlanRequest {
    PlanRequest::RecoverNoSpace { directory: Some(state.session.snapshot_path.clone()), keep: 0 }
}

/// Returns what a recovery from NOSPACE would do now.
pub(super) fn recovery_plan(state: &State) -> Option<Plan> {
    PlanDialog::open(recovery_request(state), evidence(state), None).ok().map(|dialog| dialog.plan)
}

/// A plan is made from the newest observation, never from an earlier time on screen.
fn evidence(state: &State) -> PlanEvidence {
    let Observation { view, operations, snapshots, hashes, findings, .. } = state.newest();
    PlanEvidence::collect(EvidenceSources {
        view,
        findings,
        cluster_name: &state.session.cluster_name(view.cluster_id),
        endpoints: &state.session.endpoints,
        test_key: &state.session.proof_key,
        journal: &operations.history,
        lock: &operations.lock,
        own_operation: operations.operation.as_ref(),
        hashes: hashes.as_ref(),
        snapshot_directory: &state.session.snapshot_path,
        snapshots: snapshots.saved(),
        snapshot_space: snapshots.free_space.as_ref(),
    })
}

pub(super) const CANCELLED: &str = "cancelled: nothing was changed";

pub(super) fn on_key(state: &mut State, key: Key) {
    let Some(Overlay::Plan(dialog)) = &mut state.overlay else { return };
    match dialog.on_key(key) {
        DialogResult::Open => {}
        DialogResult::Close => {
            state.overlay = None;
            state.show_message(CANCELLED);
        }
        DialogResult::Refused(reason) => state.show_error(reason),
        DialogResult::Confirmed => {
            let (plan, typed) = (dialog.plan.clone(), dialog.confirmation.typed.value().to_owned());
            state.overlay = None;
            let operations = &mut state.shown.operations;
            operations.operation = Some(Operation::new(plan.clone(), state.shown.data_time));
            (operations.is_starting, state.pending.quit_when_done) = (true, false);
            operations.follow_up = OperationFollowUp::default();
            // A defragmentation would wait for the open snapshot.
            super::keys::cancel_sizes(state);
            state.effects.push(Effect::Start(Box::new(plan), typed));
        }
    }
}
