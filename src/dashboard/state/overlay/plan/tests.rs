//! How a plan is confirmed, and which options it starts with.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::update::tests::{press, state_with};
use crate::dashboard::state::{Effect, Message, State, update};
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberState, Revision};
use crate::ops::plan::CheckResult;
use crate::recording::RecordingEntry;
use crate::snapshot::{DirectoryError, DirectoryListing, DirectorySpace};
use crate::testing::{free_disk, healthy, with_host, with_state};

const GIB: u64 = 1 << 30;

/// A cluster `prod` without a snapshot. Its snapshot directory has this many free bytes.
fn prod(evidence: ClusterEvidence, free: u64) -> State {
    let mut s = state_with(evidence);
    s.session.name = "prod".into();
    s.shown.snapshots.free_space = Some(Ok(DirectorySpace { free: Bytes(free), can_be_filled: false }));
    s
}

fn no_space() -> ClusterEvidence {
    let mut view = healthy(3);
    view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
    view
}

#[track_caller]
fn dialog(s: &State) -> &PlanDialog {
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("no dialog: {:?}", s.toasts.current) };
    dialog
}

fn has_step(s: &State, kind: StepKind) -> bool {
    dialog(s).plan.steps.iter().any(|step| step.action.kind() == kind)
}

fn problems(s: &State) -> Vec<String> {
    let checks = dialog(s).plan.checks.iter().filter(|check| check.result != CheckResult::Pass);
    checks.map(|check| check.line.to_string()).collect()
}

fn starts(s: &mut State, keys: &str) -> bool {
    matches!(press(s, keys)[..], [Effect::Start(..)])
}

fn message(s: &State) -> &str {
    s.toasts.current.as_ref().map_or("", |toast| &toast.text)
}

#[test]
fn rolling_defragmentation_can_compact_first() {
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, "D");
    assert!(!has_step(&s, StepKind::Compact));
    press(&mut s, "down down down down space");
    assert_eq!((dialog(&s).focus, dialog(&s).keep()), (PlanField::CompactFirst, Some(1_000)));
    press(&mut s, "down 7");
    let revision = Revision(s.newest().evidence().revision.unwrap().0 - 7);
    assert!(
        dialog(&s)
            .plan
            .steps
            .iter()
            .any(|step| step.action == crate::ops::plan::StepAction::Compact { revision })
    );
    press(&mut s, "up space");
    assert!(!has_step(&s, StepKind::Compact));
}

#[test]
fn name_and_enter_start_a_plan_whatever_is_selected() {
    for (opener, name) in [
        ("c", "p r o d"),
        ("D", "p r o d"),
        ("d", "m 1"),
        ("j d", "m 2"),
        ("s", "p r o d"),
        ("R", "p r o d"),
        ("j m 5 enter", "m 2"),
    ] {
        for selected in ["", "up ", "up up ", "down ", "tab tab "] {
            let mut s = prod(if opener == "R" { no_space() } else { healthy(3) }, 9 * GIB);
            assert!(
                starts(&mut s, &format!("{opener} {selected}{name} enter")),
                "{opener} {selected}: {}",
                message(&s)
            );
        }
    }
}

#[test]
fn enter_alone_starts_only_a_plan_that_needs_no_name() {
    for (keys, is_started) in [
        ("s", true),
        ("s down right", true),
        ("H", true),
        ("j L", true),
        ("j d", true),
        ("d", false),
        ("c", false),
        ("D", false),
        ("j m 5 enter", false),
    ] {
        let mut s = prod(healthy(3), 9 * GIB);
        assert_eq!(starts(&mut s, &format!("{keys} enter")), is_started, "{keys}");
    }
}

#[test]
fn wrong_name_or_stray_text_starts_nothing() {
    for (keys, reason) in [
        ("D enter", "type prod first"),
        ("D p r o enter", "the name is not prod: correct it"),
        ("s u d o enter", "the name is not prod: correct it"),
    ] {
        let mut s = prod(healthy(3), 9 * GIB);
        assert_eq!((press(&mut s, keys), message(&s)), (vec![], reason), "{keys}");
        assert!(starts(&mut s, "ctrl-u p r o d enter"), "{keys}");
    }
    assert!(starts(&mut prod(healthy(3), 9 * GIB), "s s backspace right enter"));
}

#[test]
fn held_enter_does_not_confirm_a_plan_that_appears_after_it() {
    let held = ["enter"; 20].join(" ");
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, ": h a s h _ c h e c k");
    assert_eq!(press(&mut s, &held), []);
    assert!(starts(&mut s, "p r o d enter"));

    let mut s = prod(with_state(healthy(3), 1, MemberState::Hung, "no response"), 9 * GIB);
    press(&mut s, "g j L");
    assert_eq!(press(&mut s, &held), []);
    assert!(!dialog(&s).can_start());
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
    assert!(dialog(&s).can_start());
    assert_eq!(press(&mut s, &held), []);
}

#[test]
fn name_for_an_earlier_plan_does_not_confirm_the_changed_one() {
    let mut s = prod(healthy(3), 9 * GIB);
    assert!(!starts(&mut s, "c p r o d up up left enter enter"));
    assert_eq!((dialog(&s).keep(), message(&s)), (Some(100), "type prod first"));
}

#[test]
fn default_plans_have_no_warning_that_an_option_would_remove() {
    for (version, key) in itertools::iproduct!(["3.7.4", "3.5.22"], ["c", "d", "D", "R"]) {
        let mut view = if key == "R" { no_space() } else { healthy(3) };
        view.members.iter_mut().for_each(|m| m.status.as_mut().unwrap().version = version.into());
        let mut s = prod(view, 9 * GIB);
        press(&mut s, key);
        assert_eq!(problems(&s), [""; 0], "{version} {key}");
        assert!(has_step(&s, StepKind::Snapshot), "{version} {key}");
        assert_eq!(dialog(&s).request.leader_move(), None, "{version} {key}");
    }
}

#[test]
fn leader_option_has_the_choices_of_the_flag() {
    for (view, key) in [(healthy(3), "d"), (healthy(3), "D"), (no_space(), "R")] {
        let mut s = prod(view, 9 * GIB);
        press(&mut s, &format!("{key} up up"));
        for choice in [Some(true), Some(false), None] {
            press(&mut s, "right");
            assert_eq!(dialog(&s).plan.request.leader_move(), choice, "{key}");
        }
    }
}

#[test]
fn snapshot_is_preselected_only_if_it_fits_and_none_is_recent() {
    let mut unwritable = prod(healthy(3), 0);
    unwritable.shown.snapshots.free_space =
        Some(Err(DirectoryError::Other("/backups is not writable".into())));
    let mut recent = prod(healthy(3), 9 * GIB);
    recent.shown.operations.history.last_snapshot =
        Some(recent.shown.evidence().at - Duration::from_secs(360));
    let cases = vec![
        ("full directory", prod(healthy(3), 1 << 20), "D"),
        ("full directory under NOSPACE", prod(no_space(), 1 << 20), "R"),
        ("nearly full disk of a member", prod(with_host(healthy(3), 0, free_disk(1_600)), 1_600 << 20), "D"),
        ("directory that cannot be written", unwritable, "c"),
        ("recent snapshot", recent, "c"),
    ];
    for (case, mut s, key) in cases {
        press(&mut s, key);
        assert!(dialog(&s).can_start() && !has_step(&s, StepKind::Snapshot), "{case}: {:?}", problems(&s));
        press(&mut s, if key == "c" { "down space" } else { "up space" });
        assert!(has_step(&s, StepKind::Snapshot), "{case}");
    }
}

#[test]
fn full_disk_of_a_member_does_not_prevent_a_snapshot_on_another_disk() {
    let mut s = prod(with_host(no_space(), 0, free_disk(1_000)), 500 * GIB);
    press(&mut s, "R");
    assert!(has_step(&s, StepKind::Snapshot));
}

#[test]
fn name_that_starts_with_a_digit_does_not_change_the_revisions() {
    let mut s = prod(healthy(3), 9 * GIB);
    s.session.name = "1a".into();
    let effects = press(&mut s, "c up up 1 a enter");
    let request = PlanRequest::Compact(KeepRevisions::Last(1_000));
    assert!(matches!(&effects[..], [Effect::Start(plan, _)] if plan.request == request), "{effects:?}");
}

#[test]
fn digits_of_a_name_do_not_change_a_plan_that_cannot_start() {
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, "c right");
    let keep = dialog(&s).keep();
    assert!(!dialog(&s).can_start());
    press(&mut s, "e u 0 3");
    assert_eq!(dialog(&s).keep(), keep);
    press(&mut s, "left 3");
    assert_eq!(dialog(&s).keep(), Some(3));
}

#[test]
fn member_that_fails_blocks_the_open_plan() {
    let failures = [MemberState::Hung, MemberState::Refused, MemberState::Unreachable, MemberState::NoLeader];
    let plans =
        [("D", "p r o d"), ("D p r o d", "p r o d"), ("d", "m 1"), ("j d", "m 2"), ("j L", "p r o d")];
    for (failure, (keys, name)) in itertools::iproduct!(failures, plans) {
        let mut s = prod(healthy(3), 9 * GIB);
        press(&mut s, keys);
        let view = with_state(healthy(3), 1, failure, "why");
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        assert!(!dialog(&s).can_start() && !starts(&mut s, "enter"), "{failure:?}: {keys}");
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
        assert!(starts(&mut s, &format!("{name} enter")), "{failure:?}: {keys}");
    }
}

#[test]
fn cleared_check_does_not_move_the_selection_of_the_user() {
    let mut unknown_lag = healthy(3);
    for m in &mut unknown_lag.members {
        m.status_requested_at = None;
        m.status_at = None;
        m.lag = None;
    }
    for view in [unknown_lag, with_state(healthy(3), 1, MemberState::Hung, "why")] {
        let mut s = prod(view, 9 * GIB);
        press(&mut s, "D up");
        assert_ne!(problems(&s), [""; 0]);
        let selected = dialog(&s).focus;
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(healthy(3)))));
        assert_eq!((problems(&s), dialog(&s).focus), (Vec::new(), selected));
    }
}

#[test]
fn safe_options_follow_late_evidence_unless_the_user_has_chosen() {
    for (keys, has_snapshot) in [("c", true), ("c down space space", false), ("c p", false)] {
        let mut s = prod(healthy(3), 0);
        s.shown.snapshots.free_space = None;
        press(&mut s, keys);
        let space = Ok(DirectorySpace { free: Bytes(9 * GIB), can_be_filled: false });
        update(&mut s, Message::Recorded(RecordingEntry::Listed(Ok(DirectoryListing::default()), space)));
        assert_eq!(has_step(&s, StepKind::Snapshot), has_snapshot, "{keys}");
    }
}

#[test]
fn open_dialog_learns_that_no_snapshot_fits() {
    let mut s = prod(healthy(3), 0);
    let space = s.shown.snapshots.free_space.take().unwrap();
    press(&mut s, "D");
    assert!(dialog(&s).can_save_snapshot);
    update(&mut s, Message::Recorded(RecordingEntry::Listed(Ok(DirectoryListing::default()), space)));
    assert!(!dialog(&s).can_save_snapshot);
}

#[test]
fn leader_is_not_moved_without_another_voter() {
    let mut s = prod(healthy(1), 9 * GIB);
    press(&mut s, "D");
    assert!(dialog(&s).can_start() && !dialog(&s).fields().contains(&PlanField::MoveLeader));
    assert_eq!(dialog(&s).plan.skipped, [""; 0]);
}

#[test]
fn number_of_revisions_is_chosen_typed_or_pasted() {
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, "c");
    for (keys, keep) in
        [("left", 100), ("5 0 0", 500), ("backspace", 50), ("right", 100), ("7", 7), ("left left left", 0)]
    {
        press(&mut s, keys);
        assert_eq!(dialog(&s).keep(), Some(keep), "{keys}");
    }
    for (text, keep) in [("10k", 0), ("prod-eu1", 0), ("1,500\n", 1_500)] {
        update(&mut s, Message::Paste(text.into()));
        assert_eq!(dialog(&s).keep(), Some(keep), "{text}");
    }
    assert_eq!(dialog(&s).plan.steps[1].title, "compact to revision 1,283,523");
}

#[test]
fn slip_in_a_new_dialog_does_not_lower_the_revisions() {
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, "c backspace");
    assert_eq!(dialog(&s).keep(), Some(1_000));
    press(&mut s, "esc c 2 , 0 0 0");
    assert_eq!(dialog(&s).keep(), Some(2_000));
    press(&mut s, "k");
    assert!(s.toasts.current.as_ref().unwrap().is_error());
    update(&mut s, Message::Paste("prod".into()));
    assert_eq!(dialog(&s).confirmation.typed.value(), "prod");
}

#[test]
fn compaction_proposes_a_number_that_removes_revisions_and_a_recovery_keeps_none() {
    for (compacted, keep) in [(1_280_000, 1_000), (1_284_023, 100), (1_284_951, 10), (1_285_022, 1)] {
        for (key, expected) in [("c", keep), ("R", 0)] {
            let mut s = prod(
                ClusterEvidence::from(ClusterView {
                    compact_revision: Some(Revision(compacted)),
                    ..no_space().view
                }),
                9 * GIB,
            );
            press(&mut s, key);
            assert_eq!(dialog(&s).keep(), Some(expected), "{key}, compacted to {compacted}");
        }
    }
}

#[test]
fn plan_without_steps_saves_no_snapshot_and_cannot_start() {
    let mut s = prod(healthy(3), 9 * GIB);
    assert!(!starts(&mut s, "c right p r o d enter"));
    assert_eq!(dialog(&s).plan.steps, []);
}

#[test]
fn f1_opens_the_details_of_a_plan_and_esc_returns_to_it() {
    let mut s = prod(healthy(3), 9 * GIB);
    press(&mut s, "D p r f1");
    assert!(matches!(&s.overlay, Some(Overlay::Explain { under: Some(_), .. })), "{:?}", s.overlay);
    assert!(starts(&mut s, "esc o d enter"));
}

#[test]
fn y_and_enter_confirm_only_a_plan_that_needs_no_name() {
    for (keys, starts) in
        [("s y enter", true), ("s y y enter", false), ("s n enter", false), ("D y enter", false)]
    {
        let effects = press(&mut prod(healthy(3), 100 * GIB), keys);
        assert_eq!(effects.iter().any(|e| matches!(e, Effect::Start(..))), starts, "{keys}");
    }
}

#[test]
fn short_and_full_name_confirm_the_defragmentation_of_the_leader() {
    const FULL: &str = "ip-10-0-143-217.eu-central-1.compute.internal";
    const SHORT: &str = "ip-10-0-143-217";
    for name in [SHORT, FULL] {
        let mut view = healthy(3);
        view.members[0].name = FULL.into();
        let id = view.members[0].id.unwrap().to_string();
        let mut s = prod(view, 100 * GIB);
        press(&mut s, "d");
        assert_eq!(dialog(&s).confirmation.name, SHORT);
        update(&mut s, Message::Paste(name.into()));
        let effects = press(&mut s, "enter");
        let [Effect::Start(plan, typed)] = &effects[..] else { panic!("{effects:?}") };
        assert_eq!([&plan.confirm_name, typed], [&id, &id]);
        let member = plan.title.members().next().unwrap();
        assert_eq!([member.label(), member.name.as_str()], [SHORT, FULL]);
    }
}

#[test]
fn stall_beyond_the_liveness_probe_needs_its_option() {
    use crate::model::host::liveness::LivenessProbe;
    for key in ["D", "R"] {
        let mut view = no_space();
        let mut s = prod(view.clone(), 100 * GIB);
        press(&mut s, key);
        assert!(dialog(&s).can_start() && !dialog(&s).fields().contains(&PlanField::IgnoreProbe));

        view.liveness_probe = Some(LivenessProbe::KillsAfter(Duration::from_millis(10)));
        let mut s = prod(view, 100 * GIB);
        press(&mut s, key);
        let mut dialog = dialog(&s).clone();
        assert!(!dialog.can_start() && dialog.fields().contains(&PlanField::IgnoreProbe));
        let newer_evidence = dialog.evidence.clone();
        dialog.select(PlanField::IgnoreProbe);
        dialog.change_option(1);
        assert!(dialog.needs_name() && dialog.plan.options.ignores_liveness_probe);
        dialog.update_checks(newer_evidence);
        dialog.make_plan();
        assert!(dialog.can_start());
    }
}
