//! Results of operations, and recoveries after which the alarm returns.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;

use super::super::operation::tests::confirmed;
use super::super::tests::press;
use crate::advice::next_step::Action;
use crate::dashboard::state::{Effect, Message, Screen, State, update};
use crate::diagnose::{Diagnoser, Finding, Input, Purpose};
use crate::model::cluster::event::EventKind;
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberState};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::evidence::operation_evidence;
use crate::ops::journal::history::OperationHistory;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::PlanRequest;
use crate::recording::RecordingEntry;
use crate::testing::{defrag_plan, healthy, with_state};

fn poll(s: &mut State, seconds: u64, mut evidence: ClusterEvidence) {
    evidence.at = evidence.at.checked_add(Duration::from_secs(seconds)).unwrap();
    update(s, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
}

fn end(s: &mut State) -> Vec<Effect> {
    update(s, Message::Recorded(RecordingEntry::Operation(OperationEvent::Ended(OperationOutcome::Done))))
}

fn full() -> ClusterEvidence {
    let mut view = healthy(3);
    view.alarms =
        view.members.iter().map(|m| Alarm { member: m.id.unwrap(), kind: AlarmKind::NoSpace }).collect();
    for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
        status.db_size = Some(Bytes(18 << 20));
        status.db_size_in_use = Some(Bytes(15 << 20));
        status.db_quota = Some(Bytes(16 << 20));
    }
    view
}

#[test]
fn result_stays_until_it_was_read_or_a_member_fails() {
    let is_visible = |s: &State| s.shown.operations.on_screen(Screen::Overview).is_some();
    for is_outage in [false, true] {
        let mut s = confirmed();
        end(&mut s);
        poll(&mut s, 2, healthy(3));
        assert!(is_visible(&s) && s.shown.operations.on_screen(Screen::Members).is_none());
        if is_outage {
            poll(&mut s, 3, with_state(healthy(3), 1, MemberState::Refused, "nothing listens"));
        } else {
            press(&mut s, "esc");
        }
        assert!(!is_visible(&s) && s.shown.operations.operation.is_some(), "the Log screen still shows it");
    }
}

#[test]
fn result_is_only_an_event_after_a_minute() {
    let mut s = confirmed();
    end(&mut s);
    let is_visible = [59, 62].map(|second| {
        poll(&mut s, second, healthy(3));
        s.shown.operations.on_screen(Screen::Overview).is_some()
    });
    assert_eq!(is_visible, [true, false]);
    assert_eq!(s.shown.events.iter().filter(|event| event.kind == EventKind::Operation).count(), 1);
}

#[test]
fn only_a_screen_without_the_result_gets_a_message() {
    for (screen, has_message) in [(Screen::Overview, false), (Screen::Log, true)] {
        let mut s = confirmed();
        s.screen = screen;
        end(&mut s);
        assert_eq!(s.toasts.current.is_some(), has_message);
    }
}

fn recovered() -> State {
    let mut s = confirmed();
    poll(&mut s, 1, full());
    assert!(s.shown.operations.follow_up.recovery_plan.is_none(), "an operation runs");
    let plan = defrag_plan(
        &full(),
        &PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None },
    );
    let operation = Operation::new(plan, s.shown.data_time);
    update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    end(&mut s);
    s
}

/// The other two steps are about auto-compaction.
const RECOVER_ONLY: [Option<&Action>; 3] = [Some(&Action::Recover), None, None];

fn step_actions(finding: &Finding) -> Vec<Option<&Action>> {
    finding.next.steps().iter().map(|step| step.action()).collect()
}

#[test]
fn alarm_that_returns_after_a_recovery_gets_the_same_finding_as_in_a_command() {
    let mut s = recovered();
    let recovered_at = Some(s.shown.data_time);
    // The next view is older than the end.
    poll(&mut s, 1, full());
    assert_eq!(step_actions(&s.shown.findings()[0]), RECOVER_ONLY);
    assert!(s.shown.operations.on_screen(Screen::Overview).is_some());
    poll(&mut s, 4, full());
    let expected = [Some(&Action::ShowWriters), None, None, None, Some(&Action::Recover), None, None];
    assert_eq!(step_actions(&s.shown.findings()[0]), expected, "first the cause");
    assert!(s.shown.operations.on_screen(Screen::Overview).is_none(), "the success is not on screen");
    assert!(s.shown.operations.follow_up.recovery_plan.is_some());

    let journal = OperationHistory { recovered_at, ..OperationHistory::default() };
    let view = s.shown.evidence();
    let operations = operation_evidence(&journal, None, None, view, view.at);
    let input = Input { operations: Some(&operations), ..Input::new(Arc::clone(view), Purpose::Check) };
    let parts = |f: &Finding| (f.statement.clone(), f.all_observations(), f.next.clone());
    assert_eq!(parts(&Diagnoser::default().observe(&input).findings()[0]), parts(&s.shown.findings()[0]));

    poll(&mut s, 3_602, full());
    assert_eq!(step_actions(&s.shown.findings()[0]), RECOVER_ONLY);
}

#[test]
fn member_that_has_missed_the_recovery_needs_only_another_one() {
    let (mut s, mut view) = (recovered(), full());
    view.alarms.truncate(1);
    for status in view.members[1..].iter_mut().filter_map(|m| m.status.as_mut()) {
        (status.db_size, status.db_size_in_use) = (Some(Bytes(1 << 20)), Some(Bytes(1 << 20)));
    }
    view.members[0].status.as_mut().unwrap().db_size_in_use = Some(Bytes(1 << 20));
    poll(&mut s, 4, view);
    assert_eq!(step_actions(&s.shown.findings()[0]), RECOVER_ONLY);
}

fn run_to_end(s: &mut State, request: &PlanRequest, outcome: OperationOutcome) {
    let operation = Operation::new(defrag_plan(&full(), request), s.shown.data_time);
    update(s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    update(s, Message::Recorded(RecordingEntry::Operation(OperationEvent::Ended(outcome))));
}

#[test]
fn failure_of_a_second_recovery_stays_on_the_screen() {
    let mut s = recovered();
    s.shown.operations.history.recovered_at = Some(s.shown.data_time);
    poll(&mut s, 4, full());
    let request = PlanRequest::RecoverNoSpace { directory: None, keep: 1_000, move_leader: None };
    run_to_end(&mut s, &request, OperationOutcome::Failed("why".into()));
    poll(&mut s, 6, full());
    assert!(s.shown.operations.on_screen(Screen::Overview).is_some());
}

#[test]
fn disarm_alone_is_no_recovery() {
    let mut s = confirmed();
    poll(&mut s, 1, full());
    run_to_end(&mut s, &PlanRequest::Disarm, OperationOutcome::Done);
    assert_ne!(s.shown.operations.operation.as_ref().unwrap().steps, []);
    poll(&mut s, 5, full());
    assert_eq!(step_actions(&s.shown.findings()[0]), [Some(&Action::Recover)]);
}

#[test]
fn clock_change_does_not_change_the_time_since_a_recovery() {
    for hours in [2, -2] {
        let mut s = recovered();
        poll(&mut s, 2, healthy(3));
        let by = SignedDuration::from_hours(hours);
        update(&mut s, Message::ClockSet(by));
        let mut view = full();
        view.at = view.at.checked_add(by).unwrap();
        poll(&mut s, 4, view);
        let since = s.shown.history().time_since_failed_recovery(s.shown.evidence());
        assert_eq!(since, Some(Duration::from_secs(3)), "{hours}");
    }
}

#[test]
fn only_a_long_operation_notifies() {
    for (seconds, is_notified) in [(3, false), (11, true)] {
        let mut s = confirmed();
        s.display.notifies = true;
        let later = s.shown.data_time.checked_add(Duration::from_secs(seconds)).unwrap();
        update(&mut s, Message::Tick(later));
        let effects = end(&mut s);
        assert_eq!(effects.iter().any(|e| matches!(e, Effect::Notify(_))), is_notified, "{effects:?}");
    }
}
