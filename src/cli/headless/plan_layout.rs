//! The one printer of plans, for the operations of the engine and for restores.
//!
//! Each form of a plan has its source, what it loses, and all of its warnings. A short form leaves out only
//! what cannot protect data.

use super::text::{add_passed_checks, add_rows, add_warnings};
use crate::advice::next_step::NextStep;
use crate::cli::output::{TextReport, Tone};
use crate::model::{ConnectionFlags, Sentence};
use crate::ops::plan::PreflightCheck;

/// The moment at which a plan is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanForm {
    /// For a prompt or a dry run.
    Whole,
    /// Before a run that a flag has confirmed. The run itself lists the steps.
    Started,
    /// Before the checks that block the plan.
    Refused,
}

/// The parts of a plan, in their order.
#[derive(Debug, Default)]
pub struct PlanLayout<'a> {
    pub title: Sentence,
    /// The copies of the data, and the one that the plan uses.
    pub source: TextReport,
    pub steps: TextReport,
    /// What is lost, and where the old data goes.
    pub loss: Vec<Sentence>,
    /// The rest of the effect.
    pub effect: Vec<Sentence>,
    /// What the user must do during the run.
    pub guide: TextReport,
    pub checks: &'a [PreflightCheck],
    /// What the user must do after the run. Its commands have their flags.
    pub by_hand: NextStep,
}

impl PlanLayout<'_> {
    /// `--explain` prints the whole plan in each form, and lists the checks that pass.
    pub fn format(self, form: PlanForm, is_explained: bool) -> TextReport {
        let is_whole = is_explained || form == PlanForm::Whole;
        let mut text = TextReport::default();
        text.title(self.title);
        text.append(self.source);
        if is_whole {
            text.append(self.steps);
        }
        let mut effect = self.loss;
        if is_whole || form == PlanForm::Started {
            effect.extend(self.effect);
        }
        add_rows(&mut text, "effect", effect.into_iter().filter(|text| !text.is_empty()));
        if is_whole {
            text.append(self.guide);
            add_passed_checks(&mut text, self.checks, is_explained);
        }
        add_warnings(&mut text, self.checks);
        if form == PlanForm::Whole && !self.by_hand.steps().is_empty() {
            text.row(Tone::Strong, "by hand", "After the run:");
            text.steps(&self.by_hand, &ConnectionFlags::unknown());
        }
        text
    }
}
