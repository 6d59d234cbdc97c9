//! The writes at the end of the WAL that may not be committed, in `recover quorum`.
//!
//! etcd stores its commit index only with the next entry. So such a write was either acknowledged just before
//! the crash, or has timed out because the quorum was lost. No file shows which.
//! A recovery keeps them all, and the plan says what they do. But one delete of a range can remove all data,
//! so the user must choose whether to skip it. The only member of a cluster commits each entry by itself.
//!
//! Example: the leader has lost its followers, and `del /app/ --prefix` times out. The recovery is refused until
//! the user chooses `skip`, which keeps the keys, or `apply`.

use std::io;

use super::check_list::RestoreChecks;
use super::request::{DeleteChoice, RecoveryFlags};
use super::target::MemberRestore;
use super::uncommitted_writes::count_keys;
use super::wal_writes::WalWrites;
use crate::advice::change::Change;
use crate::model::RaftIndex;
use crate::model::host::local_etcd::WalPosition;
use crate::snapshot::read_writes;

const DOUBT: &str = "may not be committed, but may have been acknowledged";

impl MemberRestore {
    pub(super) fn find_uncommitted_writes(&mut self, wal: WalPosition, applied: RaftIndex) -> io::Result<()> {
        if wal.uncommitted_entries(applied) > 0 && self.former_members.len() > 1 {
            self.uncommitted.writes = read_writes(&self.wal(), applied.max(wal.committed))?;
        }
        Ok(())
    }

    /// It must follow the replay, because the db may lack keys that the WAL has.
    pub(super) fn count_deleted_keys(&mut self) {
        let WalWrites::Replayed(replayed) = self.wal_writes else { return };
        let ranges = self.uncommitted.ranges();
        if !ranges.is_empty() {
            self.uncommitted.deleted_keys = count_keys(&self.snapshot, &ranges, replayed.committed_revision);
        }
    }

    /// Returns the entries that the replay leaves out.
    pub(super) fn skipped_entries(&self) -> Vec<RaftIndex> {
        if self.request.recovery.uncommitted_deletes != Some(DeleteChoice::Skip) {
            return Vec::new();
        }
        self.uncommitted.range_deletes().map(|(index, _)| *index).collect()
    }

    /// Returns what the user must decide about, if no flag has done that.
    pub fn describe_open_choice(&self) -> Option<String> {
        let has_range_delete = self.uncommitted.range_deletes().next().is_some();
        let is_replayed = matches!(self.wal_writes, WalWrites::Replayed(_));
        if !has_range_delete || !is_replayed || self.request.recovery.uncommitted_deletes.is_some() {
            return None;
        }
        Some(format!("the WAL ends with {}. It {DOUBT}", self.uncommitted.describe_range_deletes()))
    }

    /// Returns the lines of the plan that say what the uncommitted entries do.
    pub(super) fn describe_uncommitted(&self) -> Vec<String> {
        let WalWrites::Replayed(replayed) = self.wal_writes else { return Vec::new() };
        let mut lines = Vec::new();
        let others = self.uncommitted.describe_other_writes();
        if !others.is_empty() {
            lines.push(format!("Applied: {others}. Such a write {DOUBT}."));
        }
        let verb = if replayed.skipped > 0 { "Skipped" } else { "Applied" };
        if self.find_final_choice().is_some() {
            lines.push(format!("{verb}: the uncommitted deletes of ranges, as an earlier run has decided."));
        } else if replayed.range_deletes > 0 && self.request.recovery.uncommitted_deletes.is_some() {
            lines.push(format!("{verb}: {}. It {DOUBT}.", self.uncommitted.describe_range_deletes()));
        }
        lines
    }

    fn is_too_late_to_skip(&self) -> bool {
        let was_applied = self.earlier_replay.is_some_and(|run| run.range_deletes > 0 && run.skipped == 0);
        let is_skip = self.request.recovery.uncommitted_deletes == Some(DeleteChoice::Skip);
        was_applied && is_skip && self.skipped_entries().is_empty()
    }

    /// Returns the choice of an interrupted run that has moved the WAL aside.
    fn find_final_choice(&self) -> Option<DeleteChoice> {
        let WalWrites::Replayed(replayed) = self.wal_writes else { return None };
        if !self.request.survivor.as_ref()?.is_resumed || replayed.range_deletes == 0 {
            return None;
        }
        Some(if replayed.skipped > 0 { DeleteChoice::Skip } else { DeleteChoice::Apply })
    }
}

fn recover_with(restore: &MemberRestore, text: &'static str, choice: DeleteChoice) -> Change {
    let flags = RecoveryFlags { uncommitted_deletes: Some(choice), ..restore.request.recovery };
    Change::new(text).by_etcdtop(restore.arguments_with(flags))
}

impl RestoreChecks {
    /// It must follow the other checks that can block: their steps may make the choice needless.
    pub(super) fn check_uncommitted_deletes(&mut self, restore: &MemberRestore) {
        if let Some(earlier) = restore.find_final_choice()
            && restore.request.recovery.uncommitted_deletes.is_some_and(|choice| choice != earlier)
        {
            let reason = format!("an earlier run has made the new data with --uncommitted-deletes={earlier}");
            let finish = recover_with(restore, "finish that run, which keeps the old data", earlier);
            return self.block(reason, finish.measured().with_flags(&restore.request.connection));
        }
        if restore.is_too_late_to_skip() {
            self.warn(
                "the last recovery has applied the uncommitted delete, so this one cannot skip it. The data \
                 from before it is in restore-ID/old-1",
            );
        }
        let Some(reason) = restore.describe_open_choice() else { return };
        if self.has_block() {
            return self.warn(reason);
        }
        let skip = recover_with(restore, "skip that entry", DeleteChoice::Skip);
        let apply = recover_with(restore, "apply it instead", DeleteChoice::Apply);
        let next = skip
            .only_if("to keep the keys, or if you are not sure")
            .then(apply.only_if("to delete the keys"));
        self.block(reason, next.with_flags(&restore.request.connection));
        self.needs_only_choice = true;
    }

    /// Returns whether an answer to [`MemberRestore::describe_open_choice`] lets the recovery start.
    pub const fn needs_only_choice(&self) -> bool {
        self.needs_only_choice
    }
}
