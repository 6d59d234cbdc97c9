//! Finds out where the writes go that fill a db, and how soon they would fill it again after NOSPACE.
//!
//! etcd also counts the bytes of the puts that it refuses. So the last scrape shows whether a client still writes.
//! That matters if the space after a recovery lasts for less than 10 min. If nothing is known to compact, it
//! also matters up to 4 h.
//!
//! Example: the quota is 64 MiB, live keys have 4 MiB, and clients send 2 MiB/s. The space lasts for 30 s.

use std::time::Duration;

use super::retention;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::history::forecast::{AHEAD, MAX_FAST_FULL_IN};
use crate::diagnose::history::series::average;
use crate::diagnose::rules::top_writer::{MainWrites, main_writes};
use crate::diagnose::signals::names;
use crate::model::keys::SizeEstimate;
use crate::model::units::age;
use crate::model::{Bytes, MemberView, Sentence, sentence};

/// A rate over a longer time can count a client that has already stopped.
const MAX_RATE_SPAN: Duration = Duration::from_secs(10);

/// The writes that go on under NOSPACE.
#[derive(Clone, Copy)]
pub(super) struct Refill {
    /// Bytes per second.
    rate: Bytes,
    /// For how long the space after a recovery lasts.
    time: Duration,
}

impl Refill {
    /// Returns `None` if the space would last.
    pub fn find(input: &RuleInput<'_>, quota: Bytes) -> Option<Self> {
        let rate: f64 = input.evidence.members.iter().filter_map(|m| received_rate(input, m)).sum();
        let live = input.sources.size_estimate.map_or_default(SizeEstimate::total);
        // If live keys fill the db, the user must first free a tenth of the quota to disarm the alarm.
        let space = quota.saturating_sub(live).max(Bytes(quota.0 / 10));
        let time = Duration::try_from_secs_f64(space.as_f64() / rate).ok()?;
        let refill = Self { rate: Bytes::from_f64(rate), time };
        let is_compacted = retention::has_api_server(input) || retention::configured(input).is_some();
        if refill.is_urgent() || !is_compacted && time.as_secs_f64() < AHEAD { Some(refill) } else { None }
    }

    /// Returns whether a recovery is useless until the client has stopped.
    pub fn is_urgent(self) -> bool {
        self.time < MAX_FAST_FULL_IN
    }

    pub fn describe(self) -> Sentence {
        let time = age(self.time.max(Duration::from_secs(1)));
        sentence!("clients still send {}/s: the db can be full again in {time}", self.rate.to_string())
    }
}

/// Only the last scrape counts, because the writes before it have filled the db.
fn received_rate(input: &RuleInput<'_>, m: &MemberView) -> Option<f64> {
    if !m.state.is_responding() || !input.history.has_current_scrape(m, input.evidence.at) {
        return None;
    }
    let last = input.history.periods(m.id?, names::CLIENT_WRITES).last()?;
    if last.is_dated && last.length() <= MAX_RATE_SPAN { average([last]) } else { None }
}

/// Returns `None` unless one prefix has more than half of the bytes of the last writes.
pub(super) fn last_writes(input: &RuleInput<'_>) -> Option<MainWrites> {
    main_writes(input.sources.last_writes?)
}
