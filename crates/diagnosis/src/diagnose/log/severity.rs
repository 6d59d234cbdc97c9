//! How much the lines of one cause count.
//!
//! They get the severity of its row in `etcd-causes.toml` if they are frequent and lasting, or show a stall of
//! the disk. For a healthy member, that is at most a warning. Fewer lines are a note or nothing.
//! Slow requests and late heartbeats need repeated delays of a second. Constant late heartbeats count too.
//!
//! Example: a healthy member has logged one fsync of 4 s, 5 min ago. That is a stall, and so a warning.

use std::time::Duration;

use itertools::Itertools;

use super::lines::{MIN_SPAN, RecentGroup, is_repeated};
use super::{JudgedLog, is_rejected_client};
use crate::advice::causes::CauseKind;
use crate::diagnose::finding::life::{Episode, Life};
use crate::model::Severity;
use crate::model::log::{Cause, Tally, WarningGroup};
use crate::model::metrics::NOW;
use crate::model::units::time_between;

const MIN_PERIODS: usize = 3;
/// Late heartbeats in this many periods count, even if each delay is short.
const MIN_CONSTANT_PERIODS: usize = 30;
/// etcd's default election timeout. etcd already logs delays of 100 ms, which most clusters have.
const HARMFUL_DELAY: Duration = Duration::from_secs(1);
/// Within [`HARMFUL_SPAN`]. One large read in each minute is not enough.
const MIN_HARMFUL_PERIODS: usize = 4;
/// During one such delay of the disk, a leader loses its leadership, and short leases expire.
const STALL: Duration = Duration::from_secs(3);
const HARMFUL_SPAN: Duration = Duration::from_secs(120);

impl JudgedLog<'_> {
    /// A busy cluster logs short delays all day, and sometimes a long one.
    fn has_harmful_delays(&self, groups: &[RecentGroup<'_>]) -> bool {
        let harmful = periods_of(groups).filter(|period| period.worst >= Some(HARMFUL_DELAY)).collect_vec();
        let new = harmful
            .iter()
            .filter(|period| period.last_at.is_some_and(|at| time_between(at, self.read_at) <= HARMFUL_SPAN));
        if count_periods(new.copied()) >= MIN_HARMFUL_PERIODS {
            return true;
        }
        // In a log that the user has named, a quarter of the periods is enough.
        self.member.is_none() && 4 * harmful.len() >= periods_of(groups).count()
    }

    /// Returns `None` if the lines are not worth a finding.
    pub fn severity(&self, cause: Cause, groups: &[RecentGroup<'_>]) -> Option<Severity> {
        let lines = CauseLines::new(cause, groups);
        if is_delay(cause) && !self.has_harmful_delays(groups) {
            return self.severity_of_short_delays(&lines);
        }
        // A log that the user has named can be a short excerpt, so its lines need not last.
        if self.member.is_none() {
            return Some(if lines.are_frequent() || lines.show_stall() {
                cause.row().severity
            } else {
                Severity::Note
            });
        }
        match cause.row().kind {
            CauseKind::Advice => None,
            CauseKind::Passing if self.is_shown_by_polls(groups) => None,
            _ => self.severity_for_member(&lines),
        }
    }

    fn severity_of_short_delays(&self, lines: &CauseLines) -> Option<Severity> {
        if !lines.are_frequent() {
            return None;
        }
        if lines.cause == Cause::LateHeartbeats && lines.period_count >= MIN_CONSTANT_PERIODS {
            return Some(lines.cause.row().severity);
        }
        // Short delays of a member need no action. The Log screen has them.
        if self.member.is_some() {
            return None;
        }
        Some(Severity::Note)
    }

    fn severity_for_member(&self, lines: &CauseLines) -> Option<Severity> {
        let row = lines.cause.row();
        if lines.show_stall() || lines.show_lasting_problem() {
            return Some(if self.is_healthy() { row.severity.min(Severity::Warning) } else { row.severity });
        }
        if row.kind == CauseKind::Passing {
            return None;
        }
        let has_harmful_delay = lines.tally.worst >= Some(HARMFUL_DELAY);
        if lines.are_frequent() || has_harmful_delay || is_rejected_client(lines.cause) {
            return Some(Severity::Note);
        }
        None
    }

    /// Returns whether this member is not healthy, or each line is about a peer with a problem.
    fn is_shown_by_polls(&self, groups: &[RecentGroup<'_>]) -> bool {
        let mut peers = groups.iter().map(|recent| self.input.evidence.member(recent.group.peer?));
        !self.is_healthy() || peers.all(|peer| peer.is_some_and(|m| m.state.has_problem()))
    }

    /// Returns the episodes of a cause, and removes the lines of earlier problems from `groups`.
    /// A log that the user has named has no present, and so no episodes.
    pub(crate) fn split_episodes(&self, cause: Cause, groups: &mut Vec<RecentGroup<'_>>) -> Life {
        if self.member.is_none() {
            return Life::default();
        }
        // Short delays go on when the harmful ones have ended.
        let needs_harm = is_delay(cause) && self.has_harmful_delays(groups);
        let periods = periods_of(groups).filter(|period| !needs_harm || period.worst >= Some(HARMFUL_DELAY));
        let times =
            periods.filter_map(|period| Some(Episode { from: period.first_at?, to: period.last_at? }));
        // etcd repeats some warnings every 30 s.
        let mut life = Life::from_times(times, NOW + Duration::from_secs(1));
        let Some(extent) = life.extent() else { return life };
        groups.retain_mut(|recent| {
            recent.periods.retain(|period| period.last_at >= Some(extent.from));
            !recent.periods.is_empty()
        });
        // Silence does not disprove a corruption.
        if time_between(extent.to, self.read_at) > NOW && cause != Cause::Corruption {
            life.mark_absent(self.input.evidence.at);
        }
        life
    }
}

/// The sum of all lines that count for one cause.
struct CauseLines {
    cause: Cause,
    tally: Tally,
    period_count: usize,
}

impl CauseLines {
    fn new(cause: Cause, groups: &[RecentGroup<'_>]) -> Self {
        let tally = groups.iter().map(RecentGroup::tally).sum();
        Self { cause, tally, period_count: count_periods(periods_of(groups)) }
    }

    fn are_frequent(&self) -> bool {
        self.tally.count >= u64::from(self.cause.row().min_lines)
    }

    fn show_stall(&self) -> bool {
        self.cause == Cause::SlowDisk && self.tally.worst >= Some(STALL)
    }

    fn show_lasting_problem(&self) -> bool {
        if !self.are_frequent() {
            return false;
        }
        let is_one_line_enough = self.cause.row().min_lines <= 1 && !is_repeated(self.cause);
        is_one_line_enough || (self.tally.span() >= MIN_SPAN && self.period_count >= MIN_PERIODS)
    }
}

const fn is_delay(cause: Cause) -> bool {
    matches!(cause, Cause::SlowRequests | Cause::LateHeartbeats)
}

fn periods_of<'a>(groups: &'a [RecentGroup<'_>]) -> impl Iterator<Item = &'a Tally> {
    groups.iter().flat_map(|recent| &recent.periods)
}

/// Periods of several groups at the same time count once.
fn count_periods<'a>(periods: impl Iterator<Item = &'a Tally>) -> usize {
    let starts = periods.filter_map(|period| period.first_at);
    starts.map(|at| at.as_second().unsigned_abs() / WarningGroup::PERIOD.as_secs()).unique().count()
}
