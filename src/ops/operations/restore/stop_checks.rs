//! Decides whether a plan tells the user to stop etcd. A stop is an outage, so it comes last:
//!
//! 1. If the old cluster works, the restore is refused, and the steps repair single members.
//!    One step leads to the restore of the whole cluster, with its condition. Its command has a `--restore-id`.
//!    With that flag, or if no member must be repaired or stopped by hand, this is only a warning.
//! 2. If another check blocks, the steps that stop etcd are left out. The user corrects the rest while etcd runs.
//! 3. Otherwise these steps are shown.
//!
//! Example: m2 has lost its data, and m1 and m3 work. A restore on m2 is refused, with the steps that replace
//! m2 (1). The same file with `--restore-id` is refused on m1 as long as it is damaged (2).

use itertools::Itertools;

use super::check_list::RestoreChecks;
use super::target::MemberRestore;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{Objection, ObjectionKind, TO_ROLL_BACK};
use crate::host::{EtcdProgram, Etcdutl};
use crate::model::text::quoted_path;
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::{CheckResult, PreflightCheck};
use crate::snapshot::cluster_release;

impl RestoreChecks {
    pub(super) fn check_etcd_is_stopped(&mut self, restore: &MemberRestore) {
        match restore.data.is_in_use() {
            Ok(false) => self.pass("no etcd uses the data directory"),
            Ok(true) if restore.request.moves_pods => self.announce_stop(restore),
            Ok(true) => {
                let process = restore.data.process_id().map_or_default(|pid| format!(" (process {pid})"));
                let next = self.advise_stop(restore);
                self.block_until_stopped(format!("etcd runs on this data directory{process}"), next);
            }
            Err(e) => self.block(
                format!("cannot check whether etcd uses {}: {e}", restore.data.path.display()),
                harmless!("run as root or as the user of etcd"),
            ),
        }
    }

    fn announce_stop(&mut self, restore: &MemberRestore) {
        // The checks of a recovery have ruled out a quorum, and have named the members to stop.
        if restore.request.is_recovery() {
            return self.pass("etcd runs, and will be stopped");
        }
        let mut next = self.old_cluster.stop.clone();
        if !next.steps().is_empty() {
            next = next.then(Change::new("confirm this plan").measured());
        }
        let warning = Refusal::new("etcd runs on this data directory, and will be stopped", next);
        self.postponed.push(PreflightCheck::warning(warning));
    }

    fn advise_stop(&self, restore: &MemberRestore) -> NextStep {
        if !restore.request.is_recovery() && restore.installation().is_active_static_pod() {
            return harmless!("use --static-pods");
        }
        let mut next = NextStep::default();
        let needed = restore.oldest_etcdutl(restore.bump().is_some());
        if let Some(source) = restore.etcdutl.as_ref().ok().and_then(|etcdutl| etcdutl.in_process.as_ref()) {
            let target = Etcdutl::cached_path(&restore.request.cache, needed);
            next = harmless!("copy etcdutl, which etcdtop finds only while etcd runs").by_shell(format!(
                "install -D {} {}",
                quoted_path(source),
                quoted_path(&target)
            ));
        }
        if let Some(source) = &restore.etcd_in_process
            && let Some(release) = cluster_release(&restore.snapshot)
        {
            let target = EtcdProgram::cached_path(&restore.request.cache, release);
            let command = format!("install -D {} {}", quoted_path(source), quoted_path(&target));
            next = next.then(harmless!("copy etcd, which must replay the WAL").by_shell(command));
        }
        if restore.members.len() > 1 {
            let check = harmless!(
                "check that the snapshot and etcdutl {}.{} are there",
                needed.0.to_string(),
                needed.1.to_string()
            );
            next = next.then(check.on(restore.other_names().join(", ")));
        }
        next.then(self.old_cluster.stop.clone()).then(Change::new("run this command again").measured())
    }

    /// Applies the rule of this file. It must follow all other checks.
    pub(super) fn add_postponed(&mut self, restore: &MemberRestore) {
        let is_blocked = self.first(CheckResult::Block).is_some();
        if let Some(quorum) = self.old_cluster.quorum.take() {
            let is_deliberate = restore.request.restore_id.is_some() && !self.old_cluster.has_restored_id;
            if !is_deliberate && self.must_protect(restore, &quorum) {
                self.objection.get_or_insert(ObjectionKind::Block);
                let repair = restore.describe(&quorum);
                let next = repair.next.then(restore.advice_for_inspection());
                return self.block(repair.reason, next.then(advise_rollback(restore, is_blocked)));
            }
            let mut next = NextStep::default();
            if !is_deliberate && !quorum.next.steps().is_empty() {
                next = harmless!("find its repair on its host instead")
                    .by_shell("etcdtop diagnose")
                    .only_if("if only one member is broken");
            }
            self.all.push(PreflightCheck::warning(Refusal::new(quorum.reason, next)));
        }
        if !is_blocked {
            self.all.append(&mut self.postponed);
        }
    }

    /// Returns whether the user may want less than a restore, or would stop a cluster that works.
    fn must_protect(&self, restore: &MemberRestore, quorum: &Objection) -> bool {
        let is_member_broken = quorum.kind == ObjectionKind::ClusterWorks { is_member_broken: true };
        if is_member_broken && restore.untouched_member.is_none() {
            return true;
        }
        self.needs_stop()
    }
}

/// Returns one step, because the steps after it would have no condition.
fn advise_rollback(restore: &MemberRestore, is_blocked: bool) -> NextStep {
    let step = if is_blocked {
        Change::new("correct the other problems, and try again")
    } else if restore.is_first_member() {
        Change::new("start with this command").by_shell(restore.command_with_new_id())
    } else {
        let (first, _) = &restore.members[0];
        Change::new(format!("start the restore on {first}, with --name={first}"))
    };
    step.only_if(TO_ROLL_BACK)
}
