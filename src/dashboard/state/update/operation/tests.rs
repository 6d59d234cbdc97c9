//! Plans and operations: what is confirmed, what runs, and what happens when the user quits.

use std::sync::Arc;
use std::time::Duration;

use tui_input::Input;

use super::*;
use crate::dashboard::state::Message;
use crate::dashboard::state::dialog::PlanField;
use crate::dashboard::state::update::plan_dialog::CANCELLED;
use crate::dashboard::state::update::tests::{press, state_with};
use crate::dashboard::state::update::update;
use crate::model::{Alarm, AlarmKind, Bytes};
use crate::recording::RecordingEntry;
use crate::snapshot::DirectorySpace;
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
    press(&mut s, "tab enter");
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.is_error && t.text.contains("type m2 first")),
        "{:?}",
        s.toasts.current
    );
    press(&mut s, "shift-tab m 2 tab");
    let effects = press(&mut s, "enter");
    assert!(
        matches!(&effects[..], [Effect::Start(plan, typed)] if plan.title == "Defragmentation of m2" && typed == "m2"),
        "{effects:?}"
    );
}

#[test]
fn changed_options_make_a_new_plan_from_the_same_view() {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    press(&mut s, "c shift-tab shift-tab backspace backspace backspace backspace 5 0 0");
    let plan = match &s.overlay {
        Some(Overlay::Plan(d)) => d.plan.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(plan.steps[0].title, "compact to revision 1,284,523");
    press(&mut s, "esc D shift-tab shift-tab space tab space");
    let plan = match &s.overlay {
        Some(Overlay::Plan(d)) => d.plan.clone(),
        other => panic!("{other:?}"),
    };
    let titles: Vec<_> = plan.steps.iter().map(|s| s.title.as_str()).collect();
    assert_eq!(
        titles,
        ["save a snapshot of m2", "defragment m3", "defragment m2", "move leader m1 to m2", "defragment m1"]
    );
    assert_eq!(plan.required_name(), None, "the warning is answered by the snapshot: {:?}", plan.checks);
}

#[test]
fn only_a_pasted_number_changes_how_many_revisions_are_kept() {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    press(&mut s, "c shift-tab shift-tab ctrl-u");
    for (text, keep) in [("10k", ""), ("prod-eu1", ""), ("1,500\n", "1500")] {
        update(&mut s, Message::Paste(text.into()));
        let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("no dialog: {:?}", s.toasts.current) };
        assert_eq!(dialog.keep.as_ref().unwrap().value(), keep, "{text}");
    }
}

/// The disk for snapshots may be full while the cluster needs help.
#[test]
fn recovery_can_skip_its_snapshot() {
    let mut view = healthy(3);
    view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
    let mut s = state_with(view);
    s.shown.snapshots.free_space = Some(Ok(DirectorySpace { free: Bytes(1 << 20) }));
    let planned = |s: &State| match &s.overlay {
        Some(Overlay::Plan(d)) => {
            (d.plan.steps[0].title.clone(), d.plan.blocking_checks().map(str::to_owned).collect())
        }
        other => panic!("{other:?}"),
    };
    press(&mut s, "R");
    let (first, blocks): (String, Vec<String>) = planned(&s);
    assert!(first.contains("snapshot") && blocks[0].contains("run without a snapshot"), "{blocks:?}");
    press(&mut s, "tab tab space");
    assert_eq!(planned(&s), ("compact to revision 1,284,023".into(), Vec::new()));
    press(&mut s, "space");
    assert_eq!(planned(&s), (first, blocks));
}

#[test]
fn quit_during_an_operation_asks_and_interrupted_operation_is_shown() {
    use crate::ops::journal::{OperationOutcome, StepOutcome};
    use crate::ops::operation::Operation;
    use crate::ops::operation_history::{OperationHistory, PastOperation, PastStep};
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
            OperationOutcome::StoppedByUser(crate::ops::outcome::StopPoint::new(
                crate::ops::StopReason::User,
                "x",
            )),
        ))),
    );
    assert_eq!(effects, [Effect::Quit], "it leaves when that ends");
    // At the next start, the journal has no end for this operation.
    let mut s = state_with(healthy(3));
    let step = |i: usize, end| PastStep {
        title: format!("defragment m{}", i + 1),
        action: Some(StepAction::Defragment { member: s.shown.view.members[i].id.unwrap() }),
        is_started: true,
        end,
        ..PastStep::default()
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
    let finding = s.shown.findings.iter().find(|f| f.key.rule.as_str() == "interrupted").unwrap();
    assert!(finding.line.contains("was interrupted in step 2 of 2, defragment m2"), "{}", finding.line);
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
    assert!(
        s.shown.findings.iter().any(|f| f.key.rule.as_str() == "interrupted"),
        "it stays until the next operation"
    );
    // The key opens the remaining steps and names the operation that it resumes.
    press(&mut s, "o");
    let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no dialog: {:?}", s.toasts.current) };
    let titles: Vec<_> = dialog.plan.steps.iter().map(|s| s.title.as_str()).collect();
    assert_eq!((titles, dialog.plan.continues.is_some()), (vec!["defragment m2"], true));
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
    assert!(s.shown.findings.iter().all(|f| f.key.rule.as_str() != "interrupted"), "{:?}", s.shown.findings);
    assert_eq!(s.shown.operations.elsewhere().unwrap().title, "Rolling defragmentation of prod");
}

/// A healthy cluster `prod` with a rolling defragmentation that was just confirmed.
pub(in crate::dashboard::state::update) fn confirmed() -> State {
    let mut s = state_with(healthy(3));
    s.session.name = "prod".into();
    let effects = press(&mut s, "D p r o d tab enter");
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
        assert!(press(&mut s, "w").is_empty());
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
    assert!(s.shown.operations.operation.is_none() && s.toasts.current.as_ref().is_some_and(|t| t.is_error));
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
    let before = s.shown.view.members[1].since;
    let mut view = healthy(3);
    view.at = now;
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    assert_eq!(s.shown.view.members[1].since, before.checked_add(by).unwrap(), "and no state longer");
    assert!(
        s.shown.timeline.iter().any(|e| e.line == "the clock of this host was set 1 h ahead"),
        "{:?}",
        s.shown.timeline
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
fn held_enter_does_not_start_a_plan() {
    for keys in ["c tab", "c tab tab tab", "D tab", "D p r o d", "s tab", "d m 2"] {
        let mut s = state_with(healthy(3));
        s.session.name = "prod".into();
        press(&mut s, "j");
        press(&mut s, keys);
        for _ in 0..20 {
            assert_eq!(press(&mut s, "enter"), [], "{keys}");
        }
    }
}

fn wait(s: &mut State, ms: u64) {
    let now = s.wall_time.checked_add(Duration::from_millis(ms)).unwrap();
    update(s, Message::Tick(now));
}

/// The name of a cluster, and the keys that type it. Its letters are keys of the dashboard.
fn with_name(name: &str) -> (State, String) {
    let mut s = state_with(healthy(3));
    s.session.name = name.into();
    (s, name.chars().map(String::from).collect::<Vec<_>>().join(" "))
}

#[test]
fn letters_go_to_the_name_whatever_is_selected() {
    for selected in ["", "tab ", "tab tab ", "shift-tab ", "shift-tab shift-tab "] {
        let (mut s, name) = with_name("prod-eqx1");
        press(&mut s, &format!("D {selected}{name}"));
        let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{selected}: {:?}", s.overlay) };
        assert_eq!((dialog.typed.value(), dialog.blocked_reason()), ("prod-eqx1", None), "{selected}");
    }
    // Digits in the field for the revisions stay there.
    let (mut s, _) = with_name("prod");
    press(&mut s, "c shift-tab shift-tab 5");
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.overlay) };
    assert_eq!((dialog.typed.value(), dialog.keep.as_ref().map(Input::value)), ("", Some("10005")));
}

#[test]
fn enter_after_the_name_selects_start_and_a_second_enter_starts() {
    let (mut s, name) = with_name("prod");
    press(&mut s, &format!("D {name}"));
    assert_eq!(press(&mut s, "enter"), []);
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.overlay) };
    assert_eq!(dialog.focus, PlanField::Run);
    // A held key repeats after 0.2 to 1 s, and then often.
    wait(&mut s, 660);
    for _ in 0..100 {
        assert_eq!(press(&mut s, "enter"), []);
        wait(&mut s, 40);
    }
    assert!(
        s.toasts.current.as_ref().is_some_and(|t| t.text.contains("release enter")),
        "{:?}",
        s.toasts.current
    );
    wait(&mut s, 600);
    assert!(matches!(press(&mut s, "enter")[..], [Effect::Start(..)]));
}

#[test]
fn enter_without_the_complete_name_keeps_the_dialog_open_and_gives_the_reason() {
    for (keys, reason) in [("enter", "type prod first"), ("p r o enter", "the name is not prod")] {
        let (mut s, _) = with_name("prod");
        assert_eq!(press(&mut s, &format!("D {keys}")), []);
        assert!(matches!(s.overlay, Some(Overlay::Plan(_))), "{keys}");
        assert_eq!(s.toasts.current.as_ref().map(|t| t.text.as_str()), Some(reason));
        press(&mut s, "esc");
        assert_eq!(s.toasts.current.as_ref().map(|t| t.text.as_str()), Some(CANCELLED));
    }
}

#[test]
fn blocked_plan_gives_a_short_reason_and_takes_no_name() {
    let (mut s, name) = with_name("prod-e");
    let hung = crate::testing::with_state(healthy(3), 1, crate::model::MemberState::Hung, "no response");
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(hung))));
    press(&mut s, &format!("D {name}"));
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.overlay) };
    assert_eq!(dialog.blocked_reason().as_deref(), Some("blocked: m2 is hung"));
    assert_eq!(s.toasts.current.as_ref().map(|t| t.text.as_str()), Some("blocked: m2 is hung"));
}

#[test]
fn compaction_proposes_a_number_that_removes_revisions() {
    for (compacted, keep) in [(1_280_000, 1_000), (1_284_023, 100), (1_284_951, 10), (1_285_022, 1)] {
        let mut view = healthy(3);
        view.compact_revision = Some(crate::model::Revision(compacted));
        view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
        for key in ["c", "R"] {
            let mut s = state_with(view.clone());
            press(&mut s, key);
            let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.toasts.current) };
            let proposed = dialog.keep.as_ref().map(|k| k.value().to_owned());
            assert_eq!(proposed, Some(keep.to_string()), "{key}, compacted to {compacted}");
        }
    }
    // The user can change it, and is told when it removes nothing.
    let mut view = healthy(3);
    view.compact_revision = Some(crate::model::Revision(1_284_951));
    let mut s = state_with(view);
    press(&mut s, "c shift-tab shift-tab 0 0");
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.toasts.current) };
    assert_eq!(dialog.blocked_reason().as_deref(), Some("there are only 72 revisions: keep fewer"));
}

#[test]
fn f1_opens_the_details_of_a_plan_and_esc_returns_to_it() {
    let (mut s, _) = with_name("prod");
    press(&mut s, "D p r f1");
    assert!(matches!(&s.overlay, Some(Overlay::Explain { under: Some(_), .. })), "{:?}", s.overlay);
    press(&mut s, "esc o d");
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("{:?}", s.overlay) };
    assert_eq!(dialog.typed.value(), "prod");
}

#[test]
fn hash_check_has_a_plan_and_is_refused_in_read_only_mode() {
    let mut s = state_with(healthy(3));
    assert!(
        press(&mut s, "H enter").is_empty(),
        "a single key makes no member wait, and the dialog opens on Cancel"
    );
    let effects = press(&mut s, "H tab enter");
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
