//! Compares the age of an error in the log with that of the files.

use std::fs::DirEntry;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use jiff::{SignedDuration, Timestamp};

use super::data_dir::wal_files;
use crate::model::log::{LogEvent, LogReport};
use crate::model::messages::{Cause, Remedy};

/// A panic has no time, so etcd can write a file shortly after the last time in its log.
const MARGIN: SignedDuration = SignedDuration::from_secs(1);

/// The newest times of the db and the WAL files. Read them before the log: in a crash loop, a start after the reading of the
/// log would look like a repair of the files.
pub(super) struct DataFileTimes {
    /// The ctime, because `mv` and `cp -a` keep the mtime.
    changed_at: Option<Timestamp>,
    created_at: Option<Timestamp>,
    has_wal: bool,
    is_db_missing: bool,
}

impl DataFileTimes {
    pub(super) fn read(db: &Path, wal: &Path) -> Self {
        let segments = wal_files(wal).unwrap_or_default();
        let stats: Vec<_> =
            segments.iter().map(DirEntry::metadata).chain([db.metadata()]).flatten().collect();
        Self {
            changed_at: stats.iter().filter_map(|stat| Timestamp::from_second(stat.ctime()).ok()).max(),
            created_at: stats.iter().filter_map(|stat| stat.created().ok()?.try_into().ok()).max(),
            has_wal: !segments.is_empty(),
            is_db_missing: db.try_exists().is_ok_and(|exists| !exists),
        }
    }
}

/// Removes an error about the data if the files have changed since. Only the files then decide the repair.
pub(super) fn forget_error_of_former_files(log: &mut LogReport, files: &DataFileTimes) {
    let Some(cause) = log.exit_error.as_ref().and_then(|error| error.known) else { return };
    // Without a WAL, the error may be the only sign that the cluster has run before.
    if cause.row().remedy != Remedy::NewData || !files.has_wal {
        return;
    }
    let is_later = |file: Option<Timestamp>, line: Option<Timestamp>| {
        log.has_time_zone && file.zip(line).is_some_and(|(file, line)| file.duration_since(line) > MARGIN)
    };
    let failed_at = log.times_of(LogEvent::Failed).next_back();
    // Each start of a crash loop changes the files, but does not create them.
    let is_changed = is_later(files.changed_at, log.last_line_at) || is_later(files.created_at, failed_at);
    if is_changed || cause == Cause::DamagedDb && files.is_db_missing {
        (log.exit_error, log.is_stopped) = (None, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::log::LogError;

    #[test]
    fn error_about_the_data_counts_only_for_the_files_of_its_time() {
        let directory = tempfile::tempdir().unwrap();
        let wal = directory.path();
        for name in ["db", "0000000000000000-0000000000000000.wal"] {
            std::fs::write(wal.join(name), "").unwrap();
        }
        for (cause, age, db, counts) in [
            (Cause::DamagedDb, 0, "db", true),
            (Cause::DamagedDb, 0, "absent", false),
            (Cause::DamagedDb, 60, "db", false),
            (Cause::DamagedWal, 60, "absent", false),
            (Cause::DbBehindWal, 60, "db", false),
            (Cause::Removed, 60, "db", true),
            (Cause::DiskFull, 60, "db", true),
        ] {
            let mut log = LogReport {
                exit_error: Some(LogError { known: Some(cause), quote: "".into() }),
                last_line_at: Some(Timestamp::now() - SignedDuration::from_secs(age)),
                has_time_zone: true,
                ..LogReport::default()
            };
            forget_error_of_former_files(&mut log, &DataFileTimes::read(&wal.join(db), wal));
            assert_eq!(log.exit_error.is_some(), counts, "{cause:?}, {age}, {db}");
        }
    }
}
