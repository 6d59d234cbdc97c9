//! Since when a dashboard shows each finding.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::finding::{Finding, FindingKey};
use crate::model::units::{shift_time, time_between};

/// Some findings need a minute to appear after the start of etcdtop.
const MAX_TIME_TO_APPEAR: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, Default)]
pub(super) struct FindingStarts {
    shown: BTreeMap<FindingKey, Timestamp>,
    /// The end of the past from Prometheus, and the findings that held then.
    pub past: Option<(Timestamp, BTreeMap<FindingKey, Timestamp>)>,
}

impl FindingStarts {
    pub fn update(&mut self, findings: &[Finding], now: Timestamp) -> BTreeMap<FindingKey, Timestamp> {
        self.shown = findings.iter().map(|f| (f.key.clone(), self.start_of(&f.key, now))).collect();
        self.shown.clone()
    }

    fn start_of(&self, key: &FindingKey, now: Timestamp) -> Timestamp {
        let appeared_at = self.shown.get(key).copied().unwrap_or(now);
        if let Some((end, starts)) = &self.past
            && time_between(*end, appeared_at) <= MAX_TIME_TO_APPEAR
            && let Some(start) = starts.get(key)
        {
            return appeared_at.min(*start);
        }
        appeared_at
    }

    pub fn set_clock(&mut self, by: SignedDuration) {
        let past = self.past.iter_mut().flat_map(|(end, starts)| starts.values_mut().chain([end]));
        for at in self.shown.values_mut().chain(past) {
            *at = shift_time(*at, by);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::change::harmless;
    use crate::model::Severity;
    use crate::testing::test_time;

    #[test]
    fn start_in_the_past_moves_with_the_clock() {
        let findings = [Finding::example(Severity::Warning, "line", harmless!("see it"), &[])];
        let key = &findings[0].key;
        let hour = SignedDuration::from_hours(1);
        for by in [hour, -hour] {
            let start = test_time() - SignedDuration::from_mins(10);
            let past = Some((test_time(), BTreeMap::from([(key.clone(), start)])));
            let mut starts = FindingStarts { past, ..FindingStarts::default() };
            starts.set_clock(by);
            assert_eq!(starts.update(&findings, test_time() + by)[key], start + by);
        }
    }
}
