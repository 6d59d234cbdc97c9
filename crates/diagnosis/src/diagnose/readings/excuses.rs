//! The times in which a high value is expected: planned work, restarts, and the end of an outage.
//!
//! Only a period that etcdtop has watched can be excused. It is excused if:
//! - it overlaps an operation of etcdtop, or a defragmentation of any member by any tool. This does not apply to
//!   the signals of the process and of its memory, or to slow fsyncs that took longer than that work.
//!   If the work was only a part of the period, as between two commands, the excuse is only possible.
//! - an outage raises this signal, and the period is before or just after the end of one.
//!   See [`Excuses::is_effect_of_outage`] for these signals.

use std::time::Duration;

use itertools::Itertools;

use super::measure::SignalSamples;
use super::reading::Doubt;
use crate::diagnose::finding::Layer;
use crate::diagnose::history::Period;
use crate::diagnose::signals::{Measure, Scope, Subject, float, names};
use crate::diagnose::timeline::entries::Timeline;
use crate::diagnose::timeline::windows::{Effect, Explanation};
use crate::model::units::time_between;
use crate::model::{MemberKey, TimeSpan};

/// Work excuses a period that is longer by at most this much, which is three scrapes.
const MAX_WATCHED_REST: Duration = Duration::from_secs(15);
/// The same for the time between two commands.
const MAX_UNWATCHED_REST: Duration = Duration::from_secs(2);

/// Why a high value in a period does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Excuse {
    Certain,
    Possible(Doubt),
}

pub(super) struct Excuses<'a> {
    pub(super) timeline: &'a Timeline,
    /// Each period of each signal is compared with them.
    work: Vec<Explanation<'a>>,
    work_for_stalls: Vec<Explanation<'a>>,
}

impl<'a> Excuses<'a> {
    pub(super) fn new(timeline: &'a Timeline) -> Self {
        Self {
            timeline,
            work: timeline.causes(Effect::Delay).collect(),
            work_for_stalls: timeline.causes(Effect::Stall).collect(),
        }
    }

    /// Returns whether a high value in this period proves nothing about the cluster now.
    pub(super) fn covers(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        self.find(samples, period).is_some()
    }

    pub(super) fn find(&self, samples: &SignalSamples<'_>, period: &Period) -> Option<Excuse> {
        if !period.is_dated {
            return None;
        }
        if self.is_of_save(samples, period) || self.is_effect_of_outage(samples, period) {
            return Some(Excuse::Certain);
        }
        self.find_work(samples, period)
    }

    pub(super) fn is_of_save(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        samples.signal.name == names::CLIENT_READS && self.timeline.explains(Effect::Reads, period.time())
    }

    fn find_work(&self, samples: &SignalSamples<'_>, period: &Period) -> Option<Excuse> {
        let signal = samples.signal;
        if matches!(signal.layer, Layer::Process | Layer::Memory) {
            return None;
        }
        let all = if signal.is_slowest_call() { &self.work_for_stalls } else { &self.work };
        let work = all.iter().filter(|work| work.reach.overlaps(period.time()));
        let duration = |work: &Explanation<'_>| work.cause.duration.unwrap_or(Duration::MAX);
        let length = work.clone().map(duration).reduce(Duration::saturating_add)?;
        if signal.is_slowest_call() && stalled_seconds(period, signal.limits.warning) > length.as_secs_f64() {
            return None;
        }
        let times = work.map(|work| work.reach.intersection(period.time()).length().min(duration(work)));
        let rest = period.length().saturating_sub(times.sum());
        let unwatched = time_between(period.from, samples.history.started_at().unwrap_or(period.to));
        if rest <= MAX_WATCHED_REST && rest.min(unwatched) <= MAX_UNWATCHED_REST {
            return Some(Excuse::Certain);
        }
        Some(Excuse::Possible(Doubt::PlannedWork))
    }

    fn is_effect_of_outage(&self, samples: &SignalSamples<'_>, period: &Period) -> bool {
        let Some(id) = samples.member.id else { return false };
        let member = &MemberKey::Id(id);
        let explains = |effect| self.timeline.explains(effect, period.time());
        match (samples.signal.measure, samples.signal.layer) {
            (Measure::Poll(_) | Measure::Gauge(_), Layer::Raft | Layer::Requests) => {
                self.timeline.explains(Effect::Backlog(member), TimeSpan::point(period.to))
            }
            // No restart explains these events. A client causes them at any time.
            (Measure::Events(_, 0.0), _) => false,
            (_, Layer::Requests) | (Measure::Rate(..), Layer::Raft) => explains(Effect::FailedCalls(member)),
            (Measure::Rate(..), Layer::Network) => {
                let is_of_peer =
                    |id| self.timeline.explains(Effect::FailedMessages(&MemberKey::Id(id)), period.time());
                explains(Effect::FailedMessages(member))
                    || matches!(samples.subject, Subject::Peer(peer) if is_of_peer(*peer))
            }
            _ => false,
        }
    }
}

/// Returns the least time that the calls above `limit` have taken. etcd runs one fsync at a time.
fn stalled_seconds(period: &Period, limit: f64) -> f64 {
    let Some(calls) = &period.buckets else { return period.max };
    let slow = calls.buckets.iter().tuple_windows().filter(|((lower, _), _)| *lower > limit);
    slow.map(|((lower, below), (_, count))| lower * float(count.saturating_sub(*below))).sum()
}

/// Returns whether the signal says nothing about etcd now, whatever its value.
pub(super) fn is_meaningless(samples: &SignalSamples<'_>) -> bool {
    let SignalSamples { evidence, member, signal, .. } = *samples;
    match samples.subject {
        Subject::Peer(id) if signal.scope == Scope::Peer => {
            let Some(peer) = evidence.member(*id) else { return true };
            !member.state.is_responding() || !peer.state.is_responding()
        }
        // The time of a streamed list includes the waits for its client.
        Subject::Method(method) if signal.is_latency() => method.is_streamed_read(),
        // If etcd is embedded, the metrics of its process are those of a larger program.
        _ => signal.is_of_whole_process() && evidence.installation().row().embedded_in.is_some(),
    }
}
