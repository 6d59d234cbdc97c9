//! The steps that protect data which a restore has made, with or without etcdtop.
//!
//! A copy from before the restore often has a higher revision, but the operator has given it up on purpose.
//! So a step goes back to it only after a condition that names both.

use super::copies::diagnose_again;
use super::members::stop_etcd_step;
use crate::advice::change::Change;
use crate::advice::guide::RESTORE;
use crate::advice::next_step::NextStep;
use crate::model::host::repair::{CopyKind, DataCopy, RepairEvidence, RestoredWal, WalDirContents};
use crate::model::text::quoted_path;
use crate::model::{Sentence, sentence};

/// Returns a text such as `undo the restore in /var/lib/etcd with /var/lib/etcd.old`.
/// It is `None` unless the data of this host is a restore, and the copy is the data from before it.
pub(super) fn describe_undo(evidence: &RepairEvidence, copy: &DataCopy) -> Option<String> {
    let own = &evidence.own;
    if copy.kind != CopyKind::OldData || !own.is_restored_after(copy.written_at) {
        return None;
    }
    let data_dir = quoted_path(own.setup.data_dir.as_ref()?);
    Some(format!("undo the restore in {data_dir} with {}", quoted_path(&copy.path)))
}

/// `undo` is the result of [`describe_undo`].
pub(super) fn repeat_or_undo(undo: &str, steps: Change) -> Change {
    let repeat = Change::new("restore its snapshot again").only_if("to keep the last restore");
    repeat.then(steps.continue_only_if(format!("you want to {undo}"))).into()
}

/// Returns the steps for a cluster that runs with the data of a restore, beside the data from before it.
pub fn advise_after_restore(evidence: &RepairEvidence) -> Option<NextStep> {
    let undo = evidence.copies.iter().find_map(|copy| describe_undo(evidence, copy))?;
    let accept = Change::new("accept the change").by_etcdtop("diagnose --accept-change");
    let go_back = Change::new(undo).by(RESTORE).only_if("if that restore was a mistake");
    Some(accept.only_if("to keep the restored data").then(go_back))
}

/// The text follows the name of the member.
pub(super) fn describe_restored_wal(wal: &RestoredWal) -> Sentence {
    let used = match wal.contents {
        WalDirContents::OtherWal => "has the WAL of other data",
        WalDirContents::Empty | WalDirContents::Missing => "has no WAL",
    };
    let [path, wal_dir] = [&wal.path, &wal.wal_dir].map(|path| quoted_path(path));
    sentence!("does not use its restored WAL, which is in {path}: its --wal-dir {wal_dir} {}", used)
}

/// `start` starts etcd after a stop.
pub(super) fn advise_restored_wal(evidence: &RepairEvidence, wal: &RestoredWal, start: Change) -> NextStep {
    let [path, wal_dir] = [&wal.path, &wal.wal_dir].map(|path| quoted_path(path));
    let mut steps = stop_etcd_step(&evidence.own.setup.installation);
    if wal.contents == WalDirContents::OtherWal {
        let command = format!("mv {wal_dir}/*.wal \"$(mktemp -d {wal_dir}/before-restore.XXXX)\"");
        steps = steps.then(Change::new("move the WAL of the other data aside").by_shell(command));
    }
    // The directory can be a mount point, which no rename replaces.
    let command = match wal.contents {
        WalDirContents::Missing => format!("mv -T {path} {wal_dir}"),
        WalDirContents::Empty | WalDirContents::OtherWal => format!("mv {path}/*.wal {wal_dir}/"),
    };
    steps = steps.then(Change::new("move the restored WAL to the --wal-dir").by_shell(command));
    // The other hosts may still have their old data.
    let has_peers = !evidence.peers.is_empty();
    steps.then(if has_peers { diagnose_again().into() } else { start }).measured()
}
