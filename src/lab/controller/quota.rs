//! Fills, frees and changes the quota.

use tokio::time::Instant;

use super::parts::LabController;
use crate::lab::actions::MemberSlot;
use crate::lab::clients::fill_data::{self, MAINTENANCE_QUOTA, WAIT_TIMEOUT, retry, until_exit};
use crate::lab::clients::load::permit;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::{ActionError, ActionResult};
use crate::model::Bytes;
use crate::model::units::quantity;
use crate::sandbox::SandboxError;

/// With a fuller quota, NOSPACE would return soon.
const MAX_SHARE_TO_DISARM: f64 = 0.9;
/// A lowered quota is this much above the db size.
const LOWERED_QUOTA_MARGIN: Bytes = Bytes(16 << 20);

impl LabController {
    pub(super) async fn fill_quota(&mut self) -> ActionResult<String> {
        let status = self.connect().await?.status(WAIT_TIMEOUT).await?;
        // A larger quota would take minutes, and could fill the disk of the user.
        if self.quota > MAINTENANCE_QUOTA {
            self.original_quota.get_or_insert(self.quota);
            self.set_quota(Bytes(status.db_size.unwrap_or_default().0 + LOWERED_QUOTA_MARGIN.0)).await?;
        }
        let unused_quota = self.quota.saturating_sub(status.db_size_in_use.unwrap_or_default());
        match until_exit(&self.cluster, fill_data::fill_with_history(&self.connect().await?, unused_quota))
            .await
        {
            // A small quota is full before the last large values.
            Err(ActionError::Etcd(error)) if error.is_no_space() => {}
            filled => filled?,
        }
        Ok(format!("the quota of {} is full", self.quota))
    }

    pub(super) async fn free_space(&mut self) -> ActionResult<String> {
        let quota = self.original_quota.unwrap_or(self.quota);
        for index in self.current_members() {
            let member = self.connect_to(MemberSlot::At(index)).await?;
            // A learner refuses these calls.
            let is_learner = self.is_learner(index);
            if !is_learner {
                // A compaction waits only for the member that gets the call.
                fill_data::remove_history(&member).await?;
                member.defragment(&permit(), WAIT_TIMEOUT).await?;
            }
            let size = member.status(WAIT_TIMEOUT).await?.db_size.unwrap_or_default();
            if size.share_of(quota) > MAX_SHARE_TO_DISARM {
                return Err(Impossible(if is_learner {
                    "the db of a learner fills the quota: promote or remove it, and try again"
                } else {
                    "other keys still fill the quota: delete some, and try again"
                }));
            }
        }
        // With the lowered quota, a learner would raise the alarm again.
        self.restore_quota().await?;
        let connection = self.connect().await?;
        retry(|| fill_data::disarm(&connection)).await?;
        Ok(format!("the space is free, and the quota is {}", self.quota))
    }

    pub(super) async fn restore_quota(&mut self) -> ActionResult {
        if let Some(quota) = self.original_quota {
            self.set_quota(quota).await?;
            self.original_quota = None;
        }
        Ok(())
    }

    pub(super) async fn set_quota(&mut self, quota: Bytes) -> ActionResult<String> {
        self.quota = quota;
        let mut skipped = Vec::new();
        for index in 0..self.cluster.members().len() {
            self.cluster.set_flag(index, "--quota-backend-bytes", &quota.0.to_string());
            if !self.cluster.is_running(index) || self.is_hung(index) {
                skipped.push(self.cluster.members()[index].name.clone());
                continue;
            }
            self.cluster.shut_down(index).await;
            self.cluster.restart(index)?;
            // One at a time: wait until this member is back.
            let member = &self.cluster.members()[index];
            match self.cluster.wait_member_ready(member, Instant::now() + WAIT_TIMEOUT).await {
                Err(SandboxError::NotReady { member, reason, .. }) => {
                    return Err(ActionError::Unhealthy { member, reason });
                }
                ready => ready?,
            }
        }
        Ok(if skipped.is_empty() {
            format!("every member has a quota of {quota}")
        } else {
            let names = skipped.join(", ");
            format!("a quota of {quota}; {names} was not restarted: it did not respond before")
        })
    }

    pub(super) async fn disarm_alarms(&self) -> ActionResult<String> {
        Ok(match self.run_etcdctl(&["alarm", "disarm"]).await?.lines().count() {
            0 => "there was no alarm to disarm".into(),
            alarms => format!("etcdctl disarmed {}", quantity(alarms as u64, "alarm")),
        })
    }
}
