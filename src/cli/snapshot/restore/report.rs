//! The steps of a restore, and its plan and result as text and JSON.

use itertools::Itertools;
use serde::Serialize;

use super::static_pods::API_SERVER;
use super::target::MemberRestore;
use crate::cli::exit::Exit;
use crate::cli::headless::format_checks;
use crate::cli::output::format_revision;
use crate::model::Revision;
use crate::model::text::{printable, shell_quoted, wrap};
use crate::model::units::thousands;
use crate::ops::plan::PreflightCheck;
use crate::snapshot::data_folder::RestoreStage;
use crate::snapshot::{Platform, RestoreCommand};

const WIDTH: u16 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreAction {
    Prepare,
    StopPods,
    Replace,
    StartEtcd,
    StartOtherPods,
}

impl RestoreAction {
    /// The steps that an earlier run has not finished. etcdutl runs first: if it fails, nothing has been stopped.
    pub(super) fn remaining(restore: &MemberRestore<'_>) -> Vec<Self> {
        let (replaces, moves_pods) = (restore.stage < RestoreStage::Replaced, restore.args.static_pods);
        let starts =
            moves_pods && (restore.stage < RestoreStage::Finished || restore.pods.has_stopped_pods());
        let steps = [
            (Self::Prepare, restore.stage == RestoreStage::NotPrepared),
            (Self::StopPods, replaces && moves_pods),
            (Self::Replace, replaces),
            (Self::StartEtcd, starts),
            (Self::StartOtherPods, starts),
        ];
        steps.into_iter().filter_map(|(step, is_needed)| is_needed.then_some(step)).collect()
    }

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Prepare => "restore the snapshot next to the old data",
            Self::StopPods => "stop scheduler, controller-manager, API server and etcd",
            Self::Replace => "move the old data aside, and the new data into its place",
            Self::StartEtcd => "start etcd, and wait until it opens the new data",
            Self::StartOtherPods => "start API server, controller-manager and scheduler",
        }
    }
}

#[derive(Serialize)]
pub(super) struct RestoreReport {
    member: String,
    data_dir: String,
    notes: Vec<String>,
    steps: Vec<&'static str>,
    checks: Vec<PreflightCheck>,
    pub(super) steps_done: usize,
    pub(super) exit: Exit,
    pub(super) reason: Option<String>,
    /// This field and the next ones are empty until the restore is done, because the id of a dry run must not be used.
    restore_id: Option<String>,
    revision: Option<Revision>,
    other_members: Vec<RestoreCommand>,
    next: Vec<String>,
}

impl RestoreReport {
    pub(super) fn new(
        restore: &MemberRestore<'_>,
        steps: &[RestoreAction],
        checks: &[PreflightCheck],
    ) -> Self {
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
        let flags = restore.etcdutl_flags().iter().map(|flag| shell_quoted(flag)).join(" ");
        notes.push(format!("etcdutl snapshot restore gets these flags: {flags}"));
        if restore.platform == Platform::Kubernetes {
            let manifest = restore.pods.read(API_SERVER).ok().flatten();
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
            exit: Exit::Done,
            reason: None,
            restore_id: None,
            revision: None,
            other_members: Vec::new(),
            next: Vec::new(),
        }
    }

    pub(super) fn set_done(&mut self, restore: &MemberRestore<'_>) {
        let id = restore.id.to_string();
        let command =
            |name: &String| RestoreCommand { member: Some(name.clone()), command: restore.command_for(name) };
        self.other_members =
            restore.names.iter().filter(|name| **name != restore.name).map(command).collect();
        let check = format!(
            "When all members run, etcdtop status must show revision {} or a little more.",
            format_revision(restore.revision())
        );
        self.next = if restore.args.static_pods {
            vec![check, "Then restart every kubelet.".into()]
        } else {
            let clients = match restore.platform {
                Platform::Other => "Only then start the clients.",
                _ => {
                    "Only then start the API servers. Restart controller-manager, scheduler and every kubelet."
                }
            };
            vec![
                "If etcd runs with --wal-dir, move the old *.wal files out of that folder, and those of member/wal into it.".into(),
                "Start etcd on every restored host. Do not change its configuration.".into(),
                check,
                clients.into(),
            ]
        };
        let folder = restore.data.restore_folder(&id);
        self.next
            .push(format!("Any old data is in {}. Delete that folder when you are sure.", folder.display()));
        (self.restore_id, self.revision) = (Some(id), Some(restore.revision()));
    }

    pub(super) fn format_plan(&self) -> String {
        let mut out = format!("Restore {} into {}\n", printable(&self.member), printable(&self.data_dir));
        for line in self.notes.iter().flat_map(|note| wrap(&printable(note), WIDTH - 2)) {
            out += &format!("  {line}\n");
        }
        for (number, title) in (1..).zip(&self.steps) {
            out += &format!("{number:>7}  {title}\n");
        }
        out + &format_checks(&self.checks, WIDTH)
    }

    pub(super) fn format_result(&self) -> String {
        let state =
            if self.steps.is_empty() { "was already restored: nothing was changed" } else { "is restored" };
        let mut out = format!("{} {state}.\n", printable(&self.member));
        for other in &self.other_members {
            let name = printable(other.member.as_deref().unwrap_or_default());
            out += &format!(
                "If {name} is not restored yet, copy the snapshot there and run:\n  {}\n",
                other.command
            );
        }
        self.next.iter().fold(out, |out, line| out + &printable(line) + "\n")
    }
}
