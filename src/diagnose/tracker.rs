//! Follows findings from their start to their end.

mod absence;
pub mod changes;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use self::absence::{AbsenceReason, explain_absence};
use super::evidence::Evidence;
use super::finding::life::{Episode, Life, LifeStage};
use super::finding::{Culprit, Finding, Onset, RuleId};
use crate::advice::next_step::{Action, NextStep};
use crate::model::Severity;
use crate::model::metrics::RECENT;
use crate::model::units::{shift_time, time_between};

/// A finding with [`Onset::Delayed`] is shown after it has lasted this long, which is two scrapes.
const ONSET_DELAY: Duration = Duration::from_secs(10);
/// A shorter state, such as an election, is only an event.
const MIN_STATE_TIME: Duration = Duration::from_secs(2);
const MAX_EPISODES: usize = 200;

/// A problem that is or was on screen.
#[derive(Clone, Debug)]
struct TrackedProblem {
    life: Life,
    /// The finding as its rule has last found it.
    latest: Finding,
    /// The finding at its peak.
    worst: Finding,
    top_load: Vec<String>,
    culprit: Option<Culprit>,
    /// Whether another problem, or planned work, keeps its rule from finding it.
    is_hidden: bool,
    /// Whether a rule has found it in the newest view.
    is_found: bool,
}

impl TrackedProblem {
    fn new(finding: Finding, life: Life) -> Self {
        Self {
            life,
            worst: finding.clone(),
            latest: finding,
            top_load: Vec::new(),
            culprit: None,
            is_hidden: false,
            is_found: true,
        }
    }

    fn is_open(&self) -> bool {
        self.life.stage != LifeStage::Ended
    }

    /// The key of a finding changes when more members have its problem.
    fn is_about(&self, finding: &Finding) -> bool {
        let own = &self.latest;
        // A signal can blame either end of a link.
        let peers = if own.signal.is_some() { own.peers.as_slice() } else { &[] };
        let has_common_member = own.members.iter().chain(peers).any(|key| finding.members.contains(key));
        own.key.rule == finding.key.rule
            && own.key.subject == finding.key.subject
            && (own.key.member == finding.key.member || has_common_member)
    }

    fn keep_worst(&mut self, finding: &Finding) {
        let severity = self.worst.severity.max(finding.severity);
        let members = finding.members.len().cmp(&self.worst.members.len());
        let is_worse = match (&finding.measurement, &self.worst.measurement) {
            (Some(new), Some(old)) => new.is_worse_than(old) || members.is_ge() && !old.is_worse_than(new),
            // A log has counted all lines so far.
            _ if finding.has_own_times() => members.is_ge(),
            _ => finding.severity > self.worst.severity || members.is_gt(),
        };
        if is_worse {
            self.worst = finding.clone();
        }
        self.worst.severity = severity;
    }

    fn note_absence(&mut self, reason: AbsenceReason, now: Timestamp) {
        let is_recurring = self.life.stage == LifeStage::Recurring;
        self.is_hidden = false;
        match reason {
            // A warning between two episodes claims nothing about now.
            AbsenceReason::Hidden | AbsenceReason::Unmeasured if is_recurring => {}
            AbsenceReason::Hidden | AbsenceReason::Unmeasured => {
                self.life.stage = LifeStage::Unknown;
                self.is_hidden = reason == AbsenceReason::Hidden || !self.latest.is_problem();
            }
            AbsenceReason::Disproved | AbsenceReason::MemberRemoved => {
                // A state has lasted until this view. A signal or a log knows its own end.
                if !is_recurring
                    && !self.latest.has_own_times()
                    && let Some(episode) = self.life.episodes.last_mut()
                {
                    episode.to = now;
                }
                self.life.mark_absent(now);
            }
        }
        if reason == AbsenceReason::MemberRemoved {
            self.life.stage = LifeStage::Ended;
        }
    }

    /// Returns the finding as it is shown now. Unless it lasts, it has no value and no evidence of now.
    fn to_finding(&self) -> Finding {
        let life = self.life.clone();
        let since = life.extent().map(|extent| extent.from);
        if life.is_lasting() {
            let mut finding = Finding { life, culprit: self.culprit.clone(), ..self.latest.clone() };
            // A state can be much older than the first view.
            if finding.has_own_times() {
                finding.since = since;
            }
            if let (Some(now), Some(worst)) = (&mut finding.measurement, self.worst.measurement) {
                now.peak = worst.peak;
            }
            return finding;
        }
        let mut finding = Finding {
            key: self.latest.key.clone(),
            life,
            since,
            top_load: self.top_load.clone(),
            culprit: self.culprit.clone(),
            evidence: Vec::new(),
            observations: Vec::new(),
            ..self.worst.clone()
        };
        if let Some(past) = finding.rule().past_of_episodes
            && self.life.current_episodes().len() > 1
        {
            finding.past_statement = past.to_statement(&finding.statement);
        }
        match self.life.stage {
            LifeStage::Ended => finding.next = NextStep::default(),
            _ if finding.next.action() == Some(&Action::ShowWriters) => {}
            // The steps of a rule fit only the state that it has found.
            _ if !finding.has_own_times() || matches!(finding.next.action(), Some(Action::MoveLeader(_))) => {
                finding.next =
                    NextStep::with_action("look for the cause in the signals", Action::ShowSignals);
            }
            _ => {}
        }
        match self.life.stage {
            LifeStage::Recurring => finding.severity = finding.severity.min(Severity::Warning),
            LifeStage::Unknown => finding.severity = self.latest.severity,
            LifeStage::Lasting | LifeStage::Ended => {}
        }
        finding
    }
}

/// The problems of the last hour.
#[derive(Clone, Debug, Default)]
pub(super) struct FindingTracker {
    /// A problem that comes back gets a new entry after its old one.
    problems: Vec<TrackedProblem>,
    /// Since when each delayed finding is found, by its rule and subject.
    onsets: BTreeMap<(RuleId, Option<String>), Timestamp>,
}

impl FindingTracker {
    /// Removes the findings that have not lasted long enough.
    /// Those of the first seconds of a run may be old, so they have no delay.
    pub(super) fn delay(&mut self, found: &mut Vec<Finding>, input: &Evidence<'_>) {
        let now = input.view.at;
        let known = std::mem::take(&mut self.onsets);
        found.retain(|finding| {
            if finding.rule().onset == Onset::Immediate || !finding.life.is_lasting() {
                return true;
            }
            let key = (finding.key.rule, finding.key.subject.clone());
            let since = known.get(&key).map_or(now, |since| now.min(*since));
            self.onsets.insert(key, since);
            // A level stays unusual for some seconds after a hiccup. That time does not count.
            let is_high =
                finding.signal.is_none() || finding.measurement.is_none_or(|m| Some(m.value) > m.limit);
            is_high && time_between(since, now) >= ONSET_DELAY
                || input.history.is_at_start(since)
                || self.problems.iter().any(|problem| problem.is_open() && problem.is_about(finding))
        });
    }

    /// Adds the findings of a view. Returns those to show, without the ended ones.
    pub(super) fn update(&mut self, found: Vec<Finding>, input: &Evidence<'_>) -> Vec<Finding> {
        let now = input.view.at;
        // The rules find these again under the name, with what this host knows.
        self.problems.retain(|problem| !problem.latest.members.iter().any(|key| key.is_renamed(input.view)));
        self.problems.retain_mut(|problem| {
            problem.is_found = false;
            problem.life.ended_at().is_none_or(|at| now.duration_since(at).unsigned_abs() <= RECENT)
        });
        let mut shown = Vec::new();
        for finding in found {
            if !finding.can_end() {
                shown.push(finding);
            } else if let Some(problem) = self.add(finding, now)
                && problem.is_open()
            {
                shown.push(problem.to_finding());
            }
        }
        for problem in self.problems.iter_mut().filter(|problem| problem.is_open() && !problem.is_found) {
            problem.note_absence(explain_absence(&problem.latest, input), now);
            // A warning between two episodes says more than a note about the same signal.
            if problem.is_open() && !problem.is_hidden {
                shown.retain(|other| other.is_problem() || !problem.is_about(other));
                if !shown.iter().any(|other| problem.is_about(other)) {
                    shown.push(problem.to_finding());
                }
            }
        }
        shown
    }

    /// Returns `None` for an old problem that is known already.
    fn add(&mut self, finding: Finding, now: Timestamp) -> Option<&TrackedProblem> {
        let episode = finding.life.episodes.last().copied().unwrap_or(Episode { from: now, to: now });
        let is_lasting = finding.life.is_lasting();
        let mut paused =
            self.problems.iter().filter(|p| matches!(p.life.stage, LifeStage::Recurring | LifeStage::Ended));
        if !is_lasting && paused.any(|p| p.is_about(&finding) && p.life.last_at() >= Some(episode.from)) {
            return None;
        }
        let mut problem = match self.take_open(&finding) {
            Some(mut problem) => {
                match problem.life.episodes.last_mut() {
                    Some(last) if problem.life.stage != LifeStage::Recurring => {
                        last.to = last.to.max(episode.to);
                    }
                    _ => add_episode(&mut problem.life, episode, now),
                }
                problem.keep_worst(&finding);
                TrackedProblem { latest: finding, is_hidden: false, is_found: true, ..problem }
            }
            None => self.start(&finding, episode, now),
        };
        problem.life.stage = LifeStage::Lasting;
        if !is_lasting {
            problem.life.mark_absent(now);
        }
        self.problems.push(problem);
        self.problems.last()
    }

    /// Removes the open problems that `finding` continues, and returns the oldest.
    /// A warning replaces a note. A note does not continue a warning, which has then ended.
    fn take_open(&mut self, finding: &Finding) -> Option<TrackedProblem> {
        let continued = self.problems.extract_if(.., |problem| {
            problem.is_open()
                && !problem.is_found
                && problem.is_about(finding)
                && (finding.is_problem() || !problem.latest.is_problem())
        });
        let same = continued.filter(|problem| problem.latest.is_problem() == finding.is_problem());
        same.min_by_key(|problem| problem.life.extent().map(|extent| extent.from))
    }

    /// Starts a problem. From its third episode on, it replaces its earlier entries.
    fn start(&mut self, finding: &Finding, episode: Episode, now: Timestamp) -> TrackedProblem {
        let is_earlier = |problem: &TrackedProblem| {
            !problem.is_open()
                && problem.is_about(finding)
                && problem.latest.is_problem() == finding.is_problem()
        };
        let mut life = finding.life.clone();
        life.episodes.pop();
        // A rule of its own judges how often a member is defragmented.
        if let Some(earlier) = self.problems.iter().rfind(|problem| is_earlier(problem))
            && earlier.life.episodes.len() >= life.episodes.len()
            && !finding.is_single_defragmentation()
        {
            life = earlier.life.clone();
            life.episodes
                .retain(|old| finding.has_own_times() || time_between(old.from, old.to) >= MIN_STATE_TIME);
        }
        add_episode(&mut life, episode, now);
        let start = life.extent().map(|extent| extent.from);
        let mut problem = TrackedProblem::new(finding.clone(), life);
        for earlier in self.problems.extract_if(.., |old| is_earlier(old) && old.life.last_at() >= start) {
            problem.keep_worst(&earlier.worst);
        }
        problem.keep_worst(finding);
        problem
    }

    /// Keeps the client and the key range of each load, for the time after its end.
    pub(super) fn keep_top_load(&mut self, findings: &[Finding], now: Timestamp) {
        for finding in findings.iter().filter(|f| f.life.is_lasting() && !f.top_load.is_empty()) {
            let is_high = finding.life.last_at().is_some_and(|at| time_between(at, now) <= ONSET_DELAY);
            if let Some(problem) =
                self.problems.iter_mut().find(|p| p.is_found && p.latest.key == finding.key)
                && (is_high || problem.top_load.is_empty())
            {
                problem.top_load.clone_from(&finding.top_load);
            }
        }
    }

    /// Keeps the culprit of each finding, for its pauses and for the time after its end.
    pub(super) fn keep_culprits(&mut self, findings: &[Finding]) {
        for problem in self.problems.iter_mut().filter(|problem| problem.is_found) {
            let mut all = findings.iter().chain(findings.iter().flat_map(|f| &f.merged));
            if let Some(finding) = all.find(|f| f.key == problem.latest.key) {
                problem.culprit.clone_from(&finding.culprit);
            }
        }
    }

    /// Returns the findings that have ended in the last hour.
    pub(super) fn ended(&self) -> Vec<Finding> {
        let ended = self.problems.iter().filter(|problem| {
            let time = problem.life.extent().map(|extent| time_between(extent.from, extent.to));
            // The history has each stall, with its exact length.
            !problem.is_open()
                && !problem.latest.is_single_defragmentation()
                && (problem.latest.has_own_times() || time >= Some(MIN_STATE_TIME))
        });
        ended.map(TrackedProblem::to_finding).collect()
    }

    /// Returns the signals and logs whose problem has not ended, and is not on screen.
    pub(super) fn hidden(&self) -> impl Iterator<Item = Finding> {
        let hidden =
            self.problems.iter().filter(|problem| problem.is_hidden && problem.latest.has_own_times());
        hidden.map(TrackedProblem::to_finding)
    }

    /// Returns the newest state of a finding that was shown earlier, also if it is hidden now.
    /// The result is `None` if it cannot end, or if a worse finding has replaced it.
    fn follow_up(&self, finding: &Finding) -> Option<Finding> {
        let own = &finding.parts()[0];
        let same = self.problems.iter().filter(|problem| own.can_end() && problem.is_about(own));
        let problem = same
            .filter(|problem| problem.latest.is_problem() == own.is_problem())
            .max_by_key(|problem| (problem.is_open(), problem.is_open() && problem.latest.key == own.key))?;
        // An entry with fewer episodes is from an earlier time.
        (problem.is_open() || problem.life.episodes.len() >= own.life.episodes.len())
            .then(|| problem.to_finding())
    }

    pub(super) fn set_clock(&mut self, by: SignedDuration) {
        let episodes = self.problems.iter_mut().flat_map(|problem| &mut problem.life.episodes);
        let times = episodes.flat_map(|episode| [&mut episode.from, &mut episode.to]);
        for at in times.chain(self.onsets.values_mut()) {
            *at = shift_time(*at, by);
        }
    }
}

fn add_episode(life: &mut Life, mut episode: Episode, now: Timestamp) {
    // An average can cross its limit again and again while some samples are always high.
    if life.last_at() >= Some(episode.from) {
        episode = Episode { from: now, to: now };
    }
    life.episodes.drain(..life.episodes.len().saturating_sub(MAX_EPISODES));
    life.episodes.push(episode);
}
