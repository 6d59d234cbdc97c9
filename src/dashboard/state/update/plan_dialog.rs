//! Opens the dialog of a plan, and starts the plan when the user confirms it.

use crate::dashboard::state::observation::operations::OperationFollowUp;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::overlay::confirmation::DialogResult;
use crate::dashboard::state::overlay::member_menu::{self, MemberMenu};
use crate::dashboard::state::overlay::plan::PlanDialog;
use crate::dashboard::state::queries::header_finding::offers_full_compaction;
use crate::dashboard::state::{ActionId, Effect, Key, Observation, State};
use crate::model::MemberId;
use crate::model::cluster::hashes::HashCheck;
use crate::ops::Plan;
use crate::ops::journal::history::PastOperation;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::planner::PlanInput;
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest, VerifyLevel};

pub(super) fn open(state: &mut State, id: ActionId) {
    let evidence = state.newest().evidence();
    let request = match id {
        ActionId::Compact if offers_full_compaction(state) => PlanRequest::Compact(KeepRevisions::Last(0)),
        ActionId::Compact => PlanRequest::Compact(KeepRevisions::Last(evidence.revisions_to_keep())),
        ActionId::RollingDefrag => {
            PlanRequest::Defragment(DefragOptions { needs_gain: true, ..DefragOptions::default() })
        }
        ActionId::Snapshot => {
            let directory = state.session.snapshot_path.clone();
            PlanRequest::Snapshot { member: None, directory, name: None, verify: VerifyLevel::Full }
        }
        ActionId::Disarm => PlanRequest::Disarm,
        ActionId::HashCheck => PlanRequest::HashCheck,
        ActionId::AddMember => member_menu::add_request(),
        ActionId::Recover => recovery_request(state),
        ActionId::Resume => return resume(state),
        _ => return open_for_member(state, id, super::list::selected_member(state)),
    };
    open_request(state, request, None);
}

pub(super) fn open_member_menu(state: &mut State) {
    let member = super::list::selected_member(state);
    let menu = match member {
        Some(id) => MemberMenu { member, name: state.newest().evidence().name_of(id), chosen: 0 },
        // The last entry adds a member.
        None => MemberMenu { member, name: "the members".into(), chosen: member_menu::ENTRIES.len() - 1 },
    };
    state.overlay = Some(Overlay::MemberMenu(menu));
}

pub(super) fn open_for_member(state: &mut State, id: ActionId, member: Option<MemberId>) {
    match member_menu::request(state.newest().evidence(), id, member) {
        Ok(request) => open_request(state, request, None),
        Err(reason) => state.show_error(reason),
    }
}

fn resume(state: &mut State) {
    let history = &state.newest().operations.history;
    if history.running_elsewhere().is_some() {
        return state.show_error("another operation runs: one at a time");
    }
    let Some(past) = history.operation_to_resume() else {
        return state.show_error("there is no operation to resume");
    };
    match history.remaining_request(past, state.newest().evidence()) {
        Ok(request) => open_request(state, request, Some(past.clone())),
        Err(reason) if past.request.is_none() => state.show_error(reason.to_string()),
        Err(reason) => state.show_message(format!("nothing left to resume: {reason}")),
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

/// A terminal does not report the release of a key. If a plan appears after enter, the user may still hold
/// that key. If pasted text has opened it, the user may press enter for that text.
fn guard_against_accident(state: &mut State) {
    if let Some(Overlay::Plan(dialog)) = &mut state.overlay
        && (state.is_after_enter || state.is_paste)
    {
        dialog.require_name();
    }
}

/// Lets an open dialog follow the cluster until its checks have cleared.
pub(super) fn plan_again(state: &mut State) {
    let Some(Overlay::Plan(dialog)) = &state.overlay else { return };
    let Observation { diagnosis, operations, .. } = state.newest();
    let resumable = operations.history.operation_to_resume().map(|past| &past.plan);
    if !dialog.can_update(diagnosis.evidence(), &operations.probes)
        || dialog.resumed.as_ref().is_some_and(|past| Some(&past.plan) != resumable)
    {
        return;
    }
    let evidence = evidence(state);
    let was_required = dialog.confirmation.is_required;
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
    PlanRequest::RecoverNoSpace {
        directory: Some(state.session.snapshot_path.clone()),
        keep: 0,
        move_leader: None,
    }
}

/// Returns what a recovery from NOSPACE would do now.
pub(super) fn recovery_plan(state: &State) -> Option<Plan> {
    PlanDialog::open(recovery_request(state), evidence(state), None).ok().map(|dialog| dialog.plan)
}

/// Returns why the rest of an interrupted operation cannot start now.
pub(super) fn resume_obstacle(
    state: &State,
    request: PlanRequest,
    interrupted: &PastOperation,
) -> Option<String> {
    match PlanDialog::open(request, evidence(state), Some(interrupted.clone())) {
        Ok(dialog) => dialog.plan.blocking_checks().next().map(ToString::to_string),
        Err(error) => Some(error.to_string()),
    }
}

/// A plan is made from the newest observation, never from an earlier time on screen.
fn evidence(state: &State) -> PlanInput {
    let Observation { diagnosis, operations, snapshots, hashes, diagnoser, .. } = state.newest();
    let evidence = diagnosis.evidence();
    let input = PlanInput {
        evidence: evidence.clone(),
        probes: operations.probes.clone(),
        findings: diagnosis.findings_for_plan().into_iter().chain(diagnoser.hidden_findings()).collect(),
        defragmentations: diagnoser.history().defragmentations.clone(),
        is_idle: diagnoser.history().write_rate().is_none_or(|rate| rate == 0.0),
        defrag_delay: state.session.demo.and_then(|guide| guide.defrag_delay),
        cluster_name: state.session.cluster_name(evidence.cluster_id),
        endpoints: state.session.endpoints.clone(),
        test_key: state.session.proof_key.clone(),
        // The journal may lack a hash check of this process.
        different_data: hashes.iter().flat_map(HashCheck::different_members).collect(),
        snapshot_directory: state.session.snapshot_path.clone(),
        snapshot_space: snapshots.free_space.clone(),
        ..PlanInput::default()
    };
    input.with_history(&operations.history, snapshots.saved()).with_running_operations(
        &operations.history,
        &operations.lock,
        operations.operation.as_ref(),
    )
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
            let plan = dialog.plan.clone();
            let typed =
                if dialog.confirmation.has_name() { plan.confirm_name.clone() } else { String::new() };
            state.overlay = None;
            let operations = &mut state.shown.operations;
            operations.operation = Some(Operation::new(plan.clone(), state.shown.data_time));
            operations.is_starting = true;
            state.pending.quit_when_done = false;
            operations.follow_up = OperationFollowUp::default();
            // A defragmentation would wait for the open snapshot.
            super::keys::cancel_sizes(state);
            state.effects.push(Effect::Start(Box::new(plan), typed));
        }
    }
}
