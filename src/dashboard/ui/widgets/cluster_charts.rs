//! The charts of the whole cluster: the state of each member, writes, fsync and the db size.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::layout::Rect;

use super::latency_chart::LatencyKind;
use super::rate::per_second;
use super::time_chart::{
    TimeAxis, TimeChart, Values, chart_members, draw_layers, members_with_phases, peak, round_scale,
};
use crate::dashboard::state::State;
use crate::dashboard::state::list_rows::ALWAYS_VISIBLE_MEMBERS;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16};
use crate::model::units::latency;
use crate::model::{Bytes, MemberId, MemberView};
use crate::poll::history::{ClusterHistory, Sample};

/// More rows than these do not make a chart clearer.
const MAX_CHART_ROWS: u16 = 5;

/// The heading needs one row, the writes need two, and fsync needs one.
pub const MIN_HEIGHT: u16 = 4;

/// Draws as many charts as fit. Returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> u16 {
    if area.width < 50 || area.height < 3 || state.shown.history.member_ids().is_empty() {
        return 0;
    }
    let axis = TimeAxis::new(state, area.width);
    axis.draw_heading(state, canvas, area);
    let mut members = members_with_phases(state, &axis, (area.height - 3).min(area.height / 2).into());
    if area.height
        < MIN_HEIGHT + to_u16(state.shown.view.members.len().max(members.len()).min(ALWAYS_VISIBLE_MEMBERS))
    {
        members.retain(|id| axis.has_problem(*id));
    }
    let mut rest = below(area, 1);
    for member in members {
        axis.draw_phases(state, canvas, row(rest, 0), member);
        rest = below(rest, 1);
    }
    let count = if rest.height >= 6 { 3 } else { 2 };
    // An empty row separates larger charts.
    let gap = u16::from(rest.height / count >= 3);
    for (chart, left) in [writes, fsync, db_size].into_iter().zip((1..=count).rev()) {
        let height = (rest.height.div_ceil(left) - gap).min(MAX_CHART_ROWS);
        chart(state, canvas, Rect { height, ..below(rest, gap) }, &axis);
        rest = below(rest, gap + height);
    }
    area.height - rest.height
}

/// Returns the revision of the cluster over time. All members have the same revisions, some a little later.
pub fn revisions(history: &ClusterHistory, from: Timestamp) -> Vec<(Timestamp, f64)> {
    // A restore lowers the revision, so only the last value of each member counts.
    let ids = history.member_ids();
    let mut last = vec![None; ids.len()];
    let rings =
        ids.into_iter().enumerate().map(|(i, id)| history.samples(id, from).map(move |sample| (i, sample)));
    let highest = |(i, sample): (usize, &Sample)| {
        last[i] = revision(sample);
        Some((sample.at, peak(&last)?))
    };
    rings.kmerge_by(|a, b| a.1.at < b.1.at).filter_map(highest).collect()
}

fn writes(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let values = axis.rate(revisions(axis.history, axis.time_at(0)).into_iter());
    let now = state.shown.history.early_revision_rate().filter(|_| state.shown.verdict.kind.is_writable());
    let highest = peak(&values);
    draw_writes(canvas, area, axis, values, [(now, axis.now_label()), (highest, "highest")]);
}

/// `notes` are rates with their names. The scale includes the second one.
pub fn draw_writes(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    axis: &TimeAxis,
    values: Values,
    notes: [(Option<f64>, &str); 2],
) {
    let top = round_scale(peak(&[peak(&values), notes[1].0]).unwrap_or_default());
    let theme = canvas.theme;
    let text = |(rate, name): (Option<f64>, &str)| {
        rate.map_or_else(String::new, |rate| format!("{} {name}", per_second(rate)))
    };
    TimeChart {
        name: "writes/s",
        values,
        height: &|value| value / top,
        style: &|_| theme.accent,
        notes: notes.map(text),
    }
    .draw(canvas, area, axis);
}

#[allow(clippy::cast_precision_loss)] // for a chart
fn revision(sample: &Sample) -> Option<f64> {
    sample.revision.map(|r| r.0 as f64)
}

/// Draws the fsync of the slowest member.
fn fsync(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let mut values: Values = Vec::new();
    for id in chart_members(state) {
        let of_member = LatencyKind::Fsync.values(state, id, axis);
        values.resize(of_member.len().max(values.len()), None);
        for (slot, value) in values.iter_mut().zip(of_member) {
            *slot = peak(&[*slot, value]);
        }
    }
    let theme = canvas.theme;
    let kind = LatencyKind::Fsync;
    let text = |value: Option<Duration>, word: &str| {
        value.map_or_else(String::new, |value| format!("{} {word}", latency(value)))
    };
    let now = state.shown.view.members.iter().filter_map(|m| kind.current(state, m)).max();
    let notes = [text(now, axis.now_label()), text(peak(&values).map(Duration::from_secs_f64), "highest")];
    TimeChart {
        name: if area.width < 100 { "fsync" } else { "fsync p99" },
        values,
        height: &|value| kind.height(Duration::from_secs_f64(value)),
        style: &|height| kind.style(theme, kind.at_height(height)),
        notes,
    }
    .draw(canvas, area, axis);
}

/// Draws the db size, and in front of it the size in use, of the responding member with the largest db.
fn db_size(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let largest = state.shown.view.members.iter().max_by_key(|m| (m.state.is_responding(), m.db_size()));
    let member = largest.filter(|m| m.id.is_some());
    let Some(id) = member.and_then(|m| m.id).or_else(|| chart_members(state).first().copied()) else {
        return;
    };
    let (size, in_use) = (sizes(state, axis, id, |s| s.db_size), sizes(state, axis, id, |s| s.in_use));
    let (top, is_quota) =
        size_scale(peak(&size).unwrap_or(1.0).max(1.0), member.and_then(|m| m.quota().bytes()));
    let now = member.filter(|m| m.state.is_responding()).and_then(MemberView::db_size);
    let theme = canvas.theme;
    let height = |value: f64| value / top.as_f64();
    draw_layers(
        canvas,
        axis.plot(area),
        [&in_use, &size],
        &height,
        [&|_| theme.accent, &|_| theme.reclaimable],
    );
    let notes = [
        now.map_or_else(String::new, |now| format!("{now} {}", axis.now_label())),
        format!("{} {top}", if is_quota { "quota" } else { "scale" }),
    ];
    axis.draw_labels(canvas, area, "db size", &notes);
    canvas.text(row(area, area.height.max(2) - 1), 1, "in use", theme.accent);
}

pub fn sizes(state: &State, axis: &TimeAxis, member: MemberId, size: fn(&Sample) -> Option<Bytes>) -> Values {
    let points = axis.samples(member).filter_map(|s| Some((s.at, size(s)?.as_f64())));
    axis.highest(points, state.shown.interval.max(Duration::from_secs(1)) * 3)
}

/// Returns the top of a chart of sizes, and whether it is the quota: that is so if the largest size is above half of it.
pub fn size_scale(most: f64, quota: Option<Bytes>) -> (Bytes, bool) {
    match quota.filter(|quota| quota.as_f64() < most * 2.0) {
        Some(quota) => (quota, true),
        // The scale has room at the top, because a small db must not look full.
        None => (Bytes(next_power(most * 1.5)), false),
    }
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // sizes are not negative
fn next_power(size: f64) -> u64 {
    (size as u64).checked_next_power_of_two().unwrap_or(u64::MAX)
}
