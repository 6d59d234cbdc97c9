//! Checks that a backup is valid, of this cluster, and in a format that etcdutl takes.

use std::path::Path;

use super::GuidedRecovery;
use crate::model::UntrustedText;
use crate::model::next_step::NextStep;
use crate::model::text::quoted_path;
use crate::os::PathRule;
use crate::snapshot::{
    RestoredState, Snapshot, SnapshotError, SnapshotMetadata, Verification, VerifyDepth, applied_index,
    check_trailer_and_metadata, is_compressed, sample_writes, stored_members, verify_file,
};

impl GuidedRecovery {
    /// `peer_urls` are those of the old cluster.
    pub(super) fn check_backup(&mut self, path: &Path, peer_urls: &[UntrustedText]) {
        if let Some(reason) = PathRule::Named.check(path).err().filter(|e| e.raw_os_error().is_none()) {
            self.checks.warn(format!("{reason}: that user can choose the data that you restore"));
        }
        if let Err(e) = self.check_snapshot(path, peer_urls) {
            let next = NextStep::shell("find another one", "etcdtop snapshot list");
            self.checks.block(format!("the snapshot is not valid: {e}"), next);
        }
    }

    fn check_snapshot(&mut self, file: &Path, peer_urls: &[UntrustedText]) -> Result<(), SnapshotError> {
        let snapshot = Snapshot::open(file)?;
        let report = verify_file(&snapshot, VerifyDepth::Full)?;
        if let Some(damage) =
            check_trailer_and_metadata(&snapshot, true).into_iter().chain(report.damages).next()
        {
            return Err(SnapshotError::Damaged { path: file.into(), damage });
        }
        self.checks.pass("the snapshot is verified");
        self.check_format(&snapshot);
        self.expected.revision = report.status.revision;
        self.expected.snapshot_index = applied_index(&snapshot);
        self.expected.writes = sample_writes(&snapshot);

        let metadata = SnapshotMetadata::read_valid(file);
        if metadata.as_ref().is_some_and(|metadata| metadata.verified == Verification::DrillFailed) {
            self.checks.warn("a restore drill of this snapshot has failed: use another one if you can");
        }
        for line in RestoredState::read(&snapshot).warnings(metadata.map(|metadata| metadata.taken_from)) {
            self.checks.warn(line);
        }
        let stored = stored_members(&snapshot).unwrap_or_default();
        if self.members.is_empty() {
            self.members = stored;
        } else if !stored.iter().any(|m| m.has_peer_url(peer_urls)) {
            self.checks.warn("the snapshot may be of another cluster: it has other peer URLs. Check that this is the right file");
        }
        Ok(())
    }

    /// etcdutl would refuse the file only after all members are stopped.
    fn check_format(&mut self, snapshot: &Snapshot) {
        let file = snapshot.path();
        if is_compressed(file) {
            self.checks.block("etcdutl cannot unpack this file", "unpack it first");
        } else if snapshot.trailer().is_none() {
            let file = quoted_path(file);
            let copy =
                format!("(umask 077; set -C; (cat {file}; openssl sha256 -binary {file}) >snapshot-copy.db)");
            let next = NextStep::shell("if it is the db of a stopped member, restore this copy", copy);
            self.checks.block("etcdutl needs a checksum at the end of the file", next);
        }
    }
}
