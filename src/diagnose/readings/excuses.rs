//! The times in which a high value is expected: planned work, restarts, and the end of an outage.
//!
//! Only a period that etcdtop has watched can be excused. It is excused if:
//! - it overlaps an operation of etcdtop, or a defragmentation of any member by any tool. This does not apply to
//!   the signals of the process and of its memory.
//! - the signal suffers from outages, and the period starts at most 10 s after the member has returned.
//!   A level is excused only until the recovery.
//!   See [`Excuses::is_effect_of_outage`] for these signals.
//!
//! Example: m2 starts again at 12:00:00. Its failed requests in a period from 12:00:05 are excused, and those in a
//! period from 12:00:20 are not. Its slow fsyncs are not excused in either period.

use std::time::Duration;

use jiff::Timestamp;

use super::measure::SignalSamples;
use crate::diagnose::finding::Layer;
use crate::diagnose::history::maintenance::CATCH_UP_TIME;
use crate::diagnose::history::series::within;
use crate::diagnose::history::{ClusterHistory, Period};
use crate::diagnose::signals::{Measure, Scope, Subject, names};
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{ClusterView, MemberId, MemberView};

/// Calls and messages still fail for this long after a member has returned.
pub const SETTLE_TIME: Duration = Duration::from_secs(10);
/// etcd smooths its round trips, so an outage stays in them for this long.
const ROUND_TRIP_MEMORY: Duration = Duration::from_secs(600);
/// A member that starts again within less time may be in a restart loop.
const MIN_PLANNED_UPTIME: Duration = Duration::from_secs(120);
/// An operator who tries settings restarts a member this often in a row. More restarts are a loop.
pub const MAX_QUICK_RESTARTS: usize = 3;

#[derive(Default)]
pub(super) struct Excuses {
    /// The periods in which any tool has defragmented a member. The others wait for it, or take its clients.
    defragmentations: Vec<Period>,
    /// The defragmentations and moves of the leader that etcdtop has not watched.
    pub(super) undated_operations: Vec<Period>,
    pub(super) planned_starts: Vec<Timestamp>,
    /// The last election was after this time. A command sees no other trace of an outage since its last run.
    elected_after: Option<Timestamp>,
}

impl Excuses {
    pub(super) fn new(view: &ClusterView, history: &ClusterHistory) -> Self {
        let mut excuses = Self::default();
        for id in view.members.iter().filter_map(|m| m.id) {
            excuses.add_operations(history, id);
            excuses.add_planned_starts(history.starts(id));
            let elections = within(history.periods(id, names::LEADER_CHANGES), RECENT, view.at);
            if let Some(last) = elections.iter().rfind(|period| period.sum > 0.0) {
                excuses.elected_after = excuses.elected_after.max(Some(last.from));
            }
        }
        excuses
    }

    fn add_operations(&mut self, history: &ClusterHistory, id: MemberId) {
        for name in [names::DEFRAGMENTATIONS, names::DEFRAGMENTING, names::LEADER_MOVES] {
            for period in history.periods(id, name).iter().filter(|period| period.max > 0.0) {
                if !period.is_dated {
                    self.undated_operations.push(period.clone());
                } else if name == names::DEFRAGMENTING {
                    // It goes on after the scrape that has shown it.
                    let to = period.to.checked_add(CATCH_UP_TIME).unwrap_or(period.to);
                    self.defragmentations.push(Period { to, ..period.clone() });
                } else if name == names::DEFRAGMENTATIONS {
                    self.defragmentations.push(period.clone());
                }
            }
        }
    }

    /// All starts count as planned, except the restarts of a loop.
    fn add_planned_starts(&mut self, starts: &[Timestamp]) {
        for in_a_row in starts.chunk_by(|a, b| time_between(*a, *b) < MIN_PLANNED_UPTIME) {
            let restart_count = in_a_row.len() - 1;
            if restart_count > MAX_QUICK_RESTARTS {
                self.planned_starts.push(in_a_row[0]);
            } else {
                self.planned_starts.extend(in_a_row);
            }
        }
    }

    /// Returns whether a high value in this period says nothing about the cluster now.
    pub(super) fn covers(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        period.is_dated && (self.is_planned(samples, period) || self.is_effect_of_outage(samples, period))
    }

    fn is_planned(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        if matches!(samples.signal.layer, Layer::Process | Layer::Memory) {
            return false;
        }
        samples.history.has_maintenance_between(period.from, period.to)
            || self.defragmentations.iter().any(|work| work.from <= period.to && period.from < work.to)
    }

    /// A command does not know when an outage has started, so all time before its end counts.
    fn is_effect_of_outage(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        let signal = samples.signal;
        let Some(id) = samples.member.id else { return false };
        let end = match (signal.measure, signal.layer) {
            (Measure::Poll(_) | Measure::Gauge(_), Layer::Raft | Layer::Requests) => {
                // A level is usual again at once, so it gets no time to settle.
                return samples.history.recovered_at(id).is_some_and(|at| period.to < at);
            }
            // No restart explains these events. A client causes them at any time.
            (Measure::Events(_, 0.0), _) => None,
            (_, Layer::Requests) | (Measure::Rate(..), Layer::Raft) => {
                returned_at(samples, id).max(self.elected_after)
            }
            (Measure::Rate(..), Layer::Network) => match samples.subject {
                Subject::Peer(peer) => returned_at(samples, id).max(returned_at(samples, *peer)),
                _ => returned_at(samples, id),
            },
            _ => None,
        };
        end.is_some_and(|at| time_between(at, period.from) <= SETTLE_TIME)
    }
}

/// Returns the last start or recovery of a member.
fn returned_at(samples: &SignalSamples<'_>, id: MemberId) -> Option<Timestamp> {
    // The clock of a member can be ahead.
    let start = samples.history.starts(id).iter().rfind(|at| **at <= samples.view.at);
    samples.history.recovered_at(id).max(start.copied())
}

/// Returns whether the signal says nothing about etcd now, whatever its value.
pub(super) fn is_meaningless(samples: &SignalSamples<'_>) -> bool {
    let SignalSamples { view, member, signal, .. } = *samples;
    match samples.subject {
        Subject::Peer(id) if signal.scope == Scope::Peer => {
            let Some(peer) = view.member(*id) else { return true };
            !is_stable_end(samples, member) || !is_stable_end(samples, peer)
        }
        // The time of a streamed list includes the waits for its client.
        Subject::Method(method) if signal.is_latency() => method.is_streamed_read(),
        // If etcd is embedded, the metrics of its process are those of a larger program.
        _ => signal.is_of_whole_process() && view.installation().row().embedded_in.is_some(),
    }
}

/// Returns whether this end of a link responds, and has no outage left in its round trips.
fn is_stable_end(samples: &SignalSamples<'_>, m: &MemberView) -> bool {
    if samples.signal.is_latency() && samples.history.came_back(m, ROUND_TRIP_MEMORY) {
        return false;
    }
    m.state.is_responding()
}
