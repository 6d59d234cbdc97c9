//! Decides which snapshots of a directory to keep, and removes the others.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use itertools::Itertools;

use super::compression::is_compressed;
use super::damage::SnapshotError;
use super::directory::{SavedSnapshot, read_snapshot};
use super::file::Snapshot;
use super::metadata::{SnapshotMetadata, Verification};
use super::partial_file::{MIN_PARTIAL_FILE_AGE, remove_partial_file};
use super::verify::{VerifyDepth, verify_file};

// The policy says how many snapshots of each cluster to keep. The comments of the fields are the help texts of the flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Retention")]
pub struct RetentionPolicy {
    /// Keep the newest N snapshots
    #[arg(long = "keep-last", value_name = "N", default_value_t = 0)]
    pub last: u32,
    /// Keep the newest snapshot of each of the last N hours with one
    #[arg(long = "keep-hourly", value_name = "N", default_value_t = 0)]
    pub hourly: u32,
    /// The same for days
    #[arg(long = "keep-daily", value_name = "N", default_value_t = 0)]
    pub daily: u32,
    /// The same for weeks
    #[arg(long = "keep-weekly", value_name = "N", default_value_t = 0)]
    pub weekly: u32,
}

impl RetentionPolicy {
    /// Returns whether the user has not set any number.
    pub const fn is_empty(&self) -> bool {
        self.last == 0 && self.hourly == 0 && self.daily == 0 && self.weekly == 0
    }
}

/// A snapshot and the reason to keep it. `None`: remove it.
pub type PruneDecision<'a> = (&'a SavedSnapshot, Option<String>);

/// Applies the policy to each cluster separately, with hours, days and weeks in UTC. Snapshots of different contexts are of different
/// clusters. Only verified snapshots count. Besides them, it keeps:
/// - the newest verified snapshot of each cluster, and the one with the highest revision
/// - snapshots without a metadata file, and those that may be good
/// - all snapshots of a cluster without a verified one
/// - all snapshots with a cluster id that two clusters share
pub fn apply_retention(saved: &[SavedSnapshot], policy: RetentionPolicy) -> Vec<PruneDecision<'_>> {
    let mut reasons: Vec<Vec<&str>> = vec![Vec::new(); saved.len()];
    let mut clusters: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (i, s) in saved.iter().enumerate() {
        match &s.metadata {
            Some(metadata) => clusters.entry(metadata.cluster()).or_default().push(i),
            None => reasons[i].push("no metadata file"),
        }
    }
    for snapshots in clusters.into_values() {
        for (i, reason) in keep_of_cluster(saved, &snapshots, policy) {
            reasons[i].push(reason);
        }
    }
    let decide = |reasons: Vec<&str>| (!reasons.is_empty()).then(|| reasons.join(", "));
    saved.iter().zip(reasons.into_iter().map(decide)).collect()
}

/// The positions of the snapshots to keep, each with a reason. A snapshot can have several.
fn keep_of_cluster(
    saved: &[SavedSnapshot],
    snapshots: &[usize],
    policy: RetentionPolicy,
) -> Vec<(usize, &'static str)> {
    let keep_all = |reason| snapshots.iter().map(|i| (*i, reason)).collect();
    if snapshots.iter().any(|i| saved[*i].is_of_other_cluster) {
        return keep_all("two clusters have its id");
    }
    let mut verified: Vec<_> = snapshots.iter().copied().filter(|i| saved[*i].is_verified()).collect();
    verified.sort_by_key(|i| std::cmp::Reverse(saved[*i].taken_at));
    let Some(newest) = verified.first() else { return keep_all("its cluster has no verified snapshot") };
    let may_be_good = |i: &&usize| !saved[**i].is_verified() && !saved[**i].is_damaged;
    let mut keep: Vec<_> = snapshots.iter().filter(may_be_good).map(|i| (*i, "it may be good")).collect();
    let is_of_other_tool = |i: &&usize| saved[**i].is_damaged && is_compressed(&saved[**i].path);
    keep.extend(snapshots.iter().filter(is_of_other_tool).map(|i| (*i, "another tool has compressed it")));
    keep.push((*newest, "newest verified"));
    let revision = |i: usize| saved[i].metadata.as_ref().map(|m| m.revision);
    // A clock can be set back. Then only the revisions show the order of the saves.
    let by_revision =
        verified.iter().copied().sorted_by_key(|i| std::cmp::Reverse(revision(*i))).collect_vec();
    let mut last = by_revision.iter().take(policy.last as usize).collect_vec();
    if by_revision[0] != *newest {
        keep.push((by_revision[0], "highest revision"));
        // The clock is still wrong, or a restore has set the revision back.
        last.extend(verified.iter().take(policy.last as usize));
    }
    keep.extend(last.into_iter().unique().map(|i| (*i, "last")));
    for (count, reason, period) in [
        (policy.hourly, "hourly", "%Y%m%d%H"),
        (policy.daily, "daily", "%Y%m%d"),
        (policy.weekly, "weekly", "%G%V"),
    ] {
        // A restore can set the revision back. Then only the times show the order, so both orders count.
        let newest_of_each = [&verified, &by_revision].map(|order| {
            order.iter().unique_by(|i| saved[**i].taken_at.strftime(period).to_string()).take(count as usize)
        });
        keep.extend(newest_of_each.into_iter().flatten().unique().map(|i| (*i, reason)));
    }
    keep
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PruneResult {
    pub removed: Vec<PathBuf>,
    /// Each message names a file that should have been removed and was not.
    pub kept: Vec<String>,
}

/// Removes the snapshots without a reason to keep them, and old partial files. Files that have changed since the decision are kept.
/// Before it removes the first snapshot of a cluster, it verifies the newest one that is kept.
pub fn prune(decisions: &[PruneDecision<'_>], partial_files: &[PathBuf]) -> PruneResult {
    let mut result = PruneResult::default();
    let mut checked_clusters = BTreeMap::new();
    for (snapshot, _) in decisions.iter().filter(|(_, reason)| reason.is_none()) {
        let Some(metadata) = &snapshot.metadata else { continue };
        let check =
            checked_clusters.entry(metadata.cluster()).or_insert_with(|| check_newest(decisions, metadata));
        match check.clone().and_then(|newest| remove(snapshot, newest)) {
            Ok(true) => result.removed.push(snapshot.path.clone()),
            Ok(false) => {}
            Err(reason) => result.kept.push(format!("{} was not removed: {reason}", snapshot.path.display())),
        }
    }
    for file in partial_files {
        match remove_partial_file(file, MIN_PARTIAL_FILE_AGE) {
            Ok(true) => result.removed.push(file.clone()),
            // Another process is writing it, or has finished it since the directory was listed.
            Ok(false) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => result.kept.push(format!("{} was not removed: {e}", file.display())),
        }
    }
    result
}

/// Reads the whole newest verified snapshot of the cluster that `old` is of, and returns its path.
fn check_newest<'a>(decisions: &[PruneDecision<'a>], old: &SnapshotMetadata) -> Result<&'a Path, String> {
    let is_kept = |(s, reason): &&PruneDecision<'_>| {
        reason.is_some()
            && s.is_verified()
            && s.metadata.as_ref().is_some_and(|m| m.cluster() == old.cluster())
    };
    let newest = decisions.iter().find(is_kept).ok_or("no verified snapshot of its cluster would remain")?.0;
    let name = newest.path.display();
    if !is_unchanged(newest) {
        return Err(format!("the newest verified snapshot, {name}, has changed"));
    }
    let report = Snapshot::open(&newest.path).and_then(|s| verify_file(&s, VerifyDepth::Full));
    let problem = match report {
        Ok(report) => report.damages.first().map(|damage| format!("is damaged: {damage}")),
        Err(e) => Some(format!("cannot be verified again: {e}")),
    };
    problem
        .map_or(Ok(&newest.path), |problem| Err(format!("the newest verified snapshot, {name}, {problem}")))
}

/// The metadata file may have changed: another process can verify the snapshot at the same time.
fn is_unchanged(snapshot: &SavedSnapshot) -> bool {
    let checksum = |s: &SavedSnapshot| s.metadata.as_ref().map(|m| m.sha256.clone());
    read_snapshot(snapshot.path.clone()).is_ok_and(|now| {
        now.stamp == snapshot.stamp && now.size == snapshot.size && checksum(&now) == checksum(snapshot)
    })
}

/// Verifies the file again, because damage that only a full verification has found can have been a passing read error.
/// The error says why the file may be good.
fn check_damage(snapshot: &SavedSnapshot) -> Result<(), String> {
    let now = read_snapshot(snapshot.path.clone()).map_err(|e| format!("it cannot be read: {e}"))?;
    if now.is_damaged && now.metadata.is_some_and(|m| m.verified != Verification::Damaged) {
        return Ok(());
    }
    match Snapshot::open(&snapshot.path).and_then(|file| verify_file(&file, VerifyDepth::Full)) {
        Ok(report) if report.damages.is_empty() => {
            SnapshotMetadata::store_verify_result(&snapshot.path, false);
            Err("it was marked as damaged, but a new verification found no damage".to_owned())
        }
        Ok(_) | Err(SnapshotError::Damaged { .. }) => Ok(()),
        Err(e) => Err(format!("it was marked as damaged, but cannot be verified again: {e}")),
    }
}

/// Removes a snapshot with its metadata file. Returns false if another process has removed it already.
/// `newest` takes over the time of its restore drill.
fn remove(snapshot: &SavedSnapshot, newest: &Path) -> Result<bool, String> {
    if !snapshot.path.exists() {
        return Ok(false);
    }
    if !is_unchanged(snapshot) {
        return Err("it has changed since the plan was made".to_owned());
    }
    if snapshot.is_damaged {
        check_damage(snapshot)?;
    }
    let metadata = SnapshotMetadata::read_valid(&snapshot.path);
    fs::remove_file(&snapshot.path).map_err(|e| e.to_string())?;
    if let Some(last_drill_at) = metadata.map(|m| m.drill_time()) {
        let kept = SnapshotMetadata::read_valid(newest).filter(|m| m.verified != Verification::Unknown);
        if let Some(kept) = kept.filter(|m| m.drill_time() < last_drill_at) {
            // After the removal, so that a full disk has space. If it fails, a finding asks for a drill too early.
            let _ = SnapshotMetadata { last_drill_at, ..kept }.store(newest);
        }
        // Without its snapshot the metadata file is useless, but also harmless.
        let _ = fs::remove_file(SnapshotMetadata::path_of(&snapshot.path));
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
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
            file_sha256: None,
            last_drill_at: None,
            size: Bytes(0),
            cluster_id: Some(ClusterId(cluster)),
            cluster_name: None,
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
            stamp: (0, 0, 0),
            is_of_other_cluster: false,
            cluster_id: None,
            is_modified: false,
        }
    }

    const LAST: RetentionPolicy = RetentionPolicy { last: 1, hourly: 0, daily: 0, weekly: 0 };

    fn kept(saved: &[SavedSnapshot], policy: RetentionPolicy) -> Vec<String> {
        let decisions = apply_retention(saved, policy);
        let kept = decisions.iter().filter(|(_, reason)| reason.is_some());
        kept.map(|(s, _)| s.path.display().to_string()).collect()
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
        for s in &mut saved[..2] {
            s.metadata.as_mut().unwrap().cluster_name = Some("west".into());
        }
        // Earlier releases wrote the context only into the file name.
        saved[2].metadata.as_mut().unwrap().file = "west-20261121T080000Z-rev1.db".into();
        saved[3].metadata.as_mut().unwrap().file = "east-20261121T080000Z-rev1.db".into();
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
        (metadata.file, metadata.sha256) = ("x.db".into(), "00".repeat(TRAILER_SIZE));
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

    /// Two good snapshots with their metadata files. The metadata file of the older one has this value of `verified`.
    fn directory_with_two_snapshots(verified: Verification) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let bytes = include_bytes!("../../tests/data/snapshot-3.6.db");
        let trailer = bytes.len() - TRAILER_SIZE;
        for (hours, name, verified) in [(0, "new.db", Verification::Full), (1, "old.db", verified)] {
            let mut metadata = snapshot(hours, 1, true).metadata.unwrap();
            metadata.taken_at = Timestamp::now().checked_sub(Duration::from_secs(hours * 3_600)).unwrap();
            (metadata.file, metadata.sha256) = (name.into(), hex(&bytes[trailer..]));
            (metadata.size, metadata.verified) = (Bytes(trailer as u64), verified);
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
        assert_eq!(prune(&apply_retention(&saved, LAST), &[]).removed, [directory.path().join("old.db")]);
    }

    #[test]
    fn damaged_snapshot_that_another_tool_compressed_is_kept_and_does_not_count() {
        let directory = directory_with_two_snapshots(Verification::DrillFailed);
        fs::write(directory.path().join("old.db"), [0x1f, 0x8b, 8, 0]).unwrap();
        let saved = list(directory.path()).unwrap().snapshots;
        assert_eq!(crate::snapshot::newest(&saved[1..], ClusterId(1)), None);
        assert_eq!(prune(&apply_retention(&saved, LAST), &[]), PruneResult::default());
    }

    #[test]
    fn snapshot_without_damage_on_second_read_is_kept() {
        let directory = directory_with_two_snapshots(Verification::Full);
        let mut saved = list(directory.path()).unwrap().snapshots;
        assert_eq!(saved.iter().map(SavedSnapshot::is_verified).collect::<Vec<_>>(), [true, true]);
        // The dashboard marks a snapshot like this after a full verification has found damage.
        (saved[1].problem, saved[1].is_damaged) = (Some("damaged".into()), true);
        let decisions = apply_retention(&saved, TWO);
        assert_eq!(decisions[1].1, None);
        let result = prune(&decisions, &[]);
        assert!(result.removed.is_empty() && result.kept[0].contains("found no damage"), "{result:?}");
    }

    #[test]
    fn good_snapshot_whose_metadata_says_damaged_is_kept_and_counts_again() {
        let directory = directory_with_two_snapshots(Verification::Damaged);
        let saved = list(directory.path()).unwrap().snapshots;
        assert_eq!(saved.iter().map(SavedSnapshot::is_verified).collect::<Vec<_>>(), [true, false]);
        let result = prune(&apply_retention(&saved, TWO), &[]);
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
        let result = prune(&apply_retention(&saved, TWO), &[]);
        assert_eq!(result, PruneResult { removed: vec![path], kept: Vec::new() });
    }

    /// While old snapshots are verified, another save can finish.
    #[test]
    fn partial_file_that_is_gone_is_no_failure() {
        assert_eq!(prune(&[], &["/nowhere/x.db.part".into()]), PruneResult::default());
    }

    #[test]
    fn damaged_snapshots_do_not_count() {
        // On the second day, the damaged snapshot is newer than the verified one.
        let saved =
            [snapshot(0, 1, true), snapshot(25, 1, false), snapshot(26, 1, true), snapshot(50, 1, true)];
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
}
