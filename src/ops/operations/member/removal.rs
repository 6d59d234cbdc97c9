//! Checks what a removal means for the data and the process of the old member.

use super::checks::has_started;
use crate::advice::copy_table::{CopyRow, format_copies};
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{
    Repair, advise, advise_on_two_clusters, choose_repair, copy_first, list_copies, list_members,
    needs_private_copy, repair_evidence, save_member,
};
use crate::model::installation::InstallationKind;
use crate::model::{MemberState, MemberView, Part, sentence};
use crate::ops::plan::PreflightCheck;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::Refusal;

impl PlanBuilder<'_> {
    fn show_copies(&mut self, rows: &[CopyRow]) {
        self.plan.consequences.splice(..0, format_copies(rows, true).iter().map(|line| sentence!(" {line}")));
    }

    /// The member that is removed is on this host, so its data is known.
    fn compare_with_repair(&mut self, m: &MemberView) {
        let view = &self.input.view;
        let Some(evidence) = repair_evidence(view) else {
            return;
        };
        let choice = choose_repair(&evidence);
        let next = advise(&evidence, &choice);
        let is_uncompared = needs_private_copy(&evidence, &choice.repair);
        if choice.loses_own_writes || is_uncompared {
            self.show_copies(&list_copies(&evidence));
        }
        match choice.repair {
            Repair::Mount(_) => self.block(sentence!("the disk of {} is not mounted", m), next),
            _ if is_uncompared => {
                let copy = copy_first(&evidence, &choice.repair, NextStep::default());
                let warning = Refusal::new(sentence!("{} may have writes that the others lack", m), copy);
                self.plan.checks.push(PreflightCheck::warning(warning));
            }
            Repair::Start | Repair::Reconnect(_) | Repair::PutBack(_) => {
                let diagnose = view.connection.etcdtop("diagnose");
                self.warn(sentence!(
                    "{} has valid files, and may need no new data. First run {}",
                    m,
                    Part::Command(diagnose)
                ));
            }
            _ if choice.loses_own_writes => self.warn(sentence!("writes that only {} has are lost", m)),
            _ => {}
        }
    }

    /// A member without data crashes while the leader talks to it. After its removal it starts as an empty
    /// cluster that accepts writes, if its `--initial-cluster` names only itself. That is so for the first
    /// member of kubeadm.
    #[expect(clippy::disallowed_methods, reason = "the user has asked to remove this member")]
    pub(super) fn stop_check(&mut self, m: &MemberView) {
        if !has_started(m) {
            return;
        }
        let view = &self.input.view;
        let local =
            view.local_etcd.as_deref().filter(|etcd| view.row_of(etcd).is_some_and(|row| row.id == m.id));
        let is_stopped = local.is_some_and(|etcd| {
            !etcd.has_process()
                && (etcd.installation.is_manifest_moved
                    || etcd.log.as_ref().is_some_and(|log| log.is_stopped))
        });
        let installation = view.installation_of(m);
        let stop = match installation.kind {
            InstallationKind::Unknown => sentence!("stop etcd on the host of {}", m).into(),
            _ if local.is_some() || !installation.row().can_inspect_host => installation.stop_advice(),
            _ => installation.stop_advice().on(sentence!("the host of {}", m)),
        };
        let is_down = !m.learner
            && matches!(m.state, MemberState::Refused | MemberState::Restarting | MemberState::Starting);
        if local.is_some() && !m.state.is_healthy() {
            self.compare_with_repair(m);
        } else if m.client_urls.is_empty() {
            self.warn(sentence!(
                "{} has never joined this cluster, and may have the data of an earlier one: first {}",
                m,
                view.cause_advice(m).to_string()
            ));
        }
        if self.has_different_data(m) && !m.learner {
            self.show_copies(&list_members(view));
            let save = save_member(m).with_flags(&view.connection);
            let warning = Refusal::new(sentence!("{} may have writes that the others lack", m), save);
            self.plan.checks.push(PreflightCheck::warning(warning));
        }
        if is_down && local.is_some_and(|etcd| etcd.installation.is_active_static_pod()) {
            self.block(
                sentence!(
                    "the kubelet starts {} again. After the removal it could start as an empty cluster",
                    m
                ),
                stop,
            );
        } else if m.separate.is_some_and(|other| !other.is_emptied) {
            self.block(
                sentence!("{} runs as a separate cluster with writes of its own", m),
                advise_on_two_clusters(),
            );
        } else if m.separate.is_some() {
            self.block(sentence!("{} runs as a separate cluster", m), stop);
        } else if is_down && !is_stopped && installation.row().may_start_empty {
            self.warn(format!("first {stop}: it could start as an empty cluster"));
        }
    }
}
