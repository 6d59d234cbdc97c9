//! Compares a value with that of the other members, and with its own past.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::measure::SignalSamples;
use super::reading::{Judgement, Reading, Remark, SignalProblem};
use crate::diagnose::finding::MemberKey;
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{after, within};
use crate::diagnose::signals::Subject;
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{ClusterView, MemberId, Severity};

/// See [`Signal::compare_from`](crate::diagnose::signals::Signal::compare_from).
const FAR_ABOVE: f64 = 3.0;
/// A value grows fast if it would double in this time.
const DOUBLING_TIME: Duration = Duration::from_secs(600);
/// A smaller share of a value is noise.
const MIN_CHANGE: f64 = 0.05;

/// Returns the lowest value that is worth a comparison, if the reading has reached it and is usual so far.
fn comparable_from(reading: &Reading) -> Option<f64> {
    let from = reading.signal.compare_from?;
    let is_usual = reading.judgement == Judgement::Done && reading.severity().is_none();
    (is_usual && reading.number() >= from).then_some(from)
}

fn mark(reading: &mut Reading, remark: Remark, from: Timestamp, to: Timestamp) {
    let life = Life { episodes: vec![Episode { from, to }], ..Life::default() };
    reading.problem = Some(SignalProblem { severity: Severity::Note, life, peak: reading.now });
    reading.remark = Some(remark);
}

/// Marks a level that is far above the first one of its process, or that grows fast.
pub(super) fn compare_with_past(reading: &mut Reading, samples: &SignalSamples<'_>) {
    let Some(min_growth) = comparable_from(reading) else { return };
    let now = reading.number();
    let at = samples.view.at;
    let start = samples.member.id.and_then(|id| samples.history.starts(id).last());
    let periods = start.map_or(samples.periods, |start| after(samples.periods, *start));
    // A value that was higher before goes up and down, as with compactions or the time of the day.
    let was_higher = |period: &Period| period.max * (1.0 - MIN_CHANGE) > now;
    if within(periods, RECENT, at).iter().any(was_higher) {
        return;
    }
    if let Some(first) = periods.first()
        && now > FAR_ABOVE * first.min
        && !periods.iter().any(was_higher)
    {
        return mark(
            reading,
            Remark::Grown { from: first.min, time: time_between(first.from, at) },
            first.from,
            at,
        );
    }
    let newest_first = within(periods, DOUBLING_TIME / 2, at).iter().rev();
    let Some(lowest) = newest_first.min_by(|a, b| a.last.total_cmp(&b.last)) else { return };
    let time = time_between(lowest.to, at);
    let share = time.div_duration_f64(DOUBLING_TIME).max(MIN_CHANGE);
    if now - lowest.last >= min_growth.max(share * lowest.last) {
        mark(reading, Remark::Grown { from: lowest.last, time }, lowest.to, at);
    }
}

/// Marks the reading of one signal that is far above those of at least two other members.
pub(super) fn compare_members(readings: &mut [Reading], now: Timestamp) {
    let known = readings.iter_mut().filter(|r| r.signal.compare_from.is_some() && r.now.is_some());
    if let Some((highest, second, _)) = known.sorted_by(|a, b| b.number().total_cmp(&a.number())).next_tuple()
        && comparable_from(highest).is_some()
        && highest.number() > FAR_ABOVE * second.number()
    {
        mark(highest, Remark::OthersAtMost(second.number()), now, now);
    }
}

/// Gives each end of a link the severity of the other end, if that is lower.
pub(super) fn compare_link_ends(readings: &mut [Reading]) {
    for index in 0..readings.len() {
        let Reading { member: MemberKey::Id(own), subject: Subject::Peer(peer), .. } = readings[index] else {
            continue;
        };
        let mut known = readings.iter().filter(|r| r.now.is_some());
        let Some(other) = known.find(|r| r.member == MemberKey::Id(peer) && r.subject == Subject::Peer(own))
        else {
            continue;
        };
        match (other.problem.as_ref().map(|problem| problem.severity), &mut readings[index].problem) {
            (Some(severity), Some(problem)) => problem.severity = problem.severity.min(severity),
            (_, problem) => *problem = None,
        }
    }
}

/// All peers of a member with a bad network measure high values. That must not mark the peers.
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
    // A member that is down has no values of now.
    if !view.responding().any(|m| m.id == Some(common)) {
        return;
    }
    for reading in readings.iter_mut().filter(|r| r.subject == Subject::Peer(common)) {
        reading.blamed_peer = Some(common);
    }
}

fn worst_links(readings: &[Reading], value: fn(&Reading) -> f64) -> Vec<&Reading> {
    let high = readings.iter().filter(|r| r.signal.limits.severity(value(r)).is_some());
    high.max_set_by_key(|r| r.signal.limits.severity(value(r)).min(Some(Severity::Warning)))
}

fn has_end(reading: &Reading, id: MemberId) -> bool {
    reading.member == MemberKey::Id(id) || reading.subject == Subject::Peer(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnose::signals::{all_signals, names};
    use crate::model::metrics::quantity::Quantity;
    use crate::testing::healthy;

    /// Each link has the indexes of its two members.
    type Links<'a> = &'a [[usize; 2]];

    fn round_trip(slow: Links<'_>, from: usize, to: usize) -> Quantity {
        Quantity::exact(if slow.contains(&[from.min(to), from.max(to)]) { 2.0 } else { 0.001 })
    }

    fn blamed_member(count: usize, slow_now: Links<'_>, slow_before: Links<'_>) -> Option<usize> {
        let view = healthy(count);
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
        blame_common_end(&mut readings, &view);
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
            assert_eq!(blamed_member(count, slow_now, slow_before), wanted, "{name}");
        }
    }
}
