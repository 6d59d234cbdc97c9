//! Lets the key of a step use the member, the number or the file of that step.

use super::{list, navigation, plan_dialog, snapshot_directory};
use crate::advice::next_step::Action;
use crate::dashboard::state::dashboard_state::LeaderChoice;
use crate::dashboard::state::list::{ListId, RowKey};
use crate::dashboard::state::panes::log::LogScope;
use crate::dashboard::state::queries::list_rows::ListRow;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::diagnose::Finding;
use crate::ops::plan::{KeepRevisions, PlanRequest};

/// Does the step of a finding. Returns `false` if its key needs nothing from the step.
pub(super) fn perform(state: &mut State, finding: &Finding) -> bool {
    let next = state.shown_steps(finding);
    let Some(action) = next.action() else { return false };
    match action {
        Action::Compact(keep) => {
            plan_dialog::open_request(state, PlanRequest::Compact(KeepRevisions::Last(*keep)), None);
        }
        Action::MoveLeader(to) => match state.member_with_argument(to).and_then(|m| m.id) {
            Some(member) => plan_dialog::open_for_member(state, ActionId::MoveLeader, Some(member)),
            None => state.show_error(format!("{to} has left the cluster")),
        },
        Action::ShowHost => show_host(state, finding),
        Action::ShowLog => show_log(state),
        Action::VerifySnapshot(_) => verify_newest_snapshot(state),
        Action::Defragment
        | Action::Disarm
        | Action::HashCheck
        | Action::Recover
        | Action::Resume
        | Action::SaveSnapshot
        | Action::ShowFindings
        | Action::ShowSignals
        | Action::ShowSizes
        | Action::ShowWriters
        | Action::StartInLab => return false,
    }
    true
}

/// Several members can run on this host, each with a disk of its own.
fn show_host(state: &mut State, finding: &Finding) {
    let evidence = state.shown.evidence();
    if let Some(key) =
        finding.rows(evidence).into_iter().find(|m| evidence.is_local(m)).and_then(ListRow::key)
    {
        list::select_member(state, key);
    }
    navigation::show(state, Screen::Host);
}

fn show_log(state: &mut State) {
    if state.log.scope == LogScope::Etcdtop {
        state.log.scope = LogScope::Important;
    }
    navigation::show(state, Screen::Log);
    list::clear_filter(state);
}

fn verify_newest_snapshot(state: &mut State) {
    let Some(path) = state.shown.newest_snapshot().map(|saved| saved.path.clone()) else { return };
    if state.shown.snapshots.has_file(&path) {
        navigation::show(state, Screen::Snapshots);
        snapshot_directory::close(state);
        list::clear_filter(state);
        state.lists.selected.insert(ListId::Snapshots, RowKey::Snapshot(path.clone()));
    }
    snapshot_directory::verify(state, Some(path));
}

/// Lets the member that the user has just selected win over the one that the header advises.
pub(super) fn choose_selected_member(state: &mut State) {
    let advised = state.advised_leader().and_then(|m| m.id);
    if let Some((advised, selected)) = advised.zip(list::selected_member(state)) {
        state.lists.leader_choice = Some(LeaderChoice { advised, selected });
    }
}

/// A choice counts only against the advice that the user has seen.
pub(super) fn forget_old_choice(state: &mut State) {
    if let Some(choice) = state.lists.leader_choice
        && state.advised_leader().and_then(|m| m.id) != Some(choice.advised)
    {
        state.lists.leader_choice = None;
    }
}
