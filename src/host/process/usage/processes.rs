//! The counters of all processes, and their increase between two readings.
//!
//! It reads neither `cmdline` nor `environ`: these have secrets, and wait for a process that hangs.

use std::collections::HashMap;
use std::ops::AddAssign;
use std::path::{Path, PathBuf};
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::{Stat, StatFlags};

use super::groups::ProcessGroup;
use crate::host::files::{entries, file_name, read_process_file};
use crate::host::process::procfs::{number_after, status_bytes};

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
    pub const NONE: Self = Self { ticks: 0, bytes_read: 0, bytes_written: 0 };

    pub const fn cpu_time(self) -> Duration {
        Duration::from_millis(self.ticks.saturating_mul(10))
    }

    pub const fn since(self, before: Self) -> Self {
        Self {
            ticks: self.ticks.saturating_sub(before.ticks),
            bytes_read: self.bytes_read.saturating_sub(before.bytes_read),
            bytes_written: self.bytes_written.saturating_sub(before.bytes_written),
        }
    }
}

/// The resident memory of a process in bytes, without the page cache.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResidentMemory {
    pub anonymous: u64,
    /// The pages of shared memory and of tmpfs that it has touched. Other processes can have the same ones.
    pub shared: u64,
}

impl ResidentMemory {
    fn parse(status: &str) -> Self {
        Self {
            anonymous: status_bytes(status, "RssAnon:").unwrap_or(0),
            shared: status_bytes(status, "RssShmem:").unwrap_or(0),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ProcessSample {
    pub pid: u32,
    pub name: String,
    pub group: Option<ProcessGroup>,
    pub parent: u32,
    pub is_kernel: bool,
    /// Whether it has started since the previous reading.
    pub is_new: bool,
    /// Whether this user may read its disk counters.
    pub has_disk_counters: bool,
    pub memory: ResidentMemory,
    /// The work since the previous reading.
    pub increase: Work,
    /// The work that earlier increases have counted, also for its children.
    counted: Work,
    start_ticks: u64,
    resident_pages: u64,
}

/// The processes by their ids.
pub(super) type ProcessTable = HashMap<u32, ProcessSample>;

/// The files of a process that each reading needs.
struct ProcessCounters {
    directory: PathBuf,
    stat: Stat,
    /// `None` without permission.
    disk: Option<Work>,
}

impl ProcessCounters {
    /// Returns `None` if the process has exited.
    fn read(directory: PathBuf) -> Option<Self> {
        let stat = Stat::from_read(read_process_file(&directory, "stat").as_bytes()).ok()?;
        let disk = if is_kernel(&stat) { Some(Work::NONE) } else { read_disk_counters(&directory) };
        Some(Self { directory, stat, disk })
    }

    /// Returns the work since its start, with that of its children that have exited.
    fn total(&self) -> Work {
        let own_ticks = self.stat.utime.saturating_add(self.stat.stime);
        // The children of systemd belong to other services.
        if self.stat.comm == "systemd" {
            return Work { ticks: own_ticks, ..Work::NONE };
        }
        let of_children = self.stat.cutime.unsigned_abs().saturating_add(self.stat.cstime.unsigned_abs());
        Work { ticks: own_ticks.saturating_add(of_children), ..self.disk.unwrap_or_default() }
    }
}

/// Reads all processes in `proc`. If a process is not in `before`, all of its work counts as new.
pub(super) fn read_processes(proc: &Path, mut before: ProcessTable) -> ProcessTable {
    let mut running = HashMap::new();
    for directory in entries(proc) {
        let Ok(pid) = file_name(&directory).parse::<u32>() else { continue };
        if let Some(counters) = ProcessCounters::read(directory) {
            running.insert(pid, counters);
        }
    }
    // A later process with the same id has another start time.
    let exited: ProcessTable = before
        .extract_if(|pid, old| running.get(pid).is_none_or(|now| now.stat.starttime != old.start_ticks))
        .collect();
    // The kernel adds all work of a child to its parent when the child exits. That work is not new.
    for child in exited.values() {
        if let Some(ancestor) = before.get_mut(&running_ancestor(child, &exited)) {
            ancestor.counted += child.counted;
        }
    }
    let mut table = ProcessTable::new();
    for (pid, counters) in running {
        table.insert(pid, ProcessSample::new(pid, counters, before.remove(&pid)));
    }
    table
}

/// Returns the id of the nearest ancestor that has not exited.
fn running_ancestor(child: &ProcessSample, exited: &ProcessTable) -> u32 {
    let mut ancestor = child.parent;
    // Ids are used again, so the parents can form a circle.
    for _ in 1..exited.len() {
        let Some(process) = exited.get(&ancestor) else { break };
        ancestor = process.parent;
    }
    ancestor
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
    fn new(pid: u32, counters: ProcessCounters, before: Option<Self>) -> Self {
        let mut counted = before.as_ref().map_or_default(|old| old.counted);
        let increase = counters.total().since(counted);
        counted += increase;
        let ProcessCounters { directory, stat, disk } = counters;
        let mut process = Self {
            pid,
            group: None,
            is_kernel: is_kernel(&stat),
            is_new: before.is_none(),
            // A process that exits hides its counters also from root.
            has_disk_counters: disk.is_some() || stat.rss == 0,
            memory: ResidentMemory::default(),
            increase,
            counted,
            parent: stat.ppid.unsigned_abs(),
            start_ticks: stat.starttime,
            resident_pages: stat.rss,
            name: stat.comm,
        };
        // Most processes are idle, and their other files have not changed.
        if let Some(old) = before
            && increase == Work::NONE
            && old.resident_pages == process.resident_pages
        {
            process.group = old.group;
            process.memory = old.memory;
        } else if !process.is_kernel {
            process.group = ProcessGroup::find(&read_process_file(&directory, "cgroup"));
            process.memory = ResidentMemory::parse(&read_process_file(&directory, "status"));
        }
        process
    }
}
