//! Faults in the network of a member.

use std::time::Duration;

use super::network::LabNetwork;
use super::parts::LabController;
use crate::lab::actions::MemberSlot;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;

impl LabController {
    fn network(&self) -> ActionResult<&LabNetwork> {
        self.network.as_ref().ok_or(Impossible("this lab's network has no proxies"))
    }

    pub(super) async fn cut_off(&self, slot: MemberSlot) -> ActionResult<String> {
        self.network()?.cut_off(self.slots.index(slot), self.member_id(slot).await?);
        Ok(format!("{} is cut off; clients still reach it", self.slots.name(slot)))
    }

    pub(super) async fn slow_down(&self, slot: MemberSlot, delay: Duration) -> ActionResult<String> {
        self.network()?.slow(self.slots.index(slot), self.member_id(slot).await?, delay);
        Ok(format!("the network of {} has a delay of {} ms", self.slots.name(slot), delay.as_millis()))
    }

    pub(super) fn repair_network(&self, slot: MemberSlot) -> String {
        let name = self.slots.name(slot);
        if self.network.as_ref().is_some_and(|network| network.clear_faults(self.slots.index(slot))) {
            format!("the network of {name} works again")
        } else {
            format!("there was no fault in the network of {name}")
        }
    }
}
