//! Decides whether a file takes space that an etcd of this host needs.

use std::path::Path;

use itertools::Itertools;
use procfs_core::process::MountInfo;
use procfs_core::{FromBufRead, LockType, Locks};

use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, read_kernel_file, resolve_unless_hung};
use crate::host::process::trust::{HostTrust, data_directories, mount_of};
use crate::os::mounts::{self, read_mounts};

/// Returns whether an etcd uses the disk of `path`, or may use it. The path does not need to exist.
pub(crate) fn may_share_disk_with_etcd(host: &HostFiles, path: &Path) -> bool {
    let mounts = read_mounts(&host.path("/proc/self"));
    match (disk_of_path(&mounts, path), etcd_disks(host, &mounts)) {
        (Some(disk), Some(disks)) => disks.contains(&disk),
        _ => true,
    }
}

/// Returns `None` if a disk is unknown.
fn etcd_disks(host: &HostFiles, mounts: &[MountInfo]) -> Option<Vec<String>> {
    let servers = HostTrust::read(host).servers();
    // A container, or a `/proc` with `hidepid`, hides other processes, also the first thread of the kernel.
    if servers.is_empty() && read_kernel_file(host.path("/proc/2/comm")).trim() != "kthreadd" {
        return None;
    }
    let mut disks = Vec::new();
    // Each user can read the locks, but not the open files of etcd.
    let Locks(locks) = Locks::from_buf_read(host.read("/proc/locks").ok()?.as_bytes()).ok()?;
    for server in &servers {
        let server_mounts = read_mounts(&server.directory);
        for lock in &locks {
            // The locks of the WAL cover a whole file, and have no process id.
            let can_be_wal = lock.lock_type == LockType::ODF && lock.offset_last.is_none();
            if lock.pid != Some(server.pid.cast_signed()) && !can_be_wal {
                continue;
            }
            let device = format!("{}:{}", lock.devmaj, lock.devmin);
            let mount = server_mounts.iter().find(|mount| mount.majmin == device);
            disks.push(mount.map_or(device, |mount| disk_of_mount(mounts, mount)));
        }
    }
    // A stopped etcd needs the space when it starts.
    let mut paths =
        data_directories().filter(|path| host.exists(path)).map(|path| host.path(path)).collect_vec();
    for setup in stored_setups(host) {
        let data = setup.path("data-dir");
        if data.is_none() && servers.is_empty() {
            return None;
        }
        paths.extend(data.into_iter().chain(setup.path("wal-dir")));
    }
    for path in paths {
        disks.push(disk_of_path(mounts, &path)?);
    }
    Some(disks)
}

fn disk_of_path(mounts: &[MountInfo], path: &Path) -> Option<String> {
    let mount = mount_of(mounts, &resolve_unless_hung(path))?;
    Some(disk_of_mount(mounts, mount_below(mounts, mount).unwrap_or(mount)))
}

/// Returns a name that is equal for mounts with the same free space.
/// Unlike `stat`, the mount table has one device for all subvolumes of Btrfs.
fn disk_of_mount(mounts: &[MountInfo], mount: &MountInfo) -> String {
    let mount = match mount.super_options.get("upperdir") {
        Some(Some(below_overlay)) => mount_of(mounts, Path::new(below_overlay)).unwrap_or(mount),
        _ => mount,
    };
    match &mount.mount_source {
        Some(dataset) if mount.fs_type == "zfs" => dataset.split('/').next().unwrap_or(dataset).to_owned(),
        _ => mount.majmin.clone(),
    }
}

/// A file system such as gocryptfs stores its files on another disk, and reports the size of that disk.
fn mount_below<'a>(mounts: &'a [MountInfo], mount: &MountInfo) -> Option<&'a MountInfo> {
    if !["fuse", "ecryptfs", "nfs"].iter().any(|kind| mount.fs_type.starts_with(kind)) {
        return None;
    }
    let size = total_size(mount)?;
    let mut devices = mounts.iter().filter(|other| !other.majmin.starts_with("0:"));
    devices.find(|device| total_size(device) == Some(size))
}

fn total_size(mount: &MountInfo) -> Option<u64> {
    mounts::check(&mount.mount_point).ok()?;
    let stat = rustix::fs::statvfs(&mount.mount_point).ok()?;
    Some(stat.f_blocks.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_with_the_same_free_space_are_one_disk() {
        let mounts = [
            "1 0 8:1 / / rw - ext4 /dev/sda1 rw",
            "2 1 8:16 / /disk-b rw - xfs /dev/sdb rw",
            "3 1 0:40 / /overlay rw - overlay overlay rw,lowerdir=/a,upperdir=/disk-b/docker/diff",
            "4 1 0:41 / /zfs-etcd rw - zfs tank/etcd rw",
            "5 1 0:42 / /zfs-backup rw - zfs tank/backup rw",
        ]
        .map(|line| MountInfo::from_line(line).unwrap());
        let disks = ["/new", "/disk-b/new", "/overlay", "/zfs-etcd", "/zfs-backup"]
            .map(|path| disk_of_path(&mounts, Path::new(path)).unwrap());
        assert_eq!(disks, ["8:1", "8:16", "8:16", "tank", "tank"]);
    }
}
