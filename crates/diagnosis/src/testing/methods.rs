//! Methods that only tests may call.

use std::sync::Arc;

use itertools::Itertools;

use crate::advice::next_step::NextStep;
use crate::diagnose::timeline::entry::Entry;
use crate::diagnose::{Diagnoser, Diagnosis, Finding, Input, Pane, Purpose, RuleId, Sources};
use crate::model::{
    ClusterEvidence, ConnectionFlags, MemberKey, MemberView, MetricsSample, Sentence, Severity, TimeSpan,
    Verdict,
};

/// Only a test can search a sentence.
impl Sentence {
    pub fn member_names(&self) -> Vec<String> {
        self.members().map(ToString::to_string).collect()
    }

    pub fn contains(&self, text: &str) -> bool {
        self.to_string().contains(text)
    }

    pub fn starts_with(&self, text: &str) -> bool {
        self.to_string().starts_with(text)
    }

    pub fn ends_with(&self, text: &str) -> bool {
        self.to_string().ends_with(text)
    }
}

impl PartialEq<&str> for Sentence {
    fn eq(&self, text: &&str) -> bool {
        self.to_string().as_str() == *text
    }
}

impl PartialEq<String> for Sentence {
    fn eq(&self, text: &String) -> bool {
        *self == text.as_str()
    }
}

impl MemberView {
    pub fn metrics_mut(&mut self) -> &mut MetricsSample {
        Arc::make_mut(self.metrics.get_or_insert_default())
    }
}

impl NextStep {
    /// Fails unless each step is one sentence of at most 20 words.
    #[track_caller]
    pub fn assert_short_steps(&self) {
        for text in self.steps().iter().map(|step| step.sentence().to_string()) {
            assert!(text.split_whitespace().count() <= 20, "more than 20 words: {text}");
            let has_separator = ["; ", ". ", " $ "].iter().any(|separator| text.contains(separator));
            assert!(!has_separator && !text.ends_with('.'), "not one sentence: {text}");
        }
    }

    pub fn commands(&self) -> Vec<String> {
        self.steps().iter().filter_map(|step| step.command(&ConnectionFlags::default())).collect()
    }

    /// Returns the members in the hosts and the texts of the steps, each once.
    pub fn member_names(&self) -> Vec<String> {
        self.steps().iter().flat_map(|step| step.sentence().member_names()).unique().collect()
    }
}

impl Diagnoser {
    /// Observes the next poll of a series, with the changes of its findings.
    pub fn follow(&mut self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.observe_for(Purpose::Watch, evidence, sources)
    }

    pub fn check(&self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.clone().observe_for(Purpose::Check, evidence, sources)
    }

    pub fn report(&self, evidence: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.clone().observe_for(Purpose::Report, evidence, sources)
    }

    fn observe_for(
        &mut self,
        purpose: Purpose,
        evidence: &ClusterEvidence,
        sources: &Sources<'_>,
    ) -> Diagnosis {
        self.observe(&Input { sources: *sources, ..Input::new(Arc::new(evidence.clone()), purpose) })
    }

    /// Records that an operation of etcdtop has loaded the cluster in this time.
    pub fn add_operation(&mut self, time: TimeSpan) {
        self.history.watched.add_operation(time);
    }
}

/// Only a test can edit a diagnosis.
impl Diagnosis {
    pub fn example(evidence: ClusterEvidence, verdict: Verdict, findings: Vec<Finding>) -> Self {
        Self { findings, ..Self::without_findings(Arc::new(evidence), verdict) }
    }

    pub const fn evidence_mut(&mut self) -> &mut Arc<ClusterEvidence> {
        &mut self.evidence
    }

    pub const fn verdict_mut(&mut self) -> &mut Verdict {
        &mut self.verdict
    }

    pub const fn findings_mut(&mut self) -> &mut Vec<Finding> {
        &mut self.findings
    }

    /// Returns the entries of the timeline, each with its time.
    pub fn describe_entries(&self) -> Vec<(TimeSpan, String)> {
        let entries = self.timeline.last_hour(self.evidence.at);
        entries.map(|entry| (entry.time, describe_entry(&self.evidence, entry))).collect()
    }

    /// Returns the times of the processes that have stopped.
    pub fn stopped_runs(&self) -> Vec<TimeSpan> {
        let runs = self.evidence.members.iter().flat_map(|m| self.timeline.runs(&MemberKey::of(m)));
        runs.filter_map(|run| Some(TimeSpan::new(run.entry.time.earliest, run.stop?.0))).collect()
    }
}

fn describe_entry(evidence: &ClusterEvidence, entry: &Entry) -> String {
    use crate::diagnose::timeline::entry::EntryKind::{Election, LostConnection, Outage, Start};
    let kind = match entry.kind {
        Start(start) if start.is_after_boot => "Start after a boot".into(),
        Start(start) if start.is_in_loop => "Start in a loop".into(),
        Start(_) => "Start".into(),
        Election { .. } => "Election".into(),
        Outage { is_over } => if is_over { "Outage" } else { "Outage that lasts" }.into(),
        LostConnection(peer) => format!("LostConnection({})", evidence.name_of(peer)),
        kind => format!("{kind:?}"),
    };
    let member = entry.member.as_ref().map_or("cluster".into(), |key| key.find(evidence).unwrap().label());
    format!("{}x {member} {kind} {:?}", entry.count, entry.sources)
}

impl Finding {
    /// Returns any finding, for the tests of screens and reports.
    pub fn example(
        severity: Severity,
        line: impl Into<Sentence>,
        next: NextStep,
        observations: &[&str],
    ) -> Self {
        let mut finding = Self::new(RuleId::Settings, None, severity, line, next, "");
        for line in observations {
            finding.add_observation(*line);
        }
        finding
    }

    pub const fn set_pane(&mut self, pane: Pane) {
        self.pane = pane;
    }
}
