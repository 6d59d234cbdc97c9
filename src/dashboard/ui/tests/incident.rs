//! In an incident, the screen shows the incident.

use super::*;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::Action;
use crate::dashboard::state::Screen;
use crate::dashboard::state::overlay::Overlay;
use crate::diagnose::{Pane, RuleId};
use crate::model::{Revision, Term};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::testing::{cluster_without_findings, listing, test_time, with_time};

fn feed(s: &mut State, second: u64, evidence: ClusterEvidence) {
    let evidence = with_time(evidence, test_time() + Duration::from_secs(second));
    update(s, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
}

fn selected(s: &State) -> String {
    s.members().selected().unwrap().label()
}

fn footer(s: &mut State) -> String {
    text(s, 80, 24).lines().last().unwrap().trim_end_matches("q quit").trim().to_owned()
}

#[test]
fn advice_that_can_wait_fills_only_an_empty_pane_and_is_absent_in_the_lab() {
    let mut s = state(&[cluster_without_findings(1)]);
    let has_advice = |s: &mut State| pane_words(&text(s, 120, 40), "Findings").contains("one voter");
    assert!(has_advice(&mut s));
    let mut fragmented = state(&[healthy(1)]);
    assert!(fragmented.shown.findings().iter().any(|f| f.can_wait) && !has_advice(&mut fragmented));

    s.session.lab = true;
    feed(&mut s, 1, cluster_without_findings(1));
    assert_eq!(s.shown.findings(), []);
}

#[test]
fn ended_finding_is_an_event_and_stays_on_screen_for_five_minutes() {
    let mut mixed = cluster_without_findings(3);
    mixed.members[1].status.as_mut().unwrap().version = "3.5.33".into();
    let mut s = state(&[]);
    for second in 0..120 {
        feed(&mut s, second, if second < 30 { mixed.clone() } else { cluster_without_findings(3) });
    }
    let lines: Vec<_> = s.shown.events.iter().map(|event| &event.line).collect();
    assert!(lines.iter().any(|line| **line == "ended: members ran different versions"), "{lines:#?}");
    insta::assert_snapshot!("ended_finding_80x24", text(&mut s, 80, 24));
    feed(&mut s, 331, cluster_without_findings(3));
    assert_eq!(super::pane_words(&text(&mut s, 80, 24), "Findings"), "none");
}

#[test]
fn cursor_goes_to_the_failing_member_once() {
    let mut s = state(&[healthy(3), hung()]);
    assert_eq!(selected(&s), "m2");
    press(&mut s, "k");
    feed(&mut s, 3_600, hung());
    assert_eq!(selected(&s), "m1");
}

#[test]
fn cursor_stays_while_the_user_works_with_a_member() {
    for (keys, second, expected) in [
        ("G", 10, "m3"),
        ("G", 3_600, "m2"),
        ("enter", 10, "m1"),
        ("d", 10, "m1"),
        ("p", 10, "m1"),
        ("3", 10, "m2"),
    ] {
        let mut s = state(&[healthy(3)]);
        press(&mut s, keys);
        feed(&mut s, second, hung());
        assert_eq!(selected(&s), expected, "{keys}, {second} s");
    }
}

#[test]
fn table_says_for_how_long_and_header_says_that_it_was_the_leader() {
    let mut view = with_state(healthy(3), 0, MemberState::Refused, "why");
    view.leader = view.members[1].id;
    view.members[0].since = test_time() + Duration::from_secs(1);
    let mut s = state(&[healthy(3)]);
    feed(&mut s, 130, view);
    let shown = text(&mut s, 80, 24);
    assert!(
        shown.contains("✖ refused 2 min") && shown.contains("m1 refuses connections: why; it was the leader"),
        "{shown}"
    );
}

#[test]
fn only_the_last_of_two_hung_leaders_was_the_leader() {
    let mut view = with_state(healthy(3), 2, MemberState::NoLeader, "no leader");
    for i in 0..2 {
        view = with_state(view, i, MemberState::Hung, "why");
        let last = view.members[i].status.as_mut().unwrap();
        last.leader = Some(last.member_id);
        last.raft_term = Term(7 + i as u64);
    }
    view.leader = None;
    let s = state(&[view]);
    let of_members = s.shown.findings()[0].parts().iter().filter(|f| f.key.rule == RuleId::MemberNotServing);
    let found: Vec<_> =
        of_members.map(|f| (f.line().ends_with("was the leader"), f.next.to_string())).collect();
    assert_eq!(
        found,
        [
            (false, "on 10.0.0.1, read etcd's log".to_owned()),
            (true, "on 10.0.0.2, read etcd's log".to_owned())
        ]
    );
}

#[test]
fn footer_has_the_keys_that_help_now() {
    let daily = "? help  c compact  d defrag m1  D defrag all  s snapshot  e explain";
    for (view, expected) in [
        (cluster_without_findings(3), daily),
        (healthy(3), daily),
        (hung(), "? help  e explain  enter open  f evidence  s snapshot  , look back"),
        (quorum_lost(), "? help  s snapshot  e explain  enter open  f evidence  , look back"),
        (no_space(), "? help  R recover  e explain  5 keys  c compact  D defrag all"),
    ] {
        assert_eq!(footer(&mut state(&[view])), expected);
    }
    for screen in ["2", "3", "4", "7", "enter"] {
        let mut s = state(&[quorum_lost()]);
        press(&mut s, screen);
        let keys = footer(&mut s);
        assert!(["compact", "defrag", "leader", "replace"].iter().all(|key| !keys.contains(key)), "{keys}");
    }
}

#[test]
fn advice_to_save_a_snapshot_ends_when_one_has_the_current_revision() {
    let mut s = state(&[quorum_lost()]);
    s.shown.snapshots.listing = Some(Ok(listing()));
    let saved = s.shown.newest_snapshot().unwrap();
    let revision = saved.metadata.as_ref().unwrap().revision;
    for (current, next) in
        [(Revision(revision.0 + 1), "next  press s: save"), (revision, "next  do not restart")]
    {
        feed(&mut s, 1, ClusterEvidence::from(ClusterView { revision: Some(current), ..quorum_lost().view }));
        let shown = text(&mut s, 80, 24);
        assert!(shown.contains(next), "{shown}");
    }
}

#[test]
fn header_has_the_first_step_and_a_command_only_if_it_is_whole() {
    let long = format!("ls{} /end", " /directory".repeat(8));
    for (command, is_in_header) in [("ls /end", true), (&long, false)] {
        let mut s = state(&[no_space()]);
        let recover = Change::new("compact it all").by_action(Action::Recover).measured();
        s.shown.diagnosis.findings_mut()[0].next = harmless!("look there")
            .by_shell(command)
            .on("m2")
            .then(recover)
            .with_copies(vec![crate::advice::copy_table::CopyRow::new("a.db", None, "compressed")]);

        let shown = text(&mut s, 80, 24);
        assert!(shown.contains("next  on m2, look") && !shown.contains("compact it all"), "{shown}");
        assert!(shown.contains("e: details"), "{shown}");
        assert_eq!([shown.contains("ls /"), shown.contains("/end")], [is_in_header; 2], "{shown}");

        press(&mut s, "e");
        let shown = text(&mut s, 80, 24);
        for part in [
            "COPY   REVISION",
            "compressed",
            "1. on m2, look",
            "$ ls /",
            "/end",
            "2. press R: compact it all",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
    }
}

/// Combines each failure of members with each problem that has a plan.
fn incidents() -> Vec<ClusterEvidence> {
    let failures =
        [healthy(3), hung(), quorum_lost(), with_state(healthy(5), 1, MemberState::Refused, "why")];
    let alarms: [&[AlarmKind]; 4] =
        [&[], &[AlarmKind::NoSpace], &[AlarmKind::Corrupt], &[AlarmKind::NoSpace, AlarmKind::Corrupt]];
    let mut views = Vec::new();
    for (mut view, alarms, (size, in_use)) in
        itertools::iproduct!(failures, alarms, [(900, 100), (2_000, 100), (2_000, 1_900)])
    {
        view.alarms =
            alarms.iter().map(|&kind| Alarm { member: view.members[0].id.unwrap(), kind }).collect();
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.db_size = Some(Bytes(size << 20));
            status.db_size_in_use = Some(Bytes(in_use << 20));
        }
        views.push(view);
    }
    views
}

#[test]
fn no_step_names_a_plan_that_is_blocked() {
    let mut plans = 0;
    for view in incidents() {
        let mut s = state(&[view]);
        for finding in s.shown.diagnosis.clone().findings() {
            let Some(id) = crate::dashboard::state::action_of(&finding.next) else { continue };
            let key = s.keymap.first(id);
            press(&mut s, &key);
            let Some(Overlay::Plan(dialog)) = s.overlay.take() else { panic!("no plan for {finding:#?}") };
            assert_eq!(dialog.plan.blocking_checks().next(), None, "{}: {}", finding.line(), finding.next);
            plans += 1;
        }
    }
    assert!(plans > 30, "{plans}");
}

#[test]
fn nospace_has_no_second_finding_about_space() {
    let views: Vec<_> = incidents().into_iter().filter(|view| view.has_no_space()).collect();
    assert_eq!(views.len(), 24);
    for view in views {
        let s = state(&[view]);
        let about_space = s.shown.findings().iter().filter(|f| matches!(f.shown_pane(), Pane::Sizes(_)));
        assert_eq!(about_space.map(|f| f.key.rule).collect::<Vec<_>>(), [RuleId::AlarmNospace]);
    }
}

#[test]
fn explanation_opens_the_evidence_of_the_selected_finding() {
    for (keys, selected, screen) in
        [("e", "▸✖ m2 does not respond", Screen::Log), ("e j", "▸▲ 79% of", Screen::Internals)]
    {
        let mut s = state(&[healthy(3), hung()]);
        press(&mut s, keys);
        let shown = text(&mut s, 80, 24);
        assert!(shown.contains(selected), "{shown}");
        draw_frame(&mut s);
        press(&mut s, "enter");
        assert!(s.overlay.is_none());
        assert_eq!(s.screen, screen);
    }
}

#[test]
fn operation_takes_the_header_and_the_worst_finding_is_then_first_in_the_table() {
    let mut s = state(&[healthy(3)]);
    update(&mut s, Message::Recorded(RecordingEntry::Started(Box::new(crate::testing::running_defrag()))));
    feed(&mut s, 1, with_state(healthy(3), 1, MemberState::Refused, "why"));
    for (width, height) in [(80, 24), (120, 40)] {
        let shown = text(&mut s, width, height);
        assert!(shown.lines().nth(1).unwrap().contains("Rolling defragmentation"), "{shown}");
        assert!(super::pane(&shown, "Findings")[0].contains("m2 refuses connections"), "{shown}");
    }
}

#[test]
fn ended_problem_does_not_take_the_row_of_the_worst_finding() {
    let mut s = state(&[]);
    for second in 0..60 {
        let down = if second < 20 { 1 } else { 2 };
        feed(&mut s, second, with_state(cluster_without_findings(3), down, MemberState::Refused, "why"));
    }
    assert!(s.shown.diagnosis.just_ended().iter().any(crate::diagnose::Finding::is_problem));
    let shown = text(&mut s, 80, 24);
    assert!(super::pane(&shown, "Findings")[0].contains("m3 refuses connections"), "{shown}");
}

#[test]
fn header_separates_the_last_snapshot_from_the_origin() {
    let mut s = state(&[cluster_without_findings(3)]);
    s.shown.snapshots.listing = Some(Ok(listing()));
    s.session.origin = "from --endpoints".into();
    let shown = text(&mut s, 80, 24);
    assert!(shown.lines().nth(2).unwrap().contains(" · from --endpoints"), "{shown}");
}

#[test]
fn problem_that_comes_back_has_one_row() {
    let mut s = state(&[]);
    for second in 0..60 {
        let view = cluster_without_findings(3);
        let is_down = matches!(second, 10..20 | 30..40);
        feed(&mut s, second, if is_down { with_state(view, 1, MemberState::Refused, "why") } else { view });
    }
    assert_eq!(s.shown.diagnosis.just_ended().len(), 2);
    let shown = text(&mut s, 200, 50);
    assert_eq!(pane_words(&shown, "Findings").matches('✓').count(), 1, "{shown}");
}

#[test]
fn overview_appears_when_a_member_responds_and_then_stays() {
    let mut s = state(&[]);
    let views =
        [connecting(), unreachable(), healthy(1), with_state(healthy(1), 0, MemberState::Hung, "why")];
    let has_overview = views.map(|view| {
        feed(&mut s, 1, view);
        text(&mut s, 80, 24).contains(" Alarms ")
    });
    assert_eq!(has_overview, [false, false, true, true]);
}

#[test]
fn each_endpoint_that_was_tried_has_its_error() {
    let mut s = state(&[unreachable()]);
    let shown = pane_words(&text(&mut s, 80, 24), "No member");
    for m in &s.shown.evidence().members {
        assert!(shown.contains(&m.state_with_detail()), "{shown}");
    }
}

#[test]
fn commands_for_the_start_are_shown_only_without_a_named_endpoint() {
    for lacks_local_etcd in [false, true] {
        let mut view = connecting();
        view.members.truncate(1);
        view = with_state(view, 0, MemberState::Refused, "nothing listens");
        view.lacks_local_etcd = lacks_local_etcd;
        let shown = text(&mut state(&[view]), 80, 24);
        assert_eq!(shown.matches("$ etcdtop ").count(), if lacks_local_etcd { 3 } else { 0 }, "{shown}");
        assert_eq!(shown.contains("use --endpoints"), !lacks_local_etcd, "{shown}");
        assert_eq!(shown.matches("  next  ").count(), 1, "{shown}");
    }
}

#[test]
fn outage_that_has_ended_is_one_row() {
    let mut s = state(&[]);
    for second in 0..60 {
        let view = match second {
            20..30 => quorum_lost(),
            30..40 => with_state(quorum_lost(), 0, MemberState::Hung, "why"),
            _ => healthy(3),
        };
        feed(&mut s, second, view);
    }
    let [ended] = s.shown.diagnosis.just_ended() else { panic!("{:#?}", s.shown.diagnosis.just_ended()) };
    assert_eq!(ended.line(), "the quorum was lost");
    assert!(ended.all_observations().iter().any(|line| *line == "m2 refused connections"), "{ended:#?}");
}

#[test]
fn critical_finding_replaces_a_result_and_the_reason_of_a_failure_stays_whole() {
    let reason = format!("defragment m3: {}the end", "a long reason ".repeat(8));
    for (outcome, expected) in
        [(OperationOutcome::Done, "done in"), (OperationOutcome::Failed(reason.into()), "the end")]
    {
        let mut s = state(&[hung()]);
        update(
            &mut s,
            Message::Recorded(RecordingEntry::Started(Box::new(crate::testing::running_defrag()))),
        );
        update(&mut s, Message::Recorded(RecordingEntry::Operation(OperationEvent::Ended(outcome))));
        feed(&mut s, 1, hung());
        let shown = text(&mut s, 80, 24);
        assert!(shown.lines().nth(1).unwrap().contains("m2 does not respond"), "{shown}");
        assert!(super::pane_words(&shown, "Result").contains(expected), "{shown}");
    }
}
