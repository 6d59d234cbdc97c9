//! Keeps etcdtop away from mounts that hang, such as NFS without its server.
//!
//! Call [`check`] before you use a path that the user has not named. It lets a child process try the path first.
//! A thread cannot do that: if it waits for FUSE or for a lost disk, the kernel does not let its process exit.
//! Call [`wait`] instead for a path that a job cannot do without.

#![allow(clippy::disallowed_methods)] // the checked replacements use this module

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, mem, thread};

use procfs_core::process::MountInfo;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// With this first argument, etcdtop runs [`probe_main`].
pub const PROBE_ARGUMENT: &str = "__mount-probe";
/// The limit of Linux for one path.
pub const MAX_LINKS: u32 = 40;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A slow start of the child process says nothing about a mount.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the end of the program waits for a probe that runs, and then for the exit of the child process.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
/// One search asks for thousands of paths, so the results are kept this long.
const MAX_RESULT_AGE: Duration = Duration::from_secs(5);
/// The probe reads files up to this size, in bytes. A cache can answer `stat` while reads hang.
const MAX_PROBED_SIZE: u64 = 64 << 10;
const KERNEL_TYPES: [&str; 7] = ["proc", "sysfs", "cgroup", "cgroup2", "tmpfs", "devtmpfs", "devpts"];

static CHECKER: LazyLock<Mutex<MountChecker>> = LazyLock::new(Mutex::default);
/// Has its own lock, so that a screen can read it during a probe.
static HUNG_MOUNTS: Mutex<Vec<HungMount>> = Mutex::new(Vec::new());
/// A warning stays here also if its mount responds again, unless [`wait`] has waited for that.
static WARNINGS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A mount that has not answered a probe yet.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the mount {} does not respond", point.display())]
pub struct HungMount {
    point: PathBuf,
    /// `major:minor`. All mounts of one device hang together.
    device: String,
    /// The path for which the probe waits.
    probed: PathBuf,
    probed_at: Instant,
}

impl HungMount {
    /// Returns the path for which the probe waits.
    pub fn probed_path(&self) -> &Path {
        &self.probed
    }

    fn warning(&self) -> String {
        format!("{self}, so etcdtop has skipped its files. Repair it, or unmount it")
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Checks that each mount on the way to `path` responds. The path does not need to exist.
/// It waits for at most two seconds for each mount that hangs, and only once.
///
/// # Errors
/// The error is `TimedOut`, and names the mount.
pub fn check(path: &Path) -> io::Result<()> {
    let Ok(path) = std::path::absolute(path) else { return Ok(()) };
    lock(&CHECKER).walk(&path, PROBE_TIMEOUT).map_err(|hung| io::Error::new(ErrorKind::TimedOut, hung))
}

/// Like [`check`], but waits up to `limit` for each answer, also for a mount that [`check`] has given up.
/// After a success, these mounts are not probed again, so a slow one stays usable.
pub fn wait(path: &Path, limit: Duration) -> io::Result<()> {
    let Ok(path) = std::path::absolute(path) else { return Ok(()) };
    let limit = limit.max(PROBE_TIMEOUT);
    lock(&CHECKER).wait(&path, limit).map_err(|hung| io::Error::new(ErrorKind::TimedOut, hung))
}

/// Ends the child process, and waits for it unless it hangs. In a container, process 1 may reap no orphan.
/// Call it last: each later check blocks for ever.
pub fn stop_probe() {
    let start = Instant::now();
    while start.elapsed() < STOP_TIMEOUT {
        let Ok(mut checker) = CHECKER.try_lock() else {
            thread::sleep(Duration::from_millis(1));
            continue;
        };
        if let Some(probe) = checker.probe.take() {
            probe.stop();
        }
        // Another thread must neither start a new child process, nor enter a mount without a probe.
        mem::forget(checker);
        return;
    }
}

/// Like [`check`], without the reason.
pub fn is_responding(path: &Path) -> bool {
    check(path).is_ok()
}

/// Like `Path::exists`, but returns false if the mount hangs.
pub fn exists(path: &Path) -> bool {
    is_responding(path) && path.exists()
}

/// Returns the mounts that [`check`] refuses now.
pub fn hung_mounts() -> Vec<HungMount> {
    lock(&HUNG_MOUNTS).clone()
}

/// Returns a warning for each mount that has started to hang since the last call.
pub(super) fn take_warnings() -> BTreeSet<String> {
    mem::take(&mut lock(&WARNINGS))
}

/// Reads the mount table in a directory such as `/proc/self`. It is empty if that fails.
pub fn read_mounts(process: &Path) -> Vec<MountInfo> {
    let bytes = fs::read(process.join("mountinfo")).unwrap_or_default();
    let mut mounts = Vec::new();
    for mut mount in String::from_utf8_lossy(&bytes).lines().flat_map(MountInfo::from_line) {
        mount.mount_point = mount.mount_point.to_string_lossy().replace("\\040", " ").into();
        mounts.push(mount);
    }
    mounts
}

#[derive(Clone)]
enum PathEntry {
    Link(PathBuf),
    Other,
    /// It does not exist, or this user has no access.
    Missing,
}

#[derive(Default)]
struct MountChecker {
    read_at: Option<Instant>,
    /// The device of each mount point, or `None` if it needs no probe.
    devices: HashMap<OsString, Option<String>>,
    /// No key has a link before its last name.
    entries: HashMap<OsString, PathEntry>,
    /// The devices on the way to the paths for which [`wait`] has succeeded.
    needed_devices: HashSet<String>,
    probe: Option<ProbeProcess>,
}

impl MountChecker {
    fn wait(&mut self, path: &Path, limit: Duration) -> Result<(), HungMount> {
        self.refresh();
        self.walk(path, limit)?;
        // After the refresh, the entries are the parts of this path.
        let devices = self.entries.keys().filter_map(|part| self.mount_of(part.as_ref()));
        let devices: Vec<_> = devices.map(|(_, device)| device.to_owned()).collect();
        self.needed_devices.extend(devices);
        Ok(())
    }

    /// Follows the links itself, because the kernel would follow them into any mount.
    fn walk(&mut self, path: &Path, limit: Duration) -> Result<(), HungMount> {
        if self.read_at.is_none_or(|at| at.elapsed() > MAX_RESULT_AGE) {
            self.refresh();
        }
        let mut names: Vec<_> = path.iter().rev().map(OsStr::to_owned).collect();
        let mut current = PathBuf::new();
        let mut link_count = 0;
        while let Some(name) = names.pop() {
            if name == ".." {
                current.pop();
                continue;
            }
            current.push(name);
            match self.entry(&current, limit)? {
                PathEntry::Other => {}
                PathEntry::Link(target) if link_count < MAX_LINKS => {
                    link_count += 1;
                    current.pop();
                    names.extend(target.iter().rev().filter(|name| *name != ".").map(OsStr::to_owned));
                }
                PathEntry::Link(_) | PathEntry::Missing => break,
            }
        }
        Ok(())
    }

    /// If the root file system hangs, no program runs. So only the other ones need a probe.
    fn refresh(&mut self) {
        let mounts = read_mounts(Path::new("/proc/self"));
        let root = mounts.iter().rfind(|mount| mount.mount_point == Path::new("/"));
        self.devices.clear();
        for mount in &mounts {
            let is_root = root.is_some_and(|root| root.majmin == mount.majmin);
            let needs_probe = !is_root && !KERNEL_TYPES.contains(&mount.fs_type.as_str());
            self.devices.insert(mount.mount_point.clone().into(), needs_probe.then(|| mount.majmin.clone()));
        }
        let answered = self.probe.as_mut().map_or_default(ProbeProcess::take_late_replies);
        lock(&HUNG_MOUNTS).retain(|hung| {
            let is_mounted = self.devices.values().flatten().any(|device| *device == hung.device);
            is_mounted && !answered.contains(&hung.probed)
        });
        self.forget_entries();
    }

    fn forget_entries(&mut self) {
        self.entries.clear();
        self.read_at = Some(Instant::now());
    }

    /// Returns the mount point and the device of a path, or `None` if it needs no probe.
    fn mount_of<'a>(&self, path: &'a Path) -> Option<(&'a Path, &str)> {
        let point = path.ancestors().find(|point| self.devices.contains_key(point.as_os_str()))?;
        let device = self.devices.get(point.as_os_str())?.as_ref()?;
        if self.needed_devices.contains(device) { None } else { Some((point, device)) }
    }

    fn entry(&mut self, path: &Path, limit: Duration) -> Result<PathEntry, HungMount> {
        if let Some(entry) = self.entries.get(path.as_os_str()) {
            return Ok(entry.clone());
        }
        if let Some((point, device)) = self.mount_of(path) {
            let suspect = HungMount {
                point: point.into(),
                device: device.into(),
                probed: path.into(),
                probed_at: Instant::now(),
            };
            self.probe_mount(suspect, limit)?;
        }
        let entry = match path.read_link() {
            Ok(target) => PathEntry::Link(target),
            Err(e) if Errno::from_io_error(&e) == Some(Errno::INVAL) => PathEntry::Other,
            Err(_) => PathEntry::Missing,
        };
        self.entries.insert(path.into(), entry.clone());
        Ok(entry)
    }

    /// Returns `suspect` if it hangs. Without a child process, each mount counts as responding.
    fn probe_mount(&mut self, suspect: HungMount, limit: Duration) -> Result<(), HungMount> {
        if let Some(earlier) = hung_mounts().into_iter().find(|hung| hung.device == suspect.device) {
            let time_left = limit.saturating_sub(earlier.probed_at.elapsed());
            let Some(probe) = &mut self.probe else { return Err(suspect) };
            if time_left.is_zero() || probe.wait_for_reply(&earlier.probed, time_left).is_err() {
                return Err(suspect);
            }
            lock(&HUNG_MOUNTS).retain(|hung| hung.device != suspect.device);
            lock(&WARNINGS).remove(&earlier.warning());
        }
        if self.probe.is_none() {
            self.probe = ProbeProcess::start();
        }
        match self.probe.as_mut().map(|probe| probe.ask(&suspect.probed, limit)) {
            Some(Ok(())) | None => Ok(()),
            Some(Err(RecvTimeoutError::Disconnected)) => {
                self.probe = None;
                lock(&HUNG_MOUNTS).clear();
                Ok(())
            }
            Some(Err(RecvTimeoutError::Timeout)) => {
                lock(&HUNG_MOUNTS).push(suspect.clone());
                lock(&WARNINGS).insert(suspect.warning());
                self.forget_entries();
                Err(suspect)
            }
        }
    }
}

/// A child process that runs [`probe_main`].
struct ProbeProcess {
    requests: ChildStdin,
    replies: Receiver<PathBuf>,
    late_replies: Vec<PathBuf>,
}

impl ProbeProcess {
    fn start() -> Option<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("etcdtop").arg(PROBE_ARGUMENT).env_clear().current_dir("/").process_group(0);
        // It can outlast etcdtop, and must not keep a pipe of the caller open.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().ok()?;
        let (requests, output) = child.stdin.take().zip(child.stdout.take())?;
        let (sender, replies) = mpsc::channel();
        let forward = move || {
            let _ = read_paths(BufReader::new(output)).try_for_each(|path| sender.send(path));
            let _ = child.wait();
            // This tells `stop` that the child process is gone.
            drop(sender);
        };
        thread::Builder::new().name("mount probe".into()).spawn(forward).ok()?;
        let mut probe = Self { requests, replies, late_replies: Vec::new() };
        probe.ask(Path::new("/"), START_TIMEOUT).ok()?;
        Some(probe)
    }

    fn ask(&mut self, path: &Path, limit: Duration) -> Result<(), RecvTimeoutError> {
        // The kernel refuses such a path at once.
        if path.as_os_str().as_bytes().contains(&0) {
            return Ok(());
        }
        write_path(&mut self.requests, path).map_err(|_| RecvTimeoutError::Disconnected)?;
        self.wait_for_reply(path, limit)
    }

    fn wait_for_reply(&mut self, path: &Path, limit: Duration) -> Result<(), RecvTimeoutError> {
        loop {
            let reply = self.replies.recv_timeout(limit)?;
            if reply == path {
                return Ok(());
            }
            self.late_replies.push(reply);
        }
    }

    fn take_late_replies(&mut self) -> Vec<PathBuf> {
        self.late_replies.drain(..).chain(self.replies.try_iter()).collect()
    }

    /// The child process exits at the end of its input. The kernel keeps it while it waits for FUSE.
    fn stop(self) {
        drop(self.requests);
        while self.replies.recv_timeout(STOP_TIMEOUT).is_ok() {}
    }
}

/// Tries each path on standard input in a thread of its own, and then writes it to standard output.
/// Each path ends with a zero byte.
pub fn probe_main() {
    close_inherited_files();
    for path in read_paths(io::stdin().lock()) {
        thread::spawn(move || {
            let _ = try_path(&path);
            write_path(&mut io::stdout().lock(), &path)
        });
    }
}

/// On a hung mount this process outlasts etcdtop. With the descriptor of `flock`, it would block later jobs.
pub(crate) fn close_inherited_files() {
    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let descriptors: Vec<RawFd> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for descriptor in descriptors {
        if descriptor > io::stderr().as_raw_fd() {
            // The descriptor of the listing is closed already.
            let _ = nix::unistd::close(descriptor);
        }
    }
}

fn try_path(path: &Path) -> io::Result<()> {
    let stat = path.symlink_metadata()?;
    if !stat.is_symlink() {
        // NFS has no cache for this call.
        rustix::fs::statvfs(path)?;
    }
    if stat.is_file() && (1..=MAX_PROBED_SIZE).contains(&stat.len()) {
        // Another user can replace the file by a named pipe or a link.
        let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::NOCTTY;
        rustix::io::read(rustix::fs::open(path, flags, Mode::empty())?, &mut [0_u8])?;
    }
    Ok(())
}

fn read_paths(input: impl BufRead) -> impl Iterator<Item = PathBuf> {
    input.split(0).map_while(Result::ok).map(|bytes| OsString::from_vec(bytes).into())
}

fn write_path(output: &mut impl Write, path: &Path) -> io::Result<()> {
    output.write_all(&[path.as_os_str().as_bytes(), &[0]].concat())?;
    output.flush()
}
