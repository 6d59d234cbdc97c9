use super::*;
use crate::model::Alarm;
use crate::model::AlarmKind;
use crate::testing::{healthy, test_time, with_state, with_time};

/// Adds one view per second. The revision grows by ten each time.
fn seconds(history: &mut ClusterHistory, from: i64, count: i64) {
    for s in from..from + count {
        let at = test_time().checked_add(jiff::SignedDuration::from_secs(s)).unwrap();
        let mut view = healthy(1);
        view.at = at;
        view.members[0].status_at = Some(at);
        if let Some(status) = &mut view.members[0].status {
            status.revision = Revision(10 * s);
        }
        history.push(&view);
    }
}

fn ring(history: &ClusterHistory) -> &MemberHistory {
    history.rings.values().next().unwrap()
}

#[test]
fn history_has_15_minutes_by_second_and_a_day_by_minute() {
    let mut history = ClusterHistory::default();
    seconds(&mut history, 0, 2_000);
    assert_eq!(ring(&history).fine().len(), 901);
    assert_eq!(ring(&history).coarse().len(), 34);
}

#[test]
fn history_before_an_alarm_does_not_have_it() {
    let at = |s| shift_time(test_time(), SignedDuration::from_secs(s));
    let mut history = ClusterHistory::default();
    seconds(&mut history, 0, 10);
    let mut view = with_time(healthy(1), at(20));
    view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
    history.push(&view);
    assert_eq!(history.trouble_at(), Some(at(20)));
    let mut before = history.before(at(15), SignedDuration::ZERO);
    seconds(&mut before, 15, 1);
    assert_eq!(before.trouble_at(), None);
}

#[test]
fn rate_is_none_with_less_than_a_third_of_its_window() {
    let mut history = ClusterHistory::default();
    seconds(&mut history, 0, 20);
    assert_eq!(history.revision_rate(), None);
    seconds(&mut history, 20, 1);
    assert_eq!(history.revision_rate(), Some(10.0));
}

#[test]
fn hung_member_has_no_rate() {
    let mut history = ClusterHistory::default();
    seconds(&mut history, 0, 30);
    assert_eq!(history.revision_rate(), Some(10.0));
    let mut view = with_state(healthy(1), 0, MemberState::Hung, "accepts TCP");
    view.at = test_time().checked_add(jiff::SignedDuration::from_secs(40)).unwrap();
    history.push(&view);
    assert_eq!(history.revision_rate(), None);
}

#[test]
fn clock_change_does_not_change_rates() {
    for hours in [2, -2] {
        let by = SignedDuration::from_hours(hours);
        let mut history = ClusterHistory::default();
        seconds(&mut history, 0, 60);
        history.set_clock(by);
        for s in 60..90 {
            let mut view = healthy(1);
            view.at = shift_time(test_time(), by + SignedDuration::from_secs(s));
            // The first response came before the clock was set.
            let noted = if s == 60 { shift_time(test_time(), SignedDuration::from_secs(s)) } else { view.at };
            view.members[0].status_at = Some(noted);
            view.members[0].status.as_mut().unwrap().revision = Revision(10 * s);
            history.push(&view);
        }
        assert_eq!(ring(&history).fine().len(), 90, "{hours} h");
        assert_eq!(history.revision_rate(), Some(10.0), "{hours} h");
        assert_eq!(history.span(), Duration::from_secs(89), "{hours} h");
    }
}

#[test]
fn clock_that_jumps_back_restarts_the_history() {
    let mut history = ClusterHistory::default();
    seconds(&mut history, 100, 50);
    seconds(&mut history, 0, 3);
    assert_eq!(ring(&history).fine().len(), 3);
    assert!(ring(&history).fine().iter().zip(ring(&history).fine().iter().skip(1)).all(|(a, b)| a.at < b.at));
}

#[test]
fn hung_member_gets_no_samples_and_removed_member_no_history() {
    let mut history = ClusterHistory::default();
    seconds(&mut history, 0, 3);
    let mut view = with_state(healthy(1), 0, MemberState::Hung, "accepts TCP");
    view.at = test_time().checked_add(jiff::SignedDuration::from_secs(9)).unwrap();
    history.push(&view);
    assert_eq!(ring(&history).fine().len(), 3);
    history.push(&healthy(0));
    assert!(history.rings.is_empty());
}
