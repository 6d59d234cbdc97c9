//! The old snapshots that `snapshot save` removes first, so that the new one has space.
//! Snapshots of other clusters in the same directory are never removed.

use std::path::{Path, PathBuf};

use crate::cli::output::{TextReport, Tone, print_warning, report_removal};
use crate::cli::runtime::NEEDED_PATH_TIMEOUT;
use crate::config::Settings;
use crate::model::units::quantity;
use crate::model::{Bytes, ClusterEvidence};
use crate::ops::{is_generated_name, name_in_metadata};
use crate::os::blocking::run_with_timeout;
use crate::os::task::spawn_blocking;
use crate::snapshot::{
    DirectoryListing, PruneDecision, RetentionPolicy, SavedSnapshot, apply_retention, list, mark_shared_ids,
    prune,
};

/// What retention decided about the snapshots of one cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct OldSnapshots {
    directory: PathBuf,
    /// The snapshots of the cluster, each with the reason to keep it. `None`: it is removed.
    decisions: Vec<(SavedSnapshot, Option<String>)>,
    partial_files: Vec<PathBuf>,
    /// Why files stay although the policy does not keep them.
    problems: Vec<String>,
    /// Two clusters save in turn. The save itself fails then, because it shows a data loss.
    shared_ids: Vec<String>,
    /// Whether the user set a `--keep` flag.
    is_requested: bool,
}

impl OldSnapshots {
    /// Decides which snapshots of the polled cluster to remove from a directory. Removes nothing.
    pub(super) async fn find(
        settings: &Settings,
        evidence: &ClusterEvidence,
        directory: &Path,
        policy: RetentionPolicy,
    ) -> Self {
        let none = Self { is_requested: !policy.is_empty(), ..Self::default() };
        let Some(cluster) = evidence.cluster_id else { return none };
        if !none.is_requested {
            return none;
        }
        if settings.read_only.value {
            let problem = format!("read-only ({}): nothing is removed", settings.read_only.origin);
            return Self { problems: vec![problem], ..none };
        }
        let path = directory.to_owned();
        let listing = run_with_timeout(NEEDED_PATH_TIMEOUT, move || list(&path)).await;
        let DirectoryListing { mut snapshots, mut partial_files } = match listing {
            Some(Ok(listing)) => listing,
            Some(Err(e)) if e.kind() == std::io::ErrorKind::NotFound => return none,
            Some(Err(e)) => return none.keep_all(&format!("{}: {e}", directory.display())),
            None => return none.keep_all(&format!("{} does not respond", directory.display())),
        };
        let own = (Some(cluster), name_in_metadata(evidence));
        snapshots.retain(|s| s.metadata.as_ref().is_some_and(|m| m.cluster() == own));
        let name = settings.cluster_name(evidence.cluster_id);
        partial_files.retain(|file| is_generated_name(file, &name));
        let deciding = spawn_blocking(move || {
            let shared_ids = mark_shared_ids(&mut snapshots);
            let reasons: Vec<_> =
                apply_retention(&snapshots, policy).into_iter().map(|(_, reason)| reason).collect();
            (snapshots.into_iter().zip(reasons).collect(), shared_ids)
        });
        let (decisions, shared_ids) = deciding.await.unwrap_or_default();
        Self { directory: directory.to_owned(), decisions, partial_files, shared_ids, ..none }
    }

    fn keep_all(self, reason: &str) -> Self {
        Self { problems: vec![format!("no old snapshot is removed: {reason}")], ..self }
    }

    /// For the save of a member without a leader: only snapshots of the same kind make space for it.
    pub(super) fn keep_better_files(&mut self) {
        for (snapshot, reason) in &mut self.decisions {
            if reason.is_none() && !snapshot.has_no_leader() && !snapshot.is_damaged {
                *reason = Some("the new snapshot may lack writes".into());
            }
        }
    }

    fn rollback_rows(&self) -> TextReport {
        let mut report = TextReport::default();
        for (snapshot, _) in &self.decisions {
            if let Some(point) = snapshot.rollback_point() {
                report.row(Tone::Quiet, "kept", format!("{}: from {point}", snapshot.path.display()));
            }
        }
        report
    }

    /// Returns the files that will be removed.
    pub(super) fn files(&self) -> Vec<&Path> {
        let snapshots = self.decisions.iter().filter(|(_, reason)| reason.is_none());
        snapshots.map(|(s, _)| s.path.as_path()).chain(self.partial_files.iter().map(AsRef::as_ref)).collect()
    }

    /// Returns the space that the removed snapshots free.
    pub(super) fn size(&self) -> Bytes {
        Bytes(self.decisions.iter().filter(|(_, reason)| reason.is_none()).map(|(s, _)| s.size.0).sum())
    }

    /// Removes the files, and prints each one. Returns false if a file could not be removed.
    pub(super) fn remove(&self) -> bool {
        for problem in self.problems.iter().chain(&self.shared_ids) {
            print_warning(problem.as_str());
        }
        self.rollback_rows().print_on_stderr();
        let decisions: Vec<PruneDecision<'_>> =
            self.decisions.iter().map(|(snapshot, reason)| (snapshot, reason.clone())).collect();
        report_removal(&prune(&self.directory, &decisions, &self.partial_files)) && self.problems.is_empty()
    }

    /// Returns the rows of a dry run. Empty if the user set no `--keep` flag.
    pub(super) fn describe(&self) -> TextReport {
        let mut report = TextReport::default();
        let files = self.files();
        if !files.is_empty() {
            let count = quantity(files.len() as u64, "old file");
            report.row(Tone::Quiet, "removes", format!("{count} of this cluster first:"));
        } else if self.is_requested {
            report.row(Tone::Quiet, "removes", "no old snapshot");
        }
        for file in files {
            report.fixed_row(Tone::Quiet, "", file.to_string_lossy());
        }
        report.append(self.rollback_rows());
        for problem in self.problems.iter().chain(&self.shared_ids) {
            report.row(Tone::Warning, "warning", problem.as_str());
        }
        report
    }
}
