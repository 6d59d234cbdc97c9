//! Tells when a file has changed, and when a member that is down has last worked.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;

use crate::host::data::directory::wal_files;
use crate::host::files::{HostFiles, is_absent, modified_at};
use crate::model::host::files::{CLOCK_MARGIN, DefiningFile, FileBaseline, FileReport, FileRole};
use crate::model::log::{LogEvent, LogReport};
use crate::model::units::time_between;
use crate::os::mounts;

/// etcd reports that it is ready before it serves its clients, which can still fail.
const MIN_GOOD_RUN: Duration = Duration::from_secs(1);

fn ctime(stat: &Metadata) -> Option<Timestamp> {
    Timestamp::new(stat.ctime(), stat.ctime_nsec().try_into().ok()?).ok()
}

/// A link in the path counts too, because it can have been turned to an old file.
pub(super) fn changed_at(path: &Path) -> Option<Timestamp> {
    mounts::check(path).ok()?;
    let file = path.metadata().ok()?;
    let links = path.ancestors().filter_map(|part| part.symlink_metadata().ok()).filter(Metadata::is_symlink);
    links.chain([file]).filter_map(|stat| ctime(&stat)).max()
}

/// Returns `None` if this user cannot find out whether the file exists.
pub(super) fn stat_file(host: &HostFiles, path: &Path, role: FileRole) -> Option<DefiningFile> {
    let own_path = host.path(path);
    let changed_at = changed_at(&own_path);
    if changed_at.is_none() && !is_absent(&own_path) {
        return None;
    }
    let times = modified_at(&own_path).zip(changed_at);
    Some(DefiningFile {
        path: path.display().to_string().into(),
        role,
        changed_at,
        has_older_mtime: times.is_some_and(|(mtime, ctime)| time_between(mtime, ctime) > CLOCK_MARGIN),
        version: None,
        differences: Vec::new(),
    })
}

/// It opens no file, so an idle dashboard can call it often.
pub fn has_changed_files(report: &FileReport) -> bool {
    report.watched.iter().any(|(path, at)| changed_at(path) != *at)
}

/// The last good start is better than the last write: users change a file first, and then restart etcd.
pub(super) fn find_baseline(log: Option<&LogReport>, wal: Option<&Path>) -> Option<FileBaseline> {
    if let Some(log) = log
        && log.has_time_zone
        && let Some(at) = log.times_of(LogEvent::Ready).rfind(|at| !has_failed_at_once(log, *at))
    {
        return Some(FileBaseline::LastGoodStart(at));
    }
    let segments = wal_files(wal?).ok()?;
    segments.iter().filter_map(|file| modified_at(&file.path())).max().map(FileBaseline::LastWrite)
}

fn has_failed_at_once(log: &LogReport, ready_at: Timestamp) -> bool {
    log.times_of(LogEvent::Failed).any(|at| at >= ready_at && time_between(ready_at, at) < MIN_GOOD_RUN)
}
