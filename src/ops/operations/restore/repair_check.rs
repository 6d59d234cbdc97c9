//! Compares a restore with the repair that loses least.
//! This runs before the confirmation, and again before each step.
//!
//! The rule:
//! 1. `diagnose::repair::check_new_cluster` gets the files of this host and the answers of the other members.
//!    Each of its objections blocks the restore or warns, by its kind. If the restore writes into a directory
//!    that etcd does not use, the files of etcd's own directory give further warnings.
//! 2. `recover quorum` is also blocked if etcd runs as the only member, with an undamaged WAL. It always has
//!    a warning. Neither applies after an earlier run has moved the old data aside.
//! 3. If the old cluster is back and this member still has its old data, the static pods that an earlier run
//!    has stopped are started again. After any other objection they stay stopped.
//!
//! Example: `recover quorum` has stopped the pods of m1, and was killed. Then m2 and m3 return, and m1 can
//! rejoin them with its data. The next run is blocked, and moves the manifests of m1 back.

use std::io;
use std::path::Path;
use std::sync::{MutexGuard, PoisonError};

use jiff::Timestamp;

use super::check_list::{OldClusterAdvice, RestoreChecks};
use super::survivor::Survivor;
use super::target::MemberRestore;
use super::wal::has_data_dir;
use super::wal_writes::WalWrites;
use crate::advice::change::harmless;
use crate::advice::copy_table::CopyRow;
use crate::diagnose::repair::{
    ClusterRequest, Objection, ObjectionKind, advise_force_new_cluster, advise_stop, check_new_cluster,
    check_separate_copy, left_out_names, list_copies,
};
use crate::host::data::directory::DataDir;
use crate::host::data::restore::resolve;
use crate::host::static_pods::{ETCD, MANIFESTS};
use crate::host::{
    DataReader, EtcdSetup, HostFiles, MemberFiles, apply_logged_error, container_with_data,
    read_repair_evidence, stored_setups,
};
use crate::model::host::repair::{OwnData, Peer, RepairEvidence};
use crate::model::text::quoted_path;
use crate::model::{Revision, UntrustedText};
use crate::ops::plan::CheckResult;
use crate::ops::plan::conditions::Refusal;
use crate::os::files::directory_of;

/// The result of the comparison at one time.
pub(super) struct RepairCheck {
    pub(super) objections: Vec<Objection>,
    copies: Vec<CopyRow>,
    advice: OldClusterAdvice,
    has_slow_journal: bool,
}

impl RestoreChecks {
    pub(super) async fn check_cluster(&mut self, restore: &MemberRestore) {
        let RepairCheck { objections, copies, advice, has_slow_journal } = restore.check_repair().await;
        self.copies = copies;
        self.old_cluster = advice;
        for objection in objections {
            self.add_objection(restore, objection);
        }
        if has_slow_journal {
            self.warn(
                "journalctl has not answered in time; first read etcd's log, and stop if this member was \
                 removed from its cluster",
            );
        }
        if let Some(survivor) = &restore.request.survivor
            && !survivor.is_resumed
        {
            self.check_recovery(restore, survivor);
        }
    }

    fn add_objection(&mut self, restore: &MemberRestore, objection: Objection) {
        let kind = objection.kind;
        if kind.is_quorum_warning() {
            self.has_quorum_warning = true;
        }
        if kind.is_blocking() && self.objection.is_none() {
            self.objection = Some(kind);
        }
        let Refusal { reason, next } = restore.describe(&objection);
        match kind {
            ObjectionKind::ClusterWorks { .. } => self.old_cluster.quorum = Some(objection),
            ObjectionKind::PeersRun => self.block_until_stopped(reason, next),
            _ => self.block_or_warn(kind.is_blocking(), reason, next),
        }
    }

    fn check_recovery(&mut self, restore: &MemberRestore, survivor: &Survivor) {
        let is_running =
            restore.data.is_database_open().unwrap_or(false) && survivor.data.wal_damage.is_none();
        if is_running && survivor.member_count == 1 {
            self.block(
                "etcd runs as the only member, so it has a quorum",
                harmless!("find the cause").by_shell(restore.request.connection.etcdtop("diagnose")),
            );
        }
        // `--yes` confirms no plan with a warning, and must never confirm a recovery.
        if self.first(CheckResult::Warn).is_none() {
            self.warn("writes that this member does not have are lost for good");
        }
    }

    /// Undoes what an earlier run has stopped, if the checks have found that the old cluster is back.
    /// Returns a sentence about the stopped pods, if there are any.
    pub fn undo_earlier_run(&self, restore: &MemberRestore) -> Option<String> {
        if restore.data.check_start(&restore.id.to_string()).is_err() {
            return None;
        }
        restore.undo_and_describe(self.objection?)
    }
}

impl MemberRestore {
    pub(super) async fn check_repair(&self) -> RepairCheck {
        match self.wal_writes {
            WalWrites::Replayed(replayed) => self.check_repair_at(replayed.committed_revision).await,
            _ => self.check_repair_at(self.status.revision).await,
        }
    }

    /// `revision` is that of the chosen data.
    pub(super) async fn check_repair_at(&self, revision: Revision) -> RepairCheck {
        let request = ClusterRequest {
            is_recovery: self.request.is_recovery(),
            revision: revision.max(Revision(1)),
            name: &self.name,
            members: &self.members,
            former_names: &self.former_names(),
        };
        let mut evidence = self.read_target().await;
        let mut objections = check_new_cluster(&evidence, &request);
        // Only the advice to start etcd needs the full check of the old files, which can take minutes.
        if objections.iter().any(needs_valid_data) && self.has_damaged_data() {
            evidence.own.data = evidence.own.data.rejected();
            objections = check_new_cluster(&evidence, &request);
        }
        if let Some(member) = &self.untouched_member {
            let has_data = evidence.own.data != OwnData::Missing;
            evidence = self.collect_evidence(&member.data, &member.wal, Some(&member.setup)).await;
            let of_target = objections.into_iter().filter(|o| has_data || o.kind.is_blocking());
            objections = of_target.chain(check_separate_copy(&evidence, &request)).collect();
            objections.dedup();
        }
        if !self.has_old_data() {
            objections.retain(|o| !matches!(o.kind, ObjectionKind::ClusterWorks { .. }));
        }
        let mut copies = list_copies(&evidence);
        if !request.is_recovery {
            let chosen = CopyRow::new(quoted_path(&self.file), Some(request.revision), "chosen");
            put_first(&mut copies, chosen.written_at(self.snapshot_time(), evidence.read_at));
        }
        let running = evidence.peers.iter().filter_map(Peer::running);
        let mut working = running.filter(|etcd| etcd.has_leader == Some(true));
        let advice = OldClusterAdvice {
            quorum: None,
            has_restored_id: working.any(|etcd| etcd.cluster_id == Some(self.cluster_id())),
            stop: advise_stop(&evidence, &request, !self.request.moves_pods),
            left_out: left_out_names(&evidence, &request),
            force_new_cluster: advise_force_new_cluster(&evidence, self.wal_dir.as_deref()),
        };
        RepairCheck { objections, copies, advice, has_slow_journal: evidence.has_slow_journal }
    }

    fn snapshot_time(&self) -> Option<Timestamp> {
        if let Some(metadata) = &self.metadata {
            return Some(metadata.taken_at);
        }
        let modified_at = self.file.metadata().ok()?.modified().ok()?;
        Timestamp::try_from(modified_at).ok()
    }

    /// Returns the voters of the snapshot that share no peer URL with the new cluster, unless it has only one
    /// member.
    fn former_names(&self) -> Vec<UntrustedText> {
        if self.former_members.len() <= 1 {
            return Vec::new();
        }
        let new_urls: Vec<_> = self.members.iter().flat_map(|(_, urls)| urls).map(String::as_str).collect();
        let voters = self.former_members.iter().filter(|m| !m.is_learner);
        let left_out = voters.filter(|m| !m.peer_urls.iter().any(|url| new_urls.contains(&url.raw())));
        left_out.map(|m| m.name.clone()).collect()
    }

    fn reader(&self) -> MutexGuard<'_, DataReader> {
        self.reader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_damaged_data(&self) -> bool {
        !self.data.is_database_open().unwrap_or(true)
            && self.reader().read(&self.data.database(), &self.wal()).damage().is_some()
    }

    /// Returns the evidence of the directory that the restore replaces.
    pub(super) async fn read_target(&self) -> RepairEvidence {
        let host = HostFiles::this();
        let stored = stored_setups(&host).find(|setup| has_data_dir(setup, &self.data.path));
        let setup = stored.or_else(|| container_with_data(&host, &self.data.path));
        self.collect_evidence(&self.data, &self.wal(), setup.as_ref()).await
    }

    async fn collect_evidence(
        &self,
        data: &DataDir,
        wal: &Path,
        setup: Option<&EtcdSetup>,
    ) -> RepairEvidence {
        let host = HostFiles::this();
        let options = &self.request.peer_check;
        // etcdtop remembers only the first etcd of a host.
        let is_first = match stored_setups(&host).next() {
            Some(first) => has_data_dir(&first, &data.path),
            None => setup.is_none() && self.untouched_member.is_none(),
        };
        let mut memory = options.memory(is_first);
        if !self.request.is_recovery() {
            memory.snapshot_directories.push(directory_of(&self.file).into());
        }
        // The report is about the old data.
        let report = match &self.request.survivor {
            Some(survivor) if self.has_old_data() => Some(&survivor.data),
            _ => None,
        };
        let mut evidence = read_repair_evidence(
            &host,
            MemberFiles { data, wal, setup, report, is_copy_needed: true },
            &memory,
            &mut self.reader(),
        );
        evidence.unread_copies.retain(|copy| resolve(&copy.path) != self.file);
        // After an interrupted run, no file in place says which member of the old data this is.
        if let Some(survivor) = &self.request.survivor
            && survivor.is_resumed
        {
            evidence.peers.retain(|peer| !peer.record.has_peer_url(&survivor.member.peer_urls));
        }
        if data.path == self.data.path {
            evidence.own.setup.installation = self.installation();
        }
        let credentials = setup.and_then(EtcdSetup::peer_credentials);
        if data.is_database_open().unwrap_or(false) {
            options.ask_own_member(&mut evidence, credentials.as_ref()).await;
        } else if let Some(setup) = setup
            && report.is_some()
        {
            apply_logged_error(&host, setup, data, &mut evidence);
        }
        options.ask_peers(&mut evidence, credentials.as_ref()).await;
        if !self.request.is_recovery() {
            options.ask_for_health(&mut evidence).await;
        }
        if options.has_short_names {
            evidence.shorten_names();
        }
        evidence
    }

    pub(super) fn describe(&self, objection: &Objection) -> Refusal {
        Refusal::new(&objection.reason, objection.next.clone().with_flags(&self.request.connection))
    }

    /// Starts the static pods that this restore has stopped, if the old cluster is back and this member still
    /// has its old data. Returns whether it has started any. The caller must hold the lock of the data
    /// directory, or know that it is free.
    fn undo_stop(&self, objection: ObjectionKind) -> io::Result<bool> {
        let pods = &self.request.pods;
        let has_old_data = self.has_old_data() && self.data.member().is_dir();
        if objection != ObjectionKind::ClusterIsBack || !has_old_data || !pods.has_stopped_pods() {
            return Ok(false);
        }
        pods.start(&[ETCD])?;
        pods.start(&MANIFESTS)?;
        Ok(true)
    }

    /// Returns the end of a refusal: what has become of the stopped pods.
    pub(super) fn undo_and_describe(&self, objection: ObjectionKind) -> Option<String> {
        let pods = &self.request.pods;
        Some(match self.undo_stop(objection) {
            Ok(true) => "The manifests of the stopped pods are back in place".into(),
            Ok(false) if pods.has_stopped_pods() => format!(
                "The control plane of this host is stopped. When this member is repaired, start it with: {}",
                pods.start_command()
            ),
            Ok(false) => return None,
            Err(e) => format!("The stopped pods cannot be started ({e}). Run: {}", pods.start_command()),
        })
    }
}

/// Returns whether the objection counts on a start of this member with its data.
const fn needs_valid_data(objection: &Objection) -> bool {
    matches!(
        objection.kind,
        ObjectionKind::ClusterIsBack | ObjectionKind::ClusterWorks { is_member_broken: false }
    )
}

/// Replaces the row of the same file, and keeps its number of keys.
fn put_first(copies: &mut Vec<CopyRow>, chosen: CopyRow) {
    let keys = copies.iter().find(|row| row.place == chosen.place).and_then(|row| row.keys);
    copies.retain(|row| row.place != chosen.place);
    copies.insert(0, CopyRow { keys, ..chosen });
}
