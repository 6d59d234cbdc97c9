//! Waits until the user has started a learner, and until it has caught up.

use std::time::Duration;

use super::MemberChange;
use super::checks::{check_learner, member_at};
use crate::model::units::{age, thousands};
use crate::ops::engine::api::{ClusterApi, PollScope};
use crate::ops::engine::state::{Engine, WaitError};
use crate::ops::plan::conditions::{Condition, Refusal, lag};

/// The wait can take hours, so it polls and reports less often than the others.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

impl<C: ClusterApi> Engine<'_, C> {
    /// Returns at once unless the current step is a promotion. It has no timeout. The conditions of the step are checked afterwards.
    pub(in crate::ops) async fn wait_for_learner(&mut self) -> Result<(), WaitError> {
        let Some(MemberChange::PromoteLearner { peer_urls }) = self.step().action.member_change().cloned()
        else {
            return Ok(());
        };
        let mut last_sample: Option<(Duration, Option<u64>)> = None;
        loop {
            let view = self.poll_view(PollScope::Status).await.map_err(WaitError::Stopped)?;
            let Condition::NotYet(Refusal { reason, .. }) = check_learner(&view, &peer_urls) else {
                return Ok(());
            };
            self.check_stop()?;
            let now = self.cluster.clock();
            if last_sample.is_none_or(|(at, _)| now >= at + REPORT_INTERVAL) {
                let lag =
                    member_at(&view, &peer_urls).filter(|m| m.state.is_healthy()).and_then(|m| lag(&view, m));
                let rate = last_sample
                    .and_then(|(at, before)| Some(describe_rate(before?, lag?, now.saturating_sub(at))));
                self.report_waiting(format!("{reason}{}", rate.unwrap_or_default()));
                last_sample = Some((now, lag));
            }
            self.cluster.sleep(POLL_INTERVAL).await;
        }
    }
}

fn describe_rate(lag_before: u64, lag: u64, elapsed: Duration) -> String {
    match lag_before.saturating_sub(lag) / elapsed.as_secs().max(1) {
        0 => "; the lag does not shrink: check its disk and network".into(),
        rate => format!(", {}/s, ~{} left", thousands(rate), age(Duration::from_secs(lag.div_ceil(rate)))),
    }
}
