//! Handles what the diagnoser must know: a poll, the journal, a hash check, and a change of the clock.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use super::plan_dialog::resume_obstacle;
use super::{follow_up, list};
use crate::dashboard::state::State;
use crate::diagnose::history::forecast::time_to_quota;
use crate::diagnose::{Input, Interruption, LatestSnapshot, Purpose, Resumption, Sources};
use crate::model::cluster::event::EventKind;
use crate::model::cluster::hashes::{HashCheck, HashCheckResult};
use crate::model::units::age;
use crate::model::{ClusterEvidence, Severity, sentence};
use crate::ops::KnownSnapshot;
use crate::ops::journal::evidence::{find_interruption, operation_evidence};
use crate::ops::journal::history::OperationHistory;

pub(super) const MAX_EVENTS: usize = 1_000;

/// The state already has the new time.
pub(super) fn on_clock_set(state: &mut State, by: SignedDuration) {
    state.shown.clock_ahead = state.shown.clock_ahead.saturating_add(by);
    // Otherwise the message would stay until the old time is reached again.
    state.toasts.current = None;
    state.shown.diagnoser.set_clock(by);
    state.renew_notices();
    // The age of these values is not known any more.
    state.shown.keys.writes = None;
    state.shown.keys.sizes = None;
    if let Some(operation) = &mut state.shown.operations.operation {
        operation.set_clock(by);
    }
    let direction = if by.is_positive() { "ahead" } else { "back" };
    let line = sentence!("the clock of this host was set {} {direction}", age(by.unsigned_abs()));
    state.shown.add_event(Severity::Note, EventKind::Clock(by), line);
}

pub(super) fn on_view(state: &mut State, evidence: Arc<ClusterEvidence>) {
    state.shown.data_time = evidence.at;
    state.shown.display_time = evidence.at;
    if !state.mode.is_replay() {
        state.set_wall_time(evidence.at);
    }
    state.shown.track_largest_db(&evidence);
    state.shown.number_members(&evidence);
    let selected = state.members().selected().and_then(|m| Some((m.id?, m.label())));
    observe(state, evidence);

    let shown = &mut state.shown;
    shown.defragmentations = shown.history().defragmentations.list(shown.evidence());
    shown.time_to_quota = time_to_quota(shown.evidence(), shown.history());
    shown.events.extend(shown.diagnosis.events().iter().cloned());
    let dropped = shown.events.drain(..shown.events.len().saturating_sub(MAX_EVENTS)).count();
    shown.past_event_count = shown.past_event_count.saturating_sub(dropped);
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

fn observe(state: &mut State, evidence: Arc<ClusterEvidence>) {
    let snapshot = known_snapshot(state, &evidence);
    let shown = &mut state.shown;
    let known = &shown.operations;
    let last_poll = shown.evidence().at;
    let operations = operation_evidence(
        &known.history,
        known.elsewhere().as_ref(),
        known.operation.as_ref(),
        &evidence,
        last_poll,
    );
    let demo = state.session.demo;
    let mut sources = Sources {
        compacts_first: demo.is_some_and(|guide| guide.asks_for_compaction()),
        hashes: shown.hashes.as_ref(),
        key_sizes: shown.keys.sizes.as_deref(),
        writes: shown.keys.writes.as_deref(),
        is_lab: state.session.lab,
        has_coach: shown.coach.is_some(),
        ..snapshot.sources()
    };
    // The Snapshots screen shows its own files, so a finding need not name them.
    sources.backup_file.take_if(|file| shown.snapshots.has_file(file));
    // The guide of the demo asks for the snapshot last.
    if demo.is_some() {
        sources.backup = LatestSnapshot::Unknown;
    }
    shown.diagnosis = shown.diagnoser.observe(&Input {
        evidence: Some(evidence),
        purpose: Purpose::Dashboard,
        sources,
        operations: Some(&operations),
        interruption: shown.interruption.as_ref(),
        notices: &state.session.notices,
    });
}

pub(super) fn on_journal(state: &mut State, history: OperationHistory) {
    for part in &history.removed_parts {
        let line = format!("removed the partial file {part} of an interrupted snapshot");
        state.announce(Severity::Note, EventKind::Operation, line);
    }
    state.shown.operations.history = history;
    update_interruption(state);
}

/// This follows the diagnosis, because its findings decide whether the plan can start.
fn update_interruption(state: &mut State) {
    let found = interruption(state);
    if found != state.shown.interruption {
        state.shown.interruption = found;
        state.renew_notices();
    }
}

fn interruption(state: &State) -> Option<Interruption> {
    let operations = &state.shown.operations;
    if operations.running().is_some() || operations.history.running_elsewhere().is_some() {
        return None;
    }
    let evidence = state.shown.evidence();
    let mut found = find_interruption(&operations.history, evidence, |request, open| {
        resume_obstacle(state, request, open).map_or(Resumption::Key, Resumption::Blocked)
    })?;
    found.line = found.line.without_cluster(&state.session.cluster_name(evidence.cluster_id));
    Some(found)
}

fn known_snapshot(state: &State, evidence: &ClusterEvidence) -> KnownSnapshot {
    let snapshots = &state.shown.snapshots;
    let journal = &state.shown.operations.history;
    let known = match (&snapshots.listing, evidence.lost_cluster()) {
        (None, _) => return KnownSnapshot::default(),
        (Some(Err(_)), _) => KnownSnapshot::default(),
        (Some(Ok(_)), None) => {
            KnownSnapshot::find(journal, snapshots.saved(), evidence, |saved| snapshots.is_valid(saved))
        }
        (Some(Ok(_)), Some(lost)) => {
            let directory = &state.session.snapshot_path;
            KnownSnapshot::find_for_restore(journal, snapshots.saved(), directory, evidence, lost)
        }
    };
    // The journal can lead to a newer snapshot.
    let has_journal = !journal.this_host.is_empty();
    known.with_max_age(state.session.max_snapshot_age.filter(|_| has_journal), evidence)
}

pub(super) fn on_hash_check(state: &mut State, mut check: HashCheck) {
    for answer in &mut check.answers {
        if let Some(m) = state.shown.evidence().member(answer.member) {
            answer.name = m.label();
        }
    }
    state.announce(check.severity(), EventKind::Finding, check.describe());
    // Only a check without a difference removes the finding about different data.
    if check.all_same() || has_difference(&check) || !state.shown.hashes.as_ref().is_some_and(has_difference)
    {
        state.shown.hashes = Some(check);
    }
}

fn has_difference(check: &HashCheck) -> bool {
    matches!(check.agreement(), HashCheckResult::Differ { .. })
}

/// Returns whether a round trip changed enough for the screen: by 5 ms, or by half and 0.3 ms.
fn has_moved(shown: Duration, now: Duration) -> bool {
    let apart = shown.abs_diff(now);
    apart > Duration::from_millis(5) || apart > shown.min(now) / 2 && apart > Duration::from_micros(300)
}

#[cfg(test)]
mod tests;
