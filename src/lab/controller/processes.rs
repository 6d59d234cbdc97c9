//! Starts, stops and signals the process of a member.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::parts::LabController;
use crate::lab::actions::MemberSlot;
use crate::lab::error::{ActionError, ActionResult};

impl LabController {
    fn running_index(&self, slot: MemberSlot) -> ActionResult<usize> {
        let index = self.slots.index(slot);
        if !self.cluster.is_running(index) {
            return Err(ActionError::NotRunning(self.slots.name(slot)));
        }
        Ok(index)
    }

    pub(super) fn check_not_running(&self, slot: MemberSlot) -> ActionResult {
        if self.cluster.is_running(self.slots.index(slot)) {
            return Err(ActionError::AlreadyRunning(self.slots.name(slot)));
        }
        Ok(())
    }

    pub(super) fn is_hung(&self, index: usize) -> bool {
        self.cluster.members()[index].pid().is_some_and(|pid| self.hung_pids.contains(&pid))
    }

    pub(super) fn kill_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.diagrams.mark_killed(&self.slots.name(slot));
        self.cluster.kill(index);
        Ok(format!("{} was killed", self.slots.name(slot)))
    }

    pub(super) fn hang_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.cluster.suspend(index)?;
        self.hung_pids.extend(self.cluster.members()[index].pid());
        Ok(format!("the process of {} hangs", self.slots.name(slot)))
    }

    pub(super) fn resume_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        self.cluster.resume(index)?;
        let resumed = self.cluster.members()[index].pid();
        self.hung_pids.retain(|pid| Some(*pid) != resumed);
        Ok(format!("the process of {} runs", self.slots.name(slot)))
    }

    pub(super) async fn stop_member(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let index = self.running_index(slot)?;
        // A hung process does not handle SIGTERM. A service manager sends SIGKILL after its timeout.
        if self.is_hung(index) {
            self.cluster.kill(index);
        } else {
            self.cluster.shut_down(index).await;
        }
        Ok(format!("{} was stopped", self.slots.name(slot)))
    }

    pub(super) async fn start_member(&mut self, slot: MemberSlot, result: &str) -> ActionResult<String> {
        self.cluster.restart(self.slots.index(slot))?;
        self.check_started(slot, result).await
    }

    pub(super) fn start_all(&mut self) -> ActionResult<String> {
        let mut all = 0..self.cluster.members().len();
        if let Some(index) = all.clone().find(|index| self.cluster.is_running(*index)) {
            return Err(ActionError::AlreadyRunning(self.cluster.members()[index].name.clone()));
        }
        all.try_for_each(|index| self.cluster.restart(index))?;
        Ok("every member was started".into())
    }

    pub(super) async fn start_empty(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let index = self.slots.index(slot);
        self.cluster.delete_data(index)?;
        self.cluster.restart(index)?;
        // The member asks its peers before it exits.
        let deadline = Instant::now() + Duration::from_secs(20);
        let _ = self.cluster.wait_member_ready(&self.cluster.members()[index], deadline).await;
        self.check_started(slot, "was started without data").await
    }

    pub(super) fn destroy_disk(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.cluster.kill(self.slots.index(slot));
        self.cluster.delete_data(self.slots.index(slot))?;
        Ok(format!("{} was killed, and its data was deleted", self.slots.name(slot)))
    }

    /// Waits a moment. A process that exits at once was not started successfully.
    pub(super) async fn check_started(&self, slot: MemberSlot, result: &str) -> ActionResult<String> {
        let index = self.slots.index(slot);
        let name = self.slots.name(slot);
        let deadline = Instant::now() + Duration::from_millis(500);
        while Instant::now() < deadline {
            if !self.cluster.is_running(index) {
                let reason = self.cluster.members()[index].exit_reason();
                return Err(ActionError::MemberExited { name, action: result.to_owned(), reason });
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(format!("{name} {result}"))
    }
}
