//! The texts of a restore: its plan and its result.

use std::path::Path;

use itertools::Itertools;
use serde::Serialize;

use super::check_list::RestoreChecks;
use super::plan::RestoreAction;
use super::target::MemberRestore;
use super::wal::WalSetting;
use crate::advice::copy_table::CopyRow;
use crate::host::static_pods::API_SERVER;
use crate::host::{HostFiles, container_endpoint};
use crate::model::installation::InstallationKind;
use crate::model::keys::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::units::quantity;
use crate::model::{ClusterId, ConnectionFlags, Endpoint, Revision};
use crate::ops::plan::{PreflightCheck, serialize_checks};
use crate::snapshot::Platform;

/// The command for the host of another member, quoted for a shell.
#[derive(Serialize)]
pub struct RestoreCommand {
    pub member: String,
    pub command: String,
}

/// The plan and the result of a restore, for people and for `-o json`.
#[derive(Default, Serialize)]
pub struct RestoreReport {
    pub member: String,
    pub data_dir: String,
    /// The file with the data.
    #[serde(skip)]
    pub source: String,
    pub copies: Vec<CopyRow>,
    pub notes: Vec<String>,
    /// The text shows these lines only with `--explain`.
    pub details: Vec<String>,
    pub steps: Vec<&'static str>,
    /// The steps for the user, if etcd runs in a `StatefulSet`.
    pub guide: Vec<String>,
    #[serde(serialize_with = "serialize_checks")]
    pub checks: Vec<PreflightCheck>,
    pub steps_done: usize,
    /// Empty until the restore is done, like the next fields, because the id of a dry run must not be used.
    restore_id: Option<String>,
    pub revision: Option<Revision>,
    pub cluster_id: Option<ClusterId>,
    pub other_members: Vec<RestoreCommand>,
    pub next: Vec<String>,
}

impl RestoreReport {
    /// Describes the plan, with no step done.
    pub fn new(restore: &MemberRestore, steps: &[RestoreAction], checks: &RestoreChecks) -> Self {
        let revision = format_revision(restore.status.revision);
        let keys = quantity(restore.status.total_key, "key");
        let survivor = restore.request.survivor.as_ref();
        let mut notes = vec![format!("Kept: revision {revision} with {keys}. Lost: all later writes.")];
        if survivor.is_none() {
            let names = restore.members.iter().map(|(name, _)| name).join(", ");
            notes.push(format!("New cluster: {names}."));
        }
        let old_data = restore.data.restore_directory("ID");
        notes.push(format!("Any old data stays on this host, in {}.", old_data.display()));
        if restore.members.len() > 1 {
            notes.push("Restore each member. A member that is not restored cannot join.".into());
        }
        if restore.request.pasted.has_token {
            notes.push(
                "--initial-cluster-token is not used. etcdtop makes a new token, so that members with \
                 different copies of the data cannot form one cluster."
                    .into(),
            );
        }
        if restore.request.pasted.bump > 0
            && let Some(bump) = restore.bump()
        {
            notes.push(format!(
                "The revision rises by {bump}, which covers --bump-revision. It is marked as compacted."
            ));
        }
        if restore.platform != Platform::Other && survivor.is_none() {
            let manifest = restore.request.pods.read(API_SERVER).ok().flatten();
            let config = manifest.and_then(|manifest| manifest.flag("encryption-provider-config"));
            notes.push(format!(
                "The snapshot does not contain these files, and needs those of its own cluster: the CAs \
                 and sa.key of the API server, and the EncryptionConfiguration ({}).",
                config.as_deref().unwrap_or("if the API server had one")
            ));
        }
        let mut details =
            survivor.filter(|s| !s.is_resumed).into_iter().flat_map(|s| s.data.describe()).collect_vec();
        let flags = restore.etcdutl_flags().iter().map(|flag| shell_quoted(flag)).join(" ");
        details.push(format!("etcdutl snapshot restore gets these flags: {flags}"));
        let steps = steps.iter().map(|step| step.title()).collect();
        let source = restore.request.file.display().to_string();
        Self {
            source,
            details,
            steps,
            ..Self::of_plan(restore.name.clone(), &restore.data.path, notes, checks)
        }
    }

    pub(super) fn of_plan(
        member: String,
        data_dir: &Path,
        notes: Vec<String>,
        checks: &RestoreChecks,
    ) -> Self {
        Self {
            member,
            data_dir: data_dir.display().to_string(),
            copies: checks.copies.clone(),
            notes,
            checks: checks
                .all
                .iter()
                .cloned()
                .update(|c| c.line = printable(&c.line.to_string()).into_owned().into())
                .collect(),
            ..Self::default()
        }
    }

    /// Adds the ids, the commands for the other members, and the next steps.
    pub fn set_done(&mut self, restore: &MemberRestore) {
        let id = restore.id.to_string();
        let others = restore.members.iter().map(|(name, _)| name).filter(|name| **name != restore.name);
        self.other_members = others
            .map(|name| RestoreCommand {
                member: name.clone(),
                command: format!("etcdtop {}", restore.arguments_for(name)),
            })
            .collect();
        let flags = &connection_after(restore);
        let moves_pods = restore.request.moves_pods;
        if restore.wal_setting == WalSetting::Unknown && restore.request.wal_dir.is_none() {
            self.next.push(
                "If etcd runs with --wal-dir, move the old *.wal files out of that directory, and those of \
                 member/wal into it."
                    .into(),
            );
        }
        let start = restore.installation().stopped().start_advice();
        let start = if moves_pods { String::new() } else { format!("Now {start}. ") };
        let when = if restore.members.len() > 1 { "When all members run," } else { "Then" };
        // diagnose finds the member of this host by its peer URL, and each host has the same loopback URLs.
        let is_loopback =
            restore.peer_urls.split(',').all(|url| Endpoint::parse(url).is_ok_and(|url| url.is_loopback()));
        let (check, proof) = if is_loopback {
            ("status", format!("id {}", restore.cluster_id()))
        } else {
            ("diagnose", format!("{} runs with the restored data", restore.name))
        };
        self.next.push(format!("{start}{when} this must say \"{proof}\":"));
        self.next.push(format!("  {}", flags.etcdtop(check)));
        for (text, command) in restore.state.steps(flags) {
            self.next.push(text.into());
            self.next.push(format!("  {command}"));
        }
        if let Some(advice) = advise_on_kubernetes(restore) {
            self.next.push(advice.into());
        }
        if let Some(survivor) = &restore.request.survivor {
            self.next.extend(survivor.next_steps(flags));
        }
        let wal = restore.wal_dir.as_ref().map(|wal| format!(" and {}/restore-{id}", wal.display()));
        let directory = restore.data.restore_directory(&id);
        self.next.push(format!("Old data: {}{}.", directory.display(), wal.unwrap_or_default()));
        self.cluster_id = Some(restore.cluster_id());
        self.restore_id = Some(id);
        self.revision = Some(restore.revision());
    }
}

/// Without an endpoint, etcdtop finds the containers of Docker, but not those of Podman.
fn connection_after(restore: &MemberRestore) -> ConnectionFlags {
    let given = &restore.request.connection;
    if restore.installation().kind == InstallationKind::Podman
        && given.etcdtop.is_empty()
        && let Some(endpoint) = container_endpoint(&HostFiles::this(), &restore.data.path)
        && !endpoint.is_default_client_url()
    {
        return ConnectionFlags { is_sudo: given.is_sudo, ..ConnectionFlags::of_endpoints(endpoint.raw()) };
    }
    given.clone()
}

/// Returns the restarts that clear the caches of Kubernetes, except those that the restore has done itself.
fn advise_on_kubernetes(restore: &MemberRestore) -> Option<&'static str> {
    if restore.request.moves_pods {
        return Some("Then restart every kubelet.");
    }
    if restore.platform == Platform::Other {
        return None;
    }
    if restore.moved_manifest.is_some() {
        return Some("Then restart API server, controller-manager, scheduler and every kubelet.");
    }
    Some("Only then start the API servers. Restart controller-manager, scheduler and every kubelet.")
}
