//! Compares the short text of each plan with that of `--explain`, in all recorded states.

use std::collections::HashSet;
use std::mem::discriminant;

use super::plan_layout::PlanForm;
use super::plan_text::PlanText;
use crate::cli::output::{StreamStyle, TextReport};
use crate::ops::Plan;
use crate::ops::plan::{CheckResult, planner};
use crate::testing::recorded_states::{all_requests, losses, plan_inputs, recorded_states};

/// A sentence with a word that starts like one of these is about a quorum or a loss of data.
const RISK_WORDS: [&str; 12] = [
    "quorum",
    "lose",
    "lost",
    "loss",
    "lack",
    "for good",
    "restor",
    "come back",
    "cut off",
    "only copy",
    "best copy",
    "data directory",
];

/// Returns the sentences of a text that are about a quorum or a loss of data. A passed check is no risk.
fn risks(text: &str) -> Vec<&str> {
    let rows = text.lines().filter(|row| !row.trim_start().starts_with("ok  "));
    let cells = rows.flat_map(|row| row.split("  "));
    let sentences = cells.flat_map(|cell| cell.split(". ")).map(|text| text.trim().trim_end_matches('.'));
    sentences
        .filter(|text| {
            RISK_WORDS.iter().any(|word| text.starts_with(word) || text.contains(&format!(" {word}")))
        })
        // The short text of a compaction says the same in other words.
        .map(|text| if text == "removed revisions cannot be restored" { "for good" } else { text })
        .collect()
}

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
    let mut refused_with_risk = 0;
    let mut with_copies = 0;
    for file in recorded_states() {
        for input in plan_inputs(&file) {
            for request in all_requests(&input.evidence) {
                let Ok(plan) = planner::plan(&request, &input) else { continue };
                let explained =
                    render(&PlanText::new(&plan, &input.evidence, None, true).format(&plan, PlanForm::Whole));
                let risks = risks(&explained);
                let warnings = plan.checks.iter().filter(|check| check.result == CheckResult::Warn);
                let mut needed = [losses(&plan), plan.copy_rows.clone()].concat();
                needed.extend(warnings.map(|check| check.message().reason));
                needed.extend(risks.iter().map(|&text| text.into()));
                for short in texts(&PlanText::new(&plan, &input.evidence, None, false), &plan) {
                    for text in needed.iter().map(|text| text.to_string().to_lowercase()) {
                        assert!(
                            short.contains(&text),
                            "{} lacks {text:?}:\n{short}\n{explained}",
                            file.display()
                        );
                    }
                }
                kinds.insert(discriminant(&request));
                refused_with_risk += usize::from(plan.refusal().is_some() && !risks.is_empty());
                with_copies += usize::from(!plan.copy_rows.is_empty());
            }
        }
    }
    assert_eq!(kinds.len(), 10);
    assert!(refused_with_risk > 100 && with_copies > 0, "{refused_with_risk}, {with_copies}");
}
