//! The rows of the Log screen: the lines of etcd, our events and our operations, in the order of their times.

use std::sync::Arc;

use itertools::Itertools;
use jiff::Timestamp;

use crate::dashboard::state::observation::Observation;
use crate::model::cluster::event::EventKind;
use crate::model::log::entry::{EntryLevel, LogEntry};
use crate::model::{ClusterEvidence, Order, Sentence, Severity, sentence};
use crate::ops::journal::OperationOutcome;
use crate::ops::plan::PlanId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display)]
pub enum LogScope {
    #[default]
    #[strum(to_string = "warnings and events")]
    Important,
    #[strum(to_string = "all lines")]
    All,
    #[strum(to_string = "only etcdtop")]
    Etcdtop,
}

#[derive(Clone, Debug, Default)]
pub struct LogTable {
    pub scope: LogScope,
    /// The oldest is first. Empty while another screen is open.
    pub rows: Vec<LogRow>,
}

/// All texts are safe to print.
#[derive(Clone, Debug)]
pub struct LogRow {
    pub at: Timestamp,
    /// A member, or `etcdtop`.
    pub source: String,
    pub severity: Severity,
    pub text: Sentence,
    pub subject: LogSubject,
}

#[derive(Clone, Debug)]
pub enum LogSubject {
    Line(Arc<LogEntry>),
    /// Has its time on the clock of recordings.
    Event(Timestamp),
    Operation(PlanId),
    Step(PlanId),
}

impl LogTable {
    /// Makes the rows again. The lines of etcd come from `evidence`, up to the time `until`.
    pub(crate) fn fill(&mut self, shown: &Observation, evidence: &ClusterEvidence, until: Timestamp) {
        self.rows.clear();
        self.add_own_rows(shown);
        if self.scope != LogScope::Etcdtop {
            self.add_lines(evidence, until);
        }
        self.rows.order_by_key(|row| row.at);
    }

    fn add_own(&mut self, at: Timestamp, severity: Severity, text: Sentence, subject: LogSubject) {
        self.rows.push(LogRow { at, source: "etcdtop".into(), severity, text, subject });
    }

    fn add_own_rows(&mut self, shown: &Observation) {
        let operations = &shown.operations;
        let own = operations.operation.as_ref();
        for past in &operations.history.operations {
            if own.is_none_or(|own| own.plan.id != past.plan) {
                let is_good = past.end == Some(OperationOutcome::Done) || operations.is_running(past);
                let severity = if is_good { Severity::Note } else { Severity::Warning };
                let outcome = operations.describe_outcome(past);
                let text = sentence!("{}, by {}: {}", &past.title, &past.by, outcome)
                    .with_short_names(shown.evidence());
                let at = past.ended_at.or(past.at).unwrap_or_default();
                self.add_own(at, severity, text, LogSubject::Operation(past.plan.clone()));
            }
        }
        if let Some(own) = own {
            // Its end is an event too.
            for line in own.log.iter().dropping_back(own.end.iter().len()) {
                let severity = line.severity();
                self.add_own(
                    line.at,
                    severity,
                    line.text.clone().with_short_names(shown.evidence()),
                    LogSubject::Step(own.plan.id.clone()),
                );
            }
        }
        for (recorded_at, event) in shown.recorded_events().collect_vec().into_iter().rev() {
            let subject = match own {
                Some(own) if event.kind == EventKind::Operation && event.at >= own.started_at() => {
                    LogSubject::Step(own.plan.id.clone())
                }
                _ => LogSubject::Event(recorded_at),
            };
            self.add_own(event.time.latest, event.severity, event.line.clone(), subject);
        }
    }

    fn add_lines(&mut self, evidence: &ClusterEvidence, until: Timestamp) {
        for m in &evidence.members {
            let entries = evidence.newest_log_of(m).into_iter().flat_map(|log| &log.entries);
            for entry in entries.filter(|entry| entry.listed_at <= until) {
                let severity = match entry.level {
                    EntryLevel::Info if self.scope != LogScope::All => continue,
                    EntryLevel::Info | EntryLevel::Event => Severity::Note,
                    EntryLevel::Warning => Severity::Warning,
                    EntryLevel::Fatal => Severity::Critical,
                };
                let text = entry.describe(evidence).into();
                let subject = LogSubject::Line(Arc::clone(entry));
                self.rows.push(LogRow { at: entry.listed_at, source: m.label(), severity, text, subject });
            }
        }
    }
}
