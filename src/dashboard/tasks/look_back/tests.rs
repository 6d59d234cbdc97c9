//! Looks back on a live dashboard: each key, and what happens meanwhile.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::*;
use crate::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{Effect, Key, Keymap, Screen, update};
use crate::dashboard::tasks::session_recorder::SessionRecorder;
use crate::dashboard::ui;
use crate::model::{Bytes, ClusterEvidence, MemberState};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::recording::RecordingEntry;
use crate::snapshot::DirectorySpace;
use crate::testing::{healthy, listing, running_defrag, test_time, with_state, with_time};

/// A dashboard with its recorder, without a cluster.
struct Dashboard {
    state: State,
    recorder: SessionRecorder,
    look_back: LookBack,
    runtime: tokio::runtime::Runtime,
    /// On the clock of the host.
    now: Timestamp,
    effects: Vec<Effect>,
}

impl Dashboard {
    fn new() -> Self {
        let view = Arc::new(ClusterEvidence::empty(test_time()));
        let (session, style) = (SessionInfo::default(), DisplayStyle::default());
        let mut state = State::new(view, session, style, Keymap::default(), Duration::from_secs(1));
        state.display.zone = jiff::tz::TimeZone::UTC;
        state.display.size = (120, 40);
        Self {
            state,
            recorder: SessionRecorder::new(None),
            look_back: LookBack::default(),
            runtime: tokio::runtime::Builder::new_current_thread().build().unwrap(),
            now: test_time(),
            effects: Vec::new(),
        }
    }

    fn send(&mut self, message: Message) {
        self.recorder.record_messages(&self.state, std::slice::from_ref(&message));
        for effect in update(&mut self.state, message) {
            self.recorder.record_action(&self.state, &effect);
            if let Effect::Seek(to) = effect {
                if let Some(message) = self.look_back.seek(to, self.recorder.recent(), &self.state) {
                    update(&mut self.state, message);
                }
                while self.state.mode.replay().is_some_and(|r| r.seeking.is_some()) {
                    for message in self.runtime.block_on(self.look_back.next(&self.state)) {
                        update(&mut self.state, message);
                    }
                }
            } else {
                self.effects.push(effect);
            }
        }
        self.look_back.close_unused(&self.state);
    }

    fn record(&mut self, entry: RecordingEntry) {
        self.send(Message::Recorded(entry));
    }

    /// Polls this view every 5 s, with a write each time.
    fn poll(&mut self, seconds: i64, evidence: &ClusterEvidence) {
        for _ in 0..seconds / 5 {
            self.now = self.now.checked_add(SignedDuration::from_secs(5)).unwrap();
            let mut evidence = with_time(evidence.clone(), self.now);
            let since_start = self.now.duration_since(test_time()).as_secs().unsigned_abs();
            for m in evidence.members.iter_mut().filter(|m| m.state.is_responding()) {
                m.status_at = Some(self.now);
                m.status.as_mut().unwrap().raft_index.0 += since_start;
            }
            self.send(Message::Tick(self.now));
            self.record(RecordingEntry::View(Arc::new(evidence)));
        }
    }

    fn press(&mut self, keys: &str) {
        keys.split(' ').for_each(|key| self.send(Message::Key(Key::parse(key).unwrap())));
    }

    /// Types a time, in seconds since the start.
    fn go_to(&mut self, second: i64) {
        let time = format!("8:{:02}:{:02}", second / 60, second % 60);
        let keys: Vec<_> = time.chars().map(String::from).collect();
        self.press(&format!(": {} enter", keys.join(" ")));
    }

    /// The time on screen, in seconds since the start.
    fn shown(&self) -> i64 {
        self.state.shown.evidence().at.duration_since(test_time()).as_secs()
    }

    /// Draws a frame, and returns the first row that contains this text.
    fn row_with(&mut self, wanted: &str) -> Option<(u16, Vec<char>)> {
        let mut buffer = Buffer::empty(Rect::new(0, 0, 120, 40));
        let layout = ui::draw(&self.state, buffer.area, &mut buffer);
        self.state.set_frame(layout);
        let mut rows = (0..40).map(|y| (y, (0..120).map(|x| buffer[(x, y)].symbol()).collect::<String>()));
        rows.find(|(_, row)| row.contains(wanted)).map(|(y, row)| (y, row.chars().collect()))
    }

    /// All screens, without what only an earlier time has.
    fn screens(&self) -> Vec<Buffer> {
        let mut state = self.state.clone();
        state.mode = DashboardMode::Live;
        state.toasts.current = None;
        let screens = crate::dashboard::state::screen::SCREENS.iter().map(|&screen| {
            state.screen = screen;
            let mut buffer = Buffer::empty(Rect::new(0, 0, 120, 40));
            ui::draw(&state, buffer.area, &mut buffer);
            buffer
        });
        screens.collect()
    }
}

fn hung() -> ClusterEvidence {
    with_state(healthy(3), 1, MemberState::Hung, "accepts TCP, no response for 2 s")
}

/// m2 hangs from 305 to 400 s, and 600 s are recorded.
fn after_incident() -> Dashboard {
    let mut d = Dashboard::new();
    d.poll(300, &healthy(3));
    let mut incident = hung();
    incident.members[1].since = d.now;
    d.poll(100, &incident);
    d.poll(200, &healthy(3));
    d
}

/// m2 hangs from 55 to 70 s, and 100 s are recorded.
fn after_short_incident() -> Dashboard {
    let mut d = without_incident(50);
    d.poll(20, &hung());
    d.poll(30, &healthy(3));
    d
}

fn without_incident(seconds: i64) -> Dashboard {
    let mut d = Dashboard::new();
    d.poll(seconds, &healthy(3));
    d
}

#[test]
fn each_key_shows_its_time() {
    let mut d = after_incident();
    for (keys, shown) in [
        (",", 590),
        (",", 580),
        (".", 590),
        ("<", 530),
        ("<", 470),
        (">", 530),
        ("[", 405),
        ("[", 305),
        ("]", 405),
        (": - 1 0 0 enter", 305),
        (": 8 : 0 1 enter", 60),
        (": 0 % enter", 5),
    ] {
        d.press(keys);
        assert_eq!(d.shown(), shown, "{keys}");
        assert!(d.state.mode.can_return_to_live(), "{keys}");
    }
    d.press("space");
    assert_eq!(d.shown(), 600);
    assert!(matches!(d.state.mode, DashboardMode::Live));
    assert!(d.look_back.opened.is_none(), "its memory is free");
}

#[test]
fn newest_time_is_live_also_after_a_step_forward() {
    let mut d = without_incident(30);
    for keys in [", .", ", >", ", ] ] ] ]", "p space", "p p", ", p", ", esc", "p .", ": + 5 m enter"] {
        d.press(keys);
        assert_eq!((d.shown(), d.state.mode.can_return_to_live()), (30, false), "{keys}");
    }
    d.press(": 9 : 0 0 enter");
    assert!(d.state.toasts.current.as_ref().unwrap().text.contains("9:00"), "{:?}", d.state.toasts.current);
    assert!(!d.state.mode.can_return_to_live());
}

#[test]
fn screens_of_an_earlier_time_are_those_that_were_live() {
    let mut d = Dashboard::new();
    // The selection does not depend on the time on screen, and the incident would move it.
    d.poll(5, &healthy(3));
    d.press("j");
    let mut live = Vec::new();
    for (seconds, view) in [(195, healthy(3)), (5, hung()), (95, hung()), (100, healthy(3))] {
        d.poll(seconds, &view);
        live.push((d.shown(), d.screens()));
    }
    d.poll(60, &healthy(3));
    for (at, screens) in live.iter().rev() {
        d.go_to(*at);
        assert_eq!(d.shown(), *at);
        for (now, then) in d.screens().iter().zip(screens) {
            assert_eq!(now, then, "at {at} s");
        }
    }
}

#[test]
fn polls_and_operations_go_on_while_an_earlier_time_is_shown() {
    let mut d = without_incident(100);
    d.press("<");
    d.poll(5, &healthy(3));
    d.record(RecordingEntry::Started(Box::new(running_defrag())));
    d.poll(25, &hung());
    assert_eq!(d.shown(), 40);
    assert!(d.state.shown.operations.operation.is_none());
    assert!(d.state.new_event_count() > 0);
    // The time that was live is in the past now.
    d.press(">");
    assert_eq!(d.shown(), 100);
    assert!(d.state.shown.operations.operation.is_none());
    d.press(". .");
    assert_eq!(d.shown(), 120);
    assert!(d.state.shown.operations.running().is_some());
    d.record(RecordingEntry::Operation(OperationEvent::Ended(OperationOutcome::Done)));
    assert!(d.state.shown.operations.running().is_some(), "at that time it ran");
    assert!(d.state.toasts.current.is_some(), "the result is visible at any time");
    d.press("space");
    assert!(d.state.shown.operations.operation.is_some() && d.state.shown.operations.running().is_none());
    assert_eq!(d.shown(), 130);
}

#[test]
fn changes_are_blocked_at_an_earlier_time_and_a_running_operation_can_be_stopped() {
    let mut d = without_incident(100);
    d.press("<");
    for key in ["c", "D", "s", "R", "L", "H", "a"] {
        d.press(key);
        assert!(d.state.overlay.is_none(), "{key}");
        let text = &d.state.toasts.current.as_ref().unwrap().text;
        assert!(text.contains("earlier time") && text.contains("space"), "{key}: {text}");
    }
    d.press("space c");
    assert!(matches!(d.state.overlay, Some(Overlay::Plan(_))));
    d.press("esc");
    d.record(RecordingEntry::Started(Box::new(running_defrag())));
    d.press("< x");
    assert!(!d.state.mode.can_return_to_live() && d.effects.contains(&Effect::StopOperation));
    d.press("< q");
    assert!(matches!(d.state.overlay, Some(Overlay::ConfirmQuit)) && !d.state.mode.can_return_to_live());
}

#[test]
fn time_before_the_clock_was_set_can_be_shown() {
    for hours in [2, -2] {
        let mut d = Dashboard::new();
        d.poll(100, &healthy(3));
        let by = SignedDuration::from_hours(hours);
        d.now = d.now.checked_add(by).unwrap();
        d.send(Message::Tick(d.now));
        d.send(Message::ClockSet(by));
        d.poll(50, &hung());
        d.press("<");
        assert_eq!(d.shown(), 90, "{hours}");
        assert_eq!(d.state.shown.evidence().healthy_count(), 3);
        d.press("> ,");
        assert_eq!(d.shown(), 140 + by.as_secs(), "{hours}");
        d.press("space");
        assert_eq!(d.shown(), 150 + by.as_secs(), "{hours}");
    }
}

#[test]
fn member_that_was_added_later_is_not_shown() {
    let mut d = Dashboard::new();
    d.poll(100, &healthy(3));
    d.press("<");
    d.poll(5, &healthy(4));
    assert_eq!(d.state.shown.evidence().members.len(), 3);
    d.press("> .");
    assert_eq!((d.shown(), d.state.shown.evidence().members.len()), (105, 4));
    d.press("G ,");
    assert_eq!(d.state.members().position, 0, "the selected member did not exist yet");
    d.press("space");
    assert_eq!(d.state.members().position, 3);
}

/// Otherwise a long listing on a busy disk would leave memory for a few minutes only.
#[test]
fn listing_is_recorded_again_only_if_the_screen_changes() {
    let mut d = without_incident(10);
    let records = |d: &Dashboard| d.recorder.recent().open().unwrap().records().len();
    let before = records(&d);
    for (free, added) in [(9 << 30, 1), ((9 << 30) + 4_096, 1), (8 << 30, 2)] {
        d.record(RecordingEntry::Listed(
            Ok(listing()),
            Ok(DirectorySpace { free: Bytes(free), can_be_filled: false }),
        ));
        assert_eq!(records(&d) - before, added, "{free}");
    }
}

#[test]
fn evidence_stays_at_the_current_time_and_its_chart_includes_the_start() {
    let mut d = Dashboard::new();
    d.poll(300, &healthy(3));
    d.poll(1_200, &hung());
    d.press("3 f");
    assert!(d.row_with("╍▇").is_some());
    assert_eq!((d.state.screen, d.shown()), (Screen::Log, 1_500));
    assert_eq!(d.state.members().position, 1);
    d.press("esc");
    assert_eq!((d.state.screen, d.shown(), d.state.mode.can_return_to_live()), (Screen::Load, 1_500, false));
    // Again: the next finding, and the first one after the last.
    let count = d.state.shown.findings().len();
    assert!(count > 1, "{:?}", d.state.shown.findings());
    d.press("f");
    let first = d.state.charts.evidence.clone().unwrap().finding;
    d.press("f");
    assert_ne!(d.state.charts.evidence.clone().unwrap().finding, first);
    for _ in 1..count {
        d.press("f");
    }
    assert_eq!(d.state.charts.evidence.clone().unwrap().finding, first);
    d.press("esc");
    assert_eq!((d.state.screen, d.state.mode.can_return_to_live()), (Screen::Load, false));
}

#[test]
fn click_on_a_chart_shows_that_time_with_a_cursor_and_the_later_values() {
    let mut d = after_incident();
    let (_, strip) = d.row_with("╍▇").unwrap();
    let (title_row, _) = d.row_with("╭ Writes").unwrap();
    // The chart starts in column 9, and a column has 12 s.
    d.send(Message::Click(9 + 27, title_row + 1));
    let shown = d.shown();
    assert!((330..=350).contains(&shown), "{shown}");
    assert!(d.row_with("at the cursor").is_some());
    let past = |row: &[char]| row.iter().filter(|c| "╍▇".contains(**c)).collect::<String>();
    assert_eq!(past(&d.row_with("╍▇").unwrap().1), past(&strip));
    assert_eq!(d.row_with("│     10│").unwrap().1[9 + 27], '│');
    // There is no data at the left end.
    d.press("z");
    assert!(d.row_with("LAST 10 MIN").is_none());
    d.send(Message::Click(9, title_row + 1));
    assert_eq!(d.shown(), shown);
    assert!(d.row_with("only times after 08:00:05").is_some());
}

#[test]
#[ignore = "make test-all: slow"]
fn zoom_shows_an_incident_that_is_older_than_15_minutes() {
    let mut d = after_incident();
    d.poll(1_500, &healthy(3));
    for (title, is_visible) in [("LAST 2 H", true), ("LAST 24 H", true), ("LAST 1 MIN", false)] {
        d.press("z");
        assert!(d.row_with(title).is_some(), "{title}");
        let critical_row = d.row_with("▇").map(|(_, row)| String::from_iter(row));
        assert_eq!(critical_row.map(|row| row.contains("m2")), is_visible.then_some(true), "{title}");
    }
}

#[test]
fn enter_on_an_event_shows_its_time_also_after_the_clock_was_set() {
    let mut d = after_short_incident();
    d.now += SignedDuration::from_mins(2);
    d.send(Message::Tick(d.now));
    d.send(Message::ClockSet(SignedDuration::from_mins(2)));
    d.poll(20, &healthy(3));
    d.press("4 / r e s p o n d enter g enter");
    assert_eq!((d.state.screen, d.shown()), (Screen::Overview, 55));
}

#[test]
fn log_at_an_earlier_time_has_the_events_until_then() {
    let mut d = after_short_incident();
    d.go_to(65);
    d.press("4");
    assert!(d.row_with("not respond (before: ok)").is_some());
    assert!(d.row_with("before: timeout").is_none());
    d.press("space");
    assert!(d.row_with("before: timeout").is_some());
}
