//! Calls to the members, directly and with etcdctl.

use itertools::Itertools;

use super::parts::LabController;
use crate::etcd::Connection;
use crate::host::child;
use crate::lab::actions::MemberSlot;
use crate::lab::clients::fill_data::WAIT_TIMEOUT;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::{ActionError, ActionResult};
use crate::model::{MemberId, MemberStatus};
use crate::os::runner::NO_LIMIT;

impl LabController {
    pub(super) async fn member_status(&self, slot: MemberSlot) -> ActionResult<MemberStatus> {
        Ok(self.connect_to(slot).await?.status(WAIT_TIMEOUT).await?)
    }

    pub(super) async fn connect_to(&self, slot: MemberSlot) -> ActionResult<Connection> {
        Ok(self.cluster.dialer().connect(&self.cluster.members()[self.slots.index(slot)].client).await?)
    }

    pub(super) async fn member_id(&self, slot: MemberSlot) -> ActionResult<MemberId> {
        match self.observed_id(slot) {
            Some(id) => Ok(id),
            None => Ok(self.member_status(slot).await?.member_id),
        }
    }

    pub(super) fn observed_id(&self, slot: MemberSlot) -> Option<MemberId> {
        self.slots.id(slot, self.view.borrow().as_ref()?)
    }

    pub(super) fn is_learner(&self, index: usize) -> bool {
        let Some(id) = self.observed_id(MemberSlot::At(index)) else { return false };
        self.view.borrow().as_ref().and_then(|view| view.member(id)).is_some_and(|m| m.learner)
    }

    /// Connects to the first voter that responds.
    pub(super) async fn connect(&self) -> ActionResult<Connection> {
        let mut reason = Impossible("no voter runs");
        for (index, member) in self.cluster.members().iter().enumerate() {
            if !member.is_running() || self.is_learner(index) {
                continue;
            }
            match self.cluster.dialer().connect(&member.client).await {
                Ok(connection) => return Ok(connection),
                Err(error) => reason = error.into(),
            }
        }
        Err(reason)
    }

    /// Runs etcdctl on the running members, except for the one with the name `excluded`.
    pub(super) async fn run_etcdctl_without(&self, excluded: &str, args: &[&str]) -> ActionResult<String> {
        let members = self.cluster.members().iter().filter(|m| m.is_running() && m.name != excluded);
        self.run_etcdctl_at(&members.map(|m| &m.client).join(","), args).await
    }

    pub(super) async fn run_etcdctl(&self, args: &[&str]) -> ActionResult<String> {
        self.run_etcdctl_without("", args).await
    }

    pub(super) async fn run_etcdctl_at(&self, endpoints: &str, args: &[&str]) -> ActionResult<String> {
        let mut command = self.cluster.command(&self.cluster.binaries().etcdctl)?;
        command.arg(format!("--endpoints={endpoints}"));
        command.args(["--dial-timeout=2s", "--command-timeout=5s"]);
        if let Some(ca) = &self.cluster.access().tls.cacert {
            command.arg(format!("--cacert={}", ca.display()));
        }
        command.args(args);
        // etcdctl has its own limits.
        Ok(child::run(command, NO_LIMIT).await?)
    }

    /// Returns the hex id of a member from `etcdctl member list`.
    pub(super) async fn listed_id(&self, slot: MemberSlot) -> ActionResult<String> {
        let list = self.run_etcdctl(&["member", "list"]).await?;
        let name = self.slots.name(slot);
        // The columns are id, state, name, peer URLs, client URLs, learner.
        // A member that was never started has no name.
        let url = self.cluster.members().get(self.slots.index(slot)).map(|m| m.peer_url.as_str());
        let mut lines = list.lines().map(|line| line.split(", ").collect::<Vec<_>>());
        let line = lines.find(|fields| {
            fields.get(2) == Some(&name.as_str()) || fields.get(3).is_some_and(|urls| Some(*urls) == url)
        });
        Ok(line.ok_or(ActionError::NotListed(name))?[0].to_owned())
    }
}
