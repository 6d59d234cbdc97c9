//! A pane with a chart over time: its scale, its labels, its limit and its caption.
//! The last column is the value of now, so each line ends at the number in the title or in the table.

use ratatui::layout::{Margin, Rect};
use ratatui::style::Style;
use ratatui::widgets::{Block, Borders};

use super::plot::{Band, Plot, Series};
use super::scale::{LABEL_WIDTH, tick_label, top_of_scale};
use super::time_axis::{TimeAxis, peak};
use crate::dashboard::state::State;
use crate::dashboard::state::dashboard_state::SymbolSet;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::ui::style::{FRAME, SELECTED};
use crate::dashboard::ui::surface::{Surface, text_columns};
use crate::dashboard::ui::text::lines::{
    StyledLine, first_fitting, join, muted, spans, styled, to_u16, width,
};
use crate::diagnose::Unit;

/// A lower pane has only its title.
pub const MIN_CHART_HEIGHT: u16 = 4;

pub struct Limit {
    pub value: f64,
    pub name: String,
    pub style: Style,
}

pub struct TimeChart<'a> {
    pub axis: TimeAxis<'a>,
    pub title: StyledLine,
    pub unit: Unit,
    pub series: Vec<Series>,
    /// The colour of the series.
    pub style: Style,
    pub band: Band,
    /// The scale reaches this value or more.
    pub min_top: f64,
    /// The scale ends here, unless a value is higher.
    pub capacity: Option<f64>,
    /// In ascending order. A limit within the scale is drawn as a dotted line.
    pub limits: Vec<Limit>,
    /// Texts about the highest value. The first that fits stands between the times.
    pub captions: Vec<StyledLine>,
    /// These texts come before the captions.
    pub notes: Vec<StyledLine>,
}

/// Returns the time axis of a chart whose pane has this area.
pub fn axis_of(state: &State, pane: Rect) -> TimeAxis<'_> {
    // The two sides of the frame, the y axis and the value of now take a column each.
    TimeAxis::new(state, pane.width.saturating_sub(LABEL_WIDTH + 4))
}

pub fn has_braille(state: &State) -> bool {
    state.display.style.symbols == SymbolSet::Unicode
}

impl<'a> TimeChart<'a> {
    pub fn new(axis: TimeAxis<'a>, unit: Unit, series: Vec<Series>, style: Style) -> Self {
        Self {
            axis,
            title: StyledLine::default(),
            unit,
            series,
            style,
            band: Band::default(),
            min_top: 0.0,
            capacity: None,
            limits: Vec::new(),
            captions: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub fn draw(self, state: &State, area: Rect, surface: &mut Surface) {
        if area.width < 3 * LABEL_WIDTH + 2 || area.height < MIN_CHART_HEIGHT {
            surface.pane(area, self.title, "");
            return;
        }
        let top = self.top();
        let inner = area.inner(Margin::new(1, 1));
        let y_axis = Rect { x: inner.x + LABEL_WIDTH, width: 1, ..inner };
        let plot = Plot {
            area: Rect { x: y_axis.right(), width: self.axis.columns + 1, ..inner },
            top,
            has_braille: has_braille(state),
        };
        let limits = self.visible_limits(&plot);
        let room = text_columns(area).saturating_sub(width(&self.title) + 3);
        surface.pane(area, self.title.clone(), legend(limits, self.unit, room));
        surface.render(Block::new().borders(Borders::LEFT).border_style(FRAME), y_axis);
        for value in [0.0, top].into_iter().chain(plot.has_middle_label().then_some(top / 2.0)) {
            let label = muted(format!("{:>7.7}", tick_label(value, self.unit)));
            surface.render(label, Rect::new(inner.x, plot.row_of(value), LABEL_WIDTH, 1));
        }
        for limit in limits {
            plot.draw_limit(limit.value, limit.style, surface);
        }
        plot.draw_band(&self.band, surface);
        plot.draw(&self.series, self.style, surface);
        self.draw_cursor(Rect { width: self.axis.columns, ..plot.area }, surface);
        self.draw_bottom_line(state, area, surface);
    }

    fn top(&self) -> f64 {
        let all = self.series.iter().map(|series| &series.values).chain([&self.band.high]);
        let highest = all.filter_map(|values| peak(values)).fold(0.0, f64::max);
        // A value near a limit is shown with that limit.
        let near_limits = self.limits.iter().map(|limit| limit.value).filter(|limit| highest > limit / 2.0);
        top_of_scale(near_limits.fold(highest.max(self.min_top), f64::max), self.capacity, self.unit)
    }

    /// A limit in the lowest row would look like 0, unless it is the only one.
    fn visible_limits(&self, plot: &Plot) -> &[Limit] {
        let end = self.limits.partition_point(|limit| limit.value <= plot.top);
        let low = self.limits.partition_point(|limit| plot.row_of(limit.value) == plot.row_of(0.0));
        &self.limits[low.min(end.saturating_sub(1))..end]
    }

    fn draw_cursor(&self, plot: Rect, surface: &mut Surface) {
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

    fn draw_bottom_line(self, state: &State, area: Rect, surface: &mut Surface) {
        let inner = area.inner(Margin::new(1, 1));
        let [from, to] = self.axis.end_labels(state);
        // In a narrow chart, the caption needs the columns below the labels.
        let indent = if area.width < 50 { 0 } else { LABEL_WIDTH };
        let bottom = Rect { x: inner.x + indent, y: inner.bottom(), width: inner.width - indent, height: 1 };
        let texts = self.notes.into_iter().chain(self.captions).map(|text| spans![" ", text, " "]);
        let room = bottom.width.saturating_sub(to_u16(from.len() + to.len() + 4));
        surface.render(muted(first_fitting(texts, room)).centered(), bottom);
        surface.render(muted(format!(" {from} ")), bottom);
        surface.caption(area, to.into());
    }
}

/// Names the dotted lines. Without room for all, it names the highest one.
fn legend(limits: &[Limit], unit: Unit, columns: u16) -> StyledLine {
    let text = |limits: &[Limit], has_value: bool| {
        let parts = limits.iter().map(|Limit { value, name, style }| {
            styled(spans!["┈ ", name, has_value.then(|| format!(" {}", unit.format(*value)))], *style)
        });
        join(parts, "  ")
    };
    let highest = &limits[limits.len().saturating_sub(1)..];
    first_fitting(
        [text(limits, true), text(limits, false), text(highest, true), text(highest, false)],
        columns,
    )
}
