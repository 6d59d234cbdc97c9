//! Computes the texts of the coach from what it observes. No I/O. It knows only what a user could see too.

mod sandbox_menu;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::actions::{LabAction, SlotAssignment};
use super::clients::write_probe::WriteProbeStates;
use super::controller::state::LabState;
use super::error::ActionError;
use super::observations::{FinishedAction, GoalContext, LabHost, ScenarioHistory};
use super::scenario::{MYSTERY, Scenario};
use super::texts::CodeSource;
use super::view::diagram::Diagram;
use super::view::{ActionChoice, CoachEvent, CoachView, ScenarioState, WatcherView};
use crate::diagnose::describe_changes;
use crate::model::text::printable;
use crate::model::{ClusterEvidence, Outage};
use sandbox_menu::{OfferedGroup, SandboxMenu};

/// After this time without a symptom the scenario has failed. A busy host needs minutes.
const SYMPTOM_TIMEOUT: Duration = Duration::from_secs(180);

const MAX_CHANGES: usize = 200;

/// The coach observes this besides the responses of the members.
#[derive(Clone, Debug, Default)]
pub struct LabObservation {
    pub write_probes: WriteProbeStates,
    /// `None` if the scenario has no watching client.
    pub consumer: Option<WatcherView>,
    pub host: LabHost,
}

#[derive(Debug)]
pub struct Coach {
    scenario: Scenario,
    is_mystery: bool,
    slots: SlotAssignment,
    state: ScenarioState,
    injected_at: Option<Timestamp>,
    step: usize,
    /// Number of shown hints of the current step.
    shown_hints: usize,
    mistakes: Vec<String>,
    changes: Vec<CoachEvent>,
    running_action: Option<String>,
    missing: Option<String>,
    observation: LabObservation,
    diagram: Option<Diagram>,
    observed: Vec<String>,
    conclusion: Option<String>,
    lab_state: LabState,
    history: ScenarioHistory,
    /// Views at the start of the user's work and at the start of the current step.
    start: Option<Arc<ClusterEvidence>>,
    step_start: Option<Arc<ClusterEvidence>>,
    now: Option<Arc<ClusterEvidence>>,
}

impl Coach {
    /// With `is_mystery`, the coach hides the name of the scenario.
    pub fn new(scenario: &Scenario, slots: SlotAssignment, is_mystery: bool) -> Self {
        Self {
            scenario: if is_mystery { scenario.as_mystery() } else { *scenario },
            is_mystery,
            slots,
            state: ScenarioState::Preparing("the lab sets up the cluster".into()),
            injected_at: None,
            step: 0,
            shown_hints: 0,
            mistakes: Vec::new(),
            changes: Vec::new(),
            running_action: None,
            missing: None,
            observation: LabObservation::default(),
            diagram: None,
            observed: Vec::new(),
            conclusion: None,
            lab_state: LabState::default(),
            history: ScenarioHistory::default(),
            start: None,
            step_start: None,
            now: None,
        }
    }

    pub fn without_lesson(slots: SlotAssignment) -> Self {
        Self { state: ScenarioState::Sandbox, ..Self::new(&Scenario::without_lesson(), slots, false) }
    }

    /// All faults were injected. The symptom must follow.
    pub fn faults_injected(&mut self, at: Timestamp) {
        if self.state == ScenarioState::Sandbox {
            return;
        }
        self.injected_at = Some(at);
        self.state = ScenarioState::Preparing("waiting until the cluster is ready".into());
    }

    /// The lab cannot show the scenario.
    pub fn fail(&mut self, reason: &str) {
        self.state = ScenarioState::Lost(printable(&format!("the lab has failed: {reason}")).into_owned());
    }

    /// Returns the actions that are in no group.
    pub fn actions(&self) -> Vec<LabAction> {
        match self.sandbox_menu() {
            None => self.scenario.actions(&self.slots),
            Some(menu) if menu.needs_repair() => vec![LabAction::RepairAll],
            Some(_) => Vec::new(),
        }
    }

    /// Returns `None` during a lesson, where the menu would give the fault away.
    fn sandbox_menu(&self) -> Option<SandboxMenu<'_>> {
        if matches!(self.state, ScenarioState::Preparing(_) | ScenarioState::Running) {
            return None;
        }
        let view = &self.now.as_ref()?.view;
        Some(SandboxMenu {
            lab_state: &self.lab_state,
            view,
            diagram: self.diagram.as_ref(),
            slots: &self.slots,
        })
    }

    fn groups(&self) -> Vec<OfferedGroup> {
        self.sandbox_menu().map_or_default(|menu| menu.groups())
    }

    /// Returns `None` if the menu does not have this choice any more.
    pub fn find_action(&self, choice: &ActionChoice) -> Option<LabAction> {
        let mut all = self.groups().into_iter().flat_map(|group| group.actions).chain(self.actions());
        all.find(|action| action.choice(&self.slots) == *choice)
    }

    pub fn set_lab_state(&mut self, lab_state: LabState) {
        self.lab_state = lab_state;
        self.mark_delayed_members();
    }

    fn mark_delayed_members(&mut self) {
        let Some(Diagram::Write(write)) = &mut self.diagram else { return };
        for row in &mut write.members {
            row.is_delayed = self
                .lab_state
                .members
                .iter()
                .any(|m| m.has_slow_network && self.slots.name(m.slot) == row.name);
        }
    }

    pub const fn finished_steps(&self) -> usize {
        self.step
    }

    /// Returns whether the user can work on the scenario now.
    pub fn is_running(&self) -> bool {
        self.state == ScenarioState::Running
    }

    /// Only one action runs at a time, and only while the user can work.
    pub const fn can_start_action(&self) -> bool {
        !matches!(self.state, ScenarioState::Preparing(_)) && self.running_action.is_none()
    }

    pub fn show_hint(&mut self) {
        if self.is_running() {
            let count = self.scenario.texts.steps[self.step].hints.len();
            self.shown_hints = (self.shown_hints + 1).min(count);
        }
    }

    pub fn start_action(&mut self, action: LabAction, at: Timestamp) {
        let title = action.choice(&self.slots).title;
        self.add_event(CoachEvent::from_action(at, format!("you: {title}")));
        self.running_action = Some(title);
    }

    /// Returns the reason.
    pub fn refuse(&mut self, choice: &ActionChoice, at: Timestamp) -> String {
        let reason = format!("not possible now: {}", choice.title);
        self.add_event(CoachEvent::from_action(at, reason.clone()));
        reason
    }

    pub fn finish_action(&mut self, action: LabAction, result: Result<String, ActionError>, at: Timestamp) {
        self.running_action = None;
        self.add_event(match &result {
            Ok(line) if !self.is_running() => CoachEvent::from_action(at, printable(line).into_owned()),
            Ok(line) => CoachEvent::from_change(at, printable(line).into_owned()),
            Err(error) => CoachEvent::from_action(at, format!("refused: {}", printable(&error.to_string()))),
        });
        self.history.actions.push(FinishedAction { action, error: result.err() });
    }

    /// A member has exited by itself.
    pub fn report_exit(&mut self, line: &str, at: Timestamp) {
        self.add_event(CoachEvent::from_action(at, printable(line).into_owned()));
    }

    /// The next view checks the goal with it.
    pub fn set_diagram(&mut self, diagram: Option<Diagram>) {
        self.diagram = diagram;
        self.mark_delayed_members();
    }

    fn add_change(&mut self, at: Timestamp, line: String) {
        self.add_event(CoachEvent::from_change(at, line));
    }

    fn add_event(&mut self, event: CoachEvent) {
        self.changes.push(event);
        if self.changes.len() > MAX_CHANGES {
            self.changes.remove(0);
        }
    }

    /// Reads the next observation. One view finishes at most one step.
    pub fn observe(&mut self, evidence: &Arc<ClusterEvidence>, observation: LabObservation) {
        if self.state != ScenarioState::Sandbox {
            self.report_changes(evidence, &observation);
        }
        self.observation = observation;
        self.now = Some(Arc::clone(evidence));
        match self.state {
            ScenarioState::Preparing(_) => self.check_symptom(evidence),
            ScenarioState::Running => self.check_goal(evidence),
            ScenarioState::Sandbox | ScenarioState::Solved | ScenarioState::Lost(_) => {}
        }
    }

    /// The user can start as soon as the symptom is visible.
    fn check_symptom(&mut self, evidence: &Arc<ClusterEvidence>) {
        let Some(injected_at) = self.injected_at else { return };
        self.history.add_view(evidence);
        let symptom = (self.scenario.check_symptom)(&self.goal_context(evidence));
        match symptom {
            Ok(()) => {
                self.state = ScenarioState::Running;
                self.history.start();
                self.history.had_slow_disk = self.has_slow_disk();
                self.start = Some(Arc::clone(evidence));
                self.step_start = Some(Arc::clone(evidence));
                self.missing = None;
                // The events before the symptom would give the cause away.
                self.changes.clear();
            }
            Err(missing) => {
                let missing = self.slots.fill_in_names(&missing);
                if evidence.at.duration_since(injected_at).unsigned_abs() > SYMPTOM_TIMEOUT {
                    self.fail(&format!("the symptom did not appear: {missing}"));
                }
                self.missing = Some(missing);
            }
        }
    }

    fn check_goal(&mut self, evidence: &Arc<ClusterEvidence>) {
        self.history.add_view(evidence);
        let context = self.goal_context(evidence);
        let made = self.scenario.mistakes.iter().filter(|(was_made, _)| was_made(&context));
        let mut mistakes: Vec<_> = made.map(|(_, mistake)| *mistake).collect();
        if self.history.lost_quorum && !matches!(context.start.outage(), Some(Outage::QuorumLost { .. })) {
            mistakes.push("the quorum was lost, and writes failed for a while");
        }
        let lost = (self.scenario.lost)(&context);
        let goal = (self.scenario.goals[self.step])(&context);
        let observed = if goal.is_ok() { (self.scenario.observed)(&context) } else { None };
        for mistake in mistakes {
            let mistake = self.slots.fill_in_names(mistake);
            if !self.mistakes.contains(&mistake) {
                self.mistakes.push(mistake);
            }
        }
        if let Some(reason) = lost {
            self.state = ScenarioState::Lost(self.slots.fill_in_names(&reason));
            return;
        }
        if let Err(missing) = goal {
            self.missing = Some(printable(&self.slots.fill_in_names(&missing)).into_owned());
            return;
        }
        self.conclusion = observed.map(|line| printable(&self.slots.fill_in_names(&line)).into_owned());
        self.observed.extend(self.conclusion.clone());
        self.missing = None;
        self.step += 1;
        self.shown_hints = 0;
        self.step_start = Some(Arc::clone(evidence));
        if self.step == self.scenario.goals.len() {
            self.state = ScenarioState::Solved;
        }
    }

    fn goal_context<'a>(&'a self, now: &'a ClusterEvidence) -> GoalContext<'a> {
        GoalContext {
            start: &self.start.as_deref().unwrap_or(now).view,
            step: &self.step_start.as_deref().unwrap_or(now).view,
            step_number: self.step + 1,
            now,
            history: &self.history,
            write_probes: &self.observation.write_probes,
            consumer: self.observation.consumer.as_ref(),
            snapshots: &self.observation.host.snapshots,
            empty_members: &self.observation.host.empty_members,
            readers: &self.observation.host.readers,
            diagram: self.diagram.as_ref(),
            slots: &self.slots,
            has_slow_disk: self.has_slow_disk(),
        }
    }

    fn has_slow_disk(&self) -> bool {
        self.lab_state.members.iter().any(|m| m.has_slow_disk)
    }

    /// Adds what changed since the last view, and the effect on clients.
    fn report_changes(&mut self, evidence: &ClusterEvidence, observation: &LabObservation) {
        let Some(before) = self.now.clone() else { return };
        for line in describe_changes(&before, evidence) {
            self.add_change(evidence.at, line.to_string());
        }
        for (name, now) in &observation.write_probes {
            let worked = self.observation.write_probes.get(name).is_none_or(|before| before.works);
            if worked != now.works {
                let change = if now.works { "work again" } else { "fail" };
                self.add_change(evidence.at, format!("writes through {name} {change}"));
            }
        }
        if let (Some(before), Some(now)) = (&self.observation.consumer, &observation.consumer)
            && let (None, Some(compacted)) = (before.cancelled_at, now.cancelled_at)
        {
            let next = now.next_revision;
            let line =
                format!("the watch of the consumer at {next} was cancelled: compacted up to {compacted}");
            self.add_change(evidence.at, line);
        }
    }

    pub fn current_view(&self) -> CoachView {
        let of_lab = CoachView {
            scenario: self.scenario.name.to_owned(),
            changed: self.changes.clone(),
            choices: self.actions().into_iter().map(|action| action.choice(&self.slots)).collect(),
            groups: self.groups().into_iter().map(|group| group.shown).collect(),
            running_action: self.running_action.clone(),
            state: self.state.clone(),
            diagram: self.diagram.clone(),
            ..CoachView::default()
        };
        if self.state == ScenarioState::Sandbox { of_lab } else { self.add_lesson(of_lab) }
    }

    fn add_lesson(&self, of_lab: CoachView) -> CoachView {
        let scenario = &self.scenario;
        let is_over = matches!(self.state, ScenarioState::Solved | ScenarioState::Lost(_));
        let last = scenario.goals.len() - 1;
        let step = &scenario.texts.steps[self.step.min(last)];
        let has_chosen_diagram =
            self.history.actions.iter().any(|done| matches!(done.action, LabAction::Show(_)));
        let (debrief, sources) = if is_over { self.debrief() } else { Default::default() };
        let mut view = CoachView {
            title: self.slots.fill_in_names(&scenario.texts.title),
            symptom: self.slots.fill_in_names(&scenario.texts.symptom),
            step: self.step.min(last) + 1,
            step_count: scenario.goals.len(),
            task: self.slots.fill_in_names(&step.task),
            where_to_look: self.slots.fill_in_names(&step.where_to_look),
            is_about_revisions: step.is_about_revisions && !has_chosen_diagram,
            is_about_election: step.is_about_election && !has_chosen_diagram,
            missing: self.missing.clone(),
            hints: step
                .hints
                .iter()
                .take(self.shown_hints)
                .map(|hint| self.slots.fill_in_names(hint))
                .collect(),
            hints_left: if self.is_running() { step.hints.len() - self.shown_hints } else { 0 },
            mistakes: self.mistakes.clone(),
            debrief,
            sources,
            watcher: self.observation.consumer.clone(),
            observed: self.observed.clone(),
            conclusion: self.conclusion.clone(),
            ..of_lab
        };
        if self.is_mystery && !is_over {
            view.conclusion = None;
            MYSTERY.clone_into(&mut view.scenario);
            view.title = "Mystery".into();
            view.symptom = "Something is wrong with this cluster.".into();
            view.step = 1;
            view.step_count = 1;
            view.task = "Fix the problem: all members healthy, writes work, and no data is lost.".into();
            view.where_to_look = "1 Overview, 2 Members and 4 Log; e explains".into();
            view.missing = view.missing.map(|_| "the problem still exists".into());
        }
        view
    }

    /// Returns the paragraphs and their sources.
    fn debrief(&self) -> (Vec<String>, Vec<String>) {
        let mut lines = Vec::new();
        let mut sources = Vec::new();
        for (number, paragraph) in (1..).zip(&self.scenario.texts.debrief) {
            lines.push(format!("{} [{number}]", self.slots.fill_in_names(&paragraph.text)));
            for source in &paragraph.sources {
                let place = CodeSource::parse(source).map_or_else(|| source.clone(), |code| code.url());
                sources.push(format!("[{number}] {place}"));
            }
        }
        (lines, sources)
    }
}

#[cfg(test)]
mod tests;
