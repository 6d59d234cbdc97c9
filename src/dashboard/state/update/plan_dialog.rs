//! Opens the dialog of a plan, and starts the plan when the user confirms it.

use std::sync::Arc;

use super::interrupted;
use crate::dashboard::state::dialog::{DialogContext, DialogResult, PlanDialog, revisions_to_keep};
use crate::dashboard::state::operations::OperationFollowUp;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Effect, Key, Observation, State};
use crate::model::Role;
use crate::model::hashes::HashCheck;
use crate::ops::conditions::{Refusal, WAIT};
use crate::ops::delete::DeleteRequest;
use crate::ops::member::checks::listed;
use crate::ops::member::{MemberRequest, NewMember};
use crate::ops::operation::Operation;
use crate::ops::other_operation::LockStatus;
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest, VerifyLevel};
use crate::ops::restart::{RestartGoal, RestartRequest};
use crate::ops::sufficient_keep;
use crate::ops::{Plan, last_snapshot};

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
            // The dashboard knows the free space only of its own directory.
            Some(Ok(PlanRequest::Delete(rest))) => {
                let directory = rest.directory.map(|_| state.session.snapshot_path.clone());
                Ok(PlanRequest::Delete(DeleteRequest { directory, ..rest }))
            }
            Some(Ok(rest)) => Ok(rest),
            Some(Err(reason)) => {
                return state.show_message(format!("nothing left to resume: {reason}"), false);
            }
            None => Err("there is no interrupted operation"),
        },
        (ActionId::Recover, _) => Ok(PlanRequest::RecoverNoSpace {
            directory: Some(directory),
            keep: recovery_keep(state.newest()),
        }),
        _ => return,
    };
    match request {
        Ok(request) => open_request(state, Some(id), request),
        Err(reason) => state.show_message(reason, true),
    }
}

/// `id` is the action that made the request, if it did so directly.
pub(super) fn open_request(state: &mut State, id: Option<ActionId>, request: PlanRequest) {
    match PlanDialog::open(request, dialog_context(state, id)) {
        Ok(dialog) => state.overlay = Some(Overlay::Plan(Box::new(dialog))),
        Err(reason) => state.show_message(reason, true),
    }
}

/// Lets an open dialog follow the cluster until its checks have cleared.
pub(super) fn plan_again(state: &mut State) {
    let Some(Overlay::Plan(dialog)) = &state.overlay else { return };
    if !dialog.is_waiting_for_checks() && !dialog.has_older_probes(&state.newest().view) {
        return;
    }
    let id = match dialog.request {
        _ if dialog.is_resume() => Some(ActionId::Resume),
        PlanRequest::Snapshot { .. } => Some(ActionId::Snapshot),
        _ => None,
    };
    let context = dialog_context(state, id);
    if let Some(Overlay::Plan(dialog)) = &mut state.overlay
        && dialog.update_checks(context)
    {
        state.show_message("a check passes now: the plan was updated", false);
    }
}

/// Only a compaction up to a deletion frees its space, and under NOSPACE the deletion has the newest revisions.
fn recovery_keep(Observation { view, operations, .. }: &Observation) -> u64 {
    if operations.history.has_uncompacted_deletion(view) {
        0
    } else {
        revisions_to_keep(view).min(sufficient_keep(view))
    }
}

/// Returns what a recovery from NOSPACE would do now.
pub(super) fn recovery_plan(state: &State) -> Option<Plan> {
    let directory = Some(state.session.snapshot_path.clone());
    let request = PlanRequest::RecoverNoSpace { directory, keep: recovery_keep(state.newest()) };
    PlanDialog::open(request, dialog_context(state, None)).ok().map(|dialog| dialog.plan)
}

/// A plan is made from the newest observation, never from an earlier time on screen.
fn dialog_context(state: &State, id: Option<ActionId>) -> DialogContext {
    let Observation { view, operations, snapshots, hashes, findings, .. } = state.newest();
    let (history, session) = (&operations.history, &state.session);
    // The journal may have a newer check, or lack the check of this session.
    let different = hashes.iter().flat_map(HashCheck::different_members);
    DialogContext {
        view: Arc::clone(view),
        cluster_name: session.cluster_name(view.cluster_id),
        endpoints: session.endpoints.clone(),
        rates: history.rates.clone(),
        last_snapshot: last_snapshot(history, &session.snapshot_path, snapshots.saved(), view.cluster_id),
        different_data: different.chain(history.different_data.iter().copied()).collect(),
        findings: findings.clone(),
        running_operation: operations.running().map(|o| Refusal::new(&o.plan.title, WAIT)).or_else(|| {
            // A snapshot may run at the same time.
            let other = operations.elsewhere().filter(|_| id != Some(ActionId::Snapshot))?;
            Some(other.describe_with_advice(&view.connection))
        }),
        is_lock_read: operations.lock != LockStatus::Unknown,
        snapshots: session.snapshot_path.clone(),
        snapshot_space: snapshots.free_space.clone(),
        test_key: session.proof_key.clone(),
        continues: history.resumable_operation().filter(|_| id == Some(ActionId::Resume)).cloned(),
    }
}

pub(super) const CANCELLED: &str = "cancelled: nothing was changed";

pub(super) fn on_key(state: &mut State, key: Key) {
    let Some(Overlay::Plan(dialog)) = &mut state.overlay else { return };
    match dialog.key(key, state.is_paste, state.wall_time) {
        DialogResult::Open => {}
        DialogResult::Close => {
            state.overlay = None;
            state.show_message(CANCELLED, false);
        }
        DialogResult::Refused(reason) => state.show_message(reason, true),
        DialogResult::Confirmed => {
            let (plan, typed) = (dialog.plan.clone(), dialog.typed.value().to_owned());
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
