//! The db size and the size in use of one member over time.

use std::time::Duration;

use ratatui::layout::Rect;

use super::time_chart::{TimeAxis, Values, draw_layers, newest, peak, row_at_height};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row};
use crate::dashboard::ui::widgets::labels;
use crate::diagnose::SizeThreshold;
use crate::diagnose::signals::names;
use crate::model::{Bytes, MemberId, MemberView};

/// The sizes of one db on a time axis, in bytes.
pub struct SizeSeries {
    pub db_size: Values,
    in_use: Values,
}

impl SizeSeries {
    pub fn new(state: &State, axis: &TimeAxis, member: MemberId) -> Self {
        let valid_for = state.shown.interval.max(Duration::from_secs(1)) * 3;
        Self {
            db_size: axis.values(member, names::DB_SIZE, valid_for),
            in_use: axis.values(member, names::IN_USE, valid_for),
        }
    }

    /// Draws the size in use in front of the db size.
    pub fn draw(&self, canvas: &mut ThemedBuffer<'_>, plot: Rect, top: Bytes) {
        let theme = canvas.theme;
        let layers = [self.in_use.as_slice(), &self.db_size];
        draw_layers(
            canvas,
            plot,
            layers,
            &|size| size / top.as_f64(),
            [&|_| theme.accent, &|_| theme.reclaimable],
        );
    }
}

pub struct SizeScale {
    pub top: Bytes,
    pub is_quota: bool,
}

impl SizeScale {
    /// The scale ends at the quota if the largest size is above half of it.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // sizes are not negative
    pub fn new(most: f64, quota: Option<Bytes>) -> Self {
        let quota = quota.filter(|quota| quota.as_f64() < most * 2.0);
        // Without the quota, the scale has room at the top, because a small db must not look full.
        let with_room = ((most * 1.5) as u64).checked_next_power_of_two().unwrap_or(u64::MAX);
        Self { top: quota.unwrap_or(Bytes(with_room)), is_quota: quota.is_some() }
    }
}

/// Without a threshold, the quota is drawn if it is near.
pub fn draw(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    m: &MemberView,
    threshold: SizeThreshold,
) {
    let Some(id) = m.id else { return };
    let theme = canvas.theme;
    let [left, right] = if area.width < 100 { [11, 15] } else { [12, 18] };
    let names = labels::names_width(state, 0, labels::MAX_NAME_WIDTH);
    let axis = TimeAxis::with_margins(state, area.width, [left, (names + 2).max(right)]);
    axis.draw_titled_heading(state, canvas, area, &format!("DB SIZE, {}", axis.span_title()));
    canvas.text(area, axis.notes_column(), &labels::name(state, m, names, canvas.glyphs), theme.strong);
    let area = below(area, 1);
    let series = SizeSeries::new(state, &axis, id);
    let Some(most) = peak(&series.db_size) else {
        canvas.text(area, 1, "no values yet", theme.muted);
        return;
    };
    let quota = m.quota().bytes();
    let SizeScale { top, is_quota } = match (threshold, quota) {
        (SizeThreshold::PercentOfQuota(_), Some(quota)) => SizeScale { top: quota, is_quota: true },
        _ => SizeScale::new(most, quota),
    };
    canvas.text(area, 1, &canvas.glyphs.align_right(&top.to_string(), 9), theme.muted);
    canvas.text(row(area, area.height.saturating_sub(1)), 1, &canvas.glyphs.align_right("0", 9), theme.muted);
    series.draw(canvas, axis.plot(area), top);
    let (whole, percent, label) = match threshold {
        SizeThreshold::PercentOfQuota(percent @ ..100) => (quota, percent, format!("{percent}% of quota")),
        SizeThreshold::PercentOfDbSize(percent) => (m.db_size(), percent, format!("{percent}% of db")),
        _ => (if is_quota { quota } else { None }, 100, "quota".to_owned()),
    };
    let line = whole.map(|whole| whole.as_f64() * f64::from(percent) / 100.0 / top.as_f64());
    let mut used_rows = Vec::from_iter(line.map(|line| axis.draw_threshold(canvas, area, line, &label)));
    // Each name gets the free row that is nearest to its newest value.
    let mut names = [(&series.in_use, "in use", theme.accent), (&series.db_size, "db size", theme.text)];
    if newest(&series.in_use).is_some_and(|value| row_at_height(area, value / top.as_f64()) <= 1) {
        // There is no free row above them.
        names.reverse();
    }
    for (values, name, style) in names {
        let Some(wanted) = newest(values).map(|value| row_at_height(area, value / top.as_f64())) else {
            continue;
        };
        if let Some(y) =
            (0..area.height).filter(|y| !used_rows.contains(y)).min_by_key(|y| y.abs_diff(wanted))
        {
            canvas.text(row(area, y), axis.notes_column(), name, style);
            used_rows.push(y);
        }
    }
    axis.draw_cursor(canvas, area);
}
