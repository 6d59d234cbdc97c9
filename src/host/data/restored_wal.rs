//! Finds the WAL that a restore has made, if etcd would not start with it. It only reads.
//!
//! Without its own `--wal-dir`, etcdutl writes the new WAL to `member/wal`, and etcd reads the old one.
//! etcd then exits, or applies the old writes to the restored db. The ids prove nothing, because a restore
//! with the old token keeps them. So all of these must hold:
//! 1. `member/wal` is as etcdutl has left it: it ends in term 1, with the entries that add the members.
//! 2. The db has applied just these entries, so etcd has not used it.
//! 3. The WAL in `--wal-dir` is no copy of `member/wal`, and does not continue it.

use std::path::Path;

use super::directory::{DataDir, wal_files};
use super::reader::DataReader;
use crate::host::files::{modified_at, resolve};
use crate::model::Term;
use crate::model::host::local_etcd::WalPosition;
use crate::model::host::repair::{RestoredWal, WalDirContents};
use crate::snapshot::{Snapshot, applied_index};

pub(super) fn find_restored_wal(
    data: &DataDir,
    wal_dir: &Path,
    reader: &mut DataReader,
) -> Option<RestoredWal> {
    let path = data.wal();
    if resolve(wal_dir) == resolve(&path) {
        return None;
    }
    let restored = reader.read_wal(&path).ok()?;
    let applied = applied_index(&Snapshot::open(&data.database()).ok()?)?;
    if restored.term != Term(1) || restored.last_snapshot != applied || restored.last_index != applied {
        return None;
    }
    let contents = match wal_files(wal_dir) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => WalDirContents::Missing,
        Err(_) => return None,
        Ok(files) if files.is_empty() => WalDirContents::Empty,
        Ok(files) => {
            let written_at = files.iter().filter_map(|file| modified_at(&file.path())).max();
            let is_newer = written_at > data.etcdutl_ran_at();
            if reader.read_wal(wal_dir).is_ok_and(|used| continues(used, restored, is_newer)) {
                return None;
            }
            WalDirContents::OtherWal
        }
    };
    Some(RestoredWal { path, wal_dir: wal_dir.into(), contents })
}

/// The WAL of an earlier restore has the same start, but was written before this one.
fn continues(used: WalPosition, restored: WalPosition, is_newer: bool) -> bool {
    let has_same_start =
        used.cluster_id == restored.cluster_id && used.last_snapshot == restored.last_snapshot;
    used == restored || (has_same_start && is_newer)
}
