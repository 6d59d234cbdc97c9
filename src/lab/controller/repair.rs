//! Lists the faults that the lab has now, and repairs them.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::parts::LabController;
use super::state::{LabMemberState, LabProcessState, LabState};
use crate::lab::actions::MemberSlot;
use crate::lab::clients::fill_data::WAIT_TIMEOUT;
use crate::lab::directories::has_data;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;
use crate::model::{AlarmKind, Order};

impl LabController {
    pub(in crate::lab) fn state(&self) -> LabState {
        let indexes: BTreeSet<_> = self.current_members().into_iter().chain(self.unstarted_index()).collect();
        LabState {
            members: indexes.into_iter().map(|index| self.member_state(index)).collect(),
            has_proxies: self.network.is_some(),
            load: self.load.kind,
            is_quota_lowered: self.original_quota.is_some(),
        }
    }

    fn member_state(&self, index: usize) -> LabMemberState {
        let process = if !self.cluster.is_running(index) {
            if self.unstarted_index() == Some(index) {
                LabProcessState::Unstarted
            } else {
                LabProcessState::Stopped
            }
        } else if self.is_hung(index) {
            LabProcessState::Hung
        } else {
            LabProcessState::Running
        };
        LabMemberState {
            slot: MemberSlot::At(index),
            process,
            is_cut_off: self.network.as_ref().is_some_and(|network| network.is_cut_off(index)),
            has_slow_network: self.network.as_ref().is_some_and(|network| network.is_slow(index)),
            has_slow_disk: self.has_slow_disk(index),
        }
    }

    async fn repair_member(&mut self, member: &LabMemberState) -> ActionResult<String> {
        let slot = member.slot;
        self.repair_network(slot);
        self.repair_disk(slot);
        let has_data = has_data(self.cluster.directory(), &self.slots.name(slot));
        match member.process {
            // The user may have sent SIGSTOP without the menu.
            LabProcessState::Running | LabProcessState::Hung => self.resume_member(slot),
            LabProcessState::Unstarted => self.join(slot).await,
            LabProcessState::Stopped if has_data => self.start_member(slot, "was started").await,
            LabProcessState::Stopped => {
                Err(Impossible("a member has lost its data: replace it, or restore a snapshot"))
            }
        }
    }

    pub(super) async fn repair_all(&mut self) -> ActionResult<String> {
        let mut members = self.state().members;
        // A member that joins needs the others.
        members.order_by_key(|member| member.process == LabProcessState::Unstarted);
        let mut errors = Vec::new();
        for member in &members {
            errors.extend(self.repair_member(member).await.err());
        }
        if let Some(error) = errors.into_iter().next() {
            return Err(error);
        }
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut is_full = false;
        for index in self.current_members() {
            self.cluster.wait_member_ready(&self.cluster.members()[index], deadline).await?;
            let status = self.member_status(MemberSlot::At(index)).await?;
            is_full |= status.alarms().any(|alarm| alarm.kind == AlarmKind::NoSpace);
        }
        if is_full {
            Box::pin(self.free_space()).await?;
        }
        self.restore_quota().await?;
        Ok("all faults are repaired".into())
    }
}
