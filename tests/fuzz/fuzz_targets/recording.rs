//! A recording, and its replay on every screen.
#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use etcdtop::recording::{Cursor, Recording, RecordingEntry};
use etcdtop_fuzz::dashboard::{Dashboard, INCLUDED_RECORDING};
use etcdtop_fuzz::{directory, plain_recording, write_seeds};
use libfuzzer_sys::fuzz_target;

static FILE: LazyLock<PathBuf> = LazyLock::new(|| directory().join("recording.etcdtop"));

fn seeds() -> [Vec<u8>; 3] {
    let lab = include_bytes!("../../data/recordings/lab.etcdtop");
    [plain_recording::from_file(INCLUDED_RECORDING), plain_recording::from_file(lab), INCLUDED_RECORDING[..4096].to_vec()]
}

fuzz_target!(init: write_seeds("recording", seeds()), |data: &[u8]| {
    fs::write(&*FILE, plain_recording::to_file(data)).unwrap();
    let Ok(recording) = Recording::open(&FILE) else { return };
    let mut dashboard = Dashboard::new(&recording);
    let mut cursor = Cursor::default();
    while let Some((record, entry)) = cursor.next(&recording) {
        let is_view = matches!(entry, RecordingEntry::View(_));
        dashboard.apply(record.at, entry);
        if is_view {
            dashboard.draw();
        }
    }
    dashboard.draw_all();
});
