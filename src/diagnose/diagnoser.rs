//! The only way from evidence to a verdict.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use super::evidence::{Evidence, Sources};
use super::finding::{Finding, FindingKey, worst_problem_of};
use super::history::ClusterHistory;
use super::incident::{combine, fold_ended_outages, merge, raise_saturation};
use super::losses::ClientLosses;
use super::readings::{Reading, ReadingCache, read_signals};
use super::rules::all_rules;
use super::timeline::entries::Timeline;
use super::tracker::FindingTracker;
use super::tracker::changes::{FindingChange, ReportedFindings};
use super::verdict::{final_verdict, member_problem, verdict};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, Event, Verdict};

/// Screens show a finding for this long after its end, and plans warn of it.
const JUST_ENDED: Duration = Duration::from_mins(5);

/// The verdict, the findings and the signals of a cluster at one time.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub verdict: Verdict,
    /// The findings that the reason of the verdict quotes.
    pub reasons: Vec<FindingKey>,
    /// The findings that have not ended. The worst is first.
    pub findings: Vec<Finding>,
    /// The findings that have ended in the last hour. They do not count for the verdict.
    pub ended: Vec<Finding>,
    /// In the order from cause to effect.
    pub signals: Vec<Reading>,
    pub timeline: Timeline,
}

impl Diagnosis {
    /// Returns the findings that have ended in the last five minutes: the newest first, and notes last.
    /// A problem that is back is left out.
    pub fn just_ended(&self, now: Timestamp) -> Vec<Finding> {
        let is_new = |f: &&Finding| f.life.last_at().is_some_and(|at| time_between(at, now) <= JUST_ENDED);
        let mut ended = self
            .ended
            .iter()
            .filter(|f| is_new(f) && !f.can_wait)
            .filter(|old| !self.findings.iter().any(|f| f.key == old.key && f.severity >= old.severity))
            .cloned()
            .sorted_by_key(|f| Reverse((f.is_problem(), f.life.last_at())))
            .collect();
        fold_ended_outages(&mut ended);
        ended
    }
}

/// Diagnoses one cluster.
/// Commands, screens, the fleet, replays and plans all use it, so the same evidence gives the same verdict.
#[derive(Clone, Debug, Default)]
pub struct Diagnoser {
    pub history: ClusterHistory,
    readings: ReadingCache,
    tracker: FindingTracker,
    reported: ReportedFindings,
    pub(super) losses: Box<ClientLosses>,
    /// The entries that have had their event.
    pub(super) reported_entries: Timeline,
}

impl Diagnoser {
    /// Returns a diagnoser that needs little memory, for one of hundreds of clusters.
    pub(crate) fn brief() -> Self {
        Self { history: ClusterHistory::brief(), ..Self::default() }
    }

    /// Diagnoses one view. The past comes only from its stored totals and its logs.
    pub fn once(evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        let mut diagnoser = Self::default();
        diagnoser.history.push(evidence);
        diagnoser.conclude(evidence, sources)
    }

    /// Returns the findings for the plan of a command: those of one view, and those that have just ended.
    pub(crate) fn findings_for_plan(evidence: &ClusterEvidence) -> Vec<Finding> {
        let diagnosis = Self::once(evidence, &Sources::default());
        let ended = diagnosis.just_ended(evidence.at);
        [diagnosis.findings, ended].concat()
    }

    /// Adds the next view of a series. A finding appears as its [`Onset`](super::Onset) says.
    pub fn follow(&mut self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.history.push(evidence);
        let timeline = Timeline::new(evidence, &self.history);
        let signals = self.readings.read(evidence, &self.history, &timeline);
        self.history.add_shown(evidence, signals.iter().filter_map(Reading::chart_value));
        let input = Evidence {
            view: evidence,
            history: &self.history,
            timeline: &timeline,
            sources,
            signals: &signals,
        };
        let mut found = run_rules(&input);
        self.tracker.delay(&mut found, &input);
        let shown = self.tracker.update(found, &input);
        let findings = track(&mut self.tracker, shown, &input);
        self.history.add_problems(evidence, |m| {
            let of_state = member_problem(evidence, &findings, m).map(|(severity, _)| severity);
            of_state.max(worst_problem_of(&findings, m).map(|finding| finding.severity))
        });
        let (verdict, reasons) = verdict(evidence, &findings);
        Diagnosis {
            verdict,
            reasons,
            findings,
            ended: merge(evidence, self.tracker.ended()),
            signals,
            timeline,
        }
    }

    /// Diagnoses the last view, which must be in the history.
    /// No finding is delayed, and a member that has not responded yet counts as missing.
    pub fn conclude(&self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.conclude_with(evidence, sources, |_, _| Vec::new())
    }

    /// Like [`Self::conclude`], for a report about all views: an unplanned problem that has ended is a warning.
    pub fn conclude_observation(&self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.conclude_with(evidence, sources, FindingTracker::reopen_observed)
    }

    fn conclude_with(
        &self,
        evidence: &ClusterEvidence,
        sources: &Sources<'_>,
        reopen: fn(&mut FindingTracker, &Evidence<'_>) -> Vec<Finding>,
    ) -> Diagnosis {
        let timeline = Timeline::new(evidence, &self.history);
        let signals = read_signals(evidence, &self.history, &timeline);
        let input = Evidence {
            view: evidence,
            history: &self.history,
            timeline: &timeline,
            sources,
            signals: &signals,
        };
        let mut tracker = self.tracker.clone();
        let mut shown = tracker.update(run_rules(&input), &input);
        let mut reopened = reopen(&mut tracker, &input);
        fold_ended_outages(&mut reopened);
        shown.append(&mut reopened);
        let findings = track(&mut tracker, shown, &input);
        let (verdict, reasons) = final_verdict(evidence, &findings);
        Diagnosis { verdict, reasons, findings, ended: merge(evidence, tracker.ended()), signals, timeline }
    }

    /// Returns what has started, changed and ended since the last call, the ends first.
    /// `findings` are those of the last [`Self::follow`]. Only those with `is_wanted` are reported.
    pub(crate) fn take_changes(
        &mut self,
        findings: &[Finding],
        is_wanted: fn(&Finding) -> bool,
    ) -> Vec<(FindingChange, Finding)> {
        self.reported.update(&self.tracker, findings, is_wanted)
    }

    /// Returns the losses of clients that have no event yet, because more might follow.
    pub(crate) fn take_last_losses(&mut self, now: Timestamp) -> Vec<Event> {
        self.losses.finish(now)
    }

    /// Returns the problems that planned work or a worse problem hides. Plans still warn of them.
    pub(crate) fn hidden_findings(&self) -> impl Iterator<Item = Finding> {
        self.tracker.hidden()
    }

    /// The host's clock was set. All times move with it, so that their age stays right.
    pub(crate) fn set_clock(&mut self, by: SignedDuration) {
        self.history.set_clock(by);
        self.tracker.set_clock(by);
        self.losses.set_clock(by);
        self.reported_entries.set_clock(by);
    }
}

fn run_rules(input: &Evidence<'_>) -> Vec<Finding> {
    let mut found = all_rules().flat_map(|rule| rule.run(input)).collect_vec();
    raise_saturation(input, &mut found);
    found
}

fn track(tracker: &mut FindingTracker, shown: Vec<Finding>, input: &Evidence<'_>) -> Vec<Finding> {
    let findings = combine(input, shown);
    tracker.keep_line_details(&findings, input.view.at);
    tracker.keep_culprits(&findings);
    findings
}
