//! Members that do not respond during an operation, on the dashboard that runs it and on a second one.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use crate::dashboard::state::update::tests::state_with;
use crate::dashboard::state::{Message, State, update};
use crate::model::{ClusterEvidence, MemberState, Severity, VerdictKind};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest};
use crate::recording::RecordingEntry;
use crate::testing::{
    cluster_without_findings, defrag_plan, lock_of_alice, test_time, with_state, with_time,
};

const COMPACT: PlanRequest = PlanRequest::Compact(KeepRevisions::Last(10));

fn at(second: u64) -> Timestamp {
    test_time() + Duration::from_secs(second)
}

fn running(request: &PlanRequest) -> State {
    let view = cluster_without_findings(3);
    let operation = Operation::new(defrag_plan(&view, request), at(0));
    let mut s = state_with(view);
    let started = RecordingEntry::Operation(OperationEvent::StepStarted { step: 0, at: at(0) });
    for entry in [RecordingEntry::Started(Box::new(operation)), started] {
        update(&mut s, Message::Recorded(entry));
    }
    s
}

fn second_dashboard() -> State {
    with_lock(at(0), "{}")
}

fn with_lock(since: Timestamp, announcement: &str) -> State {
    let mut s = state_with(cluster_without_findings(3));
    update(&mut s, Message::Lock(lock_of_alice("p", since, announcement)));
    s
}

/// The members have had these states since the second 1.
fn view_at(second: u64, states: [MemberState; 3]) -> ClusterEvidence {
    let mut view = (0..3).fold(cluster_without_findings(3), |view, i| with_state(view, i, states[i], "why"));
    view.members.iter_mut().for_each(|m| m.since = at(1));
    view.leader.take_if(|_| !states.contains(&MemberState::Ok));
    with_time(view, at(second))
}

fn verdict_after(s: &mut State, evidence: ClusterEvidence) -> VerdictKind {
    update(s, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
    s.shown.verdict().kind
}

#[test]
fn members_that_are_busy_with_an_operation_raise_no_alarm() {
    use MemberState::{Hung, Ok};
    for states in [[Ok, Hung, Ok], [Hung; 3]] {
        for start in [|| running(&COMPACT), || running(&PlanRequest::HashCheck), second_dashboard] {
            let mut s = start();
            assert_eq!(verdict_after(&mut s, view_at(5, states)), VerdictKind::Healthy);
            assert_eq!(verdict_after(&mut s, view_at(6, [Ok; 3])), VerdictKind::Healthy);
            assert!(s.shown.events.iter().all(|e| e.severity == Severity::Note), "{:#?}", s.shown.events);
        }
    }
}

#[test]
fn members_may_be_busy_while_the_lock_is_taken_and_released() {
    let view = cluster_without_findings(3);
    let operation = Operation::new(defrag_plan(&view, &COMPACT), at(0));
    let mut s = state_with(view);
    update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    assert_eq!(verdict_after(&mut s, view_at(2, [MemberState::Hung; 3])), VerdictKind::Healthy);
    let ended = OperationEvent::Ended(OperationOutcome::Done);
    update(&mut s, Message::Recorded(RecordingEntry::Operation(ended)));
    for (second, expected) in
        [(3, VerdictKind::Healthy), (5, VerdictKind::Healthy), (9, VerdictKind::Unreachable)]
    {
        assert_eq!(verdict_after(&mut s, view_at(second, [MemberState::Hung; 3])), expected, "{second} s");
    }
}

#[test]
fn member_that_stays_silent_is_hung_and_is_not_to_be_restarted() {
    use MemberState::{Hung, Ok};
    for (second, has_recent_scrape, expected) in [
        (20, true, VerdictKind::Healthy),
        (20, false, VerdictKind::Degraded),
        (90, true, VerdictKind::Degraded),
    ] {
        let (mut s, mut view) = (running(&COMPACT), view_at(second, [Ok, Hung, Ok]));
        view.members[1].metrics_at = has_recent_scrape.then_some(view.at);
        assert_eq!(verdict_after(&mut s, view), expected, "{second} s");
        let mut critical = s.shown.findings().iter().filter(|f| f.severity == Severity::Critical);
        assert_eq!(critical.clone().count() > 0, expected == VerdictKind::Degraded, "{second} s");
        assert!(critical.all(|f| f.next.to_string().contains("do not restart")), "{:#?}", s.shown.findings());
    }
}

#[test]
fn member_that_hung_before_the_operation_keeps_its_advice() {
    use MemberState::{Hung, Ok};
    let (mut s, mut view) = (running(&COMPACT), view_at(2, [Ok, Hung, Ok]));
    view.members[1].since = at(0) - Duration::from_secs(1);
    assert_eq!(verdict_after(&mut s, view), VerdictKind::Degraded);
    assert!(
        s.shown.findings()[0].next.to_string().contains("restart this member"),
        "{:#?}",
        s.shown.findings()
    );
}

#[test]
fn failures_that_no_operation_explains_are_shown_at_once() {
    use MemberState::{Hung, NoLeader, Ok, Refused};
    let defragment = PlanRequest::Defragment(DefragOptions::default());
    for (request, states, expected) in [
        (&COMPACT, [Ok, Refused, Ok], VerdictKind::Degraded),
        (&COMPACT, [NoLeader, Hung, Hung], VerdictKind::QuorumLost),
        // The first step defragments m2.
        (&defragment, [Ok, Ok, Hung], VerdictKind::Degraded),
    ] {
        assert_eq!(verdict_after(&mut running(request), view_at(2, states)), expected, "{states:?}");
    }
}

#[test]
fn defragmentation_by_another_etcdtop_is_no_warning() {
    use MemberState::{Defragmenting, Ok};
    let view = view_at(2, [Ok, Defragmenting, Ok]);
    let member = serde_json::to_string(&view.members[1].id).unwrap();
    let announcement = format!(r#"{{"defragmentations":[{{"member":{member},"state":"running"}}]}}"#);
    assert_eq!(verdict_after(&mut with_lock(at(0), &announcement), view.clone()), VerdictKind::Healthy);
    assert_eq!(verdict_after(&mut second_dashboard(), view.clone()), VerdictKind::Warning);
    assert_eq!(verdict_after(&mut state_with(cluster_without_findings(3)), view), VerdictKind::Warning);
}

#[test]
fn lock_without_load_or_with_a_wrong_time_hides_no_hung_member() {
    use MemberState::{Hung, Ok};
    for (since, announcement) in [(at(0), r#"{"is_member_operation":true}"#), (at(86_400), "{}")] {
        let verdict = verdict_after(&mut with_lock(since, announcement), view_at(2, [Ok, Hung, Ok]));
        assert_eq!(verdict, VerdictKind::Degraded, "{since} {announcement}");
    }
}
