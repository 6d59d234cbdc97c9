//! The texts of a restore: its plan and its result.

use itertools::Itertools;
use serde::Serialize;

use super::execution::RestoreAction;
use super::survivor::Survivor;
use super::target::MemberRestore;
use super::wal::WalSetting;
use crate::host::static_pods::API_SERVER;
use crate::model::Revision;
use crate::model::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::units::thousands;
use crate::ops::lock;
use crate::ops::plan::PreflightCheck;
use crate::snapshot::{Platform, RestoreCommand, proof_command, restored_cluster_id};

#[derive(Serialize)]
pub struct RestoreReport {
    pub member: String,
    pub data_dir: String,
    pub notes: Vec<String>,
    pub steps: Vec<&'static str>,
    pub checks: Vec<PreflightCheck>,
    pub steps_done: usize,
    /// This field and the next ones are empty until the restore is done, because the id of a dry run must not be used.
    restore_id: Option<String>,
    revision: Option<Revision>,
    pub other_members: Vec<RestoreCommand>,
    pub next: Vec<String>,
}

impl RestoreReport {
    pub fn new(restore: &MemberRestore, steps: &[RestoreAction], checks: &[PreflightCheck]) -> Self {
        let (revision, keys) =
            (format_revision(restore.status.revision), thousands(restore.status.total_key));
        let taken = restore.metadata.as_ref().map(|m| m.taken_at.strftime(", taken %F %T UTC").to_string());
        let mut notes = vec![
            format!(
                "{} holds revision {revision} with {keys} keys{}. Later changes are lost.",
                restore.file.display(),
                taken.unwrap_or_default()
            ),
            format!(
                "This makes a new cluster: {}. Restore each of its members. A member that keeps its old data is a separate cluster, and can accept writes until you stop it.",
                restore.initial_cluster
            ),
        ];
        if let Some(survivor) = &restore.request.survivor {
            notes = survivor.notes();
        }
        let flags = restore.etcdutl_flags().iter().map(|flag| shell_quoted(flag)).join(" ");
        notes.push(format!("etcdutl snapshot restore gets these flags: {flags}"));
        if restore.platform == Platform::Kubernetes && restore.request.survivor.is_none() {
            let manifest = restore.request.pods.read(API_SERVER).ok().flatten();
            let config = manifest.and_then(|manifest| manifest.flag("encryption-provider-config"));
            notes.push(format!(
                "The snapshot does not contain these files, and needs those of its own cluster: the CAs and sa.key in /etc/kubernetes/pki, and the EncryptionConfiguration ({}).",
                config.as_deref().unwrap_or("if the API server had one")
            ));
        }
        Self {
            member: restore.name.clone(),
            data_dir: restore.data.path.display().to_string(),
            notes,
            steps: steps.iter().map(|step| step.title()).collect(),
            checks: checks.iter().map(|c| PreflightCheck::new(c.result, printable(&c.line))).collect(),
            steps_done: 0,
            restore_id: None,
            revision: None,
            other_members: Vec::new(),
            next: Vec::new(),
        }
    }

    pub fn set_done(&mut self, restore: &MemberRestore) {
        let id = restore.id.to_string();
        let command =
            |name: &String| RestoreCommand { member: Some(name.clone()), command: restore.command_for(name) };
        let names = restore.members.iter().map(|(name, _)| name);
        self.other_members = names.filter(|name| **name != restore.name).map(command).collect();
        let (flags, moves_pods) = (&restore.request.connection, restore.request.moves_pods);
        if restore.wal_setting == WalSetting::Unknown && restore.request.wal_dir.is_none() {
            self.next.push("If etcd runs with --wal-dir, move the old *.wal files out of that directory, and those of member/wal into it.".into());
        }
        if !moves_pods {
            self.next.push("Start etcd on every restored host. Do not change its configuration.".into());
        }
        let cluster = restored_cluster_id(&restore.members, &restore.token());
        self.next.push(format!(
            "When all members run, check on this host: etcdtop status must show revision {} or a little more, and the cluster id must be {cluster}. Then this command prints \"restored\":",
            format_revision(restore.revision())
        ));
        self.next.push(format!("  {}", proof_command(flags, cluster, restore.revision())));
        for (text, command) in restore.state.steps(flags, Some(flags.etcdctl(&format!("del {}", lock::KEY))))
        {
            self.next.push(text.into());
            self.next.extend(command.map(|command| format!("  {command}")));
        }
        let clients = match restore.platform {
            _ if moves_pods => "Then restart every kubelet.",
            Platform::Other => "Only then start the clients.",
            _ => "Only then start the API servers. Restart controller-manager, scheduler and every kubelet.",
        };
        self.next.push(clients.into());
        self.next.extend(restore.request.survivor.iter().flat_map(Survivor::next_steps));
        let directory = restore.data.restore_directory(&id);
        self.next.push(format!(
            "Any old data is in {}. Delete that directory when you are sure.",
            directory.display()
        ));
        self.next.extend(restore.wal_dir.as_ref().map(|wal| {
            format!("Any old WAL is in {}/restore-{id}. Delete it together with the old data.", wal.display())
        }));
        (self.restore_id, self.revision) = (Some(id), Some(restore.revision()));
    }
}
