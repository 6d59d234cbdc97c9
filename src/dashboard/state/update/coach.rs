//! The coach of the lab: what the screen does about its news, and the menu of actions.

use super::navigation;
use crate::dashboard::state::message::LabRequest;
use crate::dashboard::state::observation::new_actions;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::overlay::lab_menu::{LabMenu, LabMenuEntry};
use crate::dashboard::state::{Effect, Screen, State};
use crate::lab::view::{CoachView, ScenarioState};
use crate::recording::RecordingEntry;

pub(super) fn on_event(state: &mut State, now: Box<CoachView>) {
    let before = state.shown.coach.clone().filter(|b| b.scenario == now.scenario);
    let before = before.as_deref();
    let has_lesson = now.state != ScenarioState::Sandbox;
    let has_new_diagram = now.diagram.is_some() && before.is_none_or(|b| b.diagram.is_none());
    if has_lesson && has_new_diagram && state.screen == Screen::Overview && !state.mode.is_replay() {
        state.screen = Screen::Internals;
    }
    // A step ends just when its diagram shows the result. In a replay, no action may follow.
    if let Some(finished) = before.filter(|b| b.step < now.step && !state.mode.is_replay()) {
        state.held_pane.get_or_insert(finished.pane());
    }
    // Without a lesson, no pane shows the action and its result.
    if !has_lesson {
        for line in new_actions(before, &now) {
            state.toasts.remove_progress();
            state.show_message(line);
        }
    }
    state.apply(RecordingEntry::Coach(now));
}

/// The key that opens the menu runs nothing. Enter does.
pub(super) fn open_menu(state: &mut State) {
    let Some(coach) = &state.shown.coach else { return };
    state.overlay = Some(Overlay::LabMenu(LabMenu::new(coach)));
}

/// Runs the entry that the user has read, even if the coach offers other actions now.
pub(super) fn run_chosen(state: &mut State) {
    if state.is_paste {
        return state.show_error("this looks like pasted text: press enter again");
    }
    let Some(Overlay::LabMenu(menu)) = state.overlay.take() else { return };
    let choice = match menu.selected().cloned() {
        Some(LabMenuEntry::Action(choice)) => choice,
        Some(LabMenuEntry::Group(group)) => {
            state.overlay = Some(Overlay::LabMenu(menu.open(group)));
            return;
        }
        Some(LabMenuEntry::Restart(_)) => return state.effects.push(Effect::Lab(LabRequest::Restart)),
        None => return,
    };
    let Some(coach) = &state.shown.coach else { return };
    if let Some(running) = &coach.running_action {
        return state.show_error(format!("another action is running: {running}"));
    }
    if !coach.all_choices().any(|offered| *offered == choice) {
        return state.show_error(format!("no longer possible: {}", choice.title));
    }
    if menu.group().is_some_and(|group| group.opens_internals) {
        navigation::show(state, Screen::Internals);
    }
    state.held_pane = None;
    state.effects.push(Effect::Lab(LabRequest::RunAction(choice)));
}

#[cfg(test)]
mod tests;
