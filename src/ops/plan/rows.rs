//! The numbered rows of a plan, for the command line, JSON, the dialog, its details and the history.

use super::{Step, StepAction};
use crate::model::Bytes;

/// A step at its place in a plan.
#[derive(Debug)]
pub struct PlanRow<'a, S = Step> {
    /// Starts at 1.
    pub number: usize,
    pub step: &'a S,
    /// The number of the last compaction before the step.
    pub compaction: Option<usize>,
}

/// `action` returns `None` for a step that the engine does not know, such as one of a restore.
pub fn plan_rows<'a, S>(
    steps: impl IntoIterator<Item = &'a S>,
    action: impl Fn(&S) -> Option<&StepAction>,
) -> Vec<PlanRow<'a, S>> {
    let mut rows = Vec::new();
    let mut compaction = None;
    for (number, step) in (1..).zip(steps) {
        rows.push(PlanRow { number, step, compaction });
        if matches!(action(step), Some(StepAction::Compact { .. })) {
            compaction = Some(number);
        }
    }
    rows
}

impl<'a> PlanRow<'a> {
    pub fn list(steps: impl IntoIterator<Item = &'a Step>) -> Vec<Self> {
        plan_rows(steps, |step| Some(&step.action))
    }

    /// Returns the db size after the step. A compaction frees an unknown part of each db.
    pub const fn expected_size(&self) -> Option<Bytes> {
        if self.compaction.is_some() { None } else { self.step.after }
    }

    /// Returns the texts after the title: the sizes with `arrow` between them, the stall, and the note.
    pub fn cells(&self, arrow: &str, is_explained: bool) -> Vec<String> {
        let mut cells = Vec::new();
        match (self.step.before, self.expected_size()) {
            (Some(before), Some(after)) => cells.push(format!("{before} {arrow} {after}")),
            (Some(before), None) => cells.push(before.to_string()),
            (None, _) => {}
        }
        if let Some(forecast) = self.step.forecast {
            cells.push(if is_explained { forecast.to_string() } else { forecast.describe_time() });
        }
        cells.extend(self.step.note.clone());
        cells
    }
}
