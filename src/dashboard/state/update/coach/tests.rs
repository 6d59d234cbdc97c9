//! Requests to the lab, reasons for refusals, and timeline events.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use crate::dashboard::state::toast::Toast;
use crate::dashboard::state::{DashboardMode, Key, Keymap, Message, Screen, update};
use crate::lab::view::CoachEvent;
use crate::recording::RecordingEntry;
use crate::testing::{healthy, sample_coach_view, solved_coach_view, test_time};

fn state(coach: Option<CoachView>) -> State {
    let look = DisplayStyle::default();
    let view = Arc::new(crate::model::ClusterEvidence::empty(test_time()));
    let mut s = State::new(view, SessionInfo::default(), look, Keymap::default(), Duration::from_secs(1));
    s.display.size = (120, 40);
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
    s.shown.events.clear();
    if let Some(coach) = coach {
        update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(coach))));
    }
    s
}

fn press(s: &mut State, keys: &str) -> Vec<Effect> {
    keys.split(' ').flat_map(|k| update(s, Message::Key(Key::parse(k).unwrap()))).collect()
}

fn run(choice: usize) -> Effect {
    Effect::Lab(LabRequest::RunAction(sample_coach_view().choices.remove(choice)))
}

fn refused(s: &mut State, key: &str) -> String {
    assert_eq!(press(s, key), [], "{key}");
    assert!(s.overlay.is_none(), "{key}");
    s.toasts.current.take().filter(Toast::is_error).map_or_default(|t| t.text)
}

#[test]
fn disabled_keys_show_the_reason() {
    let mut s = state(None);
    for key in ["i", "A", "C"] {
        assert_eq!(refused(&mut s, key), "only in etcdtop lab", "{key}");
    }
    let mut s =
        state(Some(CoachView { state: ScenarioState::Preparing("starts m1".into()), ..sample_coach_view() }));
    for key in ["i", "A"] {
        assert_eq!(refused(&mut s, key), "the scenario is being prepared", "{key}");
    }
    let mut s = state(Some(CoachView { hints_left: 0, ..sample_coach_view() }));
    assert_eq!(refused(&mut s, "i"), "this step has no further hint");
    let mut s = state(Some(solved_coach_view()));
    assert_eq!(refused(&mut s, "i"), "the scenario is over");
    // A replay shows all texts of the coach, and changes nothing.
    let mut s = state(Some(sample_coach_view()));
    s.mode = DashboardMode::Replay(Box::default());
    for key in ["i", "A"] {
        assert_eq!(refused(&mut s, key), "not available in a replay", "{key}");
    }
    press(&mut s, "C");
    assert!(matches!(s.overlay, Some(Overlay::Coach { .. })));
}

#[test]
fn only_enter_runs_the_selected_action() {
    let mut s = state(Some(sample_coach_view()));
    assert_eq!(press(&mut s, "i"), [Effect::Lab(LabRequest::Hint)]);
    assert_eq!(press(&mut s, "A"), []);
    assert_eq!(press(&mut s, "A"), [], "the key that opened it closes it");
    assert!(s.overlay.is_none());
    assert_eq!(press(&mut s, "A enter"), [run(0)]);
    assert!(s.overlay.is_none());
    assert_eq!(press(&mut s, "A j enter"), [run(1)]);
    assert_eq!(press(&mut s, "A 2"), [], "a digit chooses");
    assert_eq!(press(&mut s, "enter"), [run(1)]);
    assert_eq!(press(&mut s, "A 9 enter"), [run(0)], "there is no ninth");
    assert_eq!(press(&mut s, "A G enter"), [Effect::Lab(LabRequest::Restart)]);
    assert_eq!(press(&mut s, "A j esc"), []);
    assert!(s.overlay.is_none());
    s.is_paste = true;
    assert_eq!(press(&mut s, "A enter"), [], "a paste does nothing");
}

/// The menu runs the entry that the user has read.
#[test]
fn lab_menu_runs_the_entry_that_was_selected() {
    let mut s = state(Some(sample_coach_view()));
    press(&mut s, "A 2");
    let mut now = sample_coach_view();
    now.choices.remove(0);
    update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(now.clone()))));
    assert_eq!(press(&mut s, "enter"), [run(1)], "it has another number now");
    press(&mut s, "A");
    now.choices.clear();
    update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(now))));
    assert_eq!(press(&mut s, "enter"), []);
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.text.contains("start m2 again")),
        "{:?}",
        s.toasts.current
    );
    let mut s = state(Some(CoachView { running_action: Some("starts m2".into()), ..sample_coach_view() }));
    assert_eq!(press(&mut s, "A enter"), []);
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.text == "another action is running: starts m2"),
        "{:?}",
        s.toasts.current
    );
    let mut s = state(Some(CoachView { choices: Vec::new(), ..solved_coach_view() }));
    assert_eq!(press(&mut s, "A enter"), [Effect::Lab(LabRequest::Restart)]);
}

#[test]
fn each_scenario_step_is_in_the_timeline_once() {
    let mut s =
        state(Some(CoachView { state: ScenarioState::Preparing("stops m2".into()), ..sample_coach_view() }));
    let mut feed = |says: CoachView| update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(says))));
    feed(sample_coach_view());
    feed(CoachView { hints_left: 1, ..sample_coach_view() });
    let second = CoachView { step: 2, task: "Bring it back.".into(), ..sample_coach_view() };
    feed(second.clone());
    let mut acted = second.clone();
    acted.changed.push(CoachEvent::from_action(test_time(), "you: start m2 again".into()));
    acted.changed.push(CoachEvent::from_change(test_time(), "m2 is ok (before: timeout)".into()));
    feed(acted.clone());
    feed(acted);
    feed(solved_coach_view());
    feed(solved_coach_view());
    let lines: Vec<_> = s.shown.events.iter().map(|e| e.line.clone()).collect();
    assert_eq!(
        lines,
        [
            "lab: hung-member has started",
            "lab: step 1 of 3 is done",
            "lab: you: start m2 again",
            "lab: mistake: m3 was restarted, which was well: the cluster stood without quorum for 2 s",
            "lab: solved"
        ]
    );
    assert!(s.overlay.is_none() && s.screen == Screen::Overview, "it opens nothing by itself");
    assert!(last_message(&mut s).0.starts_with("lab: solved"));
    update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(sample_coach_view()))));
    assert!(s.shown.events.back().unwrap().line.ends_with("has started"), "it was restarted");
    let lost = CoachView { state: ScenarioState::Lost("m2's data is gone".into()), ..sample_coach_view() };
    update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(lost))));
    assert_eq!(s.shown.events.back().unwrap().line, "lab: lost: m2's data is gone");
    assert!(last_message(&mut s).1);
}

/// Lets all messages pass. Returns the text of the last one, and whether it is an error.
fn last_message(s: &mut State) -> (String, bool) {
    let next = || {
        let (toast, until) = s.toasts.current.clone().zip(s.toasts.deadline())?;
        update(s, Message::Tick(until));
        Some((toast.text.clone(), toast.is_error()))
    };
    std::iter::from_fn(next).last().unwrap()
}

#[test]
fn coach_window_scrolls_and_closes() {
    let mut s = state(Some(sample_coach_view()));
    for keys in ["C", "C", "C", "esc"] {
        press(&mut s, keys);
    }
    assert!(s.overlay.is_none());
    press(&mut s, "C j j k");
    assert!(matches!(s.overlay, Some(Overlay::Coach { scroll: 1 })), "{:?}", s.overlay);
}
