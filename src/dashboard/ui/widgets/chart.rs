//! A pane with a `Chart` of ratatui over time. Its scale is linear, from 0 to a round number.

use ratatui::layout::{Alignment, Margin, Rect};
use ratatui::style::Style;
use ratatui::symbols::Marker;
use ratatui::widgets::{Axis, Chart, Dataset, GraphType};

use super::time_axis::{TimeAxis, Values, peak};
use crate::dashboard::state::State;
use crate::dashboard::state::dashboard_state::SymbolSet;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::ui::style::{FRAME, SELECTED, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::lines::{StyledLine, first_fitting, muted, spans, styled, to_u16};
use crate::diagnose::Unit;
use crate::model::Bytes;
use crate::model::units::{age, round_bytes};

/// The width of `512 MiB`. All charts have it, so that their times line up.
const LABEL_WIDTH: u16 = 7;

pub struct Series {
    pub values: Values,
    pub style: Style,
    pub graph: GraphType,
}

pub struct TimeChart<'a> {
    pub axis: TimeAxis<'a>,
    pub title: StyledLine,
    pub unit: Unit,
    /// The last one is drawn on top.
    pub series: Vec<Series>,
    /// The scale reaches this value or more.
    pub min_top: f64,
    /// A dotted line with its name.
    pub limit: Option<(f64, String)>,
    /// The first text that fits stands between the times.
    pub captions: Vec<StyledLine>,
}

/// Returns the time axis of a chart whose pane has this area.
pub fn axis_of(state: &State, pane: Rect) -> TimeAxis<'_> {
    TimeAxis::new(state, pane.width.saturating_sub(LABEL_WIDTH + 3))
}

impl TimeChart<'_> {
    pub fn draw(self, state: &State, area: Rect, surface: &mut Surface) {
        // ratatui gives the labels at most a third of the width.
        if area.width < 3 * LABEL_WIDTH + 2 || area.height < 4 {
            surface.pane(area, self.title, "");
            return;
        }
        let highest = self.series.iter().filter_map(|series| peak(&series.values)).fold(0.0, f64::max);
        // A value near its limit is shown with that limit.
        let near_limit = self.limit.as_ref().map(|(limit, _)| *limit).filter(|limit| highest > limit / 2.0);
        let top = round_up(highest.max(near_limit.unwrap_or(self.min_top)), self.unit);
        let limit = self.limit.filter(|(limit, _)| *limit <= top);
        surface.pane(area, self.title, limit.as_ref().map(|(_, name)| styled(format!("┈ {name}"), WARNING)));

        let inner = area.inner(Margin::new(1, 1));
        let half_cells = 2 * self.axis.columns;
        let dots = limit.iter().flat_map(|(y, _)| (0..half_cells).step_by(4).map(|x| (f64::from(x), *y)));
        let mut runs = vec![(dots.collect::<Vec<_>>(), WARNING, GraphType::Scatter)];
        for series in &self.series {
            // ratatui would join the points on both sides of a gap.
            let points: Vec<_> =
                (0..).zip(&series.values).map(|(x, y)| Some((f64::from(x), (*y)?))).collect();
            let unbroken = points.split(Option::is_none).filter(|run| !run.is_empty());
            runs.extend(
                unbroken.map(|run| (run.iter().flatten().copied().collect(), series.style, series.graph)),
            );
        }
        let datasets = runs.iter().map(|(points, style, graph)| {
            let marker = match graph {
                _ if state.display.style.symbols == SymbolSet::Unicode => Marker::Braille,
                GraphType::Scatter => Marker::Custom('.'),
                GraphType::Line => Marker::Dot,
                _ => Marker::Custom('░'),
            };
            Dataset::default().marker(marker).graph_type(*graph).style(*style).data(points)
        });
        let ticks = if inner.height >= 5 { vec![0.0, top / 2.0, top] } else { vec![0.0, top] };
        let labels = ticks.into_iter().map(|y| muted(format!("{:>7.7}", tick_label(y, self.unit))));
        let y_axis = Axis::default().bounds([0.0, top]).labels(labels).labels_alignment(Alignment::Right);
        let chart = Chart::new(datasets.collect())
            .x_axis(Axis::default().bounds([0.0, f64::from(half_cells - 1)]))
            .y_axis(y_axis.style(FRAME));
        surface.render(chart, inner);

        let plot = Rect { x: inner.x + LABEL_WIDTH + 1, width: self.axis.columns, ..inner };
        let [from, to] = self.axis.end_labels(state);
        // In a narrow chart, the caption needs the columns below the labels.
        let indent = if area.width < 50 { 0 } else { LABEL_WIDTH };
        let bottom = Rect { x: inner.x + indent, y: inner.bottom(), width: inner.width - indent, height: 1 };
        let caption = self.captions.into_iter().map(|text| spans![" ", text, " "]);
        let room = bottom.width.saturating_sub(to_u16(from.len() + to.len() + 4));
        surface.render(muted(first_fitting(caption, room)).centered(), bottom);
        surface.render(muted(format!(" {from} ")), bottom);
        surface.caption(area, to.into());
        surface.add_target(plot, ClickTarget::Times(self.axis.time_at(0), self.axis.time_at(plot.width)));
        let cursor = self.axis.cursor_column().and_then(|x| plot.columns().nth(x.into()));
        for position in cursor.unwrap_or_default().positions() {
            // Values stay visible: the cell may be the only one with a problem.
            let cell = surface.buffer[position].set_style(SELECTED);
            if cell.symbol() == " " {
                cell.set_symbol("│");
            }
        }
    }
}

/// Returns the top of a scale. It has a minimum, so that noise does not fill a chart.
fn round_up(value: f64, unit: Unit) -> f64 {
    let value = match unit {
        Unit::Bytes | Unit::BytesPerSecond => return value.max(1_024.0).log2().ceil().exp2(),
        Unit::AgeSeconds => {
            // The middle of the scale is a whole number of minutes, hours or days too.
            let unit = [86_400.0, 3_600.0].into_iter().find(|unit| value > *unit).unwrap_or(60.0);
            return (value / unit / 2.0).ceil().max(1.0) * 2.0 * unit;
        }
        Unit::Seconds => value.max(0.01),
        Unit::Share | Unit::Cores => value.max(0.2),
        Unit::PerSecond => value.max(10.0),
        _ => value.max(2.0),
    };
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 3.0, 4.0, 6.0, 8.0]
        .map(|n| n * power)
        .into_iter()
        .find(|top| *top >= value)
        .unwrap_or(10.0 * power)
}

pub fn tick_label(value: f64, unit: Unit) -> String {
    let short = |number: f64| (number * 1e3).round() / 1e3;
    match unit {
        _ if value == 0.0 => "0".into(),
        Unit::Bytes | Unit::BytesPerSecond => round_bytes(Bytes::from_f64(value).0),
        Unit::Seconds if value < 1.0 => format!("{} ms", short(value * 1e3)),
        Unit::Seconds => format!("{} s", short(value)),
        Unit::AgeSeconds => age(std::time::Duration::try_from_secs_f64(value).unwrap_or_default()),
        Unit::Share => unit.format(value),
        _ if value >= 1e6 => format!("{value:e}"),
        _ if value >= 1e3 => Unit::Number.format(value),
        _ => short(value).to_string(),
    }
}
