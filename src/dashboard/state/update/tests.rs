//! Keys, pastes and views: single cases, and random input.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::{Background, DisplayStyle, SessionInfo};
use crate::dashboard::state::keymap::{ACTIONS, ActionId, action_of};
use crate::dashboard::state::list::{ListId, RowKey};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::panes::demo::DemoGuide;
use crate::dashboard::state::toast::Toast;
use crate::dashboard::state::{Key, Keymap, Screen};
use crate::model::cluster::event::EventKind;
use crate::model::metrics::Histogram;
use crate::model::{ClusterEvidence, Endpoint, MemberState};
use crate::recording::RecordingEntry;
use crate::testing::{healthy, sample_coach_view, solved_coach_view, test_time, with_state, with_time};

fn state() -> State {
    let look = DisplayStyle::default();
    let mut state = State::new(
        Arc::new(ClusterEvidence::empty(Timestamp::UNIX_EPOCH)),
        SessionInfo::default(),
        look,
        Keymap::default(),
        Duration::from_secs(1),
    );
    state.display.size = (120, 40);
    state
}

pub(in crate::dashboard::state) fn press(state: &mut State, keys: &str) -> Vec<Effect> {
    keys.split(' ').flat_map(|k| update(state, Message::Key(Key::parse(k).unwrap()))).collect()
}

pub(in crate::dashboard::state) fn state_with(evidence: ClusterEvidence) -> State {
    let mut s = state();
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
    s
}

#[test]
fn selection_stays_on_the_member_when_rows_move() {
    let mut s = state_with(healthy(3));
    press(&mut s, "j");
    let chosen = s.members().selected().unwrap().id;
    // The order of the members changes.
    let mut view = healthy(3);
    let mut new = view.members[0].clone();
    new.id = Some(crate::model::MemberId(99));
    new.name = "a0".into();
    view.members.insert(0, new);
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    assert_eq!(s.members().selected().unwrap().id, chosen);
}

#[test]
fn selection_moves_to_the_first_row_if_its_member_is_removed() {
    let mut s = state_with(healthy(3));
    press(&mut s, "G");
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(2)))));
    assert_eq!(s.members().position, 0);
}

#[test]
fn first_theme_after_auto_is_dark_unless_the_terminal_is_dark() {
    for (background, theme) in [
        (Background::Unknown, ThemeName::Dark),
        (Background::Light, ThemeName::Dark),
        (Background::Dark, ThemeName::Light),
    ] {
        let mut s = state();
        s.display.style = DisplayStyle { theme: ThemeName::Auto, background, ..DisplayStyle::default() };
        press(&mut s, "t");
        assert_eq!(s.display.style.theme, theme, "{background:?}");
    }
}

#[test]
fn forecast_in_the_demo_includes_the_delay_of_the_lab() {
    let stalls = |delay| {
        let mut s = state_with(healthy(3));
        s.session.demo = Some(DemoGuide::new(delay));
        press(&mut s, "D");
        let Some(Overlay::Plan(dialog)) = s.overlay else { panic!("{:?}", s.overlay) };
        dialog.plan.steps.iter().filter_map(|step| Some(step.forecast?.time)).collect::<Vec<_>>()
    };
    let delay = Duration::from_secs(3);
    assert_eq!(stalls(Some(delay)), [stalls(None)[0] + delay; 3]);
}

#[test]
fn step_for_a_dead_member_opens_the_menu_only_in_a_lab() {
    for (is_lab, action) in [(true, Some(ActionId::LabMenu)), (false, None)] {
        let mut s = state();
        s.session.lab = is_lab;
        let view = with_state(healthy(3), 1, MemberState::Refused, "nothing listens");
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        assert_eq!(action_of(&s.shown.findings()[0].next), action, "{:#?}", s.shown.findings());
    }
}

#[test]
fn paste_runs_no_command() {
    let mut s = state_with(healthy(3));
    assert_eq!(update(&mut s, Message::Paste("q\n:quit\n".into())), []);
    assert!(s.overlay.is_none());
    press(&mut s, ":");
    update(&mut s, Message::Paste("quit\n".into()));
    match &s.overlay {
        Some(Overlay::Palette { input, .. }) => assert_eq!(input.value(), "quit"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn palette_runs_the_selected_action() {
    let mut s = state_with(healthy(3));
    press(&mut s, ": l o a d enter");
    assert_eq!((s.screen, s.overlay.is_none()), (Screen::Load, true));
    assert_eq!(press(&mut s, ": q u i t enter"), [Effect::Quit]);
}

#[test]
fn palette_opens_a_member_by_its_name() {
    let mut s = state_with(healthy(3));
    press(&mut s, "/ m 3 enter : m 2 enter");
    assert_eq!((s.screen, s.members().position, s.overlay.is_none()), (Screen::Members, 1, true));
    // A live cluster has no recording to seek in.
    press(&mut s, ": 1 4 : 0 0 enter");
    assert!(s.toasts.current.as_ref().is_some_and(Toast::is_error), "{:?}", s.toasts.current);
    // An unknown name keeps the text.
    press(&mut s, ": x y z z y enter");
    assert!(matches!(&s.overlay, Some(Overlay::Palette { .. })), "{:?}", s.overlay);
}

#[test]
fn q_is_text_in_an_input_and_ctrl_c_always_quits() {
    let mut s = state_with(healthy(3));
    assert_eq!(press(&mut s, "/ q"), []);
    assert_eq!(s.filter(), "q");
    assert_eq!(press(&mut s, "ctrl-c"), [Effect::Quit]);
}

#[test]
fn filter_hides_rows_and_esc_shows_them() {
    let mut s = state_with(healthy(3));
    press(&mut s, "/ m 2 enter");
    assert_eq!(s.members().rows.len(), 1);
    press(&mut s, "esc");
    assert_eq!(s.members().rows.len(), 3);
}

#[test]
fn paused_display_does_not_change_and_events_are_still_collected() {
    let mut s = state_with(healthy(3));
    press(&mut s, "p");
    let mut down = with_state(healthy(3), 1, MemberState::Refused, "nothing listens on port 2379");
    down.at = down.at.checked_add(Duration::from_secs(1)).unwrap();
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(down.clone()))));
    assert!(matches!(s.mode, DashboardMode::Paused { .. }));
    assert_eq!(s.new_event_count(), 2, "the verdict and the member");
    assert_eq!(s.shown.evidence().members[1].state, MemberState::Ok);
    let known = s.newest().events.clone();
    assert!(known.iter().any(|e| e.line.contains("m2 refuses connections")), "{known:?}");
    press(&mut s, "4");
    assert!(s.log_rows().total > 0);
    assert!(
        !s.log_rows().rows.iter().any(|e| e.text.contains("m2 refuses connections")),
        "one moment on screen"
    );
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(down))));
    let known = &s.newest().events;
    assert_eq!(known.iter().filter(|e| e.line.contains("m2 refuses connections")).count(), 1);
    press(&mut s, "p");
    assert_eq!(s.shown.evidence().members[1].state, MemberState::Refused);
}

#[test]
fn each_change_is_in_the_timeline_once() {
    let mut s = state_with(healthy(3));
    update(
        &mut s,
        Message::Recorded(RecordingEntry::View(Arc::new(with_state(
            healthy(3),
            2,
            MemberState::Hung,
            "accepts TCP, no response for 2 s",
        )))),
    );
    update(
        &mut s,
        Message::Recorded(RecordingEntry::View(Arc::new(with_state(
            healthy(3),
            2,
            MemberState::Hung,
            "accepts TCP, no response for 3 s",
        )))),
    );
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
    let lines: Vec<_> = s.shown.events.iter().map(|e| e.line.clone()).collect();
    assert_eq!(lines.iter().filter(|l| l.contains("m3 does not respond")).count(), 1, "{lines:?}");
    assert!(lines.iter().any(|l| l.contains("m3 is ok (before: timeout)")), "{lines:?}");
}

#[test]
fn member_with_a_finding_about_its_disk_does_not_flap_in_the_timeline() {
    let mut s = state();
    for second in 0..100_u64 {
        let mut view = with_time(healthy(3), test_time() + Duration::from_secs(second));
        let now = view.at;
        for (i, m) in view.members.iter_mut().enumerate() {
            let count = second * 10;
            let fast = if i == 1 { 0 } else { count };
            m.metrics_at = Some(now);
            m.metrics_mut().wal_fsync =
                Some(Histogram { buckets: vec![(0.004, fast), (2.0, count), (f64::INFINITY, count)] });
        }
        match second {
            60 | 70 | 80 => view.members[1].state = MemberState::Slow,
            75 => view.members[2].state = MemberState::Slow,
            99 => view.members[1].state = MemberState::Hung,
            _ => {}
        }
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    }
    let changes = s.shown.events.iter().filter(|event| event.kind == EventKind::Member);
    let seconds: Vec<_> = changes.map(|event| event.at.duration_since(test_time()).as_secs()).collect();
    assert_eq!(seconds, [75, 76, 99], "{:#?}", s.shown.events);
}

#[test]
fn poll_interval_stops_at_its_limits_with_a_message() {
    let mut s = state_with(healthy(1));
    assert_eq!(press(&mut s, "+"), [Effect::SetInterval(Duration::from_millis(500))]);
    press(&mut s, "+");
    assert_eq!(press(&mut s, "+"), []);
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.is_error() && t.text.contains("250 ms")),
        "{:?}",
        s.toasts.current
    );
}

#[test]
fn small_ping_changes_are_not_drawn() {
    let mut s = state_with(healthy(1));
    let mut second = 0;
    let mut feed = |s: &mut State, count: i64, micros: u64| {
        for _ in 0..count {
            second += 1;
            let mut view = healthy(1);
            view.at = view.at.checked_add(jiff::SignedDuration::from_secs(second)).unwrap();
            view.members[0].status_at = Some(view.at);
            view.members[0].latency = Some(Duration::from_micros(micros));
            update(s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        }
    };
    feed(&mut s, 9, 1_200);
    let shown = s.shown.ping(&s.shown.evidence().members[0]);
    feed(&mut s, 9, 1_400);
    assert_eq!(s.shown.ping(&s.shown.evidence().members[0]), shown, "noise");
    feed(&mut s, 2, 40_000);
    assert_eq!(s.shown.ping(&s.shown.evidence().members[0]), shown, "two slow answers");
    feed(&mut s, 9, 40_000);
    assert_eq!(s.shown.ping(&s.shown.evidence().members[0]), Some(Duration::from_millis(40)), "news");
    feed(&mut s, 9, 300);
    assert_eq!(
        s.shown.ping(&s.shown.evidence().members[0]),
        Some(Duration::from_micros(300)),
        "and back, however small"
    );
}

/// A finding that comes and goes at its threshold gives one event.
#[test]
fn new_and_resolved_findings_are_in_the_timeline() {
    let mut s = state_with(healthy(3));
    let at = |s: &mut State, second: i64, lag: u64| {
        let mut view = healthy(3);
        view.at = view.at.checked_add(jiff::SignedDuration::from_secs(second)).unwrap();
        view.members[1].lag = Some(lag);
        view.members[1].status_at = Some(view.at);
        update(s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        s.shown
            .events
            .iter()
            .filter(|e| e.kind == EventKind::Finding)
            .map(|e| e.line.clone())
            .collect::<Vec<_>>()
    };
    assert!(at(&mut s, 1, 0).is_empty(), "what was there from the start did not come");
    at(&mut s, 20, 5_000);
    assert!(at(&mut s, 21, 5_000).is_empty(), "it may be over in a moment");
    assert_eq!(at(&mut s, 31, 5_000), ["the lag is 5,000 entries on m2"]);
    at(&mut s, 32, 0);
    at(&mut s, 33, 5_000);
    assert_eq!(at(&mut s, 40, 0).len(), 1, "at the threshold");
    assert_eq!(*at(&mut s, 52, 0).last().unwrap(), "ended: the lag was up to 5,000 entries on m2");
}

#[test]
fn finding_that_changes_the_verdict_is_one_event() {
    let mut view = crate::testing::cluster_without_findings(3);
    let mut s = state_with(view.clone());
    view.members[1].lag = Some(50_000);
    for _ in 0..4 {
        view.at += Duration::from_secs(10);
        view.members[1].status_at = Some(view.at);
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view.clone()))));
    }
    let of_lag = s.shown.events.iter().filter(|e| e.line.contains("lag"));
    let events: Vec<_> = of_lag.map(|e| (e.line.to_string(), e.member_id(), e.severity.as_str())).collect();
    assert_eq!(
        events,
        [("CRITICAL: the lag is 50,000 entries on m2".into(), view.members[1].id, "critical")]
    );
}

#[test]
fn only_quit_works_below_the_minimum_size() {
    let mut s = state_with(healthy(3));
    update(&mut s, Message::Resize(30, 8));
    assert!(press(&mut s, "? : /").is_empty() && s.overlay.is_none() && !s.lists.is_editing);
    assert_eq!(press(&mut s, "q"), [Effect::Quit]);
    // While an operation runs, the question appears and can be answered.
    let mut s = operation::tests::confirmed();
    update(&mut s, Message::Resize(30, 8));
    assert_eq!(press(&mut s, "q"), []);
    assert_eq!(press(&mut s, "x"), [Effect::StopOperation]);
}

fn any_msg() -> impl Strategy<Value = Message> {
    let keys: Vec<Key> = ACTIONS.iter().flat_map(|a| a.keys).map(|k| Key::parse(k).unwrap()).collect();
    prop_oneof![
        proptest::sample::select(keys).prop_map(Message::Key),
        any::<char>().prop_map(|c| Message::Key(Key::plain(KeyCode::Char(c)))),
        ".{0,9}".prop_map(Message::Paste),
        (0_u16..300, 0_u16..90).prop_map(|(w, h)| Message::Resize(w, h)),
        (0_usize..6).prop_map(|n| Message::Recorded(RecordingEntry::View(Arc::new(healthy(n))))),
        any::<i16>().prop_map(Message::Wheel),
        proptest::sample::select(vec![sample_coach_view(), solved_coach_view()])
            .prop_map(|says| Message::Recorded(RecordingEntry::Coach(Box::new(says)))),
    ]
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(32))]
    #[test]
    fn any_sequence_of_messages_keeps_the_state_valid(story in proptest::collection::vec(any_msg(), 0..60)) {
        let mut s = state();
        for msg in story {
            update(&mut s, msg);
        }
        s.display.size = (80, 24);
        press(&mut s, "esc esc esc esc");
        prop_assert!(s.overlay.is_none() && !s.lists.is_editing);
        prop_assert_eq!(s.screen, Screen::Overview);
    }
}

#[test]
fn endpoint_without_a_member_can_be_selected() {
    let mut view = healthy(1);
    view.members[0].id = None;
    view.members[0].endpoint = Endpoint::parse("a:1").ok();
    let mut s = state_with(view);
    press(&mut s, "j");
    assert!(matches!(s.lists.selected.get(&ListId::Members), Some(RowKey::Endpoint(_))));
}

#[test]
fn filter_of_another_list_does_not_select_a_member() {
    for screen in ["2", "3", "4", "6"] {
        let mut s = state_with(healthy(3));
        press(&mut s, "j");
        press(&mut s, screen);
        press(&mut s, "/ m 3 enter d");
        match &s.overlay {
            Some(Overlay::Plan(d)) => assert_eq!(d.plan.title, "Defragmentation of m2", "screen {screen}"),
            other => panic!("screen {screen}: {other:?}, {:?}", s.toasts.current),
        }
    }
}

#[test]
fn entry_of_a_filtered_log_can_be_copied() {
    let mut s = state_with(healthy(3));
    let effects = press(&mut s, "4 / f o u n d enter y");
    assert!(matches!(&effects[..], [Effect::Copy(line)] if line.contains("found 3 members")), "{effects:?}");
    press(&mut s, "/ x y z enter");
    s.toasts.current = None;
    assert!(press(&mut s, "y").is_empty() && s.toasts.current.is_some(), "it says that there is nothing");
}

#[test]
fn member_that_fails_twice_within_seconds_has_each_change_as_an_event() {
    let mut state = state_with(healthy(3));
    let down = with_state(healthy(3), 2, MemberState::Refused, "why");
    for view in [down.clone(), healthy(3), down, healthy(3)] {
        update(&mut state, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    }
    assert_eq!(state.shown.events.iter().filter(|event| event.kind == EventKind::Member).count(), 4);
}
