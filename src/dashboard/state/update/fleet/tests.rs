//! Selection, opening, and reasons for refusals in the fleet.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::panes::fleet::{Fleet, FleetAccess};
use crate::dashboard::state::{Key, Keymap, Message, Screen, update};
use crate::model::{ClusterEvidence, MemberState};
use crate::recording::RecordingEntry;
use crate::testing::{cluster_without_findings, context, contexts, test_time, with_state};

fn blank() -> State {
    let look = DisplayStyle::default();
    let view = Arc::new(ClusterEvidence::empty(test_time()));
    State::new(view, SessionInfo::default(), look, Keymap::default(), Duration::from_secs(1))
}

fn fleet(rows: Vec<ContextRow>) -> State {
    let mut state = blank();
    state.mode = DashboardMode::Fleet(Box::new(Fleet::new("/c/config.toml".into(), rows)));
    state.screen = Screen::Fleet;
    state
}

fn press(state: &mut State, keys: &str) -> Vec<Effect> {
    keys.split(' ').flat_map(|key| update(state, Message::Key(Key::parse(key).unwrap()))).collect()
}

fn selected(state: &State) -> &str {
    state.contexts().selected().map_or("", |r| r.context.as_str())
}

#[test]
fn selection_stays_on_the_context_when_rows_move() {
    let mut s = fleet(vec![
        context("a", &cluster_without_findings(3)),
        context("b", &cluster_without_findings(3)),
        context("c", &cluster_without_findings(3)),
    ]);
    press(&mut s, "j");
    assert_eq!(selected(&s), "b");
    let hung = with_state(cluster_without_findings(3), 1, MemberState::Hung, "accepts TCP");
    update(&mut s, Message::Fleet(vec![context("c", &hung)]));
    let order: Vec<_> = s.all_contexts().iter().map(|r| r.context.clone()).collect();
    assert_eq!((order.join(" ").as_str(), selected(&s)), ("c a b", "b"));
    assert_eq!(press(&mut s, "enter"), [Effect::OpenContext("b".into())]);
    press(&mut s, "g");
    assert_eq!(selected(&s), "c");
    press(&mut s, "G k");
    assert_eq!(selected(&s), "a");
}

#[test]
fn clusters_are_sorted_by_name_quota_and_size() {
    let mut s = fleet(contexts());
    press(&mut s, "j");
    let chosen = selected(&s).to_owned();
    let rows = |s: &State| s.contexts().rows.into_iter().cloned().collect::<Vec<_>>();
    let db = |r: &ContextRow| r.summary.as_ref().ok().and_then(|t| t.db);
    let worst_first = rows(&s);
    press(&mut s, "S");
    assert!(rows(&s).is_sorted_by_key(|r| r.context.clone()));
    press(&mut s, "S");
    assert_eq!(rows(&s)[0].context, "monitoring", "its db is larger than its quota");
    press(&mut s, "S");
    assert!(rows(&s).is_sorted_by(|a, b| db(a) >= db(b)));
    press(&mut s, "S");
    assert_eq!((rows(&s), selected(&s)), (worst_first, chosen.as_str()));
}

#[test]
fn no_context_is_selected_before_all_have_responded() {
    let mut s = fleet(vec![crate::testing::new_context("a"), context("b", &cluster_without_findings(3))]);
    assert_eq!(selected(&s), "a");
    let hung = with_state(cluster_without_findings(3), 1, MemberState::Hung, "accepts TCP");
    update(&mut s, Message::Fleet(vec![context("b", &hung)]));
    assert_eq!(selected(&s), "b", "the worst so far");
    update(&mut s, Message::Fleet(vec![context("a", &cluster_without_findings(3))]));
    let gone = with_state(cluster_without_findings(1), 0, MemberState::Refused, "nothing listens");
    update(&mut s, Message::Fleet(vec![context("a", &gone)]));
    assert_eq!(selected(&s), "b", "the mark does not move under the hand");
}

#[test]
fn filter_matches_names_verdicts_and_reasons() {
    let mut s = fleet(contexts());
    for (typed, found) in [("staging", "staging"), ("no response for 4", "staging"), ("3.5.17", "legacy")] {
        press(&mut s, "/");
        update(&mut s, Message::Paste(typed.into()));
        press(&mut s, "enter");
        assert_eq!(selected(&s), found, "{typed}");
        assert_eq!(s.contexts().rows.len(), 1, "{typed}");
        press(&mut s, "esc");
        assert_eq!(s.filter(), "");
    }
    // Without a match, Enter opens nothing.
    press(&mut s, "/ z z z enter");
    assert_eq!(press(&mut s, "enter"), []);
    assert!(s.toasts.current.as_ref().unwrap().text.contains("nothing is selected"));
}

#[test]
fn context_with_a_config_error_shows_it_and_does_not_open() {
    let mut s =
        fleet(vec![ContextRow { context: "a".into(), summary: Err("cacert /x: no such file".into()) }]);
    assert_eq!(press(&mut s, "enter"), []);
    assert!(s.toasts.current.as_ref().unwrap().text.contains("no such file"));
}

#[test]
fn changes_are_disabled_in_the_fleet() {
    let mut s = fleet(contexts());
    for key in "c d D s a L R o x H P v w p n 1 2 7 tab A i".split(' ') {
        assert!(press(&mut s, key).is_empty(), "{key}");
        assert!(s.overlay.is_none() && s.screen == Screen::Fleet, "{key}");
        assert!(s.toasts.current.take().is_some_and(|t| t.is_error()), "{key} says why");
    }
    assert_eq!(press(&mut s, "r")[0], Effect::PollNow);
    assert_eq!(press(&mut s, "-"), [Effect::SetInterval(Duration::from_secs(2))]);
    assert!(
        matches!(press(&mut s, "y").as_slice(), [Effect::Copy(text)] if text.starts_with("edge-17 UNREACHABLE"))
    );
    press(&mut s, "?");
    assert!(matches!(s.overlay, Some(Overlay::Help { .. })));
    press(&mut s, "esc");
    assert_eq!(press(&mut s, "q"), [Effect::Quit]);
}

#[test]
fn key_to_the_fleet_shows_why_it_is_disabled() {
    let mut s = blank();
    for (way, words) in [
        (FleetAccess::Unavailable, "--all-contexts"),
        (FleetAccess::NoContexts, "no contexts"),
        (FleetAccess::OneCluster, "selects this cluster"),
    ] {
        s.session.fleet_access = way;
        assert_eq!(press(&mut s, "0"), []);
        assert!(s.toasts.current.as_ref().unwrap().text.contains(words), "{:?}", s.toasts.current);
        // Esc does nothing.
        assert_eq!(press(&mut s, "esc"), []);
    }
    s.session.fleet_access = FleetAccess::Available;
    assert_eq!(press(&mut s, "0"), [Effect::Fleet]);
    assert_eq!(press(&mut s, ": f l e e t enter"), [Effect::Fleet]);
    assert!(press(&mut s, "esc").is_empty(), "it was not opened from there");
    s.session.fleet_access = FleetAccess::OpenedFromFleet;
    assert_eq!(press(&mut s, "esc"), [Effect::Fleet]);
    // Esc closes the filter first, then the screen, then the cluster.
    press(&mut s, "3 / x enter");
    assert!(press(&mut s, "esc esc").is_empty() && s.screen == Screen::Overview);
    assert_eq!(press(&mut s, "esc"), [Effect::Fleet]);
}

#[test]
fn fleet_does_not_open_during_an_operation_or_a_recording() {
    let mut s = blank();
    s.session.fleet_access = FleetAccess::OpenedFromFleet;
    s.recording = Some("/r".into());
    assert_eq!(press(&mut s, "0 esc"), []);
    assert!(s.toasts.current.as_ref().unwrap().text.contains("stop the recording first"));
    s.recording = None;
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(cluster_without_findings(3)))));
    press(&mut s, "D");
    let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no dialog") };
    let clock = s.shown.data_time;
    let operation = crate::ops::journal::operation::Operation::new(dialog.plan.clone(), clock);
    update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    assert_eq!(press(&mut s, "0 esc"), []);
    assert!(s.toasts.current.as_ref().unwrap().text.contains("an operation runs"));
}

#[test]
fn age_is_redrawn_only_for_late_responses() {
    let mut s = fleet(vec![context("a", &cluster_without_findings(3))]);
    assert_eq!(crate::dashboard::state::update::next_deadline(&s), None, "an answer that came just now");
    update(&mut s, Message::Tick(test_time().checked_add(Duration::from_secs(9)).unwrap()));
    assert!(crate::dashboard::state::update::next_deadline(&s).is_some());
}
