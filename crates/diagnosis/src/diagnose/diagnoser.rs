//! The only way from evidence to a verdict.

use std::collections::BTreeMap;
use std::sync::Arc;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use super::diagnosis::{Diagnosis, select_just_ended};
use super::events::EventTracker;
use super::evidence::{RuleInput, Sources};
use super::finding::{Finding, FindingKey, worst_problem_of};
use super::history::ClusterHistory;
use super::history::past::PastHistory;
use super::incident::{combine, fold_ended_outages, merge, raise_saturation};
use super::input::{Input, Purpose};
use super::notices::{self, Notice};
use super::operations::add_operations;
use super::readings::{Reading, ReadingCache, read_signals};
use super::rules::all_rules;
use super::starts::FindingStarts;
use super::timeline::entries::Timeline;
use super::tracker::FindingTracker;
use super::tracker::changes::ReportedFindings;
use super::verdict::{final_verdict, member_problem, verdict};
use crate::model::{ClusterEvidence, Event};

/// Diagnoses one cluster.
/// Commands, screens, the fleet, replays and plans all use it, so the same evidence gives the same verdict.
#[derive(Clone, Debug, Default)]
pub struct Diagnoser {
    pub(crate) history: ClusterHistory,
    /// The newest evidence in the history.
    previous: Option<Arc<ClusterEvidence>>,
    readings: ReadingCache,
    tracker: FindingTracker,
    changes: ReportedFindings,
    /// The last diagnosis of a dashboard, without notices and events.
    shown: Box<Diagnosis>,
    events: Box<EventTracker>,
    starts: FindingStarts,
}

impl Diagnoser {
    /// Returns a diagnoser that needs little memory, for one of hundreds of clusters.
    pub fn brief() -> Self {
        Self { history: ClusterHistory::brief(), ..Self::default() }
    }

    /// Returns the diagnoser of a dashboard that shows `evidence` until its first poll.
    pub fn showing(evidence: Arc<ClusterEvidence>) -> Self {
        let previous = Some(Arc::clone(&evidence));
        Self { previous, shown: Diagnosis::before_first_poll(evidence).into(), ..Self::default() }
    }

    /// Checks one poll. The past comes only from its stored totals and its logs.
    pub fn once(evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        let input = Input::new(Arc::new(evidence.clone()), Purpose::Check);
        Self::default().observe(&Input { sources: *sources, ..input })
    }

    /// The only call that judges evidence. It runs all stages in their order.
    pub fn observe(&mut self, input: &Input<'_>) -> Diagnosis {
        let mut diagnosis = match &input.evidence {
            Some(evidence) => self.judge(Arc::clone(evidence), input),
            None => Diagnosis::clone(&self.shown),
        };
        // Trouble of etcdtop itself does not change the verdict, and has no events.
        let Diagnosis { evidence, findings, starts, .. } = &mut diagnosis;
        findings.extend(input.notices.iter().map(Notice::finding));
        if let Some(interruption) = input.interruption {
            interruption.add_to(findings, evidence, input.purpose == Purpose::Dashboard);
        }
        if input.purpose == Purpose::Dashboard {
            findings.extend(evidence.hung_mounts.iter().map(notices::hung_mount));
            *starts = self.starts.update(findings, evidence.at);
        }
        diagnosis
    }

    fn judge(&mut self, evidence: Arc<ClusterEvidence>, input: &Input<'_>) -> Diagnosis {
        let evidence = self.correct(evidence, input);
        if input.purpose.is_series() || self.history.started_at().is_none() {
            self.history.push(&evidence);
            self.previous = Some(Arc::clone(&evidence));
        }
        let mut diagnosis = self.run_stages(evidence, input);
        if input.purpose == Purpose::Watch {
            diagnosis.changes = self.changes.update(&self.tracker, &diagnosis.findings, |_| true);
        }
        if input.purpose == Purpose::Dashboard {
            // No lesson is about this advice, and an incident has its own steps.
            if input.sources.is_lab || input.sources.has_coach || diagnosis.verdict.kind.is_incident() {
                diagnosis.findings.retain(|f| !f.can_wait);
            }
            let before = std::mem::replace(&mut *self.shown, diagnosis.clone());
            diagnosis.events = self.events.follow(&before, &diagnosis, &self.history, &self.tracker);
        }
        diagnosis
    }

    /// Returns the members as they are shown.
    fn correct(&mut self, mut evidence: Arc<ClusterEvidence>, input: &Input<'_>) -> Arc<ClusterEvidence> {
        if input.purpose == Purpose::Dashboard && !evidence.is_shortened() {
            Arc::make_mut(&mut evidence).shorten_names();
        }
        let evidence = self.history.correct_since(evidence);
        let Some(operations) = input.operations else { return evidence };
        let before = self.previous.as_ref().unwrap_or(&evidence);
        add_operations(&mut self.history, operations, before, Arc::clone(&evidence))
    }

    fn run_stages(&mut self, evidence: Arc<ClusterEvidence>, input: &Input<'_>) -> Diagnosis {
        let is_series = input.purpose.is_series();
        let timeline = Timeline::new(&evidence, &self.history);
        let signals = if is_series {
            let signals = self.readings.read(&evidence, &self.history, &timeline);
            self.history.add_shown(&evidence, signals.iter().filter_map(Reading::chart_value));
            signals
        } else {
            read_signals(&evidence, &self.history, &timeline)
        };
        let for_rules = RuleInput {
            evidence: &evidence,
            history: &self.history,
            timeline: &timeline,
            sources: &input.sources,
            signals: &signals,
        };
        // A check skips the delays, so the series must not continue from it.
        let tracker = if is_series { &mut self.tracker } else { &mut self.tracker.clone() };
        let findings = find(tracker, &for_rules, input.purpose);
        let ended = merge(&evidence, tracker.ended());
        if is_series {
            self.history.add_problems(&evidence, |m| {
                let of_state = member_problem(&evidence, &findings, m).map(|(severity, _)| severity);
                of_state.max(worst_problem_of(&findings, m).map(|finding| finding.severity))
            });
        }
        let is_final = !is_series && !evidence.is_from_prometheus;
        let (verdict, reasons) =
            if is_final { final_verdict(&evidence, &findings) } else { verdict(&evidence, &findings) };
        Diagnosis {
            reasons,
            just_ended: select_just_ended(&ended, &findings, evidence.at).into(),
            findings,
            ended: ended.into(),
            signals: signals.into(),
            timeline: timeline.into(),
            ..Diagnosis::without_findings(evidence, verdict)
        }
    }

    pub const fn history(&self) -> &ClusterHistory {
        &self.history
    }

    /// Returns the problems that planned work or a worse problem hides. Plans still warn of them.
    pub fn hidden_findings(&self) -> impl Iterator<Item = Finding> {
        self.tracker.hidden()
    }

    /// Returns the losses of clients that have no event yet, because more might follow.
    pub fn take_last_losses(&mut self) -> Vec<Event> {
        self.events.losses.finish(self.shown.evidence.at)
    }

    /// Sets the polls before the first one, for the charts of a replay.
    pub fn set_history(&mut self, history: ClusterHistory) {
        self.history = history;
    }

    /// Sets what Prometheus knows about the time before the first poll.
    pub fn set_past(&mut self, past: Option<Arc<PastHistory>>) {
        self.history.past = past;
    }

    /// Sets the findings that held at the `end` of that past, each with its start.
    pub fn set_past_starts(&mut self, end: Timestamp, starts: BTreeMap<FindingKey, Timestamp>) {
        self.starts.past = Some((end, starts));
    }

    /// The host's clock was set. All times move with it, so that their age stays right.
    pub fn set_clock(&mut self, by: SignedDuration) {
        self.history.set_clock(by);
        self.tracker.set_clock(by);
        self.events.set_clock(by);
        self.starts.set_clock(by);
    }
}

/// Runs the rules, and continues the life of each finding.
fn find(tracker: &mut FindingTracker, input: &RuleInput<'_>, purpose: Purpose) -> Vec<Finding> {
    let mut found = all_rules().flat_map(|rule| rule.run(input)).collect_vec();
    raise_saturation(input, &mut found);
    if purpose.is_series() {
        tracker.delay(&mut found, input);
    }
    let mut shown = tracker.update(found, input);
    if purpose == Purpose::Report {
        let mut reopened = tracker.reopen_observed(input);
        fold_ended_outages(&mut reopened);
        shown.append(&mut reopened);
    }
    let mut findings = combine(input, shown);
    tracker.keep_line_details(&findings, input.evidence.at);
    tracker.keep_culprits(&findings);
    if let Some(line) = input.sources.label_problem {
        let finding = notices::prometheus_labels(line.clone());
        findings.insert(findings.partition_point(|f| f.severity > finding.severity), finding);
    }
    findings
}
