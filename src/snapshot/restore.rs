//! Makes a plan to restore a cluster from a snapshot, with all commands.
//!
//! The restored data replaces the old data in the same directory, so that the configuration of etcd does not change. The manifest of a
//! static pod must not change: the next `kubeadm upgrade` writes it again (`CreateLocalEtcdStaticPodManifestFile`), and etcd would
//! start with the old data. The old data stays in the same directory, which can be a disk of its own, so that nothing has to be copied.

use std::fmt;
use std::path::Path;

use itertools::Itertools;
use serde::Serialize;

use super::inspect::SnapshotContents;
use super::metadata::SnapshotMetadata;
use super::restore_proof::{proof_command, restored_cluster_id};
use super::restored_state::RestoredState;
use crate::model::Revision;
use crate::model::known_defects::minor_release;
use crate::model::next_step::ConnectionFlags;
use crate::model::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::units::thousands;

/// The clients of the cluster decide which steps stop and start them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    Other,
    /// Has objects of an API server, with any `--etcd-prefix`.
    Kubernetes,
    /// k3s and RKE2 start etcd themselves, unless they have a `--datastore-endpoint`.
    K3s,
    /// Has its objects below `/kubernetes.io/` and `/openshift.io/`.
    OpenShift,
}

impl Platform {
    pub(crate) fn from_contents(contents: &SnapshotContents) -> Self {
        let has = |prefix| contents.prefixes.iter().any(|p| p.prefix == prefix);
        if contents.is_openshift {
            Self::OpenShift
        } else if has("addons.k3s.cattle.io") {
            Self::K3s
        } else if contents.has_kubernetes_objects || !contents.kubernetes_roots.is_empty() {
            Self::Kubernetes
        } else {
            Self::Other
        }
    }

    /// Returns the platform of a restore into `data_dir`. An external etcd of k3s is restored like that of any API server.
    #[must_use]
    pub(crate) fn for_data_dir(self, data_dir: &Path) -> Self {
        let is_embedded = data_dir.ends_with("db/etcd") || data_dir.starts_with("/var/lib/rancher");
        if self == Self::K3s && !is_embedded { Self::Kubernetes } else { self }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the members are unknown, because the snapshot has no metadata file: use --initial-cluster m1=https://10.0.0.1:2380,..."
)]
pub struct UnknownMembersError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOptions<'a> {
    /// The `--data-dir` of each member.
    pub data_dir: &'a str,
    /// The `--wal-dir` of each member, if it is not `member/wal` in the data directory.
    pub wal_dir: Option<&'a str>,
    /// The `--initial-cluster-token` must be new: otherwise a member with the old data can join, and become the leader.
    pub token: &'a str,
    /// The directories for the old and the new data have this suffix, so that they differ from those of earlier restores.
    pub directory_suffix: &'a str,
    /// Each entry has a name and one peer URL. Without entries, the plan uses the members in the metadata file.
    pub members: Vec<(String, String)>,
    /// The file is a copy of `member/snap/db`, without a checksum.
    pub raw: bool,
    pub platform: Platform,
    /// Newest revision in the file.
    pub revision: Revision,
    /// Kubernetes needs `--bump-revision` so that its caches notice the restore. The value is the time in milliseconds since 1970:
    /// then a second restore has higher revisions than the first, unless the cluster writes more than 1,000 times a second.
    pub bump_revision: i64,
    /// Can be above `revision`: a compaction also removes tombstones.
    pub compact_revision: Revision,
    /// The file needs this minor release. It is `None` for 3.5 and older.
    pub release: Option<(u32, u32)>,
    pub state: RestoredState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreCommand {
    /// The command is for the host of this member, or for each host if this is `None`.
    pub member: Option<String>,
    /// The command is quoted for a shell.
    pub command: String,
}

/// A step must be finished on all hosts before the next one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreStep {
    pub text: String,
    pub commands: Vec<RestoreCommand>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestorePlan {
    /// The user reads these before the first step.
    pub notes: Vec<String>,
    pub steps: Vec<RestoreStep>,
    /// The revision of the restored cluster before any client writes.
    pub revision: Revision,
}

pub fn restore_plan(
    file: &Path,
    metadata: Option<&SnapshotMetadata>,
    options: &RestoreOptions<'_>,
) -> Result<RestorePlan, UnknownMembersError> {
    let members = restored_members(metadata, &options.members)?;
    let revision = if options.platform == Platform::Other {
        // The revision of an empty store is 1.
        options.revision.max(options.compact_revision).max(Revision(1))
    } else {
        Revision(options.revision.0.saturating_add(options.bump_revision))
    };
    let path = shell_quoted(&file.display().to_string());
    let check = format!("etcdtop snapshot verify {path}{}", if options.raw { " --raw" } else { "" });
    let mut steps = vec![step(
        "Copy the file to each host and verify it there. You can also test it first: `etcdtop snapshot drill` starts an etcd from it.",
        &[check],
    )];
    steps.extend(stop(options.platform));
    steps.push(RestoreStep {
        text: "Restore the snapshot next to the old data. Each host has its own command, and needs as much free space as the size of the file.".into(),
        commands: restore_commands(&path, &members, options),
    });
    steps.push(replace_data(options));
    steps.extend(start(options, &members, revision));
    Ok(RestorePlan { notes: notes(metadata, options, members.len()), steps, revision })
}

fn step(text: impl Into<String>, commands: &[String]) -> RestoreStep {
    let line = |command: &String| RestoreCommand { member: None, command: command.clone() };
    RestoreStep { text: text.into(), commands: commands.iter().map(line).collect() }
}

/// Returns the file names of the manifests of etcd and of the API server. The plan moves only these two, and restarts scheduler and
/// controller-manager in its last step. `snapshot restore --static-pods` moves all four.
const fn manifests(platform: Platform) -> [&'static str; 2] {
    match platform {
        Platform::OpenShift => ["etcd-pod.yaml", "kube-apiserver-pod.yaml"],
        Platform::Kubernetes | Platform::K3s | Platform::Other => ["etcd.yaml", "kube-apiserver.yaml"],
    }
}

fn stop(platform: Platform) -> [RestoreStep; 2] {
    let every_host = "Do this on every host: a member that keeps running with the old data is a separate cluster, and clients can connect to it.";
    if platform == Platform::Other {
        return [
            step("Stop every client that writes.", &[]),
            step(format!("Stop etcd, for example with `systemctl stop etcd`. {every_host}"), &[]),
        ];
    }
    let [etcd, api_server] = manifests(platform);
    let move_out = |manifest| format!("mv /etc/kubernetes/manifests/{manifest} /etc/kubernetes/");
    [
        step(
            "Stop every API server, so that nothing writes. Wait until `crictl ps` no longer lists kube-apiserver.",
            &[move_out(api_server)],
        ),
        step(
            format!(
                "Stop etcd, and wait until `crictl ps` no longer lists etcd. {every_host} If etcd is a systemd service, stop the service instead."
            ),
            &[move_out(etcd)],
        ),
    ]
}

fn start(
    options: &RestoreOptions<'_>,
    members: &[(String, Vec<String>)],
    revision: Revision,
) -> Vec<RestoreStep> {
    let (flags, cluster) = (ConnectionFlags::default(), restored_cluster_id(members, options.token));
    let marker = shell_quoted(&format!("{}/{}", options.data_dir, marker(options)));
    let proof = format!("[ -e {marker} ] && {}", proof_command(&flags, cluster, revision));
    let checks = |warning: &str| {
        let number = format_revision(revision);
        let text = format!(
            "Wait until the command prints \"restored\". The cluster id must be {cluster}. The revision must be {number} or a little more, because leases expire and their keys are deleted. If it never prints that, etcd has not started from this file: {warning}"
        );
        let member = members.first().map(|(name, _)| name.clone());
        let on_one_host = options.state.steps(&flags).into_iter().map(|(text, command)| RestoreStep {
            text: text.into(),
            commands: vec![RestoreCommand { member: member.clone(), command }],
        });
        let health = step(
            "Wait until every member is healthy. If etcdtop reports that the cluster id has changed, run `etcdtop diagnose --accept-change`.",
            &[flags.etcdtop("health")],
        );
        [vec![step(text, std::slice::from_ref(&proof))], on_one_host.collect(), vec![health]].concat()
    };
    let unchanged =
        "Do not change its configuration: etcd ignores --initial-cluster and the token if it has data.";
    if options.platform == Platform::Other {
        let start = step(format!("Start etcd on every host. {unchanged}"), &[]);
        return [vec![start], checks("do not start any client."), vec![step("Start the clients.", &[])]]
            .concat();
    }
    let [etcd, api_server] = manifests(options.platform);
    let move_back = |manifest| format!("mv /etc/kubernetes/{manifest} /etc/kubernetes/manifests/");
    let mut steps = vec![step(format!("Start etcd. {unchanged}"), &[move_back(etcd)])];
    steps.extend(checks(
        "do not start any API server. With an empty etcd, the API server tells the kubelets to stop all pods.",
    ));
    steps.push(step("Start the API servers.", &[move_back(api_server)]));
    steps.push(step(
        "Restart controller-manager, scheduler and every kubelet: they may still have data from before the restore.",
        &[],
    ));
    steps
}

/// Returns the path of an empty file, relative to the data directory. It shows that a host has the data of this plan.
fn marker(options: &RestoreOptions<'_>) -> String {
    format!("member/restored-{}", options.directory_suffix)
}

fn restore_commands(
    path: &str,
    members: &[(String, Vec<String>)],
    options: &RestoreOptions<'_>,
) -> Vec<RestoreCommand> {
    let mut urls =
        members.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    let cluster = shell_quoted(&urls.join(","));
    let data_dir = shell_quoted(&new_data(options));
    let mut more = String::new();
    if options.raw {
        more += " --skip-hash-check";
    }
    if options.platform != Platform::Other {
        more += &format!(" --bump-revision={} --mark-compacted", options.bump_revision);
    }
    let line = |(name, urls): &(String, Vec<String>)| RestoreCommand {
        member: Some(name.clone()),
        command: format!(
            "etcdutl snapshot restore {path} --name={} --initial-cluster={cluster} --initial-cluster-token={} --initial-advertise-peer-urls={} --data-dir={data_dir}{more}",
            shell_quoted(name),
            shell_quoted(options.token),
            shell_quoted(&urls.join(","))
        ),
    };
    members.iter().map(line).collect()
}

fn new_data(options: &RestoreOptions<'_>) -> String {
    format!("{}/new-{}", options.data_dir, options.directory_suffix)
}

/// Returns one command, because a shell continues after a line that fails: without the new data, the old data must not be moved. `mv -T`
/// never moves a directory into another one.
fn replace_data(options: &RestoreOptions<'_>) -> RestoreStep {
    let (dir, new) = (options.data_dir, new_data(options));
    let old = format!("{dir}/old-{}", options.directory_suffix);
    let mut text = format!(
        "Replace the old data with the new data, which gets its owner and its SELinux label. So that you can go back, the old data is kept in {}",
        printable(&old)
    );
    let marker = shell_quoted(&format!("{new}/{}", marker(options)));
    let [member, new_member] = [dir, &new].map(|directory| shell_quoted(&format!("{directory}/member")));
    let [dir, old, new] = [dir, &old, &new].map(shell_quoted);
    let mut parts = vec![
        format!("touch {marker} && chown -R --reference={dir} {new}"),
        format!("{{ ! stat -c %C {member} >/dev/null 2>&1 || chcon -R --reference={member} {new}; }}"),
        format!("{{ [ ! -e {member} ] || mv -T {member} {old}; }}"),
    ];
    if let Some(wal) = options.wal_dir {
        let old_wal = format!("{wal}/old-{}", options.directory_suffix);
        text += &format!(", and the old WAL in {}", printable(&old_wal));
        let [wal, old_wal] = [wal, &old_wal].map(shell_quoted);
        // Unlike mv, cp gives the files the SELinux label of their new directory.
        parts.extend([
            format!("mkdir -p {wal} && chown -h --reference={dir} {wal} && mkdir {old_wal}"),
            format!("find {wal}/ -maxdepth 1 -name '*.wal' -exec mv -t {old_wal} {{}} +"),
            format!("cp -p {new_member}/wal/*.wal {wal} && sync {wal} {wal}/*.wal && rm -r {new_member}/wal"),
        ]);
    }
    parts.push(format!("mv -T {new_member} {member} && rmdir {new}"));
    step(text + ".", &[parts.join(" && ")])
}

fn notes(metadata: Option<&SnapshotMetadata>, options: &RestoreOptions<'_>, members: usize) -> Vec<String> {
    let number = format_revision(options.revision);
    let keys = metadata
        .and_then(|s| s.status.as_ref())
        .map_or_else(String::new, |s| format!(" with {} keys", thousands(s.total_key)));
    let taken = metadata
        .map_or_else(String::new, |s| format!(", taken {}", s.taken_at.strftime("%Y-%m-%d %H:%M:%S UTC")));
    let mut notes = vec![format!("The file holds revision {number}{keys}{taken}. Later changes are lost.")];
    if options.platform == Platform::OpenShift {
        notes.push("This is an OpenShift cluster. If you have a backup of cluster-backup.sh, use /usr/local/bin/cluster-restore.sh instead: it also restores certificates and manifests.".into());
    }
    if options.platform == Platform::K3s {
        notes.push("This is a k3s or RKE2 cluster. The steps below are only for an external etcd (--datastore-endpoint). Otherwise stop the service on every server, and run `k3s server --cluster-reset --cluster-reset-restore-path=FILE` on one of them, or `rke2 server` with the same flags. Then follow its instructions.".into());
    }
    let warnings = options.state.warnings(metadata.map(|s| s.taken_from));
    notes.extend(warnings.iter().map(|line| format!("Warning: {line}.")));
    notes.push(release_note(metadata, options));
    notes.push(format!(
        "The plan restores {members} members, and a majority of them must start. If you have fewer hosts, list only those with --initial-cluster, and add the other members afterwards."
    ));
    let skipped = skipped_members(metadata, options);
    if !skipped.is_empty() {
        notes.push(format!("Not restored: {}. Add them again afterwards.", skipped.join(", ")));
    }
    notes.push(format!(
        "The plan expects the data of etcd in {}. Check --data-dir of the running etcd, or hostPath in the manifest of its static pod. If it is another directory, make the plan again with --data-dir.",
        printable(options.data_dir)
    ));
    notes.push(options.wal_dir.map_or_else(
        || "If etcd runs with --wal-dir, make the plan again with that flag. Otherwise etcd would start with its old WAL.".into(),
        |wal| format!("The plan expects the WAL of etcd in {}.", printable(wal)),
    ));
    if matches!(options.platform, Platform::Other | Platform::Kubernetes) {
        notes.push("Instead of these steps, you can run `etcdtop snapshot restore FILE` on each host. Use the same method on all hosts.".into());
    }
    notes
}

/// Names the releases that can restore the file. etcd 3.6 and later refuse the data of a newer release, and etcdutl does not check it.
fn release_note(metadata: Option<&SnapshotMetadata>, options: &RestoreOptions<'_>) -> String {
    let written_by = metadata.and_then(|s| s.etcd_version.as_deref()).unwrap_or_default();
    let release = options.release.or_else(|| minor_release(written_by));
    let mut note = match release {
        Some((3, minor @ ..5)) => format!(
            "The file was written with etcd 3.{minor}, which has no etcdutl. Use etcdutl 3.5 and etcd 3.{minor}."
        ),
        Some((major, minor)) => format!(
            "Use etcdutl {major}.{minor} and etcd {major}.{minor}, as the cluster did. An older etcdutl reports success, but etcd does not start afterwards."
        ),
        None => "The file is of etcd 3.5 or older. Use etcdutl and etcd of the same release as the cluster."
            .to_owned(),
    };
    if options.platform == Platform::Kubernetes {
        note += " kubeadm does not install etcdutl: take it from the release archive of etcd.";
    }
    if options.platform != Platform::Other && options.release.is_none() {
        note += " --bump-revision and --mark-compacted need etcdutl 3.5.10 or later.";
    }
    note
}

/// Returns the learners and the members that were never started: etcdutl would restore them as voters.
fn skipped_members(metadata: Option<&SnapshotMetadata>, options: &RestoreOptions<'_>) -> Vec<String> {
    let listed = metadata.filter(|_| options.members.is_empty()).map_or(&[][..], |s| &s.members);
    let name = |m: &super::metadata::MetadataMember| match (m.name.as_str(), m.learner) {
        ("", _) => Some(format!("{}, which was never started", printable(&m.peer_urls.join(" ")))),
        (name, true) => Some(format!("the learner {}", printable(name))),
        _ => None,
    };
    listed.iter().filter_map(name).collect()
}

/// Returns names and peer URLs. `named` has the form of [`RestoreOptions::members`].
pub fn restored_members(
    metadata: Option<&SnapshotMetadata>,
    named: &[(String, String)],
) -> Result<Vec<(String, Vec<String>)>, UnknownMembersError> {
    let mut members = Vec::new();
    if named.is_empty() {
        let listed = metadata.map(|s| s.members.as_slice()).unwrap_or_default();
        let voters = listed.iter().filter(|m| !m.learner && !m.name.is_empty() && !m.peer_urls.is_empty());
        members = voters.map(|m| (m.name.clone(), m.peer_urls.clone())).collect();
    }
    for (name, url) in named {
        match members.iter_mut().find(|(n, _)| n == name) {
            Some((_, urls)) => urls.push(url.clone()),
            None => members.push((name.clone(), vec![url.clone()])),
        }
    }
    if members.is_empty() {
        return Err(UnknownMembersError);
    }
    Ok(members)
}

impl fmt::Display for RestorePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for note in &self.notes {
            writeln!(f, "- {note}")?;
        }
        for (number, step) in (1..).zip(&self.steps) {
            writeln!(f, "\n{number}. {}", step.text)?;
            let mut host = None;
            for line in &step.commands {
                if host != Some(&line.member) {
                    let name = line.member.as_deref().map_or("each host".into(), printable);
                    writeln!(f, "   On {name}:")?;
                }
                host = Some(&line.member);
                writeln!(f, "     {}", line.command)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
