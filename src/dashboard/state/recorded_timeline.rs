//! The whole timeline of a recording. It has the events of a dashboard, because both use an [`Observation`].

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use super::observation::Observation;
use super::session::SessionInfo;
use crate::diagnose::{Episode, Finding, LifeStage, Resumption};
use crate::model::cluster::event::EventKind;
use crate::model::units::shift_time;
use crate::model::{
    ClusterEvidence, ClusterId, Event, MemberId, Order, Sentence, Severity, TimeSpan, VerdictKind, sentence,
};
use crate::ops::journal::history::OperationHistory;
use crate::ops::outcome::OperationOutcome;
use crate::ops::plan::PlanId;
use crate::recording::{Cursor, Recording, RecordingEntry};

pub(crate) struct RecordedEvent {
    pub event: Event,
    /// The verdict after the event.
    pub verdict: VerdictKind,
}

/// A problem from its start to its end.
pub(crate) struct RecordedFinding {
    /// Its newest form.
    pub finding: Finding,
    pub worst_severity: Severity,
    pub time: Episode,
    /// Whether it still lasts at the end of the recording.
    pub is_open: bool,
}

#[derive(Default)]
pub(crate) struct RecordedTimeline {
    pub cluster: String,
    pub cluster_id: Option<ClusterId>,
    /// The times of the first and the last view.
    pub time: Option<Episode>,
    /// The oldest is first in both lists.
    pub events: Vec<RecordedEvent>,
    pub findings: Vec<RecordedFinding>,
    /// The full names, also of members that were removed.
    pub names: BTreeMap<MemberId, String>,
    /// Whether the end of each operation has an event.
    operations: BTreeMap<PlanId, bool>,
}

impl RecordedTimeline {
    pub fn read(recording: &Recording) -> Self {
        let session = SessionInfo::of_recording(recording.meta());
        let start = Arc::new(ClusterEvidence::empty(recording.start_time()));
        let mut shown = Observation::new(start, recording.meta().interval());
        let mut timeline = Self::default();
        let mut cursor = Cursor::default();
        while let Some((record, entry)) = cursor.next(recording) {
            timeline.add_entry(&mut shown, &session, record.at, entry);
        }
        for event in shown.diagnoser.take_last_losses() {
            timeline.add_event(&shown, event);
        }
        // The times before and after a change of the clock cannot be compared.
        for part in timeline.events.split_mut(|row| matches!(row.event.kind, EventKind::Clock(_))) {
            part.order_by_key(|row| row.event.time.latest);
        }
        timeline.findings.order_by_key(|row| row.time.from);
        timeline.cluster = session.cluster_name(timeline.cluster_id);
        timeline
    }

    fn add_entry(
        &mut self,
        shown: &mut Observation,
        session: &SessionInfo,
        at: Timestamp,
        entry: RecordingEntry,
    ) {
        shown.announcements.clear();
        shown.events.clear();
        let running = shown.operations.running().map(|operation| operation.plan.id.clone());
        let clock_change = shown.start_entry(at, &entry);
        if let Some(by) = clock_change {
            shown.set_clock(by, session);
        }
        shown.apply(entry.clone(), session);
        shown.set_interruption(shown.find_interruption(session, |_, _| Resumption::Key), session);
        match entry {
            RecordingEntry::View(_) => self.add_view(shown, clock_change.unwrap_or_default()),
            RecordingEntry::Started(operation) if operation.is_running() => {
                self.add_operation(shown, &operation.plan.id, operation.started_at(), &operation.plan.title);
                // The dashboard has an event for the end of its own operation.
                self.operations.insert(operation.plan.id, true);
            }
            // After a gap in a saved incident, the state of the operation stands for its events.
            RecordingEntry::Started(operation) if running.as_ref() == Some(&operation.plan.id) => {
                if let Some((end, at)) = &operation.end {
                    self.add_end(shown, &operation.plan.title, end, TimeSpan::point(*at));
                }
            }
            RecordingEntry::Journal(journal) => self.add_journal(shown, &journal),
            _ => {}
        }
        // Entries before the first view only restore the initial state, so they give no events.
        if self.time.is_some() {
            for event in &shown.events {
                self.add_event(shown, event.clone());
            }
        }
    }

    fn add_event(&mut self, shown: &Observation, event: Event) {
        self.events.push(RecordedEvent { event, verdict: shown.verdict().kind });
    }

    fn add_operation(&mut self, shown: &Observation, plan: &PlanId, at: Timestamp, title: &Sentence) {
        if !self.operations.contains_key(plan) {
            self.operations.insert(plan.clone(), false);
            self.add_event(
                shown,
                operation_event(TimeSpan::point(at), Severity::Note, sentence!("{} begins", title)),
            );
        }
    }

    /// Adds the operations that other processes have run during the recording.
    fn add_journal(&mut self, shown: &Observation, journal: &OperationHistory) {
        for past in &journal.operations {
            let Some(at) = past.at else { continue };
            if self.time.is_some_and(|time| time.from <= at) || shown.operations.is_running(past) {
                self.add_operation(shown, &past.plan, at, &past.title);
            }
            if let Some(end) = &past.end
                && let Some(has_end @ false) = self.operations.get_mut(&past.plan)
            {
                *has_end = true;
                let time = past.ended_at.map_or(TimeSpan::new(at, shown.data_time), TimeSpan::point);
                self.add_end(shown, &past.title, end, time);
            }
        }
    }

    fn add_end(&mut self, shown: &Observation, title: &Sentence, end: &OperationOutcome, time: TimeSpan) {
        let line = sentence!("{}: {}", title, end.describe());
        self.add_event(shown, operation_event(time, end.severity(), line));
    }

    fn add_view(&mut self, shown: &Observation, clock_change: SignedDuration) {
        let evidence = shown.evidence();
        self.cluster_id = evidence.cluster_id.or(self.cluster_id);
        self.names.extend(evidence.members.iter().filter_map(|m| Some((m.id?, m.full_label()))));
        let time = self.time.get_or_insert(Episode { from: evidence.at, to: evidence.at });
        time.to = evidence.at;
        for row in &mut self.findings {
            // The diagnoser moves the times of its findings too.
            row.time.from = shift_time(row.time.from, clock_change);
            row.time.to = shift_time(row.time.to, clock_change);
        }
        let problems = shown.diagnosis.just_ended().iter().chain(shown.findings()).flat_map(Finding::parts);
        for finding in problems.filter(|f| f.is_problem()) {
            self.add_finding(finding, evidence.at);
        }
        for row in self.findings.iter_mut().filter(|row| row.is_open) {
            row.is_open = shown.findings().iter().flat_map(Finding::parts).any(|f| f.key == row.finding.key);
        }
    }

    /// Replaces the earlier forms of the same problem.
    fn add_finding(&mut self, finding: &Finding, now: Timestamp) {
        let extent = finding.life.extent();
        let time = extent.unwrap_or(Episode { from: now, to: now });
        let mut new = RecordedFinding {
            finding: finding.clone(),
            worst_severity: finding.severity,
            time,
            is_open: matches!(finding.life.stage, LifeStage::Lasting | LifeStage::Unknown),
        };
        let earlier = self.findings.extract_if(.., |old| {
            // Advice has no times of its own.
            let overlaps = if extent.is_some() {
                time.from <= old.time.to && old.time.from <= time.to
            } else {
                old.is_open
            };
            overlaps
                && old.finding.key.rule == finding.key.rule
                && old.finding.key.subject == finding.key.subject
                && (old.finding.key == finding.key || old.finding.is_about_any(&finding.members))
        });
        for old in earlier {
            new.time.from = new.time.from.min(old.time.from);
            new.worst_severity = new.worst_severity.max(old.worst_severity);
        }
        self.findings.push(new);
    }
}

fn operation_event(time: TimeSpan, severity: Severity, line: Sentence) -> Event {
    Event::new(time.latest, severity, EventKind::Operation, None, line).within(time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::dashboard_state::DisplayStyle;
    use crate::dashboard::state::message::ReplayEvent;
    use crate::dashboard::state::update::replay::{initial_entries, new_state};
    use crate::dashboard::state::{Keymap, Message, update};
    use crate::diagnose::RuleId;
    use crate::model::{Alarm, AlarmKind};
    use crate::ops::event::OperationEvent;
    use crate::ops::journal::operation::Operation;
    use crate::ops::plan::{DefragOptions, PlanRequest};
    use crate::recording::{RecentRecording, RecordingMeta, frame};
    use crate::testing::{defrag_plan, healthy, test_time};

    fn at(second: i64) -> Timestamp {
        test_time() + SignedDuration::from_secs(second)
    }

    fn view_at(second: i64) -> ClusterEvidence {
        let mut view = healthy(3);
        view.at = at(second);
        view
    }

    /// Returns the timeline of the file that a dashboard saves. The first entry is part of an incident.
    fn save_and_read(entries: Vec<(Timestamp, RecordingEntry)>) -> RecordedTimeline {
        let meta = RecordingMeta::default();
        let mut live = new_state(&meta, at(0), Vec::new(), DisplayStyle::default(), Keymap::default());
        let mut recent = RecentRecording::default();
        for (at, entry) in entries {
            let known = initial_entries(&live.shown).into_iter();
            recent.record(at, &entry, || known.map(|entry| (live.shown.data_time, entry)).collect()).unwrap();
            if !recent.has_incident() {
                recent.mark_incident(at);
            }
            update(&mut live, Message::Replay(ReplayEvent::Entry(at, Box::new(entry))));
        }
        let bytes = [frame::first_line(), recent.records()].concat();
        RecordedTimeline::read(&Recording::from_bytes("test", bytes.into()).unwrap())
    }

    #[test]
    fn operation_that_ends_in_the_gap_of_a_saved_incident_has_its_end() {
        let mut entries = Vec::new();
        for minute in 0..100 {
            let view = view_at(minute * 60);
            if minute == 2 {
                let plan = defrag_plan(&view, &PlanRequest::Defragment(DefragOptions::default()));
                entries.push((view.at, RecordingEntry::Started(Box::new(Operation::new(plan, view.at)))));
            }
            entries.push((view.at, RecordingEntry::View(Arc::new(view))));
            if minute == 20 {
                let end = RecordingEntry::Operation(OperationEvent::Ended(OperationOutcome::Done));
                entries.push((at(minute * 60), end));
            }
        }
        let timeline = save_and_read(entries);
        let operations = timeline.events.iter().filter(|row| row.event.kind == EventKind::Operation);
        assert_eq!(operations.map(|row| row.event.at).collect::<Vec<_>>(), [at(120), at(1_200)]);
    }

    #[test]
    fn alarm_that_keeps_coming_back_ends_when_it_is_disarmed() {
        let mut entries = Vec::new();
        for second in 0..60 {
            let mut view = view_at(second);
            if second % 20 / 5 == 1 {
                view.alarms = vec![Alarm { member: view.leader.unwrap(), kind: AlarmKind::NoSpace }];
            }
            entries.push((view.at, RecordingEntry::View(Arc::new(view))));
        }
        let timeline = save_and_read(entries);
        let alarms = timeline.findings.iter().filter(|row| row.finding.key.rule == RuleId::AlarmNospace);
        let times: Vec<_> = alarms.map(|row| (row.time.from, row.time.to, row.is_open)).collect();
        assert_eq!(times, [(at(5), at(50), false)]);
    }
}
