//! Decides whether the error of etcd's last exit still applies, and what it means for a repair.
//! [`judge_exit_error`] forgets an error that is about an earlier state.
//! If the error remains, `retest.rs` tests whether its cause still exists.
//!
//! An error that asks for new data leads to a repair that replaces the data. So it is forgotten if it may be
//! about other files than those that the member has now:
//! - The member has a WAL, and its files have changed since the error, or the damaged db is gone.
//!   This does not apply to a removed member. A change counts only if the log has a time zone.
//! - The files are valid, and the error is older than 10 min or than the settings. "Already bootstrapped" is
//!   forgotten at once, because etcd logs it only without a WAL.
//! - The error says that the member was removed, but it joins again, without a WAL or with newer files.
//!
//! If the settings have changed since, an error about a setting is forgotten. So is a permission error, if the
//! files are valid.
//! An error that remains, and asks for new data, counts more than files that look valid.
//!
//! Example: etcd exits at 10:00 with a damaged db, and at 10:02 the user puts a good copy in its place.
//! If the log has a time zone, the error is forgotten, and the member counts as stopped.

mod retest;

use std::fs::DirEntry;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use self::retest::retest;
use crate::advice::causes::Remedy;
use crate::host::data::directory::{DataDir, wal_directory, wal_files};
use crate::host::discovery::settings_source::settings_changed_at;
use crate::host::files::{HostFiles, is_absent};
use crate::host::log::sources::read_setup_log;
use crate::host::settings::setup::EtcdSetup;
use crate::model::Bytes;
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::repair::{OwnData, OwnRole, RepairEvidence};
use crate::model::log::{Cause, LogEvent, LogReport};
use crate::model::units::time_between;

/// The kubelet starts a container again within five minutes. An older error may be about other data.
const MAX_EXIT_ERROR_AGE: Duration = Duration::from_secs(600);
/// A panic has no time, so etcd can write a file shortly after the last time in its log.
const MARGIN: SignedDuration = SignedDuration::from_secs(1);

/// The newest times of the db and the WAL files. Read them before the log: in a crash loop, a start after the
/// reading of the log would look like a repair of the files.
pub(super) struct DataFileTimes {
    /// The ctime, because `mv` and `cp -a` keep the mtime.
    changed_at: Option<Timestamp>,
    created_at: Option<Timestamp>,
    has_wal: bool,
    is_db_missing: bool,
}

impl DataFileTimes {
    pub(crate) fn read(db: &Path, wal: &Path) -> Self {
        let segments = wal_files(wal).unwrap_or_default();
        let stats: Vec<_> =
            segments.iter().map(DirEntry::metadata).chain([db.metadata()]).flatten().collect();
        Self {
            changed_at: stats.iter().filter_map(|stat| Timestamp::from_second(stat.ctime()).ok()).max(),
            created_at: stats.iter().filter_map(|stat| stat.created().ok()?.try_into().ok()).max(),
            has_wal: !segments.is_empty(),
            is_db_missing: is_absent(db),
        }
    }
}

/// The state of the member, with which its error is compared.
pub(super) struct Present<'a> {
    pub files: Option<&'a DataFileTimes>,
    pub has_process: bool,
    /// The cluster lists it as a new member.
    pub is_unstarted: bool,
    pub now: Timestamp,
}

/// Drops the exit error if it no longer applies. Otherwise adds it to the evidence for a repair, and tests
/// its cause again. Call this last, because it needs the other evidence in `etcd`.
pub(super) fn judge_exit_error(
    host: &HostFiles,
    setup: &EtcdSetup,
    etcd: &mut LocalEtcd,
    present: &Present<'_>,
) {
    let &Present { has_process, now, .. } = present;
    if let (Some(log), Some(repair), Some(files)) = (&mut etcd.log, &mut etcd.repair, present.files) {
        if (has_process || present.is_unstarted) && has_joined_again(log, files) {
            log.exit_error = None;
        }
        let changed_at = if has_process { None } else { settings_changed_at(host).filter(|at| *at <= now) };
        if is_about_former_files(log, files) || is_outdated(log, repair.own.data, changed_at, now) {
            count_as_stopped(log);
        }
        apply_exit_error(log, repair);
    }
    etcd.retest = retest(host, setup, etcd, now);
}

/// Adds two facts that only the recent log shows: the member was removed before its db had that, or its db
/// is too old for its WAL.
pub fn apply_logged_error(
    host: &HostFiles,
    setup: &EtcdSetup,
    data: &DataDir,
    evidence: &mut RepairEvidence,
) {
    let files = DataFileTimes::read(&data.database(), &wal_directory(host, setup, data));
    let Ok(log) = read_setup_log(host, setup) else {
        evidence.has_slow_journal = true;
        return;
    };
    let Some(log) = log.filter(|log| log.last_line_at > data.restored_at()) else { return };
    let Some(cause) = exit_cause(&log) else { return };
    if (cause.row().remedy == Remedy::Membership || cause == Cause::DbBehindWal)
        && !is_about_former_files(&log, &files)
        && !is_outdated(&log, evidence.own.data, settings_changed_at(host), Timestamp::now())
    {
        apply_exit_error(&log, evidence);
    }
}

/// An error from before a restore is about the former data, unless it is an error of the host.
pub(super) fn forget_errors_before(restored_at: Timestamp, etcd: &mut LocalEtcd) {
    let Some(log) = &mut etcd.log else { return };
    let is_older = log.last_line_at.is_some_and(|last| last < restored_at);
    if is_older && !exit_cause(log).is_some_and(Cause::rules_out_damage) {
        log.join_error = None;
        count_as_stopped(log);
    }
}

fn count_as_stopped(log: &mut LogReport) {
    log.exit_error = None;
    log.is_stopped = true;
}

fn exit_cause(log: &LogReport) -> Option<Cause> {
    log.exit_error.as_ref()?.known
}

/// Returns whether the error is about the data, and the files have changed since.
fn is_about_former_files(log: &LogReport, files: &DataFileTimes) -> bool {
    let Some(cause) = exit_cause(log) else { return false };
    // Without a WAL, the error may be the only sign that the cluster has run before.
    if cause.row().remedy != Remedy::NewData || !files.has_wal {
        return false;
    }
    // Each start of a crash loop changes the files, but does not create them.
    let is_changed =
        is_later(files.changed_at, log.last_line_at) || is_later(files.created_at, log.failed_at());
    let is_damaged_db_gone = cause == Cause::DamagedDb && files.is_db_missing;
    // Without a time zone, the times of the log cannot be compared with those of the files.
    (log.has_time_zone && is_changed) || is_damaged_db_gone
}

fn is_later(file: Option<Timestamp>, line: Option<Timestamp>) -> bool {
    file.zip(line).is_some_and(|(file, line)| file.duration_since(line) > MARGIN)
}

/// Returns whether the error is about a removal, and the member no longer has its old data.
fn has_joined_again(log: &LogReport, files: &DataFileTimes) -> bool {
    let Some(failed_at) = log.failed_at() else { return false };
    let has_new_data = !files.has_wal || (log.has_time_zone && files.created_at > Some(failed_at));
    exit_cause(log) == Some(Cause::Removed) && has_new_data
}

/// An error about the data counts less than files that are valid now, if it is old or from before the last
/// change of the settings.
fn is_outdated(
    log: &LogReport,
    data: OwnData,
    settings_changed_at: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let Some((known, at)) = exit_cause(log).zip(log.last_line_at) else { return false };
    let has_new_settings = settings_changed_at > Some(at);
    if has_new_settings && is_about_setting(known) {
        return true;
    }
    let is_old = if known.row().remedy.needs_new_data() {
        // etcd logs this error only if it has no WAL.
        has_new_settings || time_between(at, now) > MAX_EXIT_ERROR_AGE || known == Cause::AlreadyBootstrapped
    } else {
        has_new_settings && known == Cause::NoPermission
    };
    is_old && matches!(data, OwnData::Good(_))
}

const fn is_about_setting(cause: Cause) -> bool {
    use Cause::{FlagAndVariable, InvalidSetting, NoCertificate, NotInInitialCluster, UnknownFlag};
    matches!(cause, FlagAndVariable | InvalidSetting | NoCertificate | NotInInitialCluster | UnknownFlag)
}

/// A full disk leaves an incomplete entry in the WAL.
/// etcd needs space for a copy to repair it, and blames the WAL if there is none.
pub(super) fn explain_unrepaired_wal(log: &mut LogReport, disk_free: Option<Bytes>) {
    let started_at = log.times_of(LogEvent::Started).rfind(|at| Some(*at) <= log.failed_at());
    let was_full = log
        .warnings
        .iter()
        .any(|group| group.cause == Some(Cause::DiskFull) && group.total.last_at >= started_at);
    let is_full = disk_free.is_some_and(|free| free < WAL_SEGMENT);
    if let Some(error) = &mut log.exit_error
        && error.known == Some(Cause::WalNotRepaired)
        && (is_full || was_full)
    {
        error.known = Some(Cause::DiskFull);
    }
}

/// etcd finds problems that valid files do not show.
fn apply_exit_error(log: &LogReport, evidence: &mut RepairEvidence) {
    if log.exit_error.is_some() {
        evidence.own.is_running = false;
    }
    let Some(remedy) = exit_cause(log).map(|cause| &cause.row().remedy) else { return };
    if !remedy.needs_new_data() {
        return;
    }
    evidence.own.data = evidence.own.data.rejected();
    if *remedy == Remedy::Membership {
        evidence.own.role = OwnRole::Removed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::log::{LogError, Tally, WarningGroup};

    fn exit_with(cause: Cause, at: Timestamp) -> LogReport {
        LogReport {
            exit_error: Some(LogError { known: Some(cause), quote: "".into() }),
            events: vec![(at, LogEvent::Started), (at, LogEvent::Failed)],
            last_line_at: Some(at),
            ..LogReport::default()
        }
    }

    #[test]
    fn wal_that_etcd_could_not_repair_on_a_full_disk_needs_only_space() {
        let now = Timestamp::now();
        for (free, full_at, expected) in [
            (Bytes(0), None, Cause::DiskFull),
            (WAL_SEGMENT, Some(now), Cause::DiskFull),
            (WAL_SEGMENT, Some(now - MARGIN), Cause::WalNotRepaired),
            (WAL_SEGMENT, None, Cause::WalNotRepaired),
        ] {
            let mut log = exit_with(Cause::WalNotRepaired, now);
            let total = Tally { last_at: full_at, ..Tally::default() };
            log.warnings =
                vec![WarningGroup { cause: Some(Cause::DiskFull), total, ..WarningGroup::default() }];
            explain_unrepaired_wal(&mut log, Some(free));
            assert_eq!(exit_cause(&log), Some(expected), "{free}, {full_at:?}");
        }
    }

    #[test]
    fn error_about_a_setting_ends_with_a_change_of_the_settings() {
        let now = Timestamp::now();
        for (cause, changed_at, counts) in [
            (Cause::UnknownFlag, now + MARGIN, false),
            (Cause::UnknownFlag, now - MARGIN, true),
            (Cause::DiskFails, now + MARGIN, true),
        ] {
            let log = exit_with(cause, now);
            assert_eq!(!is_outdated(&log, OwnData::Missing, Some(changed_at), now), counts, "{cause:?}");
        }
    }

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
            let log = LogReport {
                exit_error: Some(LogError { known: Some(cause), quote: "".into() }),
                last_line_at: Some(Timestamp::now() - SignedDuration::from_secs(age)),
                has_time_zone: true,
                ..LogReport::default()
            };
            let files = DataFileTimes::read(&wal.join(db), wal);
            assert_eq!(!is_about_former_files(&log, &files), counts, "{cause:?}, {age}, {db}");
        }
    }
}
