use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::series::increase;
use super::*;
use crate::diagnose::signals::{names, stored_signals};
use crate::model::{ClusterEvidence, MemberId, MemberState, Revision};
use crate::testing::{healthy, test_time, with_state};

fn at(second: i64) -> Timestamp {
    test_time() + SignedDuration::from_secs(second)
}

fn id() -> MemberId {
    healthy(1).members[0].id.unwrap()
}

/// The revision grows by ten each second.
fn view_at(second: i64) -> ClusterEvidence {
    let mut view = healthy(1);
    view.at = at(second);
    view.members[0].status_at = Some(at(second));
    view.members[0].status.as_mut().unwrap().revision = Revision(1 + 10 * second);
    view
}

fn history_of(seconds: impl Iterator<Item = i64>) -> ClusterHistory {
    let mut history = ClusterHistory::default();
    seconds.for_each(|second| history.push(&view_at(second)));
    history
}

#[test]
fn day_has_few_periods_and_keeps_minimum_maximum_and_sum() {
    let mut live = ClusterHistory::default();
    let mut brief = ClusterHistory::brief();
    for second in (0..=80_000_u32).step_by(40) {
        let mut view = view_at(second.into());
        let m = &mut view.members[0];
        m.metrics_at = m.status_at;
        m.metrics_mut().client_sent = Some(u64::from(second + second % 7));
        m.lag = Some(match second {
            1_000 => 900,
            2_000 => 1,
            _ => 10 + u64::from(second % 7),
        });
        live.push(&view);
        brief.push(&view);
    }
    let lags = live.periods(id(), "lag").iter();
    assert_eq!(lags.clone().map(|period| period.min).reduce(f64::min), Some(1.0));
    assert_eq!(lags.map(|period| period.max).reduce(f64::max), Some(900.0));
    assert_eq!(increase(live.periods(id(), "client_reads")).to_string(), "80004");
    for (history, most) in [(live, 320), (brief, 12)] {
        for signal in stored_signals() {
            assert!(history.periods(id(), signal.name).len() <= most, "{}", signal.name);
        }
    }
}

#[test]
fn history_before_a_recovery_does_not_have_it() {
    let mut history = history_of(0..10);
    history.push(&with_state(view_at(20), 0, MemberState::Hung, "accepts TCP"));
    history.push(&view_at(30));
    let ends = |history: &ClusterHistory| {
        history.watched.timeline.entries().iter().map(|outage| outage.time.latest).collect::<Vec<_>>()
    };
    assert_eq!(ends(&history), [at(30); 2], "of the only member, and of the cluster");
    let before = history.before(at(15), SignedDuration::ZERO);
    assert_eq!((ends(&before), before.periods(id(), names::DB_SIZE).len()), (vec![], 10));
}

#[test]
fn rate_needs_some_seconds_and_a_member_that_responds() {
    assert_eq!(history_of(0..3).write_rate(), None);
    let mut history = history_of(0..4);
    assert_eq!(history.write_rate(), Some(10.0));
    history.push(&with_state(view_at(14), 0, MemberState::Hung, "accepts TCP"));
    assert_eq!((history.write_rate(), history.periods(id(), names::DB_SIZE).len()), (None, 4));
    history.push(&healthy(0));
    assert_eq!(history.member_ids(), []);
}

#[test]
fn clock_change_does_not_change_rates() {
    for hours in [2, -2] {
        let by = SignedDuration::from_hours(hours);
        let mut history = history_of(0..60);
        history.set_clock(by);
        for second in 60..80 {
            let mut view = view_at(second);
            view.at += by;
            // The first response came before the clock was set.
            if second > 60 {
                view.members[0].status_at = Some(view.at);
            }
            history.push(&view);
        }
        assert_eq!(history.periods(id(), names::DB_SIZE).len(), 80, "{hours} h");
        assert_eq!(
            (history.write_rate(), history.span()),
            (Some(10.0), Duration::from_secs(79)),
            "{hours} h"
        );
    }
}

#[test]
fn clock_of_a_member_that_is_set_is_no_restart() {
    let mut history = ClusterHistory::default();
    for (second, start) in [(0_u32, -9_000), (5, -9_000), (10, -5_400)] {
        let mut view = view_at(second.into());
        let m = &mut view.members[0];
        m.metrics_at = m.status_at;
        m.metrics_mut().started_at = Some(at(start));
        m.metrics_mut().cpu_millis = Some(900_000 + u64::from(second));
        history.push(&view);
    }
    assert_eq!(increase(history.periods(id(), "cpu")).to_string(), "10");
}

#[test]
fn clock_that_jumps_back_restarts_the_history() {
    assert_eq!(history_of((100..150).chain(0..3)).periods(id(), names::DB_SIZE).len(), 3);
}

#[test]
fn revision_that_a_restore_has_bumped_is_no_write() {
    let mut history = history_of(0..10);
    history.push(&with_state(view_at(10), 0, MemberState::Refused, "why"));
    for second in 11..15 {
        let mut view = view_at(second);
        view.members[0].status.as_mut().unwrap().revision.0 += 1_000_000_000;
        history.push(&view);
    }
    assert_eq!(history.write_rate(), Some(10.0));
}

#[test]
fn look_back_keeps_the_times_of_earlier_events() {
    let scraped = |second| {
        let mut view = view_at(second);
        view.members[0].metrics_at = Some(at(second));
        view.members[0].metrics_mut().started_at = Some(at(-9_000));
        view.members[0].metrics_mut().slow_reads = Some((second >= 10).into());
        view
    };
    let mut history = ClusterHistory::default();
    (0..200).step_by(5).for_each(|second| history.push(&scraped(second)));
    let mut before = history.before(at(101), SignedDuration::ZERO);
    before.push(&scraped(100));
    let events = before.periods(id(), "slow_reads").iter().filter(|period| period.sum > 0.0);
    assert_eq!(events.map(|period| period.to).collect::<Vec<_>>(), [at(10)]);
}
