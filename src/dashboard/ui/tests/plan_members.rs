//! The members in the dialog of a rolling defragmentation, and a dialog that is blocked.

use super::*;
use crate::dashboard::state::overlay::Overlay;
use crate::ops::Plan;

fn plan(s: &State) -> &Plan {
    let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("no dialog") };
    &dialog.plan
}

fn planned(s: &State) -> Vec<&str> {
    plan(s).steps.iter().filter_map(|step| Some(step.defragmented_name()?.label())).collect()
}

/// Only the members from `first` on have nothing to reclaim.
fn defragmented_from(first: usize, count: usize) -> State {
    let mut view = healthy(count);
    for m in &mut view.members[first..] {
        let status = m.status.as_mut().unwrap();
        status.db_size = status.db_size_in_use;
        m.metrics_mut().compactions = Some(0);
    }
    state(&[view])
}

#[test]
fn space_selects_a_skipped_member_and_its_row_stays() {
    let mut s = defragmented_from(2, 3);
    press(&mut s, "D");
    assert_eq!(planned(&s), ["m2", "m1"]);
    press(&mut s, "down");
    assert!(text(&mut s, 80, 24).contains("▸ [ ]    m3"));
    press(&mut s, "space");
    assert_eq!(planned(&s), ["m3", "m2", "m1"]);
    assert!(text(&mut s, 80, 24).contains("▸ [x] 1  m3"));
    press(&mut s, "down space");
    assert_eq!(planned(&s), ["m3", "m1"]);
}

#[test]
fn plan_without_a_gain_cannot_start_until_a_member_is_selected() {
    let mut s = defragmented_from(0, 3);
    press(&mut s, "D enter");
    assert_eq!((plan(&s).steps.len(), s.shown.operations.running().is_some()), (0, false));
    press(&mut s, "space");
    assert_eq!(planned(&s), ["m2"]);
}

#[test]
fn selected_member_is_visible_in_a_dialog_that_is_cut() {
    let mut s = defragmented_from(9, 9);
    press(&mut s, "D");
    for number in 1..=9 {
        press(&mut s, "down");
        let shown = text(&mut s, 80, 18);
        assert!(shown.contains(&format!("▸ [x] {number} ")), "{shown}");
    }
}

#[test]
fn blocked_dialog_has_one_reason_and_a_key_that_shows_the_cause() {
    let down = (0..3).fold(healthy(3), |view, i| with_state(view, i, MemberState::Refused, ""));
    for (view, key) in [(down, "D"), (quorum_lost(), "D"), (quorum_lost(), "c")] {
        let mut s = state(&[healthy(3), view]);
        press(&mut s, key);
        let shown = text(&mut s, 120, 40);
        let texts = ["blocked:", "press esc, then e:", "$ etcdtop", "│ skipped: "];
        assert_eq!(texts.map(|text| shown.matches(text).count()), [1, 1, 0, 0], "{shown}");
        press(&mut s, "esc e");
        assert!(matches!(s.overlay, Some(Overlay::Explain { under: None, .. })));
    }
}
