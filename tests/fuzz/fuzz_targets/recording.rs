//! A recording, and its replay.
#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use etcdtop::recording::{Cursor, Recording};
use etcdtop_fuzz::dashboard::{Dashboard, INCLUDED_RECORDING};
use etcdtop_fuzz::{directory, plain_recording, write_seeds};
use libfuzzer_sys::fuzz_target;

static FILE: LazyLock<PathBuf> = LazyLock::new(|| directory().join("recording.etcdtop"));

fn seeds() -> [Vec<u8>; 3] {
    let lab = include_bytes!("../../data/recordings/lab.etcdtop");
    [
        plain_recording::from_file(INCLUDED_RECORDING),
        plain_recording::from_file(lab),
        INCLUDED_RECORDING[..4096].to_vec(),
    ]
}

fuzz_target!(init: write_seeds("recording", seeds()), |data: &[u8]| {
    fs::write(&*FILE, plain_recording::to_file(data)).unwrap();
    let Ok(recording) = Recording::open(&FILE) else { return };
    let mut dashboard = Dashboard::new(&recording);
    let mut cursor = Cursor::default();
    while let Some((record, entry)) = cursor.next(&recording) {
        dashboard.apply(record.at, entry);
    }
    dashboard.draw(data);
});
