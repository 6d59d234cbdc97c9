use std::fs;
use std::time::Duration;

use jiff::Timestamp;
use proptest::prelude::*;

use super::*;
use crate::model::{Bytes, ClusterId, MemberId, Revision};
use crate::snapshot::{TRAILER_SIZE, hex, list};
use crate::testing::test_time;

fn snapshot(hours_ago: u64, cluster: u64, is_verified: bool) -> SavedSnapshot {
    let taken_at = test_time().checked_sub(Duration::from_secs(hours_ago * 3_600)).unwrap();
    let side = SnapshotMetadata {
        file: String::new(),
        sha256: String::new(),
        file_sha256: String::new(),
        last_drill_at: None,
        is_after_change: false,
        has_no_leader: false,
        lacks_v2_keys: false,
        rollback: None,
        keys_without_lease: None,
        loss_count: 0,
        size: Bytes(0),
        cluster_id: Some(ClusterId(cluster)),
        cluster_name: ClusterId(cluster).short_name(),
        taken_from: MemberId(1),
        taken_at,
        etcd_version: None,
        members: Vec::new(),
        revision: Revision(1),
        status: None,
        verified: Verification::Full,
    };
    let problem = (!is_verified).then(|| "damaged".to_owned());
    SavedSnapshot {
        path: format!("/{cluster}-{hours_ago}.db").into(),
        size: Bytes(1),
        taken_at,
        metadata: Some(side),
        problem,
        is_damaged: !is_verified,
        ..SavedSnapshot::default()
    }
}

const LAST: RetentionPolicy = RetentionPolicy { last: 1, hourly: 0, daily: 0, weekly: 0 };

fn kept(saved: &[SavedSnapshot], policy: RetentionPolicy) -> Vec<String> {
    let decisions = apply_retention(saved, policy);
    let kept = decisions.iter().filter(|(_, reason)| reason.is_some());
    kept.map(|(s, _)| s.path.display().to_string()).collect()
}

#[test]
fn fallbacks_displace_only_each_other() {
    let mut saved: Vec<_> = (0..6).map(|h| snapshot(h, 1, true)).collect();
    saved[0].path = "/1-0.db.drill-failed".into();
    for fallback in &mut saved[1..3] {
        fallback.metadata.as_mut().unwrap().has_no_leader = true;
    }
    assert_eq!(kept(&saved, TWO), ["/1-0.db.drill-failed", "/1-1.db", "/1-3.db", "/1-4.db"]);
    assert_eq!(kept(&saved[..3], LAST), ["/1-0.db.drill-failed"]);
    // Later snapshots displace them.
    saved[5].metadata.as_mut().unwrap().has_no_leader = true;
    assert_eq!(kept(&saved[3..], TWO), ["/1-3.db", "/1-4.db"]);
}

#[test]
fn snapshot_without_a_leader_is_the_newest_only_if_no_other_has_later_writes() {
    let mut saved = [snapshot(0, 1, true), snapshot(1, 1, true)];
    saved[0].metadata.as_mut().unwrap().has_no_leader = true;
    assert_eq!(crate::snapshot::newest(&saved, ClusterId(1)), Some(&saved[0]));
    saved[1].metadata.as_mut().unwrap().revision = Revision(2);
    assert_eq!(crate::snapshot::newest(&saved, ClusterId(1)), Some(&saved[1]));
}

#[test]
fn newest_of_each_hour_day_and_week_is_kept() {
    // One snapshot each hour for three days, the newest on a Saturday at 8:00.
    let saved: Vec<_> = (0..72).map(|h| snapshot(h, 1, true)).collect();
    let policy = RetentionPolicy { last: 2, hourly: 3, daily: 3, weekly: 2 };
    assert_eq!(kept(&saved, policy), ["/1-0.db", "/1-1.db", "/1-2.db", "/1-9.db", "/1-33.db"]);
    assert_eq!(kept(&saved, RetentionPolicy { daily: 1, ..RetentionPolicy::default() }), ["/1-0.db"]);
}

#[test]
fn newest_verified_snapshot_of_each_cluster_is_kept() {
    let saved = [
        snapshot(0, 1, false),
        snapshot(1, 1, true),
        snapshot(2, 1, true),
        snapshot(3, 2, true),
        snapshot(9, 2, true),
    ];
    assert_eq!(kept(&saved, LAST), ["/1-1.db", "/2-3.db"]);
    // A cluster without a verified snapshot, and a snapshot without a metadata file.
    let mut unknown = snapshot(5, 4, true);
    unknown.metadata = None;
    let saved = [snapshot(0, 3, false), snapshot(1, 3, false), unknown];
    assert_eq!(kept(&saved, LAST).len(), 3);
}

#[test]
fn snapshots_with_a_shared_cluster_id_are_kept() {
    let mut saved = [
        snapshot(0, 1, true),
        snapshot(1, 1, true),
        snapshot(2, 1, true),
        snapshot(3, 2, true),
        snapshot(4, 2, true),
    ];
    saved[2].is_of_other_cluster = true;
    let expected = ["/1-0.db", "/1-1.db", "/1-2.db", "/2-3.db"];
    assert_eq!(kept(&saved, LAST), expected);
}

#[test]
fn highest_revision_is_kept_if_clocks_were_wrong() {
    let mut saved = [snapshot(0, 1, true), snapshot(1, 1, true), snapshot(2, 1, true)];
    for (s, revision) in saved.iter_mut().zip([10, 500, 400]) {
        s.metadata.as_mut().unwrap().revision = Revision(revision);
    }
    assert_eq!(kept(&saved, LAST), ["/1-0.db", "/1-1.db"]);
}

#[test]
fn last_snapshots_are_those_with_the_highest_revisions() {
    // The clock was set back by ten hours after the third of six saves.
    let mut saved = [(3, 3), (4, 2), (5, 1), (10, 6), (11, 5), (12, 4)].map(|(hours_ago, number)| {
        let mut saved = snapshot(hours_ago, 1, true);
        saved.metadata.as_mut().unwrap().revision = Revision(number);
        saved
    });
    let three = RetentionPolicy { last: 3, ..LAST };
    assert_eq!(kept(&saved, three).len(), 6, "a restore would look the same");
    // The clock was corrected before the last save.
    saved[3].taken_at = test_time();
    assert_eq!(kept(&saved, three), ["/1-10.db", "/1-11.db", "/1-12.db"]);
}

#[test]
fn each_context_keeps_its_own_snapshots() {
    let mut saved = [0, 1, 2, 3].map(|hours_ago| snapshot(hours_ago, 1, true));
    for (s, name) in saved.iter_mut().zip(["west", "west", "west", "east"]) {
        s.metadata.as_mut().unwrap().cluster_name = name.into();
    }
    assert_eq!(kept(&saved, LAST), ["/1-0.db", "/1-3.db"]);
}

#[test]
fn snapshot_that_may_be_good_is_kept_and_does_not_count() {
    let mut saved =
        [snapshot(0, 1, false), snapshot(1, 1, true), snapshot(2, 1, false), snapshot(3, 1, true)];
    saved[0].is_damaged = false;
    assert_eq!(kept(&saved, LAST), ["/1-0.db", "/1-1.db"]);
}

#[test]
fn file_that_changed_after_verification_is_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("x.db");
    let mut metadata = snapshot(0, 1, true).metadata.unwrap();
    metadata.file = "x.db".into();
    metadata.sha256 = "00".repeat(TRAILER_SIZE);
    metadata.taken_at = Timestamp::now();
    let list_one = |metadata: &SnapshotMetadata, bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        fs::write(SnapshotMetadata::path_of(&path), serde_json::to_vec(metadata).unwrap()).unwrap();
        let saved = list(directory.path()).unwrap().snapshots.remove(0);
        assert!(saved.taken_at <= Timestamp::now(), "it would be the newest snapshot until then");
        (saved.problem.is_some(), saved.is_damaged)
    };
    assert_eq!(list_one(&metadata, &[0; TRAILER_SIZE]), (false, false));
    assert_eq!(list_one(&metadata, &[1; TRAILER_SIZE]), (true, true), "the checksum differs");
    assert_eq!(list_one(&metadata, &[0; TRAILER_SIZE + 1]), (true, true), "the size differs");
    let drilled = SnapshotMetadata { verified: Verification::DrillFailed, ..metadata.clone() };
    assert_eq!(list_one(&drilled, &[0; TRAILER_SIZE]), (true, true), "its restore drill failed");
    metadata.taken_at = Timestamp::now().checked_add(Duration::from_secs(3_600)).unwrap();
    assert_eq!(list_one(&metadata, &[0; TRAILER_SIZE]), (true, false), "its time is in the future");
}

/// Two good snapshots with their metadata files.
/// The metadata file of the older one has this value of `verified`.
fn directory_with_two_snapshots(verified: Verification) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let bytes = include_bytes!("../../../../tests/data/snapshot-3.6.db");
    let trailer = bytes.len() - TRAILER_SIZE;
    for (hours, name, verified) in [(0, "new.db", Verification::Full), (1, "old.db", verified)] {
        let mut metadata = snapshot(hours, 1, true).metadata.unwrap();
        metadata.taken_at = Timestamp::now().checked_sub(Duration::from_secs(hours * 3_600)).unwrap();
        metadata.file = name.into();
        metadata.sha256 = hex(&bytes[trailer..]);
        metadata.size = Bytes(trailer as u64);
        metadata.verified = verified;
        let path = directory.path().join(name);
        fs::write(&path, bytes).unwrap();
        fs::write(SnapshotMetadata::path_of(&path), serde_json::to_vec(&metadata).unwrap()).unwrap();
    }
    directory
}

const TWO: RetentionPolicy = RetentionPolicy { last: 2, ..LAST };

#[test]
fn link_to_a_snapshot_is_not_a_second_snapshot() {
    let directory = directory_with_two_snapshots(Verification::Full);
    let link = directory.path().join("x-latest.db");
    std::os::unix::fs::symlink("new.db", &link).unwrap();
    std::os::unix::fs::symlink(
        SnapshotMetadata::path_of("new.db".as_ref()),
        SnapshotMetadata::path_of(&link),
    )
    .unwrap();
    let saved = list(directory.path()).unwrap().snapshots;
    assert_eq!(
        prune(directory.path(), &apply_retention(&saved, LAST), &[]).removed,
        [directory.path().join("old.db")]
    );
}

#[test]
fn damaged_snapshot_that_another_tool_compressed_is_kept_and_does_not_count() {
    let directory = directory_with_two_snapshots(Verification::DrillFailed);
    fs::write(directory.path().join("old.db"), [0x1f, 0x8b, 8, 0]).unwrap();
    let saved = list(directory.path()).unwrap().snapshots;
    assert_eq!(crate::snapshot::newest(&saved[1..], ClusterId(1)), None);
    assert_eq!(prune(directory.path(), &apply_retention(&saved, LAST), &[]), PruneResult::default());
}

#[test]
fn snapshot_without_damage_on_second_read_is_kept() {
    let directory = directory_with_two_snapshots(Verification::Full);
    let mut saved = list(directory.path()).unwrap().snapshots;
    assert_eq!(saved.iter().map(SavedSnapshot::is_verified).collect::<Vec<_>>(), [true, true]);
    // The dashboard marks a snapshot like this after a full verification has found damage.
    saved[1].problem = Some("damaged".into());
    saved[1].is_damaged = true;
    let decisions = apply_retention(&saved, TWO);
    assert_eq!(decisions[1].1, None);
    let result = prune(directory.path(), &decisions, &[]);
    assert!(result.removed.is_empty() && result.kept[0].contains("found no damage"), "{result:?}");
}

#[test]
fn good_snapshot_whose_metadata_says_damaged_is_kept_and_counts_again() {
    let directory = directory_with_two_snapshots(Verification::Damaged);
    let saved = list(directory.path()).unwrap().snapshots;
    assert_eq!(saved.iter().map(SavedSnapshot::is_verified).collect::<Vec<_>>(), [true, false]);
    let result = prune(directory.path(), &apply_retention(&saved, TWO), &[]);
    assert!(result.removed.is_empty() && result.kept[0].contains("found no damage"), "{result:?}");
    let saved = list(directory.path()).unwrap().snapshots;
    assert_eq!(saved.iter().map(SavedSnapshot::is_verified).collect::<Vec<_>>(), [true, true]);
}

#[test]
fn snapshot_with_proven_damage_is_removed() {
    let directory = directory_with_two_snapshots(Verification::Damaged);
    let path = directory.path().join("old.db");
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, bytes).unwrap();
    let saved = list(directory.path()).unwrap().snapshots;
    let result = prune(directory.path(), &apply_retention(&saved, TWO), &[]);
    assert_eq!(result, PruneResult { removed: vec![path], kept: Vec::new() });
}

/// While old snapshots are verified, another save can finish.
#[test]
fn partial_file_that_is_gone_is_no_failure() {
    assert_eq!(prune("/".as_ref(), &[], &["/x.db.part".into()]), PruneResult::default());
}

#[test]
fn damaged_snapshots_do_not_count() {
    // On the second day, the damaged snapshot is newer than the verified one.
    let saved = [snapshot(0, 1, true), snapshot(25, 1, false), snapshot(26, 1, true), snapshot(50, 1, true)];
    assert_eq!(
        kept(&saved, RetentionPolicy { daily: 2, ..RetentionPolicy::default() }),
        ["/1-0.db", "/1-26.db"]
    );
}

proptest! {
    #[test]
    fn no_policy_removes_the_newest_verified_snapshot(
        ages in prop::collection::vec((0_u64..5_000, 1_u64..4, any::<bool>()), 1..40),
        (last, hourly, daily, weekly) in (0_u32..3, 0_u32..3, 0_u32..3, 0_u32..3),
    ) {
        let saved: Vec<_> = ages.iter().map(|(h, c, v)| snapshot(*h, *c, *v)).collect();
        let decisions = apply_retention(&saved, RetentionPolicy { last, hourly, daily, weekly });
        for cluster in 1..4 {
            let is_verified = |s: &&SavedSnapshot| s.is_verified() && s.metadata.as_ref().unwrap().cluster_id == Some(ClusterId(cluster));
            let Some(newest) = saved.iter().filter(is_verified).map(|s| s.taken_at).max() else { continue };
            let is_kept = |(s, reason): &PruneDecision<'_>| is_verified(s) && s.taken_at == newest && reason.is_some();
            prop_assert!(decisions.iter().any(is_kept));
        }
    }
}
