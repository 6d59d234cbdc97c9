//! Follows findings from their start to their end.
//!
//! The rule:
//! 1. A finding with a delayed onset is shown after it has lasted for 10 s, a latency after 4 s.
//!    A stall is shown at once.
//! 2. A finding continues an open problem with the same rule and subject, and a common member.
//!    A warning replaces a note. A note does not continue a warning.
//! 3. A problem that its rule no longer finds ends only if a measurement disproves it (`absence.rs`).
//!    Until then its stage is unknown.
//! 4. From its third episode in 15 minutes on, a problem keeps coming back (`life.rs`). Between its episodes
//!    it stays on screen, at most as a warning.
//! 5. A problem that does not last shows its worst values. It is forgotten an hour after its end.
//! 6. A quiet problem is in the past tense, and at most a warning. Its rule says when it is quiet. In the report of
//!    a command, so is each unplanned problem that has ended while the command observed.
//!
//! Example: the fsyncs of m1 are slow from 12:00 to 12:02. If `/metrics` then fails, the finding stays with
//! `unknown now`. It ends with the first scrape that shows fast fsyncs.

mod absence;
pub mod changes;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use self::absence::{AbsenceReason, explain_absence};
use super::evidence::RuleInput;
use super::finding::life::{Episode, Life, LifeStage};
use super::finding::reports::{Culprit, TopLoad};
use super::finding::{Finding, FindingKind, Onset, OutageRole, RuleId};
use super::signals::Signal;
use super::timeline::entry::Entry;
use super::timeline::windows::Effect;
use crate::advice::change::harmless;
use crate::advice::next_step::{Action, NextStep};
use crate::model::host::settings::place::SettingPlace;
use crate::model::metrics::RECENT;
use crate::model::units::{shift_time, time_between};
use crate::model::{Severity, TimeSpan};

/// A finding with [`Onset::Delayed`] is shown after it has lasted this long, which is two scrapes.
const ONSET_DELAY: Duration = Duration::from_secs(10);
/// A latency has its own rule against hiccups, which may already have taken two scrapes.
const LATENCY_ONSET_DELAY: Duration = Duration::from_secs(4);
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
    // What the incident has added. It is still shown when the problem no longer lasts.
    limits: Vec<SettingPlace>,
    top_load: TopLoad,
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
            limits: Vec::new(),
            top_load: TopLoad::default(),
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

    /// Returns whether it is about `finding`, and both are notes or both are more than that.
    fn is_same_problem(&self, finding: &Finding) -> bool {
        self.is_about(finding) && self.latest.is_problem() == finding.is_problem()
    }

    fn started_at(&self) -> Option<Timestamp> {
        self.life.extent().map(|extent| extent.from)
    }

    /// Adds the finding of the newest view to an open problem.
    fn continue_with(&mut self, finding: Finding, episode: Episode, now: Timestamp) {
        if self.life.stage != LifeStage::Recurring
            && let Some(last) = self.life.episodes.last_mut()
        {
            last.to = last.to.max(episode.to);
        } else {
            add_episode(&mut self.life, episode, now);
        }
        self.keep_worst(&finding);
        self.latest = finding;
        self.is_hidden = false;
        self.is_found = true;
    }

    fn keep_worst(&mut self, finding: &Finding) {
        let severity = self.worst.severity.max(finding.severity);
        if replaces_worst(finding, &self.worst) {
            self.worst = finding.clone();
        }
        self.worst.severity = severity;
    }

    fn note_absence(&mut self, reason: AbsenceReason, now: Timestamp) {
        self.is_hidden = false;
        match reason {
            AbsenceReason::Hidden | AbsenceReason::Unmeasured => {
                // A warning between two episodes claims nothing about now.
                if self.life.stage != LifeStage::Recurring {
                    self.life.stage = LifeStage::Unknown;
                    self.is_hidden = reason == AbsenceReason::Hidden || !self.latest.is_problem();
                }
            }
            AbsenceReason::Disproved => {
                self.close_episode(now);
                self.life.mark_absent(now);
            }
            AbsenceReason::MemberRemoved => {
                self.close_episode(now);
                self.life.stage = LifeStage::Ended;
            }
        }
    }

    /// A state has lasted until this view. A rule that reads signals or a log knows the end.
    fn close_episode(&mut self, now: Timestamp) {
        if self.life.stage != LifeStage::Recurring
            && self.latest.life.episodes.is_empty()
            && let Some(episode) = self.life.episodes.last_mut()
        {
            episode.to = now;
        }
    }

    /// Returns whether it has ended, and belongs in the list of ended findings.
    fn is_listed_as_ended(&self) -> bool {
        // The history has each defragmentation, with its exact length.
        if self.is_open() || self.latest.is_single_defragmentation() {
            return false;
        }
        self.latest.has_own_times() || self.life.extent().is_some_and(is_long_enough)
    }

    /// Returns whether it has ended after the first view, and is neither planned work nor repaired by that.
    fn has_ended_under_observation(&self, input: &RuleInput<'_>) -> bool {
        let finding = &self.worst;
        let history = input.history;
        let Some((time, started_at)) = self.life.extent().zip(history.started_at()) else { return false };
        if !self.is_listed_as_ended()
            || !finding.is_problem()
            || finding.kind == FindingKind::Defragmentation
            || time.to <= started_at
        {
            return false;
        }
        // Signals and logs leave out planned work by themselves.
        if finding.has_own_times() {
            return true;
        }
        // An old state, such as a fragmented db, ends only by a repair.
        if finding.role.is_none() && history.is_at_start(time.from) {
            return false;
        }
        // A leader that stops leaves the others without a leader.
        let is_involved = |restart: &Entry| {
            finding.role == Some(OutageRole::Outage) || finding.members.iter().any(|m| restart.is_of(m))
        };
        if finding.role.is_some()
            && input.timeline.has_planned_restart_in(
                is_involved,
                TimeSpan::new(time.from, time.to),
                started_at,
            )
        {
            return false;
        }
        !input.timeline.explains(Effect::Delay, TimeSpan::point(time.from))
    }

    /// Returns the finding as it is shown now.
    fn to_finding(&self) -> Finding {
        let mut finding = if self.life.is_lasting() { self.present_finding() } else { self.past_finding() };
        finding.life = self.life.clone();
        finding.context.kept_culprit.clone_from(&self.culprit);
        finding
    }

    fn present_finding(&self) -> Finding {
        let mut finding = self.latest.clone();
        // A state can be much older than the first view, so its rule knows its start better.
        if finding.has_own_times() {
            finding.since = self.started_at();
        }
        if let Some(now) = &mut finding.measurement
            && let Some(worst) = self.worst.measurement
        {
            now.peak = worst.peak;
        }
        finding
    }

    /// Returns the finding at its peak, without the evidence of that time.
    fn past_finding(&self) -> Finding {
        let mut finding = Finding {
            key: self.latest.key.clone(),
            severity: self.past_severity(),
            since: self.started_at(),
            next: self.past_steps(),
            evidence: Vec::new(),
            observations: Vec::new(),
            ..self.worst.clone()
        };
        // The lines of a log stay true. The evidence of a signal has the values of now.
        if self.life.is_quiet() && self.latest.life.is_quiet() && self.latest.signal.is_none() {
            finding.evidence.clone_from(&self.latest.evidence);
            finding.observations.clone_from(&self.latest.observations);
        }
        finding.context.settings.limits.clone_from(&self.limits);
        finding.context.load.top.clone_from(&self.top_load);
        if let Some(past) = finding.rule().past_of_episodes
            && self.life.current_episodes().len() > 1
        {
            finding.past_statement = past.to_statement(&finding.statement);
        }
        finding
    }

    fn past_severity(&self) -> Severity {
        match self.life.stage {
            LifeStage::Quiet | LifeStage::Recurring => self.worst.severity.min(Severity::Warning),
            LifeStage::Unknown => self.latest.severity,
            LifeStage::Lasting | LifeStage::Ended => self.worst.severity,
        }
    }

    fn past_steps(&self) -> NextStep {
        if self.life.stage == LifeStage::Ended {
            return NextStep::default();
        }
        if self.life.is_quiet() && self.latest.life.is_quiet() {
            return self.latest.next.clone();
        }
        // The steps for a state fit only while the rule finds that state.
        let still_fits = match self.worst.next.action() {
            Some(Action::ShowWriters) => true,
            Some(Action::MoveLeader(_)) => false,
            _ => self.worst.has_own_times(),
        };
        if still_fits {
            return self.worst.next.clone();
        }
        harmless!("look for the cause in the signals").by_action(Action::ShowSignals)
    }
}

/// Returns whether `new` shows a problem at least as well as `worst`, its peak so far.
fn replaces_worst(new: &Finding, worst: &Finding) -> bool {
    let members = new.members.len().cmp(&worst.members.len());
    if let (Some(new), Some(old)) = (&new.measurement, &worst.measurement) {
        return new.is_worse_than(old) || (members.is_ge() && !old.is_worse_than(new));
    }
    // A log has counted all lines so far.
    if new.has_own_times() {
        return members.is_ge();
    }
    new.severity > worst.severity || members.is_gt()
}

/// During an outage, the state of a member has no finding of its own. It has started before that finding.
fn start_of_state(finding: &Finding, input: &RuleInput<'_>) -> Timestamp {
    let now = input.evidence.at;
    if finding.role != Some(OutageRole::MissingMember) {
        return now;
    }
    let mut start = None;
    for key in &finding.members {
        let Some(m) = key.find(input.evidence) else { return now };
        let Some(failed_at) = input.history.watched.failed_since(key) else { return now };
        // It may have failed in another way before.
        start = start.max(Some(failed_at.max(m.since)));
    }
    start.unwrap_or(now).min(now)
}

/// A stall has its own rule against hiccups, so it needs no delay.
fn is_stall(finding: &Finding, input: &RuleInput<'_>) -> bool {
    input.signal_of(finding).is_some_and(Signal::is_slowest_call)
}

fn is_long_enough(state: Episode) -> bool {
    time_between(state.from, state.to) >= MIN_STATE_TIME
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
    pub(super) fn delay(&mut self, found: &mut Vec<Finding>, input: &RuleInput<'_>) {
        let now = input.evidence.at;
        let known = std::mem::take(&mut self.onsets);
        found.retain(|finding| {
            if finding.rule().onset == Onset::Immediate
                || !finding.life.is_current()
                || is_stall(finding, input)
            {
                return true;
            }
            let key = (finding.key.rule, finding.key.subject.clone());
            let since = known.get(&key).map_or(now, |since| now.min(*since));
            self.onsets.insert(key, since);
            let is_shown = self.problems.iter().any(|problem| problem.is_open() && problem.is_about(finding));
            if is_shown || input.history.is_at_start(since) {
                return true;
            }
            // A level stays unusual for some seconds after a hiccup. That time does not count.
            let is_high =
                finding.signal.is_none() || finding.measurement.is_none_or(|m| Some(m.value) > m.limit);
            let is_latency = input.signal_of(finding).is_some_and(Signal::is_latency);
            is_high && time_between(since, now) >= if is_latency { LATENCY_ONSET_DELAY } else { ONSET_DELAY }
        });
    }

    /// Adds the findings of a view. Returns those to show, without the ended ones.
    pub(super) fn update(&mut self, found: Vec<Finding>, input: &RuleInput<'_>) -> Vec<Finding> {
        let now = input.evidence.at;
        // The rules find these again under the name, with what this host knows.
        self.problems
            .retain(|problem| !problem.latest.members.iter().any(|key| key.is_renamed(input.evidence)));
        self.problems.retain(|problem| {
            problem.life.ended_at().is_none_or(|at| now.duration_since(at).unsigned_abs() <= RECENT)
        });
        for problem in &mut self.problems {
            problem.is_found = false;
        }
        let mut shown = Vec::new();
        for finding in found {
            if !finding.can_end() {
                shown.push(finding);
            } else if let Some(problem) = self.add(finding, input)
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
    fn add(&mut self, finding: Finding, input: &RuleInput<'_>) -> Option<&TrackedProblem> {
        let now = input.evidence.at;
        let episode = match finding.life.episodes.last() {
            Some(episode) => *episode,
            None => Episode { from: start_of_state(&finding, input), to: now },
        };
        let is_lasting = finding.life.is_lasting();
        let is_quiet = finding.life.is_quiet();
        if !is_lasting && self.has_past_episode(&finding, episode) {
            return None;
        }
        let mut problem = match self.take_open(&finding) {
            Some(mut problem) => {
                problem.continue_with(finding, episode, now);
                problem
            }
            None => self.start(&finding, episode, now),
        };
        problem.life.stage = LifeStage::Lasting;
        if !is_lasting {
            problem.life.mark_absent(now);
        }
        if is_quiet && !problem.is_open() {
            problem.life.stage = LifeStage::Quiet;
        }
        self.problems.push(problem);
        self.problems.last()
    }

    fn has_past_episode(&self, finding: &Finding, episode: Episode) -> bool {
        self.problems.iter().any(|problem| {
            matches!(problem.life.stage, LifeStage::Recurring | LifeStage::Ended)
                && problem.is_about(finding)
                && problem.life.last_at() >= Some(episode.from)
        })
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
        same.min_by_key(TrackedProblem::started_at)
    }

    /// Starts a problem. From its third episode on, it replaces its earlier entries.
    fn start(&mut self, finding: &Finding, episode: Episode, now: Timestamp) -> TrackedProblem {
        let mut life = self.earlier_life(finding);
        add_episode(&mut life, episode, now);
        let mut problem = TrackedProblem::new(finding.clone(), life);
        let start = problem.started_at();
        let replaced = self.problems.extract_if(.., |old| {
            !old.is_open() && old.is_same_problem(finding) && old.life.last_at() >= start
        });
        for earlier in replaced {
            problem.keep_worst(&earlier.worst);
        }
        problem.keep_worst(finding);
        problem
    }

    /// Returns the episodes before the newest: those of an ended entry, unless the rule knows more.
    fn earlier_life(&self, finding: &Finding) -> Life {
        let mut of_rule = finding.life.clone();
        of_rule.episodes.pop();
        // A rule of its own judges how often a member is defragmented.
        if finding.is_single_defragmentation() {
            return of_rule;
        }
        let ended = self.problems.iter().rfind(|old| !old.is_open() && old.is_same_problem(finding));
        let Some(ended) = ended else { return of_rule };
        if ended.life.episodes.len() < of_rule.episodes.len() {
            return of_rule;
        }
        let mut life = ended.life.clone();
        if !finding.has_own_times() {
            life.episodes.retain(|episode| is_long_enough(*episode));
        }
        life
    }

    /// Keeps the limits and the top load of each finding, for the time after its end.
    pub(super) fn keep_line_details(&mut self, findings: &[Finding], now: Timestamp) {
        for finding in findings.iter().filter(|f| f.life.is_lasting()) {
            let limits = &finding.context.settings.limits;
            let top_load = &finding.context.load.top;
            if limits.is_empty() && top_load.is_empty() {
                continue;
            }
            let problem = self.problems.iter_mut().find(|p| p.is_found && p.latest.key == finding.key);
            let Some(problem) = problem else { continue };
            // A finding lasts for some time after its load. The top client of that time is a harmless one.
            let is_high = finding.life.last_at().is_some_and(|at| time_between(at, now) <= ONSET_DELAY);
            let is_first = problem.limits.is_empty() && problem.top_load.is_empty();
            if is_high || is_first {
                problem.limits.clone_from(limits);
                problem.top_load.clone_from(top_load);
            }
        }
    }

    /// Keeps the culprit of each finding, for its pauses and for the time after its end.
    pub(super) fn keep_culprits(&mut self, findings: &[Finding]) {
        for problem in self.problems.iter_mut().filter(|problem| problem.is_found) {
            let mut all = findings.iter().chain(findings.iter().flat_map(Finding::parts));
            if let Some(finding) = all.find(|f| f.key == problem.latest.key) {
                problem.culprit = finding.culprit().cloned();
            }
        }
    }

    /// Makes the problems quiet that have ended since the first view, and returns them. Each counts once.
    pub(super) fn reopen_observed(&mut self, input: &RuleInput<'_>) -> Vec<Finding> {
        let mut reopened = Vec::new();
        for index in (0..self.problems.len()).rev() {
            let problem = &self.problems[index];
            let is_shown = |other: &TrackedProblem| {
                other.is_open() && !other.is_hidden && other.is_same_problem(&problem.latest)
            };
            if problem.has_ended_under_observation(input) && !self.problems.iter().any(is_shown) {
                self.problems[index].life.stage = LifeStage::Quiet;
                reopened.push(self.problems[index].to_finding());
            }
        }
        reopened
    }

    /// Returns the findings that have ended in the last hour.
    pub(super) fn ended(&self) -> Vec<Finding> {
        self.problems.iter().filter(|p| p.is_listed_as_ended()).map(TrackedProblem::to_finding).collect()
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
        if !own.can_end() {
            return None;
        }
        let problem =
            self.problems.iter().filter(|problem| problem.is_same_problem(own)).max_by_key(|problem| {
                (problem.is_open(), problem.is_open() && problem.latest.key == own.key)
            })?;
        // An ended entry with fewer episodes is from an earlier time.
        if !problem.is_open() && problem.life.episodes.len() < own.life.episodes.len() {
            return None;
        }
        Some(problem.to_finding())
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
