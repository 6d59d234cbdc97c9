//! The steps of a plan, a row each.

use std::time::Duration;

use crate::dashboard::state::dialog::PlanDialog;
use crate::dashboard::ui::canvas::{StyledText, width, wrap};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::model::Role;
use crate::model::units::{age, thousands};
use crate::ops::plan::{Step, StepAction};

/// Returns a text such as `~2 s`.
pub fn about(time: Duration) -> String {
    if time.as_secs() == 0 { "< 1 s".into() } else { format!("~{}", age(time)) }
}

const GAP: u16 = 2;

/// Returns number, member or title, role, db size before and after, duration, and the effect. What the plan skips comes last.
pub fn step_rows(dialog: &PlanDialog, theme: &Theme, glyphs: &Glyphs, columns: u16) -> Vec<Vec<StyledText>> {
    let steps = &dialog.plan.steps;
    let cells: Vec<_> = steps.iter().map(|s| cells(dialog, s, glyphs)).collect();
    let widest = |i: usize| cells.iter().map(|cells| width(&cells[i])).max().unwrap_or(0);
    let mut widths = [widest(0), widest(1), widest(2), widest(3), widest(4)];
    // A long name gives way.
    let others = widths[1..].iter().filter(|w| **w > 0).map(|w| w + GAP).sum::<u16>();
    widths[0] = widths[0].min(columns.saturating_sub(others + 3));
    let styles = [theme.strong, theme.text, theme.text, theme.text, theme.warning];
    let row = |(i, cells): (usize, &[String; 5])| {
        let mut row = vec![(format!("{:<3}", i + 1), theme.muted)];
        for (i, text) in cells.iter().enumerate().filter(|(i, _)| widths[*i] > 0) {
            let gap = if widths[i + 1..].iter().any(|w| *w > 0) { GAP } else { 0 };
            let text = glyphs.pad(&glyphs.fit_middle(text, widths[i]), widths[i] + gap, false);
            row.push((text, styles[i]));
        }
        row
    };
    let mut rows: Vec<_> = cells.iter().enumerate().map(row).collect();
    for skipped in &dialog.plan.skipped {
        let lines = wrap(&format!("skipped: {skipped}"), columns.saturating_sub(2));
        rows.extend(lines.into_iter().enumerate().map(|(i, line)| {
            let mark = if i == 0 { glyphs.note } else { " " };
            vec![(format!("{mark} {line}"), theme.muted)]
        }));
    }
    rows
}

fn cells(dialog: &PlanDialog, step: &Step, glyphs: &Glyphs) -> [String; 5] {
    let steps = &dialog.plan.steps;
    let moves_leader = steps.iter().any(|s| matches!(s.action, StepAction::MoveLeader { .. }));
    // If all steps do the same, the member says enough.
    let only_members = steps.iter().all(|s| s.action.defragmented_member().is_some());
    let member = step.action.defragmented_member().and_then(|id| dialog.member(id));
    let is_leader = member.is_some_and(|m| m.role == Role::Leader);
    let compaction = steps.iter().find(|s| matches!(s.action, StepAction::Compact { .. }));
    let removed = match step.action {
        StepAction::Compact { revision } if compaction == Some(step) => dialog.removed_revisions(revision),
        _ => None,
    };
    let (title, role) = match member {
        Some(m) if only_members => (m.label(), m.role.label().unwrap_or_default()),
        Some(_) if is_leader => (format!("{} (leader)", step.title), ""),
        _ if removed.is_some() => ("compact".to_owned(), ""),
        _ if matches!(step.action, StepAction::Compact { .. }) && compaction != Some(step) => {
            ("compact again".to_owned(), "")
        }
        // The text above the steps names the key.
        _ if matches!(step.action, StepAction::Delete { .. }) => ("delete".to_owned(), ""),
        _ => (step.title.clone(), ""),
    };
    let sizes = match (step.before, step.after) {
        // The compaction frees an unknown amount.
        (Some(before), Some(after)) if compaction.is_none() => {
            format!("{before:>8} {} {after}", glyphs.arrow)
        }
        (Some(before), _) => format!("{before:>8}"),
        _ => step.note.clone().unwrap_or_default(),
    };
    let effect = match removed {
        Some(n) => format!("removes {} revisions", thousands(n)),
        None if is_leader && !moves_leader => "its clients wait".to_owned(),
        None => String::new(),
    };
    [title, role.to_owned(), sizes, step.estimate.map_or_else(String::new, about), effect]
}
