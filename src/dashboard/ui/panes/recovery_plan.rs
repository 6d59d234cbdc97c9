//! What a recovery from NOSPACE would do, while the cluster is read-only.

use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, width, wrap};
use crate::dashboard::ui::widgets::labels::possible_key;
use crate::diagnose::FindingKind;
use crate::model::units::{percent, thousands};
use crate::model::{AlarmKind, Bytes, ClusterView, Revision};
use crate::ops::Plan;
use crate::ops::plan::{CheckResult, StepAction};

const RESULT_COLUMN: u16 = 46;
/// A longer list of members would reach that column.
const MAX_NAMES_WIDTH: u16 = 20;

fn shown_plan(state: &State) -> Option<&Plan> {
    let operations = &state.shown.operations;
    if operations.running().is_some() {
        return None;
    }
    let plan = operations.follow_up.recovery_plan.as_deref()?;
    // A worse problem has the first step then.
    let is_first =
        state.shown.findings.first().is_some_and(|f| f.kind == FindingKind::Alarm(AlarmKind::NoSpace));
    (is_first || plan.refusal().is_none()).then_some(plan)
}

/// Returns the rows of the heading, the steps and the hint below them. It is 0 without a plan.
pub fn min_height(state: &State) -> u16 {
    shown_plan(state).map_or(0, |plan| to_u16(steps(&state.shown.view, plan).len() + 2))
}

/// Returns the number of used rows: 0 without a plan, or if it does not fit.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> u16 {
    let Some(plan) = shown_plan(state) else { return 0 };
    let steps = steps(&state.shown.view, plan);
    let mut height = to_u16(steps.len() + 1);
    if area.height < height {
        return 0;
    }
    let theme = canvas.theme;
    let inner = canvas.section(area, "RECOVERY PLAN");
    canvas.text(area, RESULT_COLUMN, "expected result", theme.muted);
    if let Some(key) = possible_key(state, ActionId::Recover) {
        let line = Rect { width: area.width.saturating_sub(1), ..area };
        canvas.right(line, &format!("{key} review"), theme.accent);
    }
    for (y, (step, result)) in (0..).zip(&steps) {
        let line = row(inner, y);
        canvas.text(Rect { width: RESULT_COLUMN - 2, ..line }, 1, step, theme.text);
        canvas.text(line, RESULT_COLUMN, result, theme.muted);
    }

    if let Some(key) = possible_key(state, ActionId::Show(Screen::Keys)) {
        canvas.spans(
            row(area, height),
            1,
            &[
                ("If live keys fill the db, press ", theme.muted),
                (&key, theme.key),
                (" to find and delete them first.", theme.muted),
            ],
        );
        height += 1;
    }
    height.min(area.height) + draw_checks(canvas, below(area, height), plan)
}

/// Draws checks that block the plan, and warnings, as far as they fit completely.
fn draw_checks(canvas: &mut ThemedBuffer<'_>, area: Rect, plan: &Plan) -> u16 {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let mut used = 0;
    for (result, sign, style) in [
        (CheckResult::Block, glyphs.critical, theme.critical),
        (CheckResult::Warn, glyphs.warning, theme.warning),
    ] {
        for check in plan.checks.iter().filter(|c| c.result == result) {
            let lines = wrap(&check.line.to_string(), area.width.saturating_sub(4));
            if used + to_u16(lines.len()) > area.height {
                return used;
            }
            canvas.text(row(area, used), 1, sign, style);
            canvas.lines(below(area, used), 3, &lines, theme.text);
            used += to_u16(lines.len());
        }
    }
    used
}

/// Returns the steps and their expected results. The defragmentations are one row.
pub fn steps(view: &ClusterView, plan: &Plan) -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = Vec::new();
    let mut compaction = None;
    let defragmented: Vec<_> =
        plan.steps.iter().filter(|s| s.action.defragmented_member().is_some()).collect();
    for (number, step) in (1_usize..).zip(&plan.steps) {
        let mut numbers = number.to_string();
        let (title, result) = match &step.action {
            StepAction::Snapshot { .. } => {
                ("save a snapshot".into(), step.before.map_or_else(String::new, |size| size.to_string()))
            }
            StepAction::Compact { .. } if compaction.is_some() => {
                compaction = Some(number);
                (step.title.to_string(), "updates the size in use".into())
            }
            StepAction::Compact { revision } => {
                compaction = Some(number);
                (step.title.to_string(), removed(view, *revision))
            }
            StepAction::Defragment { .. }
                if defragmented.first().is_some_and(|first| !std::ptr::eq(*first, step)) =>
            {
                continue;
            }
            StepAction::Defragment { .. } => {
                if defragmented.len() > 1 {
                    numbers = format!("{number}-{}", number + defragmented.len() - 1);
                }
                let names: Vec<_> = defragmented
                    .iter()
                    .filter_map(|s| s.action.member())
                    .map(|id| view.name_of(id) + if view.leader == Some(id) { " (leader)" } else { "" })
                    .collect();
                let size: Option<u64> =
                    defragmented.iter().map(|s| Some(s.before?.saturating_sub(s.after?).0)).sum();
                let result = match (compaction, size) {
                    (Some(number), _) => format!("size is known after step {number}"),
                    (None, Some(size)) => format!("reclaims about {}", Bytes(size)),
                    (None, None) => String::new(),
                };
                let listed = names.join(", ");
                let members = if width(&listed) <= MAX_NAMES_WIDTH { listed } else { "each member".into() };
                (format!("defragment {members}"), result)
            }
            StepAction::Disarm { below, .. } => {
                ("disarm NOSPACE".into(), format!("needs every db below {} of quota", percent(below.share())))
            }
            StepAction::TestWrite { .. } => (step.title.to_string(), "puts and deletes a test key".into()),
            _ => (step.title.to_string(), String::new()),
        };
        rows.push((format!("{numbers:<3} {title}"), result));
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
