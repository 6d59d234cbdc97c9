//! Limits and counters of cgroups, in version 1 and 2. `cgroups` is always the text of `/proc/PID/cgroup`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::procfs::number_after;
use crate::host::files::read_kernel_file;
use crate::model::Bytes;
use crate::model::host::{DiskDevice, HostValue};
use crate::os::files;

pub(super) const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Returns the directory of the cgroup of the process, and those above it.
pub(super) fn directories(cgroups: &str, root: &Path, controller: &str) -> HostValue<Vec<PathBuf>> {
    const NOT_VISIBLE: &str = "its cgroup is not visible";
    let (mount, path) = match group_path(cgroups, controller) {
        Some(path) => (root.join(controller), path),
        None => (root.into(), group_path(cgroups, "").ok_or(NOT_VISIBLE)?),
    };
    if path.starts_with("..") || !mount.join(path).join("cgroup.procs").exists() {
        return Err(NOT_VISIBLE);
    }
    Ok(Path::new(path).ancestors().map(|group| mount.join(group)).collect())
}

fn own_directory(cgroups: &str, root: &Path, controller: &str) -> Option<PathBuf> {
    directories(cgroups, root, controller).ok()?.into_iter().next()
}

/// In version 2, the name of the controller is empty.
fn group_path<'a>(cgroups: &'a str, controller: &str) -> Option<&'a str> {
    let mut lines = cgroups.lines().filter_map(|line| line.splitn(3, ':').next_tuple());
    let (_, _, path) = lines.find(|(_, names, _)| names.split(',').any(|name| name == controller))?;
    path.strip_prefix('/')
}

/// Returns the smallest limit.
pub(super) fn memory_limit(cgroups: &str, root: &Path) -> HostValue<Option<Bytes>> {
    Ok(directories(cgroups, root, "memory")?.iter().filter_map(|group| own_memory_limit(group)).min())
}

fn own_memory_limit(group: &Path) -> Option<Bytes> {
    /// Version 1 shows a number near 2^63 for no limit.
    const UNLIMITED: u64 = 1 << 62;
    let files = ["memory.max", "memory.limit_in_bytes"].into_iter();
    let limit = files.filter_map(|file| read_kernel_file(group.join(file)).trim().parse().ok()).min()?;
    if limit < UNLIMITED { Some(Bytes(limit)) } else { None }
}

/// Returns the CPU limit in cores and the memory limit of a cgroup, without the limits above it.
pub(super) fn own_limits(cgroups: &str, root: &Path) -> (Option<f64>, Option<Bytes>) {
    let cores = own_directory(cgroups, root, "cpu").and_then(cpu_limit).map(|(_, cores)| cores);
    let memory = own_directory(cgroups, root, "memory").and_then(|group| own_memory_limit(&group));
    (cores, memory)
}

/// Returns the anonymous and the shared memory of a cgroup and of those below it. Each page counts once.
pub(super) fn used_memory(cgroups: &str, root: &Path) -> Option<Bytes> {
    let stat = read_kernel_file(own_directory(cgroups, root, "memory")?.join("memory.stat"));
    let is_version_1 = group_path(cgroups, "memory").is_some();
    let (anonymous, shared) = if is_version_1 { ("total_rss ", "total_shmem ") } else { ("anon ", "shmem ") };
    let anonymous: u64 = number_after(&stat, anonymous)?;
    Some(Bytes(anonymous.saturating_add(number_after(&stat, shared).unwrap_or(0))))
}

/// The CPU time of all processes that a cgroup has ever had.
#[derive(Clone, Copy, Debug)]
pub(super) struct CgroupCpu {
    /// In hundredths of a second.
    ticks: u64,
    /// The inode of the cgroup. A new cgroup with the same name has another one.
    inode: u64,
}

impl CgroupCpu {
    /// Returns `None` if the cgroup was created again, as systemd does when it restarts a service.
    pub const fn ticks_since(self, before: Self) -> Option<u64> {
        if self.inode != before.inode {
            return None;
        }
        self.ticks.checked_sub(before.ticks)
    }
}

pub(super) fn cpu_time(cgroups: &str, root: &Path) -> Option<CgroupCpu> {
    if group_path(cgroups, "cpuacct").is_some() {
        let group = own_directory(cgroups, root, "cpuacct")?;
        let nanoseconds: u64 = read_kernel_file(group.join("cpuacct.usage")).trim().parse().ok()?;
        return Some(CgroupCpu { ticks: nanoseconds / 10_000_000, inode: group.metadata().ok()?.ino() });
    }
    // Version 2 counts the time also without the controller `cpu`. Beside version 1, it is in `unified`.
    let unified = root.join("unified");
    let mount = if unified.exists() { &unified } else { root };
    let group = own_directory(cgroups, mount, "")?;
    let microseconds: u64 = number_after(&read_kernel_file(group.join("cpu.stat")), "usage_usec ")?;
    Some(CgroupCpu { ticks: microseconds / 10_000, inode: group.metadata().ok()?.ino() })
}

/// Returns the bytes that a cgroup has read and written, on the one of `disks` where it has most.
///
/// The result is `None` without the `io` controller of version 2. Version 1 counts no buffered write.
pub(super) fn disk_bytes(cgroups: &str, root: &Path, disks: &[DiskDevice]) -> Option<(u64, u64)> {
    let text = files::read_to_string(root.join(group_path(cgroups, "")?).join("io.stat")).ok()?;
    let counters = disks.iter().map(|disk| {
        let line = text.lines().find(|line| line.split(' ').next() == Some(&disk.number)).unwrap_or_default();
        (io_counter(line, "rbytes="), io_counter(line, "wbytes="))
    });
    counters.max_by_key(|(read, written)| read.saturating_add(*written))
}

/// Returns whether the kernel can count the disks of each cgroup.
pub(super) fn has_io_controller(root: &Path) -> bool {
    read_kernel_file(root.join("cgroup.controllers")).split_whitespace().contains(&"io")
}

fn io_counter(line: &str, label: &str) -> u64 {
    line.split(' ').find_map(|word| number_after(word, label)).unwrap_or(0)
}

/// Returns each cgroup that has a CPU limit, with that limit in cores.
pub(super) fn cpu_limits(cgroups: &str, root: &Path) -> HostValue<Vec<(PathBuf, f64)>> {
    Ok(directories(cgroups, root, "cpu")?.into_iter().filter_map(cpu_limit).collect())
}

fn cpu_limit(group: PathBuf) -> Option<(PathBuf, f64)> {
    // Only the first file exists, or only the others. No limit is `max` or -1.
    let text =
        ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|file| read_kernel_file(group.join(file)));
    let (quota, period) =
        text.iter().flat_map(|text| text.split_whitespace()).map(str::parse::<u32>).next_tuple()?;
    Some((group, f64::from(quota.ok()?) / f64::from(period.ok()?)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn limits_above_the_process_count_in_both_versions() {
        let root = tempfile::tempdir().unwrap();
        for (group, file, limit) in [
            ("pods", "memory.max", "9000\n"),
            ("pods/etcd", "memory.max", "2000\n"),
            ("pods/etcd", "cpu.max", "50000 100000\n"),
            ("pods/etcd/container", "memory.max", "max\n"),
            ("pods/etcd/container", "cpu.max", "max 100000\n"),
            ("memory", "memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/etcd", "memory.limit_in_bytes", "3000\n"),
            ("cpu", "cpu.cfs_quota_us", "-1\n"),
            ("cpu", "cpu.cfs_period_us", "100000\n"),
            ("cpu/etcd", "cpu.cfs_quota_us", "200000\n"),
            ("cpu/etcd", "cpu.cfs_period_us", "100000\n"),
        ] {
            let group = root.path().join(group);
            fs::create_dir_all(&group).unwrap();
            fs::write(group.join("cgroup.procs"), "").unwrap();
            fs::write(group.join(file), limit).unwrap();
        }
        let limit = |cgroups| memory_limit(cgroups, root.path());
        assert_eq!(limit("0::/pods/etcd/container\n"), Ok(Some(Bytes(2000))));
        assert_eq!(limit("4:memory:/etcd\n0::/pods\n"), Ok(Some(Bytes(3000))));
        assert_eq!(limit("4:memory:/\n"), Ok(None));
        assert!(limit("0::/../other\n").is_err());
        let limits = |cgroups| cpu_limits(cgroups, root.path()).unwrap();
        assert_eq!(limits("0::/pods/etcd/container\n"), [(root.path().join("pods/etcd"), 0.5)]);
        assert_eq!(limits("3:cpuset:/\n2:cpu,cpuacct:/etcd\n"), [(root.path().join("cpu/etcd"), 2.0)]);
    }
}
