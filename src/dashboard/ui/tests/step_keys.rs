//! The key that a step names does that step, on every screen and in the list of findings.

use std::time::Duration;

use strum::VariantArray;

use super::{latency, no_space, press, send_view, snapshot_directory, state, text};
use crate::advice::change::harmless;
use crate::advice::next_step::Action;
use crate::dashboard::state::list::{ListId, RowKey};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::panes::log::LogScope;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::panes::worst_finding::current_steps;
use crate::diagnose::{Finding, FindingKind, MemberKey};
use crate::lab::view::{CoachView, ScenarioState};
use crate::model::{Alarm, AlarmKind, Bytes, MemberId, Role, Severity};
use crate::ops::journal::history::{PastOperation, PastStep};
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest};
use crate::testing::{
    defrag_plan, delete_request, healthy, listing, sample_coach_view, test_time, with_host,
};

/// A new action needs an arm in [`is_done`], and a place in this list.
fn all_actions() -> [Action; 15] {
    [
        Action::Compact(7),
        Action::Defragment,
        Action::Disarm,
        Action::HashCheck,
        Action::MoveLeader("m2".into()),
        Action::Recover,
        Action::Resume,
        Action::SaveSnapshot,
        Action::ShowHost,
        Action::ShowLog,
        Action::ShowSignals,
        Action::ShowSizes,
        Action::ShowWriters,
        Action::StartInLab,
        Action::VerifySnapshot(None),
    ]
}

fn id(s: &State, index: usize) -> MemberId {
    s.shown.evidence().members[index].id.unwrap()
}

fn request(s: &State) -> Option<&PlanRequest> {
    if let Some(Overlay::Plan(dialog)) = &s.overlay { Some(&dialog.request) } else { None }
}

fn is_done(s: &State, action: &Action) -> bool {
    let shows = |screen| s.screen == screen && s.overlay.is_none();
    match action {
        Action::Compact(keep) => request(s) == Some(&PlanRequest::Compact(KeepRevisions::Last(*keep))),
        Action::Defragment => {
            request(s)
                == Some(&PlanRequest::Defragment(DefragOptions {
                    needs_gain: true,
                    ..DefragOptions::default()
                }))
        }
        Action::Disarm => request(s) == Some(&PlanRequest::Disarm),
        Action::HashCheck => request(s) == Some(&PlanRequest::HashCheck),
        Action::MoveLeader(_) => request(s) == Some(&PlanRequest::MoveLeader { to: id(s, 1) }),
        Action::Recover => matches!(request(s), Some(PlanRequest::RecoverNoSpace { .. })),
        Action::Resume => {
            matches!(&s.overlay, Some(Overlay::Plan(dialog)) if dialog.plan.continues.is_some())
        }
        Action::SaveSnapshot => matches!(request(s), Some(PlanRequest::Snapshot { member: None, .. })),
        Action::ShowFindings => matches!(s.overlay, Some(Overlay::Explain { under: None, .. })),
        Action::ShowHost => shows(Screen::Host) && s.members().selected().unwrap().id == Some(id(s, 1)),
        Action::ShowLog => shows(Screen::Log) && s.log.scope != LogScope::Etcdtop,
        Action::ShowSignals => shows(Screen::Members),
        Action::ShowSizes => shows(Screen::Keys) && s.shown.keys.sizes_progress.is_some(),
        Action::ShowWriters => shows(Screen::Load),
        Action::StartInLab => matches!(s.overlay, Some(Overlay::LabMenu(_))),
        Action::VerifySnapshot(_) => {
            s.shown.snapshots.verifying.as_ref().is_some_and(|(path, _)| *path == listing().snapshots[0].path)
        }
    }
}

/// Returns a dashboard on which each key works. Each selection is on another row than the step needs.
fn dashboard(screen: Screen) -> State {
    let mut s = state(&[with_host(with_host(no_space(), 1, |_| {}), 2, |_| {})]);
    snapshot_directory::fill(&mut s);
    let request = Some(PlanRequest::HashCheck);
    let steps = vec![PastStep::default()];
    s.shown.operations.history.operations.push(PastOperation { request, steps, ..PastOperation::default() });
    s.shown.coach = Some(Box::new(CoachView { state: ScenarioState::Running, ..sample_coach_view() }));
    s.log.scope = LogScope::Etcdtop;
    s.lists.selected.insert(ListId::Snapshots, RowKey::Snapshot(listing().snapshots[1].path.clone()));
    let key = s.keymap.first(ActionId::Show(screen));
    press(&mut s, &format!("G {key}"));
    s
}

fn advise(s: &mut State, action: Action, severity: Severity) {
    let next = harmless!("see the step").by_action(action);
    let mut finding = Finding::example(severity, "a problem", next, &[]);
    finding.key.member = Some(id(s, 1));
    finding.members = vec![MemberKey::Id(id(s, 1))];
    *s.shown.diagnosis.findings_mut() = vec![finding];
}

/// Presses the key that the screen has before the step. Returns `false` if it has none.
fn press_named_key(s: &mut State) -> bool {
    let Some(key) = current_steps(s, &s.shown.findings()[0]).1 else { return false };
    let shown = text(s, 80, 24);
    assert!(shown.contains(&format!("press {key}: ")), "{shown}");
    press(s, &key);
    true
}

#[test]
fn key_of_each_action_does_its_step_on_each_screen() {
    let screens = Screen::VARIANTS.iter().filter(|screen| **screen != Screen::Fleet);
    let mut without_key = Vec::new();
    for &screen in screens {
        let start = dashboard(screen);
        for (action, is_listed) in itertools::iproduct!(all_actions(), [false, true]) {
            // This step belongs to a note, and the header has no notes.
            let is_note = matches!(action, Action::VerifySnapshot(_));
            // The list of the Keys screen has only findings about keys.
            if is_listed && screen == Screen::Keys || !is_listed && is_note {
                continue;
            }
            let mut s = start.clone();
            advise(&mut s, action.clone(), if is_note { Severity::Note } else { Severity::Warning });
            press(&mut s, if is_listed { "e" } else { "" });
            if !press_named_key(&mut s) {
                without_key.push((screen, action));
                continue;
            }
            // The first key opens the screen, and the step then names the key that reads the sizes.
            if action == Action::ShowSizes && screen != Screen::Keys {
                assert!(press_named_key(&mut s));
            }
            assert!(is_done(&s, &action), "{action:?} on {screen:?}:\n{}", text(&mut s, 80, 24));
        }
    }
    without_key.dedup();
    let on_own_screen = [
        (Screen::Members, Action::ShowSignals),
        (Screen::Load, Action::ShowWriters),
        (Screen::Log, Action::ShowLog),
        (Screen::Host, Action::ShowHost),
    ];
    assert_eq!(without_key, on_own_screen);
}

#[test]
fn selection_wins_only_if_the_user_has_moved_it_since_the_advice() {
    // The second member is the leader and has a slow disk, so the advice is the first member.
    let start = latency::measured(3, 5, |view| {
        view.leader = view.members[1].id;
        view.members[0].role = Role::Follower;
        view.members[1].role = Role::Leader;
        for index in 0..3 {
            view.members[index].status.as_mut().unwrap().leader = view.leader;
        }
    });
    let advice = Action::MoveLeader(start.shown.evidence().members[0].argument());
    assert_eq!(start.shown.findings()[0].next.action(), Some(&advice));
    for (keys, member) in [
        ("", 0),
        ("8 1 S 2 j", 0),
        ("f", 0),
        ("f esc", 0),
        ("k j", 2),
        ("k j 4", 2),
        ("n n n", 2),
        ("k j g", 0),
        ("k j e", 0),
        (": 2 0 9 - 1 1 2 enter", 2),
    ] {
        let mut s = start.clone();
        s.lists.selected.insert(ListId::Members, RowKey::Member(id(&s, 2)));
        press(&mut s, keys);
        let shown = text(&mut s, 80, 24);
        assert_eq!(shown.contains("press L"), member == 0, "{keys}:\n{shown}");
        press(&mut s, "L");
        assert_eq!(request(&s), Some(&PlanRequest::MoveLeader { to: id(&s, member) }), "{keys}");
    }
}

#[test]
fn key_of_two_findings_stands_only_at_the_step_that_it_does() {
    let finding = |keep, can_wait| {
        let next = harmless!("keep {keep}").by_action(Action::Compact(keep));
        let mut f = Finding::example(Severity::Note, "a problem", next, &[]);
        f.can_wait = can_wait;
        f
    };
    let mut s = state(&[healthy(3)]);
    // The list has advice that can wait at its end.
    *s.shown.diagnosis.findings_mut() =
        vec![finding(0, true), finding(7, false), finding(7, false), finding(9, false)];
    press(&mut s, "e");
    let shown = text(&mut s, 120, 40);
    assert_eq!(
        [shown.matches("press c: ").count(), shown.matches("press c: keep 7").count()],
        [2, 2],
        "{shown}"
    );
    press(&mut s, "c");
    assert_eq!(request(&s), Some(&PlanRequest::Compact(KeepRevisions::Last(7))));
}

#[test]
fn finding_that_the_list_leaves_out_gets_no_key() {
    let mut s = dashboard(Screen::Keys);
    advise(&mut s, Action::Compact(0), Severity::Note);
    press(&mut s, "e c");
    assert_eq!(request(&s), None);
}

#[test]
fn new_advice_ends_the_choice_of_the_user() {
    let mut s = state(&[healthy(3)]);
    advise(&mut s, Action::MoveLeader("m2".into()), Severity::Warning);
    press(&mut s, "G");
    send_view(&mut s, healthy(3), 1);
    advise(&mut s, Action::MoveLeader("m2".into()), Severity::Warning);
    press(&mut s, "L");
    assert_eq!(request(&s), Some(&PlanRequest::MoveLeader { to: id(&s, 1) }));
}

#[test]
fn step_of_nospace_does_not_disarm_corrupt() {
    for (alarms, action) in [
        (&[AlarmKind::NoSpace][..], Some(&Action::Disarm)),
        (&[AlarmKind::NoSpace, AlarmKind::Corrupt], None),
    ] {
        let mut view = healthy(3);
        view.alarms =
            alarms.iter().map(|&kind| Alarm { member: view.members[0].id.unwrap(), kind }).collect();
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.db_size = Some(Bytes(100 << 20));
            status.db_size_in_use = status.db_size;
        }
        let s = state(&[view]);
        let finding = s.shown.findings().iter().find(|f| f.kind == FindingKind::Alarm(AlarmKind::NoSpace));
        assert_eq!(finding.unwrap().next.action(), action, "{alarms:?}");
    }
}

#[test]
fn key_after_a_deletion_keeps_no_revision_only_while_the_screen_says_so() {
    let mut start = state(&[healthy(3)]);
    let plan = defrag_plan(start.shown.evidence(), &PlanRequest::Delete(delete_request(b"jobs/")));
    let mut operation = Operation::new(plan, test_time());
    for (_, step) in &mut operation.steps {
        *step = StepState::Ended(StepOutcome::Done, StepStats::default());
    }
    operation.end = Some((OperationOutcome::Done, test_time() - Duration::from_secs(1)));
    start.shown.operations.operation = Some(operation);
    let mut below_finding = start.clone();
    advise(&mut below_finding, Action::ShowLog, Severity::Critical);
    let mut closed = start.clone();
    press(&mut closed, "esc");
    for (mut s, keeps_none) in
        [(Box::new(start), true), (below_finding.into(), false), (closed.into(), false)]
    {
        let shown = text(&mut s, 160, 40);
        assert_eq!(shown.contains("c compact (keep 0)"), keeps_none, "{shown}");
        press(&mut s, "c");
        let keep = if keeps_none { 0 } else { s.shown.evidence().revisions_to_keep() };
        assert_eq!(keep == 0, keeps_none);
        assert_eq!(request(&s), Some(&PlanRequest::Compact(KeepRevisions::Last(keep))), "{shown}");
    }
}

#[test]
fn key_on_the_screen_of_another_host_selects_the_member_of_this_host() {
    let mut s = state(&[with_host(healthy(3), 2, |_| {})]);
    press(&mut s, "8 n");
    assert!(text(&mut s, 120, 40).contains("m3: press 8"), "{}", text(&mut s, 120, 40));
    press(&mut s, "8");
    assert_eq!(s.members().selected().unwrap().id, Some(id(&s, 2)));
}
