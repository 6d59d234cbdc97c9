//! The screen follows the cluster: open plans, the selection, the name, and operations of other processes.

use itertools::Itertools;

use super::*;
use crate::dashboard::state::Effect;
use crate::model::{ClusterId, MemberId};
use crate::ops::journal::other_operation::LockStatus;
use crate::testing::lock_of_alice;

fn feed(s: &mut State, mut evidence: ClusterEvidence) {
    evidence.at = s.shown.evidence().at + Duration::from_secs(1);
    let now = evidence.at;
    for m in evidence.members.iter_mut().filter(|m| m.state.is_responding()) {
        m.status_requested_at = Some(now);
        m.status_at = Some(now);
    }
    update(s, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
}

fn with_hung(index: usize) -> ClusterEvidence {
    with_state(healthy(3), index, MemberState::Hung, "accepts TCP, no response for 4 s")
}

fn assert_shows(s: &mut State, expected: &str) {
    let shown = text(s, 80, 24);
    assert!(shown.contains(expected), "{expected}:\n{shown}");
}

fn effects_of(s: &mut State, key: &str) -> Vec<Effect> {
    update(s, Message::Key(Key::parse(key).unwrap()))
}

fn held_lock() -> Message {
    Message::Lock(lock_of_alice("p", "2027-01-15T07:59:00Z".parse().unwrap(), "{}"))
}

#[test]
fn blocked_plan_is_made_again_for_the_same_member_and_needs_a_new_confirmation() {
    let mut s = state(&[with_hung(2)]);
    press(&mut s, "k d m 2");
    assert_shows(&mut s, "blocked: m3 does not respond");
    feed(&mut s, with_hung(1));
    assert_shows(&mut s, "m2 does not respond");
    feed(&mut s, healthy(3));
    for expected in ["Defragment m2", "checks passed", "the plan was updated"] {
        assert_shows(&mut s, expected);
    }
    assert_eq!(effects_of(&mut s, "enter"), [], "the name was typed for the old plan");
    press(&mut s, "m 2");
    assert!(matches!(effects_of(&mut s, "enter")[..], [Effect::Start(..)]));
}

#[test]
fn command_of_a_later_step_is_only_in_the_details_of_a_blocked_plan() {
    let endpoints = (1..=7).map(|i| format!("https://host{i}.example:2379")).join(",");
    let connection = crate::model::ConnectionFlags::of_endpoints(&endpoints);
    let mut s = state(&[ClusterEvidence { connection, ..healthy(3) }]);
    update(&mut s, held_lock());
    press(&mut s, "D");
    assert!(!text(&mut s, 80, 24).contains("$ etcdctl"));
    press(&mut s, "f1");
    let command = format!("$etcdctl--endpoints={endpoints}deletcdtop/lock");
    let shown = text(&mut s, 80, 100);
    assert!(shown.replace([' ', '\n', '\\', '│'], "").contains(&command), "{shown}");
}

#[test]
fn warning_disappears_unless_the_user_has_begun_to_confirm() {
    for (keys, has_warning) in [("c", false), ("c p r", true)] {
        let mut s = state(&[with_hung(2)]);
        press(&mut s, keys);
        feed(&mut s, healthy(3));
        assert_eq!(text(&mut s, 80, 24).contains("no response from m3"), has_warning, "{keys}");
    }
}

#[test]
fn blocked_plan_stays_blocked_on_another_cluster_and_with_a_wrong_field() {
    let mut s = state(&[with_hung(2)]);
    press(&mut s, "D");
    feed(&mut s, ClusterEvidence::from(ClusterView { cluster_id: Some(ClusterId(1)), ..healthy(3).view }));
    assert_shows(&mut s, "blocked: m3 does not respond");

    let mut s = state(&[healthy(3)]);
    press(&mut s, "m 7 enter m 4 enter x");
    feed(&mut s, healthy(3));
    assert_shows(&mut s, "blocked: ");
}

#[test]
fn no_other_member_is_selected_when_the_selected_one_is_replaced() {
    // The first row is selected without any key.
    for (keys, index) in [("", 0), ("j", 1)] {
        let mut s = state(&[healthy(3)]);
        press(&mut s, keys);
        let mut replaced = healthy(3);
        replaced.members[index].id = Some(MemberId(0x99));
        feed(&mut s, replaced);
        assert_shows(&mut s, &format!("m{} has left the cluster", index + 1));
        assert!(!text(&mut s, 80, 24).contains('▸'));
        for keys in ["m 5 enter", "esc d", "2 : r e m o v e enter", "3 L"] {
            press(&mut s, keys);
            assert_shows(&mut s, "no member is selected: select one first");
        }
        press(&mut s, "1 j");
        assert_shows(&mut s, "▸m1");
    }
}

#[test]
fn selection_stays_when_its_member_stops_matching_the_filter() {
    let mut s = state(&[healthy(3)]);
    press(&mut s, "/ f o l l o w e r enter j");
    feed(&mut s, with_hung(2));
    assert_shows(&mut s, "▸m3");
    assert_shows(&mut s, "m3 does not match the filter any more");
}

#[test]
fn selection_stays_when_a_new_member_takes_the_first_row() {
    let mut two = healthy(3);
    two.members.remove(0);
    let mut s = state(&[two, healthy(3)]);
    assert_shows(&mut s, "▸m2");
}

#[test]
fn operation_of_another_process_is_shown_and_blocks_plans_until_it_ends() {
    let mut s = state(&[healthy(3)]);
    update(&mut s, held_lock());
    assert_shows(&mut s, "Rolling defragmentation runs in another etcdtop: defragment m2\n");
    assert_shows(&mut s, "since 07:59:00, by alice on cp2, process 7\n");
    press(&mut s, "x");
    assert_shows(&mut s, "the operation runs in another etcdtop: stop it there");
    press(&mut s, "s");
    assert!(!text(&mut s, 80, 24).contains("blocked"), "a snapshot needs no lock");
    press(&mut s, "esc c");
    assert_shows(&mut s, "blocked: another operation is running");
    update(&mut s, Message::Lock(LockStatus::Free));
    assert_shows(&mut s, "checks passed");
}

#[test]
fn second_dashboard_shows_the_progress_of_the_first() {
    let mut s = operation::rolling(4_800);
    let storage = |shown: &str| super::pane(shown, "Storage");
    let first = text(&mut s, 120, 40);
    let time = |ms: u64| format!("\"{}\"", crate::testing::test_time() + Duration::from_millis(30_000 + ms));
    let steps = [
        (2, "done", 438, time(200), "2100"),
        (1, "running", 657, time(2_900), "null"),
        (0, "pending", 1_311, "null".into(), "null"),
    ];
    let mut steps = steps.into_iter().map(|(i, state, before, started_at, ms)| {
        let member = serde_json::to_string(&s.shown.evidence().members[i].id).unwrap();
        let (before, after): (u64, u64) = (before << 20, 281 << 20);
        format!(r#"{{"member":{member},"state":"{state}","before":{before},"after":{after},"started_at":{started_at},"duration_ms":{ms}}}"#)
    });
    let since = crate::testing::test_time() + Duration::from_secs(30);
    let announcement = format!(r#"{{"defragmentations":[{}]}}"#, steps.join(","));
    s.shown.operations.operation = None;
    update(&mut s, Message::Lock(lock_of_alice("p", since, &announcement)));
    let second = text(&mut s, 120, 40);
    assert_eq!(storage(&second), storage(&first));
    for expected in
        first.lines().skip(1).take(2).chain([" runs in another etcdtop, by alice on cp2, process 7"])
    {
        assert!(second.contains(expected), "{expected}:\n{second}");
    }

    // The number of the other steps is unknown.
    let with_compaction = announcement.replacen('{', r#"{"has_compaction":true,"#, 1);
    update(&mut s, Message::Lock(lock_of_alice("p", since, &with_compaction)));
    assert_shows(&mut s, "1 of 3 defragmented");
}

#[test]
fn only_an_outage_comes_before_the_operation_of_another_process() {
    for (view, second_row, finding) in
        [(hung(), "another etcdtop", "✖ m2 does not respond"), (quorum_lost(), "quorum lost", "next  ")]
    {
        let mut s = state(&[view]);
        update(&mut s, held_lock());
        let shown = text(&mut s, 80, 24);
        assert!(shown.lines().nth(1).unwrap().contains(second_row) && shown.contains(finding), "{shown}");
    }
}

#[test]
fn cluster_without_a_context_has_a_short_name_and_shows_its_endpoint() {
    for mut view in [healthy(3), with_hung(2), no_space()] {
        view.cluster_id = Some(ClusterId(0xd90b_0000_0000_0001));
        let mut s = state(&[view]);
        s.session.name = String::new();
        s.session.endpoints = "https://127.0.0.1:2379".into();
        assert_shows(&mut s, " etcdtop etcd-d90b ");
        press(&mut s, "c");
        assert_shows(&mut s, "Compact etcd-d90b");
        assert_shows(&mut s, " https://127.0.0.1:2379");
    }
}

#[test]
fn long_message_is_not_cut() {
    let mut s = state(&[healthy(3)]);
    s.show_error(format!("{}end", "word ".repeat(25)));
    assert!(text(&mut s, 80, 24).trim_end().ends_with("word end"));
}
