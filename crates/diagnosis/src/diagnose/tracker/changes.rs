//! What has started, changed and ended between two views, for the timeline and for `diagnose --watch`.

use std::cmp::Ordering;

use serde::Serialize;

use super::FindingTracker;
use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::{Finding, FindingKey};
use crate::model::Severity;

/// What has happened to a finding. A new value is not a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum FindingChange {
    Found,
    Worse,
    Better,
    /// Its culprit is known now.
    Traced,
    /// A problem has ended, or advice is gone. Only the problem has [`LifeStage::Ended`].
    Over,
}

/// An incident also gets worse when another member fails in it, or when it becomes an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Weight {
    severity: Severity,
    failures: usize,
}

impl Weight {
    fn of(finding: &Finding) -> Self {
        let failures = finding.parts().iter().filter(|part| part.is_unavailability());
        Self { severity: finding.severity, failures: failures.map(|part| part.members.len().max(1)).sum() }
    }
}

/// The findings whose start was reported, and whose end was not. They stay while a worse problem hides them.
#[derive(Clone, Debug, Default)]
pub struct ReportedFindings {
    open: Vec<(Finding, Weight)>,
    /// The open findings whose culprit was reported.
    traced: Vec<FindingKey>,
}

impl ReportedFindings {
    /// Returns the changes since the last call, the ends first.
    pub(in crate::diagnose) fn update(
        &mut self,
        tracker: &FindingTracker,
        findings: &[Finding],
        is_wanted: fn(&Finding) -> bool,
    ) -> Vec<(FindingChange, Finding)> {
        let mut changes = Vec::new();
        for ended in self.take_ended(tracker, findings) {
            changes.push((FindingChange::Over, ended));
        }
        for finding in findings.iter().filter(|f| is_wanted(f)) {
            if let Some(change) = self.note(finding) {
                changes.push((change, finding.clone()));
            }
        }
        self.traced.retain(|key| self.open.iter().any(|(f, _)| f.key == *key));
        changes
    }

    /// Removes the findings that are no longer open. Returns those whose end must be reported.
    fn take_ended(&mut self, tracker: &FindingTracker, findings: &[Finding]) -> Vec<Finding> {
        let mut ended = Vec::new();
        for (old, weight) in std::mem::take(&mut self.open) {
            match tracker.follow_up(&old) {
                Some(now) if now.life.stage == LifeStage::Ended => ended.push(now),
                Some(now) => self.open.push((now, weight)),
                None if findings.iter().flat_map(Finding::parts).any(|f| f.key == old.key) => {
                    self.open.push((old, weight));
                }
                // A worse finding has replaced it.
                None if old.parts()[0].can_end() => {}
                None => ended.push(old),
            }
        }
        ended
    }

    /// Stores a finding as open, and returns how it differs from its last report.
    fn note(&mut self, finding: &Finding) -> Option<FindingChange> {
        let is_newly_traced = finding.culprit().is_some() && !self.traced.contains(&finding.key);
        if is_newly_traced {
            self.traced.push(finding.key.clone());
        }
        let earlier = self.open.extract_if(.., |(old, _)| old.key == finding.key);
        let earlier_weight = earlier.map(|(_, weight)| weight).max();
        let weight = Weight::of(finding);
        self.open.push((finding.clone(), weight));
        let Some(earlier_weight) = earlier_weight else { return Some(FindingChange::Found) };
        match weight.cmp(&earlier_weight) {
            Ordering::Greater => Some(FindingChange::Worse),
            Ordering::Less => Some(FindingChange::Better),
            Ordering::Equal if is_newly_traced => Some(FindingChange::Traced),
            Ordering::Equal => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FindingChange::{Better, Found, Worse};
    use crate::diagnose::{Diagnoser, Sources};
    use crate::model::MemberState;
    use crate::testing::{cluster_without_findings, with_state};

    #[test]
    fn member_that_fails_in_an_outage_is_a_change() {
        let mut diagnoser = Diagnoser::default();
        for (responding, expected) in [(2, Some(Found)), (2, None), (1, Some(Worse)), (2, Some(Better))] {
            let state = |i| if i < responding { MemberState::NoLeader } else { MemberState::Refused };
            let view =
                (0..5).fold(cluster_without_findings(5), |view, i| with_state(view, i, state(i), "why"));
            let changes = diagnoser.follow(&view, &Sources::default()).changes;
            assert_eq!(changes.first().map(|(change, _)| *change), expected);
        }
    }
}
