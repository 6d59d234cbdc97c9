//! The disks below a file system, and their counters.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use itertools::Itertools;
use procfs_core::DiskStat;

use crate::host::files::{HostFiles, entries, file_name, read_kernel_file};
use crate::model::host::DiskDevice;

/// The unit of the counters, whatever the size of the real sectors.
const SECTOR: u64 = 512;

/// Returns the whole disks that hold a partition, a logical volume or a RAID. Other programs share these.
/// A number is `MAJOR:MINOR`. The result is empty for a file system without a block device, such as ZFS.
pub(super) fn disks_below(host: &HostFiles, numbers: &[String]) -> Vec<DiskDevice> {
    let devices = numbers.iter().filter_map(|number| directory(host, number).canonicalize().ok());
    let mut layers = Vec::new();
    let disks = devices.flat_map(|device| whole_disks(&device, &mut layers)).unique().collect_vec();
    disks.into_iter().map(|disk| DiskDevice { layers: layers.clone(), ..disk }).collect()
}

/// Returns whether the block device with this name in `/dev` is one of `disks`, or lies on one.
pub(super) fn is_on_disks(host: &HostFiles, name: &str, disks: &[DiskDevice]) -> bool {
    let Ok(device) = host.path("/sys/class/block").join(name).canonicalize() else {
        // The kernel has removed the device. The name of a partition starts with that of its disk.
        return disks.iter().any(|disk| name.starts_with(disk.name.raw()));
    };
    whole_disks(&device, &mut Vec::new())
        .iter()
        .any(|below| disks.iter().any(|disk| disk.number == below.number))
}

fn directory(host: &HostFiles, number: &str) -> PathBuf {
    host.path("/sys/dev/block").join(number)
}

/// Adds the numbers of the devices on the way to `layers`.
fn whole_disks(device: &Path, layers: &mut Vec<String>) -> Vec<DiskDevice> {
    let number = read_kernel_file(device.join("dev")).trim().to_owned();
    let below = match device.parent() {
        Some(disk) if device.join("partition").exists() => vec![disk.to_owned()],
        _ => entries(&device.join("slaves")).filter_map(|link| link.canonicalize().ok()).sorted().collect(),
    };
    if below.is_empty() {
        let is_rotational = read_kernel_file(device.join("queue/rotational")).trim() == "1";
        return vec![DiskDevice {
            name: file_name(device).as_ref().into(),
            number,
            is_rotational,
            layers: Vec::new(),
        }];
    }
    layers.push(number);
    below.iter().flat_map(|device| whole_disks(device, layers)).collect()
}

/// The totals of a disk since the boot (`Documentation/admin-guide/iostats.rst`).
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskCounters {
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub writes: u64,
    pub write_time: Duration,
    pub busy_time: Duration,
}

impl DiskCounters {
    const fn new(disk: &DiskStat) -> Self {
        Self {
            bytes_read: disk.sectors_read.saturating_mul(SECTOR),
            bytes_written: disk.sectors_written.saturating_mul(SECTOR),
            writes: disk.writes,
            write_time: Duration::from_millis(disk.time_writing),
            busy_time: Duration::from_millis(disk.time_in_progress),
        }
    }

    pub const fn since(self, before: Self) -> Self {
        Self {
            bytes_read: self.bytes_read.saturating_sub(before.bytes_read),
            bytes_written: self.bytes_written.saturating_sub(before.bytes_written),
            writes: self.writes.saturating_sub(before.writes),
            write_time: self.write_time.saturating_sub(before.write_time),
            busy_time: self.busy_time.saturating_sub(before.busy_time),
        }
    }
}

/// Returns the counters of each device in the text of `/proc/diskstats`. The key is `MAJOR:MINOR`.
pub(super) fn parse_disk_stats(text: &str) -> HashMap<String, DiskCounters> {
    // `DiskStats` would lose all disks with one odd line.
    let disks = text.lines().flat_map(DiskStat::from_line);
    disks.map(|disk| (format!("{}:{}", disk.major, disk.minor), DiskCounters::new(&disk))).collect()
}

/// Returns the increase of the disk that was busy for the longest time. A sum would count a mirror twice.
pub(super) fn busiest(now: &[DiskCounters], before: &[DiskCounters]) -> Option<DiskCounters> {
    let increases = now.iter().zip(before).map(|(now, before)| now.since(*before));
    increases.max_by_key(|disk| (disk.busy_time, disk.bytes_written))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn counters_of_each_kernel_are_found_beside_odd_lines() {
        // Linux 4.18 has added four fields, and 5.5 two. Up to 2.6.24, a partition had only four in all.
        for added in ["", " 0 0 0 0", " 0 0 0 0 0 0", " 0 0 0 0 0 0 0 0"] {
            let odd = "   8 1 sda1 1 2 3 4\n\n   8 16 sdb 1 2 3 4 5 6 7 8 -1 10 11\n";
            let disks =
                parse_disk_stats(&format!("{odd} 254       0 vda 1 2 3 4 5 6 7 8 9 10 11{added}\n{odd}"));
            let vda = disks["254:0"];
            assert_eq!((vda.bytes_read, vda.writes, vda.bytes_written), (3 * 512, 5, 7 * 512));
            assert_eq!((vda.write_time.as_millis(), vda.busy_time.as_millis(), disks.len()), (8, 10, 1));
        }
    }

    #[test]
    fn partition_and_logical_volume_lead_to_their_whole_disks() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        let devices = host.path("/sys/devices");
        fs::create_dir_all(host.path("/sys/dev/block")).unwrap();
        fs::create_dir_all(host.path("/sys/class/block")).unwrap();
        for (path, number) in [("sda", "8:0"), ("sda/sda2", "8:2"), ("sdb", "8:16"), ("dm-0", "253:0")] {
            fs::create_dir_all(devices.join(path).join("slaves")).unwrap();
            fs::write(devices.join(path).join("dev"), format!("{number}\n")).unwrap();
            symlink(devices.join(path), directory(&host, number)).unwrap();
            let name = Path::new(path).file_name().unwrap();
            symlink(devices.join(path), host.path("/sys/class/block").join(name)).unwrap();
        }
        fs::write(devices.join("sda/sda2/partition"), "2\n").unwrap();
        symlink(devices.join("sda/sda2"), devices.join("dm-0/slaves/sda2")).unwrap();
        symlink(devices.join("sdb"), devices.join("dm-0/slaves/sdb")).unwrap();
        let disks = |number: &str| {
            disks_below(&host, &[number.into()])
                .iter()
                .map(|disk| format!("{} {}", disk.name, disk.number))
                .join(", ")
        };
        assert_eq!(["8:2", "253:0", "0:41"].map(disks), ["sda 8:0", "sda 8:0, sdb 8:16", ""]);
        assert_eq!(disks_below(&host, &["253:0".into()])[0].layers, ["253:0", "8:2"]);
        let own = disks_below(&host, &["8:2".into()]);
        let names = ["sda", "sda2", "dm-0", "sda9", "sdb", "loop0"];
        assert_eq!(names.map(|name| is_on_disks(&host, name, &own)), [true, true, true, true, false, false]);
    }
}
