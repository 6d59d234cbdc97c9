//! The events between two diagnoses: new entries of the timeline, and changes of the members and the findings.

pub(super) mod polls;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use self::polls::{poll_events, starts_with_reason};
use super::diagnosis::Diagnosis;
use super::finding::life::LifeStage;
use super::finding::{Finding, FindingKey, Layer, MemberKey};
use super::history::ClusterHistory;
use super::losses::ClientLosses;
use super::signals::names;
use super::timeline::entries::Timeline;
use super::timeline::entry::Entry;
use super::tracker::FindingTracker;
use super::tracker::changes::{FindingChange, ReportedFindings};
use crate::model::cluster::defragmentation::{Defragmentation, DefragmentationState};
use crate::model::metrics::RECENT;
use crate::model::units::{age, time_between};
use crate::model::{
    ClusterEvidence, ClusterView, Event, EventKind, MemberState, Sentence, Severity, TimeSpan, sentence,
};

/// A new event is compared with this many earlier ones.
const KEPT_EVENTS: usize = 8;
/// After a longer time, the same line is a new event.
const MAX_REPEAT_TIME: Duration = Duration::from_secs(5);

/// Keeps the reported events, to avoid duplicates.
#[derive(Clone, Debug, Default)]
pub(super) struct EventTracker {
    /// While Prometheus has no samples, this is the last evidence with some.
    before_gap: Option<Arc<ClusterEvidence>>,
    findings: ReportedFindings,
    entries: Timeline,
    pub losses: ClientLosses,
    newest_first: VecDeque<Event>,
}

impl EventTracker {
    /// `history` and `tracker` have the poll of `new` already.
    pub fn follow(
        &mut self,
        old: &Diagnosis,
        new: &Diagnosis,
        history: &ClusterHistory,
        tracker: &FindingTracker,
    ) -> Vec<Event> {
        let Diagnosis { evidence, verdict, reasons, findings, .. } = new;
        // The first poll after a gap shows what has changed during the gap.
        let before = self.before_gap.take().unwrap_or_else(|| Arc::clone(&old.evidence));
        if evidence.is_gap() {
            self.before_gap = Some(Arc::clone(&before));
        }
        let mut events =
            poll_events(&before, evidence, (&old.verdict, verdict), history.watched.leader_change);
        let has_reason = starts_with_reason(&events, verdict);
        let mut ends = Vec::new();
        for (change, f) in self.findings.update(tracker, findings, needs_event) {
            match change {
                FindingChange::Over if f.life.stage == LifeStage::Ended => {
                    ends.push(finding_event(
                        evidence,
                        &f.key,
                        Severity::Note,
                        sentence!("ended: {}", f.line()),
                    ));
                }
                // Findings of the first view are not new.
                FindingChange::Found if before.member_count() == 0 => {}
                // The event of the verdict already has its line.
                FindingChange::Found if has_reason && reasons.contains(&f.key) => {
                    events[0].member = f.key.member.map(MemberKey::Id);
                    events[0].severity = events[0].severity.max(f.severity);
                }
                FindingChange::Found => events.push(finding_event(evidence, &f.key, f.severity, f.line())),
                _ => {}
            }
            if let Some(culprit) = f.culprit()
                && change != FindingChange::Over
                && !has_known_culprit(&f, &old.findings)
            {
                events.push(finding_event(evidence, &f.key, Severity::Note, culprit.line.clone()));
            }
        }
        events.retain(|event| !is_explained_slowness(event, &before, evidence, findings));
        for event in &mut events {
            if history.is_in_maintenance() && is_effect_of_operation(evidence, event) {
                event.severity = Severity::Note;
            }
        }
        events.extend(self.losses.follow(&before, evidence, (old.verdict.kind, verdict.kind)));
        let measured = history.defragmentations.just_measured().iter();
        let defragmentations = measured.map(|known| defragmentation_event(evidence, known)).collect();
        let mut all = [self.take_entries(new, history), defragmentations, ends, events].concat();
        all.retain(|event| self.remember(event));
        all
    }

    /// Returns the new entries that no single poll shows.
    fn take_entries(&mut self, diagnosis: &Diagnosis, history: &ClusterHistory) -> Vec<Event> {
        let now = diagnosis.evidence.at;
        let watched_since = history.started_at();
        let entries = diagnosis.timeline.last_hour(now).filter(|entry| {
            if entry.start().is_some() {
                return Some(entry.time.earliest) >= watched_since;
            }
            entry.is_election() && entry.is_only_counted() && Some(entry.time.latest) >= watched_since
        });
        let new = self.entries.add(entries.cloned().collect());
        self.entries.retain(|entry| time_between(entry.time.latest, now) <= 2 * RECENT);
        new.iter().filter_map(|entry| entry_event(&diagnosis.evidence, entry)).collect()
    }

    /// Returns false if the event repeats the last one about its subject. A change back and forth is no
    /// repetition: the list would end with the wrong state.
    fn remember(&mut self, event: &Event) -> bool {
        let last = self.newest_first.iter().find(|old| old.kind == event.kind && old.member == event.member);
        if let Some(last) = last
            && event.kind != EventKind::Start
            && last.line == event.line
            && event.at.duration_since(last.at).unsigned_abs() < MAX_REPEAT_TIME
        {
            return false;
        }
        self.newest_first.push_front(event.clone());
        self.newest_first.truncate(KEPT_EVENTS);
        true
    }

    pub fn set_clock(&mut self, by: SignedDuration) {
        self.losses.set_clock(by);
        self.entries.set_clock(by);
    }
}

fn entry_event(view: &ClusterView, entry: &Entry) -> Option<Event> {
    let event = if entry.start().is_some() {
        let m = entry.member.as_ref()?.find(view)?;
        Event::new(view.at, Severity::Note, EventKind::Start, m.id, sentence!("{} started", m))
    } else {
        let times = if entry.count == 1 { "once".into() } else { format!("{} times", entry.count) };
        let line = sentence!("the leader changed {times} in the {} before", age(entry.time.length()));
        Event::new(view.at, Severity::Note, EventKind::Leader, None, line)
    };
    Some(event.within(entry.time))
}

fn defragmentation_event(view: &ClusterView, known: &Defragmentation) -> Event {
    let severity = if known.state == DefragmentationState::Done { Severity::Note } else { Severity::Warning };
    let line = sentence!("{} {}", view.named(known.member), known.describe());
    let event = Event::new(view.at, severity, EventKind::Member, Some(known.member), line);
    Event { time: TimeSpan::new(known.from, known.to), ..event }
}

/// An operation explains a slow member, or a new leader, while no member fails.
fn is_effect_of_operation(view: &ClusterView, event: &Event) -> bool {
    event.severity == Severity::Warning
        && matches!(event.kind, EventKind::Member | EventKind::Leader)
        && !view.members.iter().any(|m| m.state.has_failed())
}

/// Returns whether the event is a change between ok and slow, of a member whose delays have a finding.
/// Such a member changes with almost every poll. The finding has the events for the start and the end.
fn is_explained_slowness(
    event: &Event,
    before: &ClusterView,
    now: &ClusterView,
    findings: &[Finding],
) -> bool {
    let Some((old, new)) = event.member_id().and_then(|id| before.member(id).zip(now.member(id))) else {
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

fn finding_event(view: &ClusterView, key: &FindingKey, severity: Severity, line: Sentence) -> Event {
    Event::new(view.at, severity, EventKind::Finding, key.member, line)
}

/// Returns whether the start and the end of a finding are events.
fn needs_event(f: &Finding) -> bool {
    f.is_problem() && !f.is_single_defragmentation() && !f.rule().has_own_event
}

/// A slow disk starts as a stall, whose event has named the culprit already.
fn has_known_culprit(finding: &Finding, earlier: &[Finding]) -> bool {
    let consumer = finding.culprit().map(|culprit| &culprit.consumer);
    let mut absorbed =
        earlier.iter().filter(|old| finding.effects().iter().any(|effect| effect.key == old.key));
    absorbed.any(|old| old.culprit().map(|culprit| &culprit.consumer) == consumer)
}
