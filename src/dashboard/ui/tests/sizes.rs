//! Every screen and every window at every size, with as much data as possible.

use super::*;
use crate::dashboard::state::ActionId;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::screen::SCREENS;
use crate::ops::journal::operation::Operation;
use crate::ops::journal::{StepOutcome, StepStats};
use crate::ops::{OperationEvent, Progress};
use crate::recording::RecordingEntry;

const MAX_SIZE: (u16, u16) = (220, 70);

/// Seven members with some minutes of history, and names that are long, wide, hostile or missing.
/// Also findings, an alarm, a learner, a hung member and a full snapshot directory.
fn full(minutes: u64) -> State {
    let names = [
        "prod-eu-central-1a-control-plane-node-01.k8s.example.internal",
        "prod-eu-central-1a-control-plane-node-02.k8s.example.internal",
        "m3\u{1b}[2J\u{202e}evil",
        "日本のメンバー四号、とても長い名前",
        "",
        "m6",
        "prod-eu-central-1b-control-plane-node-07.k8s.example.internal",
    ];
    let mut s = latency::measured(names.len(), minutes, |view| {
        evidence::add_load(view);
        for (m, name) in view.members.iter_mut().zip(names) {
            m.name = name.into();
            let metrics = m.metrics_mut();
            metrics.keys = Some(u64::MAX);
            metrics.proposals_failed = Some(u64::MAX);
            metrics.leader_changes = Some(7);
            metrics.resident_memory = Some(Bytes(u64::MAX));
        }
        let hung = &mut view.members[1];
        hung.state = MemberState::Hung;
        hung.latency = None;
        hung.lag = None;
        hung.detail = Some("accepts TCP, no response for 4 s".into());
        let behind = &mut view.members[2];
        behind.lag = Some(5_000_000);
        let learner = &mut view.members[5];
        learner.role = Role::Learner;
        learner.learner = true;
        view.alarms = vec![Alarm { member: view.members[3].id.unwrap(), kind: AlarmKind::NoSpace }];
        view.members[3].alarms = vec![AlarmKind::NoSpace];
    });
    s.session.name = "a-cluster-with-a-long-name.prod.eu-central-1.example.internal".into();
    s.recording = Some("/var/lib/etcdtop/a.recording".into());
    snapshot_directory::fill(&mut s);
    s.add_notice("the password file can be read by everybody on this host");
    s
}

/// A rolling defragmentation in its second step.
fn operate(s: &mut State) {
    let operation = Operation::new(crate::testing::running_defrag().plan, s.shown.data_time);
    update(s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    let stats = StepStats { before: Some(Bytes(438 << 20)), after: Some(Bytes(9)), ..StepStats::default() };
    for event in [
        OperationEvent::StepStarted { step: 0, at: s.shown.data_time },
        OperationEvent::StepEnded { step: 0, end: StepOutcome::Done, stats },
        OperationEvent::StepStarted { step: 1, at: s.shown.data_time },
        OperationEvent::Waiting {
            step: 1,
            reason: "a member is hung, and its answer is waited for ".repeat(4).into(),
        },
    ] {
        update(s, Message::Recorded(RecordingEntry::Operation(event)));
    }
    update(s, Message::Recorded(RecordingEntry::Progress(Progress::Verifying)));
}

/// The corners of the range of sizes, and the usual size.
const EXTREME_SIZES: [(u16, u16); 6] =
    [(40, 12), (41, 13), (40, MAX_SIZE.1), (MAX_SIZE.0, 12), (80, 24), MAX_SIZE];

/// Every width with one height, and every height with one width.
/// A negative length depends on only one of them, so not all combinations are needed.
fn every_size() -> Vec<(u16, u16)> {
    let widths = (1..=MAX_SIZE.0).map(|w| (w, if w.is_multiple_of(2) { 24 } else { 45 }));
    let heights = (1..=MAX_SIZE.1).map(|h| (if h.is_multiple_of(2) { 80 } else { 120 }, h));
    widths.chain(heights).chain(EXTREME_SIZES).collect()
}

fn draw_at(sizes: &[(u16, u16)], what: &str, s: &mut State) {
    let mut buffer = Buffer::empty(Rect::new(0, 0, MAX_SIZE.0, MAX_SIZE.1));
    for &size in sizes {
        s.display.size = size;
        let drawn = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let layout = draw(s, Rect::new(0, 0, size.0, size.1), &mut buffer);
            s.set_frame(layout);
        }));
        assert!(drawn.is_ok(), "{what} cannot be drawn at {size:?}");
    }
}

#[test]
#[ignore = "make test-all: slow"]
fn screens_are_drawn_at_any_size() {
    let mut s = full(10);
    operate(&mut s);
    for coach in [None, Some(Box::new(crate::testing::sample_coach_view()))] {
        let coached = coach.is_some();
        s.shown.coach = coach;
        for &screen in SCREENS {
            s.display.size = (80, 24);
            let key = s.keymap.first(ActionId::Show(screen));
            press(&mut s, &key);
            assert_eq!(s.screen, screen);
            draw_at(&every_size(), &format!("{screen:?}, coached: {coached}"), &mut s);
        }
    }
    for _ in 0..s.shown.findings().len() {
        s.display.size = (80, 24);
        press(&mut s, "f z");
        for (width, height) in [(40, 12), (49, 13), (80, 24), MAX_SIZE] {
            super::text(&mut s, width, height);
        }
    }
    press(&mut s, "esc");
    for (what, keys) in [
        ("a member", "2 enter"),
        ("an operation", "4 enter"),
        ("a line", "4 g j enter"),
        ("the menu of the lab", "A"),
        ("the coach", "esc C"),
        ("a filter", "esc / a b c"),
    ] {
        s.display.size = (80, 24);
        press(&mut s, keys);
        draw_at(&every_size(), what, &mut s);
    }
}

#[test]
fn footer_names_each_screen_in_80_columns() {
    let mut s = state(&[healthy(3)]);
    let shown = text(&mut s, 80, 24);
    for &screen in SCREENS {
        let name = format!(" {} {screen:?}", s.keymap.first(ActionId::Show(screen)));
        assert!(shown.contains(&name), "no room for{name}:\n{shown}");
    }
}

#[test]
fn overlays_replay_and_fleet_are_drawn_at_extreme_sizes() {
    draw_overlays(full(1), &EXTREME_SIZES);
    draw_replay_and_fleet(&EXTREME_SIZES);
}

#[test]
#[ignore = "make test-all: slow"]
fn overlays_replay_and_fleet_are_drawn_at_any_size() {
    draw_overlays(full(10), &every_size());
    draw_replay_and_fleet(&every_size());
}

fn draw_overlays(mut s: State, sizes: &[(u16, u16)]) {
    // A screen that is drawn fast.
    press(&mut s, "4");
    for keys in ["?", ":", "e", "P", "D", "c", "s", "R", "D f1", "H"] {
        s.display.size = (80, 24);
        press(&mut s, keys);
        assert!(s.overlay.is_some(), "{keys}: {:?}", s.toasts.current);
        draw_at(sizes, keys, &mut s);
        s.overlay = None;
    }
    operate(&mut s);
    s.display.size = (80, 24);
    press(&mut s, "q");
    assert!(matches!(s.overlay, Some(Overlay::ConfirmQuit)));
    draw_at(sizes, "the question whether to leave", &mut s);
    s.overlay = None;
    s.display.size = (80, 24);
    press(&mut s, "6");
    snapshot_directory::open(&mut s);
    draw_at(sizes, "an open snapshot", &mut s);
}

fn draw_replay_and_fleet(sizes: &[(u16, u16)]) {
    let mut s = replay::at(64);
    for keys in ["1", ": 5 0 %"] {
        s.display.size = (80, 24);
        press(&mut s, keys);
        draw_at(sizes, &format!("{keys} of a replay"), &mut s);
    }
    let mut s = fleet::fleet(crate::testing::contexts());
    for keys in ["j", "?", "esc :", "esc / e"] {
        s.display.size = (80, 24);
        press(&mut s, keys);
        draw_at(sizes, &format!("{keys} of the fleet"), &mut s);
    }
}
