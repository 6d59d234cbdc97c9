//! Checks what a removal means for the data and the process of the old member.
//!
//! A member that has never started needs no check. For another member, the plan is blocked if:
//! - it is an unhealthy member of this host, and its disk is not mounted;
//! - it is a voter of this host that is down, and the kubelet would start it again;
//! - it runs as a separate cluster.
//!
//! The plan warns if the member may have writes that the others lack, if its files are valid, or if it could
//! start as an empty cluster.
//!
//! Example: m1 of kubeadm crashes in a loop on this host. Its removal is blocked until the user has moved its
//! manifest away.

use super::checks::has_started;
use crate::advice::change::Change;
use crate::advice::copy_table::{CopyRow, format_copies};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{
    Repair, advise, advise_on_two_clusters, choose_repair, copy_first, list_copies, list_members,
    needs_private_copy, repair_evidence, save_member,
};
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::installation::InstallationKind;
use crate::model::{ClusterEvidence, MemberState, MemberView, Part, sentence};
use crate::ops::plan::PreflightCheck;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::Refusal;

impl PlanBuilder<'_> {
    fn show_copies(&mut self, rows: &[CopyRow]) {
        self.plan.copy_rows.extend(format_copies(rows, true).into_iter().map(Into::into));
    }

    fn warn_of_own_writes(&mut self, m: &MemberView, next: NextStep) {
        let warning = Refusal::new(sentence!("{} may have writes that the others lack", m), next);
        self.plan.checks.push(PreflightCheck::warning(warning));
    }

    /// Compares the removal with the repair that loses least. `m` is on this host, so its data is known.
    fn compare_with_repair(&mut self, m: &MemberView) {
        let evidence = &self.input.evidence;
        let Some(facts) = repair_evidence(evidence) else {
            return;
        };
        let choice = choose_repair(&facts);
        let next = advise(&facts, &choice);
        let is_uncompared = needs_private_copy(&facts, &choice.repair);
        if choice.loses_own_writes || is_uncompared {
            self.show_copies(&list_copies(&facts));
        }
        if matches!(choice.repair, Repair::Mount(_)) {
            self.block(sentence!("the disk of {} is not mounted", m), next);
        } else if is_uncompared {
            self.warn_of_own_writes(m, copy_first(&facts, &choice.repair, NextStep::default()));
        } else if matches!(choice.repair, Repair::Start | Repair::Reconnect(_) | Repair::PutBack(_)) {
            let diagnose = Part::Command(evidence.connection.etcdtop("diagnose"));
            self.warn(sentence!("{} has valid files, and may need no new data. First run {}", m, diagnose));
        } else if choice.loses_own_writes {
            self.warn(sentence!("writes that only {} has are lost", m));
        }
    }

    /// Applies the rule of this file.
    pub(super) fn check_old_member(&mut self, m: &MemberView) {
        if has_started(m) {
            self.check_old_data(m);
            self.check_old_process(m);
        }
    }

    fn check_old_data(&mut self, m: &MemberView) {
        let evidence = &self.input.evidence;
        if local_etcd_of(evidence, m).is_some() && !m.state.is_healthy() {
            self.compare_with_repair(m);
        } else if m.client_urls.is_empty() {
            self.warn(sentence!(
                "{} has never joined this cluster, and may have the data of an earlier one: first {}",
                m,
                evidence.cause_advice(m).to_string()
            ));
        }
        if self.has_different_data(m) && !m.learner {
            self.show_copies(&list_members(evidence));
            self.warn_of_own_writes(m, save_member(m).with_flags(&evidence.connection));
        }
    }

    /// A member without data crashes while the leader talks to it. After its removal it starts as an empty
    /// cluster that accepts writes, if its `--initial-cluster` names only itself. That is so for the first
    /// member of kubeadm.
    fn check_old_process(&mut self, m: &MemberView) {
        let evidence = &self.input.evidence;
        let local = local_etcd_of(evidence, m);
        let stop = advise_stop(evidence, m);
        let is_down_voter = !m.learner
            && matches!(m.state, MemberState::Refused | MemberState::Restarting | MemberState::Starting);
        if is_down_voter && local.is_some_and(|etcd| etcd.installation.is_active_static_pod()) {
            let reason = sentence!(
                "the kubelet starts {} again. After the removal it could start as an empty cluster",
                m
            );
            return self.block(reason, stop);
        }
        if let Some(separate) = m.separate {
            if separate.is_emptied {
                return self.block(sentence!("{} runs as a separate cluster", m), stop);
            }
            let reason = sentence!("{} runs as a separate cluster with writes of its own", m);
            return self.block(reason, advise_on_two_clusters());
        }
        let may_start_empty = evidence.installation_of(m).row().may_start_empty;
        if is_down_voter && may_start_empty && !local.is_some_and(is_stopped_on_purpose) {
            self.warn(format!("first {stop}: it could start as an empty cluster"));
        }
    }
}

/// Returns the etcd of this host, if it is the member `m`.
fn local_etcd_of<'a>(evidence: &'a ClusterEvidence, m: &MemberView) -> Option<&'a LocalEtcd> {
    let etcd = evidence.local_etcd.as_deref()?;
    if evidence.row_of(etcd)?.id == m.id { Some(etcd) } else { None }
}

fn is_stopped_on_purpose(etcd: &LocalEtcd) -> bool {
    let has_logged_stop = etcd.log.as_ref().is_some_and(|log| log.is_stopped);
    !etcd.has_process() && (etcd.installation.is_manifest_moved || has_logged_stop)
}

#[expect(clippy::disallowed_methods, reason = "the user has asked to remove this member")]
fn advise_stop(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    let installation = evidence.installation_of(m);
    if installation.kind == InstallationKind::Unknown {
        return Change::new(sentence!("stop etcd on the host of {}", m)).measured();
    }
    let stop = installation.stop_advice().measured();
    if local_etcd_of(evidence, m).is_some() || !installation.row().can_inspect_host {
        return stop;
    }
    stop.on(sentence!("the host of {}", m))
}
