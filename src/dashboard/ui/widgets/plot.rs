//! The lines and areas of a chart, on a `Canvas` of ratatui.
//!
//! The `Chart` of ratatui has no bands, and spaces its labels without regard to their values.
//! Here, one function gives the row of a value and of its label.

use ratatui::layout::{Position, Rect};
use ratatui::style::Style;
use ratatui::symbols::Marker;
use ratatui::widgets::canvas::{Canvas, Points};

use super::bar::{THICK, THIN};
use super::time_axis::{PER_CELL, Values};
use crate::dashboard::ui::style::FRAME;
use crate::dashboard::ui::surface::Surface;

/// A braille pattern has this many rows of dots.
const DOTS_PER_ROW: u16 = 4;

/// A half cell from the left, and a dot from the bottom.
type Dot = (u16, u16);

pub struct Series {
    pub values: Values,
    pub shape: Shape,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Line,
    Area,
    /// A line with a thin pattern below it.
    ThinArea,
}

impl Shape {
    /// Returns a cell inside this shape, for a legend and for a terminal without braille.
    pub const fn symbol(self, has_braille: bool) -> &'static str {
        match (self, has_braille) {
            (Self::Line, _) => "*",
            (Self::Area, true) => "⣿",
            (Self::Area, false) => THICK,
            (Self::ThinArea, true) => "⠢",
            (Self::ThinArea, false) => THIN,
        }
    }

    /// Returns whether it has this dot below its line.
    const fn fills(self, (x, y): Dot) -> bool {
        match self {
            Self::Line => false,
            Self::Area => true,
            Self::ThinArea => y % DOTS_PER_ROW == 2 - x % PER_CELL,
        }
    }
}

/// The range of several members.
#[derive(Default)]
pub struct Band {
    pub low: Values,
    pub high: Values,
    /// The colour of each half cell whose highest value is above a limit.
    pub colors: Vec<Option<Style>>,
}

pub struct Plot {
    pub area: Rect,
    /// The scale goes from 0 to this value.
    pub top: f64,
    pub has_braille: bool,
}

impl Plot {
    pub const fn has_middle_label(&self) -> bool {
        self.area.height >= 5
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // between 0 and the number of dots
    fn dot_of(&self, value: f64) -> u16 {
        // With an even number of rows, the middle of all dots would lie between two rows.
        let unused = if self.has_middle_label() && self.area.height.is_multiple_of(2) { 3 } else { 0 };
        let top_dot = self.area.height * DOTS_PER_ROW - 1 - unused;
        ((value / self.top).clamp(0.0, 1.0) * f64::from(top_dot)).round() as u16
    }

    const fn cell_of(&self, (x, y): Dot) -> Position {
        Position::new(self.area.x + x / PER_CELL, self.area.bottom() - 1 - y / DOTS_PER_ROW)
    }

    /// Returns the row of the screen in which a value is drawn.
    pub fn row_of(&self, value: f64) -> u16 {
        self.cell_of((0, self.dot_of(value))).y
    }

    pub fn draw_limit(&self, value: f64, style: Style, surface: &mut Surface) {
        let dots = (0..self.area.width * PER_CELL).step_by(4).map(|x| (x, self.dot_of(value)));
        self.paint(dots, '.', style, surface);
    }

    pub fn draw_band(&self, band: &Band, surface: &mut Surface) {
        let dots = self.dots_between(&band.low, &band.high);
        self.paint(dots.iter().copied(), '░', FRAME, surface);
        for dot in dots {
            if let Some(Some(color)) = band.colors.get(usize::from(dot.0)) {
                surface.buffer[self.cell_of(dot)].set_style(*color);
            }
        }
    }

    /// A cell has only one colour. So the series replace the band in their cells, and stay unbroken.
    pub fn draw(&self, all: &[Series], style: Style, surface: &mut Surface) {
        if self.has_braille {
            return self.paint(all.iter().flat_map(|series| self.dots(series)), ' ', style, surface);
        }
        for series in all {
            let symbol = series.shape.symbol(false).chars().next().unwrap_or_default();
            self.paint(self.dots(series).into_iter(), symbol, style, surface);
        }
    }

    fn dots(&self, Series { values, shape }: &Series) -> Vec<Dot> {
        let line = self.dots_between(values, values);
        if *shape == Shape::Line {
            return line;
        }
        let floor: Values = values.iter().map(|value| value.and(Some(0.0))).collect();
        let below = self.dots_between(&floor, values).into_iter().filter(|dot| shape.fills(*dot));
        below.chain(line).collect()
    }

    /// The higher of two neighbours joins them, so a peak keeps its length.
    fn dots_between(&self, low: &[Option<f64>], high: &[Option<f64>]) -> Vec<Dot> {
        let mut dots = Vec::new();
        for (x, (bottom, top)) in (0..self.area.width * PER_CELL).zip(low.iter().zip(high)) {
            let (Some(bottom), Some(top)) = (bottom, top) else { continue };
            let around = high.iter().take(usize::from(x) + 2).skip(usize::from(x).saturating_sub(1));
            let lowest = around.flatten().copied().fold(*top, f64::min);
            let from = self.dot_of(*bottom).min(self.dot_of(lowest) + 1);
            dots.extend((from..=self.dot_of(*top)).map(|y| (x, y)));
        }
        dots
    }

    /// `symbol` stands for the dots of a cell on a terminal without braille.
    fn paint(&self, dots: impl Iterator<Item = Dot>, symbol: char, style: Style, surface: &mut Surface) {
        let (marker, [x_step, y_step]) = if self.has_braille {
            (Marker::Braille, [1, 1])
        } else {
            (Marker::Custom(symbol), [PER_CELL, DOTS_PER_ROW])
        };
        let coords: Vec<_> = dots.map(|(x, y)| (f64::from(x / x_step), f64::from(y / y_step))).collect();
        let points = Points { coords: &coords, color: style.fg.unwrap_or_default() };
        let canvas = Canvas::default()
            .marker(marker)
            .x_bounds([0.0, f64::from(self.area.width * PER_CELL / x_step - 1)])
            .y_bounds([0.0, f64::from(self.area.height * DOTS_PER_ROW / y_step - 1)])
            .paint(|context| context.draw(&points));
        surface.render(canvas, self.area);
    }
}

#[cfg(test)]
mod tests {
    use ratatui::buffer::Buffer;

    use super::*;
    use crate::dashboard::state::frame::FrameLayout;
    use crate::dashboard::ui::style::{CRITICAL, MEMBERS};

    fn known(values: &[f64]) -> Values {
        values.iter().copied().map(Some).collect()
    }

    fn drawn(plot: &Plot, band: &Band, series: &[Series]) -> Buffer {
        let mut buffer = Buffer::empty(plot.area);
        let mut surface = Surface { buffer: &mut buffer, layout: FrameLayout::default() };
        plot.draw_band(band, &mut surface);
        plot.draw(series, MEMBERS[0], &mut surface);
        buffer
    }

    #[test]
    fn value_is_drawn_in_the_row_of_its_label() {
        for (height, value, has_braille) in itertools::iproduct!(2..30, [0.0, 64.0, 128.0], [true, false]) {
            let plot = Plot { area: Rect::new(0, 0, 2, height), top: 128.0, has_braille };
            let buffer =
                drawn(&plot, &Band::default(), &[Series { values: known(&[value; 4]), shape: Shape::Line }]);
            let rows: Vec<_> = (0..height).filter(|y| buffer[(0, *y)].symbol() != " ").collect();
            assert_eq!(rows, [plot.row_of(value)], "{value} in {height} rows");
        }
    }

    #[test]
    fn line_keeps_its_color_inside_the_band_and_a_peak_of_the_band_has_that_of_its_limit() {
        let plot = Plot { area: Rect::new(0, 0, 2, 2), top: 7.0, has_braille: true };
        let colors = vec![None, None, None, Some(CRITICAL)];
        let band = Band { low: known(&[0.0; 4]), high: known(&[5.0, 5.0, 5.0, 7.0]), colors };
        let buffer = drawn(&plot, &band, &[Series { values: known(&[1.0; 4]), shape: Shape::Line }]);
        let colors = [(0, 1), (1, 1), (0, 0), (1, 0)].map(|position| Some(buffer[position].fg));
        assert_eq!(colors, [MEMBERS[0].fg, MEMBERS[0].fg, FRAME.fg, CRITICAL.fg]);
        assert_eq!(buffer[(0, 1)].symbol(), "⠤");
    }

    #[test]
    fn both_areas_look_as_in_their_legend() {
        for has_braille in [true, false] {
            let plot = Plot { area: Rect::new(0, 0, 2, 3), top: 11.0, has_braille };
            let series = [(11.0, Shape::ThinArea), (3.0, Shape::Area)];
            let buffer = drawn(
                &plot,
                &Band::default(),
                &series.map(|(value, shape)| Series { values: known(&[value; 4]), shape }),
            );
            assert_eq!(
                [1, 2].map(|y| buffer[(0, y)].symbol()),
                series.map(|(_, shape)| shape.symbol(has_braille))
            );
        }
    }
}
