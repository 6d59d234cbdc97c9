//! What the dialog of each plan shows at 80x24 without `f1`, in all recorded states.

use super::{no_space, press, state, text, words};
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::overlay::plan::PlanDialog;
use crate::model::{MemberState, Sentence};
use crate::ops::plan::{CheckResult, Plan};
use crate::ops::table::properties::Scope;
use crate::testing::recorded_states::{STATES, all_requests, losses, plan_inputs, recorded_states};
use crate::testing::{aws_cluster, replace_request, with_state};

/// Returns the letters of a text, because a row can end anywhere.
fn letters(text: &str) -> String {
    text.chars().filter(|c| c.is_alphanumeric()).collect()
}

/// Returns the reason that blocks a plan, or else each warning.
fn warnings(plan: &Plan) -> Vec<Sentence> {
    let mut warnings = Vec::from_iter(plan.refusal().map(|refusal| refusal.reason));
    if !warnings.is_empty() && plan.describe_risk().is_none() {
        return warnings;
    }
    for check in &plan.checks {
        match check.result {
            CheckResult::Pass | CheckResult::Block => {}
            CheckResult::Warn if plan.request.properties().scope == Scope::Space => {
                warnings.push(check.line.shorten(0));
            }
            CheckResult::Warn => warnings.push(check.line.clone()),
        }
    }
    warnings
}

fn show(s: &mut State, dialog: PlanDialog) -> String {
    s.overlay = Some(Overlay::Plan(Box::new(dialog)));
    text(s, 80, 24)
}

#[test]
fn dialog_of_each_plan_has_each_warning_and_each_loss() {
    let mut count = 0;
    for file in recorded_states() {
        for input in plan_inputs(&file) {
            let mut s = state(&[(*input.evidence).clone()]);
            for request in all_requests(&input.evidence) {
                let Ok(dialog) = PlanDialog::open(request, input.clone(), None) else { continue };
                // The checks appear when the form is filled in.
                if dialog.empty_field().is_some() {
                    continue;
                }
                let expected = [warnings(&dialog.plan), losses(&dialog.plan)].concat();
                let shown = show(&mut s, dialog);
                let all = letters(&shown);
                for warning in expected.iter().map(ToString::to_string) {
                    assert!(
                        all.contains(&letters(&warning)),
                        "{} lacks {warning:?}:\n{shown}",
                        file.display()
                    );
                }
                count += 1;
            }
        }
    }
    assert!(count > 1_000, "{count}");
}

#[test]
fn risk_for_the_quorum_is_no_detail_that_a_small_dialog_leaves_out() {
    let mut view = with_state(aws_cluster(4), 3, MemberState::Refused, "nothing listens");
    view.alarms = no_space().view.alarms;
    let mut s = state(&[view]);
    press(&mut s, "R");
    let shown = text(&mut s, 80, 20);
    assert!(shown.contains("f1 shows all") && words(&shown).contains("the quorum is lost"), "{shown}");
}

#[test]
fn removal_of_a_member_with_different_data_matches_stored_screens() {
    let input = plan_inputs(format!("{STATES}/3.6/corrupt.etcdtop").as_ref()).remove(0);
    let mut s = state(&[(*input.evidence).clone()]);
    let request = replace_request(&input.evidence.members[1]);
    let dialog = PlanDialog::open(request, input, None).unwrap();
    insta::assert_snapshot!("replacement_with_copies_80x24", show(&mut s, dialog));
    insta::assert_snapshot!("replacement_with_copies_120x40", text(&mut s, 120, 40));
}

#[test]
fn first_view_of_a_replacement_has_the_remarks_of_its_command() {
    let input = plan_inputs(format!("{STATES}/3.5/follower-down.etcdtop").as_ref()).remove(0);
    let mut s = state(&[(*input.evidence).clone()]);
    let down = input.evidence.members.iter().find(|m| !m.state.is_responding()).unwrap();
    let dialog = PlanDialog::open(replace_request(down), input.clone(), None).unwrap();
    let remarks = dialog.plan.effect(&input.evidence, "D").remarks;
    let shown = show(&mut s, dialog);
    assert_ne!(remarks.len(), 0);
    assert!(remarks.iter().all(|text| letters(&shown).contains(&letters(&text.to_string()))), "{shown}");
}

#[test]
fn details_promise_no_size_after_a_compaction() {
    for (mut s, key, has_size) in [(state(&[aws_cluster(3)]), "D", true), (state(&[no_space()]), "R", false)]
    {
        press(&mut s, key);
        let Some(Overlay::Plan(dialog)) = &s.overlay else { panic!("no dialog") };
        let sizes: Vec<_> = dialog.plan.steps.iter().filter_map(|step| step.before.zip(step.after)).collect();
        assert_eq!(sizes.len(), 3);
        press(&mut s, "f1");
        let shown = text(&mut s, 120, 100);
        for (before, after) in sizes {
            assert!(shown.contains(&format!(", {before}")), "{shown}");
            assert_eq!(shown.contains(&format!(", {before} → {after}")), has_size, "{shown}");
        }
    }
}
