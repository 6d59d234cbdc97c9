//! `tests/data/cgroup-v2.tar.gz` has the kernel files of Debian 12 (Linux 6.1, systemd 252), read twice within 5 s.
//!
//! etcd has `CPUQuota=20%` and `MemoryMax=256M`. `export.service` runs `dd` in a loop on the disk of etcd, and
//! `export-lvm.service` on another disk. `batch.service` has `CPUQuota=40%`, and `cache.service` holds 300 MiB.
//! In `defaults`, systemd has not enabled the `io` controller. `io-controller` also has a pod and a container.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::*;
use crate::model::host::usage::Resource;

const ETCD_PID: u32 = 246;
const MIB: u64 = 1 << 20;

fn read_twice(scene: &str) -> HostUsage {
    let root = tempfile::tempdir().unwrap();
    let archive = include_bytes!("../../../../tests/data/cgroup-v2.tar.gz");
    tar::Archive::new(flate2::read::GzDecoder::new(&archive[..])).unpack(root.path()).unwrap();
    let now = root.path().join("now");
    let disks = [DiskDevice { name: "vda".into(), number: "254:0".into(), is_rotational: true }];
    symlink(Path::new(scene).join("before"), &now).unwrap();
    let mut reader = UsageReader::new(HostFiles::tree(&now, "m1"));
    let first = reader.read(&[ETCD_PID], &disks);
    assert!(first.ranked(Resource::Disk).is_empty() && first.ranked(Resource::Cpu).is_empty());
    fs::remove_file(&now).unwrap();
    symlink(Path::new(scene).join("after"), &now).unwrap();
    reader.read(&[ETCD_PID], &disks)
}

fn find<'a>(usage: &'a HostUsage, name: &str) -> &'a Consumer {
    usage.consumers.iter().find(|consumer| consumer.to_string() == name).unwrap()
}

#[test]
fn cgroup_v2_gives_names_limits_and_the_bytes_on_the_disk_of_etcd() {
    let usage = read_twice("io-controller");
    let etcd = usage.of_etcd(ETCD_PID).unwrap();
    assert_eq!((etcd.cpu_limit, etcd.memory_limit), (Some(0.2), Some(Bytes(256 * MIB))));
    let culprit = usage.culprit(Resource::Disk).unwrap();
    assert_eq!(culprit.to_string(), "export.service");
    assert!(culprit.is_per_disk && !culprit.is_essential);
    assert_eq!(find(&usage, "export-lvm.service").disk, Some(DiskRates::default()));
    assert_eq!(usage.top(Resource::Memory).unwrap().to_string(), "cache.service");
    assert_eq!(find(&usage, "batch.service").cpu_limit, Some(0.4));
    assert!(find(&usage, "systemd-journald.service").is_essential);
    assert_eq!((usage.core_count, usage.swap_used), (2, None));

    let table = usage.consumers.iter().filter(|c| c.cores > Some(0.005) || c.cpu_limit.is_some()).map(|c| {
        let amounts = [Resource::Disk, Resource::Cpu, Resource::Memory].map(|r| c.format_amount(r).unwrap());
        format!("{c}: {}", amounts.join(", "))
    });
    let messages = usage.kernel_messages.iter().flatten().map(KernelMessage::summary);
    insta::assert_snapshot!(table.chain(messages).join("\n"));
}

#[test]
fn without_the_io_controller_the_processes_count_for_all_disks() {
    let usage = read_twice("defaults");
    assert!(usage.consumers.iter().all(|consumer| !consumer.is_per_disk));
    assert_eq!(usage.culprit(Resource::Disk).unwrap().to_string(), "export.service");
    assert!(find(&usage, "export-lvm.service").amount(Resource::Disk) > Some(0.0));
}

/// A host without cgroups, whose processes have `(pid, name, parent, MiB written)`.
fn write_processes(root: &Path, second: u64, processes: &[(u32, &str, u32, u64)]) {
    let proc = root.join("proc");
    drop(fs::remove_dir_all(&proc));
    for (pid, name, parent, written) in processes {
        let directory = proc.join(pid.to_string());
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("stat"), format!("{pid} ({name}) S {parent}{}\n", " 0".repeat(48))).unwrap();
        fs::write(directory.join("io"), format!("read_bytes: 0\nwrite_bytes: {}\n", written * MIB)).unwrap();
    }
    fs::write(proc.join("uptime"), format!("{second}.00 0.00\n")).unwrap();
}

fn writers(usage: &HostUsage) -> Vec<(String, u64)> {
    let rates =
        usage.ranked(Resource::Disk).into_iter().map(|c| (c.to_string(), c.disk.unwrap().writes.0 / MIB));
    rates.filter(|(_, rate)| *rate > 0).collect()
}

#[test]
fn work_of_a_child_counts_once_and_stays_for_30_seconds() {
    let root = tempfile::tempdir().unwrap();
    let mut reader = UsageReader::new(HostFiles::tree(root.path(), "m1"));
    let mut read = |second, processes: &[_]| {
        write_processes(root.path(), second, processes);
        writers(&reader.read(&[], &[]))
    };
    read(100, &[(7, "bash", 1, 0), (8, "sudo", 7, 0), (9, "tar", 8, 9_000)]);
    let running = read(110, &[(7, "bash", 1, 0), (8, "sudo", 7, 0), (9, "tar", 8, 9_200)]);
    assert_eq!(running, [("tar (pid 9)".into(), 20)]);
    assert_eq!(read(120, &[(7, "bash", 1, 9_200)]), [("program tar".into(), 10)]);
    // No reading has seen the next child.
    assert_eq!(read(140, &[(7, "bash", 1, 9_290)]), [("bash (pid 7)".into(), 3)]);
}
