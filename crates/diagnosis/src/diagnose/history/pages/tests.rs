//! Changes of a db file that its sizes show, and noise that is ignored.

use std::sync::Arc;

use super::*;
use crate::model::MemberView;
use crate::testing::{healthy, test_time};

const MIB: u64 = 1 << 20;

fn at(second: u64) -> Timestamp {
    test_time().checked_add(Duration::from_secs(second)).unwrap()
}

/// Each entry has the second, the file size in MiB and the size in use in KiB.
fn page_events(sizes: &[(u64, u64, u64)]) -> Vec<PageEvent> {
    let sample = |(second, size, in_use): &(u64, u64, u64)| SizeSample {
        at: at(*second),
        db_size: Bytes(size * MIB),
        in_use: Some(Bytes(in_use << 10)),
    };
    events(sizes.iter().map(sample))
}

fn describe_events(sizes: &[(u64, u64, u64)]) -> Vec<String> {
    page_events(sizes).iter().map(PageEvent::describe).collect()
}

#[test]
fn puts_compaction_and_defragmentation_are_different_events() {
    let story = [
        (0, 40, 20_480),
        (60, 40, 30_720),
        (120, 60, 51_200),
        // The size stays at its maximum for a while. The compaction itself was shorter.
        (180, 60, 51_200),
        (183, 60, 20_480),
        (200, 60, 20_480),
        (202, 20, 20_480),
        (260, 20, 20_480),
    ];
    let within_the_file = describe_events(&[(0, 40, 20_480), (60, 40, 30_720)]);
    insta::assert_snapshot!([describe_events(&story), within_the_file].concat().join("\n"));
}

#[test]
fn small_page_changes_are_ignored() {
    let jitter: Vec<_> = (0..300).map(|s| (s, 40, 20_480 + (s % 7) * 16)).collect();
    assert_eq!(describe_events(&jitter), [""; 0]);
    // Slow growth is one change, in spite of the noise.
    let growth: Vec<_> = (0..300).map(|s| (s, 40, 20_480 + (s % 7) * 16 + s * 10)).collect();
    assert_eq!(page_events(&growth).len(), 1, "{:?}", describe_events(&growth));
}

#[test]
fn idle_file_keeps_its_events() {
    let mut story = vec![(0, 40, 30_720), (3, 40, 20_480)];
    let first = page_events(&story);
    story.extend((4..600).map(|s| (s, 40, 20_480)));
    assert_eq!(page_events(&story), first, "nothing is repainted");
    assert_eq!(first.len(), 1);
}

#[test]
fn unknown_and_impossible_sizes_are_ignored() {
    assert_eq!(events(std::iter::empty()), []);
    let absurd = [(0, 40, u64::MAX >> 10), (1, 40, 40_960), (2, 40, u64::MAX >> 10)];
    assert_eq!(describe_events(&absurd), [""; 0], "more in use than the file has");
}

/// Adds one view per second of one member with its counters.
fn fed(story: &[(u64, u64, u64, u64, u64)]) -> (ClusterHistory, MemberId) {
    let mut history = ClusterHistory::default();
    let mut id = None;
    for (second, size, in_use, compactions, defragmentations) in story {
        let mut view = healthy(1);
        view.at = at(*second);
        let m: &mut MemberView = &mut view.members[0];
        m.status_at = Some(at(*second));
        m.metrics_at = m.status_at;
        id = m.id;
        let status = m.status.as_mut().unwrap();
        status.db_size = Some(Bytes(size * MIB));
        status.db_size_in_use = Some(Bytes(in_use * MIB));
        let mut metrics = m.metrics.as_deref().cloned().unwrap_or_default();
        metrics.compactions = Some(*compactions);
        metrics.defragmentations = Some(*defragmentations);
        m.metrics = Some(Arc::new(metrics));
        history.push(&view);
    }
    (history, id.unwrap())
}

#[test]
fn counters_distinguish_compaction_and_defragmentation() {
    let mut story: Vec<_> = (0..60).map(|s| (s, 60, 50, 4, 2)).collect();
    story.extend((60..80).map(|s| (s, 60, 20, 5, 2)));
    story.extend((80..100).map(|s| (s, 20, 20, 5, 3)));
    let (history, id) = fed(&story);
    let changes: Vec<_> = member_events(&history, id).iter().map(|e| (e.change, e.is_reported)).collect();
    assert_eq!(changes, [(PageChange::Freed, true), (PageChange::Rewritten, true)]);
    // The same sizes without a defragmentation: the file was replaced.
    let mut story: Vec<_> = (0..60).map(|s| (s, 60, 50, 4, 2)).collect();
    story.extend((60..80).map(|s| (s, 20, 20, 4, 2)));
    let (history, id) = fed(&story);
    let changes: Vec<_> = member_events(&history, id).iter().map(|e| (e.change, e.is_reported)).collect();
    assert_eq!(changes, [(PageChange::Rewritten, false)]);
}
