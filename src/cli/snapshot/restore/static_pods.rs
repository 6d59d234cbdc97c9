//! The control plane of a kubeadm host. The kubelet runs a static pod while its manifest is in the manifest folder.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::config::manifest_flags;
use crate::snapshot::data_folder::{entries, move_durably};

pub(super) const ETCD: &str = "etcd.yaml";
pub(super) const API_SERVER: &str = "kube-apiserver.yaml";
/// In the order in which they stop. Scheduler and controller-manager must forget the objects from before the restore.
pub(super) const MANIFESTS: [&str; 4] =
    ["kube-scheduler.yaml", "kube-controller-manager.yaml", API_SERVER, ETCD];

pub(super) struct StaticPods {
    pub(super) running: PathBuf,
    /// Only etcdtop uses this folder, so that it never starts an old copy of a manifest.
    pub(super) stopped: PathBuf,
}

impl StaticPods {
    pub(super) fn new(manifests: &Path) -> io::Result<Self> {
        let running = std::path::absolute(manifests)?;
        Ok(Self { stopped: running.with_file_name("manifests-stopped-by-etcdtop"), running })
    }

    pub(super) fn read(&self, name: &str) -> io::Result<Option<PodManifest>> {
        for path in [self.running.join(name), self.stopped.join(name)] {
            match fs::read_to_string(&path) {
                Ok(text) => return Ok(Some(PodManifest { path, text })),
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                Err(e) => return Err(io::Error::other(format!("{}: {e}", path.display()))),
            }
        }
        Ok(None)
    }

    pub(super) fn has_stopped_pods(&self) -> bool {
        MANIFESTS.iter().any(|name| self.stopped.join(name).exists())
    }

    /// Other manifests of the same pods, such as `etcd.yaml.bak`. The kubelet ignores only names that start with a dot.
    pub(super) fn copies(&self) -> impl Iterator<Item = PathBuf> {
        let names_pod = |line: &str| {
            field(line, "name").is_some_and(|pod| {
                line.starts_with("  name:") && MANIFESTS.contains(&format!("{pod}.yaml").as_str())
            })
        };
        entries(&self.running).filter(move |path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            !name.starts_with('.')
                && !MANIFESTS.contains(&&*name)
                && fs::read_to_string(path).is_ok_and(|text| text.lines().any(names_pod))
        })
    }

    pub(super) fn stop(&self) -> io::Result<()> {
        fs::create_dir_all(&self.stopped)?;
        move_existing(&MANIFESTS, &self.running, &self.stopped)
    }

    pub(super) fn start(&self, names: &[&str]) -> io::Result<()> {
        move_existing(names, &self.stopped, &self.running)
    }
}

fn move_existing(names: &[&str], from: &Path, to: &Path) -> io::Result<()> {
    let mut existing = names.iter().filter(|name| from.join(name).exists());
    existing.try_for_each(|name| move_durably(&from.join(name), &to.join(name)))
}

/// YAML in the block style that kubeadm writes.
pub(super) struct PodManifest {
    pub(super) path: PathBuf,
    text: String,
}

impl PodManifest {
    pub(super) fn flag(&self, name: &str) -> Option<String> {
        manifest_flags(&self.text).remove(name)
    }

    pub(super) fn image(&self) -> Option<&str> {
        field(&self.text, "image")
    }

    /// The folder of the host that the pod has at its `--data-dir`.
    pub(super) fn data_folder(&self) -> Option<PathBuf> {
        let inside = PathBuf::from(self.flag("data-dir")?);
        let lines: Vec<_> = self.text.lines().collect();
        let items = lines.chunk_by(|_, next| !next.trim_start().starts_with("- "));
        let items: Vec<_> = items.map(|lines| lines.join("\n")).collect();
        let mounts =
            items.iter().filter_map(|i| Some((i, inside.strip_prefix(field(i, "mountPath")?).ok()?)));
        let (mount, below) = mounts.min_by_key(|(_, below)| below.components().count())?;
        let name = field(mount, "name").filter(|_| !mount.contains("subPath"))?;
        let volume =
            items.iter().find(|i| field(i, "hostPath").is_some() && field(i, "name") == Some(name))?;
        Some(Path::new(field(volume, "path")?).components().chain(below.components()).collect())
    }
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines().map(|line| line.trim_start_matches([' ', '-']));
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    Some(value.split(" #").next()?.trim().trim_matches(['"', '\'']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_folder_is_the_host_path_of_the_mount() {
        let text = include_str!("../../../../tests/data/etcd-pod.yaml");
        for (from, to, expected) in [
            ("HOST_PATH", "\"/mnt/etcd\" # moved", Some("/mnt/etcd")),
            ("--data-dir=/var/lib/etcd", "--data-dir=/var/lib/etcd/a", Some("HOST_PATH/a")),
            ("--data-dir=/var/lib/etcd", "--data-dir=/var/lib/etcd-restored", None),
            ("mountPath: /var/lib/etcd", "mountPath: /var/lib/etcd\n      subPath: a", None),
            ("hostPath", "nfs", None),
        ] {
            assert_eq!(
                PodManifest { path: PathBuf::new(), text: text.replace(from, to) }.data_folder(),
                expected.map(PathBuf::from),
                "{to}"
            );
        }
    }
}
