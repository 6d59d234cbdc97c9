//! Finds the three largest files or directories of a file system, without the db and the WAL of the member.
//!
//! The search reads the data directory first, and then the file system level by level, until it reaches a limit.
//! It follows no link, and enters no other mount. Open files count also if it does not reach them.
//!
//! A directory counts as one item, unless its three largest items take at least half of its space.
//!
//! Example: `/var/log` has one file of 10 GiB and 200 of 1 MiB, and `/var/cache` has 5,000 files of 1 MiB.
//! The result is that one file, and the directory `/var/cache`.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::mem;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use itertools::Itertools;
use procfs_core::process::MountInfo;

use super::open_files::{FileId, HeldFile};
use crate::host::files::{file_name, has_extension};
use crate::model::host::full_disk::{LargeFile, LargeFileKind};
use crate::model::{Bytes, Order, Ordered};

const MAX_FILES: usize = 3;
const MIN_SIZE: Bytes = Bytes(1 << 20);

/// No path has a link.
pub(super) struct Search {
    pub mount: MountInfo,
    /// Those of all file systems.
    pub mount_points: HashSet<PathBuf>,
    pub data_dir: PathBuf,
    pub member: PathBuf,
    pub wal: PathBuf,
    pub max_entries: usize,
    pub max_time: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct SearchResult {
    pub large_files: Vec<LargeFile>,
    pub is_complete: bool,
}

#[derive(Default)]
struct DirectorySum {
    path: PathBuf,
    /// The index of an earlier directory.
    parent: Option<usize>,
    size: u64,
    largest: Vec<LargeFile>,
}

struct Walk<'a> {
    search: &'a Search,
    device: u64,
    started_at: Instant,
    entry_count: usize,
    is_complete: bool,
    open_files: HashMap<FileId, HeldFile>,
    /// The files that are counted already, and that are open or have several names.
    counted: HashSet<FileId>,
}

impl Search {
    pub fn run(&self, open_files: HashMap<FileId, HeldFile>) -> SearchResult {
        let root = &self.mount.mount_point;
        let Ok(stat) = root.metadata() else { return SearchResult::default() };
        let mut walk = Walk {
            search: self,
            device: stat.dev(),
            started_at: Instant::now(),
            entry_count: 0,
            is_complete: true,
            open_files,
            counted: HashSet::new(),
        };
        let data_mount = self.data_dir.ancestors().find(|path| self.mount_points.contains(*path));
        let mut largest = Vec::new();
        if data_mount == Some(root) && self.data_dir != *root {
            largest = walk.read_tree(&self.data_dir);
        }
        for file in walk.read_tree(root) {
            keep_if_large(&mut largest, file);
        }
        walk.add_open_files(&mut largest);
        SearchResult { large_files: largest, is_complete: walk.is_complete }
    }

    fn is_needed(&self, path: &Path) -> bool {
        let is_wal_file = has_extension(path, "wal") || has_extension(path, "tmp");
        path.starts_with(&self.member) || is_wal_file && path.parent() == Some(&self.wal)
    }

    /// Returns `None` for a directory that must not be named as a whole, because it has the data of etcd.
    fn kind_of(&self, directory: &DirectorySum) -> Option<LargeFileKind> {
        let path = &directory.path;
        if [&self.data_dir, &self.member, &self.wal].iter().any(|needed| needed.starts_with(path)) {
            return None;
        }
        let is_beside_data =
            path.parent().is_some_and(|parent| parent == self.data_dir || parent == self.wal);
        if is_beside_data && file_name(path).starts_with("restore-") {
            return Some(LargeFileKind::Restore);
        }
        let of_largest: u64 = directory.largest.iter().map(|file| file.size.0).sum();
        if of_largest >= directory.size / 2 { None } else { Some(LargeFileKind::Directory) }
    }
}

impl Walk<'_> {
    fn read_tree(&mut self, root: &Path) -> Vec<LargeFile> {
        let mut directories = vec![DirectorySum { path: root.into(), ..DirectorySum::default() }];
        let mut index = 0;
        while index < directories.len() {
            let result = self.read_directory(&mut directories, index);
            self.note_error(result);
            index += 1;
        }
        while let Some(mut directory) = directories.pop() {
            let Some(parent) = directory.parent else { return directory.largest };
            if let Some(kind) = self.search.kind_of(&directory) {
                let path = mem::take(&mut directory.path);
                directory.largest =
                    vec![LargeFile { path, size: Bytes(directory.size), kind, open_in: Vec::new() }];
            }
            let parent = &mut directories[parent];
            parent.size = parent.size.saturating_add(directory.size);
            for file in directory.largest {
                keep_if_large(&mut parent.largest, file);
            }
        }
        Vec::new()
    }

    /// Other programs can remove a file during the search.
    fn note_error(&mut self, result: io::Result<()>) {
        if result.is_err_and(|error| error.kind() != ErrorKind::NotFound) {
            self.is_complete = false;
        }
    }

    fn check_limits(&self) -> io::Result<()> {
        if self.entry_count >= self.search.max_entries || self.started_at.elapsed() > self.search.max_time {
            return Err(ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    fn read_directory(&mut self, directories: &mut Vec<DirectorySum>, index: usize) -> io::Result<()> {
        self.check_limits()?;
        for entry in fs::read_dir(&directories[index].path)? {
            self.check_limits()?;
            self.entry_count += 1;
            let result = self.read_entry(&entry?, directories, index);
            self.note_error(result);
        }
        Ok(())
    }

    fn read_entry(
        &mut self,
        entry: &DirEntry,
        directories: &mut Vec<DirectorySum>,
        index: usize,
    ) -> io::Result<()> {
        let search = self.search;
        let path = entry.path();
        // Even `stat` can hang at a mount point.
        if search.mount_points.contains(&path) || search.is_needed(&path) || path == search.data_dir {
            return Ok(());
        }
        let stat = entry.metadata()?;
        if stat.is_dir() {
            // Each subvolume of Btrfs has a device of its own.
            if stat.dev() == self.device || search.mount.fs_type == "btrfs" {
                directories.push(DirectorySum { path, parent: Some(index), ..DirectorySum::default() });
            }
            return Ok(());
        }
        let id = (stat.dev(), stat.ino());
        let open_file = self.open_files.get_mut(&id);
        if (stat.nlink() > 1 || open_file.is_some()) && !self.counted.insert(id) {
            return Ok(());
        }
        if let Some(file) = open_file {
            file.path = Some(path.clone());
        }
        let size = Bytes(stat.blocks().saturating_mul(512));
        let directory = &mut directories[index];
        directory.size = directory.size.saturating_add(size.0);
        keep_if_large(
            &mut directory.largest,
            LargeFile { path, size, kind: LargeFileKind::File, open_in: Vec::new() },
        );
        Ok(())
    }

    /// Adds the open files that the walk has not seen, and the processes of each item.
    fn add_open_files(&self, largest: &mut Vec<LargeFile>) {
        for (id, file) in &self.open_files {
            let Some(path) = file.path.clone() else { continue };
            if self.counted.contains(id) || self.search.is_needed(&path) {
                continue;
            }
            let kind = match &file.deleted_link {
                // In a container, etcd has another path. A deleted db can be the only copy of the data.
                Some(_) if path.ends_with("snap/db") || has_extension(&path, "wal") => continue,
                Some(link) => LargeFileKind::Deleted(link.clone()),
                None => LargeFileKind::File,
            };
            keep_if_large(
                largest,
                LargeFile { path, size: file.size, kind, open_in: file.processes.clone() },
            );
        }
        for item in largest.iter_mut().filter(|item| item.open_in.is_empty()) {
            let existing = self.open_files.values().filter(|file| file.deleted_link.is_none());
            let inside =
                existing.filter(|file| file.path.as_ref().is_some_and(|path| path.starts_with(&item.path)));
            let processes = inside.flat_map(|file| file.processes.iter().cloned());
            item.open_in = processes.ordered_by_key(|(pid, _)| *pid).dedup().collect();
        }
    }
}

fn keep_if_large(largest: &mut Vec<LargeFile>, file: LargeFile) {
    if file.size >= MIN_SIZE {
        largest.push(file);
        largest.order_by(|a, b| (Reverse(a.size), &a.path).cmp(&(Reverse(b.size), &b.path)));
        largest.truncate(MAX_FILES);
    }
}
