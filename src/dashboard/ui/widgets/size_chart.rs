//! The db size and the size in use of one member over time.

use ratatui::layout::Rect;

use super::cluster_charts::{size_scale, sizes};
use super::time_chart::{TimeAxis, draw_layers, newest, peak, row_at_height};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row};
use crate::diagnose::SizeThreshold;
use crate::model::MemberView;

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
    let axis = TimeAxis::with_margins(state, area.width, if area.width < 100 { [11, 15] } else { [12, 18] });
    axis.draw_titled_heading(state, canvas, area, &format!("DB SIZE, {}", axis.span_title()));
    canvas.text(area, axis.notes_column(), &m.label(), theme.strong);
    let area = below(area, 1);
    let (size, in_use) = (sizes(state, &axis, id, |s| s.db_size), sizes(state, &axis, id, |s| s.in_use));
    let Some(most) = peak(&size) else {
        canvas.text(area, 1, "no values yet", theme.muted);
        return;
    };
    let quota = m.quota().bytes();
    let (top, is_quota) = match (threshold, quota) {
        (SizeThreshold::PercentOfQuota(_), Some(quota)) => (quota, true),
        _ => size_scale(most, quota),
    };
    canvas.text(area, 1, &canvas.glyphs.pad(&top.to_string(), 9, true), theme.muted);
    canvas.text(row(area, area.height.saturating_sub(1)), 1, &canvas.glyphs.pad("0", 9, true), theme.muted);
    let height = |value: f64| value / top.as_f64();
    draw_layers(
        canvas,
        axis.plot(area),
        [&in_use, &size],
        &height,
        [&|_| theme.accent, &|_| theme.reclaimable],
    );
    let (whole, percent, label) = match threshold {
        SizeThreshold::PercentOfQuota(percent @ ..100) => (quota, percent, format!("{percent}% of quota")),
        SizeThreshold::PercentOfDbSize(percent) => (m.db_size(), percent, format!("{percent}% of db")),
        _ => (quota.filter(|_| is_quota), 100, "quota".to_owned()),
    };
    let line = whole.map(|whole| height(whole.as_f64() * f64::from(percent) / 100.0));
    let mut used_rows = Vec::from_iter(line.map(|line| axis.draw_threshold(canvas, area, line, &label)));
    // Each name gets the free row that is nearest to its newest value.
    let mut names = [(&in_use, "in use", theme.accent), (&size, "db size", theme.text)];
    if newest(&in_use).is_some_and(|value| row_at_height(area, height(value)) <= 1) {
        // There is no free row above them.
        names.reverse();
    }
    for (values, name, style) in names {
        let Some(wanted) = newest(values).map(|value| row_at_height(area, height(value))) else { continue };
        if let Some(y) =
            (0..area.height).filter(|y| !used_rows.contains(y)).min_by_key(|y| y.abs_diff(wanted))
        {
            canvas.text(row(area, y), axis.notes_column(), name, style);
            used_rows.push(y);
        }
    }
    axis.draw_cursor(canvas, area);
}
