//! What the clients of the lab do.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::parts::LabController;
use crate::etcd::lab_client::LIMIT;
use crate::lab::actions::MemberSlot;
use crate::lab::clients::fill_data::{self, WAIT_TIMEOUT, retry, until_exit};
use crate::lab::clients::load::{Load, LoadKind, permit};
use crate::lab::clients::reader::{self, ALL_PODS, ONE_POD};
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::{ActionError, ActionResult};

impl LabController {
    pub(super) fn set_load(&mut self, kind: LoadKind) -> String {
        self.load = Load::start(&self.cluster, kind);
        if kind == LoadKind::None { "the load has stopped" } else { "the new load runs" }.into()
    }

    pub(super) async fn start_readers(&mut self, heavy: MemberSlot) -> ActionResult {
        until_exit(&self.cluster, fill_data::fill_with_pods(&self.connect().await?)).await?;
        for slot in [MemberSlot::A, MemberSlot::B, MemberSlot::C] {
            let name = self.slots.reader(slot);
            let prefix = if slot == heavy { ALL_PODS } else { ONE_POD };
            self.readers.insert(name, reader::start(&self.cluster, name, prefix)?);
        }
        Ok(())
    }

    pub(super) fn stop_reader(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let name = self.slots.reader(slot);
        self.readers.remove(name).ok_or_else(|| ActionError::NotRunning(name.into()))?;
        Ok(format!("{name} was stopped"))
    }

    pub(super) fn stop_operator(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let name = self.slots.operator(slot);
        self.operators.remove(name).ok_or_else(|| ActionError::NotRunning(name.into()))?;
        Ok(format!("{name} was stopped"))
    }

    pub(super) async fn wake_consumer(&self) -> ActionResult<String> {
        let consumer = self.consumer.as_ref().ok_or(Impossible("no client watches"))?;
        let before = consumer.view.borrow().clone();
        consumer.awake.send_replace(true);
        if before.paused {
            wait_until("the consumer watches again", || {
                let now = consumer.view.borrow();
                now.next_revision > before.next_revision || now.cancelled_at.is_some()
            })
            .await?;
        }
        Ok("the consumer was resumed".into())
    }

    pub(super) async fn put_through(&self, slot: MemberSlot, key: &str, value: &str) -> ActionResult<String> {
        let member = &self.cluster.members()[self.slots.index(slot)];
        self.run_etcdctl_at(&member.client.to_string(), &["put", key, value]).await?;
        Ok(format!("{key} is now {value}"))
    }

    pub(super) async fn compact_by_hand(&self) -> ActionResult<String> {
        let revision = self.connect().await?.status(LIMIT).await?.revision;
        self.run_etcdctl(&["compaction", &revision.0.to_string()]).await?;
        Ok(format!("the revisions before {} were compacted", revision.0))
    }

    /// Without a value, the key is deleted.
    pub(super) async fn change_key(&self, key: &str, value: Option<&str>) -> ActionResult<String> {
        let connection = self.connect_to(MemberSlot::A).await?;
        if let Some(value) = value {
            connection.put_with_long_timeout(&permit(), key, value).await?;
            return Ok(format!("{key} is now {value}"));
        }
        retry(|| async { connection.delete(&permit(), key).await }).await?;
        Ok(format!("{key} was deleted"))
    }
}

pub(super) async fn wait_until(what: &'static str, mut reached: impl FnMut() -> bool) -> ActionResult {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !reached() {
        if Instant::now() > deadline {
            return Err(ActionError::Timeout(what));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
