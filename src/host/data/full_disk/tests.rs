use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;

use tempfile::TempDir;

use super::*;
use crate::model::host::full_disk::{LargeFile, LargeFileKind};

const MIB: usize = 1 << 20;

/// A directory that stands for a file system, with a member in `var/etcd`.
struct TestDisk {
    directory: TempDir,
    search: Search,
}

impl TestDisk {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let mounts = read_mounts(Path::new("/proc/self"));
        let mut mount = mount_of(&mounts, &root).unwrap().clone();
        mount.mount_point.clone_from(&root);
        let search = Search {
            mount,
            mount_points: [root.clone(), root.join("mnt")].into(),
            data_dir: root.join("var/etcd"),
            member: root.join("var/etcd/member"),
            wal: root.join("wal"),
            max_entries: MAX_ENTRIES,
            max_time: Duration::MAX,
        };
        Self { directory, search }
    }

    fn write(&self, file: &str, size: usize) -> PathBuf {
        let path = self.directory.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // Some file systems would compress equal bytes.
        let mut bytes = vec![0; size];
        fastrand::fill(&mut bytes);
        fs::write(&path, bytes).unwrap();
        path
    }

    /// Returns each path below the mount point, with its size in MiB.
    fn sizes(&self, result: &SearchResult) -> Vec<String> {
        let describe = |file: &LargeFile| {
            let path = file.path.strip_prefix(&self.search.mount.mount_point).unwrap();
            format!("{} {}", path.display(), file.size.0 >> 20)
        };
        result.large_files.iter().map(describe).collect()
    }
}

#[test]
fn three_largest_items_have_no_file_of_etcd_and_none_of_another_mount() {
    let disk = TestDisk::new();
    for file in ["var/etcd/member/snap/db", "wal/0-0.wal", "wal/0.tmp", "mnt/other"] {
        disk.write(file, 6 * MIB);
    }
    disk.write("var/etcd/restore-1/old-1/snap/db", 3 * MIB);
    let log = disk.write("var/log/app.log", 5 * MIB);
    disk.write("fourth", 2 * MIB);
    for number in 0..16 {
        disk.write(&format!("var/cache/{number}"), MIB / 4);
    }
    let root = disk.directory.path();
    fs::hard_link(log, root.join("var/etcd/member/link")).unwrap();
    symlink(root.join("mnt"), root.join("link")).unwrap();
    symlink(root, root.join("var/circle")).unwrap();
    File::create(root.join("sparse")).unwrap().set_len(1 << 30).unwrap();

    let result = disk.search.run(HashMap::new());
    assert_eq!(disk.sizes(&result), ["var/log/app.log 5", "var/cache 4", "var/etcd/restore-1 3"]);
    let kinds = result.large_files.into_iter().map(|file| file.kind).collect_vec();
    assert_eq!(kinds, [LargeFileKind::File, LargeFileKind::Directory, LargeFileKind::Restore]);
    assert!(result.is_complete);
}

#[test]
fn directory_with_the_data_of_etcd_is_never_an_item() {
    let disk = TestDisk::new();
    for number in 0..16 {
        disk.write(&format!("var/{number}"), MIB / 4);
        disk.write(&format!("wal/{number}"), MIB / 4);
    }
    assert_eq!(disk.search.run(HashMap::new()).large_files, []);
}

#[test]
fn file_with_two_names_counts_once() {
    let disk = TestDisk::new();
    fs::hard_link(disk.write("a", 2 * MIB), disk.directory.path().join("b")).unwrap();
    assert_eq!(disk.search.run(HashMap::new()).large_files.len(), 1);
}

#[test]
#[cfg(target_os = "linux")]
fn open_files_have_their_process_also_if_they_are_deleted_or_beyond_the_limit() {
    let mut disk = TestDisk::new();
    let files =
        [("log/open", 3), ("log/deleted", 2), ("old/member/snap/db", 4), ("var/etcd/member/snap/db", 4)];
    let paths = files.map(|(file, mib)| disk.write(file, mib * MIB));
    let _open = paths.each_ref().map(|path| File::open(path).unwrap());
    fs::remove_file(&paths[1]).unwrap();
    fs::remove_file(&paths[2]).unwrap();
    for (max_entries, is_complete) in [(MAX_ENTRIES, true), (1, false)] {
        disk.search.max_entries = max_entries;
        // The real file system has more than the directory of this test.
        let mut open = read_open_files(Path::new("/proc"), &disk.search.mount, Duration::MAX);
        open.retain(|_, file| {
            file.path.as_ref().is_some_and(|path| path.starts_with(&disk.search.mount.mount_point))
        });
        let result = disk.search.run(open);
        assert_eq!(disk.sizes(&result), ["log/open 3", "log/deleted 2"]);
        assert_eq!(result.is_complete, is_complete);
        for file in &result.large_files {
            assert!(file.open_in.iter().any(|(pid, _)| *pid == std::process::id()), "{file:?}");
        }
        assert!(matches!(result.large_files[1].kind, LargeFileKind::Deleted(_)));
    }
}
