//! Finds a disk that should be mounted, and is not.
//! etcd then starts with the empty directory below the mount point.

use std::path::{Path, PathBuf};

use crate::host::files::{
    HostFiles, has_extension, read_text, resolve, resolve_unless_hung, responding_entries,
};

/// Returns the mount point in `/etc/fstab` or in a mount unit of systemd that contains `path`, if nothing
/// is mounted there.
pub(super) fn missing_disk(host: &HostFiles, path: &Path) -> Option<PathBuf> {
    let fstab = host.read("/etc/fstab").unwrap_or_default();
    let mounts = host.read("/proc/self/mounts").ok()?;
    let units =
        responding_entries(&host.path("/etc/systemd/system")).filter(|unit| has_extension(unit, "mount"));
    let of_units = units.filter_map(|unit| {
        read_text(unit).lines().find_map(|line| Some(PathBuf::from(line.trim().strip_prefix("Where=")?)))
    });
    let expected = mount_points(&fstab).chain(of_units).filter(|point| point.parent().is_some());
    expected.filter(|point| point.is_absolute()).find(|point| {
        // The kernel lists a mount point without links.
        let real = resolve_unless_hung(&host.path(point));
        let contains = path.starts_with(host.path(point)) || resolve_links(path).starts_with(&real);
        contains && !mount_points(&mounts).any(|mounted| host.path(mounted) == real)
    })
}

/// A data directory is often a link to a disk, and leads nowhere while that disk is not mounted.
fn resolve_links(path: &Path) -> PathBuf {
    resolve(&path.read_link().ok().filter(|to| to.is_absolute()).unwrap_or_else(|| path.to_owned()))
}

/// Returns the second field of each line in the format of fstab(5).
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.filter_map(|line| Some(line.split_whitespace().nth(1)?.replace("\\040", " ").into()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn disk_is_missing_if_it_contains_the_data_and_is_not_mounted() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path().canonicalize().unwrap(), "m1");
        for (file, text) in [
            (
                "/etc/fstab",
                "a / ext4\n\
                 #b /var ext4\n\
                 c /var/lib/etcd xfs\n\
                 d /wal xfs\n\
                 e /mnt/big\\040disk xfs\n\
                 f none swap",
            ),
            ("/etc/systemd/system/data.mount", "[Mount]\nWhat=/dev/sdb\nWhere=/data\n"),
            ("/proc/self/mounts", "d /wal xfs rw 0 0"),
        ] {
            fs::create_dir_all(host.path(file).parent().unwrap()).unwrap();
            fs::write(host.path(file), text).unwrap();
        }
        std::os::unix::fs::symlink(host.path("/data/etcd"), host.path("/link")).unwrap();
        for (path, expected) in [
            ("/var/lib/etcd", Some("/var/lib/etcd")),
            ("/var/lib/etcd2", None),
            ("/wal/etcd", None),
            ("/mnt/big disk/etcd", Some("/mnt/big disk")),
            ("/data/etcd", Some("/data")),
            ("/link", Some("/data")),
        ] {
            assert_eq!(missing_disk(&host, &host.path(path)), expected.map(PathBuf::from), "{path}");
        }
    }
}
