//! A dashboard that draws to a screen in memory.

use std::sync::Arc;

use etcdtop::dashboard::state::dashboard_state::DisplayStyle;
use etcdtop::dashboard::state::message::ReplayEvent;
use etcdtop::dashboard::state::panes::replay::Replay;
use etcdtop::dashboard::state::screen::SCREENS;
use etcdtop::dashboard::state::update::replay::new_state;
use etcdtop::dashboard::state::{DashboardMode, Keymap, Message, State, update};
use etcdtop::dashboard::ui;
use etcdtop::model::ClusterEvidence;
use etcdtop::recording::{Cursor, Recording, RecordingEntry};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

const SIZES: [(u16, u16); 3] = [(80, 24), (200, 50), (40, 12)];

/// The recording that is included in the program.
pub const INCLUDED_RECORDING: &[u8] = include_bytes!("../../../assets/incident.etcdtop");

pub struct Dashboard {
    state: State,
}

impl Dashboard {
    /// The state of a dashboard at the start of a replay.
    pub fn new(recording: &Recording) -> Self {
        let style = DisplayStyle::default();
        let (meta, from) = (recording.meta(), recording.start_time());
        let mut state = new_state(meta, from, recording.notices(), style, Keymap::default());
        state.display.zone = TimeZone::UTC;
        state.mode = DashboardMode::Replay(Box::new(Replay {
            length: recording.length(),

            clock: from,

            gaps: recording.gaps().collect(),
            ..Replay::default()
        }));
        Self { state }
    }

    pub fn apply(&mut self, at: Timestamp, entry: RecordingEntry) {
        update(&mut self.state, Message::Replay(ReplayEvent::Entry(at, Box::new(entry))));
    }

    /// Draws one screen in one size. The input of the fuzzer selects both.
    pub fn draw(&mut self, input: &[u8]) {
        let frames: Vec<_> = SCREENS.iter().flat_map(|screen| SIZES.map(|size| (*screen, size))).collect();
        let (screen, size) = *crate::choose(&frames, input);
        self.state.screen = screen;
        update(&mut self.state, Message::Resize(size.0, size.1));
        update(&mut self.state, Message::Wheel(3));
        let area = Rect::new(0, 0, size.0, size.1);
        let layout = ui::draw(&self.state, area, &mut Buffer::empty(area));
        self.state.set_frame(layout);
    }
}

/// Returns the included recording, and its first view in which all members have a status and metrics.
pub fn healthy() -> (Recording, ClusterEvidence) {
    let recording = Recording::from_bytes("included", INCLUDED_RECORDING.into()).unwrap();
    let mut cursor = Cursor::default();
    let mut views = std::iter::from_fn(|| cursor.next(&recording)).filter_map(|(_, entry)| match entry {
        RecordingEntry::View(view) => Some(view),
        _ => None,
    });
    let view = views.find(|view| view.members.iter().all(|m| m.status.is_some() && m.metrics.is_some()));
    let view = Arc::unwrap_or_clone(view.unwrap());
    (recording, view)
}
