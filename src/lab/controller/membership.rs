//! Changes of the member list and of the leader.

use std::time::Duration;

use itertools::Itertools;
use tokio::time::{Instant, sleep};

use super::parts::LabController;
use crate::lab::actions::{MISTYPED_ADDRESS, MemberSlot};
use crate::lab::clients::fill_data::WAIT_TIMEOUT;
use crate::lab::directories::has_data;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::{ActionError, ActionResult};
use crate::sandbox::free_ports;

impl LabController {
    /// Returns the indexes of the members that are in the member list, or that run.
    pub(super) fn current_members(&self) -> Vec<usize> {
        let all = 0..self.cluster.members().len();
        all.filter(|i| self.cluster.is_running(*i) || self.observed_id(MemberSlot::At(*i)).is_some())
            .collect()
    }

    /// Returns the index for a member that was added and never started. It has only a peer URL, and no name.
    pub(super) fn unstarted_index(&self) -> Option<usize> {
        let view = self.view.borrow().clone()?;
        let added = view.members.iter().find(|m| m.listed && m.name.raw().is_empty())?;
        let url = added.peer_urls.first()?.raw();
        let members = self.cluster.members();
        Some(members.iter().position(|member| member.peer_url == url).unwrap_or(members.len()))
    }

    /// Gives ports to a new member, and returns its index.
    fn reserve_member(&mut self, slot: MemberSlot) -> ActionResult<usize> {
        let index = self.slots.index(slot);
        if index == self.cluster.members().len() {
            self.cluster.add_member_slot()?;
        }
        Ok(index)
    }

    async fn find_unstarted(&self) -> Option<UnstartedMember> {
        for member in self.cluster.members().iter().filter(|m| m.is_running()) {
            let list =
                async { self.cluster.dialer().connect(&member.client).await?.members(WAIT_TIMEOUT).await };
            let list = list.await.unwrap_or_default();
            if let Some(new) = list.iter().find(|m| m.unstarted()) {
                let others = list.iter().filter(|m| m.id != new.id);
                let mut entries =
                    others.flat_map(|m| m.peer_urls.iter().map(|url| format!("{}={url}", m.id)));
                let peer_url = new.peer_urls.iter().join(",");
                return Some(UnstartedMember { peer_url, others: entries.join(",") });
            }
        }
        None
    }

    pub(super) async fn add_member(&mut self, role: &str, flag: Option<&str>) -> ActionResult<String> {
        let index = self.reserve_member(MemberSlot::New)?;
        let member = &self.cluster.members()[index];
        let urls = format!("--peer-urls={}", member.peer_url);
        let mut args = vec!["member", "add", &member.name, &urls];
        args.extend(flag);
        self.run_etcdctl(&args).await?;
        Ok(format!("{} was added as a {role}; it does not run yet", member.name))
    }

    pub(super) async fn add_mistyped_learner(&self) -> ActionResult {
        let urls = format!("--peer-urls=http://{MISTYPED_ADDRESS}:{}", free_ports(1)?[0]);
        let name = self.slots.name(MemberSlot::New);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // etcd refuses until all members have been connected for 5 s.
        // A call that timed out may have added the learner.
        while self.find_unstarted().await.is_none() {
            match self.run_etcdctl(&["member", "add", &name, "--learner", &urls]).await {
                Err(error) if Instant::now() > deadline => return Err(error),
                _ => sleep(Duration::from_millis(500)).await,
            }
        }
        Ok(())
    }

    /// Starts the member that was added. The data of an earlier member in this slot is deleted.
    pub(super) async fn join(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let new = self.find_unstarted().await.ok_or(Impossible("no new member was added yet"))?;
        let UnstartedMember { peer_url: url, others } = &new;
        // The user has typed the URL, and other hosts must not reach the lab.
        if url.strip_prefix("http://127.0.0.1:").is_none_or(|port| port.parse::<u16>().is_err()) {
            return Err(Impossible(
                "the peer URL must be http://127.0.0.1:PORT: remove the learner, and add it again",
            ));
        }
        let index = self.reserve_member(slot)?;
        let name = self.slots.name(slot);
        self.cluster.delete_data(index)?;
        self.cluster.set_peer_url(index, url);
        if let Some(network) = &mut self.network {
            let address = network.add_peer(index, url.trim_start_matches("http://"))?;
            self.cluster.set_flag(index, "--listen-peer-urls", &format!("http://{address}"));
        }
        self.cluster.join(index, &format!("{others},{name}={url}"))?;
        self.check_started(slot, "was started").await
    }

    /// A member without data joins as a new one if its peer URL was added again.
    pub(super) async fn start_or_join(&mut self, slot: MemberSlot) -> ActionResult<String> {
        self.check_not_running(slot)?;
        let member = &self.cluster.members()[self.slots.index(slot)];
        if !has_data(self.cluster.directory(), &member.name)
            && let Some(new) = self.find_unstarted().await
            && new.peer_url == member.peer_url
        {
            return self.join(slot).await;
        }
        self.start_member(slot, "was started").await
    }

    pub(super) async fn promote(&self) -> ActionResult<String> {
        let learner = self.slots.name(MemberSlot::New);
        let id = self.listed_id(MemberSlot::New).await?;
        // A learner does not support this call, and etcdctl 3.4 does not try another endpoint.
        let promoted = self.run_etcdctl_without(&learner, &["member", "promote", &id]).await;
        promoted.map_err(ActionError::from_promotion)?;
        Ok(format!("{learner} is a voter now"))
    }

    pub(super) async fn elect(&self, slot: MemberSlot) -> ActionResult<String> {
        self.run_etcdctl(&["move-leader", &self.listed_id(slot).await?]).await?;
        Ok(format!("{} was elected", self.slots.name(slot)))
    }

    pub(super) async fn make_leader(&self, slot: MemberSlot) -> ActionResult {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let status = self.member_status(slot).await?;
            if status.leader == Some(status.member_id) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(ActionError::NotElected(self.slots.name(slot)));
            }
            // The call must go to the leader, which may change in between.
            let target = status.member_id.to_string();
            for member in self.cluster.members() {
                if self.run_etcdctl_at(&member.client.to_string(), &["move-leader", &target]).await.is_ok() {
                    break;
                }
            }
        }
    }
}

/// A member that was added and never started.
struct UnstartedMember {
    peer_url: String,
    /// The entries of all other members for `--initial-cluster`.
    others: String,
}
