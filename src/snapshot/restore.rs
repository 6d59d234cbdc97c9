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
use crate::model::Revision;
use crate::model::known_defects::minor_release;
use crate::model::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::units::thousands;

/// The clients of the cluster decide which steps stop and start them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    Other,
    /// Has its objects below `/registry/`.
    Kubernetes,
    /// k3s and RKE2 start etcd themselves.
    K3s,
    /// Has its objects below `/kubernetes.io/` and `/openshift.io/`.
    OpenShift,
}

impl Platform {
    pub(crate) fn from_contents(contents: &SnapshotContents) -> Self {
        // The API server always stores keys with one of these prefixes.
        let has = |prefix| contents.prefixes.iter().any(|p| p.prefix == prefix);
        if contents.is_openshift {
            Self::OpenShift
        } else if has("addons.k3s.cattle.io") {
            Self::K3s
        } else if has("namespaces") {
            Self::Kubernetes
        } else {
            Self::Other
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the members are unknown, because the snapshot has no metadata file: use --initial-cluster m1=https://10.0.0.1:2380,..."
)]
pub struct UnknownMembersError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOptions<'a> {
    /// This is the `--data-dir` of each member.
    pub data_dir: &'a str,
    /// The `--initial-cluster-token` must be new: otherwise a member with the old data can join, and become the leader.
    pub token: &'a str,
    /// The directories for the old and the new data have this suffix, so that they differ from those of earlier restores.
    pub directory_suffix: &'a str,
    /// Each entry has a name and one peer URL. Without entries, the plan uses the members in the metadata file.
    pub members: Vec<(String, String)>,
    /// The file is a copy of `member/snap/db`, without a checksum.
    pub raw: bool,
    pub platform: Platform,
    /// This is the newest revision in the file.
    pub revision: Revision,
    /// Kubernetes needs `--bump-revision` so that its caches notice the restore. The value is the time in milliseconds since 1970:
    /// then a second restore has higher revisions than the first, unless the cluster writes more than 1,000 times a second.
    pub bump_revision: i64,
    /// It can be above `revision`: a compaction also removes tombstones.
    pub compact_revision: Revision,
    /// The file needs this minor release. It is `None` for 3.5 and older.
    pub release: Option<(u32, u32)>,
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
    steps.extend(start(options.platform, revision));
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

fn start(platform: Platform, revision: Revision) -> Vec<RestoreStep> {
    let revision_command =
        "$(etcdtop status -o json | grep -o '\"revision\":[0-9]*' | head -n 1 | cut -d: -f2)";
    let checks = [
        "etcdtop health".to_owned(),
        format!("[ \"{revision_command}\" -ge {} ] && echo restored", revision.0),
    ];
    let wait = |warning: &str| {
        let number = format_revision(revision);
        format!(
            "Wait until every member is healthy. The revision must be {number} or a little more, because leases expire and their keys are deleted. If the second command does not print \"restored\", etcd has not started from this file: {warning}"
        )
    };
    let unchanged =
        "Do not change its configuration: etcd ignores --initial-cluster and the token if it has data.";
    if platform == Platform::Other {
        return vec![
            step(format!("Start etcd on every host. {unchanged}"), &[]),
            step(wait("do not start any client."), &checks),
            step("Start the clients.", &[]),
        ];
    }
    let [etcd, api_server] = manifests(platform);
    let move_back = |manifest| format!("mv /etc/kubernetes/{manifest} /etc/kubernetes/manifests/");
    vec![
        step(format!("Start etcd. {unchanged}"), &[move_back(etcd)]),
        step(
            wait(
                "do not start any API server. With an empty etcd, the API server tells the kubelets to stop all pods.",
            ),
            &checks,
        ),
        step("Start the API servers.", &[move_back(api_server)]),
        step(
            "Restart controller-manager, scheduler and every kubelet: they may still have data from before the restore.",
            &[],
        ),
    ]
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

/// This is one command, because a shell continues after a line that fails: without the new data, the old data must not be moved. `mv -T`
/// never moves a directory into another one.
fn replace_data(options: &RestoreOptions<'_>) -> RestoreStep {
    let (dir, new) = (options.data_dir, new_data(options));
    let old = format!("{dir}/old-{}", options.directory_suffix);
    let kept_in = printable(&old);
    let text = format!(
        "Replace the old data with the new data. The old data is kept in {kept_in}, so that you can go back."
    );
    let [member, new_member] = [dir, &new].map(|directory| shell_quoted(&format!("{directory}/member")));
    let [dir, old, new] = [dir, &old, &new].map(shell_quoted);
    let command = format!(
        "chown -R --reference={dir} {new} && {{ [ ! -e {member} ] || mv -T {member} {old}; }} && mv -T {new_member} {member} && rmdir {new}"
    );
    step(text, &[command])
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
        notes.push("This is a k3s or RKE2 cluster, which starts etcd itself: do not follow the steps below. Stop the service on every server, and run `k3s server --cluster-reset --cluster-reset-restore-path=FILE` on one of them, or `rke2 server` with the same flags. Then follow its instructions.".into());
    }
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
    notes.push("If etcd runs with --wal-dir: before you start etcd, move the old *.wal files out of that directory, and those of member/wal into it.".into());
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
mod tests {
    use super::*;

    fn options_for(platform: Platform) -> RestoreOptions<'static> {
        RestoreOptions {
            data_dir: "/var/lib/etcd",
            token: "t1",
            directory_suffix: "s1",
            members: Vec::new(),
            raw: false,
            platform,
            revision: Revision(5_123),
            bump_revision: 1_000_000_000,
            compact_revision: Revision(5_000),
            release: Some((3, 7)),
        }
    }

    fn metadata() -> SnapshotMetadata {
        crate::testing::listing().snapshots.remove(0).metadata.unwrap()
    }

    fn printed(metadata: &SnapshotMetadata, options: &RestoreOptions<'_>) -> String {
        restore_plan(Path::new("/x.db"), Some(metadata), options).unwrap().to_string()
    }

    #[test]
    fn plan_without_members_names_the_flag() {
        let error = restore_plan(Path::new("/x.db"), None, &options_for(Platform::Other)).unwrap_err();
        assert!(error.to_string().contains("--initial-cluster"), "{error}");
    }

    #[test]
    fn each_member_has_its_own_quoted_command() {
        let member = |name: &str, url: &str| (name.to_owned(), url.to_owned());
        let members = vec![
            member("m1", "https://a:2380"),
            member("it's", "https://b:2380"),
            member("m1", "https://c:2380"),
        ];
        let options = RestoreOptions { members, raw: true, ..options_for(Platform::Kubernetes) };
        let made = restore_plan(Path::new("/back up/x.db"), None, &options).unwrap();
        let lines: Vec<_> =
            made.steps.iter().flat_map(|s| &s.commands).filter(|l| l.member.is_some()).collect();
        assert_eq!(lines.len(), 2);
        assert_eq!(
            lines[0].command,
            "etcdutl snapshot restore '/back up/x.db' --name=m1 --initial-cluster='m1=https://a:2380,m1=https://c:2380,it'\\''s=https://b:2380' --initial-cluster-token=t1 --initial-advertise-peer-urls=https://a:2380,https://c:2380 --data-dir=/var/lib/etcd/new-s1 --skip-hash-check --bump-revision=1000000000 --mark-compacted"
        );
        // The shell would ignore the rest of the line.
        let mut commands = made.steps.iter().flat_map(|s| &s.commands);
        assert!(commands.all(|l| !l.command.contains('#')), "{made}");
    }

    #[test]
    fn revision_is_checked_before_an_api_server_starts() {
        for (platform, manifest) in
            [(Platform::Kubernetes, "kube-apiserver.yaml"), (Platform::OpenShift, "kube-apiserver-pod.yaml")]
        {
            let text = printed(&metadata(), &options_for(platform));
            let at = |part: &str| text.find(part).unwrap_or_else(|| panic!("no {part:?} in {text}"));
            assert!(
                at("-ge 1000005123 ]")
                    < at(&format!("mv /etc/kubernetes/{manifest} /etc/kubernetes/manifests/"))
            );
            assert!(text.contains("must be 1,000,005,123"), "{text}");
            assert_eq!(text.contains("cluster-restore.sh"), platform == Platform::OpenShift, "{text}");
        }
        let text = printed(&metadata(), &options_for(Platform::Other));
        assert!(text.contains("-ge 5123 ]") && !text.contains("bump") && !text.contains("kube"), "{text}");
    }

    #[test]
    fn skipped_members_are_named() {
        let mut metadata = metadata();
        metadata.members[1].learner = true;
        metadata.members[2].name.clear();
        let text = printed(&metadata, &options_for(Platform::Other));
        assert!(
            text.contains("Not restored: the learner m2, https://10.0.0.3:2380, which was never started."),
            "{text}"
        );
        assert!(text.contains("--initial-cluster=m1=https://10.0.0.1:2380 "), "{text}");
        // The user has listed the members.
        let members = vec![("m1".to_owned(), "https://10.0.0.1:2380".to_owned())];
        let text = printed(&metadata, &RestoreOptions { members, ..options_for(Platform::Other) });
        assert!(!text.contains("Not restored"), "{text}");
    }

    #[test]
    fn plan_names_the_host_path_and_a_separate_wal_directory() {
        let text = printed(&metadata(), &options_for(Platform::Kubernetes));
        assert!(text.contains("hostPath") && text.contains("--wal-dir"), "{text}");
    }

    #[test]
    fn release_of_the_file_is_preferred_to_member_version() {
        let mut metadata = metadata();
        let text = |metadata: &SnapshotMetadata, release| {
            release_note(Some(metadata), &RestoreOptions { release, ..options_for(Platform::Kubernetes) })
        };
        assert!(text(&metadata, Some((3, 7))).starts_with("Use etcdutl 3.7 and etcd 3.7"));
        metadata.etcd_version = Some("3.5.30".into());
        let old = text(&metadata, None);
        assert!(old.starts_with("Use etcdutl 3.5 and") && old.ends_with("3.5.10 or later."), "{old}");
        metadata.etcd_version = Some("3.4.45".into());
        let older = text(&metadata, None);
        assert!(older.contains("Use etcdutl 3.5 and etcd 3.4."), "{older}");
        metadata.etcd_version = Some("3.$(id)".into());
        assert!(text(&metadata, None).starts_with("The file is of etcd 3.5 or older"));
    }
}
