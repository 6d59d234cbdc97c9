//! Decides which snapshots of a directory to keep, and removes the others.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use itertools::Itertools;

use super::listing::{SavedSnapshot, read_snapshot_in};
use super::metadata::{SnapshotMetadata, Verification};
use super::partial_file::{MIN_PARTIAL_FILE_AGE, remove_partial_file};
use super::replace::remove_hidden_files;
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

/// Applies the policy to each cluster separately, with hours, days and weeks in UTC. Snapshots of different
/// contexts are of different clusters. Only verified snapshots count. Besides them, it keeps:
/// - the newest verified snapshot of each cluster, and that with the highest revision since the last data loss
/// - held snapshots, those without a metadata file, those that may be good, and those that a save has kept
/// - all snapshots of a cluster without a verified one
/// - the snapshots of two clusters with one id
pub fn apply_retention(saved: &[SavedSnapshot], policy: RetentionPolicy) -> Vec<PruneDecision<'_>> {
    let mut reasons: Vec<Vec<&str>> = vec![Vec::new(); saved.len()];
    let mut clusters: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (i, s) in saved.iter().enumerate() {
        if s.is_held() {
            reasons[i].push("held");
        }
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
    let texts = reasons.iter().map(|reasons| (!reasons.is_empty()).then(|| reasons.join(", ")));
    saved.iter().zip(texts).collect()
}

/// The positions of the snapshots to keep, each with a reason. A snapshot can have several.
fn keep_of_cluster(
    saved: &[SavedSnapshot],
    snapshots: &[usize],
    policy: RetentionPolicy,
) -> Vec<(usize, &'static str)> {
    let mut verified: Vec<_> = snapshots.iter().copied().filter(|i| saved[*i].is_verified()).collect();
    verified.sort_by_key(|i| std::cmp::Reverse(saved[*i].taken_at));
    let Some(newest) = verified.first() else {
        return keep_all(snapshots, "its cluster has no verified snapshot");
    };
    // Older snapshots differ from the cluster after each data loss.
    let mut since_loss = snapshots.iter().filter(|i| saved[**i].loss_count() >= saved[*newest].loss_count());
    if since_loss.any(|i| saved[*i].is_of_other_cluster) {
        return keep_all(snapshots, "two clusters have its id");
    }
    let mut keep = Vec::new();
    for &i in snapshots {
        let snapshot = &saved[i];
        if snapshot.has_shared_id {
            keep.push((i, "two clusters have its id"));
        }
        if !snapshot.is_verified() && !snapshot.is_damaged {
            keep.push((i, "it may be good"));
        }
        if snapshot.is_damaged && is_compressed(&snapshot.path) {
            keep.push((i, "another tool has compressed it"));
        }
        if snapshot.path.extension().is_some_and(|e| e.as_encoded_bytes().starts_with(b"kept-")) {
            keep.push((i, "it may have other data"));
        }
    }
    keep.push((*newest, "newest verified"));
    // A clock can be set back. Then only the revisions show the order of the saves.
    let mut by_revision = verified.clone();
    by_revision.sort_by_key(|i| std::cmp::Reverse(saved[*i].position()));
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

fn keep_all(snapshots: &[usize], reason: &'static str) -> Vec<(usize, &'static str)> {
    snapshots.iter().map(|i| (*i, reason)).collect()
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
    for file in partial_files {
        match remove_partial_file(directory, file, MIN_PARTIAL_FILE_AGE) {
            Ok(true) => result.removed.push(file.clone()),
            // Another process is writing it, or has finished it since the directory was listed.
            Ok(false) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => result.keep(file, &e.into()),
        }
    }
    result
}

/// Reads the whole newest verified snapshot of the cluster that `old` is of, and returns its path.
fn check_newest<'a>(
    directory: &Directory,
    decisions: &[PruneDecision<'a>],
    old: &SnapshotMetadata,
) -> Result<&'a Path, RemovalError> {
    let mut kept = decisions.iter().filter(|(s, reason)| reason.is_some() && s.is_verified());
    let newest = kept.find(|(s, _)| s.metadata.as_ref().is_some_and(|m| m.cluster() == old.cluster()));
    let (newest, _) = newest.ok_or(RemovalError::NoneRemains)?;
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
