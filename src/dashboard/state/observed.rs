//! The part of the state that comes from the cluster and the clock. To show another time, only this part is replaced: screen,
//! selection, filter and size stay.

use std::mem::swap;

use super::dashboard_state::State;

impl State {
    /// Takes everything from `other` that a poll, an event or the clock changes.
    pub fn observe(&mut self, mut other: Self) {
        self.swap_observed(&mut other);
        self.update_key_table();
    }

    /// Changes the newest data, also while the screen shows an earlier time.
    pub(super) fn with_newest(&mut self, change: impl FnOnce(&mut Self)) {
        let Some(mut live) = self.live.take() else { return change(self) };
        let replay = self.replay.take();
        self.swap_observed(&mut live);
        change(self);
        self.swap_observed(&mut live);
        (self.live, self.replay) = (Some(live), replay);
    }

    /// A new field that a poll, an event or the clock changes needs a line here.
    fn swap_observed(&mut self, other: &mut Self) {
        swap(&mut self.view, &mut other.view);
        swap(&mut self.findings, &mut other.findings);
        swap(&mut self.findings_since, &mut other.findings_since);
        swap(&mut self.verdict, &mut other.verdict);
        swap(&mut self.history, &mut other.history);
        swap(&mut self.pings, &mut other.pings);
        swap(&mut self.time_to_quota, &mut other.time_to_quota);
        swap(&mut self.flap_filter, &mut other.flap_filter);
        swap(&mut self.hashes, &mut other.hashes);
        swap(&mut self.recent, &mut other.recent);
        swap(&mut self.timeline, &mut other.timeline);
        swap(&mut self.interval, &mut other.interval);
        swap(&mut self.operations.operation, &mut other.operations.operation);
        swap(&mut self.operations.history, &mut other.operations.history);
        swap(&mut self.operations.lock, &mut other.operations.lock);
        swap(&mut self.operations.follow_up, &mut other.operations.follow_up);
        swap(&mut self.snapshot_folder.listing, &mut other.snapshot_folder.listing);
        swap(&mut self.snapshot_folder.free_space, &mut other.snapshot_folder.free_space);
        swap(&mut self.snapshot_folder.verifying, &mut other.snapshot_folder.verifying);
        swap(&mut self.snapshot_folder.verify_results, &mut other.snapshot_folder.verify_results);
        swap(&mut self.keys.data, &mut other.keys.data);
        swap(&mut self.coach, &mut other.coach);
        swap(&mut self.display_time, &mut other.display_time);
        swap(&mut self.data_time, &mut other.data_time);
        swap(&mut self.clock_ahead, &mut other.clock_ahead);
    }
}
