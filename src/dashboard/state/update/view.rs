//! Handles a new cluster view: values, findings, verdict and timeline events.

pub(super) mod interrupted;
pub(super) mod maintenance;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use super::{follow_up, list};
use crate::advice::change::Change;
use crate::dashboard::state::State;
use crate::diagnose::signals::names;
use crate::diagnose::{
    self, Diagnosis, Finding, FindingChange, FindingKey, LatestSnapshot, Layer, LifeStage, MemberKey, RuleId,
    Sources,
};
use crate::model::cluster::event::{EventKind, diff_views, starts_with_reason};
use crate::model::cluster::hashes::{HashCheck, HashCheckResult};
use crate::model::units::{age, time_between};
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, Event, MemberState, Sentence, Severity, UntrustedText, sentence,
};
use crate::ops::{context_of, restore_candidates};

pub(super) const MAX_EVENTS: usize = 1_000;

/// The state already has the new time.
pub(super) fn on_clock_set(state: &mut State, by: SignedDuration) {
    state.shown.clock_ahead = state.shown.clock_ahead.saturating_add(by);
    // Otherwise the message would stay until the old time is reached again.
    state.toasts.current = None;
    state.shown.diagnoser.set_clock(by);
    // The age of these values is not known any more.
    state.shown.keys.writes = None;
    state.shown.keys.sizes = None;
    for since in state.shown.findings_since.values_mut() {
        *since = since.checked_add(by).unwrap_or(*since);
    }
    if let Some(operation) = &mut state.shown.operations.operation {
        operation.set_clock(by);
    }
    follow_up::on_clock_set(state, by);
    let direction = if by.is_positive() { "ahead" } else { "back" };
    let line = sentence!("the clock of this host was set {} {direction}", age(by.unsigned_abs()));
    let at = state.shown.data_time;
    add_event(state, Event { at, severity: Severity::Note, kind: EventKind::Clock(by), member: None, line });
}

pub(super) fn on_view(state: &mut State, mut evidence: Arc<ClusterEvidence>) {
    if !evidence.is_shortened() {
        Arc::make_mut(&mut evidence).shorten_names();
    }
    state.shown.data_time = evidence.at;
    if !state.mode.is_replay() {
        state.set_wall_time(evidence.at);
    }
    let evidence = state.shown.history().correct_since(evidence);
    let evidence = maintenance::explain_states(&mut state.shown, evidence);
    state.shown.display_time = evidence.at;

    state.shown.track_largest_db(&evidence);
    state.shown.number_members(&evidence);

    let diagnosis = diagnose_view(state, &evidence);
    state.shown.ended_findings = diagnosis.just_ended(evidence.at);
    let Diagnosis { verdict, reasons, findings, signals, .. } = diagnosis;
    state.shown.readings = signals;
    state.shown.defragmentations = state.shown.history().defragmentations.list(&evidence);
    state.shown.time_to_quota = diagnose::history::forecast::time_to_quota(&evidence, state.shown.history());
    // The first view after a gap shows what has changed during the gap.
    let before = state.shown.before_gap.take().unwrap_or_else(|| Arc::clone(&state.shown.view));
    state.shown.before_gap = if evidence.is_gap() { Some(Arc::clone(&before)) } else { None };
    let mut events = diff_views(&before, &evidence, (&state.shown.verdict, &verdict));
    let has_reason = starts_with_reason(&events, &verdict);
    let mut ends = Vec::new();
    for (change, f) in state.shown.diagnoser.take_changes(&findings, needs_event) {
        match change {
            FindingChange::Over if f.life.stage == LifeStage::Ended => {
                ends.push(finding_event(&evidence, &f.key, Severity::Note, sentence!("ended: {}", f.line())));
            }
            // Findings of the first view are not new.
            FindingChange::Found if before.member_count() == 0 => {}
            // The event of the verdict already has its line.
            FindingChange::Found if has_reason && reasons.contains(&f.key) => {
                events[0].member = f.key.member;
                events[0].severity = events[0].severity.max(f.severity);
            }
            FindingChange::Found => events.push(finding_event(&evidence, &f.key, f.severity, f.line())),
            _ => {}
        }
        if let Some(culprit) = f.culprit()
            && change != FindingChange::Over
            && !has_known_culprit(&f, &state.shown.findings)
        {
            events.push(finding_event(&evidence, &f.key, Severity::Note, culprit.line.clone()));
        }
    }
    events.retain(|event| !is_explained_slowness(event, &before, &evidence, &findings));
    for event in maintenance::defragmentation_events(&state.shown, &evidence) {
        add_event(state, event);
    }
    for mut event in ends.into_iter().chain(events) {
        if maintenance::is_caused_by_operation(&state.shown, &evidence, &event) {
            event.severity = Severity::Note;
        }
        add_event(state, event);
    }
    for id in evidence.members.iter().filter_map(|m| m.id) {
        if let Some(ping) = state.shown.history().ping(id) {
            let shown = state.shown.pings.entry(id).or_insert(ping);
            *shown = if has_moved(*shown, ping) { ping } else { *shown };
        }
    }
    let selected = state.members().selected().and_then(|m| Some((m.id?, m.label())));
    state.shown.view = evidence;
    if let Some((id, name)) = selected {
        list::follow_member(state, id, &name);
    }
    // Notes come after all other findings.
    state.shown.findings = findings;
    state.shown.findings.extend(state.session.notices.iter().cloned());
    state.shown.findings.extend(state.shown.view.hung_mounts.iter().map(hung_mount_note));
    interrupted::update_finding(state);
    let known = std::mem::take(&mut state.shown.findings_since);
    for Finding { key, .. } in &state.shown.findings {
        let since = known.get(key).copied();
        let since = since.unwrap_or_else(|| state.shown.start_of_finding(key, state.shown.display_time));
        state.shown.findings_since.insert(key.clone(), since);
    }
    state.shown.verdict = verdict;
    follow_up::on_view(state);
}

/// Returns whether the event is a change between ok and slow, of a member whose delays have a finding.
/// Such a member changes with almost every poll. The finding has the events for the start and the end.
fn is_explained_slowness(
    event: &Event,
    before: &ClusterView,
    now: &ClusterView,
    findings: &[Finding],
) -> bool {
    let Some((old, new)) = event.member.and_then(|id| before.member(id).zip(now.member(id))) else {
        return false;
    };
    let explains_delays = |f: &Finding| {
        let is_about_delays = f.layer.is_some_and(|layer| layer < Layer::Raft)
            || f.signal.as_ref().is_some_and(|(name, _)| *name == names::RESPONSE_TIME);
        is_about_delays && f.is_problem() && f.members.contains(&MemberKey::of(new))
    };
    event.kind == EventKind::Member
        && [old, new].iter().all(|m| matches!(m.state, MemberState::Ok | MemberState::Slow))
        && findings.iter().flat_map(Finding::parts).any(explains_delays)
}

fn hung_mount_note(hung: &UntrustedText) -> Finding {
    let meaning =
        "etcdtop skips the files on this mount. They can be files of etcd, snapshots or the journal.";
    let next = Change::new("repair the mount, or unmount it").only_if("if it still does not respond");
    Finding::new(RuleId::Settings, None, Severity::Note, hung.to_string(), next, meaning)
}

fn diagnose_view(state: &mut State, evidence: &ClusterEvidence) -> Diagnosis {
    let snapshots = &state.shown.snapshots;
    // `diagnose` also looks in the directory of the last snapshot in the journal, which may have a newer one.
    let last_file = state.shown.operations.history.last_snapshot_file.as_deref();
    let is_complete = last_file.is_none_or(|file| file.parent() == Some(&state.session.snapshot_path));
    let lost = evidence
        .lost_cluster()
        .filter(|lost| is_complete && evidence.cluster_id.is_none_or(|id| id == *lost));
    let candidates = match lost {
        Some(lost) => {
            restore_candidates(snapshots.saved(), lost, context_of(evidence), evidence.alarming_change())
        }
        None => Vec::new(),
    };
    let intact = if evidence.lost_cluster().is_none() { evidence.cluster_id } else { None };
    let demo = state.session.demo;
    // The guide of the demo asks for the snapshot last.
    let (backup, backup_file) = match intact {
        Some(cluster) if demo.is_none() => backup_evidence(state, cluster, evidence),
        _ => (LatestSnapshot::Unknown, None),
    };
    let sources = Sources {
        backup,
        compacts_first: demo.is_some_and(|guide| guide.asks_for_compaction()),
        backup_file: backup_file.as_deref(),
        restore_candidates: &candidates,
        backup_revision: evidence.cluster_id.and_then(|cluster| snapshots.verified_revision(cluster)),
        hashes: state.shown.hashes.as_ref(),
        key_sizes: state.shown.keys.sizes.as_deref(),
        writes: state.shown.keys.writes.as_deref(),
        defragmented_by_us: maintenance::defragmented_member(&state.shown, evidence),
        is_lab: state.session.lab,
        ..Sources::default()
    };
    let mut diagnosis = state.shown.diagnoser.follow(evidence, &sources);
    // No lesson is about this advice, and an incident has its own steps.
    if state.session.lab || state.shown.coach.is_some() || diagnosis.verdict.kind.is_incident() {
        diagnosis.findings.retain(|f| !f.can_wait);
    }
    diagnosis
}

/// Returns the latest snapshot for the rules, and its file if that is not in the snapshot directory.
fn backup_evidence(
    state: &State,
    cluster: ClusterId,
    view: &ClusterView,
) -> (LatestSnapshot, Option<PathBuf>) {
    match state.last_snapshot_elsewhere(cluster) {
        Some((taken_at, file)) => {
            (LatestSnapshot::AgeOnly { age: time_between(taken_at, view.at) }, Some(file.to_owned()))
        }
        None => (state.shown.snapshots.backup(cluster, view.at), None),
    }
}

pub(super) fn on_hash_check(state: &mut State, mut check: HashCheck) {
    for answer in &mut check.answers {
        if let Some(m) = state.shown.view.member(answer.member) {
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

const fn finding_event(view: &ClusterView, key: &FindingKey, severity: Severity, line: Sentence) -> Event {
    Event { at: view.at, severity, kind: EventKind::Finding, member: key.member, line }
}

/// Returns whether the start and the end of a finding belong in the timeline.
fn needs_event(f: &Finding) -> bool {
    f.is_problem() && !f.is_single_defragmentation() && !f.rule().has_own_event
}

/// A slow disk starts as a stall, whose event has named the culprit already.
fn has_known_culprit(finding: &Finding, earlier: &[Finding]) -> bool {
    let label = finding.culprit().map(|culprit| &culprit.label);
    let mut absorbed =
        earlier.iter().filter(|old| finding.effects().iter().any(|effect| effect.key == old.key));
    absorbed.any(|old| old.culprit().map(|culprit| &culprit.label) == label)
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
