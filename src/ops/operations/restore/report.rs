//! The plan and the result of a restore, as data.

use std::path::Path;

use itertools::Itertools;
use serde::{Serialize, Serializer};

use super::check_list::RestoreChecks;
use super::plan::RestoreAction;
use super::target::MemberRestore;
use super::wal_writes::{WalWrites, count_entries};
use crate::advice::copy_table::CopyRow;
use crate::advice::next_step::NextStep;
use crate::host::static_pods::API_SERVER;
use crate::model::keys::revisions::format_revision;
use crate::model::text::{printable, shell_quoted};
use crate::model::units::quantity;
use crate::model::{ClusterId, ConnectionFlags, Revision, Sentence};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::{PreflightCheck, serialize_checks};
use crate::snapshot::Platform;

/// What the user must know before a restore. JSON has all of it as one list of lines.
#[derive(Default)]
pub struct RestoreNotes {
    /// What is lost, and where the old data goes.
    pub loss: Vec<String>,
    pub remarks: Vec<String>,
    /// Repairs that may lose less.
    pub repairs: Vec<Refusal>,
}

impl Serialize for RestoreNotes {
    fn serialize<S: Serializer>(&self, target: S) -> Result<S::Ok, S::Error> {
        let mut lines = [self.loss.as_slice(), &self.remarks].concat();
        for repair in &self.repairs {
            lines.push(repair.first_line().to_string());
            lines.extend(repair.step_rows().iter().map(ToString::to_string));
        }
        lines.serialize(target)
    }
}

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
    /// Whether it is the plan of `recover quorum`.
    #[serde(skip)]
    pub is_recovery: bool,
    pub copies: Vec<CopyRow>,
    pub notes: RestoreNotes,
    /// The text shows these lines only with `--explain`.
    pub details: Vec<String>,
    pub steps: Vec<&'static str>,
    /// The steps for the user, if etcd runs in a `StatefulSet`.
    pub guide: Vec<String>,
    #[serde(serialize_with = "serialize_checks")]
    pub checks: Vec<PreflightCheck>,
    pub steps_done: usize,
    wal_entries_replayed: Option<u64>,
    wal_entries_lost: Option<u64>,
    wal_entries_skipped: Option<u64>,
    v2_keys_lost: Option<u64>,
    /// Empty until the restore is done, like the next fields, because the id of a dry run must not be used.
    restore_id: Option<String>,
    pub revision: Option<Revision>,
    pub cluster_id: Option<ClusterId>,
    pub other_members: Vec<RestoreCommand>,
    /// The steps before `next`, with the commands of `other_members`.
    #[serde(skip)]
    pub on_other_hosts: NextStep,
    #[serde(serialize_with = "serialize_steps")]
    pub next: NextStep,
    /// The steps with which the plan ends.
    #[serde(skip)]
    pub by_hand: NextStep,
    /// The directories with the data that the restore has replaced.
    pub old_data: Option<String>,
    #[serde(skip)]
    replaces_data: bool,
    /// Whether etcd uses another directory.
    #[serde(skip)]
    is_copy: bool,
    #[serde(skip)]
    left_out: Sentence,
}

/// A command has a line of its own, which starts with two spaces.
fn serialize_steps<S: Serializer>(next: &NextStep, target: S) -> Result<S::Ok, S::Error> {
    let mut lines = Vec::new();
    for step in next.steps() {
        let sentence = step.sentence().capitalized();
        match step.command(&ConnectionFlags::unknown()) {
            Some(command) => lines.extend([format!("{sentence}:"), format!("  {command}")]),
            None => lines.push(format!("{sentence}.")),
        }
    }
    lines.serialize(target)
}

fn describe_loss(kept: &str, wal: &WalWrites) -> String {
    match wal {
        WalWrites::None => format!("Kept: {kept}. Lost: all later writes."),
        WalWrites::Pending(_, entries) => {
            format!("Kept: {kept}, and {}. Lost: all later writes.", count_entries(*entries))
        }
        // The other members can have given the later revisions to other writes.
        WalWrites::Replayed(replayed) if replayed.committed_revision < replayed.revision => format!(
            "Kept: revision {}, and {} of the WAL that may not be committed. Lost: all other later writes.",
            format_revision(replayed.committed_revision),
            quantity(replayed.revision.0.abs_diff(replayed.committed_revision.0), "later write")
        ),
        WalWrites::Replayed(_) => format!("Kept: {kept}, from the db and its WAL. Lost: all later writes."),
        WalWrites::Lost(loss) => format!("Kept: {kept}. Lost: {}, and all later writes.", loss.describe()),
    }
}

/// Says with which revision and history etcd starts.
/// `can_keep` says whether `--bump-revision 0` is possible.
pub(super) fn describe_start(revision: Revision, is_raised: bool, can_keep: bool) -> String {
    let start = format!("etcd starts at revision {}", format_revision(revision));
    if !is_raised {
        return format!("{start}, with its history. You must restart all clients that watch keys.");
    }
    let other_way = if can_keep { ", unless you add --bump-revision=0" } else { "" };
    format!("{start}, without history{other_way}.")
}

impl RestoreReport {
    /// Describes the plan, with no step done.
    pub fn new(restore: &MemberRestore, steps: &[RestoreAction], checks: &RestoreChecks) -> Self {
        let revision = format_revision(restore.status.revision);
        let keys = quantity(restore.status.total_key, "key");
        let survivor = restore.request.survivor.as_ref();
        let mut loss = match &restore.untouched_member {
            Some(member) => vec![
                format!("Kept: revision {revision} with {keys}. Lost if you use it: all later writes."),
                format!("etcd keeps its data in {}.", member.data.path.display()),
            ],
            None => vec![describe_loss(&format!("revision {revision} with {keys}"), &restore.wal_writes)],
        };
        loss.extend(restore.describe_uncommitted());
        loss.extend(restore.describe_v2_loss());
        let is_raised = restore.bump().is_some();
        loss.push(describe_start(restore.revision(), is_raised, restore.can_keep_revision()));
        let replaces_data = restore.untouched_member.is_none() || restore.data.database().exists();
        if replaces_data {
            let directory = restore.data.restore_directory("ID");
            loss.push(format!("Any old data stays in {}.", directory.display()));
        }
        let mut notes = Vec::new();
        if survivor.is_none() {
            let names = restore.members.iter().map(|(name, _)| name).join(", ");
            notes.push(format!("New cluster: {names}."));
        }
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
            notes.push(format!("The revision rises by {bump}, which covers --bump-revision."));
        }
        if !is_raised && !restore.request.keeps_revision && restore.request.restore_id.is_none() {
            notes.push("Only etcdutl 3.5.10 or later could raise the revision.".into());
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
        let notes = RestoreNotes { loss, remarks: notes, repairs: Vec::new() };
        let (wal_entries_replayed, wal_entries_lost, wal_entries_skipped) = match &restore.wal_writes {
            WalWrites::None if survivor.is_some_and(|s| !s.is_resumed) => (Some(0), Some(0), Some(0)),
            WalWrites::None | WalWrites::Pending(..) => (None, None, None),
            WalWrites::Replayed(replayed) => (Some(replayed.entries), Some(0), Some(replayed.skipped)),
            WalWrites::Lost(loss) => (Some(0), loss.entries, Some(0)),
        };
        Self {
            source,
            is_recovery: restore.request.is_recovery(),
            wal_entries_replayed,
            wal_entries_lost,
            wal_entries_skipped,
            v2_keys_lost: restore.v2_keys.as_ref().map(|keys| keys.count),
            details,
            steps,
            by_hand: restore.steps_to_use_copy(),
            replaces_data,
            is_copy: restore.untouched_member.is_some(),
            ..Self::of_plan(restore.name.clone(), &restore.data.path, notes, checks)
        }
    }

    pub(super) fn of_plan(
        member: String,
        data_dir: &Path,
        notes: RestoreNotes,
        checks: &RestoreChecks,
    ) -> Self {
        Self {
            member,
            data_dir: data_dir.display().to_string(),
            copies: checks.copies.clone(),
            notes,
            left_out: checks.old_cluster.left_out.clone(),
            checks: checks
                .all
                .iter()
                .cloned()
                .update(|c| c.line = printable(&c.line.to_string()).into_owned().into())
                .collect(),
            ..Self::default()
        }
    }

    /// Returns what a restore that is done has changed.
    pub fn describe_result(&self) -> String {
        let Self { member, data_dir, .. } = self;
        if self.steps.is_empty() {
            format!("{member} was already restored: nothing was changed")
        } else if self.is_copy {
            format!("{member} is restored into {data_dir}, which etcd does not use yet")
        } else {
            format!("{member} is restored")
        }
    }

    /// Adds the ids, the commands for the other members, and the next steps.
    pub fn set_done(&mut self, restore: &MemberRestore) {
        let id = restore.id.to_string();
        let commands = restore.other_names().map(|name| (name.clone(), restore.command_for(name)));
        self.other_members = commands.map(|(member, command)| RestoreCommand { member, command }).collect();
        self.on_other_hosts = restore.restore_others();
        self.next = restore.steps_after(&self.left_out);
        if self.replaces_data {
            let wal = restore.wal_dir.as_ref().map(|wal| format!(" and {}/restore-{id}", wal.display()));
            let directory = restore.data.restore_directory(&id);
            self.old_data = Some(format!("{}{}", directory.display(), wal.unwrap_or_default()));
        }
        self.cluster_id = Some(restore.cluster_id());
        self.restore_id = Some(id);
        self.revision = Some(restore.revision());
    }
}
