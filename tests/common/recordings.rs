//! Reads recordings as a replay does.

use std::os::unix::fs::PermissionsExt;
use std::process::Child;
use std::sync::Arc;

use etcdtop::dashboard::state::Keymap;
use etcdtop::dashboard::state::Message;
use etcdtop::dashboard::state::dashboard_state::DisplayStyle;
use etcdtop::dashboard::state::replay_seeker::ReplaySeeker;
use etcdtop::dashboard::state::update::replay::new_state;
use etcdtop::model::ClusterEvidence;
use etcdtop::recording::Cursor;
use etcdtop::recording::Recording;
use etcdtop::recording::RecordingEntry;
use jiff::Timestamp;

use super::wait_for;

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

pub fn wait_for_exit(mut child: Child) -> (Option<i32>, String) {
    wait_for("etcdtop to exit", || child.try_wait().unwrap());
    let output = child.wait_with_output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

pub const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/recordings/lab.etcdtop");
