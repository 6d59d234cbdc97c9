//! A snapshot file, read by all commands for snapshots.
#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use etcdtop::snapshot::{RestoredState, Snapshot, compact_revision, kv_digest, needed_release, verify_fast};
use etcdtop_fuzz::{FuzzCommand, bbolt_file, choose, directory, write_seeds};
use libfuzzer_sys::fuzz_target;

static FILE: LazyLock<PathBuf> = LazyLock::new(|| directory().join("snapshot.db"));
static COMMANDS: LazyLock<[FuzzCommand; 3]> = LazyLock::new(|| {
    let file = FILE.to_str().unwrap();
    [
        FuzzCommand::new(&["snapshot", "status", file]),
        FuzzCommand::new(&["snapshot", "verify", file]),
        FuzzCommand::new(&["snapshot", "inspect", file]),
    ]
});

fn seeds() -> [Vec<u8>; 3] {
    [
        bbolt_file::small(),
        include_bytes!("../../data/snapshot-3.6.db").to_vec(),
        include_bytes!("../../data/pages-1k.db").to_vec(),
    ]
}

fuzz_target!(init: write_seeds("snapshot", seeds()), |data: &[u8]| {
    let mut bytes = data.to_vec();
    bbolt_file::repair(&mut bytes);
    fs::write(&*FILE, bytes).unwrap();
    choose(&*COMMANDS, data).run();
    // These functions are used after a save and in a restore drill.
    if let Ok(snapshot) = Snapshot::open(&FILE) {
        let _ = (verify_fast(&snapshot), kv_digest(&snapshot));
        let _ = (RestoredState::read(&snapshot), compact_revision(&snapshot), needed_release(&snapshot));
    }
});
