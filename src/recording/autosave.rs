//! The recordings that a dashboard saves by itself after a critical state.
//!
//! A child process writes the file. A thread cannot do that: while it waits for a disk that hangs, the kernel
//! does not let its process exit.
//!
//! The name ends with a checksum of the name and the contents. So a file that the user has renamed, copied or
//! changed is never removed.
//!
//! Ten files stay. The later files of an incident are removed before the first file of any incident.
//! A file is a later one if the previous file of its cluster is less than a day older, or an hour if it has an end.
//! The name says whether the dashboard has seen a start or an end.
//!
//! Example: a dashboard sees the start of an outage, and is opened ten more times during it. The second file goes.

use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use crate::model::Order;
use crate::os::files::directory_of;
use crate::os::{Directory, PathRule, files, mounts, programs};

/// With this first argument, etcdtop runs [`autosave_main`].
pub const AUTOSAVE_ARGUMENT: &str = "__save-recording";
const MAX_FILES: usize = 10;
const MOUNT_TIMEOUT: Duration = Duration::from_secs(3_600);
const MARK: &str = "-auto-";
const START_MARK: &str = "-start";
const END_MARK: &str = "-end";
/// After a longer time without a recording, a critical state counts as a new incident.
const MAX_PAUSE: Duration = Duration::from_hours(24);
/// An outage can come and go, so its end counts only after this time.
const MAX_PAUSE_AFTER_END: Duration = Duration::from_hours(1);

/// What a dashboard has seen of an incident, besides its middle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IncidentCoverage {
    /// The cluster has worked, and has then become critical.
    pub(crate) has_start: bool,
    /// The cluster was no longer critical when the dashboard ended.
    pub(crate) has_end: bool,
}

/// Turns `prod-20261121-140211.etcdtop` into `prod-20261121-140211-start-auto-1a2b3c4d.etcdtop`.
pub(crate) fn marked_path(path: &Path, coverage: IncidentCoverage, recording: &[u8]) -> PathBuf {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let start = if coverage.has_start { START_MARK } else { "" };
    let end = if coverage.has_end { END_MARK } else { "" };
    path.with_file_name(marked_name(&format!("{stem}{start}{end}"), recording))
}

fn marked_name(stem: &str, recording: &[u8]) -> String {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(stem.as_bytes()), recording);
    format!("{stem}{MARK}{checksum:08x}.etcdtop")
}

fn has_mark_of(path: &Path, recording: &[u8]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.rsplit_once(MARK).is_some_and(|(stem, _)| name == marked_name(stem, recording))
}

pub(crate) fn is_marked(path: &Path) -> bool {
    // The user's own recordings can be large.
    path.file_name().is_some_and(|name| name.to_string_lossy().contains(MARK))
        && files::read_own(path).is_ok_and(|recording| has_mark_of(path, &recording))
}

/// Waits until the file is written. If etcdtop exits before that, the child process goes on.
pub(crate) fn save(path: &Path, recording: &[u8]) -> io::Result<()> {
    let mut command = programs::etcdtop_command(&programs::etcdtop()?);
    // The signals of a terminal that closes must not reach it.
    command.arg(AUTOSAVE_ARGUMENT).arg(std::path::absolute(path)?).process_group(0);
    // It can outlive etcdtop, and needs neither its passwords nor its directory.
    command.env_clear().current_dir("/");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(recording)?;
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// Writes standard input to a new file, and removes the marked files beside it that are too many.
pub fn autosave_main(path: &Path) -> io::Result<()> {
    mounts::close_inherited_files();
    let mut recording = Vec::new();
    io::stdin().read_to_end(&mut recording)?;
    if !has_mark_of(path, &recording) {
        return Err(io::Error::other("the recording does not have the checksum in its name"));
    }
    mounts::wait(path, MOUNT_TIMEOUT)?;
    files::create_private_directory(directory_of(path), PathRule::Own)?;
    files::write(path, recording)?;
    // The new file is saved, and the next run tries again.
    let _ = remove_excess(path);
    Ok(())
}

struct SavedHour {
    path: PathBuf,
    cluster: String,
    coverage: IncidentCoverage,
    saved_at: SystemTime,
}

impl SavedHour {
    /// Returns `None` for a file of the user.
    fn read(path: PathBuf) -> Option<Self> {
        let metadata = path.symlink_metadata().ok()?;
        if !metadata.is_file() || !is_marked(&path) {
            return None;
        }
        let (stem, _) = path.file_name()?.to_str()?.rsplit_once(MARK)?;
        let has_end = stem.ends_with(END_MARK);
        let stem = stem.trim_end_matches(END_MARK);
        let coverage = IncidentCoverage { has_start: stem.ends_with(START_MARK), has_end };
        // The date and the time follow the cluster.
        let cluster = stem.trim_end_matches(START_MARK).rsplitn(3, '-').last()?.to_owned();
        Some(Self { path, cluster, coverage, saved_at: metadata.modified().ok()? })
    }

    /// Returns the time since the previous file of its incident, or `None` for the first file.
    /// `earlier` starts with the oldest.
    fn pause_after(&self, earlier: &[Self]) -> Option<Duration> {
        let previous = earlier.iter().rfind(|other| other.cluster == self.cluster)?;
        let pause = self.saved_at.duration_since(previous.saved_at).ok()?;
        let max_pause = if previous.coverage.has_end { MAX_PAUSE_AFTER_END } else { MAX_PAUSE };
        if pause >= max_pause {
            return None;
        }
        Some(pause)
    }
}

/// `newest` always stays, also if the clock was set back.
fn remove_excess(newest: &Path) -> io::Result<()> {
    let others = Directory::from_file(newest)?.entries()?.into_iter().filter(|path| path != newest);
    let mut saved: Vec<_> = others.filter_map(SavedHour::read).collect();
    saved.order_by(|a, b| (a.saved_at, &a.path).cmp(&(b.saved_at, &b.path)));
    while saved.len() >= MAX_FILES {
        files::remove(&saved.remove(least_needed(&saved)).path)?;
    }
    Ok(())
}

/// Returns the position of the later file after the shortest pause, or else of the oldest file.
///
/// A longer pause may hide a new incident. A start may be one too, so such a file goes last. It is no proof,
/// because a new dashboard needs some polls to find a slow disk.
fn least_needed(saved: &[SavedHour]) -> usize {
    let later = saved.iter().enumerate().filter_map(|(at, file)| {
        let pause = file.pause_after(&saved[..at])?;
        Some((file.coverage.has_start, file.coverage.has_end, pause, at))
    });
    later.min().map_or(0, |(.., at)| at)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use tempfile::TempDir;

    use super::*;

    const MIDDLE: IncidentCoverage = IncidentCoverage { has_start: false, has_end: false };
    const START: IncidentCoverage = IncidentCoverage { has_start: true, ..MIDDLE };
    const END: IncidentCoverage = IncidentCoverage { has_end: true, ..MIDDLE };
    const WHOLE: IncidentCoverage = IncidentCoverage { has_start: true, has_end: true };
    const DAY: u64 = 24 * 60;

    fn write(path: PathBuf, minute: u64) -> PathBuf {
        fs::write(&path, "recording").unwrap();
        File::open(&path)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH + Duration::from_mins(minute))
            .unwrap();
        path
    }

    fn save_at(directory: &TempDir, cluster: &str, coverage: IncidentCoverage, minute: u64) -> PathBuf {
        // The names are not in the order of the times.
        let name = format!("{cluster}-20261121-{}.etcdtop", 999_999 - minute);
        let path = write(marked_path(&directory.path().join(name), coverage, b"recording"), minute);
        remove_excess(&path).unwrap();
        path
    }

    #[test]
    fn only_the_oldest_incidents_that_the_user_has_not_touched_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let first = save_at(&directory, "prod", WHOLE, 99);
        let name = first.file_name().unwrap().to_str().unwrap();
        let of_user = [
            write(directory.path().join("prod-20261121-140211.etcdtop"), 1),
            write(directory.path().join(format!("keep-{name}")), 1),
            write(directory.path().join(format!("{name}.copy")), 1),
            write(marked_path(&directory.path().join("changed.etcdtop"), WHOLE, b"other contents"), 1),
        ];
        let saved: Vec<_> = (3..15).map(|hour| save_at(&directory, "prod", WHOLE, hour * 60)).collect();
        let with_wrong_clock = save_at(&directory, "prod", WHOLE, 2);
        let mut expected = [&saved[3..], &of_user, &[with_wrong_clock]].concat();
        let mut left = Directory::open(directory.path()).unwrap().entries().unwrap();
        expected.sort();
        left.sort();
        assert_eq!(left, expected);
    }

    #[test]
    fn first_file_stays_if_each_dashboard_sees_a_start_or_also_an_end() {
        for coverage in [START, WHOLE] {
            let directory = tempfile::tempdir().unwrap();
            let saved: Vec<_> = (0..11).map(|minute| save_at(&directory, "prod", coverage, minute)).collect();
            assert_eq!(saved.iter().filter(|file| !file.exists()).collect::<Vec<_>>(), [&saved[1]]);
        }
    }

    #[test]
    fn first_file_of_each_incident_outlives_the_later_ones() {
        let directory = tempfile::tempdir().unwrap();
        let mut first_files = Vec::new();
        for (cluster, first, minute, last) in [
            ("prod", START, 0, MIDDLE),
            // The dashboard is opened after the alert, a minute after the last file of another cluster.
            ("prod-eu", MIDDLE, 56, MIDDLE),
            // No dashboard has seen the end of the last incident.
            ("prod", MIDDLE, 2 * DAY, MIDDLE),
            ("prod", MIDDLE, 2 * DAY + 600, MIDDLE),
            ("prod", START, 2 * DAY + 656, END),
            ("prod", MIDDLE, 2 * DAY + 772, MIDDLE),
        ] {
            first_files.push(save_at(&directory, cluster, first, minute));
            for later in 1..=10 {
                save_at(&directory, cluster, MIDDLE, minute + later * 5);
            }
            let newest = save_at(&directory, cluster, last, minute + 55);
            assert!(newest.exists() && first_files.iter().all(|file| file.exists()), "at {minute}");
            assert_eq!(fs::read_dir(&directory).unwrap().count(), MAX_FILES);
        }
    }
}
