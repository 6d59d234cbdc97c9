//! A plan as text.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use super::text::{add_checks, add_guide, add_rows, add_warnings};
use crate::cli::output::{TextReport, Tone};
use crate::model::{ClusterView, Sentence, sentence};
use crate::ops::plan::effect::PlanEffect;
use crate::ops::plan::{Plan, Step, StepAction};

/// What the text of a plan needs besides the plan.
#[derive(Clone, Debug, Default)]
pub(super) struct PlanText {
    effect: PlanEffect,
    /// The installation, if etcdtop has found the endpoint on this host.
    installation: Option<String>,
    is_explained: bool,
}

impl PlanText {
    pub(super) fn new(
        plan: &Plan,
        view: &ClusterView,
        installation: Option<String>,
        is_explained: bool,
    ) -> Self {
        Self { effect: plan.effect(view, "etcdtop defrag"), installation, is_explained }
    }

    fn title(&self, plan: &Plan) -> TextReport {
        let origin = self.installation.iter().chain([&plan.endpoints]).filter(|s| !s.is_empty()).join(", ");
        let mut report = TextReport::default();
        if origin.is_empty() {
            report.title(&plan.title);
        } else {
            report.title(sentence!("{} ({origin})", &plan.title));
        }
        report
    }

    /// Returns what stands before a run that a flag has confirmed. The run itself lists the steps.
    pub(super) fn start(&self, plan: &Plan) -> TextReport {
        if self.is_explained {
            return self.whole(plan);
        }
        let mut report = self.title(plan);
        if plan.changes_cluster() {
            add_sentences(&mut report, "effect", &self.describe_effect(plan));
            add_backup(&mut report, plan);
        }
        add_warnings(&mut report, &plan.checks);
        report
    }

    /// Returns what stands before the checks that block the plan.
    pub(super) fn before_refusal(&self, plan: &Plan) -> TextReport {
        if self.is_explained {
            return self.whole(plan);
        }
        let mut report = self.title(plan);
        if plan.can_lose_data() {
            let mut effect = [self.effect.summary.as_slice(), &plan.describe_data()].concat();
            effect.extend(plan.describe_risk().map(as_sentence));
            add_sentences(&mut report, "effect", &effect);
            add_backup(&mut report, plan);
        } else {
            add_sentences(&mut report, "note", &plan.describe_data());
        }
        add_warnings(&mut report, &plan.checks);
        report
    }

    pub(super) fn whole(&self, plan: &Plan) -> TextReport {
        let mut report = self.title(plan);
        let mut is_compacted = false;
        for (number, step) in (1..).zip(&plan.steps) {
            let text = step_row(&plan.steps, step, self.forecast(step, is_compacted));
            report.row(Tone::Strong, &format!("{number}."), text);
            if let StepAction::Snapshot { file, .. } = &step.action
                && let Some(directory) = file.parent().filter(|path| !path.as_os_str().is_empty())
            {
                report.more(format!("into {}", directory.display()));
            }
            is_compacted |= matches!(step.action, StepAction::Compact { .. });
        }
        add_rows(&mut report, "skipped", &plan.skipped);
        for text in &plan.missing {
            report.row(Tone::Warning, "not done", text);
        }
        add_sentences(&mut report, "effect", &self.describe_effect(plan));
        if !plan.instructions.is_empty() && plan.blocking_checks().next().is_none() {
            report.row(Tone::Strong, "by hand", "When the member has been added:");
            add_guide(&mut report, "", &plan.instructions);
        }
        add_checks(&mut report, &plan.checks, self.is_explained);
        report
    }

    fn describe_effect(&self, plan: &Plan) -> Vec<Sentence> {
        let mut sentences = if self.is_explained {
            plan.consequences.clone()
        } else {
            [self.effect.summary.as_slice(), &plan.describe_data(), &self.effect.remarks].concat()
        };
        let reason = if self.is_explained { plan.confirm_reason.as_ref() } else { plan.describe_risk() };
        sentences.extend(reason.map(as_sentence));
        sentences.retain(|text| !text.is_empty());
        sentences
    }

    /// Returns the cells after the title of a step.
    fn forecast(&self, step: &Step, is_compacted: bool) -> Vec<String> {
        // A compaction frees an unknown part of each file.
        let after = if is_compacted { None } else { step.after };
        let mut cells = Vec::new();
        match (step.before, after) {
            (Some(before), Some(after)) if step.forecast.is_some() => {
                cells.push(format!("{before} to {after}"));
            }
            (Some(before), _) => cells.push(before.to_string()),
            (None, _) => {}
        }
        if let Some(forecast) = step.forecast {
            cells.push(if self.is_explained { forecast.to_string() } else { forecast.describe_time() });
        }
        cells.extend(step.note.clone());
        cells
    }
}

/// Returns the title of a step and its cells. The cells of steps of the same kind start in one column.
pub(super) fn step_row<'a>(
    steps: impl IntoIterator<Item = &'a Step>,
    step: &Step,
    cells: Vec<String>,
) -> Sentence {
    let width = |step: &Step| step.title.to_string().width();
    let alike = steps.into_iter().filter(|other| other.action.kind() == step.action.kind());
    let padding = " ".repeat(alike.map(width).max().unwrap_or(0).saturating_sub(width(step)));
    cells.into_iter().fold(step.title.clone().with(padding), |row, cell| row.with("  ").with(cell))
}

fn as_sentence(clause: &Sentence) -> Sentence {
    clause.clone().capitalized().with(".")
}

/// For a text without the list of steps.
fn add_backup(report: &mut TextReport, plan: &Plan) {
    if let Some(directory) = plan.backup_directory() {
        report.more(format!("The plan first saves a snapshot into {}.", directory.display()));
    }
}

/// The rows of a table of copies start with a space.
fn is_table_row(text: &Sentence) -> bool {
    text.to_string().starts_with(' ')
}

fn add_sentences<'a>(
    report: &mut TextReport,
    mut label: &str,
    texts: impl IntoIterator<Item = &'a Sentence>,
) {
    for text in texts {
        if is_table_row(text) {
            report.table(vec![text.to_string()]);
        } else {
            report.row(Tone::Quiet, std::mem::take(&mut label), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::StreamStyle;
    use crate::model::MemberState;
    use crate::ops::plan::{CheckResult, DefragOptions, PlanRequest};
    use crate::testing::{defrag_plan, healthy, with_state};

    const TERMINAL: StreamStyle = StreamStyle { width: Some(80), has_color: false };

    fn request() -> PlanRequest {
        PlanRequest::Defragment(DefragOptions::default())
    }

    #[test]
    fn plan_has_steps_effect_checks_and_warnings() {
        let view = healthy(3);
        let plan = Plan { endpoints: "https://127.0.0.1:2379".into(), ..defrag_plan(&view, &request()) };
        let text = PlanText::new(&plan, &view, Some("kubeadm".into()), false).whole(&plan);
        insta::assert_snapshot!(text.render(TERMINAL));
    }

    #[test]
    fn explained_plan_has_each_check_and_consequence_once() {
        let view = healthy(3);
        let plan = defrag_plan(&view, &request());
        let text = PlanText::new(&plan, &view, None, true).whole(&plan).render(StreamStyle::default());
        assert!(plan.checks.iter().any(|check| check.result == CheckResult::Pass));
        for line in plan.checks.iter().map(|check| &check.line).chain(&plan.consequences) {
            assert_eq!(text.matches(&format!("  {line}\n")).count(), 1, "{line} in\n{text}");
        }
    }

    #[test]
    fn refused_defragmentation_has_no_steps_and_no_effect() {
        let view = with_state(healthy(3), 1, MemberState::Refused, "");
        let plan = defrag_plan(&view, &request());
        assert!(plan.refusal().is_some() && !plan.steps.is_empty());
        let text = PlanText::new(&plan, &view, None, false).before_refusal(&plan);
        let mut expected = TextReport::default();
        expected.title(&plan.title);
        add_warnings(&mut expected, &plan.checks);
        assert_eq!(text, expected);
    }
}
