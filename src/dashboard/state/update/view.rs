//! Handles a new cluster view: values, findings, verdict and timeline events.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use super::{follow_up, interrupted, list, maintenance};
use crate::dashboard::state::State;
use crate::diagnose::{self, DiagnosisInput, Finding, FindingKey, FlapPolicy, RuleId};
use crate::model::event::{EventKind, diff_views};
use crate::model::hashes::{HashCheck, HashCheckResult};
use crate::model::units::age;

use crate::model::{ClusterView, Event, Severity};
use crate::ops::newest_good_snapshot;
use crate::poll::history::MemberHistory;

pub(super) const MAX_EVENTS: usize = 1_000;

pub(super) fn on_view(state: &mut State, view: Arc<ClusterView>) {
    state.shown.data_time = view.at;
    if state.replay.is_none() {
        state.set_wall_time(view.at);
    }
    apply_view(state, view);
}

/// The state already has the new time.
pub(super) fn on_clock_set(state: &mut State, by: SignedDuration) {
    state.shown.clock_ahead = state.shown.clock_ahead.saturating_add(by);
    // Otherwise the message would stay until the old time is reached again.
    state.toasts.current = None;
    state.shown.history.set_clock(by);
    // The age of these values is not known any more.
    (state.shown.keys.writes, state.shown.keys.sizes) = (None, None);
    for since in state.shown.findings_since.values_mut() {
        *since = since.checked_add(by).unwrap_or(*since);
    }
    if let Some(operation) = &mut state.shown.operations.operation {
        operation.set_clock(by);
    }
    follow_up::on_clock_set(state, by);
    let direction = if by.is_positive() { "ahead" } else { "back" };
    let line = format!("the clock of this host was set {} {direction}", age(by.unsigned_abs()));
    let (at, severity, kind) = (state.shown.data_time, Severity::Note, EventKind::Clock(by));
    add_event(state, Event { at, severity, kind, member: None, line });
}

fn apply_view(state: &mut State, view: Arc<ClusterView>) {
    let view = state.shown.history.correct_since(view);
    let view = maintenance::explain_states(&mut state.shown, view);
    state.shown.display_time = view.at;
    state.shown.history.push(&view);
    state.shown.track_largest_db(&view);
    let snapshots = &state.shown.snapshots;
    // `diagnose` also looks in the directory of the last snapshot in the journal, which may have a newer one.
    let last_file = state.shown.operations.history.last_snapshot_file.as_deref();
    let is_complete = last_file.is_none_or(|file| file.parent() == Some(&state.session.snapshot_path));
    let lost = view.lost_cluster().filter(|lost| is_complete && view.cluster_id.is_none_or(|id| id == *lost));
    let good = |cluster| newest_good_snapshot(snapshots.saved(), cluster, view.alarming_change());
    let case = DiagnosisInput {
        backup: snapshots.backup(view.cluster_id.filter(|_| view.lost_cluster().is_none()), view.at),
        backup_file: lost.and_then(good).map(|saved| saved.path.as_path()),
        backup_revision: view.cluster_id.and_then(|cluster| snapshots.verified_revision(cluster)),
        hashes: state.shown.hashes.as_ref(),
        key_sizes: state.shown.keys.sizes.as_deref(),
        writes: state.shown.keys.writes.as_deref(),
        defragmented_by_us: maintenance::defragmented_member(&state.shown, &view),
        ..DiagnosisInput::new(&view, &state.shown.history)
    };
    let mut found = diagnose::findings(&case);
    if state.session.lab || state.shown.coach.is_some() {
        // No lesson is about this advice, and the user did not set up the cluster.
        found.retain(|f| !f.can_wait());
    }
    if has_smaller_db(&state.shown.view, &view) {
        state.shown.flap_filter.forget(RuleId::QuotaSoon);
    }
    let findings = state.shown.flap_filter.settle(found, &view);
    let verdict = diagnose::verdict(&view, &findings);
    state.shown.time_to_quota = diagnose::forecast::time_to_quota(&view, &state.shown.history);
    // The first view after a gap shows what has changed during the gap.
    let before = state.shown.before_gap.take().unwrap_or_else(|| Arc::clone(&state.shown.view));
    state.shown.before_gap = view.is_gap().then(|| Arc::clone(&before));
    let mut events = diff_views(&before, &view, (&state.shown.verdict, &verdict));
    for event in finding_events(state, &before, &view, &findings) {
        // A finding that changes the verdict is part of that event.
        match events.iter_mut().find(|e| e.kind == EventKind::Verdict && e.line.contains(&event.line)) {
            Some(e) => (e.member, e.severity) = (event.member, e.severity.max(event.severity)),
            None => events.push(event),
        }
    }
    for mut event in events {
        if maintenance::is_caused_by_operation(&state.shown, &view, &event) {
            event.severity = Severity::Note;
        }
        add_event(state, event);
    }
    for id in view.members.iter().filter_map(|m| m.id) {
        if let Some(ping) = state.shown.history.ring(id).and_then(MemberHistory::ping) {
            let shown = state.shown.pings.entry(id).or_insert(ping);
            *shown = if has_moved(*shown, ping) { ping } else { *shown };
        }
    }
    let selected = state.members().selected().and_then(|m| Some((m.id?, m.label())));
    state.shown.view = view;
    if let Some((id, name)) = selected {
        list::follow_member(state, id, &name);
    }
    // Notes come after all other findings.
    state.shown.findings = findings;
    state.shown.findings.extend(state.session.notices.iter().cloned());
    interrupted::update_finding(state);
    let known = std::mem::take(&mut state.shown.findings_since);
    let since = |key: &FindingKey| {
        known.get(key).copied().unwrap_or_else(|| state.shown.start_of_finding(key, state.shown.display_time))
    };
    state.shown.findings_since =
        state.shown.findings.iter().map(|f| (f.key.clone(), since(&f.key))).collect();
    state.shown.verdict = verdict;
    follow_up::on_view(state);
}

/// Returns whether a member was defragmented between the two views.
fn has_smaller_db(before: &ClusterView, after: &ClusterView) -> bool {
    let mut sizes = after.members.iter().filter_map(|m| before.member(m.id?)?.db_size().zip(m.db_size()));
    sizes.any(|(before, after)| after < before)
}

/// A finding must be absent for this long before it counts as gone.
const MIN_ABSENCE: Duration = Duration::from_secs(60);
/// The timeline already shows the findings of these rules as changes of members, verdict or alarms.
const RULES_WITH_OWN_EVENTS: [RuleId; 7] = [
    RuleId::MemberNotServing,
    RuleId::MemberDefragmented,
    RuleId::Unreachable,
    RuleId::QuorumLost,
    RuleId::NoLeader,
    RuleId::AlarmNospace,
    RuleId::AlarmCorrupt,
];

pub(super) fn on_hash_check(state: &mut State, outcome: Result<HashCheck, String>) {
    let (severity, line) = match outcome {
        Err(reason) => (Severity::Warning, format!("the hash check failed: {reason}")),
        Ok(comparison) => {
            let differs = |h: &HashCheck| matches!(h.agreement(), HashCheckResult::Differ { .. });
            let (severity, line) = (comparison.severity(), comparison.describe());
            // Only a check without a difference removes the finding about different data.
            if comparison.all_same()
                || differs(&comparison)
                || !state.shown.hashes.as_ref().is_some_and(differs)
            {
                state.shown.hashes = Some(comparison);
            }
            (severity, line)
        }
    };
    state.announce(severity, EventKind::Finding, line);
}

fn finding_events(
    state: &mut State,
    before: &ClusterView,
    view: &ClusterView,
    findings: &[Finding],
) -> Vec<Event> {
    // Findings of the first view are not new.
    let known = before.member_count() > 0;
    let is_reported =
        |f: &&Finding| !RULES_WITH_OWN_EVENTS.contains(&f.key.rule) && f.severity > Severity::Note;
    let entry =
        |severity, member, line| Event { at: view.at, severity, kind: EventKind::Finding, member, line };
    let mut events = Vec::new();
    for f in findings.iter().filter(is_reported) {
        if state.shown.recent_findings.insert(f.key.clone(), (view.at, f.clone())).is_none() && known {
            events.push(entry(f.severity, f.key.member, f.line.clone()));
        }
    }
    state.shown.recent_findings.retain(|key, (seen, finding)| {
        // Without data, it is unknown whether the problem has ended.
        if view.is_gap() {
            return true;
        }
        // The flap filter has delayed these already.
        let is_delayed = key.rule.rule().is_some_and(|r| r.flap_policy == FlapPolicy::DelayShowAndHide);
        let min_absence = if is_delayed { Duration::ZERO } else { MIN_ABSENCE };
        let absence = view.at.duration_since(*seen).unsigned_abs();
        let is_gone = absence > min_absence;
        // The finding about the alarm replaces that about the quota, whose problem has not ended.
        let is_replaced = key.rule == RuleId::QuotaNearlyFull
            && findings.iter().any(|f| f.key.rule == RuleId::AlarmNospace);
        if is_gone && !is_replaced {
            let ago = if is_delayed { String::new() } else { format!(" {} ago", age(absence)) };
            events.push(entry(Severity::Note, key.member, format!("ended{ago}: {}", finding.line)));
        }
        !is_gone
    });
    events
}

/// Returns whether a round trip changed enough for the screen: by 5 ms, or by half and 0.3 ms.
fn has_moved(shown: Duration, now: Duration) -> bool {
    let apart = shown.abs_diff(now);
    apart > Duration::from_millis(5) || apart > shown.min(now) / 2 && apart > Duration::from_micros(300)
}

/// Adds an event. A member that changes between the same two states gets only one row.
fn add_event(state: &mut State, event: Event) {
    let is_repeated = state.shown.timeline.iter().rev().take(8).any(|old| {
        old.line == event.line && event.at.duration_since(old.at).unsigned_abs() < Duration::from_secs(5)
    });
    if !is_repeated {
        state.shown.timeline.push_back(event);
        let dropped =
            state.shown.timeline.drain(..state.shown.timeline.len().saturating_sub(MAX_EVENTS)).count();
        state.shown.past_event_count = state.shown.past_event_count.saturating_sub(dropped);
    }
}
