//! A restore of a `StatefulSet`, whose volumes etcdtop cannot reach.
//! It checks the request, fills in the guide, and checks the result.
//!
//! Only the snapshot can block the guide: if it is damaged, is compressed, or has no checksum at its end.
//! The state of the old cluster gives warnings: if it works, has a newer revision, or has a voter that does
//! not respond.
//!
//! Example: the snapshot has revision 500, and a member responds with revision 900. The user gets the guide,
//! and a warning to save a snapshot of that member first.

use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;

use super::check_list::RestoreChecks;
use super::expected_cluster::ExpectedCluster;
use super::report::{RestoreNotes, RestoreReport, describe_start};
use super::request::{KUBERNETES_NEEDS_BUMP, bump_at};
use crate::advice::change::{Change, harmless};
use crate::advice::copy_table::CopyRow;
use crate::advice::guide::GuideLine;
use crate::advice::installation::Guide;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::TO_ROLL_BACK;
use crate::model::installation::Installation;
use crate::model::keys::revisions::format_revision;
use crate::model::membership::MemberRecord;
use crate::model::text::quoted_path;
use crate::model::{ClusterEvidence, ClusterView, MemberView, Revision, UntrustedText};
use crate::ops::plan::PreflightCheck;
use crate::ops::plan::conditions::Refusal;
use crate::os::PathRule;
use crate::snapshot::{
    Platform, RestoredState, Snapshot, SnapshotError, SnapshotMetadata, VerifyDepth, applied_index,
    check_trailer_and_metadata, inspect, is_compressed, sample_writes, stored_members, verify_file,
};

/// The installation, and the data for its new cluster.
pub struct GuidedRequest {
    pub installation: Installation,
    pub guide: Guide,
    pub file: PathBuf,
    /// `--bump-revision 0`.
    pub keeps_revision: bool,
}

/// A checked request.
pub struct GuidedRecovery {
    pub checks: RestoreChecks,
    pub expected: ExpectedCluster,
    request: GuidedRequest,
    /// The members of the old cluster, or else those in the snapshot.
    members: Vec<MemberRecord>,
    platform: Platform,
    /// The value of etcdutl's `--bump-revision`.
    bump: i64,
}

impl GuidedRecovery {
    /// Reads the whole snapshot. `evidence` has no members if the cluster cannot be asked.
    pub fn new(mut request: GuidedRequest, evidence: &ClusterEvidence) -> Self {
        request.installation = Installation { kind: request.installation.kind, ..evidence.installation() };
        let members = evidence.members.iter().filter_map(MemberView::record).collect();
        let mut recovery = Self {
            checks: RestoreChecks::default(),
            expected: ExpectedCluster::new(evidence),
            request,
            members,
            platform: Platform::Other,
            bump: 0,
        };
        let urls = evidence.members.iter().flat_map(|m| &m.peer_urls).cloned().collect_vec();
        recovery.check_backup(&recovery.request.file.clone(), &urls);
        recovery.check_members(evidence);
        if evidence.healthy_voter_count() > 0 {
            let next = harmless!("find its repair instead")
                .by_etcdtop("diagnose")
                .only_if("if only one member is broken")
                .then(
                    harmless!("first save a snapshot of it")
                        .by_etcdtop("snapshot save")
                        .only_if(TO_ROLL_BACK),
                );
            let warning = Refusal::new("the cluster works", next.with_flags(&evidence.connection));
            recovery.checks.all.push(PreflightCheck::warning(warning));
        }
        recovery
    }

    fn check_members(&mut self, view: &ClusterView) {
        self.checks.copies.push(CopyRow::new(
            quoted_path(&self.request.file),
            Some(self.expected.revision).filter(|revision| revision.0 > 0),
            "chosen",
        ));
        for m in &view.members {
            self.checks.copies.push(if m.state.is_responding() {
                CopyRow::new(m.label(), revision(m), "runs")
            } else {
                CopyRow::new(m.label(), None, "no response: not checked")
            });
        }
        let newest = view.responding().max_by_key(|m| (revision(m), !m.learner));
        let Some((newest, highest)) = newest.and_then(|m| Some((m, revision(m)?))) else {
            return self.checks.warn(
                "no member responds to etcdtop, so the cluster may still work, or have newer data. Check \
                 that first, and replace the words in capitals in the steps",
            );
        };
        let place = format!("{} has revision {}", newest.label(), format_revision(highest));
        if self.expected.revision < highest {
            self.checks.warn(format!("{place}, which is newer: first save a snapshot of it"));
        }
        let silent = view.voters().filter(|m| !m.state.is_responding()).map(MemberView::label).join(", ");
        if !silent.is_empty() {
            self.checks.warn(format!(
                "no response from {silent}, where etcd may have newer data, or still accept writes. Make \
                 sure that it is gone for good"
            ));
        }
    }

    /// Describes the plan, without its guide.
    pub fn report(&self) -> RestoreReport {
        let GuidedRequest { installation, file, .. } = &self.request;
        let source = quoted_path(file);
        // The revision stays 0 if the snapshot is not valid.
        let kept = match self.expected.revision {
            Revision(0) => "the data".into(),
            revision => format!("revision {}", format_revision(revision)),
        };
        let mut loss = vec![format!("Kept: {kept} of {source}."), "Lost: all later writes.".into()];
        if self.expected.revision.0 > 0 {
            let start = Revision(self.expected.revision.0.saturating_add(self.bump));
            loss.push(describe_start(start, self.bump > 0, self.platform == Platform::Other));
        }
        let notes = RestoreNotes {
            loss,
            remarks: vec![format!(
                "You run the steps for {}. etcdtop changes no file, and checks the result.",
                installation.row().name
            )],
            repairs: Vec::new(),
        };
        let name = installation.stateful_set.clone().unwrap_or_else(|| installation.kind.to_string());
        RestoreReport::of_plan(name, Path::new(""), notes, &self.checks)
    }

    /// Returns the steps for the user. They must not be shown if a check blocks.
    pub fn guide(&self) -> Vec<GuideLine> {
        let GuidedRequest { installation, guide, file, .. } = &self.request;
        let started = self.members.iter().filter(|m| !m.name.is_empty()).collect_vec();
        let members = started
            .iter()
            .flat_map(|m| m.peer_urls.iter().map(move |url| format!("{}={url}", m.name)))
            .join(",");
        let bump = self.bump.to_string();
        let compacted = if self.bump > 0 { "true" } else { "false" };
        let mut lines = Vec::new();
        for line in *guide {
            if !line.has_placeholder("{name}") || started.is_empty() {
                let file = file.to_string_lossy();
                let values = [("file", &*file), ("bump", &bump), ("compacted", compacted)];
                lines.push(installation.fill_line(line, &values));
                continue;
            }
            for m in &started {
                let urls = m.peer_urls.iter().join(",");
                let values = [
                    ("name", m.name.raw()),
                    ("peer_urls", &urls),
                    ("members", &members),
                    ("bump", &bump),
                    ("compacted", compacted),
                ];
                lines.push(installation.fill_line(line, &values));
            }
        }
        lines
    }

    /// `peer_urls` are those of the old cluster.
    fn check_backup(&mut self, path: &Path, peer_urls: &[UntrustedText]) {
        if let Some(reason) = PathRule::Named.check(path).err().filter(|e| e.raw_os_error().is_none()) {
            self.checks.warn(format!("{reason}: that user can choose the data that you restore"));
        }
        if let Err(e) = self.check_snapshot(path, peer_urls) {
            let next = harmless!("find another snapshot").by_shell("etcdtop snapshot list");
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
        self.choose_bump(&snapshot);
        self.expected.snapshot_index = applied_index(&snapshot);
        self.expected.writes = sample_writes(&snapshot);

        let metadata = SnapshotMetadata::from_snapshot(&snapshot);
        self.checks.check_metadata(file, metadata.as_ref());
        for line in RestoredState::read(&snapshot).warnings(metadata.map(|metadata| metadata.taken_from)) {
            self.checks.warn(line);
        }
        let stored = stored_members(&snapshot).unwrap_or_default();
        if self.members.is_empty() {
            self.members = stored;
        } else if !stored.iter().any(|m| m.has_peer_url(peer_urls)) {
            self.checks.warn(
                "the snapshot may be of another cluster: it has other peer URLs. Check that this is the \
                 right file",
            );
        }
        Ok(())
    }

    fn choose_bump(&mut self, snapshot: &Snapshot) {
        self.platform = Platform::from_contents(&inspect(snapshot).unwrap_or_default());
        if self.request.keeps_revision && self.platform == Platform::Other {
            return;
        }
        if self.request.keeps_revision {
            self.checks.block(KUBERNETES_NEEDS_BUMP, NextStep::default());
        }
        self.bump = bump_at(Timestamp::now().as_millisecond(), self.expected.revision);
    }

    /// etcdutl would refuse the file only after all members are stopped.
    fn check_format(&mut self, snapshot: &Snapshot) {
        let file = snapshot.path();
        if is_compressed(file) {
            self.checks.block("etcdutl cannot unpack this file", Change::new("unpack it first").measured());
        } else if snapshot.trailer().is_none() {
            let file = quoted_path(file);
            let copy =
                format!("(umask 077; set -C; (cat {file}; openssl sha256 -binary {file}) >snapshot-copy.db)");
            let next = Change::new("restore this copy")
                .by_shell(copy)
                .only_if("if it is the db of a stopped member");
            self.checks.block("etcdutl needs a checksum at the end of the file", next);
        }
    }
}

fn revision(m: &MemberView) -> Option<Revision> {
    m.status.as_ref().map(|status| status.revision)
}
