//! The directory of a sandbox. It is removed at the end, and the jobs of a lab's shell are killed.
//! If etcdtop is killed, a separate process removes it, or the next sandbox.
//!
//! A sandbox is in use while its file `lock` is locked. A process id would prove nothing, because two containers
//! can share the temporary directory.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::host::LAB_DIRECTORY_PREFIX as PREFIX;
use crate::host::child::without_settings;
use crate::host::data::restore::path_of;
use crate::host::lab::{ENV_FILE, SHELL_VARIABLE};
use crate::os::{Directory, PathRule, files, is_squashed, mounts, programs};
use crate::snapshot::is_in_memory;

/// Hidden first argument that starts the process that removes the directory.
pub const CLEANUP_ARGUMENT: &str = "__lab-janitor";
const LOCK_FILE: &str = "lock";

/// Returns the directory for the directories of sandboxes: `TMPDIR`, else `/tmp`.
/// If `/tmp` is in memory, it is `/var/tmp`, because the data of a member can be larger than the memory that
/// a live etcd on this host leaves free.
pub fn temp_dir() -> PathBuf {
    let on_disk = Path::new("/var/tmp");
    let is_default = std::env::var_os("TMPDIR").is_none();
    let directory = std::env::temp_dir();
    if is_default && is_in_memory(&directory) && mounts::exists(on_disk) {
        on_disk.to_owned()
    } else {
        directory
    }
}

#[derive(Debug)]
pub(super) struct ScratchDirectory {
    dir: TempDir,
    lock: Option<File>,
    // Dropped after the directory, when nothing is left to remove.
    _cleanup: Option<CleanupProcess>,
}

impl ScratchDirectory {
    /// Creates a directory below the temporary directory of the system, and locks it.
    /// `launcher` is this program.
    /// Without it, only the next sandbox removes the directory if this process is killed.
    pub(super) fn create(launcher: Option<&Path>) -> io::Result<Self> {
        let below = temp_dir();
        remove_stale(&below);
        let dir = files::create_temporary_directory(&below, PREFIX, PathRule::Temporary)?;
        // A volume can give the new directory to a user of this host. That user could read the data.
        PathRule::Temporary.check_existing(dir.path())?;
        let lock = create_lock_file(dir.path())?;
        let cleanup = launcher.map(|launcher| CleanupProcess::spawn(dir.path(), launcher)).transpose()?;
        Ok(Self { dir, lock, _cleanup: cleanup })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        // NFS and FUSE do not remove a directory while one of its files is open.
        drop(self.lock.take());
        if is_removable(self.dir.path()) {
            // The cleanup process and the next sandbox try again.
            let _ = remove(self.dir.path());
        }
    }
}

/// Returns whether this is a directory of this user with the name of a sandbox directory, and not a link.
fn is_sandbox_directory(directory: &Path) -> bool {
    if !directory.file_name().and_then(|n| n.to_str()).is_some_and(|n| n.starts_with(PREFIX)) {
        return false;
    }
    let Ok(opened) = files::open_directory(directory) else { return false };
    let Ok(stat) = opened.metadata() else { return false };
    if stat.uid() == rustix::process::getuid().as_raw() {
        return true;
    }
    files::open_directory(&directory.join("..")).is_ok_and(|parent| is_squashed(stat.uid(), &opened, &parent))
}

/// Returns whether the directory has a lock file and is in the right place. Only such directories are removed.
fn is_removable(directory: &Path) -> bool {
    is_sandbox_directory(directory)
        && directory.parent() == Some(temp_dir().as_path())
        && directory.join(LOCK_FILE).is_file()
}

/// The lock file is removed last, so that another process can finish an interrupted removal.
fn remove(directory: &Path) -> io::Result<()> {
    if directory.join(ENV_FILE).exists() {
        kill_jobs(directory);
    }
    let opened = files::open_directory(directory)?;
    for entry in fs::read_dir(path_of(&opened))?.flatten().filter(|e| e.file_name() != LOCK_FILE) {
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir_all(directory)
}

/// Only a shared volume changes the owner. It may not pass a lock on to other hosts.
fn may_be_used_by_other_host(directory: &Path) -> bool {
    const MAX_RUN_TIME: Duration = Duration::from_hours(24);
    let Ok(lock) = directory.join(LOCK_FILE).symlink_metadata() else { return true };
    let age = lock.modified().ok().and_then(|at| at.elapsed().ok()).unwrap_or_default();
    lock.uid() != rustix::process::getuid().as_raw() && age < MAX_RUN_TIME
}

/// Kills the processes that were started in the shell of the lab in `directory`.
/// After `nohup`, `disown` or `setsid`, only their environment shows that.
fn kill_jobs(directory: &Path) {
    let mark = [SHELL_VARIABLE.as_bytes(), b"=", directory.as_os_str().as_encoded_bytes()].concat();
    let is_job = |pid: &Pid| {
        let file = PathBuf::from(format!("/proc/{}/environ", pid.as_raw_nonzero()));
        files::read_from_kernel(&file)
            .is_ok_and(|all| all.split(|byte| *byte == 0).any(|entry| entry == mark))
    };
    // A job can start another process before it is killed.
    for _ in 0..REMOVAL_TRIES {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
        let mut has_jobs = false;
        for job in pids.filter(is_job) {
            has_jobs |= kill_process(job, Signal::KILL).is_ok();
        }
        if !has_jobs {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Removes the directories of sandboxes that were killed.
fn remove_stale(below: &Path) {
    let Ok(entries) = fs::read_dir(below) else { return };
    for directory in entries.flatten().map(|entry| entry.path()).filter(|path| is_sandbox_directory(path)) {
        if is_unlocked(&directory) && !may_be_used_by_other_host(&directory) {
            // The next sandbox tries again.
            let _ = remove(&directory);
        }
    }
}

/// The file gets its name only when it is locked. The process id in it is for people.
fn create_lock_file(directory: &Path) -> io::Result<Option<File>> {
    let mut lock = None;
    files::write_with(&directory.join(LOCK_FILE), |new| {
        // On a file system without locks, `is_unlocked` fails too.
        if new.try_lock().is_ok() {
            lock = Some(new.try_clone()?);
        }
        writeln!(new, "{}", std::process::id())
    })?;
    Ok(lock)
}

/// Returns false without a lock file, because the directory is being created. Links, pipes and files of other
/// users do not count, because any user can write to the temporary directory.
fn is_unlocked(directory: &Path) -> bool {
    let Ok(opened) = Directory::with_rule(directory, PathRule::Temporary) else { return false };
    // NFS gives an exclusive lock only on a file that is open for writing.
    let Ok(file) = opened.open_writable(&directory.join(LOCK_FILE)) else { return false };
    file.try_lock().is_ok()
}

/// Members that are being killed may still write to the directory, so the removal is repeated.
const REMOVAL_TRIES: u32 = 50;

/// Waits for the end of standard input, then removes the directory in `args`.
pub fn cleanup_main(mut args: impl Iterator<Item = OsString>) -> io::Result<()> {
    let directory =
        args.next().map(PathBuf::from).ok_or_else(|| io::Error::other("the directory is missing"))?;
    // The pipe closes when its last holder exits, for any reason.
    let _ = io::stdin().read_to_end(&mut Vec::new());
    // The directory was removed already, or does not belong to a sandbox.
    if !is_removable(&directory) {
        return Ok(());
    }
    let mut outcome = Ok(());
    for _ in 0..REMOVAL_TRIES {
        // A member that has just started can create its data directory after the lock file is gone.
        if !is_sandbox_directory(&directory) {
            return Ok(());
        }
        outcome = remove(&directory);
        std::thread::sleep(Duration::from_millis(100));
    }
    outcome
}

/// A process that removes the directory if etcdtop is killed.
/// It waits until a pipe closes that only etcdtop holds open, so it also exits when this value is dropped.
#[derive(Debug)]
struct CleanupProcess(Child);

impl CleanupProcess {
    fn spawn(directory: &Path, launcher: &Path) -> io::Result<Self> {
        let mut command = without_settings(programs::etcdtop_command(launcher));
        command.arg(CLEANUP_ARGUMENT).arg(directory);
        // Ctrl-C and SIGHUP from the terminal must not reach it.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self)
    }
}

impl Drop for CleanupProcess {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        // The process exits now, or removes the rest first.
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sandbox_in(below: &TempDir, name: &str) -> PathBuf {
        let path = below.path().join(format!("{PREFIX}{name}"));
        fs::create_dir(&path).unwrap();
        path
    }

    #[test]
    fn only_the_lock_decides_whether_a_directory_is_removed() {
        let below = TempDir::new().unwrap();
        let [used, killed, new] = ["used", "killed", "new"].map(|name| sandbox_in(&below, name));
        let _lock = create_lock_file(&used).unwrap().unwrap();
        // The id is of another container: no process has it here. This process has that of the killed one.
        fs::write(used.join(LOCK_FILE), u32::MAX.to_string()).unwrap();
        create_lock_file(&killed).unwrap().unwrap().unlock().unwrap();
        remove_stale(below.path());
        assert_eq!([used, killed, new].map(|path| path.exists()), [true, false, true]);
    }

    /// Any user can write to the temporary directory.
    #[test]
    fn link_or_pipe_is_no_lock_file() {
        let below = TempDir::new().unwrap();
        let [linked, piped] = ["link", "pipe"].map(|name| sandbox_in(&below, name));
        let other = below.path().join("other");
        fs::write(&other, "").unwrap();
        std::os::unix::fs::symlink(&other, linked.join(LOCK_FILE)).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, piped.join(LOCK_FILE), 0o600.into()).unwrap();
        remove_stale(below.path());
        assert!(linked.exists() && piped.exists());
    }

    #[test]
    fn other_directories_are_not_removed() {
        let elsewhere = TempDir::new().unwrap();
        let directory = elsewhere.path().join(format!("{PREFIX}x"));
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join(LOCK_FILE), "1").unwrap();
        assert!(!is_removable(&directory), "not in the place of labs");
        let (scratch, link) =
            (ScratchDirectory::create(None).unwrap(), temp_dir().join(format!("{PREFIX}link")));
        assert!(is_removable(scratch.path()));
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(&directory, &link).unwrap();
        assert!(!is_removable(&link), "a link leads anywhere");
        fs::remove_file(&link).unwrap();
        let path = scratch.path().to_owned();
        fs::create_dir_all(path.join("m1/member")).unwrap();
        drop(scratch);
        assert!(!path.exists());
    }
}
