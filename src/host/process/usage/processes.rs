//! The counters of all processes, and their increase between two readings.
//!
//! It reads neither `cmdline` nor `environ`: these have secrets, and wait for a process that hangs.

use std::collections::HashMap;
use std::ops::AddAssign;
use std::path::Path;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::{Stat, StatFlags};

use super::groups::ProcessGroup;
use crate::host::files::{entries, file_name, read_process_file};
use crate::host::process::procfs::number_after;

/// The work of a process and of its children that have exited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Work {
    /// CPU time in hundredths of a second.
    pub ticks: u64,
    pub bytes_read: u64,
    pub bytes_written: u64,
}

impl AddAssign for Work {
    fn add_assign(&mut self, more: Self) {
        self.ticks = self.ticks.saturating_add(more.ticks);
        self.bytes_read = self.bytes_read.saturating_add(more.bytes_read);
        self.bytes_written = self.bytes_written.saturating_add(more.bytes_written);
    }
}

impl Work {
    pub const fn since(self, before: Self) -> Self {
        Self {
            ticks: self.ticks.saturating_sub(before.ticks),
            bytes_read: self.bytes_read.saturating_sub(before.bytes_read),
            bytes_written: self.bytes_written.saturating_sub(before.bytes_written),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ProcessSample {
    pub name: String,
    pub group: Option<ProcessGroup>,
    pub parent: u32,
    pub is_kernel: bool,
    /// Whether it has started since the previous reading.
    pub is_new: bool,
    /// Whether this user may read its disk counters.
    pub has_disk_counters: bool,
    /// Anonymous memory in bytes.
    pub memory: u64,
    /// The work since the previous reading.
    pub increase: Work,
    /// The work that earlier increases have counted, also for its children.
    counted: Work,
    start_ticks: u64,
    resident_pages: u64,
}

/// The processes by their ids.
pub(super) type ProcessTable = HashMap<u32, ProcessSample>;

/// Reads all processes in `proc`. If a process is not in `before`, all of its work counts as new.
pub(super) fn read_processes(proc: &Path, mut before: ProcessTable) -> ProcessTable {
    let mut stats = HashMap::new();
    for directory in entries(proc) {
        if let Ok(pid) = file_name(&directory).parse::<u32>()
            && let Ok(stat) = Stat::from_read(read_process_file(&directory, "stat").as_bytes())
        {
            let disk = if is_kernel(&stat) { Some(Work::default()) } else { read_disk_counters(&directory) };
            stats.insert(pid, (directory, stat, disk));
        }
    }
    let is_running = |pid: u32, sample: &ProcessSample| {
        stats.get(&pid).is_some_and(|(_, stat, _)| stat.starttime == sample.start_ticks)
    };
    let exited: ProcessTable = before.extract_if(|pid, sample| !is_running(*pid, sample)).collect();
    // The kernel adds all work of a child to its parent when the child exits. That work is not new.
    for child in exited.values() {
        let ancestors = std::iter::successors(Some(child), |process| exited.get(&process.parent));
        let heir = ancestors.take(exited.len()).last().and_then(|last| before.get_mut(&last.parent));
        if let Some(heir) = heir {
            heir.counted += child.counted;
        }
    }
    let samples = stats.into_iter().map(|(pid, (directory, stat, disk))| {
        (pid, ProcessSample::new(&directory, stat, disk, before.remove(&pid)))
    });
    samples.collect()
}

fn is_kernel(stat: &Stat) -> bool {
    stat.flags & StatFlags::PF_KTHREAD.bits() != 0
}

/// The kernel counts a write when it reaches the page cache, and for all disks together.
fn read_disk_counters(directory: &Path) -> Option<Work> {
    let text = read_process_file(directory, "io");
    Some(Work {
        ticks: 0,
        bytes_read: number_after(&text, "read_bytes:")?,
        bytes_written: number_after(&text, "write_bytes:")?,
    })
}

impl ProcessSample {
    /// Returns the time from the boot to its start.
    pub const fn start_time(&self) -> Duration {
        Duration::from_millis(self.start_ticks.saturating_mul(10))
    }

    /// Returns the bytes since its start, with those of its children that have exited.
    pub const fn bytes_written(&self) -> u64 {
        self.counted.bytes_written
    }

    fn new(directory: &Path, stat: Stat, disk: Option<Work>, before: Option<Self>) -> Self {
        let own_ticks = stat.utime.saturating_add(stat.stime);
        // The children of systemd belong to other services.
        let total = if stat.comm == "systemd" {
            Work { ticks: own_ticks, ..Work::default() }
        } else {
            let of_children = stat.cutime.unsigned_abs().saturating_add(stat.cstime.unsigned_abs());
            Work { ticks: own_ticks.saturating_add(of_children), ..disk.unwrap_or_default() }
        };
        let is_new = before.is_none();
        let mut counted = before.as_ref().map(|old| old.counted).unwrap_or_default();
        let increase = total.since(counted);
        counted += increase;
        // Most processes are idle, and their other files have not changed.
        let (group, memory) = match before {
            Some(old) if increase == Work::default() && old.resident_pages == stat.rss => {
                (old.group, old.memory)
            }
            _ if is_kernel(&stat) => (None, 0),
            _ => {
                let kib: Option<u64> = number_after(&read_process_file(directory, "status"), "RssAnon:");
                (ProcessGroup::find(&read_process_file(directory, "cgroup")), kib.unwrap_or(0) << 10)
            }
        };
        Self {
            group,
            is_kernel: is_kernel(&stat),
            is_new,
            // A process that exits hides its counters also from root.
            has_disk_counters: disk.is_some() || stat.rss == 0,
            memory,
            increase,
            counted,
            parent: stat.ppid.unsigned_abs(),
            start_ticks: stat.starttime,
            resident_pages: stat.rss,
            name: stat.comm,
        }
    }
}
