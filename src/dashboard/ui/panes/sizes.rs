//! The columns with the sizes of a member's db, for the Overview.

use std::time::Duration;

use itertools::Itertools;
use ratatui::layout::Rect;

use super::members::{self, MemberRow};
use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::queries::operation_progress::{StepProgress, shown_defragmentations};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, width};
use crate::dashboard::ui::theme::Glyphs;
use crate::dashboard::ui::widgets::bar::{self, DbSizeBar};
use crate::dashboard::ui::widgets::table::{Column, sortable};
use crate::model::units::{latency, round_bytes, span};
use crate::model::{MemberStatus, MemberView};
use crate::ops::journal::operation::StepState;
use crate::ops::outcome::StepOutcome;

pub const NAME: Column<MemberView> = Column::fitted("STORAGE", members::name_width, 0, members::name);
pub const IN_USE: Column<MemberView> = sortable(
    SortColumn::InUse,
    Column::fitted("IN USE", size_width, 2, |r: &MemberRow<'_>| {
        r.value(r.status().and_then(|s| s.db_size_in_use))
    })
    .align_right(),
);
pub const DB_SIZE: Column<MemberView> = sortable(
    SortColumn::Size,
    Column::fitted("DB SIZE", size_width, 1, |r: &MemberRow<'_>| r.value(r.row.db_size())).align_right(),
);
pub const RECLAIMABLE: Column<MemberView> = sortable(
    SortColumn::Reclaimable,
    Column::right("RECLAIMABLE", 11, 4, |r| r.value(r.status().and_then(MemberStatus::reclaimable))),
);
pub const BAR: Column<MemberView> =
    Column::drawn("", [9, 120], 2, draw_bar).with_title(bar_title).align_right();
pub const QUOTA: Column<MemberView> = sortable(
    SortColumn::Quota,
    Column::drawn("", [0, 0], 1, draw_gauge).with_title(quota_title).with_width(last_width),
);
/// The step of the member in a defragmentation.
/// It takes the place of [`QUOTA`], so that the bars keep their length.
pub const STEP: Column<MemberView> = Column::drawn("STEP", [0, 0], 1, draw_step).with_width(last_width);

/// The width of `>999%`.
pub const SHARE_WIDTH: u16 = 5;

/// The width of `1✓ 347 MiB`.
const NARROW_WIDTH: u16 = 10;

/// Long names leave less space on a narrow terminal.
fn last_width(state: &State) -> u16 {
    match members::available_width(state).saturating_sub(members::name_width(state)) {
        100.. => 20,
        70.. => 17,
        65.. => NARROW_WIDTH,
        _ => 9,
    }
}

pub fn size_width(state: &State) -> u16 {
    let statuses = state.shown.view.members.iter().filter_map(|m| m.status.as_ref());
    let sizes =
        statuses.flat_map(|s| [s.db_size, s.db_size_in_use]).flatten().chain([state.shown.largest_db]);
    sizes.map(|size| width(&size.to_string())).max().unwrap_or(0).max(width("DB SIZE"))
}

/// Returns the legend, and the scale above the right end of the bars.
fn bar_title(state: &State, glyphs: &Glyphs, columns: u16) -> String {
    let scale = bar::scale_title(state);
    let room = columns.saturating_sub(width(&scale));
    let legend = bar::legend(glyphs);
    let legends = [legend.join("  "), legend.join(" "), legend[1].clone()];
    let legend = legends.iter().find(|legend| room >= width(legend) + 2);
    legend.map_or_else(String::new, |legend| glyphs.pad(legend, room)) + &scale
}

fn draw_bar(r: &MemberRow<'_>, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(sizes) = DbSizeBar::new(r.row) else { return };
    let progress = shown_defragmentations(r.state);
    let step = progress.as_ref().and_then(|progress| progress.defragmentation_of(r.row.id));
    let before = step.filter(|(_, step)| step.state != StepState::Pending).and_then(|(_, step)| step.before);
    DbSizeBar { before, is_old: r.is_old, ..sizes }.draw(canvas, area, bar::scale(r.state));
}

fn quota_title(state: &State, _: &Glyphs, columns: u16) -> String {
    let members = &state.shown.view.members;
    let titles = match members.iter().filter_map(|m| m.quota().bytes()).all_equal_value() {
        Ok(quota) => ["OF QUOTA", "OF"].map(|start| format!("{start} {}", round_bytes(quota.0))),
        Err(_) => [bar::describe_quota(members), "OF QUOTA".into()],
    };
    titles.into_iter().find(|title| width(title) <= columns).unwrap_or_else(|| "QUOTA".into())
}

/// Draws the share of its quota that a db uses.
fn draw_gauge(r: &MemberRow<'_>, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let share = r.row.db_size().zip(r.row.quota().bytes()).map(|(size, quota)| size.share_of(quota));
    let (text, style) = r.quota_share(share);
    if let Some(share) = share {
        let length = area.width.saturating_sub(SHARE_WIDTH);
        // A share below half a cell leaves the gauge empty.
        let filled = if share * f64::from(length) < 0.5 { 0 } else { bar::cells(share, length) };
        let [(_, plain), _, free] = bar::segments(r.theme, r.glyphs, [filled, filled, length]);
        let colour = r.theme.quota_share(share).unwrap_or(r.theme.muted).fg;
        let gauge = (r.glyphs.gauge.repeat(filled.into()), colour.map_or(plain, |colour| plain.fg(colour)));
        canvas.styled(area, 0, &[gauge, free]);
    }
    canvas.right(area, &text, style);
}

fn draw_step(r: &MemberRow<'_>, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(progress) = shown_defragmentations(r.state) else { return };
    let Some((number, step)) = progress.defragmentation_of(r.row.id) else { return };
    let ((mark, style), texts) = describe_step(r, step, progress.is_running);
    let gap = if area.width > NARROW_WIDTH { " " } else { "" };
    let texts = texts.into_iter().chain([String::new()]).map(|text| format!("{number}{gap}{mark} {text}"));
    let text = texts.into_iter().find(|text| width(text.trim_end()) <= area.width).unwrap_or_default();
    canvas.text(area, 0, text.trim_end(), style);
}

/// Returns the mark of a step, and texts about it with the longest first.
fn describe_step(r: &MemberRow<'_>, step: &StepProgress, is_running: bool) -> (StyledText, Vec<String>) {
    let (theme, glyphs) = (r.theme, r.glyphs);
    let estimate = step.estimate.map(|time| span(time.max(Duration::from_secs(1))));
    let (mark, style, texts) = match &step.state {
        StepState::Pending if !is_running => (" ", theme.muted, vec!["not started".into()]),
        StepState::Pending => (
            " ",
            theme.muted,
            estimate
                .iter()
                .flat_map(|time| [format!("about {time}"), format!("~{time}")])
                .chain(["later".into()])
                .collect(),
        ),
        StepState::Running(_) => {
            let so_far = step.silence().map(span);
            let of_estimate =
                so_far.as_ref().zip(estimate).map(|(so_far, time)| format!("{so_far} of ~{time}"));
            (glyphs.cursor, theme.key, of_estimate.into_iter().chain(so_far).chain(["now".into()]).collect())
        }
        StepState::Settling(..) => (glyphs.cursor, theme.key, vec!["catching up".into(), "lag".into()]),
        StepState::Ended(StepOutcome::Done, _) => {
            let size = step.reclaimed().map_or_else(|| "done".into(), |size| size.to_string());
            let times = step.silence().into_iter().flat_map(|time| [latency(time), whole_seconds(time)]);
            (
                glyphs.done,
                theme.ok,
                times.map(|time| format!("{size}, {time}")).chain([size.clone(), "done".into()]).collect(),
            )
        }
        StepState::Ended(StepOutcome::NotNeeded(_), _) => (glyphs.done, theme.ok, vec!["not needed".into()]),
        StepState::Ended(StepOutcome::Skipped(_), _) => {
            (glyphs.warning, theme.warning, vec!["not done".into()])
        }
        StepState::Ended(StepOutcome::Unknown(_), _) => {
            (glyphs.warning, theme.warning, vec!["unknown".into()])
        }
        StepState::Ended(StepOutcome::Failed(_), _) => {
            (glyphs.critical, theme.critical, vec!["failed".into()])
        }
    };
    ((mark.to_owned(), style), texts)
}

fn whole_seconds(time: Duration) -> String {
    if time.as_secs() == 0 { "<1 s".into() } else { span(time) }
}
