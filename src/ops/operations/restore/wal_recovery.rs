//! Keeps the writes that only the WAL has, in `recover quorum`.
//!
//! A private etcd replays them before the plan is shown, so the plan and its checks have the real revision.
//! If that is impossible, the plan counts the loss, and is blocked without `--accept-wal-loss`.
//! Entries that may never have been committed are kept too (see `uncommitted.rs`), but do not make this host
//! newer than another copy.
//!
//! Example: after a power cut, the db has revision 134, and the WAL has 66 later puts. The plan keeps
//! revision 200. Without an etcd program it is blocked, and keeps revision 134 only with that flag.

use itertools::Itertools;

use super::check_list::RestoreChecks;
use super::request::RecoveryFlags;
use super::target::MemberRestore;
use super::wal_writes::{WalLoss, WalWrites, count_entries};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::ObjectionKind;
use crate::host::data::restore::RestoreStage;
use crate::host::{EtcdProgram, ReplayedWal};
use crate::model::host::local_etcd::WalPosition;
use crate::model::text::quoted_path;
use crate::model::{RaftIndex, Revision};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::{CheckResult, PreflightCheck};
use crate::sandbox::wal_replay::{WalReplayError, replay_wal};
use crate::snapshot::{
    HistoryComparison, RestoredState, Snapshot, WalError, applied_index, cluster_release, compact_revision,
    compare_history, read_damaged_wal, read_wal,
};

impl MemberRestore {
    /// Compares the WAL with the db, and with what an earlier run has replayed.
    pub(super) fn find_wal_writes(&mut self) {
        let Some(survivor) = &self.request.survivor else { return };
        let is_prepared = self.stage >= RestoreStage::Prepared;
        if survivor.is_resumed {
            match self.earlier_replay {
                Some(earlier) if is_prepared => self.use_earlier_replay(earlier),
                Some(earlier) => {
                    let reason = "an earlier run has moved the old data aside".into();
                    let back = Change::new("move the old data back: it is in restore-ID/old-1").measured();
                    self.wal_writes = WalWrites::Lost(WalLoss::counted(earlier.entries, reason, back));
                }
                None => {}
            }
            return;
        }
        if survivor.has_outdated_wal() {
            return;
        }
        let wal = match self.read_own_wal() {
            Ok(wal) => wal,
            Err(loss) => return self.wal_writes = WalWrites::Lost(loss),
        };
        self.last_wal_write = Some(wal.last_write);
        let entries = wal.unapplied_entries(self.applied_index());
        if let Err(e) = self.find_uncommitted_writes(wal, self.applied_index()) {
            let reason = format!("{}: {e}", self.wal().display());
            return self.wal_writes = WalWrites::Lost(WalLoss::uncounted(reason));
        }
        if let Some(earlier) = self.earlier_replay
            && is_prepared
            && earlier.last_write == wal.last_write.0
            && earlier.skipped == self.skipped_entries().len() as u64
        {
            self.use_earlier_replay(earlier);
        } else if entries > 0 {
            self.wal_writes = WalWrites::Pending(wal, entries);
        }
    }

    fn use_earlier_replay(&mut self, earlier: ReplayedWal) {
        self.status.revision = earlier.revision;
        self.status.total_key = earlier.keys;
        self.wal_writes = WalWrites::Replayed(earlier);
    }

    fn applied_index(&self) -> RaftIndex {
        applied_index(&self.snapshot).unwrap_or(RaftIndex(0))
    }

    fn read_own_wal(&self) -> Result<WalPosition, WalLoss> {
        let directory = self.wal();
        let applied = self.applied_index();
        // This comes first, because the WAL of a running member grows.
        let intact = read_damaged_wal(&directory).ok();
        let damage = match read_wal(&directory) {
            Ok(Some(wal)) => match find_early_end(wal, intact, applied) {
                Some(damage) => damage,
                None => return Ok(wal),
            },
            Ok(None) => return Err(WalLoss::uncounted(format!("{} has no WAL", directory.display()))),
            Err(WalError::Io(e)) => return Err(WalLoss::uncounted(format!("{}: {e}", directory.display()))),
            Err(damage) => damage.to_string(),
        };
        Err(WalLoss {
            entries: intact.map(|wal| wal.unapplied_entries(applied)),
            ..WalLoss::uncounted(format!("the WAL is damaged ({damage})"))
        })
    }

    /// Replaces the db of the plan by a copy with the pending writes.
    pub(super) async fn replay_pending_writes(&mut self, warn: impl Fn(&str)) {
        let WalWrites::Pending(wal, entries) = self.wal_writes else { return };
        if self.damage.is_some() || self.is_blocked_despite(entries).await {
            return;
        }
        if let Err(loss) = self.replay(wal, entries, warn).await {
            self.wal_writes = WalWrites::Lost(loss);
        }
    }

    /// A host whose cluster works must not get a second etcd, which needs as much memory as the first one.
    async fn is_blocked_despite(&self, entries: u64) -> bool {
        if self.former_members.len() == 1 && self.data.is_database_open().unwrap_or(false) {
            return true;
        }
        let highest = Revision(self.status.revision.0.saturating_add_unsigned(entries));
        let objections = self.check_repair_at(highest).await.objections;
        objections.iter().any(|o| matches!(o.kind, ObjectionKind::Block | ObjectionKind::ClusterIsBack))
    }

    async fn replay(&mut self, wal: WalPosition, entries: u64, warn: impl Fn(&str)) -> Result<(), WalLoss> {
        let applied = self.applied_index();
        let unusable = |reason: &str| WalLoss::counted(entries, reason.into(), NextStep::default());
        if !self.former_members.iter().any(|m| m.id == wal.member_id) {
            return Err(unusable("the WAL is of a member that the db does not list"));
        }
        if !wal.can_replay_after(applied) || wal.committed > wal.last_index {
            return Err(unusable("the WAL does not continue where the db ends"));
        }
        // The check of etcdutl blocks the plan.
        let Ok(etcdutl) = &self.etcdutl else { return Ok(()) };
        let etcd = self.find_etcd(entries, warn).await?;
        let directory = self.wal();
        let skipped = self.skipped_entries();
        let replayed =
            replay_wal(&self.snapshot, &directory, applied, &skipped, etcd.binaries.clone(), &etcdutl.path);
        let (copy, status) = Box::pin(replayed).await.map_err(|e| describe_failure(entries, &e))?;
        self.wal_writes = WalWrites::Replayed(ReplayedWal {
            db_hash: self.status.hash,
            last_write: wal.last_write.0,
            entries: entries.saturating_sub(skipped.len() as u64),
            range_deletes: self.uncommitted.range_deletes().count() as u64,
            skipped: skipped.len() as u64,
            revision: status.revision,
            committed_revision: self.find_committed_revision(wal, &copy, status.revision).await,
            keys: status.total_key,
        });
        self.etcd_in_process = etcd.in_process;
        self.state = RestoredState::read(&copy);
        self.compact_revision = compact_revision(&copy);
        self.status = status;
        self.snapshot = copy;
        Ok(())
    }

    /// A leader that is cut off still adds entries to its WAL, while the others commit different ones.
    /// `replayed` is the db with all entries, and has `revision`.
    async fn find_committed_revision(
        &self,
        wal: WalPosition,
        replayed: &Snapshot,
        revision: Revision,
    ) -> Revision {
        let skipped = self.skipped_entries().len() as u64;
        let doubtful = wal.uncommitted_entries(self.applied_index()).saturating_sub(skipped);
        if doubtful == 0 || self.former_members.len() == 1 {
            return revision;
        }
        // An entry raises the revision by one at most.
        let mut committed = Revision(revision.0.saturating_sub_unsigned(doubtful)).max(self.file_revision);
        // A copy has only committed writes.
        for copy in self.read_target().await.copies {
            if copy.is_current
                && (committed < copy.revision && copy.revision <= revision)
                && let Ok(file) = Snapshot::open(&copy.path)
                && compare_history(&file, replayed) == Ok(HistoryComparison::Same)
            {
                committed = copy.revision;
            }
        }
        committed
    }

    /// Another release could apply an entry differently.
    async fn find_etcd(&self, entries: u64, warn: impl Fn(&str)) -> Result<EtcdProgram, WalLoss> {
        let needed = cluster_release(&self.snapshot);
        let cache = &self.request.cache;
        let etcdutl = self.request.etcdutl.as_deref();
        let found = EtcdProgram::find(needed, etcdutl, cache, &self.data, self.manifest(), warn).await;
        found.map_err(|reasons| {
            let name = needed.map_or("etcd".into(), |(major, minor)| format!("etcd {major}.{minor}"));
            let reasons = reasons.iter().map(|reason| format!(". {reason}")).join("");
            let place = match needed {
                Some(release) => quoted_path(&EtcdProgram::cached_path(cache, release)),
                None => "a directory in PATH".into(),
            };
            let copy = harmless!("copy {name} from its release archive to {place}, and try again");
            WalLoss::counted(entries, format!("no {name} was found for the replay{reasons}"), copy)
        })
    }

    /// Returns whether the stopped member has more writes in its WAL than when the plan was made.
    pub(super) fn has_new_wal_writes(&self) -> bool {
        let Some(planned) = self.last_wal_write else { return false };
        matches!(read_wal(&self.wal()), Ok(Some(wal)) if wal.last_write > planned)
    }
}

/// etcd takes an empty sector or a wrong length anywhere in its last file for an interrupted write, and
/// ignores the rest. `intact` is the position of all intact records.
fn find_early_end(wal: WalPosition, intact: Option<WalPosition>, applied: RaftIndex) -> Option<String> {
    let end = wal.last_index.0;
    if let Some(intact) = intact
        && ((intact.term, intact.last_index) > (wal.term, wal.last_index)
            || intact.committed > wal.committed.max(wal.last_index))
    {
        return Some(format!("it breaks off after entry {end}, but has later records"));
    }
    // A follower can apply an entry while it writes that entry to its WAL.
    if wal.last_index.behind(applied) > 1 {
        return Some(format!("it ends at entry {end}, and the db has applied entry {}", applied.0));
    }
    None
}

fn describe_failure(entries: u64, error: &WalReplayError) -> WalLoss {
    let repair = match error {
        WalReplayError::NoSpace(_) => {
            Change::new("set TMPDIR to a directory with more free space, and try again").measured()
        }
        _ => Change::new("correct that, and try again").measured(),
    };
    WalLoss::counted(entries, format!("the replay has failed: {error}"), repair)
}

impl RestoreChecks {
    /// It must follow the other checks that can block.
    pub(super) fn check_wal_writes(&mut self, restore: &MemberRestore) {
        let is_blocked = self.first(CheckResult::Block).is_some();
        match &restore.wal_writes {
            WalWrites::Replayed(replayed) => {
                self.pass(format!("a private etcd has replayed {}", count_entries(replayed.entries)));
            }
            WalWrites::Pending(..) if !is_blocked => self.block(
                "the WAL was not replayed, because the cluster has changed during the checks",
                Change::new("run this command again").measured(),
            ),
            WalWrites::Lost(loss) => self.check_wal_loss(restore, loss, is_blocked),
            WalWrites::Pending(..) | WalWrites::None => {}
        }
    }

    fn check_wal_loss(&mut self, restore: &MemberRestore, loss: &WalLoss, is_blocked: bool) {
        let reason = format!("the recovery would lose {}: {}", loss.describe(), loss.reason);
        // The steps of another check may lose less, or find the WAL.
        if restore.request.recovery.accepts_wal_loss || (is_blocked && loss.repair.steps().is_empty()) {
            return self.warn(reason);
        }
        let flags = RecoveryFlags { accepts_wal_loss: true, ..restore.request.recovery };
        let accept = Change::new("use the db alone")
            .by_etcdtop(restore.arguments_with(flags))
            .only_if("if you accept that loss");
        let next = loss.repair.clone().then(accept).with_flags(&restore.request.connection);
        // It comes first: with the WAL, this host may have the newest copy.
        self.all.insert(0, PreflightCheck::from_refusal(Refusal::new(reason, next)));
    }
}
