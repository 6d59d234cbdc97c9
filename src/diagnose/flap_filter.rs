//! Keeps findings stable when their values cross a threshold again and again.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::finding::{Finding, FindingKey, FlapPolicy, MemberKey, RuleId};
use crate::model::units::time_between;
use crate::model::{ClusterView, Severity};

/// A finding with this policy is shown after it lasted this long, which is two scrapes.
const SHOW_AFTER: Duration = Duration::from_secs(10);
/// Time after which a finding disappears, or becomes less severe.
const HIDE_AFTER: Duration = Duration::from_secs(60);
/// Notes disappear later. A value slightly above a good one returns often and does no harm on screen.
const HIDE_NOTE_AFTER: Duration = Duration::from_secs(5 * 60);

const fn hide_delay(severity: Severity) -> Duration {
    match severity {
        Severity::Note => HIDE_NOTE_AFTER,
        Severity::Warning | Severity::Critical => HIDE_AFTER,
    }
}

#[derive(Clone, Debug)]
struct TrackedFinding {
    /// The start of the current period without a gap.
    since: Timestamp,
    /// When it was last found.
    last: Timestamp,
    /// When it last had the severity on screen.
    worst: Timestamp,
    shown: bool,
    finding: Finding,
}

/// Delays the start and the end of each finding as the [`FlapPolicy`] of its rule says.
#[derive(Clone, Debug, Default)]
pub struct FlapFilter {
    tracked: BTreeMap<FindingKey, TrackedFinding>,
}

impl FlapFilter {
    /// Returns the findings to show.
    /// Those of the first seconds after `started_at` may be old, so they have no delay.
    pub fn settle(&mut self, found: Vec<Finding>, view: &ClusterView, started_at: Timestamp) -> Vec<Finding> {
        let at = view.at;
        // Each finding has its own delay, so a cause that is not shown yet hides nothing.
        let (mut shown, delayed): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|f| f.flap_policy == FlapPolicy::Immediate);
        // After the clock was set back, an entry from the future would never expire.
        self.tracked.retain(|_, t| t.last <= at);
        for finding in delayed {
            // A problem that is known to be over needs no delay.
            // Its note names no member, so it has another key.
            if finding.is_over {
                let key = &finding.key;
                self.tracked.retain(|old, t| {
                    old == key
                        || old.rule != key.rule
                        || old.subject != key.subject
                        || t.finding.members != finding.members
                });
            }
            self.track(finding, at);
        }
        self.tracked.retain(|_, t| {
            let absence = t.last.duration_since(at).unsigned_abs();
            // If the member was removed or does not respond, it is unknown whether the finding still holds.
            let is_known =
                t.finding.members.iter().all(|key| view.responding().any(|m| MemberKey::of(m) == *key));
            // A finding that has not lasted is not kept.
            let is_kept = t.shown
                && is_known
                && time_between(t.since, t.last) >= SHOW_AFTER
                && t.finding.flap_policy == FlapPolicy::DelayShowAndHide;
            absence.is_zero() || is_kept && absence < hide_delay(t.finding.severity)
        });
        for t in self.tracked.values_mut() {
            t.shown |= at.duration_since(t.since).unsigned_abs() >= SHOW_AFTER
                || time_between(started_at, t.since) < SHOW_AFTER;
        }
        shown.extend(self.tracked.values().filter(|t| t.shown).map(|t| t.with_absence(at)));
        shown
    }

    /// Hides the findings of a rule without a delay, because their cause is known to be gone.
    pub(crate) fn forget(&mut self, rule: RuleId) {
        self.tracked.retain(|key, _| key.rule != rule);
    }

    fn track(&mut self, mut finding: Finding, at: Timestamp) {
        let Some(tracked) = self.tracked.get_mut(&finding.key) else {
            let tracked = TrackedFinding { since: at, last: at, worst: at, shown: false, finding };
            self.tracked.insert(tracked.finding.key.clone(), tracked);
            return;
        };
        tracked.last = at;
        let is_less_severe = finding.severity < tracked.finding.severity && !finding.is_over;
        if is_less_severe && at.duration_since(tracked.worst).unsigned_abs() < HIDE_AFTER {
            finding.severity = tracked.finding.severity;
        } else {
            tracked.worst = at;
        }
        tracked.finding = finding;
    }
}

impl TrackedFinding {
    fn with_absence(&self, at: Timestamp) -> Finding {
        let mut finding = self.finding.clone();
        let absence = at.duration_since(self.last).unsigned_abs();
        if !absence.is_zero() {
            let seconds = absence.as_secs();
            let delay = hide_delay(finding.severity).as_secs();
            finding.evidence.push(format!("not found for {seconds} s; hidden after {delay} s"));
        }
        finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_time;

    fn at(seconds: i64) -> Timestamp {
        test_time().checked_add(jiff::SignedDuration::from_secs(seconds)).unwrap()
    }

    fn finding(
        flap_policy: FlapPolicy,
        member: Option<crate::model::MemberId>,
        severity: Severity,
    ) -> Vec<Finding> {
        vec![Finding { flap_policy, ..Finding::new(RuleId::UnusualSignal, member, severity, "slow", "", "") }]
    }

    #[test]
    fn finding_at_the_start_has_no_delay_and_is_not_kept_unless_it_lasts() {
        let mut filter = FlapFilter::default();
        assert_eq!(filter.settle(slow_disk(Severity::Warning), &ClusterView::empty(at(1)), at(0)).len(), 1);
        assert_eq!(filter.settle(vec![], &ClusterView::empty(at(2)), at(0)), []);
    }

    fn slow_disk(severity: Severity) -> Vec<Finding> {
        finding(FlapPolicy::DelayShowAndHide, None, severity)
    }

    fn shown_severities(filter: &mut FlapFilter, seconds: i64, found: Vec<Finding>) -> Vec<Severity> {
        filter
            .settle(found, &ClusterView::empty(at(seconds)), Timestamp::UNIX_EPOCH)
            .iter()
            .map(|f| f.severity)
            .collect()
    }

    #[test]
    fn problem_that_has_ended_is_a_note_at_once() {
        let mut filter = FlapFilter::default();
        let slow = |severity| slow_disk(severity);
        assert_eq!(shown_severities(&mut filter, 0, slow(Severity::Critical)), []);
        assert_eq!(shown_severities(&mut filter, 20, slow(Severity::Critical)), [Severity::Critical]);
        assert_eq!(shown_severities(&mut filter, 30, slow(Severity::Note)), [Severity::Critical]);
        let ended = vec![Finding { is_over: true, ..slow(Severity::Note).remove(0) }];
        assert_eq!(shown_severities(&mut filter, 40, ended), [Severity::Note]);
    }

    #[test]
    fn flapping_finding_is_shown_after_a_delay_and_stays() {
        let mut filter = FlapFilter::default();
        let slow = || slow_disk(Severity::Warning);
        assert_eq!(shown_severities(&mut filter, 0, slow()), []);
        assert_eq!(shown_severities(&mut filter, 5, vec![]), [], "a problem of one poll is not shown");
        assert_eq!(shown_severities(&mut filter, 6, slow()), []);
        assert_eq!(shown_severities(&mut filter, 16, slow()), [Severity::Warning]);
        // The finding changes every five seconds, and stays on screen.
        for s in (20..200).step_by(10) {
            assert_eq!(shown_severities(&mut filter, s, vec![]), [Severity::Warning], "{s}");
            assert_eq!(shown_severities(&mut filter, s + 5, slow()), [Severity::Warning], "{s}");
        }
        assert_eq!(shown_severities(&mut filter, 250, vec![]), [Severity::Warning]);
        assert_eq!(shown_severities(&mut filter, 260, vec![]), []);
    }

    #[test]
    fn note_is_hidden_later_than_a_warning() {
        let mut filter = FlapFilter::default();
        shown_severities(&mut filter, 0, slow_disk(Severity::Note));
        shown_severities(&mut filter, 10, slow_disk(Severity::Note));
        assert_eq!(shown_severities(&mut filter, 309, vec![]), [Severity::Note]);
        assert_eq!(shown_severities(&mut filter, 310, vec![]), []);
    }

    #[test]
    fn severity_rises_immediately_and_falls_after_a_delay() {
        let mut filter = FlapFilter::default();
        shown_severities(&mut filter, 0, slow_disk(Severity::Warning));
        assert_eq!(shown_severities(&mut filter, 10, slow_disk(Severity::Warning)), [Severity::Warning]);
        assert_eq!(shown_severities(&mut filter, 11, slow_disk(Severity::Critical)), [Severity::Critical]);
        assert_eq!(shown_severities(&mut filter, 40, slow_disk(Severity::Warning)), [Severity::Critical]);
        assert_eq!(shown_severities(&mut filter, 71, slow_disk(Severity::Warning)), [Severity::Warning]);
    }

    #[test]
    fn critical_value_at_its_threshold_stays_critical() {
        let mut filter = FlapFilter::default();
        let slow = || slow_disk(Severity::Critical);
        shown_severities(&mut filter, 0, slow());
        for s in (10..200).step_by(10) {
            assert_eq!(shown_severities(&mut filter, s, slow()), [Severity::Critical], "{s}");
            assert_eq!(shown_severities(&mut filter, s + 5, vec![]), [Severity::Critical], "{s}");
        }
    }

    #[test]
    fn delayed_finding_is_hidden_immediately_and_hung_member_loses_its_findings() {
        let mut filter = FlapFilter::default();
        let missing = || finding(FlapPolicy::DelayShow, None, Severity::Note);
        assert_eq!(shown_severities(&mut filter, 0, missing()), [], "one failed scrape is not shown");
        assert_eq!(shown_severities(&mut filter, 10, missing()), [Severity::Note]);
        assert_eq!(shown_severities(&mut filter, 11, vec![]), []);

        let mut view = crate::testing::healthy(3);
        let member = view.members[1].id;
        let slow = || finding(FlapPolicy::DelayShowAndHide, member, Severity::Warning);
        filter.settle(slow(), &view, Timestamp::UNIX_EPOCH);
        view.at = at(10);
        assert_eq!(filter.settle(slow(), &view, Timestamp::UNIX_EPOCH).len(), 1);
        view.at = at(12);
        assert_eq!(filter.settle(vec![], &view, Timestamp::UNIX_EPOCH).len(), 1);
        view.members[1].state = crate::model::MemberState::Refused;
        assert_eq!(filter.settle(vec![], &view, Timestamp::UNIX_EPOCH), []);
    }

    #[test]
    fn immediate_finding_has_no_delay() {
        let mut filter = FlapFilter::default();
        let lost = || vec![Finding::new(RuleId::QuorumLost, None, Severity::Critical, "lost", "", "")];
        assert_eq!(shown_severities(&mut filter, 0, lost()), [Severity::Critical]);
        assert_eq!(shown_severities(&mut filter, 1, vec![]), []);
    }
}
