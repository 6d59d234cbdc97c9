//! Finds an etcdutl, and for a restore drill or the replay of a WAL an etcd, that root can run safely.
//!
//! The unpacked images of containerd are not searched: each user who can start a pod can put a file named
//! etcdutl there, and root owns it.
//! Instead, containerd is asked for the one image that the manifest of etcd names.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::geteuid;

use super::binaries::{Binaries, BinariesError, VERSION_TIMEOUT};
use super::child::{self, ChildError, child_command};
use crate::advice::installation::layout::MANIFEST_DIRECTORY;
use crate::host::data::directory::DataDir;
use crate::host::files::{HostFiles, entries, is_same_file};
use crate::host::process::procfs::HostProcess;
use crate::host::settings::manifest::PodManifest;
use crate::host::settings::reader::SettingsError;
use crate::host::settings::static_pods::{ETCD, StaticPods};
use crate::model::version::{Release, minor_release};
use crate::os::runner::ProgramCall;
use crate::os::{PathRule, files, memory_file, mounts, programs};

const CONTAINERD_TIMEOUT: Duration = Duration::from_secs(60);

/// Why an etcd or an etcdutl of this host is not used.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Child(#[from] ChildError),
    #[error(transparent)]
    Manifest(#[from] SettingsError),
    #[error("{}: {reason}", path.display())]
    Path { path: PathBuf, reason: io::Error },
    #[error("{container} has no {} that belongs to root", path.display())]
    UntrustedProgram { container: String, path: PathBuf },
    #[error("another user can change {}", .0.display())]
    UntrustedManifest(PathBuf),
    #[error("the manifest names none")]
    NoImage,
    #[error("containerd does not respond")]
    ContainerdTimeout,
    #[error("The image of etcd's static pod was not used: {0}")]
    Image(Box<Self>),
    #[error("{label} does not print the version of an etcdutl")]
    NoVersion { label: String },
    #[error("{label} is {release}")]
    WrongRelease { label: String, release: Release },
    #[error("{label} is {version}")]
    WrongEtcd { label: String, version: String },
    #[error(transparent)]
    Binaries(#[from] BinariesError),
}

/// An etcdutl of the needed release. `path` is valid until this value is dropped.
pub struct Etcdutl {
    pub path: PathBuf,
    /// Messages show this text, which has the path and the version.
    pub label: String,
    /// Set if only the running etcd leads to the program. This path ends with that process.
    pub in_process: Option<PathBuf>,
    _copy: Option<ProgramCopy>,
}

/// An etcd of the needed release. Its path is valid until this value is dropped.
pub struct EtcdProgram {
    pub binaries: Binaries,
    /// See [`Etcdutl::in_process`].
    pub in_process: Option<PathBuf>,
    _copy: Option<ProgramCopy>,
}

/// A program in memory. It stays valid when its container stops or its image is unmounted.
pub struct ProgramCopy {
    file: File,
    source: PathBuf,
    label: String,
}

impl ProgramCopy {
    /// Copies the file `inside` of the file system at `root`, if no other user can change it.
    fn new(root: &Path, inside: &Path, source: &str) -> Result<Self, ProgramError> {
        let relative = inside.strip_prefix("/").unwrap_or(inside);
        let path = root.join(relative);
        // A link would lead to a file of the host.
        let has_link = path.ancestors().take_while(|part| *part != root).any(Path::is_symlink);
        if has_link || programs::check(&path).is_err() {
            return Err(ProgramError::UntrustedProgram { container: source.into(), path: inside.into() });
        }
        let mut file = memory_file("etcdtop-copy")?;
        io::copy(&mut files::open(&path)?, &mut file)?;
        Ok(Self {
            file,
            source: Path::new(source).join(relative),
            label: format!("{} of {source}", inside.display()),
        })
    }

    /// Returns a path in `/proc` that is valid until this copy is dropped.
    pub fn path(&self) -> PathBuf {
        path_of(&self.file)
    }
}

/// Returns etcd and etcdutl of etcd's static pod, from its container or else from its image.
/// It is `None` on a host without that pod. `warn` reports a failed clean-up.
pub async fn static_pod_programs(warn: impl Fn(&str)) -> Option<Result<Vec<ProgramCopy>, ProgramError>> {
    const NAMES: [&str; 2] = ["etcd", "etcdutl"];
    let manifest = match StaticPods::new(Path::new(MANIFEST_DIRECTORY)).ok()?.read(ETCD).transpose()? {
        Ok(manifest) => manifest,
        Err(e) => return Some(Err(e.into())),
    };
    let settings = manifest.etcd_settings(&HostFiles::this()).ok();
    let data = settings.and_then(|settings| manifest.data_directory(&settings)).map(|path| DataDir { path });
    let processes = HostProcess::find(|name| name == "etcd");
    if let Some(found) =
        processes.iter().find_map(|p| copy_from_process(&p.directory, data.as_ref()?, &NAMES))
    {
        return Some(Ok(found));
    }
    Some(copy_from_image(&manifest, &NAMES, warn).await)
}

impl Etcdutl {
    /// Uses the program that the user has named. It must have the release `needed` or a later patch release.
    pub fn from_named(path: &Path, needed: Release) -> Result<Self, ProgramError> {
        let path =
            std::path::absolute(path).map_err(|reason| ProgramError::Path { path: path.into(), reason })?;
        Self::from_path(path).check_release(needed)
    }

    /// Searches `PATH`, etcdtop's `cache`, the running etcd of `data` and the image of `manifest` for the
    /// release `needed` or a later patch release.
    /// The error has one reason for each program that was not accepted. `warn` reports a failed clean-up.
    pub async fn find(
        needed: Release,
        cache: &Path,
        data: &DataDir,
        manifest: Option<&PodManifest>,
        warn: impl Fn(&str),
    ) -> Result<Self, Vec<ProgramError>> {
        let cached =
            Some(Self::cached_path(cache, needed)).filter(|file| file.is_absolute() && mounts::exists(file));
        let installed = programs::in_path("etcdutl").into_iter().chain(cached).map(Self::from_path);
        let processes = HostProcess::find(|name| name == "etcd");
        let copies = processes.iter().filter_map(|p| copy_from_process(&p.directory, data, &["etcdutl"]));
        let running = copies
            .flatten()
            .map(|copy| Self { in_process: Some(copy.source.clone()), ..Self::from_copy(copy) });
        let mut reasons = Vec::new();
        for candidate in installed.chain(running) {
            match candidate.check_release(needed) {
                Ok(found) => return Ok(found),
                Err(reason) => reasons.push(reason),
            }
        }
        let Some(manifest) = manifest else { return Err(reasons) };
        let in_image = match copy_from_image(manifest, &["etcdutl"], warn).await {
            Ok(mut found) => Self::from_copy(found.remove(0)).check_release(needed),
            Err(reason) => Err(ProgramError::Image(Box::new(reason))),
        };
        in_image.map_err(|reason| reasons.into_iter().chain([reason]).collect())
    }

    /// Returns the file in etcdtop's `cache` that [`Self::find`] tries.
    pub fn cached_path(cache: &Path, needed: Release) -> PathBuf {
        cache.join(format!("etcd/{}.{}/etcdutl", needed.0, needed.1))
    }

    fn from_path(path: PathBuf) -> Self {
        Self { label: path.display().to_string(), path, in_process: None, _copy: None }
    }

    fn from_copy(copy: ProgramCopy) -> Self {
        Self { path: copy.path(), label: copy.label.clone(), in_process: None, _copy: Some(copy) }
    }

    fn check_release(mut self, needed: Release) -> Result<Self, ProgramError> {
        let label = self.label;
        let mut command = child_command(None, &self.path)?;
        command.arg("version");
        let output = ProgramCall::new(command, VERSION_TIMEOUT).output_blocking();
        let text = output.map_err(|reason| ChildError::Start { program: label.clone(), reason })?.stdout;
        let release = text.lines().find_map(|line| Release::parse(line.strip_prefix("etcdutl version: ")?));
        let Some(release) = release else { return Err(ProgramError::NoVersion { label }) };
        if (release.0, release.1) != (needed.0, needed.1) || release < needed {
            return Err(ProgramError::WrongRelease { label, release });
        }
        self.label = format!("{label} ({release})");
        Ok(self)
    }
}

impl EtcdProgram {
    /// Searches next to the `etcdutl` that the user has named, and then like [`Etcdutl::find`].
    /// `needed` is a minor release. Without it, any release is accepted, and the cache is not searched.
    pub async fn find(
        needed: Option<(u32, u32)>,
        etcdutl: Option<&Path>,
        cache: &Path,
        data: &DataDir,
        manifest: Option<&PodManifest>,
        warn: impl Fn(&str),
    ) -> Result<Self, Vec<ProgramError>> {
        let mut paths = Vec::new();
        paths.extend(etcdutl.and_then(|path| std::path::absolute(path.with_file_name("etcd")).ok()));
        paths.extend(programs::in_path("etcd"));
        paths.extend(needed.map(|release| Self::cached_path(cache, release)));
        paths.retain(|path| path.is_absolute() && mounts::exists(path));
        let installed = paths.into_iter().map(|path| Self::new(path, None, needed));
        let processes = HostProcess::find(|name| name == "etcd");
        let copies = processes.iter().filter_map(|p| copy_from_process(&p.directory, data, &["etcd"]));
        let running = copies.flatten().map(|copy| {
            let in_process = Some(copy.source.clone());
            Ok(Self { in_process, ..Self::new(copy.path(), Some(copy), needed)? })
        });
        let mut reasons = Vec::new();
        for candidate in installed.chain(running) {
            match candidate {
                Ok(found) => return Ok(found),
                Err(reason) => reasons.push(reason),
            }
        }
        let Some(manifest) = manifest else { return Err(reasons) };
        let in_image = match copy_from_image(manifest, &["etcd"], warn).await {
            Ok(mut found) => Self::new(found[0].path(), found.pop(), needed),
            Err(reason) => Err(ProgramError::Image(Box::new(reason))),
        };
        in_image.map_err(|reason| reasons.into_iter().chain([reason]).collect())
    }

    /// Returns the file in etcdtop's `cache` that [`Self::find`] tries.
    pub fn cached_path(cache: &Path, (major, minor): (u32, u32)) -> PathBuf {
        cache.join(format!("etcd/{major}.{minor}/etcd"))
    }

    fn new(
        path: PathBuf,
        copy: Option<ProgramCopy>,
        needed: Option<(u32, u32)>,
    ) -> Result<Self, ProgramError> {
        let binaries = Binaries::new(path, None)?;
        if needed.is_some() && minor_release(&binaries.version) != needed {
            let label = copy.map_or_else(|| binaries.etcd.display().to_string(), |copy| copy.label);
            return Err(ProgramError::WrongEtcd { label, version: binaries.version });
        }
        Ok(Self { binaries, in_process: None, _copy: copy })
    }
}

/// Copies programs next to the etcd of this member, also in a container. Any process can have the name etcd.
/// So the process must run as this user, and have the database of this member open for writing.
fn copy_from_process(directory: &Path, data: &DataDir, names: &[&str]) -> Option<Vec<ProgramCopy>> {
    let handle = files::open_directory(directory).ok()?;
    let process = path_of(&handle);
    let user = geteuid().as_raw();
    let status = files::read_to_string(process.join("status")).ok()?;
    status.lines().find(|line| *line == format!("Uid:\t{user}\t{user}\t{user}\t{user}"))?;
    let database = data.database().metadata().ok()?;
    // Another owner could replace the database by a link to a file of a pod.
    PathRule::Program.check(&data.database()).ok()?;
    entries(&process.join("fd")).find(|link| {
        link.metadata().is_ok_and(|file| is_same_file(&file, &database))
            && link.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
    })?;
    let etcd = process.join("exe").read_link().ok()?;
    let root = process.join("root");
    let source = format!("{}/root", directory.display());
    names.iter().map(|name| ProgramCopy::new(&root, &etcd.with_file_name(name), &source).ok()).collect()
}

/// The kubelet runs this image as root on the same data.
/// The programs are copied, so that the image is mounted only for a moment.
async fn copy_from_image(
    manifest: &PodManifest,
    names: &[&str],
    warn: impl Fn(&str),
) -> Result<Vec<ProgramCopy>, ProgramError> {
    if PathRule::Program.check(&manifest.path).is_err() {
        return Err(ProgramError::UntrustedManifest(manifest.path.clone()));
    }
    let image = stored_name(manifest.image().ok_or(ProgramError::NoImage)?);
    let ctr = programs::find("ctr")?;
    let root =
        files::create_temporary_directory(&std::env::temp_dir(), "etcdtop-image-", PathRule::Own)?.keep();
    let mut copied = run_ctr(&ctr, ["mount", &image], &root).await.map(|_| Vec::new());
    if copied.is_ok() {
        let directory = Path::new("/usr/local/bin");
        copied = names.iter().map(|name| ProgramCopy::new(&root, &directory.join(name), &image)).collect();
        if let Err(e) = run_ctr(&ctr, ["unmount", "--rm"], &root).await {
            warn(&format!("{} may still be mounted: {e}", root.display()));
        }
    }
    // Its contents are not removed, because the image may still be mounted.
    let _ = fs::remove_dir(&root);
    copied
}

async fn run_ctr(ctr: &Path, args: [&str; 2], mount_point: &Path) -> Result<String, ProgramError> {
    let mut command = child_command(None, ctr)?;
    command.args(["--namespace=k8s.io", "images"]).args(args).arg(mount_point);
    match child::run(command, CONTAINERD_TIMEOUT).await {
        Err(ChildError::Start { reason, .. }) if reason.kind() == io::ErrorKind::TimedOut => {
            Err(ProgramError::ContainerdTimeout)
        }
        result => Ok(result?),
    }
}

/// Child processes can open this path too. Unlike a process id, an open file cannot pass to another process.
fn path_of(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// containerd stores `name:tag@digest` without the tag.
fn stored_name(image: &str) -> String {
    let Some((name, digest)) = image.split_once('@') else { return image.to_owned() };
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    format!("{name}@{digest}")
}
