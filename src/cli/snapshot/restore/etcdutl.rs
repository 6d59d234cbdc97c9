//! Finds an etcdutl that root can run safely.
//!
//! The unpacked images of containerd are not searched: each user who can start a pod can put a file named etcdutl there, and root
//! owns it.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use crate::lab::binaries::cache_folder;
use crate::lab::process::child_command;
use crate::model::known_defects::Release;
use crate::snapshot::data_folder::{DataFolder, entries, is_same_file};

pub(super) struct Etcdutl {
    pub(super) path: PathBuf,
    /// The path and the version as messages show them.
    pub(super) label: String,
    /// The open folder of a process that `path` leads through. Unlike a process id, it cannot pass to another process.
    _process: Option<File>,
}

impl Etcdutl {
    /// Accepts `needed` and its later patch releases. The error has one reason for each program that was not accepted.
    pub(super) fn find(
        named: Option<&Path>,
        needed: Release,
        data: &DataFolder,
    ) -> Result<Self, Vec<String>> {
        if let Some(path) = named {
            let path = path.canonicalize().map_err(|e| vec![format!("{}: {e}", path.display())])?;
            return Self::from_path(path).check_release(needed).map_err(|reason| vec![reason]);
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let cache = cache_folder().join(format!("etcd/{}.{}", needed.0, needed.1));
        let folders = std::env::split_paths(&path).chain([cache]).filter(|folder| folder.is_absolute());
        let installed = folders.filter_map(|folder| folder.join("etcdutl").canonicalize().ok()).map(|path| {
            if is_protected(Path::new("/"), &path) {
                Ok(Self::from_path(path))
            } else {
                Err(format!("{} was not run, because another user can change it", path.display()))
            }
        });
        let running = entries(Path::new("/proc")).filter_map(|process| Self::from_process(&process, data));
        let mut reasons = Vec::new();
        for candidate in installed.chain(running.map(Ok)) {
            match candidate.and_then(|found| found.check_release(needed)) {
                Ok(found) => return Ok(found),
                Err(reason) => reasons.push(reason),
            }
        }
        Err(reasons)
    }

    fn from_path(path: PathBuf) -> Self {
        Self { label: path.display().to_string(), path, _process: None }
    }

    /// The etcdutl next to the etcd of this member, also in a container. Any process can have the name etcd. So the process must run
    /// as this user, and have the database of this member open for writing.
    fn from_process(folder: &Path, data: &DataFolder) -> Option<Self> {
        fs::read_to_string(folder.join("comm")).ok().filter(|name| name == "etcd\n")?;
        let handle = File::open(folder).ok()?;
        let process = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), handle.as_raw_fd()));
        let user = geteuid().as_raw();
        let status = fs::read_to_string(process.join("status")).ok()?;
        status.lines().find(|line| *line == format!("Uid:\t{user}\t{user}\t{user}\t{user}"))?;
        // Another owner could replace the database by a link to a file of a pod.
        let database =
            data.database().metadata().ok().filter(|_| is_protected(Path::new("/"), &data.database()))?;
        entries(&process.join("fd")).find(|link| {
            link.metadata().is_ok_and(|file| is_same_file(&file, &database))
                && link.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
        })?;
        let program = process.join("exe").read_link().ok()?.with_file_name("etcdutl");
        let root = process.join("root");
        let path = root.join(program.strip_prefix("/").ok()?);
        let label = format!("{}/root{}", folder.display(), program.display());
        is_protected(&root, &path).then_some(Self { path, label, _process: Some(handle) })
    }

    fn check_release(mut self, needed: Release) -> Result<Self, String> {
        let label = &self.label;
        let output = child_command(None, &self.path).arg("version").output();
        let output = output.map_err(|e| format!("{label} does not run: {e}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let release = text.lines().find_map(|line| Release::parse(line.strip_prefix("etcdutl version: ")?));
        let release = release.ok_or_else(|| format!("{label} does not print the version of an etcdutl"))?;
        if (release.0, release.1) != (needed.0, needed.1) || release < needed {
            return Err(format!("{label} is {release}"));
        }
        self.label = format!("{label} ({release})");
        Ok(self)
    }
}

/// Whether only root and this user can change the file and its folders below `root`. A symbolic link is not accepted.
fn is_protected(root: &Path, file: &Path) -> bool {
    file.ancestors().take_while(|path| *path != root).enumerate().all(|(depth, path)| {
        path.symlink_metadata().is_ok_and(|stat| {
            // In a folder such as /tmp, another user can add a hard link, but cannot replace a folder.
            let is_sticky = depth > 1 && stat.mode() & 0o1000 != 0;
            [0, geteuid().as_raw()].contains(&stat.uid()) && (stat.mode() & 0o022 == 0 || is_sticky)
        })
    })
}
