//! The only way from evidence to a verdict.

use jiff::Timestamp;

use super::evidence::{Evidence, Sources};
use super::finding::{Finding, RuleId};
use super::flap_filter::FlapFilter;
use super::merge::merge;
use super::observations::add_observations;
use super::rules::all_rules;
use super::signals::{Reading, ReadingCache, measure};
use super::verdict::{final_verdict, verdict};
use crate::model::{ClusterEvidence, Verdict};
use crate::poll::history::ClusterHistory;

/// The verdict, the findings and the signals of a cluster at one time.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub verdict: Verdict,
    /// The worst finding is first.
    pub findings: Vec<Finding>,
    /// In the order from cause to effect.
    pub signals: Vec<Reading>,
}

/// Diagnoses one cluster.
/// Commands, screens, the fleet, replays and plans all use it, so the same evidence gives the same verdict.
#[derive(Clone, Debug, Default)]
pub struct Diagnoser {
    pub history: ClusterHistory,
    readings: ReadingCache,
    flap_filter: FlapFilter,
}

impl Diagnoser {
    /// Returns a diagnoser that needs little memory, for one of hundreds of clusters.
    pub(crate) fn brief() -> Self {
        Self { history: ClusterHistory::brief(), ..Self::default() }
    }

    /// Diagnoses one view without earlier ones.
    pub fn once(view: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        let mut diagnoser = Self::default();
        diagnoser.history.push(view);
        diagnoser.conclude(view, sources)
    }

    /// Adds the next view of a series.
    /// A finding appears and disappears as its [`FlapPolicy`](super::FlapPolicy) says.
    pub fn follow(&mut self, view: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        self.history.push(view);
        let signals = self.readings.measure(view, &self.history);
        let input = Evidence { view, history: &self.history, sources, signals: &signals };
        let started_at = self.history.started_at().unwrap_or(Timestamp::MIN);
        let mut findings = merge(view, self.flap_filter.settle(run_rules(&input), view, started_at));
        add_observations(&input, &mut findings);
        Diagnosis { verdict: verdict(view, &findings), findings, signals }
    }

    /// Diagnoses the last view, which must be in the history.
    /// A member that has not responded yet counts as missing.
    pub fn conclude(&self, view: &ClusterEvidence, sources: &Sources<'_>) -> Diagnosis {
        let signals = measure(view, &self.history);
        let input = Evidence { view, history: &self.history, sources, signals: &signals };
        let mut findings = merge(view, run_rules(&input));
        add_observations(&input, &mut findings);
        Diagnosis { verdict: final_verdict(view, &findings), findings, signals }
    }

    /// Hides the findings of a rule without a delay, because their cause is known to be gone.
    pub(crate) fn forget(&mut self, rule: RuleId) {
        self.flap_filter.forget(rule);
    }
}

fn run_rules(input: &Evidence<'_>) -> Vec<Finding> {
    all_rules().flat_map(|rule| rule.run(input)).collect()
}
