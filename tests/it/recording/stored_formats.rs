//! Reads a stored journal and a stored snapshot. Do not write these files again.
//! `src/recording/tests.rs` does the same with a recording.

use std::path::Path;

use etcdtop::ops::journal::history;
use etcdtop::snapshot::list;
use serde_json::Value;

const DIRECTORY: &str = "tests/data/stopped-operation";

/// A snapshot, a compaction, and a rolling defragmentation whose terminal was closed after the first member.
#[test]
fn stored_journal_is_read_and_can_be_resumed() {
    let (_, history) = history::read_all(Path::new(DIRECTORY)).remove(0);
    assert_eq!((history.operations.len(), history.defragmentations.len()), (3, 1), "{history:?}");
    for past in &history.operations {
        assert!(past.request.is_some() && past.steps.iter().all(|s| s.action.is_some()), "{past:?}");
        assert!(past.steps[0].is_started && !past.is_interrupted(), "{past:?}");
    }
    let stopped = history.resumable_operation().unwrap();
    assert_eq!(stopped.describe_position().to_string(), "after step 1 of 3");
    assert_eq!(stopped.options.wait.unwrap().as_secs(), 60);
}

#[test]
fn stored_metadata_is_read_and_written_unchanged() {
    let saved = list(Path::new(DIRECTORY)).unwrap().snapshots.remove(0);
    assert!(!saved.is_damaged, "{saved:?}");
    let stored = std::fs::read(format!("{DIRECTORY}/.prod.db.json")).unwrap();
    assert_eq!(
        serde_json::to_value(saved.metadata).unwrap(),
        serde_json::from_slice::<Value>(&stored).unwrap()
    );
}
