//! Finds a disk that should be mounted, and is not.
//! The directory below its mount point is on another disk: etcd starts empty there, and a backup is misplaced.

use std::path::{Path, PathBuf};

use itertools::Itertools;
use procfs_core::process::MountInfo;

use crate::host::files::{
    HostFiles, has_extension, read_text, resolve, resolve_unless_hung, responding_entries,
};
use crate::os::files::directory_of;
use crate::os::mounts::{self, MAX_LINKS, is_responding, read_mounts};
use crate::snapshot::FstabEntry;

/// Returns the mount point in `/etc/fstab` or in a mount unit of systemd that contains `path`, if nothing
/// is mounted there.
pub(super) fn missing_disk(host: &HostFiles, path: &Path) -> Option<PathBuf> {
    let units =
        responding_entries(&host.path("/etc/systemd/system")).filter(|unit| has_extension(unit, "mount"));
    let of_units = units.filter_map(|unit| {
        read_text(unit).lines().find_map(|line| Some(PathBuf::from(line.trim().strip_prefix("Where=")?)))
    });
    let mut expected = fstab_entries(host).into_iter().map(|entry| entry.point).collect_vec();
    expected.extend(of_units);
    find_unmounted(host, expected, path)
}

/// Returns the entry of `/etc/fstab` that must be mounted before a file is saved in `directory`.
/// The directory does not need to exist.
pub(crate) fn missing_mount(host: &HostFiles, directory: &Path) -> Option<FstabEntry> {
    // This look also starts an automount, so it comes before the mount table is read.
    let _ = mounts::exists(directory);
    let entries = fstab_entries(host);
    let point = find_unmounted(host, entries.iter().map(|entry| entry.point.clone()).collect(), directory)?;
    entries.into_iter().find(|entry| entry.point == point)
}

/// Entries with `noauto` count: a script mounts such a disk for its backup.
fn fstab_entries(host: &HostFiles) -> Vec<FstabEntry> {
    let mut entries = Vec::new();
    for (number, line) in (1..).zip(host.read("/etc/fstab").unwrap_or_default().lines()) {
        let Some((source, point, kind)) = line.split_whitespace().next_tuple() else { continue };
        // A bind mount of a directory on itself only changes its options.
        if source.starts_with('#') || kind == "swap" || Path::new(source) == Path::new(point) {
            continue;
        }
        entries.push(FstabEntry { point: unescaped(point), line: number });
    }
    entries
}

/// An automount that waits for its first use is in the mount table, so it counts as mounted.
fn find_unmounted(host: &HostFiles, expected: Vec<PathBuf>, path: &Path) -> Option<PathBuf> {
    let table = read_mounts(&host.path("/proc/self"));
    if table.is_empty() || expected.is_empty() || !is_responding(path) {
        return None;
    }
    let disks = table.iter().filter(|mount| !is_bound_on_itself(mount, &table));
    let mounted = disks.map(|mount| host.path(&mount.mount_point)).collect_vec();
    let path = resolve_links(path);
    expected.into_iter().find(|point| {
        // In a chroot, the table lacks `/`. A mount that is in the table may hang, so it is not touched.
        if !point.is_absolute() || point.parent().is_none() || mounted.contains(&host.path(point)) {
            return false;
        }
        // The kernel lists a mount point without links.
        let real = resolve_unless_hung(&host.path(point));
        let has_disk = mounted.iter().any(|other| other.starts_with(&real) && path.starts_with(other));
        path.starts_with(&real) && !has_disk
    })
}

/// `ReadWritePaths=` of systemd makes such a mount, also of a mount point without its disk.
fn is_bound_on_itself(mount: &MountInfo, table: &[MountInfo]) -> bool {
    // A subvolume of btrfs or a share can look the same. Their devices have the major number 0.
    let subvolume = mount.super_options.get("subvol").and_then(Option::as_ref);
    let is_part_of_subvolume = subvolume.is_some_and(|name| *name != mount.root);
    if mount.majmin.starts_with("0:") && !is_part_of_subvolume {
        return false;
    }
    table.iter().any(|parent| {
        let Ok(below) = mount.mount_point.strip_prefix(&parent.mount_point) else { return false };
        parent.majmin == mount.majmin
            && parent.mount_point != mount.mount_point
            && unescaped(&parent.root).join(below) == unescaped(&mount.root)
    })
}

/// Also follows a link to a disk that is not mounted, which leads nowhere.
fn resolve_links(path: &Path) -> PathBuf {
    let mut path = resolve(path);
    for _ in 0..MAX_LINKS {
        let Some(link) = path.ancestors().find(|part| part.is_symlink()) else { break };
        let (Ok(target), Ok(below)) = (link.read_link(), path.strip_prefix(link)) else { break };
        path = resolve(&directory_of(link).join(target).join(below));
    }
    path
}

fn unescaped(field: &str) -> PathBuf {
    field.replace("\\040", " ").into()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    const FSTAB: &str = r"
a / ext4
#b /var ext4
c /var/lib/etcd xfs
d /wal/ xfs
e /mnt/big\040disk xfs
f none swap
g /swap swap
h /manual xfs noauto
i /auto nfs noauto,x-systemd.automount
j /backup xfs nofail
/var/tmp /var/tmp none bind,noexec
k /home xfs
l /home/sub btrfs subvol=sub
m /linked xfs
n /home/backup xfs";

    const MOUNT_TABLE: &str = "\
1 0 8:1 / / rw - ext4 a rw
2 1 8:2 / /wal rw - xfs d rw
3 1 0:40 / /auto rw - autofs systemd-1 rw
4 1 8:1 /backup /backup rw - ext4 a rw
5 1 8:1 /var/tmp /var/tmp rw - ext4 a rw
6 1 0:41 / /home rw - btrfs k rw,subvol=/
7 6 0:41 /sub /home/sub rw - btrfs k rw,subvol=/sub
8 1 8:3 / /manual/volume rw - xfs n rw
9 1 8:4 / /real rw - xfs m rw
10 6 0:41 /backup /home/backup rw - btrfs k rw,subvol=/";

    fn host() -> (TempDir, HostFiles) {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path().canonicalize().unwrap(), "m1");
        for (file, text) in [
            ("/etc/fstab", FSTAB),
            ("/etc/systemd/system/data.mount", "[Mount]\nWhat=/dev/sdb\nWhere=/data\n"),
            ("/proc/self/mountinfo", MOUNT_TABLE),
            ("/manual/old/a.db", ""),
            ("/real/a.db", ""),
        ] {
            fs::create_dir_all(host.path(file).parent().unwrap()).unwrap();
            fs::write(host.path(file), text).unwrap();
        }
        symlink(host.path("/data/etcd"), host.path("/link")).unwrap();
        symlink("../manual/new", host.path("/etc/relative")).unwrap();
        symlink("real", host.path("/linked")).unwrap();
        (root, host)
    }

    #[test]
    fn disk_is_missing_if_it_contains_the_data_and_is_not_mounted() {
        let (_root, host) = host();
        for (path, expected) in [
            ("/var/lib/etcd", Some("/var/lib/etcd")),
            ("/var/lib/etcd2", None),
            ("/wal/etcd", None),
            ("/mnt/big disk/etcd", Some("/mnt/big disk")),
            ("/data/etcd", Some("/data")),
            ("/link", Some("/data")),
            ("/manual/old", Some("/manual")),
        ] {
            assert_eq!(missing_disk(&host, &host.path(path)), expected.map(PathBuf::from), "{path}");
        }
    }

    #[test]
    fn directory_needs_the_mount_of_fstab_above_it() {
        let (_root, host) = host();
        for (path, expected) in [
            ("/manual/etcd", Some("/manual")),
            ("/etc/relative/etcd", Some("/manual")),
            ("/mnt/big disk", Some("/mnt/big disk")),
            ("/backup/etcd", Some("/backup")),
            ("/manual/old", Some("/manual")),
            ("/manual", Some("/manual")),
            ("/manual/volume/etcd", None),
            ("/manual/../etcd", None),
            ("/auto/etcd", None),
            ("/swap/etcd", None),
            ("/var/tmp/etcd", None),
            ("/home/sub/etcd", None),
            ("/home/backup/etcd", Some("/home/backup")),
            ("/linked/etcd", None),
        ] {
            let found = missing_mount(&host, &host.path(path)).map(|entry| entry.point);
            assert_eq!(found, expected.map(PathBuf::from), "{path}");
        }
        assert_eq!(missing_mount(&host, &host.path("/var/lib/etcd")).unwrap().line, 4);
    }
}
