//! Finds out from a member's sizes over time what happened to its db file. The size in use grows with puts
//! and falls after a compaction. Only a defragmentation makes the file smaller.

use std::cmp::Ordering;
use std::time::Duration;

use jiff::Timestamp;

use super::cluster_history::{ClusterHistory, SizeSample};
use super::series::{increase, within};
use crate::diagnose::signals::names;
use crate::model::units::{age, bytes, time_between};
use crate::model::{Bytes, MemberId};

/// What has happened to the pages of a db file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageChange {
    /// The size in use grew into free pages.
    Filled,
    /// The size in use grew, and the file too.
    Grew,
    /// The size in use fell: a compaction freed pages.
    Freed,
    /// The file became smaller: it was defragmented or replaced.
    Rewritten,
}

/// A change of the db file between two turning points of its sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageEvent {
    pub change: PageChange,
    /// Time of the last sample before the change.
    pub from: Timestamp,
    /// Time of the first sample after the change.
    pub to: Timestamp,
    /// The size in use changed by this many bytes.
    pub in_use: i128,
    /// The file size changed by this many bytes.
    pub size: i128,
    /// `/metrics` confirm that a compaction or a defragmentation ended at that time.
    pub is_reported: bool,
}

/// Every commit uses and frees some pages. Smaller changes than this mean nothing for a file of this size.
pub fn min_change(size: Bytes) -> Bytes {
    Bytes((size.0 / 200).max(128 << 10))
}

/// Lowest or highest size in use since the direction changed.
#[derive(Clone, Copy)]
struct TurningPoint {
    in_use: i128,
    size: i128,
    first: Timestamp,
    last: Timestamp,
}

/// Follows the sizes from one turning point to the next.
struct TrendTracker {
    /// The current trend started here.
    start: TurningPoint,
    reached: TurningPoint,
    /// `None` while there is no trend. Then `start` and `reached` are the lowest and the highest size.
    direction: Option<Ordering>,
}

impl TrendTracker {
    const fn new(at: TurningPoint) -> Self {
        Self { start: at, reached: at, direction: None }
    }

    /// Returns the change up to now, if there is a trend.
    fn event(&self) -> Option<PageEvent> {
        let change = match (self.direction?.is_gt(), self.reached.size > self.start.size) {
            (true, true) => PageChange::Grew,
            (true, false) => PageChange::Filled,
            (false, _) => PageChange::Freed,
        };
        Some(PageEvent::between(change, self.start, self.reached))
    }

    fn push(&mut self, now: TurningPoint, noise: i128) -> Option<PageEvent> {
        let Some(direction) = self.direction else {
            let (low, high) = (&mut self.start, &mut self.reached);
            extend(low, now, Ordering::Less);
            extend(high, now, Ordering::Greater);
            if now.in_use - low.in_use >= noise {
                self.reached = now;
                self.direction = Some(Ordering::Greater);
            } else if high.in_use - now.in_use >= noise {
                self.start = *high;
                self.reached = now;
                self.direction = Some(Ordering::Less);
            }
            return None;
        };
        extend(&mut self.reached, now, direction);
        if (self.reached.in_use - now.in_use).abs() < noise {
            return None;
        }
        let event = self.event();
        *self = Self { start: self.reached, reached: now, direction: Some(direction.reverse()) };
        event
    }
}

/// Moves a turning point if the size in use went further.
fn extend(extreme: &mut TurningPoint, now: TurningPoint, direction: Ordering) {
    if now.in_use == extreme.in_use {
        extreme.last = now.last;
        extreme.size = now.size;
    } else if now.in_use.cmp(&extreme.in_use) == direction {
        *extreme = now;
    }
}

/// Returns all changes in these samples, oldest first. The last one may still go on.
pub fn events(samples: impl Iterator<Item = SizeSample>) -> Vec<PageEvent> {
    let mut events = Vec::new();
    let mut trend: Option<TrendTracker> = None;
    let mut before: Option<TurningPoint> = None;
    for sample in samples {
        let SizeSample { db_size: size, in_use: Some(in_use), .. } = sample else { continue };
        // More in use than allocated is absurd.
        let now = TurningPoint {
            in_use: i128::from(in_use.min(size).0),
            size: i128::from(size.0),
            first: sample.at,
            last: sample.at,
        };
        if let Some(before) = before.filter(|b| b.size > now.size) {
            events.extend(trend.take().and_then(|t| t.event()));
            events.push(PageEvent::between(PageChange::Rewritten, before, now));
        }
        match &mut trend {
            None => trend = Some(TrendTracker::new(now)),
            Some(trend) => events.extend(trend.push(now, i128::from(min_change(size).0))),
        }
        before = Some(now);
    }
    events.extend(trend.and_then(|t| t.event()));
    events
}

/// Scrapes come between polls, and freed pages count as in use until a later write commits.
const MAX_METRICS_DELAY: Duration = Duration::from_secs(20);

/// Returns the changes of the last 15 minutes, oldest first, with what `/metrics` confirm.
pub fn member_events(history: &ClusterHistory, id: MemberId) -> Vec<PageEvent> {
    let mut events = events(history.sizes(id));
    for (change, name) in
        [(PageChange::Rewritten, names::DEFRAGMENTATIONS), (PageChange::Freed, names::COMPACTIONS)]
    {
        for (event, count) in events.iter_mut().rev().filter(|event| event.change == change).zip(1_u32..) {
            let since = within(history.periods(id, name), MAX_METRICS_DELAY, event.from);
            // The counter grew as often as changes were found since then, so this one is confirmed.
            event.is_reported = increase(since.iter().filter(|period| period.is_dated)) >= f64::from(count);
        }
    }
    events
}

impl PageEvent {
    /// Creates an event that starts at the last sample with the old value.
    const fn between(change: PageChange, before: TurningPoint, after: TurningPoint) -> Self {
        let (in_use, size) = (after.in_use - before.in_use, after.size - before.size);
        Self { change, from: before.last, to: after.first, in_use, size, is_reported: false }
    }

    /// Returns a text such as `compacted: 12 MiB of pages became free`.
    pub fn describe(&self) -> String {
        let took = age(time_between(self.from, self.to).max(Duration::from_secs(1)));
        let (in_use, size) = (unsigned(self.in_use), unsigned(self.size));
        match (self.change, self.is_reported) {
            (PageChange::Filled, _) => format!("puts filled {in_use} of free pages in {took}"),
            (PageChange::Grew, _) => format!("puts made the file {size} larger in {took}"),
            (PageChange::Freed, true) => format!("compacted: {in_use} of pages became free"),
            (PageChange::Freed, false) => format!("{in_use} of pages were freed in {took}"),
            (PageChange::Rewritten, true) => format!("defragmented: the file is {size} smaller"),
            (PageChange::Rewritten, false) => format!("replaced by a file that is {size} smaller"),
        }
    }

    /// Returns a short text, such as `in use -12 MiB: compacted`.
    pub fn describe_briefly(&self) -> String {
        let (in_use, size) = (signed(self.in_use), signed(self.size));
        match (self.change, self.is_reported) {
            (PageChange::Filled, _) => format!("in use {in_use}"),
            (PageChange::Grew, _) => format!("in use {in_use}, file {size}"),
            (PageChange::Freed, true) => format!("in use {in_use}: compacted"),
            (PageChange::Freed, false) => format!("in use {in_use}: freed"),
            (PageChange::Rewritten, true) => format!("defragmented: {size}"),
            (PageChange::Rewritten, false) => format!("file {size}: replaced"),
        }
    }
}

fn signed(n: i128) -> String {
    let sign = if n < 0 { "-" } else { "+" };
    format!("{sign}{}", unsigned(n))
}

fn unsigned(n: i128) -> String {
    bytes(u64::try_from(n.unsigned_abs()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
