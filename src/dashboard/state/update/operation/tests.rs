//! Plans and operations: what is confirmed, what runs, and what happens when the user quits.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::dashboard::state::Message;
use crate::dashboard::state::toast::Toast;
use crate::dashboard::state::update::tests::{press, state_with};
use crate::dashboard::state::update::update;
use crate::recording::RecordingEntry;
use crate::testing::healthy;

/// The plan on screen is the plan that runs, whatever changes meanwhile.
#[test]
fn plan_does_not_change_while_its_dialog_is_open() {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    press(&mut s, "j d");
    let planned = |s: &State| match &s.overlay {
        Some(Overlay::Plan(d)) => d.plan.clone(),
        other => panic!("{other:?}"),
    };
    let before = planned(&s);
    assert_eq!(before.title, "Defragmentation of m2");
    // Another leader, another order, another selected row, a wheel event: the plan does not change.
    let mut view = healthy(3);
    view.members.swap(0, 2);
    view.at = view.at.checked_add(Duration::from_secs(5)).unwrap();
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    update(&mut s, Message::Wheel(1));
    assert_eq!(planned(&s), before);
    // There is a warning (no known snapshot), so the user must type m2.
    press(&mut s, "enter");
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.is_error() && t.text.contains("type m2 first")),
        "{:?}",
        s.toasts.current
    );
    press(&mut s, "m 2");
    let effects = press(&mut s, "enter");
    assert!(
        matches!(&effects[..], [Effect::Start(plan, typed)] if plan.title == "Defragmentation of m2" && typed == "m2"),
        "{effects:?}"
    );
}

#[test]
fn quit_during_an_operation_asks_and_interrupted_operation_is_shown() {
    use crate::ops::journal::history::{OperationHistory, PastOperation, PastStep};
    use crate::ops::journal::operation::Operation;
    use crate::ops::journal::{OperationOutcome, StepOutcome};
    use crate::ops::plan::{CheckResult, DefragOptions, PlanRequest, PreflightCheck, StepAction};
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    press(&mut s, "D");
    let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no dialog") };
    let operation = Operation::new(dialog.plan.clone(), s.shown.data_time);
    update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
    assert!(press(&mut s, "q").is_empty() && matches!(s.overlay, Some(Overlay::ConfirmQuit)), "it asks");
    assert!(press(&mut s, "q").is_empty() && s.overlay.is_none(), "the same key again stays");
    press(&mut s, "D");
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.text.contains("one at a time")),
        "{:?}",
        s.toasts.current
    );
    press(&mut s, "q");
    assert_eq!(press(&mut s, "x"), [Effect::StopOperation]);
    let effects = update(
        &mut s,
        Message::Recorded(RecordingEntry::Operation(crate::ops::OperationEvent::Ended(
            OperationOutcome::StoppedByUser(crate::ops::outcome::StopPoint {
                cause: crate::ops::StopReason::User,
                place: "x".into(),
            }),
        ))),
    );
    assert_eq!(effects, [Effect::Quit], "it leaves when that ends");
    // At the next start, the journal has no end for this operation.
    let mut s = state_with(healthy(3));
    let step = |i: usize, end| PastStep {
        title: format!("defragment m{}", i + 1).into(),
        action: Some(StepAction::Defragment { member: s.shown.evidence().members[i].id.unwrap() }),
        is_started: true,
        end,
    };
    let past = PastOperation {
        title: "Rolling defragmentation of prod".into(),
        request: Some(PlanRequest::Defragment(DefragOptions::default())),
        steps: vec![step(0, Some(StepOutcome::Done)), step(1, None)],
        ..PastOperation::default()
    };
    update(
        &mut s,
        Message::Recorded(RecordingEntry::Journal(Box::new(OperationHistory {
            operations: vec![past],
            ..OperationHistory::default()
        }))),
    );
    let finding = s.shown.findings().iter().find(|f| f.key.rule.as_str() == "interrupted").unwrap();
    assert!(finding.line().contains("was interrupted in step 2 of 2, defragment m2"), "{}", finding.line());
    let hung = crate::testing::with_state(healthy(3), 2, crate::model::MemberState::Hung, "why");
    for (view, can_resume) in [(hung, false), (healthy(3), true)] {
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        let finding = s.shown.findings().iter().find(|f| f.key.rule.as_str() == "interrupted").unwrap();
        assert_eq!(finding.next.action().is_some(), can_resume, "{finding:?}");
    }
    // The key opens the remaining steps and names the operation that it resumes.
    press(&mut s, "o");
    let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no dialog: {:?}", s.toasts.current) };
    let titles: Vec<_> = dialog.plan.steps.iter().map(|s| s.title.to_string()).collect();
    assert_eq!((titles, dialog.plan.continues.is_some()), (vec!["defragment m2".to_owned()], true));
    assert!(!dialog.plan.checks.iter().any(|c| c.line.contains("started on")));
    // Clusters with the same id share a journal, so another cluster name gives a warning.
    s.shown.operations.history.operations[0].cluster_name = "staging".into();
    s.session.name = "prod".into();
    press(&mut s, "o");
    let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no dialog: {:?}", s.toasts.current) };
    let warns = |c: &PreflightCheck| {
        c.result == CheckResult::Warn && c.line.contains("started on staging, this is prod")
    };
    assert!(dialog.plan.checks.iter().any(warns), "{:?}", dialog.plan.checks);
    // Another process holds the lock, so the operation still runs and cannot be resumed.
    let running =
        OperationHistory { lock_holder: Some("process 7".into()), ..s.shown.operations.history.clone() };
    update(&mut s, Message::Recorded(RecordingEntry::Journal(Box::new(running))));
    assert!(
        s.shown.findings().iter().all(|f| f.key.rule.as_str() != "interrupted"),
        "{:?}",
        s.shown.findings()
    );
    assert_eq!(s.shown.operations.elsewhere().unwrap().title, "Rolling defragmentation of prod");
}

/// A healthy cluster `prod` with a rolling defragmentation that was just confirmed.
pub(in crate::dashboard::state::update) fn confirmed() -> State {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    let effects = press(&mut s, "D p r o d enter");
    assert!(matches!(effects[..], [Effect::Start(..)]), "{effects:?}");
    s
}

fn ended(s: &mut State) -> Vec<Effect> {
    update(
        s,
        Message::Recorded(RecordingEntry::Operation(crate::ops::OperationEvent::Ended(
            crate::ops::journal::OperationOutcome::Done,
        ))),
    )
}

#[test]
fn quit_right_after_confirmation_asks_first() {
    for keys in ["q", "ctrl-c"] {
        let mut s = confirmed();
        assert!(press(&mut s, keys).is_empty(), "{keys} drops the plan");
        assert!(matches!(s.overlay, Some(Overlay::ConfirmQuit)), "{keys} asks");
        assert_eq!(press(&mut s, "w"), []);
        let operation = s.shown.operations.operation.clone().unwrap();
        update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(operation))));
        assert_eq!(ended(&mut s), [Effect::Quit], "{keys}: it leaves when that has ended, as it was told");
    }
    let mut s = confirmed();
    assert_eq!(press(&mut s, "x"), [Effect::StopOperation], "it can be stopped before its journal is open");
    let mut s = confirmed();
    update(
        &mut s,
        Message::Recorded(RecordingEntry::Refused("the cluster lock is held by another etcdtop".into())),
    );
    assert!(s.shown.operations.operation.is_none() && s.toasts.current.as_ref().is_some_and(Toast::is_error));
    assert_eq!(press(&mut s, "q"), [Effect::Quit], "a refused plan does not delay the exit");
}

#[test]
fn clock_change_is_an_event_and_does_not_lengthen_a_step() {
    let mut s = confirmed();
    let started = crate::ops::OperationEvent::StepStarted { step: 0, at: s.shown.data_time };
    update(&mut s, Message::Recorded(RecordingEntry::Operation(started)));
    let by = jiff::SignedDuration::from_hours(1);
    let now = s.shown.data_time.checked_add(by).unwrap();
    update(&mut s, Message::Tick(now));
    update(&mut s, Message::ClockSet(by));
    let (_, _, since) = s.shown.operations.running().and_then(|o| o.current()).unwrap();
    assert_eq!(since, now);
    let before = s.shown.evidence().members[1].since;
    let mut view = healthy(3);
    view.at = now;
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    assert_eq!(s.shown.evidence().members[1].since, before.checked_add(by).unwrap(), "and no state longer");
    assert!(
        s.shown.events.iter().any(|e| e.line == "the clock of this host was set 1 h ahead"),
        "{:?}",
        s.shown.events
    );
}

#[test]
fn any_other_key_cancels_a_chosen_quit() {
    let mut s = confirmed();
    press(&mut s, "q w q esc");
    assert_ne!(ended(&mut s), [Effect::Quit], "stay was the last word");
    // The operation ends while the user reads the question. The keys keep their meaning.
    for (key, quits) in [("w", true), ("x", true), ("d", false), ("q", false), ("ctrl-x", false)] {
        let mut s = confirmed();
        press(&mut s, "q");
        ended(&mut s);
        assert_eq!(press(&mut s, key) == [Effect::Quit], quits, "{key}");
        assert!(s.overlay.is_none(), "{key}");
    }
}

#[test]
fn hash_check_has_a_plan_and_is_refused_in_read_only_mode() {
    let mut s = state_with(healthy(3));
    assert!(press(&mut s, "H").is_empty(), "a single key makes no member wait");
    let effects = press(&mut s, "enter");
    assert!(
        matches!(&effects[..], [Effect::Start(plan, _)] if plan.request == PlanRequest::HashCheck),
        "{effects:?}"
    );
    assert_eq!(press(&mut s, "x"), [Effect::StopOperation]);
    s.shown.operations.operation = None;
    s.session.read_only = Some("--read-only".into());
    press(&mut s, "H");
    assert!(s.overlay.is_none() && s.toasts.current.as_ref().is_some_and(|t| t.text.contains("read-only")));
}

#[test]
fn operation_from_a_file_is_shown_with_short_names() {
    use crate::ops::journal::history::PastOperation;
    use crate::ops::plan::DefragOptions;

    let mut view = healthy(3);
    view.members[1].name = "cp2.example.com".into();
    let options = DefragOptions { members: Vec::from_iter(view.members[1].id), ..DefragOptions::default() };
    let plan = crate::testing::defrag_plan(&view, &PlanRequest::Defragment(options));
    let past: PastOperation = serde_json::from_value(serde_json::json!(plan)).unwrap();
    assert_eq!(past.title, "Defragmentation of cp2.example.com");
    assert_eq!(
        past.title.clone().with_short_names(state_with(view.clone()).shown.evidence()),
        "Defragmentation of cp2"
    );
    view.members.remove(1);
    view.members[0].name = "cp1.example.com".into();
    assert_eq!(past.title.with_short_names(state_with(view).shown.evidence()), "Defragmentation of cp2");
}

#[test]
fn stopped_defragmentation_can_be_resumed_and_is_no_finding() {
    use crate::ops::journal::history::{OperationHistory, PastOperation, PastStep};
    use crate::ops::outcome::{OperationOutcome, StepOutcome, StopPoint, StopReason};
    use crate::ops::plan::{DefragOptions, PlanId, PlanRequest, StepAction};

    let ids: Vec<_> = healthy(3).members.iter().filter_map(|m| m.id).collect();
    let run = |name: &str, done: usize, end| PastOperation {
        plan: PlanId(name.into()),
        request: Some(PlanRequest::Defragment(DefragOptions::default())),
        steps: Vec::from_iter(ids.iter().rev().enumerate().map(|(number, member)| PastStep {
            action: Some(StepAction::Defragment { member: *member }),
            is_started: number < done,
            end: (number < done).then_some(StepOutcome::Done),
            ..PastStep::default()
        })),
        end: Some(end),
        ..PastOperation::default()
    };
    let stop = |cause| OperationOutcome::StoppedByUser(StopPoint { cause, place: "here".into() });
    for (operations, expected) in [
        (vec![run("a", 1, stop(StopReason::User))], &ids[..2]),
        (vec![run("a", 1, stop(StopReason::User)), run("b", 2, stop(StopReason::CtrlC))], &ids[..1]),
        (vec![run("a", 1, stop(StopReason::User)), run("b", 3, OperationOutcome::Done)], &[]),
        (vec![run("a", 3, stop(StopReason::User))], &[]),
        (vec![run("a", 1, OperationOutcome::Failed("why".into()))], &[]),
    ] {
        let mut s = state_with(healthy(3));
        let journal = OperationHistory { operations, ..OperationHistory::default() };
        update(&mut s, Message::Recorded(RecordingEntry::Journal(Box::new(journal))));
        assert!(s.shown.findings().iter().all(|f| f.key.rule != crate::diagnose::RuleId::Interrupted));
        press(&mut s, "o");
        let mut planned = Vec::new();
        if let Some(Overlay::Plan(dialog)) = &s.overlay {
            planned.extend(dialog.plan.steps.iter().filter_map(|step| step.action.defragmented_member()));
        }
        planned.sort();
        assert_eq!(planned, expected);
    }
}
