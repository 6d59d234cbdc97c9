//! Compares a value with that of the other members, and with its own past.
//!
//! A value that is below its limits, but has reached `compare_from` of its signal, is a note if:
//! - it is more than three times that of every other member, and at least two others have a value.
//! - it is a gauge, and more than three times its first value in this process. It was never over 5% higher than now.
//! - it is a gauge that has grown by `compare_from` within 5 minutes, so fast that it would double in 10 minutes.
//!   In the last hour, it was not over 5% higher than now.
//!
//! Example: CPU is compared from 0.5 cores on. m1 uses 0.9 cores, m2 0.25 and m3 0.2. The value of m1 is marked.
//! If m2 uses 0.4 cores, nothing is marked.
//!
//! This file also compares the two ends of a link.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::measure::SignalSamples;
use super::reading::{Judgement, Reading, Remark, SignalProblem};
use crate::diagnose::finding::MemberKey;
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{after, within};
use crate::diagnose::signals::thresholds::RTT;
use crate::diagnose::signals::{Limits, Subject};
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{ClusterView, MemberId, MemberState, Ordered, Severity};

/// See [`Signal::compare_from`](crate::diagnose::signals::Signal::compare_from).
const FAR_ABOVE: f64 = 3.0;
/// A value grows fast if it would double in this time.
const DOUBLING_TIME: Duration = Duration::from_secs(600);
/// A smaller share of a value is noise.
const MIN_CHANGE: f64 = 0.05;

/// Returns the lowest value that is worth a comparison, if the reading has reached it and is usual so far.
fn comparable_from(reading: &Reading) -> Option<f64> {
    let from = reading.signal.compare_from?;
    if reading.judgement != Judgement::Done || reading.severity().is_some() || reading.number() < from {
        return None;
    }
    Some(from)
}

fn mark_as_note(reading: &mut Reading, remark: Remark, from: Timestamp, to: Timestamp) {
    let life = Life { episodes: vec![Episode { from, to }], ..Life::default() };
    reading.problem = Some(SignalProblem { severity: Severity::Note, life, peak: reading.now });
    reading.remark = Some(remark);
}

/// Marks a level that is far above the first one of its process, or that grows fast.
pub(super) fn compare_with_past(reading: &mut Reading, samples: &SignalSamples<'_>) {
    let Some(min_growth) = comparable_from(reading) else { return };
    let now = reading.number();
    let at = samples.evidence.at;
    let periods = periods_of_process(samples);
    // A value that was higher before goes up and down, as with compactions or the time of the day.
    if was_higher(within(periods, RECENT, at), now) {
        return;
    }
    if let Some(first) = periods.first()
        && now > FAR_ABOVE * first.min
        && !was_higher(periods, now)
    {
        let remark = Remark::Grown { from: first.min, time: time_between(first.from, at) };
        mark_as_note(reading, remark, first.from, at);
        return;
    }
    let newest_first = within(periods, DOUBLING_TIME / 2, at).iter().rev();
    let Some(lowest) = newest_first.min_by(|a, b| a.last.total_cmp(&b.last)) else { return };
    let time = time_between(lowest.to, at);
    let growth = now - lowest.last;
    let fast_growth = lowest.last * time.div_duration_f64(DOUBLING_TIME).max(MIN_CHANGE);
    if growth >= min_growth && growth >= fast_growth {
        mark_as_note(reading, Remark::Grown { from: lowest.last, time }, lowest.to, at);
    }
}

/// Returns the periods since the last start of the member.
fn periods_of_process<'a>(samples: &SignalSamples<'a>) -> &'a [Period] {
    match samples.member.id.and_then(|id| samples.history.starts(id).last()) {
        Some(start) => after(samples.periods, *start),
        None => samples.periods,
    }
}

fn was_higher(periods: &[Period], value: f64) -> bool {
    periods.iter().any(|period| period.max * (1.0 - MIN_CHANGE) > value)
}

/// Marks the reading of one signal that is far above those of at least two other members.
pub(super) fn compare_members(readings: &mut [Reading], now: Timestamp) {
    let known = readings.iter_mut().filter(|r| r.signal.compare_from.is_some() && r.now.is_some());
    let mut highest_first = known.ordered_by(|a, b| b.number().total_cmp(&a.number()));
    let Some((highest, second, _third)) = highest_first.next_tuple() else { return };
    if comparable_from(highest).is_some() && highest.number() > FAR_ABOVE * second.number() {
        mark_as_note(highest, Remark::OthersAtMost(second.number()), now, now);
    }
}

/// Gives each end of a link the severity of the other end, if that is lower.
pub(super) fn compare_link_ends(readings: &mut [Reading]) {
    for index in 0..readings.len() {
        let Some(other) = other_end(&readings[index], readings) else { continue };
        let Some(other_severity) = other.problem.as_ref().map(|problem| problem.severity) else {
            readings[index].problem = None;
            continue;
        };
        if let Some(problem) = &mut readings[index].problem {
            problem.severity = problem.severity.min(other_severity);
        }
    }
}

/// Returns the reading of the same link on the peer, if it has a value of now.
fn other_end<'a>(reading: &Reading, all: &'a [Reading]) -> Option<&'a Reading> {
    let MemberKey::Id(own) = reading.member else { return None };
    let Subject::Peer(peer) = reading.subject else { return None };
    all.iter().find(|r| r.now.is_some() && r.member == MemberKey::Id(peer) && r.subject == Subject::Peer(own))
}

/// Blames the one member that all bad links have in common.
/// All peers of a member with a bad network measure high values, and that must not mark the peers.
pub(super) fn blame_common_end(readings: &mut [Reading], view: &ClusterView) {
    let mut worst = worst_links(readings, Reading::number);
    // After a repair, the peaks stay with the same member.
    if worst.is_empty() {
        worst = worst_links(readings, |r| r.worst.map_or(0.0, |(peak, _)| peak.number));
    }
    if worst.is_empty() {
        return;
    }
    let ids = view.members.iter().filter_map(|m| m.id);
    // One link alone has two such ends.
    let Ok(common) = ids.filter(|id| worst.iter().all(|r| has_end(r, *id))).exactly_one() else { return };
    // A member that is down has no values of now. During its defragmentation, it answers the probes of its peers.
    if !view.member(common).is_some_and(|m| m.state.is_responding() || m.state == MemberState::Defragmenting)
    {
        return;
    }
    for reading in readings.iter_mut().filter(|r| r.subject == Subject::Peer(common)) {
        reading.blamed_peer = Some(common);
    }
}

/// Returns the links above the warning limit. Without one, it returns those above the note limit.
fn worst_links(readings: &[Reading], value: fn(&Reading) -> f64) -> Vec<&Reading> {
    let high = readings.iter().filter(|r| link_limits(r).severity(value(r)).is_some());
    high.max_set_by_key(|r| link_limits(r).severity(value(r)).min(Some(Severity::Warning)))
}

/// etcd's round trips are not judged, but tables must still show them at the right member.
const fn link_limits(reading: &Reading) -> Limits {
    if reading.signal.is_round_trip() { Limits::of_latency(&RTT) } else { reading.signal.limits }
}

fn has_end(reading: &Reading, id: MemberId) -> bool {
    reading.member == MemberKey::Id(id) || reading.subject == Subject::Peer(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnose::signals::{all_signals, names};
    use crate::model::metrics::quantity::Quantity;
    use crate::testing::{healthy, with_state};

    /// Each link has the indexes of its two members.
    type Links<'a> = &'a [[usize; 2]];

    fn round_trip(slow: Links<'_>, from: usize, to: usize) -> Quantity {
        Quantity::exact(if slow.contains(&[from.min(to), from.max(to)]) { 2.0 } else { 0.001 })
    }

    fn blamed_member(view: &ClusterView, slow_now: Links<'_>, slow_before: Links<'_>) -> Option<usize> {
        let count = view.members.len();
        let signal = all_signals().find(|signal| signal.name == names::ROUND_TRIP).unwrap();
        let mut readings = Vec::new();
        for (from, to) in (0..count).cartesian_product(0..count).filter(|(from, to)| from != to) {
            let now = round_trip(slow_now, from, to);
            readings.push(Reading {
                now: Some(now),
                worst: Some((now.max(round_trip(slow_before, from, to)), view.at)),
                ..Reading::new(signal, &view.members[from], Subject::Peer(view.members[to].id.unwrap()))
            });
        }
        blame_common_end(&mut readings, view);
        let blamed = readings.iter().find_map(|reading| reading.blamed_peer)?;
        view.members.iter().position(|m| m.id == Some(blamed))
    }

    #[test]
    fn only_the_one_common_end_of_all_slow_links_is_blamed() {
        let two_slow = [[0, 1], [0, 2], [0, 3], [0, 4], [1, 2], [1, 3], [1, 4]];
        let cases: [(&str, usize, Links<'_>, Links<'_>, Option<usize>); 8] = [
            ("no slow link", 3, &[], &[], None),
            ("two members", 2, &[[0, 1]], &[], None),
            ("one bad link", 3, &[[0, 1]], &[], None),
            ("one of three", 3, &[[0, 1], [1, 2]], &[], Some(1)),
            ("one of five", 5, &two_slow[..4], &[], Some(0)),
            ("two of five", 5, &two_slow, &[], None),
            ("after the repair", 3, &[], &[[0, 1], [1, 2]], Some(1)),
            ("another member now", 3, &[[0, 2], [1, 2]], &[[0, 1], [1, 2]], Some(2)),
        ];
        for (name, count, slow_now, slow_before, wanted) in cases {
            assert_eq!(blamed_member(&healthy(count), slow_now, slow_before), wanted, "{name}");
        }
    }

    #[test]
    fn slow_network_stays_with_its_member_during_a_defragmentation() {
        for (state, wanted) in [(MemberState::Defragmenting, Some(1)), (MemberState::Refused, None)] {
            let view = with_state(healthy(3), 1, state, "");
            assert_eq!(blamed_member(&view, &[[0, 1], [1, 2]], &[]), wanted, "{state:?}");
        }
    }
}
