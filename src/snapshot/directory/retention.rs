//! Decides which snapshots of a directory to keep, and removes the others.
//!
//! A snapshot is removed unless one of these rules keeps it. Rules 2 to 5 apply to each cluster separately.
//! 1. It is held, is a rollback point of the last seven days, or has no metadata file.
//! 2. Its cluster has no verified snapshot, or two clusters have its id.
//! 3. It is neither verified nor damaged, it is compressed and not verified, or its name ends with `.kept-N`.
//! 4. It is the newest verified snapshot, or the verified one with the highest revision.
//! 5. The policy keeps it. Only verified snapshots count: the last N, and the newest one of each of the last
//!    N hours, days or weeks that have one (UTC). A clock can be set back, so the last N go by revision. If
//!    the newest does not have the highest revision, they go by time too. The periods count in both orders.
//!
//! A fallback is a snapshot of a member without a leader, or one that has not passed its drill. For the other
//! snapshots, rules 4 and 5 apply as if there were no fallback, so it displaces none of them.
//!
//! Example: a job saves each hour, last on Saturday at 8:00. The policy is `--keep-last 2 --keep-daily 3`.
//!
//! | snapshot | result |
//! |---|---|
//! | Saturday 8:00 | kept: newest verified, last, daily |
//! | Saturday 7:00, damaged | removed |
//! | Saturday 6:00 | kept: last |
//! | Friday 23:00, Thursday 23:00 | kept: daily |
//! | all others | removed |
//!
//! [`prune`] removes no snapshot of a cluster unless its newest verified one passes a full verification
//! again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use itertools::Itertools;

use super::listing::{SavedSnapshot, read_snapshot_in};
use super::metadata::{SnapshotMetadata, Verification};
use super::partial_file::{MIN_PARTIAL_FILE_AGE, remove_partial_file};
use super::replace::remove_hidden_files;
use crate::model::Order;
use crate::os::Directory;
use crate::snapshot::bbolt::compression::is_compressed;
use crate::snapshot::bbolt::damage::{Damage, SnapshotError};
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::verify::checks::{VerifyDepth, VerifyReport, verify_file};

// The policy says how many snapshots of each cluster to keep.
// The comments of the fields are the help texts of the flags.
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

/// Why a snapshot is kept. The user sees the reasons in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
enum KeepReason {
    Held,
    #[strum(to_string = "no metadata file")]
    NoMetadata,
    #[strum(to_string = "its cluster has no verified snapshot")]
    NoneVerified,
    #[strum(to_string = "two clusters have its id")]
    SharedId,
    #[strum(to_string = "it may be good")]
    MayBeGood,
    #[strum(to_string = "another tool has compressed it")]
    Compressed,
    #[strum(to_string = "it may have other data")]
    OtherData,
    #[strum(to_string = "newest verified")]
    Newest,
    #[strum(to_string = "highest revision")]
    HighestRevision,
    Last,
    Hourly,
    Daily,
    Weekly,
}

/// A snapshot, and the reasons to keep it that were found so far.
struct RetentionEntry<'a> {
    snapshot: &'a SavedSnapshot,
    reasons: BTreeSet<KeepReason>,
}

impl<'a> RetentionEntry<'a> {
    const fn new(snapshot: &'a SavedSnapshot) -> Self {
        Self { snapshot, reasons: BTreeSet::new() }
    }

    fn keep(&mut self, reason: KeepReason) {
        self.reasons.insert(reason);
    }

    fn decision(&self) -> PruneDecision<'a> {
        let mut reasons = self.reasons.iter().map(ToString::to_string).collect_vec();
        reasons.extend(self.snapshot.rollback_point().map(|point| point.to_string()));
        if reasons.is_empty() {
            return (self.snapshot, None);
        }
        (self.snapshot, Some(reasons.join(", ")))
    }
}

/// Applies the rule of this file. The decisions have the order of `saved`.
/// Snapshots of different contexts are of different clusters.
pub fn apply_retention(saved: &[SavedSnapshot], policy: RetentionPolicy) -> Vec<PruneDecision<'_>> {
    let mut entries = saved.iter().map(RetentionEntry::new).collect_vec();
    let mut clusters: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for entry in &mut entries {
        let snapshot = entry.snapshot;
        if snapshot.is_held() {
            entry.keep(KeepReason::Held);
        }
        match &snapshot.metadata {
            Some(metadata) => clusters.entry(metadata.cluster()).or_default().push(entry),
            None => entry.keep(KeepReason::NoMetadata),
        }
    }
    for cluster in clusters.into_values() {
        keep_in_cluster(cluster, policy);
    }
    entries.iter().map(RetentionEntry::decision).collect()
}

fn keep_in_cluster(mut entries: Vec<&mut RetentionEntry<'_>>, policy: RetentionPolicy) {
    entries.order_by_key(|entry| Reverse(entry.snapshot.taken_at));
    if let Some(reason) = reason_to_keep_all(&entries) {
        for entry in entries {
            entry.keep(reason);
        }
        return;
    }
    for entry in &mut entries {
        keep_if_in_doubt(entry);
    }
    entries.retain(|entry| entry.snapshot.is_verified());
    keep_fallbacks(&mut entries, policy);
    entries.retain(|entry| !entry.snapshot.is_fallback());
    if !entries.is_empty() {
        keep_verified(&mut entries, policy);
    }
}

/// A fallback competes with all snapshots, so later ones displace it. `verified` starts with the newest.
fn keep_fallbacks(verified: &mut [&mut RetentionEntry<'_>], policy: RetentionPolicy) {
    let mut all = verified.iter().map(|entry| RetentionEntry::new(entry.snapshot)).collect_vec();
    keep_verified(&mut all.iter_mut().collect_vec(), policy);
    for (entry, among_all) in verified.iter_mut().zip(all) {
        if entry.snapshot.is_fallback() {
            entry.reasons.extend(among_all.reasons);
        }
    }
}

/// Rule 2. `entries` start with the newest.
fn reason_to_keep_all(entries: &[&mut RetentionEntry<'_>]) -> Option<KeepReason> {
    let Some(newest) = entries.iter().find(|entry| entry.snapshot.is_verified()) else {
        return Some(KeepReason::NoneVerified);
    };
    // Snapshots from before a data loss always differ from the cluster, so they prove no second cluster.
    let mut since_loss =
        entries.iter().filter(|entry| entry.snapshot.loss_count() >= newest.snapshot.loss_count());
    if since_loss.any(|entry| entry.snapshot.is_of_other_cluster) {
        return Some(KeepReason::SharedId);
    }
    None
}

/// Rule 3, and rule 2 for a snapshot from an earlier time in which two clusters had its id.
fn keep_if_in_doubt(entry: &mut RetentionEntry<'_>) {
    let snapshot = entry.snapshot;
    if snapshot.has_shared_id {
        entry.keep(KeepReason::SharedId);
    }
    if !snapshot.is_verified() && !snapshot.is_damaged {
        entry.keep(KeepReason::MayBeGood);
    }
    if snapshot.is_damaged && is_compressed(&snapshot.path) {
        entry.keep(KeepReason::Compressed);
    }
    if snapshot.path.extension().is_some_and(|e| e.as_encoded_bytes().starts_with(b"kept-")) {
        entry.keep(KeepReason::OtherData);
    }
}

/// Rules 4 and 5. `verified` starts with the newest, and is not empty.
///
/// A clock can be set back, and a restore can set the revision back. So the policy is applied twice: in the
/// order of the times, and in the order of the revisions. A snapshot after a data loss counts as higher than
/// all snapshots before that loss.
fn keep_verified(verified: &mut [&mut RetentionEntry<'_>], policy: RetentionPolicy) {
    let newest = verified[0].snapshot;
    let is_newest_highest = verified.iter().all(|entry| entry.snapshot.position() <= newest.position());

    verified[0].keep(KeepReason::Newest);
    keep_periods(verified, policy);
    // If the newest snapshot is the highest, the clock is right again, and the revisions show the last saves.
    if !is_newest_highest {
        keep_last(verified, policy.last);
    }

    verified.order_by_key(|entry| Reverse(entry.snapshot.position()));
    if !is_newest_highest {
        verified[0].keep(KeepReason::HighestRevision);
    }
    keep_periods(verified, policy);
    keep_last(verified, policy.last);
}

fn keep_last(ordered: &mut [&mut RetentionEntry<'_>], count: u32) {
    for entry in ordered.iter_mut().take(count as usize) {
        entry.keep(KeepReason::Last);
    }
}

/// Keeps the first snapshot of each hour, day and week, until the policy has enough of them.
fn keep_periods(ordered: &mut [&mut RetentionEntry<'_>], policy: RetentionPolicy) {
    for (reason, count, period_format) in [
        (KeepReason::Hourly, policy.hourly, "%Y%m%d%H"),
        (KeepReason::Daily, policy.daily, "%Y%m%d"),
        (KeepReason::Weekly, policy.weekly, "%G%V"),
    ] {
        let mut periods = BTreeSet::new();
        for entry in ordered.iter_mut() {
            if periods.len() == count as usize {
                break;
            }
            let is_new_period = periods.insert(entry.snapshot.taken_at.strftime(period_format).to_string());
            if is_new_period {
                entry.keep(reason);
            }
        }
    }
}

/// What [`prune`] did with the files that were to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PruneResult {
    pub removed: Vec<PathBuf>,
    /// Each message names a file that should have been removed and was not.
    pub kept: Vec<String>,
}

/// Why a file was not removed.
#[derive(Debug, thiserror::Error)]
enum RemovalError {
    #[error("no verified snapshot of its cluster would remain")]
    NoneRemains,
    #[error("the newest verified snapshot, {0}, has changed")]
    NewestChanged(PathBuf),
    #[error("the newest verified snapshot, {0}, is damaged: {1}")]
    NewestDamaged(PathBuf, Damage),
    #[error("the newest verified snapshot, {0}, cannot be verified again: {1}")]
    NewestUnverified(PathBuf, SnapshotError),
    #[error("it has changed since the plan was made")]
    Changed,
    #[error("it cannot be read: {0}")]
    Unreadable(io::Error),
    #[error("it was marked as damaged, but a new verification found no damage")]
    NoDamage,
    #[error("it was marked as damaged, but cannot be verified again: {0}")]
    DamageUnverified(SnapshotError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl PruneResult {
    fn keep(&mut self, file: &Path, reason: &RemovalError) {
        self.kept.push(format!("{} was not removed: {reason}", file.display()));
    }
}

/// Removes the snapshots without a reason to keep them, and old partial files.
/// Files that have changed since the decision are kept.
/// Before it removes the first snapshot of a cluster, it verifies the newest one that is kept.
/// All these files must be in `directory`.
pub fn prune(directory: &Path, decisions: &[PruneDecision<'_>], partial_files: &[PathBuf]) -> PruneResult {
    let mut result = PruneResult::default();
    if partial_files.is_empty() && decisions.iter().all(|(_, reason)| reason.is_some()) {
        return result;
    }
    let directory = &match Directory::open(directory) {
        Ok(opened) => opened,
        Err(e) => {
            result.kept.push(format!("nothing was removed in {}: {e}", directory.display()));
            return result;
        }
    };
    prune_snapshots(directory, decisions, &mut result);
    prune_partial_files(directory, partial_files, &mut result);
    result
}

fn prune_snapshots(directory: &Directory, decisions: &[PruneDecision<'_>], result: &mut PruneResult) {
    let mut checked_clusters = BTreeMap::new();
    for (snapshot, _) in decisions.iter().filter(|(_, reason)| reason.is_none()) {
        let Some(metadata) = &snapshot.metadata else { continue };
        let check = checked_clusters
            .entry(metadata.cluster())
            .or_insert_with(|| check_newest(directory, decisions, metadata));
        match check {
            Ok(newest) => match remove(directory, snapshot, newest) {
                Ok(true) => result.removed.push(snapshot.path.clone()),
                Ok(false) => {}
                Err(reason) => result.keep(&snapshot.path, &reason),
            },
            Err(reason) => result.keep(&snapshot.path, reason),
        }
    }
}

fn prune_partial_files(directory: &Directory, partial_files: &[PathBuf], result: &mut PruneResult) {
    for file in partial_files {
        match remove_partial_file(directory, file, MIN_PARTIAL_FILE_AGE) {
            Ok(true) => result.removed.push(file.clone()),
            // Another process is writing it, or has finished it since the directory was listed.
            Ok(false) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => result.keep(file, &e.into()),
        }
    }
}

/// Reads the whole newest verified snapshot of the cluster that `old` is of, and returns its path.
/// A fallback counts only if there is no other snapshot.
fn check_newest<'a>(
    directory: &Directory,
    decisions: &[PruneDecision<'a>],
    old: &SnapshotMetadata,
) -> Result<&'a Path, RemovalError> {
    let kept = decisions.iter().filter(|(s, reason)| reason.is_some() && s.is_verified());
    let own = kept.filter(|(s, _)| s.metadata.as_ref().is_some_and(|m| m.cluster() == old.cluster()));
    let (newest, _) = own.min_by_key(|(s, _)| s.is_fallback()).ok_or(RemovalError::NoneRemains)?;
    let path = &newest.path;
    if !is_unchanged(directory, newest) {
        return Err(RemovalError::NewestChanged(path.clone()));
    }
    let report = verify(directory, path);
    let report = report.map_err(|e| RemovalError::NewestUnverified(path.clone(), e))?;
    match report.damages.into_iter().next() {
        Some(damage) => Err(RemovalError::NewestDamaged(path.clone(), damage)),
        None => Ok(path),
    }
}

fn verify(directory: &Directory, path: &Path) -> Result<VerifyReport, SnapshotError> {
    let file = directory.open_file(path).map_err(|reason| SnapshotError::io(path, reason))?;
    verify_file(&Snapshot::unpack(file, path)?, VerifyDepth::Full)
}

/// The metadata file may have changed: another process can verify the snapshot at the same time.
fn is_unchanged(directory: &Directory, snapshot: &SavedSnapshot) -> bool {
    let Ok(now) = read_snapshot_in(directory, snapshot.path.clone()) else { return false };
    now.stamp == snapshot.stamp
        && now.hold == snapshot.hold
        && now.size == snapshot.size
        && now.metadata.as_ref().map(|m| &m.sha256) == snapshot.metadata.as_ref().map(|m| &m.sha256)
}

/// Verifies the file again, because damage that only a full verification has found can have been a passing
/// read error. The error says why the file may be good.
fn check_damage(directory: &Directory, snapshot: &SavedSnapshot) -> Result<(), RemovalError> {
    let now = read_snapshot_in(directory, snapshot.path.clone()).map_err(RemovalError::Unreadable)?;
    // A wrong size, a wrong checksum and a failed drill need no second look.
    if now.is_damaged && now.metadata.is_some_and(|m| m.verified != Verification::Damaged) {
        return Ok(());
    }
    match verify(directory, &snapshot.path) {
        Ok(report) if report.damages.is_empty() => {
            SnapshotMetadata::store_verify_result(directory, &snapshot.path, &report.damages);
            Err(RemovalError::NoDamage)
        }
        Ok(_) | Err(SnapshotError::Damaged { .. }) => Ok(()),
        Err(e) => Err(RemovalError::DamageUnverified(e)),
    }
}

/// Removes a snapshot with its metadata file. Returns false if another process has removed it already.
/// `newest` takes over the time of its restore drill.
fn remove(directory: &Directory, snapshot: &SavedSnapshot, newest: &Path) -> Result<bool, RemovalError> {
    if !directory.contains(&snapshot.path) {
        return Ok(false);
    }
    if !is_unchanged(directory, snapshot) {
        return Err(RemovalError::Changed);
    }
    if snapshot.is_damaged {
        check_damage(directory, snapshot)?;
    }
    let metadata = SnapshotMetadata::read_in(directory, &snapshot.path).unwrap_or_default();
    if metadata.as_ref().and_then(|m| m.rollback) != snapshot.metadata.as_ref().and_then(|m| m.rollback) {
        return Err(RemovalError::Changed);
    }
    let last_drill_at = metadata.and_then(|metadata| metadata.drill_time());
    directory.remove(&snapshot.path)?;
    remove_hidden_files(directory, &snapshot.path);
    if let Ok(Some(kept)) = SnapshotMetadata::read_in(directory, newest)
        && kept.verified != Verification::Unknown
        && kept.drill_time() < last_drill_at
    {
        // After the removal, so that a full disk has space. If it fails, a finding asks for a drill too early.
        let _ = SnapshotMetadata { last_drill_at, ..kept }.store_in(directory, newest);
    }
    Ok(true)
}

#[cfg(test)]
mod tests;
