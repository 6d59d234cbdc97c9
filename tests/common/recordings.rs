//! Reads recordings as a replay does.

use std::sync::Arc;

use etcdtop::dashboard::state::Keymap;
use etcdtop::dashboard::state::dashboard_state::DisplayStyle;
use etcdtop::dashboard::state::replay_seeker::ReplaySeeker;
use etcdtop::dashboard::state::update::replay::new_state;
use etcdtop::model::ClusterEvidence;
use etcdtop::recording::{Cursor, Recording, RecordingEntry};
use jiff::Timestamp;

pub const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/recordings/lab.etcdtop");

pub fn views(recording: &Recording) -> Vec<Arc<ClusterEvidence>> {
    let mut cursor = Cursor::default();
    let entries = std::iter::from_fn(|| cursor.next(recording));
    entries.filter_map(|(_, e)| if let RecordingEntry::View(view) = e { Some(view) } else { None }).collect()
}

/// Returns the time and the text of each event that a replay shows.
pub fn events(recording: &Recording) -> Vec<(Timestamp, String)> {
    let start = recording.start_time();
    let state = new_state(recording.meta(), start, Vec::new(), DisplayStyle::default(), Keymap::default());
    let mut seeker = ReplaySeeker::new(recording, state);
    std::iter::from_fn(|| seeker.step(recording)).flatten().map(|mark| (start + mark.at, mark.line)).collect()
}
