//! The limits of cgroup v2 at which the kernel makes etcd wait: `memory.high` and `io.max`.
//!
//! The kernel has no counter for the time at these limits. The pressure of etcd's cgroup stands for it:
//! - all of its memory pressure, while a cgroup is at its `memory.high`;
//! - its I/O pressure beyond the busy time of its busiest disk, because a throttled request has reached no disk.
//!
//! Example: etcd waits for I/O 90% of the time, and its disk is 10% busy. It waits at `io.max` 80% of the time.

use std::path::{Path, PathBuf};
use std::time::Duration;

use itertools::Itertools;
use procfs_core::parse_pressure_record;

use super::cgroup::directories;
use super::procfs::MIN_LOAD_INTERVAL;
use super::sample::HostSample;
use crate::host::files::read_kernel_file;
use crate::model::Bytes;
use crate::model::host::{DiskDevice, Throttle, Throttles};

/// The kernel reclaims a little more than it must.
const AT_LIMIT: f64 = 0.9;

/// Reads the limits of one process repeatedly. The waits need two readings.
#[derive(Debug, Default)]
pub(super) struct ThrottleReader {
    before: Option<WaitTotals>,
    memory_wait: Option<f64>,
    io_wait: Option<f64>,
}

#[derive(Debug)]
struct WaitTotals {
    uptime: Duration,
    memory: Option<Duration>,
    io: Option<Duration>,
    /// For each disk of etcd, and each limited volume on it.
    busy: Vec<Option<Duration>>,
}

impl ThrottleReader {
    pub fn read(
        &mut self,
        cgroups: &str,
        root: &Path,
        disks: &[DiskDevice],
        sample: &HostSample,
    ) -> Throttles {
        let groups = directories(cgroups, root, "").unwrap_or_default();
        let memory_limits =
            groups.iter().filter_map(|group| Some((read_bytes(group, "memory.high")?, group)));
        let memory_limits = memory_limits.collect_vec();
        let io_limits = io_limits(&groups, disks);
        if memory_limits.is_empty() && io_limits.is_empty() {
            *self = Self::default();
            return Throttles::default();
        }
        let limited = io_limits.iter().map(|(device, _)| device);
        let devices = disks.iter().map(|disk| &disk.number).chain(limited);
        self.measure(WaitTotals {
            uptime: sample.uptime,
            memory: stalled_time(&groups[0], "memory.pressure"),
            io: stalled_time(&groups[0], "io.pressure"),
            busy: devices.map(|device| sample.busy_time_of(device)).collect(),
        });
        // A parent can be full although its limit is the larger one.
        let reached = memory_limits.iter().find(|(limit, group)| {
            read_bytes(group, "memory.current").is_some_and(|used| used.share_of(*limit) >= AT_LIMIT)
        });
        let memory = match reached {
            Some((limit, _)) => Some(Throttle { limit: *limit, wait: self.memory_wait }),
            None => memory_limits.iter().min().map(|(limit, _)| Throttle { limit: *limit, wait: Some(0.0) }),
        };
        let limit = io_limits.iter().map(|(_, limit)| limit).unique().join(", ");
        Throttles { memory, io: (!limit.is_empty()).then_some(Throttle { limit, wait: self.io_wait }) }
    }

    fn measure(&mut self, now: WaitTotals) {
        if let Some(before) = &self.before {
            let span = now.uptime.saturating_sub(before.uptime);
            if span < MIN_LOAD_INTERVAL {
                return;
            }
            let share = |now: Option<Duration>, before: Option<Duration>| {
                Some(now?.saturating_sub(before?).div_duration_f64(span).min(1.0))
            };
            self.memory_wait = share(now.memory, before.memory);
            let shares = now.busy.iter().zip(&before.busy).filter_map(|(now, before)| share(*now, *before));
            let busy = shares.reduce(f64::max);
            self.io_wait = share(now.io, before.io).zip(busy).map(|(wait, busy)| (wait - busy).max(0.0));
        }
        self.before = Some(now);
    }
}

/// Returns `None` for `max`.
fn read_bytes(group: &Path, file: &str) -> Option<Bytes> {
    read_kernel_file(group.join(file)).trim().parse().ok().map(Bytes)
}

/// Returns the time in which a task of the cgroup has waited.
fn stalled_time(group: &Path, file: &str) -> Option<Duration> {
    let record = parse_pressure_record(read_kernel_file(group.join(file)).lines().next()?).ok()?;
    Some(Duration::from_micros(record.total))
}

/// Returns each limit for a device of etcd, with the number of that device.
/// A line of the file is `254:16 rbps=max wbps=20000 riops=max wiops=max`.
fn io_limits(groups: &[PathBuf], disks: &[DiskDevice]) -> Vec<(String, String)> {
    let mut limits = Vec::new();
    for group in groups {
        for line in read_kernel_file(group.join("io.max")).lines() {
            let Some((device, values)) = line.split_once(' ') else { continue };
            if disks.iter().any(|disk| disk.number == device || disk.layers.iter().any(|own| own == device)) {
                limits.extend(values.split(' ').filter_map(describe_limit).map(|text| (device.into(), text)));
            }
        }
    }
    limits
}

fn describe_limit(word: &str) -> Option<String> {
    let (key, value) = word.split_once('=')?;
    let value: u64 = value.parse().ok()?;
    Some(match key {
        "rbps" => format!("{}/s of reads", Bytes(value)),
        "wbps" => format!("{}/s of writes", Bytes(value)),
        "riops" => format!("{value} reads/s"),
        "wiops" => format!("{value} writes/s"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::host::files::HostFiles;
    use crate::host::process::sample::HostReader;

    const COUNTS: &str = "1 2 3 4 5 6 7 8 9";

    /// etcd waits for memory and for I/O 90% of the time. Its data disk 8:0 is idle.
    /// Its WAL disk is busy for `busy` ms of each second.
    fn read_twice(files: &[(&str, &str)], busy: u64) -> Throttles {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        let write = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("slice/etcd/cgroup.procs", "");
        for (file, text) in files {
            write(file, text);
        }
        let disks =
            [("sda", "8:0", "253:0"), ("sdc", "8:32", "253:1")].map(|(name, number, volume)| DiskDevice {
                name: name.into(),
                number: number.into(),
                is_rotational: false,
                layers: vec![volume.into()],
            });
        let mut reader = ThrottleReader::default();
        let [_, second] = [10, 20].map(|second| {
            let pressure = format!("some avg10=0.00 avg60=0.00 avg300=0.00 total={}\n", second * 900_000);
            write("slice/etcd/memory.pressure", &pressure);
            write("slice/etcd/io.pressure", &pressure);
            write("proc/uptime", &format!("{second}.00 0.00\n"));
            write(
                "proc/diskstats",
                &format!("8 0 sda {COUNTS} 0 11\n8 32 sdc {COUNTS} {} 11\n", second * busy),
            );
            reader.read("0::/slice/etcd\n", root.path(), &disks, &HostReader::default().read(&host))
        });
        second
    }

    /// The archive has the files of the guest, read twice within 5 s. In `busy-disk`, etcd has both limits, and
    /// another service saturates its disk.
    #[test]
    fn limit_acts_only_in_its_own_scene_of_a_real_kernel() {
        let root = tempfile::tempdir().unwrap();
        let archive = include_bytes!("../../../tests/data/cgroup-limits.tar.gz");
        tar::Archive::new(flate2::read::GzDecoder::new(&archive[..])).unpack(root.path()).unwrap();
        let layers = vec!["253:0".into()];
        let disks = [DiskDevice { name: "vdb".into(), number: "254:16".into(), is_rotational: true, layers }];
        for (scene, expected) in [
            ("memory-high", [Some(true), None]),
            ("io-max", [None, Some(true)]),
            ("busy-disk", [Some(false), Some(false)]),
        ] {
            let mut reader = ThrottleReader::default();
            let [_, Throttles { memory, io }] = ["before", "after"].map(|time| {
                let host = HostFiles::tree(root.path().join(scene).join(time), "m1");
                let sample = HostReader::default().read(&host);
                reader.read("0::/system.slice/etcd.service\n", &host.path("/sys/fs/cgroup"), &disks, &sample)
            });
            let waits = [memory.and_then(|limit| limit.wait), io.and_then(|limit| limit.wait)];
            assert_eq!(waits.map(|wait| wait.map(|share| share >= 0.25)), expected, "{scene}: {waits:?}");
        }
    }

    #[test]
    fn memory_pressure_counts_only_at_a_limit() {
        for (of_slice, limit, wait) in [("5000", 1_000, 0.0), ("8100", 8_000, 0.9)] {
            let files = [
                ("slice/memory.high", "8000\n"),
                ("slice/memory.current", of_slice),
                ("slice/etcd/memory.high", "1000\n"),
                ("slice/etcd/memory.current", "500\n"),
            ];
            assert_eq!(
                read_twice(&files, 0).memory,
                Some(Throttle { limit: Bytes(limit), wait: Some(wait) })
            );
        }
        assert_eq!(read_twice(&[("slice/etcd/memory.high", "max\n")], 0), Throttles::default());
    }

    #[test]
    fn io_pressure_counts_only_while_all_disks_of_etcd_are_idle() {
        let limit = [("slice/io.max", "8:16 rbps=1 wbps=max\n8:0 rbps=max wbps=2048 riops=max wiops=50\n")];
        for (busy, wait) in [(0, 0.9), (1_000, 0.0)] {
            let expected =
                Throttle { limit: format!("{}/s of writes, 50 writes/s", Bytes(2048)), wait: Some(wait) };
            assert_eq!(read_twice(&limit, busy).io, Some(expected));
        }
        assert_eq!(read_twice(&[("slice/io.max", "8:16 wbps=1\n")], 0).io, None);
        assert!(read_twice(&[("slice/etcd/io.max", "253:0 wbps=1\n")], 0).io.is_some());
    }
}
