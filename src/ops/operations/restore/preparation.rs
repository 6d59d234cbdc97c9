//! Completes a restore with what needs other programs: etcdutl, the replay of the WAL, and the final id.
//!
//! A watcher gets no event and no error if the revision goes back. So a restore raises the revision, and
//! marks it as compacted. The id says whether it does, and to which revision, so all members get the same one.
//! That revision follows the clock. So it is above that of each earlier restore, whichever file is restored.
//! Data that is not of Kubernetes keeps its revision with `--bump-revision 0`, or if the first host has no
//! etcdutl that can raise it.
//!
//! Example: m1 has etcdutl 3.5.9, and m2 has 3.5.21. With the id from m1, both keep the revision, and the
//! last step restarts all watchers. If m1 has the newer one, m2 is blocked until it has it too.

use super::request::RestoreId;
use super::target::MemberRestore;
use super::wal_writes::WalWrites;
use crate::host::data::restore::RestoreStage;
use crate::host::{Etcdutl, ProgramError};
use crate::model::Revision;
use crate::model::version::Release;
use crate::poll::memory::state_of_this_host;
use crate::snapshot::{Platform, Snapshot, compact_revision, newest_revision};

impl MemberRestore {
    /// Changes no file of the member. It may mount the image of etcd for a moment, and run a private etcd.
    /// `warn` reports an image that stays mounted.
    pub async fn complete(&mut self, warn: impl Fn(&str)) {
        self.find_wal_writes();
        self.find_v2_keys();
        let has_pending_writes = matches!(self.wal_writes, WalWrites::Pending(..));
        let mut can_bump = !self.request.keeps_revision;
        if self.stage == RestoreStage::NotPrepared || has_pending_writes || self.may_keep_revision() {
            can_bump = self.choose_etcdutl(&warn).await;
        }
        self.replay_pending_writes(&warn).await;
        if has_pending_writes && matches!(self.wal_writes, WalWrites::Replayed(_)) {
            // The data that an earlier run has prepared lacks these writes.
            self.id = self.new_id.clone();
            self.stage = RestoreStage::NotPrepared;
        }
        self.count_deleted_keys();
        self.choose_id(can_bump);
    }

    const fn may_keep_revision(&self) -> bool {
        matches!(self.platform, Platform::Other) && self.release.is_none() && self.request.pasted.bump == 0
    }

    /// Returns whether a new restore raises the revision.
    async fn choose_etcdutl(&mut self, warn: impl Fn(&str)) -> bool {
        let wants_bump = !self.request.keeps_revision;
        self.etcdutl = self.search_etcdutl(self.oldest_etcdutl(wants_bump), &warn).await;
        if self.etcdutl.is_ok() || !wants_bump || !self.may_keep_revision() {
            return wants_bump;
        }
        let Ok(older) = self.search_etcdutl(self.oldest_etcdutl(false), &warn).await else { return true };
        if self.request.restore_id.is_none() || self.bump().is_none() {
            self.etcdutl = Ok(older);
        }
        false
    }

    async fn search_etcdutl(
        &self,
        needed: Release,
        warn: impl Fn(&str),
    ) -> Result<Etcdutl, Vec<ProgramError>> {
        match &self.request.etcdutl {
            Some(path) => Etcdutl::from_named(path, needed).map_err(|reason| vec![reason]),
            None => Etcdutl::find(needed, &self.request.cache, &self.data, self.manifest(), warn).await,
        }
    }

    fn choose_id(&mut self, can_bump: bool) {
        let old_revision = self.read_old_revision();
        let in_file = self.status.revision.max(self.compact_revision);
        let asked_for = Revision(in_file.0.saturating_add(self.request.pasted.bump));
        let highest = old_revision.max(asked_for);
        let time = self.new_id.time_above(highest);
        self.new_id = if can_bump {
            RestoreId::with_bump_mark(time, &self.contents)
        } else {
            RestoreId::new(self.new_id.started_at, &self.contents)
        };
        if self.stage != RestoreStage::NotPrepared {
            return;
        }
        self.old_revision = old_revision;
        let is_continued = self.data.restore_directory(&self.id.to_string()).exists()
            && self.id.has_bump_mark(&self.contents) == self.new_id.has_bump_mark(&self.contents)
            && self.id.time_above(highest) == self.id.started_at;
        if self.request.restore_id.is_none() && !is_continued {
            self.id = self.new_id.clone();
        }
    }

    /// Returns the highest revision that this host has seen, or 0.
    fn read_old_revision(&self) -> Revision {
        let remembered = state_of_this_host().cluster.map_or(Revision(0), |record| record.revision);
        let (data, _) = self.old_files();
        let Ok(db) = Snapshot::open(&data.database()) else { return remembered };
        newest_revision(&db).unwrap_or(Revision(0)).max(compact_revision(&db)).max(remembered)
    }
}
