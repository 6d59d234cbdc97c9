//! The causes that lie in the data of the member. `diagnose::repair` chooses the repair.
//!
//! **An interrupted restore** is resumed, unless a new cluster would now be unsafe: then the user gets the
//! objection and its step. If the old cluster is back, or other data has replaced the restored data, the
//! restore is obsolete. The user then puts back the manifests that it has moved, if there are any.
//!
//! **Wrong data** means that the member must not start as it is: its data is missing, belongs elsewhere, or
//! another cluster has taken the place of its own. etcd often exits with an error that asks for new data too.
//! That error is reported instead, because it quotes the log, unless it would mislead.
//!
//! Example: the disk of the data directory is not mounted, and etcd logs "member has already been
//! bootstrapped". That error asks for new data, but the old data can be saved. So the cause is the mount.

use super::cause::LocalCause;
use crate::advice::causes::member_list_advice;
use crate::advice::change::{Change, harmless};
use crate::advice::installation::{Procedure, Repairs};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::repair::{
    ClusterRequest, Objection, ObjectionKind, Repair, RepairChoice, advise, advise_on_uncompared_member,
    advise_revert, check_new_cluster, choose_repair, describe_cause, repair_evidence,
};
use crate::diagnose::rules::data::split;
use crate::diagnose::rules::local::start_advice::{ask_other_hosts, diagnose_again};
use crate::model::host::local_etcd::{InterruptedRestore, LocalEtcd};
use crate::model::host::repair::{DataOrigin, OwnSetup, RepairEvidence};
use crate::model::log::Cause;
use crate::model::text::quoted_path;
use crate::model::{ClusterEvidence, Revision, sentence};

const WITHOUT_QUORUM: &str = "the other members have no quorum";

/// The repair for the member of this host, and the evidence for it.
pub(super) struct LocalRepair {
    pub(super) evidence: RepairEvidence,
    pub(super) choice: RepairChoice,
}

impl LocalRepair {
    /// Returns `None` if this host has no evidence for a repair, as for files that the user has named.
    pub(super) fn choose(evidence: &ClusterEvidence) -> Option<Self> {
        let facts = repair_evidence(evidence)?;
        let choice = choose_repair(&facts);
        Some(Self { evidence: facts, choice })
    }

    pub(super) fn advice(&self) -> NextStep {
        advise(&self.evidence, &self.choice)
    }

    /// Returns whether a start would fail, or would make an empty cluster.
    pub(super) fn needs_data(&self) -> bool {
        if matches!(self.choice.repair, Repair::Start) {
            return false;
        }
        // Only a member that has started empty has good data, no peers, and another repair than a start.
        let has_listed_peer = self.evidence.peers.iter().any(|peer| peer.is_listed);
        !has_listed_peer || !self.evidence.own.data.may_start()
    }

    /// Returns whether an exit error that asks for new data would hide the real problem.
    fn is_hidden_by(&self, error: Cause) -> bool {
        // The right data still exists, for example on a disk that is not mounted.
        if self.choice.repair.has_data_to_save() {
            return true;
        }
        // The data directory is that of another member.
        if matches!(self.evidence.own.origin, DataOrigin::CopyOf(_)) {
            return true;
        }
        // The member list differs because the member is not in it.
        error == Cause::MemberListDiffers && matches!(self.choice.repair, Repair::Join(_))
    }
}

pub(super) fn interrupted_restore(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let restore = etcd.restores.interrupted.as_ref()?;
    let Some(arguments) = &restore.arguments else {
        // Other data has replaced the restored data.
        return obsolete_restore(restore);
    };
    let text = "is not fully restored: its restore was interrupted";
    let Some(objection) = find_objection(evidence, etcd, restore) else {
        let resume = Change::new("resume the restore").by_offline(arguments.to_string());
        return Some(LocalCause::new(text, resume.measured()));
    };
    if objection.kind == ObjectionKind::ClusterIsBack
        && let Some(cause) = obsolete_restore(restore)
    {
        return Some(cause);
    }
    Some(LocalCause::new(sentence!("{text}, and {}", objection.reason), objection.next))
}

/// Returns `None` if there is nothing to undo.
fn obsolete_restore(restore: &InterruptedRestore) -> Option<LocalCause> {
    let command = restore.undo_command.as_ref()?;
    Some(LocalCause::new(
        "and its control plane were stopped by a restore, which is no longer needed",
        Change::new("put the manifests back").by_shell(command).measured(),
    ))
}

/// Returns the first reason that would block the restore if the user resumed it now.
fn find_objection(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    restore: &InterruptedRestore,
) -> Option<Objection> {
    let facts = repair_evidence(evidence)?;
    let members: Vec<_> = restore.other_members.iter().map(|name| (name.clone(), Vec::new())).collect();
    let request = ClusterRequest {
        is_recovery: restore.is_recovery,
        revision: Revision(i64::MAX),
        name: etcd.name.raw(),
        members: &members,
        former_names: &[],
    };
    check_new_cluster(&facts, &request).into_iter().find(|objection| objection.kind.is_blocking())
}

pub(super) fn wrong_data(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    // A member of this cluster runs in a new cluster. The rules about lost data report that.
    if split::is_left_behind(evidence) {
        return None;
    }
    let repair = LocalRepair::choose(evidence)?;
    // The finding for the exit error has the same step, and quotes the log.
    if let Some(error) = known_exit_error(etcd)
        && error.row().remedy.needs_new_data()
        && !repair.is_hidden_by(error)
    {
        return None;
    }
    let text = describe_cause(&repair.evidence, &repair.choice.repair)?;
    Some(LocalCause::new(text, repair.advice()))
}

fn known_exit_error(etcd: &LocalEtcd) -> Option<Cause> {
    etcd.log.as_ref()?.exit_error.as_ref()?.known
}

/// Returns the steps for a member whose data is damaged or lost.
pub(super) fn advise_on_lost_data(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> NextStep {
    let error = etcd.log.as_ref().and_then(|log| log.exit_error.as_ref());
    let look = error.map_or_default(|error| error.look(&etcd.installation));
    match (LocalRepair::choose(evidence), known_exit_error(etcd)) {
        // The files do not show which member has the wrong data.
        (Some(repair), Some(Cause::DataDiffers)) => look.then(repair.advice()),
        (Some(repair), _) => repair.advice(),
        (None, Some(Cause::MemberListDiffers)) => member_list_advice(&etcd.installation),
        (None, _) => look.then(advise_without_comparison(evidence, etcd)),
    }
}

/// etcdtop could not compare the data with other copies. So each step that can lose data has a condition.
#[expect(clippy::disallowed_methods, reason = "the data stays, and diagnose::repair gives the next step")]
fn advise_without_comparison(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> NextStep {
    let installation = &etcd.installation;
    let help = match installation.manual(Procedure::Replace) {
        Some(manual) => Means::Link(manual.url),
        None => Means::Shell("etcdtop member replace --help".into()),
    };
    let replace =
        Change::new("replace it there").by(help).only_if("if the other members have a quorum and your keys");
    if installation.row().repairs != Repairs::Etcdtop {
        let new_cluster =
            installation.new_cluster_step("if they have no quorum", "the host with the newest data");
        return replace.then(new_cluster);
    }

    let stop = installation.stop_advice();
    let is_cluster_intact = evidence.outage().is_none() && evidence.alarming_change().is_none();
    if is_cluster_intact
        && let Some(m) = evidence.row_of(etcd)
        && m.listed
    {
        return advise_on_uncompared_member(evidence, m).after(stop.measured());
    }

    // The data is inside a container, where etcdtop cannot read it.
    if let Some(move_to_volume) = installation.volume_advice() {
        if let Some(next) = ask_other_hosts(evidence, etcd) {
            return next;
        }
        return Change::new("do the next steps for each member: etcdtop can compare only data in volumes")
            .then(move_to_volume)
            .continue_only_if(WITHOUT_QUORUM)
            .then(diagnose_again());
    }

    // Only the newest transaction of the db is damaged.
    if let Some(previous) = etcd.storage.report.as_ref().and_then(|report| report.previous_db) {
        let setup = OwnSetup {
            data_dir: etcd.storage.data_dir.clone(),
            installation: installation.clone(),
            ..OwnSetup::default()
        };
        return replace.then(Change::from(advise_revert(&setup, previous)).continue_only_if(WITHOUT_QUORUM));
    }

    let compare = harmless!("keep its data, and compare it with the other copies beside it");
    let compare = match etcd.storage.data_dir.as_deref() {
        Some(path) => {
            compare.by_offline(format!("recover quorum --dry-run --data-dir={}", quoted_path(path)))
        }
        None => compare.by_shell("etcdtop recover quorum --dry-run").on("its host"),
    };
    replace.then(stop.continue_only_if(WITHOUT_QUORUM)).then(compare)
}
