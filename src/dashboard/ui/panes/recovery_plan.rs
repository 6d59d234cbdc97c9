//! What a recovery from NOSPACE would do, while the cluster is read-only.

use ratatui::layout::Rect;

use crate::advice::next_step::{Action, Basis};
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{action_hint, key, possible_key};
use crate::dashboard::ui::text::lines::{StyledLine, align, bold, hang, marked, muted, spans};
use crate::dashboard::ui::text::names::render;
use crate::diagnose::FindingKind;
use crate::model::units::{percent, thousands};
use crate::model::{AlarmKind, Bytes, ClusterView, Revision};
use crate::ops::Plan;
use crate::ops::plan::rows::PlanRow;
use crate::ops::plan::{CheckResult, StepAction};

/// A longer list of members would push out the results.
const MAX_NAMES_WIDTH: usize = 20;

/// Returns `None` if the user must first make room, because live keys fill the db.
pub fn shown_plan(state: &State) -> Option<&Plan> {
    let operations = &state.shown.operations;
    if operations.running().is_some() {
        return None;
    }
    let plan = operations.follow_up.recovery_plan.as_deref()?;
    let mut steps = state.shown.findings().iter().flat_map(|finding| finding.next.steps());
    if steps.any(|step| step.action() == Some(&Action::Recover) && step.basis == Basis::Conditional) {
        return None;
    }
    // A worse problem has the first step then.
    let is_first =
        state.shown.findings().first().is_some_and(|f| f.kind == FindingKind::Alarm(AlarmKind::NoSpace));
    (is_first || plan.refusal().is_none()).then_some(plan)
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface, plan: &Plan) {
    let inner = surface.pane(area, bold("Recovery plan"), action_hint(state, ActionId::Recover, "review"));
    let mut lines = align(steps(state.shown.evidence(), plan));
    for (result, mark) in [(CheckResult::Block, Mark::Critical), (CheckResult::Warn, Mark::Warning)] {
        for check in plan.checks.iter().filter(|check| check.result == result) {
            let rows = hang(marked(mark, ""), render(state, &check.line), inner.width);
            if lines.len() + rows.len() <= inner.height.into() {
                lines.extend(rows);
            }
        }
    }
    surface.lines(inner, lines);
    // With an estimate, the finding says what fills the db.
    if state.shown.keys.growth.estimate.is_none()
        && let Some(keys) = possible_key(state, ActionId::Show(Screen::Keys))
    {
        surface.caption(
            area,
            spans!["If live keys fill the db, press ", key(keys), " to find and delete them first."],
        );
    }
}

/// Returns the number, the title and the expected result of each step. The defragmentations are one row.
pub fn steps(view: &ClusterView, plan: &Plan) -> Vec<[StyledLine; 3]> {
    let mut rows = Vec::new();
    let all = PlanRow::list(&plan.steps);
    let defragmented: Vec<_> =
        all.iter().filter(|row| row.step.action.defragmented_member().is_some()).collect();
    for &PlanRow { number, step, compaction } in &all {
        let mut numbers = number.to_string();
        let (title, result): (String, String) = match &step.action {
            StepAction::Snapshot { .. } => {
                ("save a snapshot".into(), step.before.map_or_else(String::new, |size| size.to_string()))
            }
            StepAction::Compact { .. } if compaction.is_some() => {
                (step.title.to_string(), "updates the size in use".into())
            }
            StepAction::Compact { revision } => (step.title.to_string(), removed(view, *revision)),
            StepAction::Defragment { .. } if number != defragmented[0].number => continue,
            StepAction::Defragment { .. } => {
                if defragmented.len() > 1 {
                    numbers = format!("{number}-{}", number + defragmented.len() - 1);
                }
                let names: Vec<_> = defragmented
                    .iter()
                    .filter_map(|row| row.step.action.member())
                    .map(|id| view.name_of(id) + if view.leader == Some(id) { " (leader)" } else { "" })
                    .collect();
                let size: Option<u64> = defragmented
                    .iter()
                    .map(|row| Some(row.step.before?.saturating_sub(row.expected_size()?).0))
                    .sum();
                let result = match (compaction, size) {
                    (Some(number), _) => format!("size is known after step {number}"),
                    (None, Some(size)) => format!("reclaims about {}", Bytes(size)),
                    (None, None) => String::new(),
                };
                let listed = names.join(", ");
                let members = if listed.len() <= MAX_NAMES_WIDTH { listed } else { "each member".into() };
                (format!("defragment {members}"), result)
            }
            StepAction::Disarm { below, .. } => {
                ("disarm NOSPACE".into(), format!("needs every db below {} of quota", percent(below.share())))
            }
            StepAction::TestWrite { .. } => (step.title.to_string(), "puts and deletes a test key".into()),
            _ => (step.title.to_string(), String::new()),
        };
        rows.push([muted(numbers), title.into(), muted(result)]);
    }
    rows
}

/// Returns a text such as `removes 218 of 1,218 revisions`.
/// The result is empty if the compact revision is unknown.
fn removed(view: &ClusterView, to: Revision) -> String {
    let Some((current, compacted)) = view.revision.zip(view.compact_revision) else { return String::new() };
    let first = compacted.0.max(1);
    let removed = u64::try_from(to.0 - first).unwrap_or_default();
    let all = u64::try_from(current.0 - first).unwrap_or_default();
    format!("removes {} of {} revisions", thousands(removed), thousands(all))
}
