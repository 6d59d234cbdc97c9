//! The preflight checks of a restore, and their order. A recovery is a restore from the member's own db.
//!
//! The checks of this file block a restore if:
//! - the file is damaged, or a distribution of Kubernetes manages the data directory;
//! - a peer URL is not valid, or is listed twice;
//! - `--restore-id` is missing, and this is not the first member by name, or this restore has finished;
//! - an earlier run has restored this host under another name, or its data has been replaced since;
//! - no etcdutl of the right release is found.
//!
//! A run that continues an earlier one skips the checks of the steps that are done.
//!
//! Example: the user restores m1, m2 and m3, and starts on m2. That is blocked: the restore of m1 comes
//! first, and prints the `--restore-id` for the others.

use itertools::Itertools;

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use super::wal_writes::WalWrites;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::host::data::restore::RestoreStage;
use crate::model::text::quoted_path;
use crate::snapshot::{Damage, IntegrityCheck, SnapshotMetadata};

impl RestoreChecks {
    /// Changes nothing.
    pub(super) async fn new(restore: &MemberRestore) -> Self {
        let is_recovery = restore.request.is_recovery();
        let mut checks = Self::default();
        if !is_recovery {
            checks.check_snapshot(restore);
        }
        checks.check_peer_urls(restore);
        checks.check_id(restore);
        if restore.stage < RestoreStage::Finished || restore.request.pods.has_stopped_pods() {
            checks.check_cluster(restore).await;
        }
        // A member with a damaged db needs no recovery if the others have a quorum, so that refusal comes
        // first.
        if is_recovery {
            checks.check_snapshot(restore);
        }
        checks.check_static_pods(restore);
        if restore.stage == RestoreStage::NotPrepared || matches!(restore.wal_writes, WalWrites::Pending(..))
        {
            checks.check_etcdutl(restore);
        }
        if restore.stage < RestoreStage::Replaced {
            checks.check_etcd_is_stopped(restore);
            checks.check_data_dir(restore);
            checks.check_wal_dir(restore);
            if !is_recovery {
                checks.check_same_cluster(restore);
            }
        }
        checks.check_write_access(restore);
        if restore.stage == RestoreStage::NotPrepared {
            checks.check_space(restore, &restore.data.path, restore.snapshot.size());
        }
        checks.check_wal_writes(restore);
        checks.check_v2_loss(restore);
        checks.check_uncommitted_deletes(restore);
        checks
    }

    fn check_snapshot(&mut self, restore: &MemberRestore) {
        let file = &restore.file;
        let is_recovery = restore.request.is_recovery();
        if let Err(reason) = restore.data.path_rule().check(&restore.request.file) {
            self.warn(format!("{reason}: that user can choose the data that you restore"));
        }
        let source = if is_recovery { "db" } else { "snapshot" };
        match &restore.damage {
            Some(damage) => {
                self.block(format!("the {source} is not valid: {damage}"), advise_on_damage(restore, damage));
            }
            None => self.pass(format!("the {source} is verified")),
        }
        if restore.platform.manager_of(&restore.data.path).is_some() {
            self.block(
                "a distribution of Kubernetes manages this data directory",
                harmless!("use --installation KIND to get the manual of that distribution"),
            );
        }
        self.check_metadata(file, restore.metadata.as_ref());
        for line in restore.state.warnings(restore.source()) {
            self.warn(line);
        }
        if !is_recovery && file.starts_with(restore.data.member()) {
            self.block(
                "the file is part of the data that is replaced",
                Change::new("restore a copy of it").measured(),
            );
        }
    }

    /// etcdutl has these rules (`types.NewURLs` and `VerifyBootstrap`).
    fn check_peer_urls(&mut self, restore: &MemberRestore) {
        let urls = restore.members.iter().flat_map(|(_, urls)| urls);
        if let Some(url) = urls.clone().find(|url| !is_peer_url(url)) {
            let next = if url.contains("://***@") {
                Change::new("replace *** with the user and the password of that URL").measured()
            } else {
                Change::new("write it in --initial-cluster like https://10.0.0.1:2380").measured()
            };
            self.block(format!("{url} is not a peer URL"), next);
        } else if let Some(url) = urls.duplicates().next() {
            self.block(
                format!("{url} is listed twice"),
                Change::new("give each member its own peer URL in --initial-cluster").measured(),
            );
        }
    }

    fn check_id(&mut self, restore: &MemberRestore) {
        if restore.request.restore_id.is_some() {
            if let Some(later) = find_later_restore(restore) {
                let reason = format!("the later restore {later} has replaced the data");
                return self.block(reason, advise_new_restore(restore));
            }
        } else {
            if !restore.is_first_member() {
                const REASON: &str = "all members need the same --restore-id";
                let next = advise_first_member(restore);
                // For another directory, these steps need no stop.
                if restore.untouched_member.is_some() {
                    return self.block(REASON, next);
                }
                return self.block_until_stopped(REASON, next);
            }
            if restore.stage == RestoreStage::Finished {
                let reason =
                    format!("this snapshot was already restored here, with --restore-id={}", restore.id);
                return self.block(reason, advise_new_restore(restore));
            }
        }
        if restore.stage >= RestoreStage::Prepared {
            self.check_earlier_run(restore);
        }
    }

    /// Checks that the data of an earlier run still exists, and is for this member.
    fn check_earlier_run(&mut self, restore: &MemberRestore) {
        let again = advise_new_restore(restore);
        let Some(name) = restore.data.restored_name(&restore.id.to_string()) else {
            return self.block(
                "the restored data is no longer in place",
                Change::new("replace this member").only_if("if the restored cluster works").then(again),
            );
        };
        if name != restore.name {
            self.block(
                format!("this host was restored as {name}, not as {}", restore.name),
                harmless!("check --name and --data-dir").then(again),
            );
        }
    }

    fn check_etcdutl(&mut self, restore: &MemberRestore) {
        let needed = restore.oldest_etcdutl(restore.bump().is_some());
        match &restore.etcdutl {
            Ok(found) => self.pass(format!("etcdutl is {}", found.label)),
            Err(reasons) => {
                let mut lines = vec![format!(
                    "etcdutl {needed} or a later patch release must write the new data, and none was found"
                )];
                lines.extend(reasons.iter().map(ToString::to_string));
                if restore.release.is_none() {
                    lines.push("It also works for etcd 3.4".into());
                }
                let mut next =
                    Change::new("take etcdutl from the release archive of etcd, and use --etcdutl");
                if restore.members.len() > 1 {
                    next = next.on("each host");
                }
                self.block(lines.join(". "), next.measured());
            }
        }
    }
}

fn advise_on_damage(restore: &MemberRestore, damage: &Damage) -> NextStep {
    if restore.request.is_recovery() {
        return harmless!("find the repair that loses least").by_shell("etcdtop diagnose");
    }
    if damage.check == IntegrityCheck::Metadata {
        return Change::new(format!(
            "move {} away, and name the members with --initial-cluster",
            SnapshotMetadata::path_of(&restore.request.file).display()
        ))
        .only_if("if the snapshot is the right one");
    }
    let directory = restore.file.parent().unwrap_or(&restore.file);
    harmless!("find another snapshot").by_shell(format!("etcdtop snapshot list {}", quoted_path(directory)))
}

fn advise_first_member(restore: &MemberRestore) -> NextStep {
    let (first, _) = &restore.members[0];
    let without = Change::new("restore the cluster without it")
        .by_shell(restore.command_without_first_member())
        .only_if(format!("if the host of {first} is lost"));
    Change::new(format!("restore {first} first, which prints the command for this host"))
        .measured()
        .then(without)
        .then(restore.advice_for_inspection())
}

fn advise_new_restore(restore: &MemberRestore) -> NextStep {
    Change::new(format!("use --restore-id={} on all hosts", restore.new_id))
        .only_if("to restore the whole cluster again")
}

/// etcdutl has this rule (`types.NewURLs`). A printed command has `***` in the place of credentials.
fn is_peer_url(url: &str) -> bool {
    match url.split_once("://") {
        Some(("http" | "https", address)) => is_host_and_port(address),
        Some(("unix" | "unixs", _)) => true,
        _ => false,
    }
}

fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    !host.contains(['/', ' ']) && !host.starts_with("***@") && port.parse::<u16>().is_ok()
}

/// Returns the id of a later restore that has replaced the data.
fn find_later_restore(restore: &MemberRestore) -> Option<String> {
    let MemberRestore { data, id, .. } = restore;
    data.restore_ids().find(|other| *other > id.to_string() && data.stage(other) >= RestoreStage::Replaced)
}
