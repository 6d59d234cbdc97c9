//! Finds the service, pod or container of a process in the paths of its cgroups.
//!
//! The outermost pod or container in a path counts. Without one, the outermost service counts, but not below
//! `user.slice`, and not cron, atd or sshd. If the paths of cgroup v1 differ, a pod comes before a container,
//! and a container before a service.
//!
//! Example: `0::/system.slice/export.service/worker` belongs to `export.service`.

use std::path::Path;

use itertools::Itertools;

use crate::host::files::{HostFiles, file_name, responding_entries};
use crate::host::process::container_engine::stored_container_name;
use crate::model::host::usage::ConsumerName;

/// These services run the commands of users, so their names say nothing about a process.
const SESSION_SERVICES: [&str; 5] = ["atd", "cron", "crond", "ssh", "sshd"];
/// The kubelet has a directory `NAMESPACE_NAME_UID` for each pod here.
const POD_LOGS: &str = "/var/log/pods";

/// A service, pod or container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::host::process) struct ProcessGroup {
    /// A pod or a container has its id here. See [`Self::resolve_name`].
    pub id: ConsumerName,
    /// Its own cgroups, in the format of `/proc/PID/cgroup`.
    pub cgroups: String,
}

impl ProcessGroup {
    /// `cgroups` is the text of `/proc/PID/cgroup`. Returns `None` for a process of a login or of cron.
    pub fn find(cgroups: &str) -> Option<Self> {
        let found = cgroups.lines().filter_map(parse_line).collect_vec();
        // With cgroup v1, a container is also in the cgroup of its engine's service.
        let (id, _) = found.iter().min_by_key(|(id, _)| id)?;
        let own = found.iter().filter(|(other, _)| other == id);
        Some(Self { id: id.clone(), cgroups: own.map(|(_, line)| line).join("\n") })
    }

    /// Returns whether a cgroup of `other` is below one of this group.
    pub fn contains(&self, other: &Self) -> bool {
        for (outer, inner) in self.cgroups.lines().cartesian_product(other.cgroups.lines()) {
            if inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('/')) {
                return true;
            }
        }
        false
    }

    /// Returns whether `other` is the same group with more cgroups. A zombie has left those of version 1.
    pub fn is_part_of(&self, other: &Self) -> bool {
        if self.id != other.id || self == other {
            return false;
        }
        self.cgroups.lines().all(|line| other.cgroups.lines().contains(&line))
    }

    /// Returns the name that `kubectl`, `docker` or `systemctl` shows, or else the start of its id.
    pub fn resolve_name(&self, host: &HostFiles) -> ConsumerName {
        match &self.id {
            ConsumerName::UnnamedPod(uid) => {
                pod_name(host, uid.raw()).unwrap_or_else(|| ConsumerName::UnnamedPod(uid.raw()[..8].into()))
            }
            ConsumerName::Container(id) => {
                let name = stored_container_name(host, id.raw());
                ConsumerName::Container(name.unwrap_or_else(|| id.raw()[..12].into()).into())
            }
            other => other.clone(),
        }
    }
}

/// Returns the group in a line `NUMBER:CONTROLLERS:PATH`, and the line up to the cgroup of that group.
/// The outermost group counts, because a program can choose the names below its own cgroup.
fn parse_line(line: &str) -> Option<(ConsumerName, &str)> {
    // For `0::/a/b`, these are `0::/a` and `0::/a/b`.
    let ends = line.match_indices('/').map(|(index, _)| index).skip(1).chain([line.len()]);
    let cgroups = ends.map(|end| &line[..end]).collect_vec();
    for &cgroup in &cgroups {
        if let Some(workload) = parse_workload(&file_name(Path::new(cgroup))) {
            return Some((workload, cgroup));
        }
    }
    if line.contains("/user.slice/") {
        return None;
    }
    let cgroup = cgroups.into_iter().find(|cgroup| file_name(Path::new(cgroup)).ends_with(".service"))?;
    let service = file_name(Path::new(cgroup));
    if SESSION_SERVICES.contains(&service.split(['.', '@']).next()?) {
        return None;
    }
    Some((ConsumerName::Service(service.as_ref().into()), cgroup))
}

/// Accepts `podUID` and `ID` of the cgroupfs driver, and `kubepods-podUID.slice` and `docker-ID.scope` of systemd.
fn parse_workload(cgroup: &str) -> Option<ConsumerName> {
    let stem = cgroup.split('.').next()?;
    if let Some((_, uid)) = stem.rsplit_once("pod")
        && matches!(uid.len(), 32 | 36)
        && uid.chars().all(|c| c.is_ascii_hexdigit() || matches!(c, '-' | '_'))
    {
        return Some(ConsumerName::UnnamedPod(uid.replace('_', "-").into()));
    }
    let id = stem.rsplit('-').next()?;
    if id.len() == 64 && id.chars().all(|c| c.is_ascii_hexdigit()) {
        return Some(ConsumerName::Container(id.into()));
    }
    None
}

fn pod_name(host: &HostFiles, uid: &str) -> Option<ConsumerName> {
    responding_entries(&host.path(POD_LOGS)).find_map(|directory| {
        let directory = file_name(&directory);
        let (namespace, name, own_uid) = directory.split('_').collect_tuple()?;
        if own_uid != uid {
            return None;
        }
        Some(ConsumerName::Pod {
            namespace: namespace.into(),
            name: without_node(name, &host.host_name).into(),
        })
    })
}

/// The kubelet appends the name of the node to the pods of the control plane.
fn without_node<'a>(pod: &'a str, host_name: &str) -> &'a str {
    match without_domain(pod).strip_suffix(&format!("-{}", without_domain(host_name))) {
        Some(name) if name.starts_with("kube-") => name,
        _ => pod,
    }
}

fn without_domain(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UID: &str = "0f6a1c52-7d3e-4b8a-9c11-5e2d7a90b3f4";

    #[test]
    fn each_driver_leads_to_the_same_group() {
        let id = "ab".repeat(32);
        let slice_uid = UID.replace('-', "_");
        let pod = Some(ConsumerName::UnnamedPod(UID.into()));
        let container = Some(ConsumerName::Container(id.as_str().into()));
        let service = Some(ConsumerName::Service("export.service".into()));
        for (cgroups, expected) in [
            (format!("0::/kubepods.slice/kubepods-pod{slice_uid}.slice/cri-containerd-{id}.scope"), &pod),
            (format!("4:memory:/kubepods/burstable/pod{UID}/{id}\n0::/system.slice/k3s.service"), &pod),
            (format!("0::/system.slice/containerd.service/kubepods-pod{slice_uid}.slice:cri:{id}"), &pod),
            (format!("0::/system.slice/docker-{id}.scope"), &container),
            (format!("3:cpu,cpuacct:/docker/{id}/kubepods/pod{UID}"), &container),
            (format!("0::/user.slice/user-7.slice/user@7.service/libpod-{id}.scope"), &container),
            ("3:cpu:/\n1:name=systemd:/system.slice/export.service/etcd.service".into(), &service),
            ("0::/user.slice/user-0.slice/user@0.service/app.slice/a.service".into(), &None),
            ("0::/system.slice/cron.service".into(), &None),
            ("0::/".into(), &None),
        ] {
            assert_eq!(&ProcessGroup::find(&cgroups).map(|group| group.id), expected, "{cgroups}");
        }
    }

    #[test]
    fn pod_has_its_own_cgroup_and_the_name_of_its_log_directory() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        let group = ProcessGroup::find(&format!("0::/kubepods/pod{UID}/container\n")).unwrap();
        assert_eq!(group.cgroups, format!("0::/kubepods/pod{UID}"));
        assert_eq!(group.resolve_name(&host), ConsumerName::UnnamedPod("0f6a1c52".into()));
        std::fs::create_dir_all(host.path(POD_LOGS).join(format!("logging_loki-0_{UID}"))).unwrap();
        assert_eq!(
            group.resolve_name(&host),
            ConsumerName::Pod { namespace: "logging".into(), name: "loki-0".into() }
        );
        assert_eq!(without_node("kube-apiserver-cp1.example.com", "cp1"), "kube-apiserver");
    }
}
