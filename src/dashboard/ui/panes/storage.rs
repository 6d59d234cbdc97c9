//! The columns with the sizes of each member's db, and its step in a defragmentation.

use std::time::Duration;

use itertools::{AllEqualValueError, Itertools};
use ratatui::style::Style;

use super::members::MemberColumn;
use super::operation::steps;
use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::ui::style::{MUTED, Mark, OK};
use crate::dashboard::ui::text::lines::{StyledLine, first_fitting, join, muted, spans, styled, width};
use crate::dashboard::ui::text::names::{is_defragmenting, member_style};
use crate::dashboard::ui::text::values::{quota_mark, quota_share, value};
use crate::dashboard::ui::widgets::bar::{cells, gauge, legend, repeat, two_part_bar};
use crate::dashboard::ui::widgets::scale::{short_size_label, tick_label, top_of_scale};
use crate::dashboard::ui::widgets::table::{Column, Priority};
use crate::diagnose::Unit;
use crate::model::cluster::quota_severity;
use crate::model::units::{latency, round_bytes, span};
use crate::model::{Bytes, MemberKey, MemberStatus, MemberView, Quota};
use crate::ops::journal::operation::StepState;
use crate::ops::outcome::StepOutcome;
use crate::ops::progress::StepProgress;

/// The width of `>999%`.
const SHARE_WIDTH: u16 = 5;
const QUOTA_MARK: &str = "┃";
/// With a smaller scale, an empty cluster would look full.
const MIN_SCALE: Bytes = Bytes(64 << 20);

pub fn size_legend() -> String {
    legend("in use", "reclaimable")
}

/// Returns the share of its quota that the fullest db uses, such as `db at 39% of quota`.
pub fn describe_fullest(state: &State) -> Option<StyledLine> {
    let (size, quota) = state.shown.evidence().fullest_db()?;
    Some(spans!["db at ", quota_share(Some(size.share_of(quota))), " of quota"])
}

/// Returns the scale of all size bars. It holds the largest db of this run, so a defragmentation shortens a bar.
pub fn size_scale(state: &State) -> Bytes {
    let members = &state.shown.evidence().members;
    let quota = members.iter().filter_map(|m| m.quota().bytes()).max();
    let mut wanted = Bytes(state.shown.largest_db.0.saturating_add(1)).max(MIN_SCALE);
    if let Some(quota) = quota {
        // A db that was above the quota counts until the result of its defragmentation is closed.
        let largest = match shown_defragmentations(state) {
            Some(_) => state.shown.largest_db,
            None => members.iter().filter_map(MemberView::db_size).max().unwrap_or_default(),
        };
        wanted = if largest > quota { state.shown.largest_db } else { wanted.min(quota) };
    }
    Bytes::from_f64(top_of_scale(wanted.as_f64(), quota.map(Bytes::as_f64), Unit::Bytes))
}

/// Returns the cell in which a bar with the size of the quota ends, if the scale has it.
fn quota_cell(quota: Option<Bytes>, scale: Bytes, columns: u16) -> Option<u16> {
    let quota = quota.filter(|quota| *quota <= scale)?;
    cells(quota.share_of(scale), columns).checked_sub(1)
}

/// Replaces the cell of the quota in a bar.
fn with_quota_mark(bar: &StyledLine, cell: u16, style: Style) -> StyledLine {
    let symbols =
        bar.spans.iter().flat_map(|span| span.content.chars().map(|c| styled(c.to_string(), span.style)));
    let mut symbols = symbols.collect_vec();
    symbols.resize(symbols.len().max(usize::from(cell) + 1), " ".into());
    symbols[usize::from(cell)] = styled(QUOTA_MARK, style);
    join(symbols, "")
}

/// Returns the labels above the size bars: both ends, and the quota or the middle if there is room.
fn scale_labels(scale: Bytes, quota: Option<Bytes>, columns: u16) -> StyledLine {
    let [middle, top] = [0.5, 1.0].map(|share| tick_label(scale.as_f64() * share, Unit::Bytes));
    if let Some(cell) = quota_cell(quota, scale, columns).filter(|cell| *cell >= 4) {
        let size = quota.map_or_default(|quota| tick_label(quota.as_f64(), Unit::Bytes));
        let end = usize::from(cell) + 1;
        let start = first_fitting(
            [format!("0{:>1$}", format!(" quota {size}"), end - 1), format!("{:>end$}", "quota")],
            cell + 1,
        );
        let rest = usize::from(columns) - end;
        return if rest > top.len() { spans![start, format!("{top:>rest$}")] } else { start };
    }
    let columns = usize::from(columns);
    let (left, right) = (columns / 2, columns - columns / 2);
    // A label ends above the cell in which a bar of its size ends.
    match columns {
        32.. => format!("0{middle:>0$}{top:>right$}", left - 1).into(),
        10.. => format!("0{top:>0$}", columns - 1).into(),
        7.. => format!("{top:>columns$}").into(),
        _ => format!("{:>columns$}", short_size_label(scale)).into(),
    }
}

pub fn bar_column(state: &State, min_width: u16) -> MemberColumn<'_> {
    let progress = shown_defragmentations(state);
    let scale = size_scale(state);
    let bar = move |m: &MemberView, columns| {
        let Some(size) = m.db_size() else { return spans![""] };
        let is_current = m.state.is_responding() || is_defragmenting(state, m);
        let style = if is_current { member_style(state, m.id) } else { MUTED };
        // If the size in use is unknown, nothing may look reclaimable.
        let shares = [m.in_use().unwrap_or(size), size].map(|size| size.share_of(scale));
        let bar = two_part_bar(shares, columns, style);
        let step = progress.as_ref().and_then(|progress| progress.defragmentation_of(m.id));
        let before =
            step.filter(|(_, step)| step.state != StepState::Pending).and_then(|(_, step)| step.before);
        let reclaimed = cells(before.unwrap_or(size).share_of(scale), columns).saturating_sub(width(&bar));
        let bar = spans![bar, repeat("╌", reclaimed, OK)];
        let Some(quota) = m.quota().bytes() else { return bar };
        let Some(cell) = quota_cell(Some(quota), scale, columns) else { return bar };
        let severity = quota_severity(size.share_of(quota)).filter(|_| is_current);
        with_quota_mark(&bar, cell, severity.map_or(MUTED, |severity| Mark::from(severity).color()))
    };
    let column = Column::sized("", Priority::Essential, min_width..=min_width, bar).grow_to(u16::MAX);
    if state.shown.largest_db == Bytes(0) {
        return column;
    }
    let quota =
        state.shown.evidence().members.iter().filter_map(|m| m.quota().bytes()).all_equal_value().ok();
    column.with_scale(move |columns| scale_labels(scale, quota, columns))
}

pub fn size_columns<'a>() -> [MemberColumn<'a>; 3] {
    let reclaimable = |m: &MemberView| value(m.status.as_ref().and_then(MemberStatus::reclaimable));
    [
        Column::right(" IN USE", Priority::Essential, |m: &MemberView| value(m.in_use()))
            .sort_by(SortColumn::InUse),
        Column::right("DB SIZE", Priority::Essential, |m: &MemberView| value(m.db_size()))
            .sort_by(SortColumn::Size),
        Column::right("RECLAIMABLE", Priority::VeryLow, reclaimable).sort_by(SortColumn::Reclaimable),
    ]
}

/// The share of the quota, or the step in a defragmentation. Both have one width, so the bars keep their length.
pub fn last_column(state: &State, priority: Priority, columns: u16) -> MemberColumn<'_> {
    if let Some(progress) = shown_defragmentations(state) {
        let cell = move |m: &MemberView, columns| {
            let Some((number, step)) = progress.defragmentation_of(m.id) else {
                let texts = if is_skipped(state, m) { ["    skipped", "skipped"] } else { [""; 2] };
                return muted(first_fitting(texts, columns));
            };
            let (mark, texts) = describe_step(step, progress.is_running);
            let start = format!("{number} {}", mark.symbol());
            let texts = texts.into_iter().map(|text| format!("{start} {text}")).chain([start.clone()]);
            styled(first_fitting(texts, columns), mark.style())
        };
        return Column::sized("STEP", priority, columns..=columns, cell);
    }
    let known =
        state.shown.evidence().members.iter().map(MemberView::quota).filter(|quota| *quota != Quota::Unknown);
    let title = match known.map(Quota::bytes).all_equal_value() {
        Ok(Some(quota)) => format!("OF QUOTA {}", round_bytes(quota.0)),
        Ok(None) => "no quota".into(),
        Err(AllEqualValueError(Some(_))) => "quotas differ".into(),
        Err(AllEqualValueError(None)) => "quota unknown".into(),
    };
    let cell = |m: &MemberView, columns: u16| {
        let share = m.db_size().zip(m.quota().bytes()).map(|(size, quota)| size.share_of(quota));
        let length = columns.saturating_sub(SHARE_WIDTH);
        let text = quota_share(share);
        let gap = " ".repeat(SHARE_WIDTH.saturating_sub(width(&text)).into());
        let style = |share| if m.state.is_responding() { quota_mark(share).color() } else { MUTED };
        spans![share.map(|share| gauge(share, length, style(share))), gap, text]
    };
    let title = first_fitting([title, "QUOTA".into()], columns);
    Column::sized(title, priority, columns..=columns, cell).sort_by(SortColumn::Quota)
}

fn is_skipped(state: &State, m: &MemberView) -> bool {
    let Some(operation) = state.shown.operations.on_screen(state.screen) else { return false };
    operation.plan.skipped.iter().any(|line| line.is_about(&MemberKey::of(m)))
}

/// Returns the mark of a step, and texts about it with the longest first.
fn describe_step(step: &StepProgress, is_running: bool) -> (Mark, Vec<String>) {
    let estimate = step.estimate.map(|time| span(time.max(Duration::from_secs(1))));
    let (mark, word) = match &step.state {
        StepState::Pending if is_running => (Mark::Waiting, "later"),
        StepState::Pending => (Mark::Waiting, "not started"),
        StepState::Running(_) if step.is_call_lost => (Mark::Warning, "unknown"),
        StepState::Running(_) => (Mark::Running, "now"),
        StepState::Settling(..) => (Mark::Running, "catching up"),
        StepState::Ended(outcome @ StepOutcome::Skipped(_), _) => (steps::mark(outcome), "not done"),
        StepState::Ended(outcome @ StepOutcome::NotNeeded(_), _) => (steps::mark(outcome), "skipped"),
        StepState::Ended(outcome @ StepOutcome::Unknown(_), _) => (steps::mark(outcome), "unknown"),
        StepState::Ended(outcome, _) => (steps::mark(outcome), outcome.describe().0),
    };
    let mut texts = match (&step.state, step.silence(), estimate) {
        (StepState::Pending, _, Some(time)) if is_running => {
            vec![format!("about {time}"), format!("~{time}")]
        }
        (StepState::Running(_), Some(time), Some(all)) => {
            vec![format!("{} of ~{all}", span(time)), span(time)]
        }
        (StepState::Running(_), Some(time), None) => vec![span(time)],
        (StepState::Ended(StepOutcome::Done, _), Some(time), _) => {
            let reclaimed = step.reclaimed().map(|size| format!("{size}, {}", latency(time)));
            reclaimed.into_iter().chain([latency(time)]).collect()
        }
        _ => Vec::new(),
    };
    texts.push(word.into());
    (mark, texts)
}
