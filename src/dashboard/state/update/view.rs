//! What the screen does about a poll, the journal, and a change of the clock.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use super::plan_dialog::resume_obstacle;
use super::{follow_up, list};
use crate::dashboard::state::State;
use crate::diagnose::Resumption;
use crate::diagnose::history::forecast::time_to_quota;
use crate::model::ClusterEvidence;
use crate::recording::RecordingEntry;

/// The state already has the new time.
pub(super) fn on_clock_set(state: &mut State, by: SignedDuration) {
    // Otherwise the message would stay until the old time is reached again.
    state.toasts.current = None;
    state.shown.set_clock(by, &state.session);
}

pub(super) fn on_view(state: &mut State, evidence: Arc<ClusterEvidence>) {
    if !state.mode.is_replay() {
        state.set_wall_time(evidence.at);
    }
    state.shown.track_largest_db(&evidence);
    state.shown.number_members(&evidence);
    let selected = state.members().selected().and_then(|m| Some((m.id?, m.label())));
    state.apply(RecordingEntry::View(evidence));

    let shown = &mut state.shown;
    shown.defragmentations = shown.history().defragmentations.list(shown.evidence());
    shown.time_to_quota = time_to_quota(shown.evidence(), shown.history());
    for id in shown.diagnosis.evidence().members.iter().filter_map(|m| m.id) {
        if let Some(ping) = shown.diagnoser.history().ping(id) {
            let old = shown.pings.entry(id).or_insert(ping);
            *old = if has_moved(*old, ping) { ping } else { *old };
        }
    }
    if let Some((id, name)) = selected {
        list::follow_member(state, id, &name);
    }
    update_interruption(state);
    follow_up::on_view(state);
}

/// This follows the diagnosis, because its findings decide whether the plan can start.
pub(super) fn update_interruption(state: &mut State) {
    let found = state.shown.find_interruption(&state.session, |request, open| {
        resume_obstacle(state, request, open).map_or(Resumption::Key, Resumption::Blocked)
    });
    state.shown.set_interruption(found, &state.session);
}

/// Returns whether a round trip changed enough for the screen: by 5 ms, or by half and 0.3 ms.
fn has_moved(shown: Duration, now: Duration) -> bool {
    let apart = shown.abs_diff(now);
    apart > Duration::from_millis(5) || apart > shown.min(now) / 2 && apart > Duration::from_micros(300)
}

#[cfg(test)]
mod tests;
