//! Compares the short text of each plan with that of `--explain`, in all recorded states.

use std::collections::HashSet;
use std::mem::discriminant;

use super::plan_layout::PlanForm;
use super::plan_text::PlanText;
use super::text::add_warnings;
use crate::cli::output::{StreamStyle, TextReport};
use crate::ops::Plan;
use crate::ops::plan::planner;
use crate::recorded_states::{all_requests, losses, plan_inputs, recorded_states};

fn render(report: &TextReport) -> String {
    report.render(StreamStyle::default()).to_lowercase()
}

/// Returns the text before the refusal, or those of a run with `--yes` and of a dry run.
fn texts(text: &PlanText, plan: &Plan) -> Vec<String> {
    if plan.refusal().is_some() {
        return vec![render(&text.format(plan, PlanForm::Refused))];
    }
    vec![render(&text.format(plan, PlanForm::Started)), render(&text.format(plan, PlanForm::Whole))]
}

#[test]
fn short_text_of_each_plan_has_each_warning_and_each_loss() {
    let mut kinds = HashSet::new();
    let mut refused_with_warning = 0;
    let mut with_copies = 0;
    for file in recorded_states() {
        for input in plan_inputs(&file) {
            for request in all_requests(&input.view) {
                let Ok(plan) = planner::plan(&request, &input) else { continue };
                let mut warnings = TextReport::default();
                add_warnings(&mut warnings, &plan.checks);
                let warnings = render(&warnings);
                let explained =
                    render(&PlanText::new(&plan, &input.view, None, true).format(&plan, PlanForm::Whole));
                assert!(explained.ends_with(&warnings), "{explained}");
                for short in texts(&PlanText::new(&plan, &input.view, None, false), &plan) {
                    assert!(short.ends_with(&warnings), "{}:\n{short}\n{explained}", file.display());
                    for loss in losses(&plan)
                        .iter()
                        .chain(&plan.copy_rows)
                        .map(|loss| loss.to_string().to_lowercase())
                    {
                        assert!(short.contains(&loss), "{} lacks {loss:?}:\n{short}", file.display());
                    }
                }
                kinds.insert(discriminant(&request));
                refused_with_warning += usize::from(plan.refusal().is_some() && !warnings.is_empty());
                with_copies += usize::from(!plan.copy_rows.is_empty());
            }
        }
    }
    assert_eq!(kinds.len(), 10);
    assert!(refused_with_warning > 100 && with_copies > 0, "{refused_with_warning}, {with_copies}");
}
