//! A process of this host, as `/proc` shows it. Any user can start a program with the name `etcd`.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use itertools::Itertools;
use procfs_core::process::Stat;
use procfs_core::{ExplicitSystemInfo, FromRead, FromReadSI, KernelStats};

use crate::host::files::{HostFiles, entries, file_name, has_extension, read_end, read_process_file};
use crate::host::lab::current_lab;
use crate::host::settings::reader::{EtcdSettings, SettingsError, Variables};
use crate::model::Ordered;
use crate::model::host::ProcessState;
use crate::model::installation::InstallationKind;
use crate::os::{files, mounts, time_since_boot};

/// etcdtop reads at most this many bytes of a config file.
const MAX_READ: u64 = 256 << 10;
/// The directory of a lab or of a restore drill has a name that starts with this.
pub const LAB_DIRECTORY_PREFIX: &str = "etcdtop-lab-";
pub(super) const DB_FILE: &str = "/member/snap/db";
/// The counters of the kernel are too coarse for a share of a shorter time.
pub(super) const MIN_LOAD_INTERVAL: Duration = Duration::from_millis(900);
pub(super) const ONE_READING: &str = "needs two samples";
pub(super) const NOT_IN_PROC: &str = "/proc does not show it";

/// The parsers of `/proc` ask for all of this, but the values that etcdtop takes depend only on the byte order.
pub(in crate::host) const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
    boot_time_secs: 0,
    ticks_per_second: 100,
    page_size: 0,
    is_little_endian: cfg!(target_endian = "little"),
};

/// Reads `/proc/stat`.
pub(super) fn read_kernel_stats(proc: &Path) -> Option<KernelStats> {
    KernelStats::from_read(read_process_file(proc, "stat").as_bytes(), &SYSTEM).ok()
}

/// Returns `None` for a zombie.
fn read_stat(process: &Path) -> Option<Stat> {
    Stat::from_read(read_process_file(process, "stat").as_bytes()).ok().filter(|stat| stat.state != 'Z')
}

/// A process that was running when it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostProcess {
    pub pid: u32,
    pub(in crate::host) directory: PathBuf,
    pub(in crate::host) name: String,
    /// The start time is in hundredths of a second after the boot.
    /// A later process with the same id has another one.
    pub(super) start_ticks: u64,
    /// The real user. A setuid program can change it: see [`Self::can_be_setuid`].
    pub(in crate::host) uid: u32,
    /// Only `HostTrust::servers` sets this.
    pub(in crate::host) is_trusted: bool,
}

#[derive(Debug)]
pub(crate) struct OpenFile {
    /// The link `/proc/PID/fd/N` leads to the file itself, also in a container.
    pub(in crate::host) link: PathBuf,
    pub(in crate::host) target: String,
}

impl OpenFile {
    pub(crate) fn is_database(&self) -> bool {
        self.target.ends_with(DB_FILE)
    }

    /// Returns the path that the file has, or had before it was deleted.
    pub(super) fn name(&self) -> &str {
        self.target.trim_end_matches(" (deleted)")
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.name() != self.target
    }

    pub(crate) fn is_wal(&self) -> bool {
        has_extension(self.name(), "wal")
    }

    fn socket_inode(&self) -> Option<u64> {
        self.target.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    }
}

/// k3s runs etcd in its own process.
pub(crate) fn is_server_name(name: &str) -> bool {
    name == "etcd" || name.starts_with("k3s")
}

/// Returns the first number in the line that starts with `label`.
pub(in crate::host) fn number_after<T: std::str::FromStr>(text: &str, label: &str) -> Option<T> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

/// Returns a size in `/proc/PID/status`, which has it in KiB.
pub(super) fn status_bytes(status: &str, label: &str) -> Option<u64> {
    Some(number_after::<u64>(status, label)? << 10)
}

impl HostProcess {
    pub(crate) fn state(&self) -> ProcessState {
        let state_of = |directory: &Path| number_after(&read_process_file(directory, "status"), "State:");
        match state_of(&self.directory) {
            Some('T') => ProcessState::Suspended,
            // A debugger stops all threads. strace stops a thread only during its system call.
            Some('t') if entries(&self.path("task")).all(|thread| state_of(&thread) == Some('t')) => {
                ProcessState::Suspended
            }
            Some('D') => ProcessState::WaitsForIo,
            _ => ProcessState::Running,
        }
    }

    pub(in crate::host) fn from_directory(directory: PathBuf) -> Option<Self> {
        let stat = read_stat(&directory)?;
        let uid = number_after(&read_process_file(&directory, "status"), "Uid:")?;
        Some(Self {
            pid: stat.pid.try_into().ok()?,
            directory,
            name: stat.comm,
            start_ticks: stat.starttime,
            uid,
            is_trusted: false,
        })
    }

    pub(crate) fn find(has_name: impl Fn(&str) -> bool) -> Vec<Self> {
        Self::find_in(Path::new("/proc"), has_name)
    }

    /// The result is sorted by process id.
    pub(crate) fn find_in(proc: &Path, has_name: impl Fn(&str) -> bool) -> Vec<Self> {
        let all = entries(proc).filter(|path| file_name(path).parse::<u32>().is_ok());
        let named = all.filter(|directory| has_name(read_process_file(directory, "comm").trim_end()));
        named.filter_map(Self::from_directory).ordered_by_key(|process| process.pid).collect()
    }

    /// Returns false for a zombie, and if another process has the id now.
    pub fn is_running(&self) -> bool {
        read_stat(&self.directory).is_some_and(|now| now.starttime == self.start_ticks)
    }

    pub(crate) fn age(&self) -> Duration {
        let uptime = time_since_boot().as_secs();
        Duration::from_secs(uptime.saturating_sub(self.start_ticks / 100))
    }

    /// The precision is 10 ms.
    pub(crate) fn start_time(&self) -> jiff::Timestamp {
        let age = time_since_boot().saturating_sub(Duration::from_millis(self.start_ticks * 10));
        jiff::Timestamp::now() - age
    }

    pub(crate) fn path(&self, below: &str) -> PathBuf {
        self.directory.join(below)
    }

    pub(crate) fn read(&self, file: &str) -> String {
        read_process_file(&self.directory, file)
    }

    /// Returns `None` for a child of the first process.
    pub(super) fn parent(&self) -> Option<Self> {
        let pid = number_after::<u32>(&self.read("status"), "PPid:").filter(|pid| *pid > 1)?;
        Self::from_directory(self.directory.with_file_name(pid.to_string()))
    }

    pub(crate) fn command_line(&self) -> Vec<String> {
        self.read("cmdline").split_terminator('\0').map(str::to_owned).collect()
    }

    /// The environment of a protected process counts as empty.
    pub(crate) fn environment(&self) -> Variables {
        self.read("environ")
            .split('\0')
            .filter_map(|v| v.splitn(2, '=').map(str::to_owned).next_tuple())
            .collect()
    }

    /// Its config file is read at the same path on the host.
    pub(crate) fn etcd_settings(&self) -> Result<EtcdSettings, SettingsError> {
        EtcdSettings::resolve(&self.command_line(), &self.environment(), |file| {
            self.read_chosen_file(&match file.strip_prefix("/") {
                Ok(file) if self.path("root").exists() => self.path("root").join(file),
                Ok(file) => self.path("../..").join(file),
                Err(_) => self.path("cwd").join(file),
            })
        })
    }

    /// Returns the kind of an etcd that has no stored settings.
    /// A pod, or a service with another name, would start it again.
    pub(crate) fn installation_kind(&self) -> InstallationKind {
        let cgroup = self.read("cgroup");
        let is_service = cgroup.contains(".service") && self.read("status").contains("\nPPid:\t1\n");
        if is_service || cgroup.contains("kubepods") {
            InstallationKind::Unknown
        } else {
            InstallationKind::Process
        }
    }

    /// Returns false for a proxy, and for the members of a lab or of a restore drill.
    pub(crate) fn is_lasting_server(&self) -> bool {
        let arguments = self.command_line();
        // A script with the name `etcd` runs as a shell. A process that starts or exits has no command line.
        arguments.first().is_some_and(|program| program.ends_with("etcd"))
            && !arguments
                .get(1)
                .is_some_and(|mode| matches!(mode.as_str(), "grpc-proxy" | "gateway" | "--version"))
            && !arguments.iter().any(|argument| argument.contains(LAB_DIRECTORY_PREFIX))
            && current_lab().is_none()
    }

    /// A user can start sudo under the name `etcd`, with any flags, and stop it while its real user is root.
    /// Where the program is hidden, the threads show this: etcd always has several, and such programs have
    /// one.
    pub(crate) fn can_be_setuid(&self) -> bool {
        const SETUID: u32 = 0o4000;
        let program = self.path("exe");
        match mounts::check(&program).and_then(|()| program.metadata()) {
            Ok(program) => program.mode() & SETUID != 0,
            Err(_) => number_after(&self.read("status"), "Threads:").is_none_or(|threads: u32| threads < 2),
        }
    }

    pub(crate) fn has_readable_environment(&self) -> bool {
        files::read(self.path("environ")).is_ok()
    }

    /// For a process of another user, or one with more capabilities, the kernel demands `CAP_SYS_PTRACE`.
    pub(super) fn is_protected(&self) -> bool {
        fs::read_link(self.path("root")).is_err_and(|e| e.kind() == io::ErrorKind::PermissionDenied)
    }

    pub(crate) fn open_files(&self) -> impl Iterator<Item = OpenFile> {
        entries(&self.path("fd")).filter_map(|link| {
            Some(OpenFile { target: fs::read_link(&link).ok()?.display().to_string(), link })
        })
    }

    /// Since Linux 6.2 the size of the directory is this number, which saves a long listing.
    pub(super) fn open_file_count(&self) -> Option<u64> {
        let directory = self.path("fd");
        match fs::metadata(&directory).ok()?.len() {
            0 => Some(entries(&directory).count() as u64).filter(|count| *count > 0),
            count => Some(count),
        }
    }

    /// Returns the inodes of the sockets of the process.
    pub(crate) fn sockets(&self) -> HashSet<u64> {
        self.open_files().filter_map(|file| file.socket_inode()).collect()
    }

    /// Reads the end of a file that this process has chosen.
    /// It must be a regular file, and an untrusted process must own it.
    pub(crate) fn read_chosen_file(&self, path: &Path) -> io::Result<String> {
        mounts::check(path)?;
        read_end(path, MAX_READ, self.required_owner())
    }

    pub(crate) fn required_owner(&self) -> Option<u32> {
        (!self.is_trusted).then_some(self.uid)
    }
}

/// Returns what the user can do if `/proc` has the option `hidepid`. It hides the first process too.
pub(super) fn hidepid_advice(host: &HostFiles) -> Option<&'static str> {
    if !read_process_file(&host.path("/proc/1"), "stat").is_empty() {
        return None;
    }
    if rustix::process::geteuid().is_root() {
        return Some("/proc hides other processes (hidepid): etcdtop needs CAP_SYS_PTRACE");
    }
    Some("/proc hides the processes of other users (hidepid): run etcdtop as root on the host of etcd")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_proxy_drill_and_exiting_process_are_not_the_etcd_of_the_host() {
        let directory = tempfile::tempdir().unwrap();
        let own = HostProcess::from_directory("/proc/self".into()).unwrap();
        let process = HostProcess { directory: directory.path().into(), ..own };

        for (command_line, expected) in [
            ("/usr/bin/etcd\0", true),
            ("/bin/sh\0/usr/bin/etcd\0", false),
            ("", false),
            ("etcd\0gateway\0", false),
            ("etcd\0--data-dir=/tmp/etcdtop-lab-x/m1\0", false),
        ] {
            fs::write(process.path("cmdline"), command_line).unwrap();
            assert_eq!(process.is_lasting_server(), expected, "{command_line:?}");
        }
    }

    #[test]
    fn traced_process_is_suspended_only_if_all_its_threads_are() {
        let directory = tempfile::tempdir().unwrap();
        let own = HostProcess::from_directory("/proc/self".into()).unwrap();
        let process = HostProcess { directory: directory.path().into(), ..own };

        for (other, expected) in [('S', ProcessState::Running), ('t', ProcessState::Suspended)] {
            for (thread, state) in [("", 't'), ("task/7", 't'), ("task/8", other)] {
                fs::create_dir_all(process.path(thread)).unwrap();
                fs::write(process.path(thread).join("status"), format!("State:\t{state}\n")).unwrap();
            }
            assert_eq!(process.state(), expected);
        }
    }

    #[test]
    fn process_cannot_choose_a_fifo_a_device_or_the_file_of_another_user() {
        let directory = tempfile::tempdir().unwrap();
        let (file, fifo) = (directory.path().join("log"), directory.path().join("fifo"));
        fs::write(&file, "secret").unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RWXU).unwrap();
        let own = HostProcess::from_directory("/proc/self".into()).unwrap();
        assert_eq!(own.read_chosen_file(&file).ok().as_deref(), Some("secret"));
        assert!(own.read_chosen_file(&fifo).is_err());
        assert!(own.read_chosen_file(Path::new("/dev/zero")).is_err());
        assert!(HostProcess { uid: own.uid + 4_321, ..own }.read_chosen_file(&file).is_err());
    }
}
