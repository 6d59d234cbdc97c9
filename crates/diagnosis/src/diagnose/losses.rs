//! What clients have lost in an incident, as far as etcd counts it: leases and proposals.
//!
//! The rule:
//! 1. An incident starts when a member fails or the verdict becomes critical. It lasts during an outage, and for
//!    [`AFTERMATH`] after that. At all other times, the counters show normal work.
//! 2. Only the leader counts an expired lease, and only the member that was called counts a failed proposal.
//!    So the increases of all members add up.
//! 3. Leases expire in normal work too. One lease, or the normal rate, is then no event.
//!    While that rate is unknown, one lease is no event either.
//! 4. Increases without a pause of [`MAX_PAUSE`] are one event, which comes after the last of them.
//!
//! Example: the quorum is lost from 12:00:00 to 12:00:20, and three clients give up their leases of 15 s.
//! The scrape at 12:00:40 shows that these have expired. "3 leases expired" is between it and the scrape before.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::signals::float;
use crate::model::cluster::event::EventKind;
use crate::model::metrics::MAX_SCRAPE_AGE;
use crate::model::units::{age, quantity, shift_time, thousands, time_between};
use crate::model::{ClusterView, Event, MemberId, MemberView, Severity, TimeSpan, VerdictKind, sentence};

/// A new leader gives each lease its whole TTL again. A session of etcd's client has 60 s.
const AFTERMATH: Duration = Duration::from_secs(70);
/// A shorter time of normal work can miss the leases that expire regularly, such as that of an API server.
const MIN_NORMAL_TIME: Duration = Duration::from_secs(60);
/// More than one interval of the scrapes.
const MAX_PAUSE: Duration = Duration::from_secs(8);

/// One counter of etcd, summed over all members.
#[derive(Clone, Debug, Default)]
struct LossCounter {
    /// The increase that has no event yet, and the scrapes before and after it.
    open: Option<(u64, TimeSpan)>,
    /// The increase in normal work.
    normal: u64,
}

impl LossCounter {
    fn add(&mut self, count: u64, time: TimeSpan, is_in_incident: bool) {
        if !is_in_incident {
            self.normal = self.normal.saturating_add(count);
        } else if count > 0 {
            let (sum, all) = self.open.get_or_insert((0, time));
            *sum = sum.saturating_add(count);
            *all = all.union(time);
        }
    }
}

/// The counters of one scrape.
#[derive(Clone, Copy, Debug)]
struct LossSample {
    at: Timestamp,
    started_at: Option<Timestamp>,
    leases: u64,
    proposals: u64,
}

/// Follows the counters from view to view.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientLosses {
    samples: BTreeMap<MemberId, LossSample>,
    first_view_at: Option<Timestamp>,
    incident_at: Option<Timestamp>,
    normal_time: Duration,
    leases: LossCounter,
    proposals: LossCounter,
}

impl ClientLosses {
    /// Adds a view, and returns the losses that are complete. `verdicts` belong to the two views.
    pub(super) fn follow(
        &mut self,
        before: &ClusterView,
        view: &ClusterView,
        verdicts: (VerdictKind, VerdictKind),
    ) -> Vec<Event> {
        self.first_view_at.get_or_insert(view.at);
        let is_newly_critical = verdicts.0 != verdicts.1 && verdicts.1.severity() == Severity::Critical;
        if is_newly_critical
            || view.outage().is_some()
            || view.members.iter().any(|m| has_just_failed(before, m))
        {
            self.incident_at = Some(view.at);
        }
        if !self.is_in_incident(view.at) {
            self.normal_time += time_between(before.at, view.at);
        }
        for m in &view.members {
            self.add_scrape(m);
        }
        self.samples.retain(|id, _| view.member_count() == 0 || view.member(*id).is_some());
        self.take_events(view.at, MAX_PAUSE)
    }

    fn is_in_incident(&self, at: Timestamp) -> bool {
        self.incident_at.is_some_and(|incident| time_between(incident, at) <= AFTERMATH)
    }

    fn add_scrape(&mut self, m: &MemberView) {
        let (Some(id), Some(metrics), Some(at)) = (m.id, &m.metrics, m.metrics_at) else { return };
        let new = LossSample {
            at,
            started_at: metrics.started_at,
            leases: metrics.leases_expired.unwrap_or(0),
            proposals: metrics.proposals_failed.unwrap_or(0),
        };
        let old = self.samples.insert(id, new);
        // A process that is newer than all that is known has started with 0.
        let known_until = old.map(|old| old.at).or(self.first_view_at);
        let is_new_process =
            new.started_at > known_until && old.is_none_or(|old| old.started_at != new.started_at);
        let old = match (old, new.started_at) {
            (_, Some(start)) if is_new_process => LossSample { at: start, leases: 0, proposals: 0, ..new },
            (Some(old), _) => old,
            (None, _) => return,
        };
        let time = TimeSpan::new(old.at, at);
        // After a lost connection to etcd, most of the increase is from normal work.
        if time.length() > MAX_SCRAPE_AGE {
            return;
        }
        let is_in_incident = self.is_in_incident(time.earliest);
        self.leases.add(new.leases.saturating_sub(old.leases), time, is_in_incident);
        self.proposals.add(new.proposals.saturating_sub(old.proposals), time, is_in_incident);
    }

    /// Returns the last losses. A list without lost leases must not claim that there were none.
    pub(super) fn finish(&mut self, now: Timestamp) -> Vec<Event> {
        let mut events = self.take_events(now, Duration::ZERO);
        if self.is_in_incident(now) {
            let line = "the recording ends soon after a failure: more leases may have expired later";
            events.push(Event::new(now, Severity::Note, EventKind::Finding, None, line.into()));
        }
        events
    }

    /// Returns the losses whose last increase was at least `pause` ago.
    fn take_events(&mut self, now: Timestamp, pause: Duration) -> Vec<Event> {
        let is_complete = |(_, time): &mut (u64, TimeSpan)| time_between(time.latest, now) >= pause;
        let mut events = Vec::new();
        if let Some((count, time)) = self.proposals.open.take_if(is_complete) {
            let line = format!("{} failed", quantity(count, "proposal"));
            events.push(self.event(
                now,
                EventKind::ProposalsFailed(count),
                time,
                &line,
                self.proposals.normal,
            ));
        }
        if let Some((count, time)) = self.leases.open.take_if(is_complete)
            && !self.is_normal_expiry(count, time)
        {
            let line = format!("{} expired", quantity(count, "lease"));
            events.push(self.event(now, EventKind::LeasesExpired(count), time, &line, self.leases.normal));
        }
        events
    }

    fn is_normal_expiry(&self, count: u64, time: TimeSpan) -> bool {
        let expected = float(self.leases.normal) * time.length().div_duration_f64(self.normal_time);
        let may_be_normal = self.leases.normal > 0 || self.normal_time < MIN_NORMAL_TIME;
        may_be_normal && float(count) <= expected.max(1.0)
    }

    /// Kubernetes lets leases expire all the time, so the reader needs the `normal` number too.
    fn event(&self, now: Timestamp, kind: EventKind, time: TimeSpan, line: &str, normal: u64) -> Event {
        let mut line = sentence!("{line}");
        if normal > 0 {
            line = line.with_detail(
                "; ",
                format!("{} in {} of normal work", thousands(normal), age(self.normal_time)),
            );
        } else if self.normal_time < MIN_NORMAL_TIME {
            line = line.with_detail("; ", "the normal rate is unknown");
        }
        Event::new(now, Severity::Warning, kind, None, line).within(time)
    }

    pub(super) fn set_clock(&mut self, by: SignedDuration) {
        // etcd's start times move with the clock of its own host.
        self.samples.clear();
        for (_, time) in self.leases.open.iter_mut().chain(&mut self.proposals.open) {
            *time = time.shifted(by);
        }
        self.incident_at = self.incident_at.map(|at| shift_time(at, by));
        self.first_view_at = None;
    }
}

fn has_just_failed(before: &ClusterView, m: &MemberView) -> bool {
    let old = m.id.and_then(|id| before.member(id));
    m.state.has_failed() && old.is_some_and(|old| !old.state.has_failed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberState::{self, NoLeader, Ok, Refused};
    use crate::model::cluster::verdict::assess_cluster;
    use crate::testing::{healthy, test_time, with_state};
    use EventKind::{LeasesExpired, ProposalsFailed};

    /// The state of a member, the second of its start, and its expired leases and failed proposals.
    type MemberRow = (MemberState, i64, u64, u64);

    /// Each row lasts until the next. Returns the events, each with its second.
    fn events(script: &[(i64, [MemberRow; 3])]) -> Vec<(i64, EventKind)> {
        let at = |second| test_time() + SignedDuration::from_secs(second);
        let (mut losses, mut before, mut events) = (ClientLosses::default(), healthy(3), Vec::new());
        for second in (0..600).step_by(5) {
            let (_, rows) = script.iter().rfind(|(from, _)| *from <= second).unwrap();
            let mut view = healthy(3);
            view.at = at(second);
            for (i, (state, start, leases, proposals)) in rows.iter().enumerate() {
                if *state != Ok {
                    view = with_state(view, i, *state, "why");
                }
                let m = &mut view.members[i];
                m.metrics_at = state.is_responding().then_some(at(second));
                m.metrics_mut().started_at = Some(at(*start));
                m.metrics_mut().leases_expired = Some(*leases);
                m.metrics_mut().proposals_failed = Some(*proposals);
            }
            let verdicts = (assess_cluster(&before).kind, assess_cluster(&view).kind);
            events.extend(losses.follow(&before, &view, verdicts));
            before = view;
        }
        events.iter().map(|e| (e.time.latest.duration_since(test_time()).as_secs(), e.kind)).collect()
    }

    const OLD: MemberRow = (Ok, -999, 40, 7);
    const DOWN: MemberRow = (Refused, -999, 40, 7);

    #[test]
    fn outage_counts_each_loss_once_also_on_a_restarted_member() {
        let script = [
            (0, [OLD, OLD, OLD]),
            (20, [(Ok, -999, 42, 8), OLD, OLD]),
            (100, [(NoLeader, -999, 42, 8), DOWN, DOWN]),
            (105, [(NoLeader, -999, 42, 10), DOWN, DOWN]),
            (110, [(NoLeader, -999, 42, 13), DOWN, DOWN]),
            (200, [(Ok, -999, 42, 13), (Ok, 196, 1, 0), (Ok, 197, 0, 0)]),
            (205, [(Ok, -999, 42, 13), (Ok, 196, 3, 0), (Ok, 197, 0, 0)]),
            (400, [(Ok, -999, 42, 14), (Ok, 196, 9, 0), (Ok, 197, 0, 0)]),
        ];
        assert_eq!(events(&script), [(110, ProposalsFailed(5)), (205, LeasesExpired(3))]);
    }

    #[test]
    fn work_is_normal_again_while_one_member_stays_down() {
        let script = [
            (0, [OLD, OLD, OLD]),
            (100, [OLD, OLD, DOWN]),
            (115, [(Ok, -999, 41, 7), OLD, DOWN]),
            (300, [(Ok, -999, 45, 7), OLD, DOWN]),
        ];
        assert_eq!(events(&script), [(115, LeasesExpired(1))]);
    }

    #[test]
    fn leases_that_expire_as_usual_are_no_loss() {
        let script = [
            (0, [OLD, OLD, OLD]),
            (50, [(Ok, -999, 41, 7), OLD, OLD]),
            (100, [(Ok, -999, 41, 7), OLD, DOWN]),
            (115, [(Ok, -999, 42, 7), OLD, OLD]),
        ];
        assert_eq!(events(&script), []);
    }

    #[test]
    fn single_leases_are_no_loss_while_the_normal_rate_is_unknown() {
        let leader = |leases| [(Ok, -999, leases, 7), OLD, DOWN];
        let script =
            [(0, [OLD, OLD, OLD]), (5, leader(40)), (15, leader(41)), (30, leader(42)), (50, leader(45))];
        assert_eq!(events(&script), [(50, LeasesExpired(3))]);
    }

    #[test]
    fn counters_from_before_the_first_view_are_no_loss() {
        let script = [(0, [(NoLeader, -999, 40, 7), DOWN, DOWN]), (20, [OLD, OLD, (Ok, 18, 2, 0)])];
        assert_eq!(events(&script), [(20, LeasesExpired(2))]);
    }
}
