//! The chart of a finding with its threshold. `f` puts it at the top of a screen, so that it is visible at every size.

use std::time::Duration;

use ratatui::layout::Rect;

use super::latency_chart::{LatencyKind, slowest_peer};
use super::size_chart;
use super::time_chart::{TimeAxis, Values, draw_values, members_with_phases, peak};
use crate::dashboard::state::State;
use crate::dashboard::state::evidence::ShownFinding;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16};
use crate::diagnose::Chart;
use crate::diagnose::thresholds::{LAG_CRITICAL, LAG_WARNING};
use crate::model::units::{latency, thousands};
use crate::model::{MemberView, Severity};

const MAX_ROWS: u16 = 10;

pub fn on_screen(state: &State) -> Option<&ShownFinding> {
    state.charts.evidence.as_ref().filter(|e| e.has_chart_on(state.screen))
}

/// Returns the area below the chart.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let (Some(evidence), Some(m)) = (on_screen(state), state.members().selected()) else { return area };
    let mut chart = Rect { height: (area.height / 2).min(MAX_ROWS), ..area };
    let axis = TimeAxis::with_margins(state, area.width, [12, 18]);
    match evidence.finding.chart {
        Chart::Sizes(threshold) => size_chart::draw(state, canvas, chart, m, threshold),
        Chart::MemberStates | Chart::RaftStates => {
            let members = members_with_phases(state, &axis, chart.height.saturating_sub(1).into());
            chart.height = to_u16(1 + members.len());
            axis.draw_heading(state, canvas, chart);
            for (y, member) in (1..).zip(members) {
                axis.draw_phases(state, canvas, row(chart, y), member);
            }
        }
        _ => {
            let Some(series) = ThresholdChart::new(state, &axis, evidence, m) else { return area };
            axis.draw_heading(state, canvas, chart);
            canvas.text(chart, axis.notes_column(), &m.label(), canvas.theme.strong);
            series.draw(canvas, below(chart, 1), &axis);
        }
    }
    below(area, chart.height + 1)
}

struct ThresholdChart {
    name: &'static str,
    values: Values,
    threshold: f64,
    format: fn(f64) -> String,
}

impl ThresholdChart {
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)] // for a chart
    fn new(state: &State, axis: &TimeAxis, evidence: &ShownFinding, m: &MemberView) -> Option<Self> {
        let id = m.id?;
        let severity = evidence.finding.severity;
        let (name, kind) = match evidence.finding.chart {
            Chart::Fsync => ("fsync p99", LatencyKind::Fsync),
            Chart::Commit => ("commit p99", LatencyKind::Commit),
            Chart::RoundTrip => ("RTT p99", slowest_peer(state, m)?),
            _ => {
                let points = axis.samples(id).filter_map(|s| Some((s.at, s.lag? as f64)));
                let threshold =
                    if severity == Severity::Critical { LAG_CRITICAL } else { LAG_WARNING } as f64;
                let values = axis.highest(points, state.shown.interval * 3);
                return Some(Self { name: "lag", values, threshold, format: |lag| thousands(lag as u64) });
            }
        };
        let [note, warning, critical] = kind.thresholds();
        let threshold = match severity {
            Severity::Note => note,
            Severity::Warning => warning,
            Severity::Critical => critical,
        }
        .as_secs_f64();
        let format = |seconds| latency(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
        Some(Self { name, values: kind.values(state, id, axis), threshold, format })
    }

    fn draw(&self, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
        let theme = canvas.theme;
        let top = peak(&self.values).unwrap_or_default().max(self.threshold * 2.0);
        canvas.text(area, 1, self.name, theme.text);
        canvas.text(area, axis.notes_column(), &format!("scale {}", (self.format)(top)), theme.muted);
        let line = self.threshold / top;
        let style = |height| if height > line { theme.warning } else { theme.ok };
        draw_values(canvas, axis.plot(area), &self.values, &|value| value / top, &style);
        axis.draw_threshold(canvas, area, line, &format!("threshold {}", (self.format)(self.threshold)));
        axis.draw_cursor(canvas, area);
    }
}
