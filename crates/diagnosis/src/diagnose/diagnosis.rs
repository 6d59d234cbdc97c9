//! The result of the diagnoser. A caller can select from it and draw it, but not edit it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::finding::{Finding, FindingKey};
use super::incident::fold_ended_outages;
use super::readings::Reading;
use super::timeline::entries::Timeline;
use super::tracker::changes::FindingChange;
use super::verdict::first_advice;
use crate::model::cluster::fleet::ClusterSummary;
use crate::model::cluster::verdict::assess_cluster;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, Event, Ordered, Verdict, VerdictKind};

/// Screens show a finding for this long after its end, and plans warn of it.
const JUST_ENDED: Duration = Duration::from_mins(5);

/// The members, the verdict, the findings and the signals of a cluster at one time.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub(crate) evidence: Arc<ClusterEvidence>,
    pub(crate) verdict: Verdict,
    /// The findings that the reason of the verdict quotes.
    pub(crate) reasons: Vec<FindingKey>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) ended: Arc<[Finding]>,
    pub(crate) just_ended: Arc<[Finding]>,
    pub(crate) signals: Arc<[Reading]>,
    pub(crate) timeline: Arc<Timeline>,
    pub(crate) starts: BTreeMap<FindingKey, Timestamp>,
    pub(crate) events: Vec<Event>,
    pub(crate) changes: Vec<(FindingChange, Finding)>,
}

impl Default for Diagnosis {
    fn default() -> Self {
        Self::before_first_poll(Arc::default())
    }
}

impl Diagnosis {
    /// Returns a diagnosis for which no rule has run.
    pub fn before_first_poll(evidence: Arc<ClusterEvidence>) -> Self {
        let verdict = assess_cluster(&evidence);
        Self::without_findings(evidence, verdict)
    }

    pub(crate) fn without_findings(evidence: Arc<ClusterEvidence>, verdict: Verdict) -> Self {
        Self {
            evidence,
            verdict,
            reasons: Vec::new(),
            findings: Vec::new(),
            ended: Arc::default(),
            just_ended: Arc::default(),
            signals: Arc::default(),
            timeline: Arc::default(),
            starts: BTreeMap::new(),
            events: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Returns the evidence with corrected states. For example, a member is not hung while etcdtop defragments it.
    pub const fn evidence(&self) -> &Arc<ClusterEvidence> {
        &self.evidence
    }

    pub const fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Returns the verdict with the worst finding as its reason, for one row of a list of clusters.
    pub fn verdict_with_worst_finding(&self) -> Verdict {
        let reason = self.findings.first().map_or_else(|| self.verdict.reason.clone(), Finding::line);
        Verdict { reason, ..self.verdict.clone() }
    }

    /// Returns whether the cluster is degraded or corrupt, also if a finding has made the verdict worse.
    pub fn is_degraded_or_corrupt(&self) -> bool {
        matches!(assess_cluster(&self.evidence).kind, VerdictKind::Degraded | VerdictKind::Corrupt)
    }

    /// Returns the findings that have not ended. The worst is first.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns the findings that have ended in the last hour. They do not count for the verdict.
    pub fn ended(&self) -> &[Finding] {
        &self.ended
    }

    /// Returns the findings that have ended in the last five minutes: the newest first, and notes last.
    /// A problem that is back is left out.
    pub fn just_ended(&self) -> &[Finding] {
        &self.just_ended
    }

    /// Returns the findings that a plan must know: also those that have just ended.
    pub fn findings_for_plan(&self) -> Vec<Finding> {
        [&self.findings[..], &self.just_ended].concat()
    }

    /// Returns the readings in the order from cause to effect.
    pub fn signals(&self) -> &[Reading] {
        &self.signals
    }

    /// Returns the time at which each finding has appeared. Empty except for a dashboard.
    pub const fn starts(&self) -> &BTreeMap<FindingKey, Timestamp> {
        &self.starts
    }

    /// Returns the events since the last diagnosis. Empty except for a dashboard.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Returns what has started, changed and ended since the last diagnosis, the ends first.
    /// Empty except for a watch.
    pub fn changes(&self) -> &[(FindingChange, Finding)] {
        &self.changes
    }

    /// Returns the row of the cluster in the fleet. Keys do not work there, so the next step has none.
    pub fn summary(&self) -> ClusterSummary {
        ClusterSummary::new(&self.evidence, self.verdict.clone(), first_advice(&self.findings, &self.reasons))
    }
}

/// See [`Diagnosis::just_ended`].
pub(super) fn select_just_ended(ended: &[Finding], lasting: &[Finding], now: Timestamp) -> Vec<Finding> {
    let is_new = |f: &&Finding| f.life.last_at().is_some_and(|at| time_between(at, now) <= JUST_ENDED);
    let mut selected = ended
        .iter()
        .filter(|f| is_new(f) && !f.can_wait)
        .filter(|old| !lasting.iter().any(|f| f.key == old.key && f.severity >= old.severity))
        .cloned()
        .ordered_by_key(|f| Reverse((f.is_problem(), f.life.last_at())))
        .collect();
    fold_ended_outages(&mut selected);
    selected
}
