//! The control plane of a kubeadm host.
//! The kubelet runs a static pod while its manifest is in the manifest directory.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::manifest::PodManifest;
use super::reader::SettingsError;
use crate::host::files::{HostFiles, file_name, move_durably, responding_entries};
use crate::model::text::quoted_path;
use crate::os::{PathRule, files, mounts};

pub use crate::advice::installation::layout::MANIFEST_DIRECTORY;

/// Directory next to the manifest directory.
const STOPPED_DIRECTORY: &str = "manifests-stopped-by-etcdtop";
/// kubeadm's file name for the manifest of etcd.
pub const ETCD: &str = "etcd.yaml";
/// kubeadm's file name for the manifest of the API server.
pub const API_SERVER: &str = "kube-apiserver.yaml";
/// The pods stop in this order.
/// Scheduler and controller-manager must forget the objects from before the restore.
pub const MANIFESTS: [&str; 4] = ["kube-scheduler.yaml", "kube-controller-manager.yaml", API_SERVER, ETCD];

/// The two directories between which etcdtop moves the manifests.
pub struct StaticPods {
    pub running: PathBuf,
    /// Only etcdtop uses this directory, so that it never starts an old copy of a manifest.
    pub stopped: PathBuf,
}

impl StaticPods {
    pub(crate) fn on_host(host: &HostFiles) -> Self {
        let running = host.path(MANIFEST_DIRECTORY);
        Self { stopped: running.with_file_name(STOPPED_DIRECTORY), running }
    }

    /// Creates no directory. Fails if the path cannot be made absolute.
    pub fn new(manifests: &Path) -> io::Result<Self> {
        let running = HostFiles::this().path(std::path::absolute(manifests)?);
        Ok(Self { stopped: running.with_file_name(STOPPED_DIRECTORY), running })
    }

    /// Reads the manifest of a pod that runs or that etcdtop has stopped.
    /// Returns `None` if neither directory has the file.
    pub fn read(&self, name: &str) -> Result<Option<PodManifest>, SettingsError> {
        for path in [self.running.join(name), self.stopped.join(name)] {
            match files::read_to_string(&path) {
                Ok(text) => return PodManifest::parse(&path, &text).map(Some),
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                Err(reason) => return Err(SettingsError::Unreadable { path, reason }),
            }
        }
        Ok(None)
    }

    /// Returns whether one of the [`MANIFESTS`] is in the directory `stopped`.
    pub fn has_stopped_pods(&self) -> bool {
        MANIFESTS.iter().any(|name| mounts::exists(&self.stopped.join(name)))
    }

    /// Returns other manifests of the pods in `files` or with the same data directory, such as
    /// `etcd.yaml.bak`. The kubelet ignores only names that start with a dot.
    pub fn copies(&self, files: &[&str], data_directory: &Path) -> impl Iterator<Item = PathBuf> {
        responding_entries(&self.running).filter(move |path| {
            let name = file_name(path);
            !name.starts_with('.') && !MANIFESTS.contains(&&*name) && is_copy(path, files, data_directory)
        })
    }

    /// Moves the [`MANIFESTS`] away. It does not wait for the kubelet, and overwrites no file.
    pub fn stop(&self) -> io::Result<()> {
        files::create_directory(&self.stopped, PathRule::Named)?;
        move_existing(&MANIFESTS, &self.running, &self.stopped)
    }

    /// Returns the shell command that starts all stopped pods.
    pub fn start_command(&self) -> String {
        format!("mv {}/*.yaml {}/", quoted_path(&self.stopped), quoted_path(&self.running))
    }

    /// Moves these manifests back. It does not wait for the kubelet, and overwrites no file.
    pub fn start(&self, names: &[&str]) -> io::Result<()> {
        move_existing(names, &self.stopped, &self.running)
    }
}

fn is_copy(path: &Path, manifests: &[&str], data_directory: &Path) -> bool {
    let Ok(text) = files::read_to_string(path) else { return false };
    let mut pods = manifests.iter().map(|file| file.trim_end_matches(".yaml"));
    // The parser of the kubelet may accept a file that this one refuses.
    let Ok(pod) = PodManifest::parse(path, &text) else { return pods.any(|name| text.contains(name)) };
    let data = pod.etcd_settings(&HostFiles::this()).ok().and_then(|s| pod.data_directory(&s));
    pods.any(|name| pod.name() == Some(name))
        || data.is_some_and(|data| data.canonicalize().unwrap_or(data) == data_directory)
}

fn move_existing(names: &[&str], from: &Path, to: &Path) -> io::Result<()> {
    let mut existing = names.iter().filter(|name| from.join(name).exists());
    existing.try_for_each(|name| move_durably(&from.join(name), &to.join(name)))
}

/// A restore may have stopped the pod.
pub(crate) fn find_manifest(host: &HostFiles, name: &str) -> Option<PodManifest> {
    let running = Path::new(MANIFEST_DIRECTORY);
    let paths = [running.join(name), running.with_file_name(STOPPED_DIRECTORY).join(name)];
    paths.iter().find_map(|path| read_manifest(host, path))
}

pub(crate) fn read_manifest(host: &HostFiles, path: &Path) -> Option<PodManifest> {
    PodManifest::parse(path, &host.read(path).ok()?).ok()
}
