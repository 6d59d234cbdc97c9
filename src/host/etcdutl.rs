//! Finds an etcdutl that root can run safely.
//!
//! The unpacked images of containerd are not searched: each user who can start a pod can put a file named etcdutl there, and root
//! owns it. Instead, containerd is asked for the one image that the manifest of etcd names.

use std::error::Error;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::geteuid;
use tokio::time::timeout;

use super::child::{self, child_command};
use super::data_dir::DataDir;
use super::files::{entries, is_same_file};
use super::manifest::PodManifest;
use super::process::HostProcess;
use crate::model::known_defects::Release;

const CONTAINERD_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Etcdutl {
    pub path: PathBuf,
    /// Messages show this text, which has the path and the version.
    pub label: String,
    /// `path` leads through this copy in memory or directory of a process. Unlike a process id, it cannot pass to another process.
    _handle: Option<File>,
}

impl Etcdutl {
    /// Uses the program that the user has named. It must have the release `needed` or a later patch release.
    pub fn from_named(path: &Path, needed: Release) -> Result<Self, String> {
        let path = path.canonicalize().map_err(|e| format!("{}: {e}", path.display()))?;
        Self::from_path(path).check_release(needed)
    }

    /// Searches `PATH`, etcdtop's `cache`, the running etcd of `data` and the image of `manifest` for the release `needed` or a later
    /// patch release. The error has one reason for each program that was not accepted. `warn` reports a failed clean-up.
    pub async fn find(
        needed: Release,
        cache: &Path,
        data: &DataDir,
        manifest: Option<&PodManifest>,
        warn: impl Fn(&str),
    ) -> Result<Self, Vec<String>> {
        let cache = cache.join(format!("etcd/{}.{}", needed.0, needed.1));
        let installed = find_installed("etcdutl", Some(cache)).map(|path| path.map(Self::from_path));
        let processes = HostProcess::find(|name| name == "etcd");
        let running = processes.iter().filter_map(|process| Self::from_process(&process.directory, data));
        let mut reasons = Vec::new();
        for candidate in installed.chain(running.map(Ok)) {
            match candidate.and_then(|found| found.check_release(needed)) {
                Ok(found) => return Ok(found),
                Err(reason) => reasons.push(reason),
            }
        }
        let Some(manifest) = manifest else { return Err(reasons) };
        let in_image = Self::from_image(manifest, warn).await;
        let in_image = in_image.map_err(|e| format!("The image of etcd's static pod was not used: {e}"));
        in_image
            .and_then(|found| found.check_release(needed))
            .map_err(|reason| [reasons, vec![reason]].concat())
    }

    fn from_path(path: PathBuf) -> Self {
        Self { label: path.display().to_string(), path, _handle: None }
    }

    /// Finds the etcdutl next to the etcd of this member, also in a container. Any process can have the name etcd. So the process must run
    /// as this user, and have the database of this member open for writing.
    fn from_process(directory: &Path, data: &DataDir) -> Option<Self> {
        let handle = File::open(directory).ok()?;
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
        let label = format!("{}/root{}", directory.display(), program.display());
        is_protected(&root, &path).then_some(Self { path, label, _handle: Some(handle) })
    }

    /// The kubelet runs this image as root on the same data. The program is copied, so that the image is mounted only for a moment.
    async fn from_image(manifest: &PodManifest, warn: impl Fn(&str)) -> Result<Self, Box<dyn Error>> {
        if !is_protected(Path::new("/"), &manifest.path.canonicalize()?) {
            return Err(format!("another user can change {}", manifest.path.display()).into());
        }
        let image = stored_name(manifest.image().ok_or("the manifest names none")?);
        let ctr = find_installed("ctr", None).next().ok_or("containerd's ctr is not in PATH")??;
        let mut copy = File::from(memfd_create("etcdutl", MemfdFlags::CLOEXEC)?);
        let root = tempfile::Builder::new().prefix("etcdtop-image-").tempdir()?.keep();
        let run_ctr = async |args: [&str; 2]| {
            let mut command = child_command(None, &ctr);
            command.args(["--namespace=k8s.io", "images"]).args(args).arg(&root);
            timeout(CONTAINERD_TIMEOUT, child::run(command))
                .await
                .map_err(|_| "containerd does not respond")?
        };
        let mut copied = run_ctr(["mount", &image]).await.map(drop);
        if copied.is_ok() {
            let program = root.join("usr/local/bin/etcdutl");
            copied = if is_protected(&root, &program) {
                let bytes = File::open(program).and_then(|mut file| std::io::copy(&mut file, &mut copy));
                bytes.map(drop).map_err(|e| e.to_string())
            } else {
                Err(format!("{image} has no /usr/local/bin/etcdutl that belongs to root"))
            };
            if let Err(e) = run_ctr(["unmount", "--rm"]).await {
                warn(&format!("{} may still be mounted: {e}", root.display()));
            }
        }
        // Its contents are not removed, because the image may still be mounted.
        let _ = fs::remove_dir(&root);
        copied?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), copy.as_raw_fd()).into();
        Ok(Self { path, label: format!("/usr/local/bin/etcdutl of {image}"), _handle: Some(copy) })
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

/// containerd stores `name:tag@digest` without the tag.
fn stored_name(image: &str) -> String {
    let Some((name, digest)) = image.split_once('@') else { return image.to_owned() };
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    format!("{name}@{digest}")
}

/// Returns the programs with this name in `PATH`, then in `cache`.
fn find_installed(name: &str, cache: Option<PathBuf>) -> impl Iterator<Item = Result<PathBuf, String>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories: Vec<_> = std::env::split_paths(&path).chain(cache).filter(|f| f.is_absolute()).collect();
    directories.into_iter().filter_map(move |directory| directory.join(name).canonicalize().ok()).map(
        |path| {
            if is_protected(Path::new("/"), &path) {
                Ok(path)
            } else {
                Err(format!("{} was not run, because another user can change it", path.display()))
            }
        },
    )
}

/// Returns whether only root and this user can change the file and its directories below `root`. A symbolic link is not accepted.
fn is_protected(root: &Path, file: &Path) -> bool {
    file.ancestors().take_while(|path| *path != root).enumerate().all(|(depth, path)| {
        path.symlink_metadata().is_ok_and(|stat| {
            // In a directory such as /tmp, another user can add a hard link, but cannot replace a directory.
            let is_sticky = depth > 1 && stat.mode() & 0o1000 != 0;
            [0, geteuid().as_raw()].contains(&stat.uid()) && (stat.mode() & 0o022 == 0 || is_sticky)
        })
    })
}
