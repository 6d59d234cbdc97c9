//! The files of release 0.3.0. Its cluster has had a deletion, has lost its quorum, and was recovered.

use std::fs;
use std::path::Path;

use itertools::Itertools;
use tempfile::TempDir;

use super::{assert_contains, copy_directory, read_whole, settings};
use crate::config::Flags;
use crate::host::data::directory::DataDir;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::{ClusterId, MemberId, Revision};
use crate::ops::journal::history;
use crate::poll::memory::{Memory, find_file};
use crate::recording::{Cursor, Recording, RecordingEntry};
use crate::snapshot::{Hold, RiskyOperation, SnapshotMetadata, list};

const PROD: ClusterId = ClusterId(0x9eee_07ba_a42f_a51b);
const RESTORE: &str = "1799463117436-003fbbcec924";

fn samples() -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    copy_directory("tests/data/release-0.3.0".as_ref(), copy.path());
    copy
}

#[test]
fn clusters_are_remembered_under_their_names() {
    let root = samples();
    let clusters = root.path().join("state/clusters");
    let prod = settings(root.path(), Some("prod"), Flags::new());
    assert_eq!(prod.max_snapshot_age().unwrap().as_secs(), 7_200);
    let file = find_file(&clusters, &prod);
    let memory: Memory = read_whole(&file);
    assert_eq!((memory.record.cluster_id, memory.record.revision), (PROD, Revision(45)));
    let totals: ClusterTotals = read_whole(&file.with_extension("totals"));
    let last = totals.of(MemberId(0xb71f_7532_0dc0_6a6c)).last().unwrap();
    assert_eq!((last.sample.keys, last.sample.leases_expired.is_some()), (Some(1), true));

    // This one has a project of Compose.
    let typed = settings(root.path(), None, [("endpoints", "localhost:2379".into())].into());
    assert_eq!(read_whole::<Memory>(&find_file(&clusters, &typed)).record.revision, Revision(2));
}

#[test]
fn snapshots_keep_their_hold_and_their_rollback_points() {
    let root = samples();
    let saved = list(&root.path().join("snapshots")).unwrap().snapshots;
    let mut found = Vec::new();
    for saved in saved.into_iter().sorted_by_key(|saved| saved.path.clone()) {
        let metadata = saved.metadata.unwrap();
        assert_eq!(metadata, read_whole(&SnapshotMetadata::path_of(&saved.path)));
        if let Some(hold) = &saved.hold {
            assert_eq!(*hold, read_whole(&Hold::path_of(&saved.path)));
        }
        found.push((
            saved.hold.is_some(),
            metadata.has_no_leader,
            metadata.rollback.map(|point| point.before),
        ));
    }
    assert_eq!(found, [(true, false, Some(RiskyOperation::Deletion)), (false, true, None)]);
}

#[test]
fn journal_has_its_operations() {
    let root = samples();
    let history = history::read(&root.path().join("state"), PROD);
    assert!(history.operations.iter().all(|past| past.request.is_some() && past.end.is_some()));
    assert_eq!(history.defragmentations.len(), 3);
    assert_eq!(history.operations.iter().filter(|past| past.options.ignores_liveness_probe).count(), 1);
}

#[test]
fn recovery_has_its_replayed_wal() {
    let root = samples();
    let data = DataDir { path: root.path().join("data") };
    let start = data.restore_start(RESTORE).unwrap();
    let journal = fs::read_to_string(data.restore_directory(RESTORE).join("journal")).unwrap();
    let mut sample: serde_json::Value = serde_json::from_str(journal.lines().next().unwrap()).unwrap();
    sample.as_object_mut().unwrap().remove("event");
    assert_contains(&serde_json::to_value(&start).unwrap(), &sample);
    assert_eq!(start.replayed_wal.unwrap().committed_revision, Revision(47));
    assert_eq!(data.last_restore(), Some((RESTORE.into(), "m1".into())));
}

fn read_entries(file: &Path) -> Vec<RecordingEntry> {
    let recording = Recording::open(file).unwrap();
    assert_eq!(recording.notices(), Vec::<String>::new());
    let mut cursor = Cursor::default();
    let entries = std::iter::from_fn(|| cursor.next(&recording)).map(|(_, entry)| entry).collect_vec();
    assert_eq!(entries.len(), recording.records().len(), "an entry can no longer be read");
    entries
}

#[test]
fn saved_hour_has_the_outage() {
    let root = samples();
    let file = root.path().join("state/recordings/prod-20270109-025155-auto-fb39b271.etcdtop");
    let mut views = Vec::new();
    for entry in read_entries(&file) {
        if let RecordingEntry::View(view) = entry {
            views.push(view);
        }
    }
    assert_eq!(views.iter().map(|view| view.healthy_count()).max(), Some(3));
    assert_eq!(views.last().unwrap().responding().count(), 1);
    assert!(views.iter().flat_map(|view| &view.members).any(|m| m.lease_call.is_some()));
    assert!(crate::recording::autosave::is_marked(&file), "retention knows it");
}

#[test]
fn recording_of_a_lab_has_its_election() {
    let entries = read_entries(&samples().path().join("lab.etcdtop"));
    assert!(entries.iter().any(|entry| entry.to_json().unwrap().1.to_string().contains(r#""election":{"#)));
}
