//! Measures how busy the CPUs are, and how long a process waits for one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use procfs_core::KernelStats;

use super::procfs::{number_after, read_kernel_stats};
use crate::host::files::{entries, read_kernel_file, read_process_file};
use crate::model::host::CpuWait;

/// The time of all CPUs of the host since the boot, in hundredths of a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct CpuTicks {
    pub core_count: u32,
    total: u64,
    /// This includes the time in which a task has waited for I/O.
    idle: u64,
    stolen: u64,
}

impl CpuTicks {
    /// `proc` is the directory `/proc`.
    pub fn read(proc: &Path) -> Option<Self> {
        let KernelStats { total: all, cpu_time, .. } = read_kernel_stats(proc)?;
        let (idle, stolen) = (all.idle + all.iowait?, all.steal?);
        // `user` and `nice` include the time of guests.
        let total = all.user + all.nice + all.system + all.irq? + all.softirq? + idle + stolen;
        Some(Self { core_count: cpu_time.len().try_into().ok()?, total, idle, stolen })
    }

    /// Returns the share of the time in which the CPUs were not idle.
    pub fn busy_since(self, before: Self) -> f64 {
        share_of_whole((self.total - self.idle, self.total), (before.total - before.idle, before.total))
    }

    fn stolen_since(self, before: Self) -> f64 {
        share_of_whole((self.stolen, self.total), (before.stolen, before.total))
    }
}

/// The CPU counters of a process at one time.
#[derive(Debug)]
pub(super) struct CpuCounters {
    waiting: Option<Duration>,
    host: Option<CpuTicks>,
    /// The throttled periods and all periods, of each cgroup with a limit.
    throttled_periods: Vec<(u64, u64)>,
}

impl CpuCounters {
    /// `process` is a directory in `/proc`, and `limits` are its cgroups that have a limit.
    pub(crate) fn read(process: &Path, limits: &[(PathBuf, f64)], host: Option<CpuTicks>) -> Self {
        let tasks = entries(&process.join("task")).map(|task| read_process_file(&task, "schedstat"));
        let waiting =
            tasks.filter_map(|stat| stat.split(' ').nth(1)?.parse().ok()).reduce(u64::saturating_add);
        let periods = limits.iter().filter_map(|(group, _)| {
            let stat = read_kernel_file(group.join("cpu.stat"));
            number_after(&stat, "nr_throttled").zip(number_after(&stat, "nr_periods"))
        });
        Self { waiting: waiting.map(Duration::from_nanos), host, throttled_periods: periods.collect() }
    }

    pub(crate) fn since(&self, before: &Self, span: Duration) -> CpuWait {
        let periods = self.throttled_periods.iter().zip(&before.throttled_periods);
        CpuWait {
            waiting: share_of_time(self.waiting, before.waiting, span),
            throttled: periods.map(|(now, before)| share_of_whole(*now, *before)).reduce(f64::max),
            steal: self.host.zip(before.host).map(|(now, before)| now.stolen_since(before)),
        }
    }
}

fn share_of_time(now: Option<Duration>, before: Option<Duration>, span: Duration) -> Option<f64> {
    Some(now?.saturating_sub(before?).div_duration_f64(span).min(1.0))
}

/// Each pair has a part and its whole.
#[allow(clippy::cast_precision_loss)] // a share
fn share_of_whole(now: (u64, u64), before: (u64, u64)) -> f64 {
    (now.0.saturating_sub(before.0) as f64 / now.1.saturating_sub(before.1).max(1) as f64).min(1.0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn ticks_of_each_kernel_count_guests_once() {
        let proc = tempfile::tempdir().unwrap();
        // Linux 2.6.24 and 2.6.33 have each added a field for guests.
        for added in ["", " 256", " 256 512", " 256 512 1024"] {
            let ticks = format!("1 2 4 8 16 32 64 128{added}");
            let rest = "intr 5 0 1\nctxt 1\nbtime 2\nprocesses 3\nsoftirq 1 2\nunknown line\n";
            fs::write(proc.path().join("stat"), format!("cpu  {ticks}\ncpu0 {ticks}\ncpu3 {ticks}\n{rest}"))
                .unwrap();
            let CpuTicks { core_count, total, idle, stolen } = CpuTicks::read(proc.path()).unwrap();
            assert_eq!((core_count, total, idle, stolen), (2, 255, 24, 128));
        }
    }

    #[test]
    fn shares_come_from_two_readings() {
        let root = tempfile::tempdir().unwrap();
        let read = |n: u64| {
            for (file, text) in [
                ("7/task/7/schedstat", format!("5 {n}00000000 9\n")),
                ("7/task/8/schedstat", format!("5 {n}00000000 9\n")),
                ("group/cpu.stat", format!("nr_periods {n}0\nnr_throttled {}\n", n * 4)),
            ] {
                let file = root.path().join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, text).unwrap();
            }
            let host = Some(CpuTicks { core_count: 1, total: n * 10, idle: 0, stolen: n });
            CpuCounters::read(&root.path().join("7"), &[(root.path().join("group"), 0.5)], host)
        };
        let wait = read(2).since(&read(1), Duration::from_secs(1));
        assert_eq!(wait.describe(Some(0.3)), "etcd 20%, host 30%, steal 10%");
        assert_eq!(wait.throttled, Some(0.4));
    }
}
