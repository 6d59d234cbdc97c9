//! The members in the dialog of a defragmentation.

use super::window::field_mark;
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::plan::{PlanDialog, PlanField};
use crate::dashboard::ui::style::{KEY, MUTED, PLAIN};
use crate::dashboard::ui::text::lines::{StyledLine, align, muted, spans, styled, width};
use crate::dashboard::ui::text::names::{MAX_NAME_WIDTH, member_style, name, role_suffix};
use crate::dashboard::ui::text::values::value;
use crate::dashboard::ui::widgets::bar::two_part_bar;
use crate::model::{Bytes, MemberView};
use crate::ops::plan::PlanRequest;
use crate::ops::plan::rows::PlanRow;
use crate::ops::table::StepKind;

/// Returns a row for each member: its number, name, db size before and after, and stall. A bar gets the rest.
pub fn member_rows(state: &State, dialog: &PlanDialog, columns: u16) -> Vec<StyledLine> {
    let mut members = dialog.selectable_members();
    if members.is_empty() {
        members = dialog.defragmented_members().collect();
    }
    let largest = members.iter().filter_map(|m| m.db_size()).max().unwrap_or_default();
    let rows = |bar_width| align(members.iter().map(|m| cells(state, dialog, m, largest, bar_width)));
    let free = columns.saturating_sub(rows(0).iter().map(width).max().unwrap_or(0) + 2);
    rows(if free < 6 { 0 } else { free.min(18) })
}

fn cells(
    state: &State,
    dialog: &PlanDialog,
    m: &MemberView,
    largest: Bytes,
    bar_width: u16,
) -> [StyledLine; 5] {
    let steps = PlanRow::list(dialog.plan.steps.iter().filter(|s| s.action.defragmented_member().is_some()));
    let row = steps.iter().find(|row| row.step.action.member() == m.id);
    // A compaction frees an unknown part of each db.
    let after = if dialog.plan.has_step(StepKind::Compact) { None } else { m.in_use() };
    let shares =
        [m.in_use().or(m.db_size()), m.db_size()].map(|size| size.unwrap_or_default().share_of(largest));
    let sizes = spans![
        format!("{:>8}", value(m.db_size()).to_string()),
        " → ",
        after.map_or("?".into(), |size| size.to_string())
    ];
    let (style, bar_style, end) = match row {
        Some(row) => {
            (PLAIN, member_style(state, m.id), spans![row.step.forecast.map(|stall| stall.to_string())])
        }
        None => (MUTED, MUTED, muted(why_skipped(dialog, m))),
    };
    let number = muted(row.map_or(" ".into(), |row| row.number.to_string()));
    [
        spans![checkbox(dialog, m, row.is_some()), number],
        spans![name(state, m, MAX_NAME_WIDTH), role_suffix(m)],
        styled(sizes, style),
        two_part_bar(shares, bar_width, bar_style),
        end,
    ]
}

/// Returns an empty text if the user cannot select this member.
fn checkbox(dialog: &PlanDialog, m: &MemberView, is_planned: bool) -> StyledLine {
    let Some(field) = m.id.map(PlanField::Member).filter(|field| dialog.fields().contains(field)) else {
        return StyledLine::default();
    };
    let is_selected = dialog.focus == field;
    let style = if is_selected { KEY } else { PLAIN };
    spans![field_mark(is_selected), styled(if is_planned { "[x] " } else { "[ ] " }, style)]
}

fn why_skipped(dialog: &PlanDialog, m: &MemberView) -> &'static str {
    match &dialog.request {
        PlanRequest::Defragment(options)
            if m.id.is_some_and(|id| options.needs_gain && !options.excluded.contains(&id)) =>
        {
            "skipped: no gain"
        }
        _ => "skipped",
    }
}
