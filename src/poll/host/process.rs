//! A process of this host, as `/proc` shows it. Any user can start a program with the name `etcd`.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::config::is_trusted_user;

/// Of a log or a config file.
const MAX_READ: u64 = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HostProcess {
    pub(super) pid: u32,
    pub(super) name: String,
    /// Hundredths of a second after the boot. They tell it from a later process with the same id.
    pub(super) start_ticks: i64,
    /// The real user, which a setuid program does not change.
    pub(super) uid: u32,
}

pub(super) struct OpenFile {
    /// `/proc/PID/fd/N`. It leads to the file itself, also in a container.
    pub(super) link: PathBuf,
    pub(super) target: String,
}

/// Empty if the file cannot be read.
pub(super) fn read_text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// The first number in the line that starts with `label`.
pub(super) fn number_after<T: std::str::FromStr>(text: &str, label: &str) -> Option<T> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

impl HostProcess {
    pub(super) fn from_pid(pid: u32) -> Option<Self> {
        let stat = read_text(format!("/proc/{pid}/stat"));
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
        let start_ticks = fields.split(' ').nth(19).filter(|_| !fields.starts_with('Z'))?.parse().ok()?;
        let uid = number_after(&read_text(format!("/proc/{pid}/status")), "Uid:")?;
        Some(Self { pid, name: name.into(), start_ticks, uid })
    }

    pub(super) fn find(has_name: impl Fn(&str) -> bool) -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        let named = pids.filter(|pid| has_name(read_text(format!("/proc/{pid}/comm")).trim_end()));
        named.filter_map(Self::from_pid).collect()
    }

    pub(super) fn is_running(&self) -> bool {
        Self::from_pid(self.pid).as_ref() == Some(self)
    }

    pub(super) fn is_trusted(&self) -> bool {
        is_trusted_user(self.uid)
    }

    pub(super) fn path(&self, below: &str) -> PathBuf {
        format!("/proc/{}/{below}", self.pid).into()
    }

    pub(super) fn read(&self, file: &str) -> String {
        read_text(self.path(file))
    }

    /// For a process of another user, or one with more capabilities, the kernel demands `CAP_SYS_PTRACE`.
    pub(super) fn is_protected(&self) -> bool {
        fs::read_link(self.path("root")).is_err_and(|e| e.kind() == io::ErrorKind::PermissionDenied)
    }

    pub(super) fn open_files(&self) -> impl Iterator<Item = OpenFile> {
        let links = fs::read_dir(self.path("fd")).into_iter().flatten().flatten().map(|entry| entry.path());
        links.filter_map(|link| {
            Some(OpenFile { target: fs::read_link(&link).ok()?.display().to_string(), link })
        })
    }

    /// The inodes of its sockets.
    pub(super) fn sockets(&self) -> HashSet<u64> {
        let inode = |file: OpenFile| file.target.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok();
        self.open_files().filter_map(inode).collect()
    }

    /// Reads the end of a file that this process has chosen. It must be a regular file, and an ordinary user must own it.
    pub(super) fn read_chosen_file(&self, path: &Path) -> Option<String> {
        // `O_PATH` does not open a FIFO or a device, and the process cannot replace the file after the check.
        let pinned = File::from(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?);
        let is_allowed = |m: &fs::Metadata| m.is_file() && (self.is_trusted() || m.uid() == self.uid);
        let size = pinned.metadata().ok().filter(is_allowed)?.len();
        let mut file = File::open(format!("/proc/self/fd/{}", pinned.as_raw_fd())).ok()?;
        file.seek(SeekFrom::Start(size.saturating_sub(MAX_READ))).ok()?;
        let mut bytes = Vec::new();
        file.take(size.min(MAX_READ)).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_cannot_choose_a_fifo_a_device_or_the_file_of_another_user() {
        let folder = tempfile::tempdir().unwrap();
        let (file, fifo) = (folder.path().join("log"), folder.path().join("fifo"));
        fs::write(&file, "secret").unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, Mode::RWXU).unwrap();
        let own = HostProcess::from_pid(std::process::id()).unwrap();
        assert_eq!(own.read_chosen_file(&file).as_deref(), Some("secret"));
        assert_eq!(own.read_chosen_file(&fifo), None);
        assert_eq!(own.read_chosen_file(Path::new("/dev/zero")), None);
        assert_eq!(HostProcess { uid: own.uid + 4_321, ..own }.read_chosen_file(&file), None);
    }
}
