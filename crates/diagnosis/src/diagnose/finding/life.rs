//! The times of a problem: it starts, lasts, ends, and may come back.

use std::time::Duration;

use jiff::Timestamp;
use serde::Serialize;

use crate::model::Ordered;
use crate::model::units::time_between;

/// A problem with three episodes in this time keeps coming back.
const RETURN_SPAN: Duration = Duration::from_mins(15);
/// A shorter episode does not show how often its problem occurs.
const MIN_STEADY_TIME: Duration = Duration::from_secs(15);
/// Scrapes and etcd's warnings about a peer come every 5 s. Two of them can be missing by chance.
const MIN_SILENCE: Duration = Duration::from_secs(12);

/// What the newest measurement says about a problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LifeStage {
    #[default]
    Lasting,
    /// Only earlier lines, counters or polls show the problem. It still counts, because it may come back.
    Quiet,
    /// The problem is absent now, but keeps coming back.
    Recurring,
    /// Its value cannot be measured now.
    Unknown,
    Ended,
}

/// A time in which a problem has lasted without a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    pub from: Timestamp,
    /// The time of the last measurement that has shown it.
    pub to: Timestamp,
}

/// The stage and the episodes of a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Life {
    pub stage: LifeStage,
    /// The oldest is first. A rule that knows only the present leaves it empty.
    pub episodes: Vec<Episode>,
    /// The longest time without a sign of the problem within its last episode.
    pub longest_pause: Duration,
}

impl Life {
    /// Joins the times of a problem to episodes. A pause of more than `max_pause` separates two.
    pub(crate) fn from_times(times: impl Iterator<Item = Episode>, max_pause: Duration) -> Self {
        let mut episodes = Vec::<Episode>::new();
        let mut longest_pause = Duration::ZERO;
        for time in times.ordered_by_key(|time| time.from) {
            match episodes.last_mut() {
                Some(last) if time_between(last.to, time.from) <= max_pause => {
                    longest_pause = longest_pause.max(time_between(last.to, time.from));
                    last.to = last.to.max(time.to);
                }
                _ => {
                    longest_pause = Duration::ZERO;
                    episodes.push(time);
                }
            }
        }
        Self { stage: LifeStage::Lasting, episodes, longest_pause }
    }

    /// Returns the episodes that count as one problem: the last one, or three or more that belong together.
    pub fn current_episodes(&self) -> &[Episode] {
        let all = &self.episodes;
        let mut first = 0;
        for (index, next) in all.iter().enumerate().skip(1) {
            if is_expected_back(&all[first..index], next.from) {
                continue;
            }
            let is_third = index >= 2 && time_between(all[index - 2].to, next.from) <= RETURN_SPAN;
            first = if is_third { index - 2 } else { index };
        }
        &all[first..]
    }

    /// Returns the time from the first of the [current episodes](Self::current_episodes) to the last.
    pub fn extent(&self) -> Option<Episode> {
        Some(Episode { from: self.current_episodes().first()?.from, to: self.last_at()? })
    }

    /// Returns the time of the last measurement that has shown the problem.
    pub fn last_at(&self) -> Option<Timestamp> {
        self.episodes.last().map(|episode| episode.to)
    }

    /// Returns `None` unless the problem has ended.
    pub fn ended_at(&self) -> Option<Timestamp> {
        if self.stage == LifeStage::Ended { self.last_at() } else { None }
    }

    /// Returns whether two problems have existed at the same time.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.extent().zip(other.extent()).is_some_and(|(a, b)| a.from <= b.to && b.from <= a.to)
    }

    pub fn is_lasting(&self) -> bool {
        self.stage == LifeStage::Lasting
    }

    pub fn is_quiet(&self) -> bool {
        self.stage == LifeStage::Quiet
    }

    /// Returns whether the problem lasts, or is quiet.
    pub fn is_current(&self) -> bool {
        self.is_lasting() || self.is_quiet()
    }

    /// Marks a steady problem as quiet if its source, read at `read_at`, should have shown it again by then.
    pub(crate) fn mark_quiet_if_overdue(&mut self, read_at: Timestamp) {
        let [only] = self.current_episodes() else { return };
        if self.is_lasting()
            && time_between(only.from, only.to) >= MIN_STEADY_TIME
            && time_between(only.to, read_at) > MIN_SILENCE.max(2 * self.longest_pause)
        {
            self.stage = LifeStage::Quiet;
        }
    }

    /// Sets the stage of a problem that a measurement shows to be gone.
    pub(crate) fn mark_absent(&mut self, now: Timestamp) {
        let is_recurring = is_expected_back(self.current_episodes(), now);
        self.stage = if is_recurring { LifeStage::Recurring } else { LifeStage::Ended };
    }
}

/// A problem that keeps coming back has ended when twice its longest gap has passed.
/// A gap counts with at most [`RETURN_SPAN`], or ever rarer episodes would never end.
fn is_expected_back(episodes: &[Episode], at: Timestamp) -> bool {
    let [_, _, .., last] = episodes else { return false };
    let pause = time_between(last.to, at);
    let mut gaps = episodes.windows(2).map(|pair| time_between(pair[0].to, pair[1].from));
    gaps.any(|gap| pause <= 2 * gap.min(RETURN_SPAN))
}
