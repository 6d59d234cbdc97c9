//! Why an action is not possible now. An action never disappears from the screen, but gives this reason.

use crate::dashboard::state::DashboardMode;
use crate::dashboard::state::dashboard_state::State;
use crate::dashboard::state::keymap::{Action, ActionId, Group};
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::panes::fleet::FleetAccess;
use crate::dashboard::state::screen::Screen;
use crate::lab::view::ScenarioState;
use crate::model::AlarmKind;

impl Action {
    /// Returns `None` if the action is possible now.
    pub(crate) fn disabled_reason(&self, state: &State) -> Option<&'static str> {
        let reason = match state.mode {
            DashboardMode::Live => reason_at_current_time(self.id),
            DashboardMode::Paused { .. } | DashboardMode::LookingBack { .. } => reason_at_earlier_time(self),
            DashboardMode::Replay(_) => reason_in_replay(self, state),
            DashboardMode::Fleet(_) => reason_at_current_time(self.id).or_else(|| reason_in_fleet(self.id)),
        };
        if reason.is_some() {
            return reason;
        }
        match self.id {
            ActionId::Show(Screen::Fleet) => fleet_access_reason(state),
            ActionId::Faster | ActionId::Slower if state.mode.is_replay() => None,
            ActionId::Verify if state.screen != Screen::Snapshots => {
                Some("select a snapshot on the Snapshots screen first")
            }
            ActionId::Open | ActionId::Copy | ActionId::Verify if state.screen == Screen::Snapshots => {
                state.shown.snapshots.saved().is_empty().then_some("there is no snapshot")
            }
            ActionId::Prune if state.session.read_only.is_some() => {
                Some("read-only: removing snapshots is not allowed (--read-only=false allows it)")
            }
            ActionId::Prune
                if state.shown.snapshots.of_cluster(state.shown.view.cluster_id).next().is_none() =>
            {
                Some("there is no snapshot of this cluster to remove")
            }
            ActionId::ReadSizes | ActionId::Delete if state.screen != Screen::Keys => {
                Some("open the Keys screen first")
            }
            ActionId::ReadSizes if state.shown.keys.sizes_progress.is_some() => None,
            // A defragmentation waits for each open snapshot.
            ActionId::ReadSizes if state.running_now().is_some() => {
                Some("an operation runs: wait until it has finished")
            }
            ActionId::ReadSizes => {
                state.shown.view.member_for_reads().is_none().then_some("no voter is reachable")
            }
            ActionId::Open | ActionId::Sort | ActionId::Filter
                if state.screen == Screen::Keys && state.opened_key().is_some() =>
            {
                Some("this is a single key")
            }
            ActionId::Open | ActionId::Copy | ActionId::Delete
                if state.screen == Screen::Keys && state.selected_key_group().is_none() =>
            {
                Some("select a key or a prefix first")
            }
            ActionId::Copy if state.screen == Screen::Keys => None,
            ActionId::Open | ActionId::Filter | ActionId::Switch if state.details.is_some() => {
                Some("the details are open: close them first")
            }
            ActionId::Open if state.screen == Screen::Load => Some("this row has no details"),
            ActionId::Switch if !matches!(state.screen, Screen::Members | Screen::Log) => {
                Some("open the Members screen or the Log screen first")
            }
            ActionId::Open | ActionId::Copy => {
                state.list(state.screen.list()).rows.is_empty().then_some("nothing is selected")
            }
            ActionId::Stop if state.running_now().is_some() => None,
            ActionId::Stop if state.newest().operations.elsewhere().is_some() => {
                Some("the operation runs in another etcdtop: stop it there")
            }
            ActionId::Stop => Some("no operation runs"),
            ActionId::Sort if state.screen.sort_columns().is_empty() => {
                Some("this screen has no table to sort")
            }
            ActionId::Zoom if !matches!(state.screen.list(), ListId::Members | ListId::Signals) => {
                Some("this screen has no time axis")
            }
            ActionId::ShowEvidence
                if state.newest().findings.is_empty() && state.newest().ended_findings.is_empty() =>
            {
                Some("there is no finding")
            }
            _ if self.group == Group::Lab => lab_reason(state, self.id),
            _ if self.group == Group::Change => change_reason(state, self.id),
            ActionId::Faster if state.shown.shorter_interval().is_none() => {
                Some("250 ms is the shortest interval")
            }
            ActionId::Slower if state.shown.longer_interval().is_none() => {
                Some("1 min is the longest interval")
            }
            _ => None,
        }
    }
}

fn reason_at_current_time(id: ActionId) -> Option<&'static str> {
    use ActionId::{Forward1min, Forward10s, NextEvent, PlayPause};
    matches!(id, PlayPause | Forward10s | Forward1min | NextEvent).then_some("this is the current time")
}

/// Nothing is changed on the basis of old data. A running operation can still be stopped.
fn reason_at_earlier_time(action: &Action) -> Option<&'static str> {
    use ActionId::{Coach, Faster, Prune, ReadSizes, Slower, Stop, Verify};
    let is_change = matches!(action.group, Group::Change | Group::Lab) && !matches!(action.id, Stop | Coach)
        || matches!(action.id, ReadSizes | Prune | Verify | Faster | Slower);
    is_change.then_some("the screen shows an earlier time: press space to return to the current time first")
}

fn reason_in_replay(action: &Action, state: &State) -> Option<&'static str> {
    match action.id {
        ActionId::Freeze => Some("this is a replay: press space to pause"),
        ActionId::Open if state.screen == Screen::Snapshots => {
            Some("a recording does not contain the snapshot files")
        }
        ActionId::Record
        | ActionId::ReadSizes
        | ActionId::PollNow
        | ActionId::Verify
        | ActionId::Prune
        | ActionId::Hint
        | ActionId::LabShell
        | ActionId::LabMenu => Some("not available in a replay"),
        _ => (action.group == Group::Change).then_some("not available in a replay"),
    }
}

fn reason_in_fleet(id: ActionId) -> Option<&'static str> {
    use ActionId::{
        Back, Copy, Down, Explain, Faster, Filter, First, Help, Last, Mouse, Open, PageDown, PageUp, Palette,
        PollNow, Quit, Redraw, Show, Slower, Sort, Suspend, Theme, Up,
    };
    match id {
        Show(Screen::Fleet) => Some("these are all contexts: enter opens one"),
        Up | Down | PageUp | PageDown | First | Last | Open | Back | Filter | Palette | Help | Explain
        | PollNow | Slower | Faster | Copy | Mouse | Sort | Theme | Redraw | Suspend | Quit => None,
        _ => Some("this needs a single cluster: enter opens the selected one"),
    }
}

/// Returns why the user cannot leave this cluster for the fleet.
fn fleet_access_reason(state: &State) -> Option<&'static str> {
    match state.session.fleet_access {
        FleetAccess::Unavailable => Some("not possible in a lab or a replay; use etcdtop --all-contexts"),
        FleetAccess::NoContexts => {
            Some("the config file has no contexts (etcdtop config path tells where it is)")
        }
        FleetAccess::OneCluster => Some(
            "a flag or a variable selects this cluster: start etcdtop without it, or with --all-contexts",
        ),
        // A running operation must stay visible, and it must not stop because the user looks at another
        // screen.
        _ if state.running_now().is_some() => {
            Some("an operation runs: wait until it has finished, or stop it first")
        }
        _ if state.recording.is_some() => Some("this cluster is being recorded: stop the recording first"),
        FleetAccess::Available | FleetAccess::OpenedFromFleet => None,
    }
}

fn lab_reason(state: &State, id: ActionId) -> Option<&'static str> {
    let Some(coach) = &state.shown.coach else { return Some("only in etcdtop lab") };
    match &coach.state {
        ScenarioState::Sandbox => match id {
            ActionId::Hint | ActionId::Coach => Some("this lab has no lesson: etcdtop lab course has them"),
            ActionId::LabMenu if coach.groups.is_empty() => Some("the lab is starting"),
            _ => None,
        },
        _ if id == ActionId::Coach => None,
        ScenarioState::Preparing(_) => Some("the scenario is being prepared"),
        _ if id != ActionId::Hint => None,
        ScenarioState::Solved | ScenarioState::Lost(_) => Some("the scenario is over"),
        ScenarioState::Running => (coach.hints_left == 0).then_some("this step has no further hint"),
    }
}

fn change_reason(state: &State, id: ActionId) -> Option<&'static str> {
    match id {
        // A snapshot only reads.
        _ if state.session.read_only.is_some() && id != ActionId::Snapshot => {
            Some("read-only: changes are not allowed (--read-only=false allows them)")
        }
        _ if state.shown.view.cluster_id.is_none() => Some("no member has responded yet"),
        _ if state.shown.operations.running().is_some() => Some("another operation runs: one at a time"),
        ActionId::Recover if state.newest().view.alarm_members(AlarmKind::NoSpace).is_empty() => {
            Some("no NOSPACE alarm is raised")
        }
        ActionId::Resume if state.shown.operations.history.resumable_operation().is_none() => {
            Some("there is no interrupted operation")
        }
        ActionId::Disarm if state.newest().view.alarms.is_empty() => Some("no alarm is raised"),
        _ => None,
    }
}
